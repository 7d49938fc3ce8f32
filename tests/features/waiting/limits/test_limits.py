"""
`limit` and `limit_key`: how many deliveries run at once.
"""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, Key, Queue
from sqlqueue.middleware import RateLimited
from tests.support.internals import claim_as_worker, find_limits, own_database, registry_of, tables_of
from tests.support.limits import Running, keys_in, register, wait_until_empty
from tests.support.rows import statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, eventually, expire, failures, jobs, push, work_off, working


def test_no_more_than_so_many_run_at_once_whatever_worker_they_are_in(queue: Queue, observer: Engine) -> None:
    running = Running()
    register(queue, running, limit=3)
    push(queue, "job", 40)
    with working(queue, concurrency=6), working(queue, concurrency=6):
        wait_until_empty(observer, queue)
    assert running.most <= 3
    assert running.attempts == [1] * 40
    assert not keys_in(observer, queue)


def test_all_places_are_used(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    register(queue, lambda context: gate.pass_through(), limit=3)
    push(queue, "job", 5)
    with working(queue, concurrency=5):
        gate.await_arrivals(3)
        eventually(lambda: len([row for row in jobs(observer, queue) if row["reserved_until"] is None]) == 2, "two are released")
        assert {key.split("/")[2] for key in keys_in(observer, queue)} == {"0", "1", "2", "lock", "wait"}
        gate.open()
        gate.await_arrivals(2)


def test_the_slot_of_a_job_that_fails_for_its_workers_death_is_passed_on_within_seconds(queue, observer):
    ran = []
    queue.job(name="job", limit=1, max_attempts=1)(lambda: ran.append(1))
    with SteppedWorker(queue, lease=5) as worker:
        worker.advance(15)  # its grace is over
        lost, _ = push(queue, "job", 2)
        claimed = claim_as_worker(queue, ("default",), 10, 3600, find_limits=partial(find_limits, registry_of(queue)))
        assert [job.id for job in claimed] == [lost]
        expire(observer, queue)
        worker.run_until(lambda: failures(observer, queue), within=5)
        worker.run_until(lambda: ran, within=4)
    assert [row["id"] for row in failures(observer, queue)] == [lost]


def test_each_key_has_its_places(queue: Queue, observer: Engine) -> None:
    running: list[str] = []
    at_once: list[Counter[str]] = []

    @queue.job(name="job", limit=2, limit_key=lambda context: context.arguments["tenant"])
    def job(tenant: str) -> None:
        running.append(tenant)
        at_once.append(Counter(running))
        worker.advance(0.1)  # whatever may start meanwhile does so
        running.remove(tenant)

    with queue.begin() as session:
        for number in range(12):
            job.push(session, f"tenant {number % 3}")
    worker = SteppedWorker(queue, concurrency=12, stop_when_empty=True)
    assert worker.run() == {"done": 12}
    assert {"tenant 0": 2, "tenant 1": 2, "tenant 2": 2} in at_once
    assert max(max(counts.values()) for counts in at_once) == 2
    assert jobs(observer, queue) == []


def test_a_key_is_one_jobs_own_unless_it_is_shared(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    for name in ("one", "two"):
        register(queue, lambda context: gate.pass_through(), f"own-{name}", limit=1, limit_key="a")
        register(queue, lambda context: gate.pass_through(), f"shared-{name}", limit=1, limit_key=Key("a"))
        push(queue, f"own-{name}")
        push(queue, f"shared-{name}")
    with working(queue, concurrency=4):
        gate.await_arrivals(3)
        eventually(lambda: any("/wait/" in key for key in keys_in(observer, queue)), "the fourth is blocked")
        assert {key for key in keys_in(observer, queue) if key.endswith("/0")} == {"limit:own-one/a/0", "limit:own-two/a/0", "limit:/a/0"}
        gate.open()
        gate.await_arrivals(1)


def test_a_route_sets_the_limit(queue: Queue, observer: Engine) -> None:
    running = Running()
    register(queue, running, limit=3)
    queue.route("job", limit=1)
    push(queue, "job", 8)
    with working(queue, concurrency=8):
        wait_until_empty(observer, queue)
    assert running.most == 1


def test_a_job_that_is_blocked_uses_no_permit(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    register(queue, lambda context: gate.pass_through(), limit=1, middleware=[RateLimited(10, per=3600, key="a", burst=10)])
    push(queue, "job", 5)
    with working(queue, concurrency=5):
        gate.await_arrivals()
        eventually(lambda: any("/wait/" in key for key in keys_in(observer, queue)), "somebody is blocked")
        row = keys_in(observer, queue)["rate:/a"]
        gate.open()
        wait_until_empty(observer, queue)
    assert (keys_in(observer, queue)["rate:/a"].expires_at - row.expires_at).total_seconds() == pytest.approx(4 * 360, abs=2)


def test_a_function_for_the_key_that_raises_is_the_jobs_failure(queue: Queue, observer: Engine) -> None:
    register(queue, lambda context: None, limit=1, limit_key=lambda context: context.arguments["no such"], max_attempts=1)
    push(queue, "job")
    assert work_off(queue).counts == {"failed": 1}
    assert failures(observer, queue)[0]["error_class"] == "KeyError"


@pytest.mark.integration
def test_fifty_blocked_jobs_at_the_head_starve_nobody(queue: Queue, observer: Engine) -> None:
    tries: Counter[int] = Counter()
    asked: list[int] = []

    def key(context: JobContext) -> str:
        tries[context.id] += 1
        return "a"

    def hold_the_slot(context: JobContext) -> None:
        if context.id == ids[0]:
            worker.run_until(lambda: worker.counts["done"] == 20, within=1)
            asked.append(tries.total())
            worker.advance(5)
            asked.append(tries.total())

    register(queue, hold_the_slot, "blocked", limit=1, limit_key=key)
    register(queue, lambda context: None, "other")
    ids = push(queue, "blocked", 51, priority=100)
    push(queue, "other", 20)
    worker = SteppedWorker(queue, concurrency=4, stop_when_empty=True)
    began = worker.now
    assert worker.run() == {"done": 71}
    assert asked[0] == asked[1], "blocked jobs are not asked again while the slot is taken"
    assert worker.now - began < 6, "each gets its turn as soon as the one before has ended"
    assert sorted(tries) == ids


def test_jobs_that_wait_for_short_ones_lose_little_time(queue: Queue) -> None:
    def take_five_milliseconds(context: JobContext) -> None:
        worker.now += 0.005

    register(queue, take_five_milliseconds, limit=3)
    push(queue, "job", 60)
    worker = SteppedWorker(queue, stop_when_empty=True)
    began = worker.now
    assert worker.run() == {"done": 60}
    assert worker.now - began < 1.5 * 60 * 0.005


def test_a_job_without_middleware_and_limit_asks_nothing_of_the_table_of_keys(queue: Queue) -> None:
    register(queue, lambda context: None)
    push(queue, "job", 3)
    with statements_of(own_database(queue).engine) as statements:
        assert queue.drain(limit=3).counts == {"done": 3}
    assert statements
    assert not [statement for statement, _ in statements if tables_of(queue).keys.name in statement]
