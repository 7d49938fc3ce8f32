"""
Workers keep the guarantees, however their threads interleave and whatever happens to them. See README.md in this folder.
"""

from __future__ import annotations

from collections import Counter

import pytest

from tests.simulation.seeds import new_seeds
from tests.support.internals import FairLane, connection_reuse, search
from tests.support.simulation.workloads import WORKLOADS
from tests.support.simulation.world import LOCKED_KEY_SEEDS, OLD_SNAPSHOT_SEEDS, TAIL, TASK_SEEDS, first_of

SEEDS = {"sqlite": range(36), "postgresql": range(100, 120), "mysql": range(200, 218), "mariadb": range(300, 318)}
"""About a minute's worth for each database."""
GATE_SEEDS = 4
"""So many of them run in the gate on a server. `nox -s release` runs them all."""
MORE_SEEDS = 20
"""Any change to the worker changes what a seed does. The next ones are run for as long as a situation is missing."""
KEYED = ("ordered", "limited")
"""The workloads that use the journal under an old snapshot."""
JOURNAL_SEEDS = [seed for seed in OLD_SNAPSHOT_SEEDS if first_of(WORKLOADS, seed) in KEYED]
GATE_JOURNAL_SEEDS = 2
SITUATIONS = (
    *("prefetched", "returned", "handed over", "renewed", "parked", "chunk", "transactional", "callback", "schedule"),
    *("fair key", "weighted queue", "key of an overdue job"),
    *("series of an order key", "series of a limit", "completed alone", "follower returned"),
    *("retrying", "released", "skipped", "retried", "moved", "reclaimed", "expired lease"),
    *("failed as exception", "failed as cancelled", "failed as deadline_exceeded"),
    *("ended as shared", "ended as throttled", "ended as waited", "refused send", "unknown topic", "ended as unanswered"),
    *("reencrypted", "missing key"),
    *("stop with jobs", "handed back", "death", "crash", "stall", "cut-off", "slow claim"),
    *("lost answer in claim", "lost answer in settle", "lost answer, applied", "lost answer, not applied"),
)
TASK_SITUATIONS = (
    *("rewritten", "rewritten in a series", "marked", "revoked", "discarded as late", "lost answer in settle", "on the broker"),
    *(f"notice: {reason}" for reason in ("cancelled", "deadline_exceeded", "exception", "skipped", "worker_lost")),
)


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("seed", [1000, 1001])
def test_a_short_simulation_keeps_the_guarantees(simulate, seed):
    assert simulate(seed).history.reached["done"]


@pytest.mark.slow
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("workload", "kind"), [("tenants", "fair key"), ("weighted_queues", "weighted queue")])
def test_the_checks_notice_when_nobody_takes_turns(simulate, monkeypatch, workload, kind):
    monkeypatch.setattr(FairLane, "is_contended", False)
    monkeypatch.setattr(search, "share_out", lambda count, contenders: [contenders[0].name] * count)
    with pytest.raises(AssertionError, match=f"the {kind} .* has not been served"):  # noqa: PT012
        for round in range(5):
            simulate(list(WORKLOADS).index(workload) + round * (len(WORKLOADS) + 1))


FAULTS_IN_SERIES = {
    "no hold": ("sqlqueue._consumer.series.start_hold", lambda *arguments: None, "I3 O1|O1"),
    "the hold is not ended": ("sqlqueue._consumer.settlements.end_holds", lambda *arguments: None, "I6"),
    "no commit between two jobs": ("sqlqueue._consumer.outcome_writer.complete_one", lambda *arguments: True, "I3 O1|O1"),
    "no search for urgent jobs": ("sqlqueue._consumer.outcome_writer.rivals_of", lambda *arguments: (["SELECT NULL"], {}), "C2"),
    "the rest does not go back": ("sqlqueue._worker.pipeline.series.MAX_WAIT", 60, "W7"),
}


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", FAULTS_IN_SERIES)
def test_the_checks_notice_faults_in_series(simulate, monkeypatch, fault):
    target, replacement, promise = FAULTS_IN_SERIES[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^({promise}) "):  # noqa: PT012
        for round in range(20):
            simulate(list(WORKLOADS).index("series") + round * (len(WORKLOADS) + 1))


@pytest.mark.release_only
@pytest.mark.databases("postgresql")
def test_the_checks_notice_when_two_jobs_share_a_kept_connection(simulate, monkeypatch):
    take_kept = connection_reuse.KeepingPool.take_kept

    def share_between_jobs(pool, terms, **options):
        if options:  # one of the worker's own transactions
            return take_kept(pool, terms, **options)
        return pool._kept[-1][0] if pool._kept else None

    monkeypatch.setattr(connection_reuse.KeepingPool, "take_kept", share_between_jobs)
    for seed in SEEDS["postgresql"]:
        try:
            simulate(seed)
        except AssertionError as error:
            # With some seeds another check comes first, as a job cannot begin its transaction on the shared connection.
            if str(error).startswith("two running handlers share a connection"):
                return
    pytest.fail("no seed has shown the shared connection")


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_workers_keep_the_guarantees_on_each_server(simulate, server):
    # On PostgreSQL these run under an old snapshot instead, where each key is in its plain row first and returns to it.
    covered = KEYED if server.name == "postgresql" else ()
    seeds = [seed for seed in SEEDS[server.name][:GATE_SEEDS] if first_of(WORKLOADS, seed) not in covered]
    assert sum(simulate(seed).history.reached["done"] for seed in seeds)


@pytest.mark.slow
@pytest.mark.any_database
def test_workers_keep_the_guarantees_in_all_situations_that_the_simulation_is_for(simulate, server):
    expected = [*SITUATIONS, *["announced"] * (server.name == "postgresql"), *["ended as conflict"] * (server.name != "sqlite")]
    expected += [*["kept connection"] * (server.name == "postgresql"), *["kept cursor"] * (server.name != "mariadb")]
    seeds, reached = SEEDS[server.name], Counter()
    for seed in range(seeds.start, seeds.stop + MORE_SEEDS):
        if seed in seeds or not all(reached[situation] for situation in expected):
            reached += simulate(seed).history.reached
    assert [situation for situation in expected if not reached[situation]] == []


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_workers_keep_the_guarantees_beside_locked_keys(simulate):
    reached = Counter()
    for seed in LOCKED_KEY_SEEDS[:MORE_SEEDS]:
        reached += simulate(seed).history.reached
        if reached["locked order key"] and reached["locked limit"]:
            return
    pytest.fail("no seed has locked both an order key and a limit")


@pytest.mark.slow
@pytest.mark.any_database
def test_workers_keep_the_guarantees_for_tasks(simulate):
    reached = Counter()
    for seed in TASK_SEEDS[:MORE_SEEDS]:
        reached += simulate(seed).history.reached
        if not (missing := [situation for situation in TASK_SITUATIONS if not reached[situation]]):
            return
    pytest.fail(f"no seed has reached {missing}")


FAULTS_IN_TASKS = {
    "no rewrite": ("sqlqueue._consumer.settlements.rewrite_rows", lambda *arguments: None, "T1"),
    "the fair key is lost": ("sqlqueue._lifecycle.rewriting.fair_key_in", lambda stored: "", "T1"),
    "no notice": ("sqlqueue._lifecycle.transition.notice_jobs", lambda *arguments: [], "T2"),
    "no revocation": ("sqlqueue._consumer.screening.find_revoked", lambda *arguments: set(), "T3"),
    "a revoked task goes back": ("sqlqueue._tasks.handing_back.revoked_among", lambda *arguments: set(), "T5"),
    "no mark": ("sqlqueue._worker.pipeline.start_marker.mark_all", lambda *arguments, **options: True, "T4"),
    "the mark stays": ("sqlqueue._consumer.settlements.set_marks", lambda *arguments, **options: None, "T1"),
}


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", FAULTS_IN_TASKS)
def test_the_checks_notice_faults_in_tasks(simulate, monkeypatch, fault):
    target, replacement, promise = FAULTS_IN_TASKS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^{promise} "):  # noqa: PT012
        for seed in TASK_SEEDS[:MORE_SEEDS]:
            simulate(seed)


@pytest.mark.slow
@pytest.mark.databases("postgresql")
def test_workers_keep_the_guarantees_under_an_old_snapshot(simulate):
    reached = Counter()
    for number, seed in enumerate(JOURNAL_SEEDS[:MORE_SEEDS], 1):
        reached += simulate(seed).history.reached
        if number >= GATE_JOURNAL_SEEDS and reached["order key in the journal"] and reached["limit in the journal"]:
            return
    pytest.fail("no seed has moved both an order key and a limit into the journal")


@pytest.mark.release_only
@pytest.mark.databases("postgresql")
def test_workers_keep_the_guarantees_under_an_old_snapshot_with_other_workloads(simulate):
    seeds = {*OLD_SNAPSHOT_SEEDS[:20], *JOURNAL_SEEDS[:8]}.difference(JOURNAL_SEEDS[:GATE_JOURNAL_SEEDS])
    assert sum(simulate(seed).history.reached["order key in the journal"] for seed in sorted(seeds))


@pytest.mark.slow
@pytest.mark.any_database
@pytest.mark.parametrize("seed", [22, pytest.param(TASK_SEEDS[1], marks=pytest.mark.release_only)])
def test_a_seed_replays_exactly(simulate, seed):
    def trace():
        return [line for line in simulate(seed).scheduler.trace if " logs: " not in line]  # some warnings are about real time

    first = trace()
    assert len(first) > TAIL
    assert trace() == first


@pytest.mark.explore
@pytest.mark.parametrize("part", range(5))  # so that processes can share the work
def test_workers_keep_the_guarantees_with_new_seeds(simulate, server, part):
    for seed in new_seeds(len(SEEDS[server.name])):
        simulate(seed)
