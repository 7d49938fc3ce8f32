"""
What the look for ready jobs remembers between two claims, and that nothing is overlooked for long because of it.

Time passes here when the test says so.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine, create_engine

from sqlqueue import Delivery, Queue
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import (
    RETURNED,
    Quarantine,
    Settlement,
    claim_as_worker,
    consumer_of,
    finder,
    lanes,
    own_database,
    remembered_lanes,
    tables_of,
)
from tests.support.plans import pages_read, plans_of
from tests.support.rows import (
    Trap,
    at_commit,
    can_lock_rows,
    change,
    failed_in,
    holding,
    jobs_in,
    lock_of,
    lose,
    moment_of,
    put,
    put_each,
    statements_of,
)
from tests.support.servers import Database

pytestmark = pytest.mark.sampled

QUEUES = ("default",)


@pytest.fixture
def clock(queue: Queue) -> ManualClock:
    return ManualClock(queue)


def deliveries(queue: Queue, limit: int, **options: Any) -> list[Delivery]:
    return claim_as_worker(queue, QUEUES, limit, 60.0, "worker", **options)


def claim(queue: Queue, limit: int, **options: Any) -> list[int]:
    return [delivery.id for delivery in deliveries(queue, limit, **options)]


def backlog(queue: Queue, observer: Engine, count: int = 20) -> list[int]:
    """Jobs due one after another."""
    return put_each(observer, queue, [{"due_in": -30 + number} for number in range(count)])


def test_who_claims_from_another_queue_each_time_does_not_fill_the_memory(queue: Queue) -> None:
    for number in range(300):
        assert queue.claim(f"tenant-{number}") == []
    assert len(remembered_lanes(consumer_of(queue))) <= 256


def test_full_claims_look_for_lanes_once_a_second(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    ids = backlog(queue, observer)
    for expected in (ids[:5], ids[5:10]):
        assert claim(queue, 5) == expected
    with statements_of(own_database(queue).engine) as without:
        assert claim(queue, 5) == ids[10:15]
    clock.now += 1
    with statements_of(own_database(queue).engine) as with_a_look:
        assert claim(queue, 5) == ids[15:]
    assert len(without) < len(with_a_look)


# --- rows that become visible behind the beginning


def pushed_late(queue: Queue, observer: Engine, first: Delivery) -> int:
    """A transaction that began to push before the others, and committed after them."""
    return put(observer, queue, due_in=-100)[0]


def released(queue: Queue, observer: Engine, first: Delivery) -> int:
    queue.release(first)
    change(observer, queue, [first.id], available_at=moment_of(observer))
    return first.id


def handed_back(queue: Queue, observer: Engine, first: Delivery) -> int:
    assert consumer_of(queue).writer.settle([Settlement(first, RETURNED)], worker="worker").settled == {first.id}
    return first.id


def died(queue: Queue, observer: Engine, first: Delivery) -> int:
    return put(observer, queue, due_in=-100, lease_in=-90)[0]


@pytest.mark.parametrize("appear", [pushed_late, handed_back, died])
def test_a_row_before_the_beginning_is_found_by_the_next_look(
    queue: Queue, observer: Engine, clock: ManualClock, appear: Callable[[Queue, Engine, Delivery], int]
) -> None:
    backlog(queue, observer)
    put(observer, queue, 50, due_in=30)
    (first, *_) = deliveries(queue, 5)
    claim(queue, 5)
    id = appear(queue, observer, first)
    clock.now += 1
    assert claim(queue, 1) == [id]


@pytest.mark.parametrize("appear", [pushed_late, released, handed_back, died])
def test_a_claim_that_is_not_filled_finds_it_at_once(
    queue: Queue, observer: Engine, clock: ManualClock, appear: Callable[[Queue, Engine, Delivery], int]
) -> None:
    ids = backlog(queue, observer)
    (first, *_) = deliveries(queue, 10)
    id = appear(queue, observer, first)
    assert set(claim(queue, 20)) == {id, *ids[10:]}


@pytest.mark.parametrize("appear", [pushed_late, released, handed_back, died])
def test_nothing_is_empty_while_there_is_one(
    queue: Queue, observer: Engine, clock: ManualClock, appear: Callable[[Queue, Engine, Delivery], int]
) -> None:
    backlog(queue, observer, 10)
    (first, *_) = deliveries(queue, 10)
    id = appear(queue, observer, first)
    due_in = consumer_of(queue).source.due_in(QUEUES)
    assert due_in is not None
    assert due_in <= 0
    assert claim(queue, 1) == [id]


def test_a_row_that_was_locked_is_found_by_the_next_look(queue: Queue, observer: Engine, engine: Engine, clock: ManualClock) -> None:
    if not can_lock_rows(engine):
        pytest.skip("no row can be locked here")
    ids = backlog(queue, observer)
    with holding(engine, lock_of(tables_of(queue).jobs, tables_of(queue).jobs.c.id == ids[1])):
        assert claim(queue, 3) == [ids[0], *ids[2:4]]
        due_in = consumer_of(queue).source.due_in(QUEUES)
        assert due_in is not None
        assert due_in <= 0, "a lock hides nothing"
    clock.now += 1
    assert claim(queue, 1) == [ids[1]]


def test_what_a_claim_has_rolled_back_is_not_passed(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    ids = backlog(queue, observer)
    claim(queue, 1)

    def fail(connection: Connection) -> None:
        raise sa.exc.ProgrammingError("COMMIT", {}, Exception("made up"))

    with at_commit(own_database(queue).engine, Trap(fail)):
        assert claim(queue, 5) == ids[1:6]
    with at_commit(own_database(queue).engine, Trap(lose)), pytest.raises(sa.exc.DBAPIError):
        claim(queue, 5)
    assert claim(queue, 5) == ids[6:11]


def test_a_look_of_before_a_long_freeze_is_not_relied_on(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    backlog(queue, observer)
    claim(queue, 5)
    clock.now += 3600
    urgent = put(observer, queue, priority=9)
    assert claim(queue, 1) == urgent


def test_a_clock_of_the_server_that_steps_back_hides_nothing_for_long(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    """What was due an hour later is claimed; then rows are pushed an hour earlier."""
    backlog(queue, observer)
    claim(queue, 10)
    earlier = put_each(observer, queue, [{"due_in": -3600 + number} for number in range(5)])
    clock.now += 1
    assert claim(queue, 5) == earlier


def test_a_lane_that_becomes_due_while_it_is_remembered_is_claimed_from(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    ids = backlog(queue, observer)
    (soon,) = put(observer, queue, due_in=600, priority=5)
    assert claim(queue, 1) == ids[:1]
    known = remembered_lanes(consumer_of(queue))[QUEUES]
    known.lanes[0] = replace(known.lanes[0], due_in=0.3)  # a real 0.3 s may be over before the first claim
    change(observer, queue, [soon], available_at=moment_of(observer))
    assert claim(queue, 1) == ids[1:2]
    clock.now += 0.4
    assert claim(queue, 1) == [soon]


# --- kinds of claims


def test_claims_ahead_do_not_pass_for_others_what_may_not_wait(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    single = put(observer, queue, 2, due_in=-90, max_attempts=1)
    ended = put(observer, queue, due_in=-80, lease_in=-70)
    ids = backlog(queue, observer)
    assert claim(queue, 0, prefetch=5) == ids[:5]
    assert claim(queue, 0, prefetch=5) == ids[5:10]
    assert claim(queue, 2) == single
    assert claim(queue, 2) == [*ended, ids[10]]
    assert claim(queue, 0, prefetch=2) == ids[11:13]


def test_what_company_kept_out_is_not_passed(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    ended = put(observer, queue, 2, lease_in=-70, max_attempts=2)
    ids = backlog(queue, observer)
    assert claim(queue, 3, quarantine=Quarantine.LAST_ATTEMPT) == ids[:3]
    assert claim(queue, 3, quarantine=Quarantine.ABANDONED) == ids[3:6]
    assert claim(queue, 1) == ended[:1]
    assert claim(queue, 1, quarantine=Quarantine.LAST_ATTEMPT) == [ids[6]]
    assert claim(queue, 1) == ended[1:]


def test_what_must_not_run_is_moved_by_whichever_claim_comes_by(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    ids = backlog(queue, observer)
    claim(queue, 5)
    late = put(observer, queue, 30, due_in=-100, payload="[]")
    clock.now += 1
    assert claim(queue, 0, prefetch=5) == ids[5:10]
    assert sorted(failed_in(observer, queue)) == late


def test_threads_that_share_a_look_take_every_row_once(queue: Queue, observer: Engine, clock: ManualClock) -> None:
    """One has taken its rows and not committed yet, while another goes on behind them and is done before."""
    if not can_lock_rows(observer):
        pytest.skip("one transaction at a time writes here")
    ids = backlog(queue, observer)
    claim(queue, 1)
    taken: list[list[int]] = []
    with at_commit(own_database(queue).engine, Trap(lambda connection: taken.append(claim(queue, 5)))):
        taken.append(claim(queue, 5))
    assert taken == [ids[6:11], ids[1:6]]
    assert claim(queue, 5) == ids[11:16]


# --- what it is for


PASSING: dict[str, list[dict[str, Any]]] = {
    # In another order than they lie in the table: otherwise a page is counted once for all of its rows.
    "one after another": [{"due_in": -5000 + number * 7919 % 2500} for number in range(2500)],
    "at one moment, as when they are pushed together": [{"payload": json.dumps({"text": "x" * 1500})}] * 2500,
}


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("due", PASSING)
def test_a_claim_behind_many_dead_rows_reads_few(queue: Queue, observer: Engine, database: Database, clock: ManualClock, due: str) -> None:
    """As long as anybody may still see them, they stay in the way: here an open transaction with an old snapshot."""
    put_each(observer, queue, PASSING[due])
    elsewhere = create_engine(database.url, isolation_level="REPEATABLE READ")
    with elsewhere.connect() as old:
        old.execute(sa.select(sa.func.count()).select_from(tables_of(queue).jobs)).all()
        deliveries(queue, 10)
        pages: list[int] = []
        for _ in range(4):
            for delivery in deliveries(queue, 500):
                queue.complete(delivery)
            with observer.connect() as connection:  # so that no plan rests on what other tests have left in the statistics
                connection.exec_driver_sql("ANALYZE sqlqueue_jobs")
            pages.append(pages_read(queue, lambda: claim(queue, 1)))
    assert len(jobs_in(observer, queue)) > 400
    assert max(pages) < 250, "without a beginning, a page or so for each of the rows that are gone"


@pytest.fixture
def slow_searches(queue: Queue, clock: ManualClock, monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Each search for lanes takes 50 ms, as one has before; when the later ones were."""
    searches: list[float] = []
    find = lanes.find_lanes

    def find_slowly(*arguments: Any) -> Any:
        searches.append(clock.now)
        clock.now += 0.05
        return find(*arguments)

    monkeypatch.setattr(finder, "find_lanes", find_slowly)
    claim(queue, 1)
    searches.clear()
    return searches


@pytest.mark.parametrize("searches_before", [0, 1])
def test_one_search_that_has_waited_for_the_network_does_not_put_off_the_next(queue, observer, clock, searches_before):
    for _ in range(searches_before):
        claim(queue, 1, best_effort=True)
    with slow_statements(queue, clock, 20):
        assert claim(queue, 1, best_effort=True) == []
    job = put(observer, queue, priority=9)
    assert claim(queue, 1, best_effort=True) == job


def test_a_search_beside_lookahead_rows_does_not_hide_them(queue, observer, clock):
    """The search runs in the claim's transaction, where the rows that it is about to put back are leased."""
    first, *surplus = backlog(queue, observer, 3)
    consumer_of(queue).source.due_in(QUEUES)
    consumer_of(queue).finder.lookahead = 10
    assert claim(queue, 1, best_effort=True) == [first]
    clock.now += 0.1
    assert remembered_lanes(consumer_of(queue))[QUEUES].is_outdated
    assert claim(queue, 1, best_effort=True) == surplus[:1]


@pytest.mark.integration
def test_slow_searches_take_a_tenth_of_the_time_and_claims_go_on(
    queue: Queue, observer: Engine, clock: ManualClock, slow_searches: list[float]
) -> None:
    """A queue that is nearly empty: whoever asks for ten jobs never gets as many."""
    began = clock.now
    put(observer, queue, due_in=600)
    for _ in range(100):
        clock.now += 0.02
        job = put(observer, queue, due_in=0)
        assert claim(queue, 10, best_effort=True) == job
    assert 50 * len(slow_searches) <= 100 * (clock.now - began) + 50


def test_a_new_lane_is_found_by_the_next_search(queue: Queue, observer: Engine, clock: ManualClock, slow_searches: list[float]) -> None:
    put(observer, queue)
    claim(queue, 10, best_effort=True)
    urgent = put(observer, queue, priority=9)
    assert claim(queue, 10, best_effort=True) == []
    _, back_in = consumer_of(queue).finder.timers(QUEUES)
    assert back_in is not None
    assert 0 < back_in <= 0.5
    clock.now += back_in
    assert claim(queue, 10, best_effort=True) == urgent


@pytest.mark.databases("postgresql")
def test_claims_in_a_queue_that_is_nearly_empty_pass_over_few_dead_rows(
    queue: Queue, observer: Engine, database: Database, clock: ManualClock, slow_searches: list[float]
) -> None:
    """As long as anybody may still see them: here an open transaction with an old snapshot."""
    put_each(observer, queue, PASSING["one after another"])
    elsewhere = create_engine(database.url, isolation_level="REPEATABLE READ")
    with elsewhere.connect() as old:
        old.execute(sa.select(sa.func.count()).select_from(tables_of(queue).jobs)).all()
        while done := deliveries(queue, 500):
            for delivery in done:
                queue.complete(delivery)
        pages: list[int] = []
        for _ in range(25):
            clock.now += 0.02
            job = put(observer, queue, due_in=0)
            found: list[int] = []
            pages.append(pages_read(queue, lambda found=found: found.extend(claim(queue, 10, best_effort=True)), "SELECT"))  # type: ignore[misc]
            assert found == job
    assert sum(pages) / len(pages) < 250, "without marks, a page or so for each of the rows that are gone"


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("limit", "ahead"), [(1, 0), (0, 50), (500, 0), (0, 900)])
def test_a_queue_that_has_grown_since_the_last_statistics_is_not_sorted(queue: Queue, observer: Engine, limit: int, ahead: int) -> None:
    """The server takes it for so short that it would rather read all of it, whole rows, and put them in order."""
    put_each(observer, queue, [{"queue": "default" if number % 200 == 0 else f"queue-{number % 200}"} for number in range(4000)])
    with observer.connect() as connection:
        connection.exec_driver_sql("ANALYZE sqlqueue_jobs")
    put_each(observer, queue, [{"due_in": -5000 + number * 7919 % 8000 / 10} for number in range(8000)])
    put(observer, queue, due_in=-9000, payload='{"text": ""}')
    claim(queue, 0, prefetch=1)  # so that memory has room for many
    (plan,) = plans_of(queue, lambda: claim(queue, limit, prefetch=ahead))
    assert {node["Node Type"] for node in nodes_of(plan)} & {"Sort", "Incremental Sort", "Bitmap Heap Scan"} == set()


def nodes_of(plan: dict[str, Any]) -> Iterator[dict[str, Any]]:
    yield plan
    for part in plan.get("Plans", []):
        yield from nodes_of(part)
