"""
Claims for more jobs than there are free slots: the rest waits in memory, and the death of the process must not cost it much.
"""

from __future__ import annotations

from typing import Any

import pytest
from sqlalchemy import Engine
from sqlalchemy.exc import DBAPIError

from sqlqueue import Delivery, Queue, StaleDelivery
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import RETURNED, Settlement, claim_as_worker, consumer_of, own_database
from tests.support.rows import Trap, apply_and_lose, at_commit, claims_commit, failed_in, jobs_in, put, put_each, statements_of, unheard


def claim(queue: Queue, limit: int, ahead: int, **options: Any) -> list[int]:
    return [delivery.id for delivery in deliveries(queue, limit, ahead, **options)]


def deliveries(queue: Queue, limit: int, ahead: int, **options: Any) -> list[Delivery]:
    return claim_as_worker(queue, ("default", "other"), limit, 60.0, "worker", prefetch=ahead, **options)


def test_what_waits_comes_behind_what_starts(queue: Queue, observer: Engine) -> None:
    ids = put_each(observer, queue, [{"due_in": -20 + number} for number in range(10)])
    assert claim(queue, 3, 4) == ids[:7]
    assert [row["attempts"] for row in jobs_in(observer, queue).values()] == [1] * 7 + [0] * 3


def test_without_a_free_slot_only_what_may_wait_is_taken(queue: Queue, observer: Engine) -> None:
    put(observer, queue, due_in=-50, max_attempts=1)
    put(observer, queue, due_in=-40, attempts=4, max_attempts=5)
    put(observer, queue, due_in=-40, lease_in=-30)
    put(observer, queue, due_in=-20, name="once")
    before = jobs_in(observer, queue)
    waits = put(observer, queue, 2, max_attempts=2)
    assert claim(queue, 0, 10, never_rerun=frozenset(["once"])) == waits
    assert {id: row for id, row in jobs_in(observer, queue).items() if id not in waits} == before


def test_a_free_slot_is_for_any_job_and_the_rest_for_those_behind_it(queue: Queue, observer: Engine) -> None:
    single = put(observer, queue, 3, due_in=-50, max_attempts=1)
    waits = put(observer, queue, 3, due_in=-5)
    assert claim(queue, 2, 10) == single[:2] + waits


def test_lanes_behind_the_first_are_looked_at_for_what_may_wait(queue: Queue, observer: Engine) -> None:
    high = put(observer, queue, 2, priority=9, max_attempts=1)
    low = put(observer, queue, 2, priority=1)
    other = put(observer, queue, 2, queue="other")
    assert claim(queue, 1, 3) == [high[0], *low, other[0]]


def test_many_that_may_not_wait_are_passed_over_without_being_touched(queue: Queue, observer: Engine) -> None:
    put(observer, queue, 300, due_in=-50, max_attempts=1)
    before = jobs_in(observer, queue)
    waits = put(observer, queue, 5)
    with statements_of(own_database(queue).engine) as seen:
        assert claim(queue, 0, 50) == waits
    assert (
        len([statement for statement, _ in seen if "UPDATE" in statement and "FOR UPDATE" not in statement.split("RETURNING")[0][-20:]])
        <= 2
    )
    assert {id: row for id, row in jobs_in(observer, queue).items() if id not in waits} == before


def test_a_lane_in_which_that_takes_long_is_left_alone_for_a_while(queue: Queue, observer: Engine) -> None:
    """Each of these claims would read the whole backlog."""
    clock = ManualClock(queue)
    put(observer, queue, 3, max_attempts=1)
    with slow_statements(queue, clock, 1.0, "max_attempts - "):
        for _ in range(2):  # a single one may have waited for the network
            assert claim(queue, 0, 5) == []
    waits = put(observer, queue)
    clock.now += 4  # ten times as long, but five seconds at most
    assert claim(queue, 0, 5) == []
    clock.now += 2
    assert claim(queue, 0, 5) == waits


def test_damaged_jobs_are_moved_by_such_a_claim_too(queue: Queue, observer: Engine) -> None:
    damaged = put(observer, queue, 2, payload="[]", due_in=-9)
    waits = put(observer, queue)
    assert claim(queue, 0, 5) == waits
    assert sorted(failed_in(observer, queue)) == damaged


@pytest.mark.parametrize("number", [600, 1200])
def test_a_large_claim_takes_as_many_as_it_asks_for(queue: Queue, observer: Engine, number: int) -> None:
    ids = put(observer, queue, number + 10)
    assert claim(queue, 10, number - 10) == ids[:number]


# --- handing back -------------------------------------------------------------------------------------------------------


def hand_back(queue: Queue, handed: list[Delivery]) -> None:
    results = consumer_of(queue).writer.settle([Settlement(delivery, RETURNED) for delivery in handed], worker="worker")
    assert (results.stale, results.blocked) == (set(), set())


def test_what_is_handed_back_is_where_it_was(queue: Queue, observer: Engine) -> None:
    put_each(observer, queue, [{"due_in": -20 + number} for number in range(10)])
    before = jobs_in(observer, queue)
    hand_back(queue, deliveries(queue, 3, 4))
    kept = ("attempts", "reserved_until", "reserved_by", "available_at")
    after = jobs_in(observer, queue)
    assert {id: [row[name] for name in kept] for id, row in after.items()} == {
        id: [row[name] for name in kept] for id, row in before.items()
    }
    assert claim(queue, 10, 0) == list(before)


def test_a_group_is_handed_back_by_one_statement(queue: Queue, observer: Engine) -> None:
    put(observer, queue, 100)
    handed = deliveries(queue, 100, 0)
    with statements_of(own_database(queue).engine) as seen:
        hand_back(queue, handed)
    assert len(seen) == (3 if observer.dialect.name == "postgresql" else 2), "lock, update, and wake idle workers"


def test_handing_back_again_after_a_lost_answer_counts(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue)
    (delivery,) = deliveries(queue, 1, 0)
    with at_commit(own_database(queue).engine, Trap(apply_and_lose)):
        hand_back(queue, [delivery])
    assert jobs_in(observer, queue)[id]["attempts"] == 0


def test_what_comes_from_a_dead_worker_does_so_again_when_it_was_handed_back(queue: Queue, observer: Engine) -> None:
    """It may be what killed that worker."""
    (id,) = put(observer, queue, due_in=-90, lease_in=-60)
    put(observer, queue, due_in=-50)
    handed = deliveries(queue, 1, 0)
    back = Settlement(handed[0], RETURNED)
    with unheard(own_database(queue).engine), pytest.raises(DBAPIError):
        consumer_of(queue).writer.settle([back], worker="worker")
    assert consumer_of(queue).writer.settle([back], worker="worker").settled == {id}
    assert consumer_of(queue).writer.settle([back], worker="worker").stale == {id}
    with pytest.raises(StaleDelivery):
        queue.complete(handed[0])
    with pytest.raises(StaleDelivery):
        queue.renew(handed[0])
    row = jobs_in(observer, queue)[id]
    assert (row["attempts"], row["reserved_by"], row["available_at"]) == (1, "dead:1", row["due_at"])
    assert queue.stats()[0].pending == 2
    assert claim(queue, 0, 1) != [id], "it does not wait in memory"
    (again,) = deliveries(queue, 1, 0)
    assert (again.id, again.attempt, again.reclaimed_from) == (id, 2, "dead:1")


def test_what_comes_from_a_dead_worker_does_so_again_when_the_claim_s_answer_was_lost(queue: Queue, observer: Engine) -> None:
    suspect, fresh = put_each(observer, queue, [{"due_in": -90, "lease_in": -60}, {}])
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        claim(queue, 2, 0)
    found = {one.id: (one.attempt, one.reclaimed_from) for one in deliveries(queue, 2, 0)}
    assert found == {suspect: (2, "dead:1"), fresh: (1, None)}


def test_who_holds_it_now_is_not_disturbed(queue: Queue, observer: Engine) -> None:
    (id,) = put(observer, queue)
    (old,) = deliveries(queue, 1, 0)
    hand_back(queue, [old])
    (new,) = deliveries(queue, 1, 0)
    before = jobs_in(observer, queue)
    results = consumer_of(queue).writer.settle([Settlement(old, RETURNED)], worker="worker")
    assert results.stale == {id}
    assert jobs_in(observer, queue) == before
    queue.complete(new)


def test_a_claim_ahead_whose_answer_was_lost_is_given_back_whole(queue: Queue, observer: Engine) -> None:
    ids = put(observer, queue, 50)
    with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=claims_commit(queue))), pytest.raises(DBAPIError):
        claim(queue, 10, 40)
    assert claim(queue, 10, 40) == ids
    assert {row["attempts"] for row in jobs_in(observer, queue).values()} == {1}


# --- memory -------------------------------------------------------------------------------------------------------------


def test_only_small_payloads_wait_in_memory(queue: Queue, observer: Engine) -> None:
    large = put(observer, queue, 3, due_in=-60, payload=f'{{"text": "{"x" * 20_000}"}}')
    small = put(observer, queue, 10, payload=f'{{"text": "{"x" * 16_000}"}}')
    assert claim(queue, 0, 100) == small
    assert claim(queue, 2, 100) == large[:2], "what starts at once is taken whatever its size"
