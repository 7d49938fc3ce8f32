"""
The checker finds what is wrong, and a short chaos run on every database finds nothing.

Longer runs: `nox -s chaos -- --database mysql --minutes 10`.
"""

from __future__ import annotations

import json
import random
import threading
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from tests.chaos.actors import CLEARED, LIMITS, SERIAL_JOBS, SERIAL_QUEUE, Handler, Journal, Role, build_queue
from tests.chaos.checker import Evidence, Incidents, Journals, Run, create_tables, judge, read_journals
from tests.chaos.chunks import Call, ChunkEvidence
from tests.chaos.cluster import Arena, restarts_of
from tests.chaos.harness import Storm
from tests.support.internals import tables_of
from tests.support.servers import Database, Server
from tests.support.stepped import SteppedWorker
from tests.support.workers import eventually

SEED = 20240229
SECONDS = 13.0

ALONE = dict.fromkeys(("ordered_by", "follows", "batch", "part", "position"))
PUSH = ALONE | {
    "push": "p",
    "order_id": "o",
    "job_id": 1,
    "created": True,
    "unique_key": None,
    "job": "plain",
    "queue": "default",
    "max_attempts": 2,
    "due": 100.0,
}
ONCE, TRANSACTIONAL = PUSH | {"job": "once"}, PUSH | {"job": "transactional"}
ROW = {"id": 1, "name": "plain", "payload": json.dumps({"push": "p"}), "attempts": 2, "max_attempts": 2, "reason": "exception"}
LOST = ROW | {"reason": "worker_lost", "worker": "w1"}
EFFECT = {"id": "r", "push": "p", "attempt": 1}
HELD = ROW | {"reserved_by": "w1", "reserved_until": "soon", "available_at": "soon", "unique_key": "k"}


def run(attempt: int, entered: float, outcome: str | None, *, worker: str = "w1", ended: float | None = None) -> Run:
    return Run("p", 1, attempt, worker, entered, outcome, entered + 0.5 if ended is None and outcome else ended)


def found(
    *runs: Run, push: dict[str, Any] | None = PUSH, retries: Sequence[float] = (), lost: Sequence[tuple[int, int]] = (), **given: Any
) -> set[str]:
    """The checks that fail on the story of one push, which committed unless told otherwise."""
    facts: dict[str, Any] = {"jobs": [], "failed": [], "keys": [], "effects": [], "incidents": Incidents()} | given
    journals = Journals(runs=list(runs), retries={"p": list(retries)} if retries else {}, lost=set(lost))
    journals.unanswered.update(facts.pop("unanswered", ()))
    return {violation.check for violation in judge(Evidence(pushes={"p": push} if push else {}, journals=journals, **facts))}


def test_the_checker_accepts_what_may_happen() -> None:
    assert not found(run(1, 100, "return"))
    assert not found(run(1, 100, "raise"), run(2, 101, "discard"))
    assert not found(run(1, 100, None), run(2, 102, "raise"), failed=[ROW])
    assert not found(run(1, 100, None), run(2, 102, None), failed=[LOST])
    assert not found(run(1, 100, "release"), run(1, 101, "release"), run(1, 102, "return"))
    assert not found(push=None)


def test_the_checker_accepts_what_was_done_to_the_workers() -> None:
    cut_short = Incidents(cut_short={"w1"})
    assert not found(run(1, 100, None), run(1, 105, "return", worker="w2"), incidents=cut_short)
    thawed = Incidents(frozen=[("w1", 100, 104)])
    assert not found(run(1, 104, "return"), run(2, 102.1, "return", worker="w2"), incidents=thawed)
    for incidents in (cut_short, thawed, Incidents(killed={"w1"})):
        assert not found(failed=[LOST], incidents=incidents)
        assert found(failed=[LOST | {"worker": "w2"}], incidents=incidents) == {"failed"}
    assert not found(failed=[LOST], lost=[(1, 2)])
    assert not found(failed=[LOST], unanswered=[(1, 2)])
    assert found(failed=[LOST], unanswered=[(1, 1), (2, 2)]) == {"failed"}


def test_a_frozen_worker_may_enter_a_handler_after_its_job_failed_and_was_retried() -> None:
    retried, late = run(1, 104, "return", worker="w2"), run(1, 104.1, "return")
    thawed = Incidents(frozen=[("w1", 100, 104)])
    assert "leases" not in found(retried, replace(late, lease_left=-2), retries=[103], incidents=thawed)
    assert "leases" in found(retried, late, retries=[103], incidents=thawed)
    assert "leases" in found(retried, replace(late, lease_left=-2), retries=[103])


def test_the_checker_accepts_what_each_kind_of_job_may_do() -> None:
    assert not found(run(1, 100, "raise"), run(2, 101, None), push=ONCE, failed=[LOST | {"name": "once"}])
    assert not found(run(1, 100, None), push=ONCE, failed=[LOST | {"name": "once", "attempts": 1}])
    assert not found(run(1, 100, "raise"), run(2, 101, "return"), push=TRANSACTIONAL, effects=[EFFECT])
    assert not found(run(1, 100, "discard"), push=TRANSACTIONAL)
    assert not found(run(1, 100, "return"), run(2, 101, "return"), push=TRANSACTIONAL, failed=[ROW | {"name": "transactional"}])


def test_the_checker_knows_what_an_outage_may_cost() -> None:
    steady, refused = Incidents(servers_only=True), replace(run(1, 100, "raise"), refused=True)
    done = {"push": PUSH | {"job": "async-transactional"}, "effects": [EFFECT], "incidents": steady}
    assert not found(refused, run(1, 102, "return"), **done)
    assert found(refused, run(2, 102, "return"), **done) == {"outages"}
    assert found(replace(refused, attempt=2), failed=[ROW], incidents=steady) == {"outages"}
    assert found(run(1, 100, "return"), run(2, 103, "return"), incidents=steady) == {"outages"}
    assert found(run(2, 100, "return"), failed=[LOST], incidents=steady) == {"outages"}


def test_the_checker_accepts_a_job_that_starts_over_after_it_was_retried() -> None:
    assert not found(run(1, 100, "raise"), run(2, 101, "fail"), run(1, 105, "return"), retries=[104])
    assert not found(run(1, 100, "fail"), run(1, 105, None), run(2, 108, "fail"), run(1, 120, "return"), retries=[104, 110])
    late = [run(1, 100, "fail"), run(1, 105, "return"), run(1, 106, "raise", worker="w2")]
    assert "attempts" in found(*late, retries=[104])
    assert "attempts" not in found(*late, retries=[104], lost=[(1, 1)])


@pytest.mark.parametrize(
    ("broken", "story"),
    [
        ("lost", {}),
        ("ghost", {"runs": [run(1, 100, "return")], "push": None}),
        ("ghost", {"runs": [run(1, 100, "return")], "push": PUSH | {"created": False}}),
        ("duplicate", {"push": PUSH | {"created": False, "unique_key": "k", "job_id": 9}}),
        ("ids", {"runs": [run(1, 100, "return")], "push": PUSH | {"job_id": 7}}),
        ("places", {"runs": [run(1, 100, None)], "jobs": [HELD], "failed": [ROW]}),
        ("attempts", {"runs": [run(3, 100, "return")]}),
        ("attempts", {"runs": [run(1, 100, None), run(1, 103, "return")]}),
        ("attempts", {"runs": [run(1, 100, "release", ended=105), run(1, 103, "return")]}),
        ("attempts", {"runs": [run(2, 100, "fail"), run(3, 103, "return")], "retries": [102]}),
        ("not repeated", {"runs": [run(1, 100, None), run(2, 103, "return")], "push": ONCE}),
        ("not repeated", {"runs": [run(1, 100, "return"), run(2, 103, "return")], "push": ONCE}),
        ("leases", {"runs": [run(1, 100, None), run(2, 100.5, "return", worker="w2")]}),
        ("completed", {"runs": [run(1, 100, "return"), run(2, 102, None, worker="w2")]}),
        ("completed", {"runs": [run(1, 100, "raise")]}),
        ("completed", {"runs": [run(1, 100, "fail")], "retries": [102]}),
        ("effects", {"runs": [run(1, 100, "return")], "push": TRANSACTIONAL}),
        ("effects", {"runs": [run(1, 100, "return")], "push": TRANSACTIONAL, "effects": [EFFECT] * 2}),
        ("effects", {"runs": [run(1, 100, "discard")], "push": TRANSACTIONAL, "effects": [EFFECT]}),
        ("effects", {"runs": [run(2, 100, "fail")], "push": TRANSACTIONAL, "effects": [EFFECT], "failed": [ROW]}),
        ("failed", {"runs": [run(1, 100, "raise"), run(2, 102, "return")], "failed": [ROW]}),
        ("failed", {"runs": [run(1, 100, "raise")], "failed": [ROW | {"attempts": 1}]}),
        ("failed", {"runs": [run(3, 100, None)], "failed": [LOST | {"attempts": 3}]}),
        ("failed", {"runs": [run(1, 100, None)], "failed": [LOST | {"attempts": 1}]}),
        ("failed", {"runs": [run(1, 100, None)], "failed": [LOST]}),
        ("failed", {"failed": [LOST]}),
        ("failed", {"failed": [ROW | {"reason": "max_attempts_exceeded"}]}),
        ("left", {"jobs": [HELD]}),
        ("keys", {"runs": [run(1, 100, "return")], "keys": [{"key": "k", "job_id": 1}]}),
        ("delays", {"runs": [run(1, 99, "return")]}),
    ],
)
def test_the_checker_names_what_is_broken(broken: str, story: dict[str, Any]) -> None:
    story = dict(story)
    assert broken in found(*story.pop("runs", []), **story)


def ended(push: str, entered: float, outcome: str = "return", attempt: int = 1) -> Run:
    return Run(push, ord(push), attempt, "w1", entered, outcome, entered + 0.5)


def violations(
    rows: Mapping[str, dict[str, Any]], *runs: Run, operator: Journals | None = None, **given: Any
) -> list[tuple[str, str | None]]:
    """What is wrong with pushes that have such places in workflows."""
    facts: dict[str, Any] = {"jobs": [], "failed": [], "keys": [], "effects": [], "incidents": Incidents()} | given
    known: dict[str, Mapping[str, Any]] = {push: PUSH | {"push": push, "job_id": None} | row for push, row in rows.items()}
    return [
        (one.check, one.push) for one in judge(Evidence(pushes=known, journals=replace(operator or Journals(), runs=list(runs)), **facts))
    ]


def test_the_checker_knows_when_links_and_callbacks_are_due() -> None:
    links = {"a": {}, "b": {"follows": "a"}}
    assert not violations(links, ended("a", 100), ended("b", 101))
    assert violations(links, ended("a", 100)) == [("workflows", "b")]
    parts = {"m": "member", "s": "success", "f": "failure", "e": "finish"}
    batch = {push: {"batch": "x", "part": part} for push, part in parts.items()}
    assert not violations(batch, ended("m", 100), ended("s", 101), ended("e", 101))
    assert violations(batch, ended("m", 100), ended("e", 101), ended("f", 101)) == [("workflows", "s"), ("workflows", "f")]


def test_the_checker_knows_the_order_of_jobs_with_one_key() -> None:
    line = {"a": {"ordered_by": "k"}, "b": {"ordered_by": "k"}}
    assert not violations(line, ended("a", 100), ended("b", 101))
    assert violations(line, ended("a", 100), ended("b", 100.2)) == [("limits", "b"), ("order", "b")]
    assert violations(line, ended("a", 100, "raise"), ended("b", 101), ended("a", 102, attempt=2)) == [("order", "b")]


def test_the_checker_lets_a_crash_repeat_only_the_latest_job_of_a_burst() -> None:
    burst = {push: {"ordered_by": "k", "position": position} for position, push in enumerate("ab")}
    killed = Incidents(killed={"w1"})
    first, second, again = ended("a", 100), ended("b", 101), ended("a", 104, attempt=2)
    assert not violations(burst, first, again, ended("b", 105), incidents=killed)
    assert violations(burst, first, second, again, incidents=killed) == [("push order", "a")]
    assert violations(burst, second, ended("a", 102)) == [("push order", "a")]
    assert not violations(burst, second, replace(ended("a", 102), lease_left=-1))
    assert not violations(burst, ended("a", 100, "fail"), second, ended("a", 103), operator=Journals(retries={"a": [102]}))


def test_the_checker_knows_that_a_retrying_job_keeps_its_turn_against_older_ones() -> None:
    line = {"a": {"ordered_by": "k"}, "b": {"ordered_by": "k"}}
    runs = replace(ended("b", 100, "raise"), held_until=102), ended("a", 103), ended("b", 104, attempt=2)
    assert violations(line, *runs, operator=Journals(retrying={(ord("b"), 1): 101})) == [("turns", "b")]
    assert not violations(line, *runs, operator=Journals(retrying={(ord("b"), 1): 103.8}))


def test_the_checker_counts_a_follower_against_a_limit_while_its_lease_is_renewed() -> None:
    rows = {push: {"job": "serial-shared"} for push in "abc"}
    long, others = replace(ended("a", 100), ended=104, is_follower=True), (ended("b", 103), ended("c", 103.1))
    assert violations(rows, replace(long, held_until=105), *others) == [("limits", "c")]
    assert not violations(rows, long, *others)


def test_the_checker_counts_a_cancelled_handler_against_a_limit_until_its_lease_ends() -> None:
    rows = {push: {"job": "limited"} for push in "abc"}
    first, others, cancelled = ended("a", 100), (ended("b", 100.1), ended("c", 100.3)), Journals(cancelled={"a"})
    assert violations(rows, first, *others, operator=cancelled) == [("limits", "c")]
    assert not violations(rows, replace(first, lease_left=0.2), *others, operator=cancelled)
    assert violations({push: {"job": "exclusive"} for push in "abc"}, first, *others) == [("limits", "c")]


def test_the_checker_excuses_only_what_the_operator_has_done() -> None:
    scratch = {"a": {"queue": CLEARED}, "b": {"queue": CLEARED}}
    assert not violations(scratch, operator=Journals(cleared=2))
    assert violations(scratch, operator=Journals(cleared=1)) == [("lost", None)]
    assert violations({"a": {}, "b": {}}, operator=Journals(cleared=2, forgotten={"a"})) == [("lost", "b")]
    parts = {"m": {"batch": "x", "part": "member"}, "e": {"batch": "x", "part": "finish"}}
    assert violations(parts, operator=Journals(cancelled_batches={"x"})) == [("workflows", "e")]
    failed = [ROW | {"reason": "cancelled"}]
    assert not violations({"p": {}}, failed=failed, operator=Journals(cancelled={"p"}))
    assert violations({"p": {}}, failed=failed) == [("failed", "p")]


def test_the_checker_wants_one_on_failure_job_for_each_failure() -> None:
    def is_accepted(*failures_of: int, reason: str = "exception", earlier: int = 0) -> bool:
        rows, operator = [{"push": "p", "failure_of": id} for id in failures_of], Journals(past_failures=Counter(p=earlier))
        return ("on_failure", "p") not in violations({"p": {}}, operator=operator, failed=[ROW | {"reason": reason}], follow_ups=rows)

    assert [is_accepted(), is_accepted(1), is_accepted(1, 1), is_accepted(2)] == [False, True, False, False]
    assert [is_accepted(1, earlier=1), is_accepted(1, 1, earlier=1)] == [False, True]
    assert [is_accepted(reason="cancelled"), is_accepted(1, reason="cancelled")] == [True, False]


def test_the_checker_knows_that_a_deleted_job_never_runs_again() -> None:
    deleted = Journals(deleted={"p": 101})
    assert violations({"p": {}, "q": {}}, ended("p", 100, "raise"), operator=deleted) == [("lost", "q")]
    assert violations({"p": {}}, ended("p", 102), operator=deleted) == [("deleted", "p")]
    assert ("deleted", "p") in violations({"p": {}}, operator=deleted, failed=[ROW])
    assert not violations({"p": {}}, ended("p", 102), operator=Journals(deleted={"p": None}))


@pytest.mark.parametrize("wrong", [{"pending": 1}, {"failed": 1}, {"skipped": 1}, {"total": 2}, {"finished_at": None}])
def test_the_checker_compares_the_counts_of_a_batch_with_its_members(wrong: dict[str, Any]) -> None:
    row = {"id": 1, "name": "x", "batch_id": None, "total": 1, "pending": 0, "failed": 0, "skipped": 0, "finished_at": 101}
    member = {"m": {"batch": "x", "part": "member"}}
    assert not violations(member, ended("m", 100), batches=[row])
    assert violations(member, ended("m", 100), batches=[row | wrong]) == [("batches", None)]


def test_the_checker_judges_the_items_of_chunks() -> None:
    def wrong(*calls: tuple[str, float], effects: str = "ab", blamed: str = "") -> str:
        item = {"job": "chunked-transactional", "ordered_by": "k", "is_bad": False}
        items = {"a": item | {"push": "a", "follows": None}, "b": item | {"push": "b", "follows": "a"}}
        made = [Call(list(pushes), "w1", entered, entered + 1, succeeded=True) for pushes, entered in calls]
        return "\n".join(ChunkEvidence(items, made, Counter(effects), blamed=set(blamed)).violations())

    assert not wrong(("ab", 100))
    assert "b ran before a" in wrong(("ba", 100))
    assert "at once" in wrong(("a", 100), ("b", 100.5))
    assert "b is gone" in wrong(("a", 100))
    assert "2 times" in wrong(("ab", 100), effects="abb")
    assert "did not commit" in wrong(("abc", 100))
    assert "failed for a bad one" in wrong(("ab", 100), blamed="a")


def test_the_checker_compares_kept_jobs_with_their_runs_and_writes() -> None:
    def is_accepted(*records: dict[str, Any]) -> bool:
        return "kept" not in found(run(1, 100, "return"), push=TRANSACTIONAL, effects=[EFFECT], finished=records)

    record = {"payload": '{"push": "p"}', "name": "transactional", "state": "done", "worker": "w1", "attempts": 1, "result": '"r"'}
    assert is_accepted(record)
    assert not is_accepted()
    for name, wrong in (("result", '"other"'), ("result", None), ("attempts", 2), ("state", "skipped")):
        assert not is_accepted(record | {name: wrong})


@pytest.mark.databases("sqlite")
def test_the_jobs_of_bursts_form_series_and_are_noted_as_followers(
    engine: sa.Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    role = Role("worker-1", "worker", str(engine.url), str(SEED), str(tmp_path))
    monkeypatch.setattr(Handler, "current", Handler(role, Journal(role)))
    queue, jobs = build_queue(engine)
    create_tables(engine, tables_of(queue))
    names = [name for group in SERIAL_JOBS for name in group]
    with SteppedWorker(queue, [SERIAL_QUEUE]) as worker:
        for number, name in enumerate(names, 1):
            job = jobs[name].options(queue=SERIAL_QUEUE, max_attempts=5, ordered_by=None if name in LIMITS else name)
            with queue.begin() as session:
                queue.push_many(session, [job.bind(name, "instant")] * 12)
            worker.run_until(lambda done=12 * number: worker.counts["done"] == done)  # type: ignore[misc]
    queue.close()
    assert {run.push for run in read_journals(tmp_path).runs if run.is_follower} == set(names)


@pytest.mark.databases("sqlite")
@pytest.mark.integration
def test_a_storm_thaws_its_workers_before_it_waits_for_the_last_strike(database: Database, tmp_path: Path) -> None:
    striking = threading.Event()

    class EndsDuringAStrike(Storm):
        def _rage(self, seconds: float) -> None:
            self._start("worker")
            self._freeze(self.actors[0])
            striking.wait()

    def restart_that_waits_for_a_frozen_client(dice: random.Random) -> str:
        striking.set()
        eventually(lambda: storm.incidents.frozen, "the worker is thawed")
        return "server restart"

    arena = Arena("sqlite", [database.url], restart_that_waits_for_a_frozen_client, strikes_after=(0.0, 0.0))
    storm = EndsDuringAStrike(arena, SEED, tmp_path, series_only=True)
    report = storm.run(0)
    assert not report.violations, str(report)


@pytest.mark.chaos
@pytest.mark.own_server
def test_a_storm_breaks_no_promise(server: Server, fresh_database: Database, tmp_path: Path) -> None:
    strike = restarts_of(server.instance) if server.instance is not None else None
    local = server.url is None or server.instance is not None
    arena = Arena(server.name, [fresh_database.url], strike, strikes_after=(4.0, 7.0), one_clock=local)
    report = Storm(arena, SEED, tmp_path).run(SECONDS)
    print(report)
    assert not report.violations, str(report)
    assert report.evidence.counts["runs"] > 20, "that was no storm"
