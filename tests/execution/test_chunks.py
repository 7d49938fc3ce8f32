"""
Chunked handlers: many jobs in one call, and each still a job of its own.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import Annotated

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import (
    ArgumentError,
    Discard,
    Fail,
    JobContext,
    OptionError,
    Queue,
    RegistrationError,
    Release,
    Sensitive,
    Worker,
    batch,
    chain,
)
from sqlqueue.events import JobProcessed
from sqlqueue.testing import Clock, worker_dies
from tests.support.chunks import push, recorder
from tests.support.internals import tables_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import eventually, jobs, work_off, working

once = pytest.mark.databases("sqlite")


@dataclass
class View:
    page: str


def effects(queue, items):
    return sa.insert(tables_of(queue).keys).values([{"key": f"effect:{item}"} for item in items])


def applied(queue, observer):
    key = tables_of(queue).keys.c.key
    with observer.connect() as connection:
        return sorted(int(name.split(":")[1]) for name in connection.scalars(sa.select(key).where(key.like("effect:%"))))


def test_a_worker_passes_up_to_size_items_and_does_not_wait_for_more(queue):
    record, plain, events = recorder(queue, size=200), queue.job(name="plain")(lambda number: None), []
    queue.on(JobProcessed)(events.append)
    with queue.begin() as session:
        queue.push_many(session, [job.bind(number) for number in range(450) for job in (record, plain)])
    assert work_off(queue).counts == {"done": len(events)} == {"done": 900}
    assert sorted(map(len, record.calls)) == [50, 200, 200]
    assert sorted(record.done) == list(range(450))


def test_an_idle_worker_takes_a_single_item(queue):
    record = recorder(queue)
    with SteppedWorker(queue) as worker:
        for number in range(3):
            push(queue, record, [number])
            worker.advance(0.1)
    assert record.calls == [[0], [1], [2]]


@once
def test_items_are_checked_at_the_push_and_restored(queue):
    seen = []

    @queue.chunked(name="views", max_attempts=1)
    def record(views: list[View]):
        seen.extend(views)

    with queue.begin() as session:
        with pytest.raises(ArgumentError):
            record.push(session, [View("/")])
        record.push(session, View("/"))
        queue.push_named(session, "views", {"item": 7})
        queue.push_named(session, "views", {"item": {"page": "/a"}})
    assert queue.drain().counts == {"done": 2, "failed": 1}
    assert seen == [View("/"), View("/a")]


@pytest.mark.integration
@once
def test_a_chunk_is_bounded_in_bytes(queue):
    sizes = []
    record = queue.chunked(name="large", size=1000)(lambda texts: sizes.append(sum(map(len, texts))))
    push(queue, record, ["x" * 15_000] * 400 + ["x" * 900_000] * 6)
    assert queue.drain().counts == {"done": 406}
    assert max(sizes) <= 4 * 2**20


@pytest.mark.sampled
@pytest.mark.parametrize("bad", [{61}, {0, 1, 2, 15, 99}], ids=["one", "five"])
def test_bad_items_fail_alone_and_the_writes_of_the_others_commit_once(queue, observer, bad):
    @queue.chunked(name="write", size=20, max_attempts=1)
    def write(session: Session, numbers: list[int]):
        session.execute(effects(queue, numbers))
        if bad & set(numbers):
            raise ValueError("bad")

    push(queue, write, range(100))
    counts = work_off(queue, concurrency=1).counts
    assert (counts["done"], counts["failed"]) == (100 - len(bad), len(bad))
    assert applied(queue, observer) == sorted(set(range(100)) - bad)


@once
@pytest.mark.parametrize(("error", "status"), [(Discard, "discarded"), (Fail, "failed")])
def test_an_outcome_applies_only_to_the_items_that_cause_it(queue, error, status):
    record = recorder(queue, bad=set(range(40)) - {17}, error=error)
    push(queue, record, range(40))
    assert queue.drain().counts == {"done": 1, status: 39}


@once
def test_a_release_applies_to_the_whole_call(queue, observer):
    record = recorder(queue, bad={1}, error=lambda: Release(600))
    push(queue, record, range(5))
    assert queue.drain().counts == {"released": 5}
    assert len(record.calls) == 1
    assert {row["attempts"] for row in jobs(observer, queue)} == {0}


@once
def test_a_repeated_call_gets_the_items_as_they_were_pushed(queue):
    seen = []
    record = queue.chunked(name="pop", max_attempts=1)(lambda items: seen.extend([1 // item.pop("n") for item in items]))
    push(queue, record, [{"n": 1}, {"n": 0}])
    queue.drain()
    assert seen == [1]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_nothing_commits_if_one_job_is_stale(queue, observer):
    calls = []

    @queue.chunked(name="write")
    def write(session: Session, numbers: list[int]):
        calls.append(applied(queue, observer))
        session.execute(effects(queue, numbers))
        queue.cancel(last)

    push(queue, write, range(4))
    last = jobs(observer, queue)[-1]["id"]
    work_off(queue)
    assert calls[:2] == [[], []]
    assert applied(queue, observer) == [0, 1, 2]


@pytest.mark.databases("postgresql")
def test_under_a_strict_snapshot_all_rows_are_locked_first(queue, engine, observer):
    queue.configure(engine, session_factory=sessionmaker(engine.execution_options(isolation_level="REPEATABLE READ")))
    free = []

    @queue.chunked(name="write")
    def write(session: Session, numbers: list[int]):
        with observer.connect() as connection:
            free.append(connection.scalars(sa.select(tables_of(queue).jobs.c.id).with_for_update(skip_locked=True)).all())

    push(queue, write, range(3))
    assert work_off(queue).counts["done"] == 3
    assert free == [[]]


async def test_an_async_handler_commits_with_its_session(queue, database, observer):
    with Queue(database.url) as own:

        @own.chunked(name="write", max_attempts=1)
        async def write(session: AsyncSession, numbers: list[int]):
            await session.execute(effects(queue, [6 // number for number in numbers]))

        async with own.begin_async() as session:
            for number in range(4):
                await write.push_async(session, number)
        assert work_off(own).counts["done"] == 3
    assert applied(queue, observer) == [2, 3, 6]


def test_each_item_counts_for_its_key_its_chain_and_its_batch(queue):
    seen = []

    @queue.chunked(name="record", keep=600)
    def record(session: Session, numbers: list[int]):
        seen.append(numbers)

    members = [record.options(unique=True).bind(number) for number in (1, 1, 2)]
    with queue.begin() as session:
        id = batch([*members, chain(record.bind(3), record.bind(4))], on_success=record.bind(5)).push(session).id
    work_off(queue)
    assert seen == [[1, 2, 3], [4], [5]]
    assert queue.batches.get(id).succeeded
    assert len(queue.finished.list()) == 5
    with queue.begin() as session:
        assert members[0].push(session).created


def test_keys_that_last_until_the_start_are_freed_for_all_items(queue):
    created = []

    @queue.chunked(name="record", unique=True, unique_until="started")
    def record(numbers: list[int]):
        with queue.begin() as session:
            created.append(queue.push_many(session, map(record.bind, numbers)))

    push(queue, record, range(3))
    work_off(queue, max_jobs=3)
    assert created == [3]


def test_consecutive_jobs_of_a_key_travel_together_up_to_another_job(queue):
    record = recorder(queue, size=4)
    plain = queue.job(name="plain")(lambda number: record.calls.append(number))
    for job, items in ((record, range(6)), (plain, [6]), (record, [7, 8])):
        push(queue, job, items, ordered_by="a")
    work_off(queue)
    assert record.calls == [[0, 1, 2, 3], [4, 5], 6, [7, 8]]


@pytest.mark.sampled
@pytest.mark.parametrize("blocked", [0, 1, 9])
def test_younger_items_overtake_another_job_in_one_chunk_at_most(queue, blocked):
    record = recorder(queue, size=4)
    plain = queue.job(name="plain")(lambda number: record.calls.append(number))
    push(queue, plain, [-1], ordered_by="held")
    assert queue.claim()
    push(queue, record, range(100, 100 + blocked), ordered_by="held")
    push(queue, record, [0] * (not blocked))
    push(queue, plain, [1])
    push(queue, record, range(2, 30))
    work_off(queue, concurrency=1)
    assert record.calls.index(1) <= 1
    assert record.done == [0] * (not blocked) + list(range(2, 30))


def test_a_bad_item_holds_up_its_own_key_only(queue):
    record = recorder(queue, bad={2}, max_attempts=2)
    push(queue, record, range(6), ordered_by="a")
    push(queue, record, range(10, 16), ordered_by="b")
    queue.drain()
    assert sorted(record.done) == [0, 1, *range(10, 16)]
    Clock(queue).advance(seconds=601)
    queue.drain()
    assert [number for number in record.done if number < 10] == [0, 1, 3, 4, 5]
    assert queue.failed.count() == 1


@pytest.mark.integration
def test_two_workers_keep_the_order_of_each_key(queue):
    record = recorder(queue, size=30)
    with working(queue, concurrency=3), working(queue, concurrency=3):
        for start in range(0, 900, 100):
            with queue.begin() as session:
                queue.push_many(session, [record.options(ordered_by=str(n % 7)).bind(n) for n in range(start, start + 100)])
        eventually(lambda: len(record.done) >= 900)
    by_key = defaultdict(list)
    for number in record.done:
        by_key[number % 7].append(number)
    assert by_key == {key: list(range(key, 900, 7)) for key in range(7)}


@once
def test_after_a_death_the_last_attempt_of_each_job_is_its_own(queue):
    record = recorder(queue, max_attempts=2)
    push(queue, record, range(3))
    with worker_dies(queue):
        queue.drain()
    Clock(queue).advance(minutes=5)
    queue.drain()
    assert record.calls == [[0, 1, 2], [0], [1], [2]]


@once
def test_limits_of_workers_count_jobs(queue):
    record = recorder(queue)
    push(queue, record, range(20))
    Worker(queue).run_once()
    work_off(queue, max_jobs=5)
    queue.drain(limit=3)
    assert list(map(len, record.calls)) == [1, 5, 3]


@once
def test_code_that_can_read_headers_gets_items_with_equal_ones(queue):
    seen = {}

    @queue.chunked(name="record")
    def record(context: JobContext, numbers: list[int]):
        seen[context.headers["tenant"]] = numbers

    for number in range(4):
        push(queue, record, [number], headers={"tenant": "ab"[number % 2], "traceparent": str(number)})
    queue.drain()
    assert seen == {"a": [0, 2], "b": [1, 3]}


@once
def test_sensitive_items_stay_out_of_errors(queue):
    @queue.chunked(name="record", max_attempts=1)
    def record(tokens: Annotated[list[str], Sensitive]):
        raise ValueError(tokens)

    push(queue, record, ["hunter2"] * 9)
    queue.drain()
    assert ["hunter2" in job.error_message for job in queue.failed.list()] == [False] * 9


@pytest.mark.parametrize(
    "options", [{"limit": 1}, {"middleware": [lambda context, call_next: None]}, {"isolated": True}, {"size": 1001}], ids=min
)
def test_options_that_make_no_sense_are_refused(options):
    with pytest.raises(OptionError, match=min(options)):
        recorder(Queue(), **options)
    queue = Queue()
    with pytest.raises(OptionError, match=min(options)):
        queue.route(recorder(queue), **options)


def test_a_handler_has_to_take_one_list():
    def single(view: View): ...

    for function in (single, lambda: None, lambda a, b: None):
        with pytest.raises(RegistrationError, match="list"):
            Queue().chunked(name="job")(function)


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("action", ["cancel", "retry"])
def test_no_job_of_the_key_starts_beside_the_rest_of_a_chunk_that_was_partly_committed(queue: Queue, action: str) -> None:
    overlapping: list[int] = []

    @queue.job(name="other")
    def other() -> None: ...

    @queue.chunked(name="items", size=2)
    def items(session: Session, numbers: list[int]) -> None:
        if len(numbers) == 2:
            raise ValueError
        if numbers == [2]:
            assert queue.cancel(second) if action == "cancel" else queue.failed.retry(id=older)
            overlapping.extend(run.id for run in queue.drain())

    with queue.begin() as session:
        older = other.options(ordered_by="key").push(session).id
        _, second = (items.options(ordered_by="key").push(session, number).id for number in (1, 2))
        other.options(ordered_by="key").push(session)
    queue.cancel(older)
    queue.drain()
    assert not overlapping
