"""
Judges a queue after a storm, and during it: from the business tables, the queue's own, and the journals of the actors.

Every check is a function from the evidence to violations. Jobs are told apart by their `push`, a random id in the payload: the
ids of rows that were rolled back may be used again.
"""

from __future__ import annotations

import json
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import Any

import sqlalchemy as sa

from tests.chaos import chunks
from tests.chaos.actors import (
    CLEARED,
    ENCRYPTED,
    KEPT,
    LEASE,
    LIMITS,
    WITH_ON_FAILURE,
    account_of,
    burst_of,
    effects,
    follow_ups,
    metadata,
    pushes,
)
from tests.chaos.operators import push_of
from tests.support.internals import Tables

DONE = ("return", "discard")
TRANSACTIONAL = ("transactional", "async-transactional", "limited-exclusive", "serial-transactional")
RELEASED = "release"
REPEATED = (RELEASED, "raise")
CLOCK_SLACK = 0.01
START_SLACK = LEASE / 2
"""How long after its thaw a process may enter a handler with a lease of before."""

Row = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Violation:
    """
    A promise that was broken, and the job it was broken on.
    """

    check: str
    text: str
    push: str | None = None


@dataclass(frozen=True, slots=True)
class Run:
    """
    One time that a handler was entered.
    """

    push: str
    job_id: int
    attempt: int
    worker: str
    entered: float
    outcome: str | None = None
    ended: float | None = None
    lease_left: float = LEASE
    """When the handler was entered."""
    refused: bool = False
    """A former primary refused its transaction."""
    disconnected: bool = False
    """Its transaction lost its connection."""
    interrupted: float | None = None
    """When the task of an async handler was cancelled."""
    is_follower: bool = False
    """It ran in a series, under the turn or slot of an earlier job."""
    held_until: float = 0.0
    """The end of its lease when the handler ended, unless its worker had given it up."""

    def had_ended(self, moment: float) -> bool:
        return self.ended is not None and self.ended <= moment + CLOCK_SLACK


@dataclass(slots=True)
class Journals:
    """
    What the actors have told.
    """

    runs: list[Run] = field(default_factory=list)
    calls: list[chunks.Call] = field(default_factory=list)
    undone: dict[str, str] = field(default_factory=dict)
    """What became of pushes that did not commit, as far as their producers could write it down."""
    retries: dict[str, list[float]] = field(default_factory=dict)
    """When the operator began to put a failed job back, by push."""
    lost: set[tuple[int, int]] = field(default_factory=set)
    """Jobs and attempts that somebody else had taken from a worker by the time that it could say how they ended."""
    unanswered: set[tuple[int, int]] = field(default_factory=set)
    """Jobs and attempts that a worker may have leased, and tried to return because the database went away."""
    retrying: dict[tuple[int, int], float] = field(default_factory=dict)
    """By job and attempt, when a worker had written that it is to be tried again."""
    cancelled: set[str] = field(default_factory=set)
    """Pushes that the operator has cancelled, or may have because the answer was lost."""
    cancelled_batches: set[str] = field(default_factory=set)
    forgotten: set[str] = field(default_factory=set)
    past_failures: Counter[str] = field(default_factory=Counter)
    """By push, the failures that the operator has retried or forgotten. Cancellations do not count."""
    deleted: dict[str, float | None] = field(default_factory=dict)
    """When a `delete` had committed, by push. None if the answer was lost."""
    cleared: float = 0
    """How many jobs `clear` has deleted at most: infinite once an answer was lost."""
    others: Counter[str] = field(default_factory=Counter)
    """How often anything else has happened."""


@dataclass(slots=True)
class Incidents:
    """
    What was done to the actors, as far as the checks have to know.
    """

    killed: set[str] = field(default_factory=set)
    """Workers that were killed, or that a job has ended."""
    cut_short: set[str] = field(default_factory=set)
    """Workers that got a second signal: they hand back what runs, and its attempt."""
    frozen: list[tuple[str, float, float]] = field(default_factory=list)
    one_clock: bool = True
    """The database and the actors share a host."""
    steady_commits: bool = True
    """A commit takes no longer than a part of the lease. A cluster that has lost a node stands still for longer."""
    servers_only: bool = False
    """No worker was disturbed, and leases outlast every outage."""

    def lost(self, worker: str) -> bool:
        """
        Whether it may have lost what it held.
        """
        return worker in self.killed | self.cut_short or any(name == worker for name, _, _ in self.frozen)


@dataclass(eq=False)
class Evidence:
    """
    All there is to judge by.
    """

    pushes: dict[str, Row]
    jobs: list[Row]
    failed: list[Row]
    keys: list[Row]
    effects: list[Row]
    journals: Journals
    incidents: Incidents
    batches: Sequence[Row] = ()
    turns: Sequence[Row] = ()
    chunked: chunks.ChunkEvidence | None = None
    finished: Sequence[Row] | None = None
    follow_ups: Sequence[Row] | None = None

    def may_be_skipped(self, push: str) -> bool:
        row = self.pushes[push]
        return push in self.journals.deleted or (row["part"] == "member" and row["batch"] in self.journals.cancelled_batches)

    def may_be_removed(self, push: str) -> bool:
        """
        Whether the operator may have deleted it while it waited, even after a run that returned but was never settled.
        """
        return self.may_be_skipped(push) or (self.pushes[push]["queue"] == CLEARED and self.journals.cleared > 0)

    def has_mixed_lives(self, push: str) -> bool:
        """
        A delivery that was claimed before a cancellation may start after the retry, and then counts for the wrong life.
        """
        return push in self.journals.cancelled and push in self.journals.retries

    @cached_property
    def lives(self) -> dict[str, list[list[Run]]]:
        """
        The runs of each push that ran or was retried, in the order of the claims that they came from. A job that the operator
        has put back begins another life.
        """
        found: defaultdict[str, list[list[Run]]] = defaultdict(lambda: [[]])
        for push, moments in self.journals.retries.items():
            found[push] = [[] for _ in range(len(moments) + 1)]
        for run in sorted(self.journals.runs, key=lambda run: (run.attempt, run.entered)):
            life = sum(began <= run.entered for began in self.journals.retries.get(run.push, ()))
            found[run.push][life].append(run)
        return dict(found)

    @cached_property
    def ran(self) -> set[str]:
        return {run.push for run in self.journals.runs}

    @cached_property
    def failed_of(self) -> dict[str, Row]:
        return {push_of(row["payload"]): row for row in self.failed}

    @cached_property
    def jobs_of(self) -> dict[str, Row]:
        return {push_of(row["payload"]): row for row in self.jobs}

    @cached_property
    def created(self) -> dict[str, Row]:
        """
        Committed pushes that wrote a job.
        """
        return {push: row for push, row in self.pushes.items() if row["created"]}

    @cached_property
    def gone(self) -> dict[str, Run | None]:
        """
        Jobs that are in neither table any more, and the last run of each.
        """
        gone = self.created.keys() - self.failed_of.keys() - self.jobs_of.keys() - self.journals.forgotten
        return {push: self.last_run(push) for push in gone if push in self.lives}

    def last_run(self, push: str) -> Run | None:
        """
        The run of the last claim, if that came to run it.
        """
        life = self.lives.get(push, [[]])[-1]
        if self.has_mixed_lives(push) and push not in self.failed_of:
            life = [run for run in life if run.outcome in DONE] or life
        return life[-1] if life else None

    def name(self, push: str) -> str | None:
        """
        The name of the job.
        """
        return self.pushes[push]["job"] if push in self.pushes else None

    @cached_property
    def found(self) -> set[str]:
        """
        The pushes whose job has run, is in a table, or was forgotten.
        """
        return self.lives.keys() | self.failed_of.keys() | self.jobs_of.keys() | self.journals.forgotten

    @property
    def longest_gap(self) -> float:
        """
        The longest time between two starts of handlers, in seconds.
        """
        return max((after - before for before, after in pairwise(sorted(run.entered for run in self.journals.runs))), default=0.0)

    @cached_property
    def counts(self) -> Counter[str]:
        runs = self.journals.runs
        outcomes = Counter(run.outcome or "cut off" for run in runs)
        return Counter(
            {
                "pushes": len(self.created),
                "duplicates": len(self.pushes) - len(self.created),
                "links and callbacks": sum(_is_written_later(row) for row in self.created.values()),
                "ordered": sum(row["ordered_by"] is not None for row in self.created.values()),
                "rollbacks": len(self.journals.undone),
                "runs": len(runs),
                "runs as followers": sum(run.is_follower for run in runs),
                "runs again": len(runs) - len(self.ran),
                "runs refused by a former primary": sum(run.refused for run in runs),
                **{f"runs: {outcome}": number for outcome, number in sorted(outcomes.items())},
                "retried by the operator": sum(map(len, self.journals.retries.values())),
                "limited": sum(row["job"] in LIMITS for row in self.created.values()),
                "cancelled": len(self.journals.cancelled),
                "batches cancelled": len(self.journals.cancelled_batches),
                "forgotten": len(self.journals.forgotten),
                "deleted": len(self.journals.deleted),
                "on_failure jobs": len(self.follow_ups or ()),
                "calls of chunked handlers": len(self.journals.calls),
                "effects": len(self.effects),
                "failed": len(self.failed),
                **{f"failed: {reason}": number for reason, number in sorted(Counter(row["reason"] for row in self.failed).items())},
                "left": len(self.jobs),
                "lost by a living worker": len(self.journals.lost),
                **self.journals.others,
            }
        )

    def history(self, push: str) -> Iterator[str]:
        """
        Everything that is known about one push, a line each.
        """
        if push in self.pushes:
            yield f"push {dict(self.pushes[push])}"
        else:
            yield f"push {push} never committed: {self.journals.undone.get(push, 'the commit was not confirmed')}"
        for number, life in enumerate(self.lives.get(push, ())):
            if number:
                yield f"retried by the operator at {self.journals.retries[push][number - 1]:.3f}"
            for run in life:
                ended = "never ended" if run.ended is None else f"{run.outcome} at {run.ended:.3f}"
                how = " as a follower" if run.is_follower else ""
                yield f"run  job {run.job_id} attempt {run.attempt} {run.worker} entered at {run.entered:.3f}{how}, {ended}"
        yield from (f"{what} by the operator" for what in ("cancelled", "forgotten", "deleted") if push in getattr(self.journals, what))
        yield from (f"effect {dict(row)}" for row in self.effects if row["push"] == push)
        for name, rows in (("job", self.jobs_of), ("failed", self.failed_of)):
            if push in rows:
                yield f"{name} {dict(rows[push])}"


def read_journals(folder: Path) -> Journals:
    """
    What all actors have written down.
    """
    journals = Journals()
    runs: dict[str, dict[str, Any]] = {}
    for note in _notes(folder):
        match note.pop("what"):
            case "entered":
                runs[note.pop("run")] = note
            case "left" | "refused" | "disconnected":
                runs[note.pop("run")] |= note
            case "retried":
                journals.retries.setdefault(note["push"], []).append(note["began"])
                journals.past_failures[note["push"]] += note["reason"] != "cancelled"
            case "deleted":
                journals.deleted[note["push"]] = note["confirmed"]
            case "cancelled" | "cancelled_batches" | "forgotten" as what:
                getattr(journals, what).add(note["which"])
                journals.past_failures[note["which"]] += what == "forgotten" and note["reason"] != "cancelled"
            case "cleared":
                journals.cleared += math.inf if note["count"] is None else note["count"]
                journals.others["cleared"] += note["count"] or 0
            case "call":
                journals.calls.append(chunks.Call(**note))
            case "retrying":
                journals.retrying[note["job_id"], note["attempt"]] = note["written"]
            case "lost" | "unanswered" as what:
                getattr(journals, what).add((note["job_id"], note["attempt"]))
            case what if "pushes" in note:
                journals.undone |= dict.fromkeys(note["pushes"], what)
            case what:
                journals.others[what] += 1
    journals.runs = [Run(**about) for about in runs.values()]
    return journals


def _notes(folder: Path) -> Iterator[dict[str, Any]]:
    for path in folder.glob("*.journal"):
        for line in path.read_text().splitlines(keepends=True):
            if line.endswith("\n"):  # or its writer was killed
                yield json.loads(line)


def collect(connection: sa.Connection, tables: Tables, journals: Journals, incidents: Incidents) -> Evidence:
    """
    Read the evidence.
    """

    def rows(table: sa.Table) -> list[Row]:
        return [dict(row) for row in connection.execute(sa.select(table)).mappings()]

    jobs, failed = rows(tables.jobs), rows(tables.failed)
    chunked = chunks.ChunkEvidence(
        {row["push"]: row for row in rows(chunks.items)},
        journals.calls,
        Counter(row["push"] for row in rows(chunks.effects)),
        left={push_of(row["payload"]) for row in jobs if row["name"] in chunks.NAMES},
        failed={push_of(row["payload"]) for row in failed} | journals.forgotten,
        retried=journals.retries.keys(),
        cut_short=incidents.cut_short,
        blamed={push_of(row["payload"]) for row in failed if row["error_message"] == chunks.BAD_ITEM},
    )
    return Evidence(
        chunked=chunked,
        pushes={row["push"]: row for row in rows(pushes)},
        jobs=[row for row in jobs if row["name"] not in chunks.NAMES],
        failed=[row for row in failed if row["name"] not in chunks.NAMES],
        keys=rows(tables.keys),
        effects=rows(effects),
        journals=journals,
        incidents=incidents,
        batches=rows(tables.batches),
        turns=rows(tables.turns),
        finished=rows(tables.finished),
        follow_ups=rows(follow_ups),
    )


def judge(evidence: Evidence) -> list[Violation]:
    """
    Everything that is wrong.
    """
    return [violation for check in CHECKS for violation in check(evidence)]


def create_tables(engine: sa.Engine, tables: Tables) -> None:
    """
    The business tables and the queue's, empty.
    """
    for known in (metadata, chunks.metadata, tables.metadata):
        known.drop_all(engine)
        known.create_all(engine)


# --- while it goes on -------------------------------------------------------------------------------------------------


def sample(connection: sa.Connection, tables: Tables) -> list[Violation]:
    """
    What must hold in every snapshot. Each question is one statement, so that it sees one.
    """
    jobs, keys, failed = tables.jobs.c, tables.keys.c, tables.failed.c
    twice = sa.select(jobs.unique_key).where(jobs.unique_key.is_not(None)).group_by(jobs.unique_key).having(sa.func.count() > 1)
    orphans = sa.select(keys.key).select_from(tables.keys.outerjoin(tables.jobs, jobs.id == keys.job_id)).where(jobs.id.is_(None))
    orphans = orphans.where(keys.key.like("unique:%"))  # a cancelled job keeps its slots for a while
    robbed = (
        sa.select(jobs.id)
        .select_from(tables.jobs.outerjoin(tables.keys, keys.key == jobs.unique_key))
        .where(jobs.unique_key.is_not(None), sa.or_(keys.job_id.is_(None), keys.job_id != jobs.id))
    )
    both = sa.select(jobs.id).where(jobs.id.in_(sa.select(failed.id)))
    questions = {
        "two jobs hold the key": twice,
        "a key without its job": orphans,
        "a job without its key": robbed,
        "in both tables": both,
        "a secret in plain text": sa.union_all(*(_plain_secrets(table) for table in (tables.jobs, tables.failed, tables.finished))),
    }
    return [
        Violation("snapshot", f"{what}: {answer}") for what, query in questions.items() for answer in connection.execute(query).scalars()
    ]


def _plain_secrets(table: sa.Table) -> sa.Select[Any]:
    return sa.select(table.c.id).where(table.c.name.in_(ENCRYPTED), ~table.c.payload.contains('"kind":"(sensitive)"'))


# --- afterwards -------------------------------------------------------------------------------------------------------


def check_nothing_is_lost(evidence: Evidence) -> Iterator[Violation]:
    vanished = [push for push in evidence.created.keys() - evidence.found if not _is_written_later(evidence.created[push])]
    for push in vanished:
        if not evidence.may_be_removed(push):
            yield Violation("lost", "it was committed, never ran, and is in neither table", push)
    vanished += [push for push, last in evidence.gone.items() if last is None or last.outcome not in DONE]
    cleared = sum(evidence.may_be_removed(push) and not evidence.may_be_skipped(push) for push in vanished)
    if cleared > evidence.journals.cleared:
        yield Violation("lost", f"{cleared} jobs vanished from the cleared queue, but clear deleted {evidence.journals.cleared}")


def _is_written_later(row: Row) -> bool:
    return row["follows"] is not None or row["part"] in ("success", "failure", "finish")


def check_workflows(evidence: Evidence) -> Iterator[Violation]:
    """
    The next link of a chain is there if the one before is done, and each callback of a batch if its time has come.
    """
    done = {push for push, last in evidence.gone.items() if last is not None and last.outcome in DONE}
    has_failed = evidence.failed_of.keys() | evidence.journals.retries.keys() | evidence.journals.forgotten
    members: defaultdict[str, list[str]] = defaultdict(list)
    for push, row in evidence.created.items():
        if row["part"] == "member":
            members[row["batch"]].append(push)
    for push, row in evidence.created.items():
        if _is_written_later(row):
            others = members[row["batch"]]
            why = f"after {row['follows']}" if row["follows"] else f"at the {row['part']} of {others}"
            wanted = {
                "success": done.issuperset(others),
                "failure": not has_failed.isdisjoint(others),
                "finish": True,
            }.get(row["part"], row["follows"] in done)
            causes = others if row["part"] == "success" else [row["follows"]] if row["follows"] else []
            if wanted and any(map(evidence.may_be_removed, [push, *causes])):
                continue
            if wanted is not (push in evidence.found):
                yield Violation("workflows", f"it {'was never written' if wanted else 'was written too early'}, {why}", push)


def check_batches(evidence: Evidence) -> Iterator[Violation]:
    """
    Every batch has finished, and its counts fit what became of its members.
    """
    outer, failed = {row["batch_id"] for row in evidence.batches}, evidence.failed_of.keys() | evidence.journals.forgotten
    members: defaultdict[str, set[str]] = defaultdict(set)
    for push, row in evidence.created.items():
        if row["part"] == "member":
            members[row["batch"]].add(push)
    for row in evidence.batches:
        own, wanted = members[row["name"]], {"pending": 0}
        wanted["total"] = 1 if row["id"] in outer else sum(evidence.created[push]["follows"] is None for push in own)
        if row["name"] not in evidence.journals.cancelled_batches:  # else a retried member has left the batch
            wanted["failed"] = min(len(own & failed), wanted["total"])
        if not any(map(evidence.may_be_removed, own)):
            wanted["skipped"] = 0
        if (found := {name: row[name] for name in wanted}) != wanted or row["finished_at"] is None:
            yield Violation("batches", f"batch {row['id']} has {found} for {wanted}, and finished at {row['finished_at']}")


def check_limits(evidence: Evidence) -> Iterator[Violation]:
    """
    No more handlers run at once than a limit, a lock or an order key allows. Each counts until it stops or its first lease ends, also
    if its job is cancelled. A follower counts for as long as its lease is renewed, since its hold has to be renewed too.
    """
    running: defaultdict[str, list[tuple[float, int]]] = defaultdict(list)
    for run in sorted(evidence.journals.runs, key=lambda run: run.entered):
        row = evidence.created.get(run.push)
        lease_end = max(run.entered + run.lease_left, run.held_until if run.is_follower else 0.0)
        until = min(run.ended or run.interrupted or run.entered, lease_end - CLOCK_SLACK)
        if row is None or until < run.entered or run.worker in evidence.incidents.cut_short:
            continue
        keys = {"lock": f"lock {account_of(run.push)}", "burst": f"burst {burst_of(run.push)}"}
        sizes = {keys.get(name, name): size for name, size in LIMITS.get(row["job"], {}).items()}
        for name, size in (sizes | ({row["ordered_by"]: 1} if row["ordered_by"] else {})).items():
            others = [(end, id) for end, id in running[name] if end > run.entered]
            if len(others) >= size:
                yield Violation("limits", f"job {run.job_id} began while {[id for _, id in others]} held {name}", run.push)
            running[name] = [*others, (until, run.job_id)]


def check_chunks(evidence: Evidence) -> Iterator[Violation]:
    if evidence.chunked is not None:
        yield from (Violation("chunks", text) for text in evidence.chunked.violations())


def check_order(evidence: Evidence) -> Iterator[Violation]:
    """
    Jobs with the same key run one at a time. One that is tried again holds back those that were pushed later.
    """
    lines: defaultdict[str, list[Run]] = defaultdict(list)
    for run in sorted(evidence.journals.runs, key=lambda run: run.entered):
        if (row := evidence.created.get(run.push)) is not None and row["ordered_by"] is not None:
            lines[row["ordered_by"]].append(run)
    for name, runs in lines.items():
        last: dict[str, int] = {}
        for place, run in enumerate(runs):
            last[run.push] = place
        for place, (before, after) in enumerate(pairwise(runs)):
            if before.push == after.push or _may_be_lost(before, evidence) or _may_be_lost(after, evidence):
                continue
            if not before.had_ended(after.entered):
                yield Violation("order", f"job {after.job_id} of {name} began while job {before.job_id} ran", after.push)
            is_between = last[before.push] > place and before.push not in evidence.journals.retries
            if is_between and after.job_id > before.job_id:
                yield Violation("order", f"job {after.job_id} of {name} ran between two attempts of job {before.job_id}", after.push)


def _leased_runs_by_key(evidence: Evidence) -> dict[str, list[Run]]:
    """
    The runs of each order key as they began, except for those that a frozen worker began after their lease.
    """
    lines: defaultdict[str, list[Run]] = defaultdict(list)
    for run in sorted(evidence.journals.runs, key=lambda run: run.entered):
        if (row := evidence.created.get(run.push)) is not None and row["ordered_by"] is not None and run.lease_left > CLOCK_SLACK:
            lines[row["ordered_by"]].append(run)
    return lines


def check_push_order(evidence: Evidence) -> Iterator[Violation]:
    """
    No job of a burst starts, for the first time or again, after a later one of its order key. So a crash repeats at most one.
    """
    for name, runs in _leased_runs_by_key(evidence).items():
        furthest, furthest_id = -1, 0
        for run in runs:
            position = evidence.created[run.push]["position"]
            if position is None or run.entered >= min(evidence.journals.retries.get(run.push, [math.inf])):
                continue
            if position < furthest:
                yield Violation("push order", f"job {run.job_id} of {name} began after the later job {furthest_id}", run.push)
            else:
                furthest, furthest_id = position, run.job_id


def check_turns(evidence: Evidence) -> Iterator[Violation]:
    """
    A job whose retry was written within its lease keeps its turn, also against older jobs that have become due.
    """
    for name, runs in _leased_runs_by_key(evidence).items():
        last = {run.push: run for run in runs}
        for before, after in pairwise(runs):
            is_retrying = evidence.journals.retrying.get((before.job_id, before.attempt), math.inf) < before.held_until
            is_between = after.push != before.push and last[before.push] is not before
            if is_retrying and is_between and before.outcome == "raise" and before.push not in evidence.journals.retries:
                yield Violation("turns", f"job {after.job_id} of {name} ran while job {before.job_id} waited for its retry", before.push)


def _may_be_lost(run: Run, evidence: Evidence) -> bool:
    if run.push in evidence.journals.cancelled:
        return True
    return evidence.incidents.lost(run.worker) or (run.job_id, run.attempt) in evidence.journals.lost


def check_nothing_runs_that_never_was(evidence: Evidence) -> Iterator[Violation]:
    for place, found in (("ran", evidence.ran), ("is on the queue", evidence.jobs_of), ("is failed", evidence.failed_of)):
        for push in set(found) - evidence.created.keys():
            what = "wrote no job, its key was held" if push in evidence.pushes else "did not commit"
            yield Violation("ghost", f"the push {what}, and yet it {place}", push)


def check_duplicates_name_the_holder(evidence: Evidence) -> Iterator[Violation]:
    keys = {row["job_id"]: (row["job"], row["unique_key"]) for row in evidence.created.values() if row["unique_key"]}
    for push, row in evidence.pushes.items():
        if not row["created"] and row["batch"] is None and keys.get(row["job_id"]) != (row["job"], row["unique_key"]):
            yield Violation("duplicate", f"job {row['job_id']} is said to hold the key, and never did", push)


def check_ids(evidence: Evidence) -> Iterator[Violation]:
    """
    A job has one id, which is nobody else's, also after it was retried.
    """
    known: defaultdict[str, set[int]] = defaultdict(set)
    for run in evidence.journals.runs:
        known[run.push].add(run.job_id)
    owners: dict[int, str] = {}
    for push in evidence.created:
        ids = known[push] | {rows[push]["id"] for rows in (evidence.jobs_of, evidence.failed_of) if push in rows}
        ids |= {evidence.pushes[push]["job_id"]} - {None}
        if len(ids) > 1:
            yield Violation("ids", f"it had several ids: {sorted(ids)}", push)
        for id in ids:
            if owners.setdefault(id, push) != push:
                yield Violation("ids", f"job id {id} was used twice, first by {owners[id]}", push)


def check_one_place(evidence: Evidence) -> Iterator[Violation]:
    places = Counter(push_of(row["payload"]) for row in (*evidence.jobs, *evidence.failed))
    for push, number in places.items():
        if number > 1:
            yield Violation("places", f"it is in {number} rows", push)


def each_life(evidence: Evidence) -> Iterator[tuple[str, list[Run]]]:
    for push, lives in evidence.lives.items():
        for life in lives[:1] if evidence.has_mixed_lives(push) else lives:
            yield push, life


def check_attempts(evidence: Evidence) -> Iterator[Violation]:
    """
    An attempt starts once, unless it was given back: by Release, after a failover or a lost connection, or by a worker that a second
    signal cut short.
    """
    for push, life in each_life(evidence):
        most = evidence.pushes[push]["max_attempts"] if push in evidence.pushes else 0
        for run in life:
            if not 1 <= run.attempt <= most:
                yield Violation("attempts", f"attempt {run.attempt} of {most}", push)
        for before, after in pairwise(life):
            # A worker may begin late what it has lost. If an operator has retried the job by then, that run falls into its next life.
            left_over = push in evidence.journals.retries and (after.job_id, after.attempt) in evidence.journals.lost
            if before.attempt == after.attempt and not left_over and not _gave_back(before, after, evidence.incidents):
                yield Violation("attempts", f"attempt {before.attempt} started twice, by {before.worker} and {after.worker}", push)


def _gave_back(before: Run, after: Run, incidents: Incidents) -> bool:
    is_released = before.outcome == RELEASED and before.had_ended(after.entered)
    return before.refused or before.disconnected or before.worker in incidents.cut_short or is_released


def check_outages(evidence: Evidence) -> Iterator[Violation]:
    """
    An outage that is shorter than the lease repeats no finished work and abandons no job. A refused transaction uses no attempt.
    """
    if not evidence.incidents.servers_only:
        return
    for push, life in each_life(evidence):
        for before, after in pairwise(life):
            if before.outcome == "return" and evidence.name(push) not in TRANSACTIONAL:
                yield Violation("outages", f"it ran again although attempt {before.attempt} had succeeded", push)
            if before.refused and after.attempt != before.attempt:
                yield Violation("outages", f"a former primary has cost it attempt {before.attempt}", push)
    for push, row in evidence.failed_of.items():
        last = evidence.last_run(push)
        if row["reason"] == "worker_lost" or (last is not None and last.refused and push not in evidence.journals.cancelled):
            yield Violation("outages", f"an outage made it fail with {row['reason']}", push)


def check_not_repeated(evidence: Evidence) -> Iterator[Violation]:
    """
    A job with on_worker_lost="fail" runs again only after a run that said so.
    """
    for push, life in each_life(evidence):
        for before, after in pairwise(life):
            said_so = before.outcome in REPEATED and before.had_ended(after.entered)
            if evidence.name(push) == "once" and not said_so:
                yield Violation("not repeated", f"{after.worker} ran it again after {before.worker} had lost it", push)


def check_leases(evidence: Evidence) -> Iterator[Violation]:
    """
    Nobody gets a job while another one's lease on it runs.
    """
    incidents = evidence.incidents
    if not incidents.steady_commits:
        return
    for push, life in each_life(evidence):
        for before, after in pairwise(life):
            if _was_frozen(after, incidents) and after.entered + after.lease_left < before.entered:
                continue  # it had the earlier lease, and was frozen on its way into the handler
            let_go = before.had_ended(after.entered) or before.worker in incidents.cut_short
            if not let_go and after.entered - before.entered < before.lease_left - CLOCK_SLACK and not _was_frozen(before, incidents):
                text = f"attempt {after.attempt} ({after.worker}) began {after.entered - before.entered:.3f} s after attempt"
                yield Violation("leases", f"{text} {before.attempt} ({before.worker}), which had not ended", push)


def _was_frozen(run: Run, incidents: Incidents) -> bool:
    return any(name == run.worker and since <= run.entered <= until + START_SLACK for name, since, until in incidents.frozen)


def check_completed(evidence: Evidence) -> Iterator[Violation]:
    """
    A job that is gone was completed by its last claim: had an older one done it, that was stale.
    """
    for push, last in evidence.gone.items():
        if evidence.may_be_removed(push):
            continue
        if last is None:
            yield Violation("completed", "it is gone, and has not run since it was retried", push)
        elif last.outcome not in DONE:
            yield Violation("completed", f"it is gone, but its last run did not return: {last.outcome or 'cut off'}", push)


def check_effects(evidence: Evidence) -> Iterator[Violation]:
    """
    What a transactional handler writes is there once when its job is done, and not at all when it is not.
    """
    written = Counter(row["push"] for row in evidence.effects)
    for push in evidence.created:
        last = evidence.gone.get(push)
        wanted = int(evidence.name(push) in TRANSACTIONAL and last is not None and last.outcome == "return")
        if written[push] > wanted or (written[push] < wanted and not evidence.may_be_removed(push)):
            yield Violation("effects", f"its handler's row is there {written[push]} times, not {wanted}", push)


def check_kept(evidence: Evidence) -> Iterator[Violation]:
    if evidence.finished is None:
        return
    records = {push_of(row["payload"]): row for row in evidence.finished}
    committed = {row["push"]: row["id"] for row in evidence.effects}
    endings = {(run.push, run.attempt, run.outcome) for run in evidence.journals.runs}
    for push in (evidence.gone.keys() & evidence.ran) - records.keys():
        if evidence.pushes[push]["job"] in KEPT:
            yield Violation("kept", "it has finished and has no record", push)
    for push, row in records.items():
        outcome = {"done": "return", "discarded": "discard"}.get(row["state"])
        if push not in evidence.created or push in evidence.jobs_of or push in evidence.failed_of:
            yield Violation("kept", "it has a record and has not finished", push)
        elif outcome and (push, row["attempts"], outcome) not in endings:
            yield Violation("kept", f"it is recorded as {row['state']} by a run that did not end so", push)
        elif not outcome and not evidence.may_be_removed(push):
            yield Violation("kept", "it is recorded as skipped without cause", push)
        elif (row["result"] is not None) != (outcome == "return"):
            yield Violation("kept", "exactly the jobs that are done must have a result", push)
        elif row["name"] in TRANSACTIONAL and json.loads(row["result"] or "null") != committed.get(push):
            yield Violation("kept", "its result and its writes were not committed together", push)


def check_failed(evidence: Evidence) -> Iterator[Violation]:
    """
    A failed job was failed by its last claim, for the reason that is told.
    """
    for push, row in evidence.failed_of.items():
        last = evidence.last_run(push)
        attempts, most, reason = row["attempts"], row["max_attempts"], row["reason"]
        if (reason == "cancelled" and push in evidence.journals.cancelled) or evidence.has_mixed_lives(push):
            continue
        if not 0 < attempts <= most:
            yield Violation("failed", f"{attempts} attempts of {most}", push)
        if last is not None and last.attempt > attempts:
            yield Violation("failed", f"attempt {last.attempt} ran, but {attempts} are recorded", push)
        if not _fits(reason, row, last if last is not None and last.attempt == attempts else None, evidence):
            outcome = "did not run" if last is None or last.attempt != attempts else f"ended with {last.outcome}"
            yield Violation("failed", f"the reason is {reason}, but attempt {attempts} {outcome}", push)


def _fits(reason: str, row: Row, run: Run | None, evidence: Evidence) -> bool:
    """
    Whether this is a reason to fail after the last attempt, and its run if it had one.
    """
    used = row["attempts"] == row["max_attempts"]
    match reason:
        case "exception":
            # A transactional handler may return, and its COMMIT fail.
            return used and run is not None and run.outcome in ("raise", *(["return"] if row["name"] in TRANSACTIONAL else []))
        case "failed_by_job":
            return run is not None and run.outcome == "fail"
        case "worker_lost":
            # A worker may die between its claim and the handler, or find no database for it until the lease has ended.
            # If the answer to its claim was lost too, another worker may come before it can return the job.
            claim, journals = (row["id"], row["attempts"]), evidence.journals
            lost = evidence.incidents.lost(row["worker"]) or claim in journals.lost or claim in journals.unanswered
            return (used or row["name"] == "once") and (run is not None or lost)
    return False


def check_follow_ups(evidence: Evidence) -> Iterator[Violation]:
    """
    Each failure but a cancellation has pushed one `on_failure` job, which knows the id of the failed one.
    """
    if evidence.follow_ups is None:
        return
    failures = evidence.journals.past_failures + Counter(push for push, row in evidence.failed_of.items() if row["reason"] != "cancelled")
    found = Counter(row["push"] for row in evidence.follow_ups)
    for push in failures.keys() | found.keys():
        if found[push] != (wanted := failures[push] if evidence.name(push) in WITH_ON_FAILURE else 0):
            yield Violation("on_failure", f"{found[push]} on_failure jobs ran, not {wanted}", push)
    ids = {run.push: run.job_id for run in evidence.journals.runs} | {push: row["id"] for push, row in evidence.failed_of.items()}
    for row in evidence.follow_ups:
        if row["failure_of"] != ids.get(row["push"], row["failure_of"]):
            yield Violation("on_failure", f"its on_failure job names job {row['failure_of']}", row["push"])


def check_deleted(evidence: Evidence) -> Iterator[Violation]:
    """
    A deleted job is gone, and nobody held it: only a worker that had lost it earlier may still be running it.
    """
    for push, moment in evidence.journals.deleted.items():
        if moment is not None and (push in evidence.jobs_of or push in evidence.failed_of):
            yield Violation("deleted", "it was deleted and still has a row", push)
    for run in evidence.journals.runs:
        moment = evidence.journals.deleted.get(run.push)
        held_until = min(run.ended or run.entered, run.entered + run.lease_left) - CLOCK_SLACK
        if moment is not None and held_until > moment and not _may_be_lost(run, evidence):
            yield Violation("deleted", f"attempt {run.attempt} ran after it was deleted", run.push)


def check_nothing_is_left(evidence: Evidence) -> Iterator[Violation]:
    for push, row in evidence.jobs_of.items():
        held = f"held by {row['reserved_by']} until {row['reserved_until']}" if row["reserved_until"] else "not held"
        yield Violation("left", f"it was never worked off: {held}, available at {row['available_at']}", push)


def check_keys(evidence: Evidence) -> Iterator[Violation]:
    ids = {row["id"]: row["unique_key"] for row in evidence.jobs}
    for row in evidence.keys:
        if ids.get(row["job_id"]) != row["key"]:
            yield Violation("keys", f"{row['key']} is held by job {row['job_id']}, which is gone")
    if not evidence.jobs:
        yield from (Violation("keys", f"a turn outlives all jobs: {dict(row)}") for row in evidence.turns)


def check_delays(evidence: Evidence) -> Iterator[Violation]:
    """
    A delay counts from the push, and is a floor.
    """
    if not evidence.incidents.one_clock:
        return
    for run in evidence.journals.runs:
        row = evidence.created.get(run.push)
        early = row["due"] - run.entered if row is not None and not _is_written_later(row) else 0.0
        if early > CLOCK_SLACK and not evidence.has_mixed_lives(run.push):  # cancelled and retried, it is due at once
            yield Violation("delays", f"it ran {early:.3f} s before it was due", run.push)


CHECKS: Sequence[Callable[[Evidence], Iterator[Violation]]] = (
    check_nothing_is_lost,
    check_nothing_runs_that_never_was,
    check_duplicates_name_the_holder,
    check_ids,
    check_one_place,
    check_attempts,
    check_outages,
    check_not_repeated,
    check_leases,
    check_completed,
    check_effects,
    check_kept,
    check_failed,
    check_follow_ups,
    check_deleted,
    check_nothing_is_left,
    check_keys,
    check_delays,
    check_workflows,
    check_batches,
    check_limits,
    check_order,
    check_push_order,
    check_turns,
    check_chunks,
)
