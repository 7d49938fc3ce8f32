"""
Looking up finished jobs, and reading what they have returned.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any

import pytest
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import (
    Discard,
    Fail,
    Fixed,
    JobContext,
    JobHasFailed,
    JobNotFinished,
    JobNotFound,
    OptionError,
    Queue,
    ResultNotKept,
    Sensitive,
    batch,
    chain,
)
from sqlqueue.testing import Clock, worker_dies
from tests.support.workers import PATIENCE, push, work_off, working

DAY = timedelta(days=1)


@dataclass
class Report:
    day: date
    total: Decimal


REPORT = Report(date(2026, 1, 31), Decimal("9.90"))


def export() -> Report:
    return REPORT


def test_a_result_is_restored_from_its_annotation_until_it_expires(queue: Queue, engine: Engine) -> None:
    queue.job(name="export", keep=DAY)(export)
    (id,) = push(queue, "export", delay=0.2)
    with pytest.raises(JobNotFinished):
        queue.result(id, wait=0.02)
    with working(queue) as worker:
        assert queue.result(id, wait=PATIENCE) == REPORT
    assert Queue(engine).result(id) == {"day": "2026-01-31", "total": "9.90"}
    (job,) = queue.finished.list()
    assert (job.state, job.worker, job.attempts, job.seconds is not None) == ("done", worker.name, 1, True)
    assert (queue.lookup(id), queue.get(id)) == (job, None)
    Clock(queue).advance(days=1, seconds=1)
    assert (queue.lookup(id), queue.finished.list(), queue.finished.count()) == (None, [], 0)


def test_each_reason_for_having_no_result_has_its_error(queue: Queue) -> None:
    cases = [
        (DAY, Fail("declined"), JobHasFailed, "declined"),
        (DAY, Discard(), ResultNotKept, "discarded"),
        (DAY, object(), ResultNotKept, "cannot be encoded"),
        (DAY, "x" * 2**21, ResultNotKept, "the limit is"),
        (timedelta(0), 1, JobNotFound, "without keep"),
    ]
    for number, (keep, _, error, words) in enumerate(cases):
        job = queue.job(name=f"job{number}", keep=keep)(lambda number: cases[number][1])
        with queue.begin() as session:
            id = job.push(session, number).id
        assert len(queue.drain()) == 1
        with pytest.raises(error, match=words):
            queue.result(id, wait=PATIENCE)
    assert queue.find() == []
    assert queue.lookup(10**30) is queue.lookup(-1) is None


@pytest.mark.databases("sqlite")
def test_a_result_that_no_longer_fits_the_code_says_so(queue: Queue, engine: Engine) -> None:
    queue.job(name="export", keep=DAY)(lambda: "private")
    (id,) = push(queue, "export")
    queue.drain()
    newer = Queue(engine)
    newer.job(name="export")(export)
    with pytest.raises(ResultNotKept, match="does not fit the return annotation") as raised:
        newer.result(id)
    assert "private" not in str(raised.value)


def test_a_transactional_result_commits_with_the_writes(queue: Queue) -> None:
    @queue.job(name="pay", keep=DAY)
    def pay(context: JobContext, session: Session) -> list[int]:
        return [context.attempt, int(queue.once(session, "paid"))]

    (id,) = push(queue, "pay")
    with worker_dies(queue):
        queue.drain()
    assert queue.finished.list() == []
    Clock(queue).advance(minutes=5)
    work_off(queue)
    assert queue.result(id) == [2, 1]


def test_errors_of_attempts_follow_a_job_through_the_tables(queue: Queue) -> None:
    problems = ["first", "second"]

    @queue.job(name="flaky", keep=DAY, max_attempts=2, backoff=Fixed(3600))
    def flaky() -> None:
        if problems:
            raise OSError(problems.pop(0))

    def after_a_run() -> tuple[str, list[str]]:
        queue.drain()
        job = queue.lookup(id)
        assert job is not None
        return job.state, [attempt.error for attempt in job.errors]

    (id,) = push(queue, "flaky")
    assert after_a_run() == ("retrying", ["OSError: first"])
    queue.run_now(id)
    assert after_a_run() == ("failed", ["OSError: first", "OSError: second"])
    queue.failed.retry(id=id)
    assert after_a_run() == ("done", ["OSError: first", "OSError: second"])
    assert queue.result(id) is None


def test_finished_jobs_are_found_by_the_whole_value_of_an_argument(queue: Queue) -> None:
    @queue.job(name="note", keep=DAY)
    def note(value: Any, token: Annotated[str, Sensitive], report: Report | None = None) -> None: ...

    values = [1, 11, "1", True, None, 1.5, -1, "a", "A", "", '5% _ / \\ "q"', "grüße 😀", {"b": 2, "c": 3}, [7, 8], "x" * 60_000]
    with queue.begin() as session:
        ids = [note.push(session, value, "secret").id for value in values]
        nested = note.push(session, 0, "secret", REPORT).id
    work_off(queue)

    def found(**arguments: Any) -> list[int]:
        return [job.id for job in queue.finished.list(arguments=arguments)]

    assert [found(value=value) for value in values] == [[id] for id in ids]
    assert (found(value={"c": 3, "b": 2}), found(value=8)) == ([ids[12]], [ids[13]])
    assert found(report=REPORT) == found(day=REPORT.day, total=REPORT.total) == [nested]
    assert found(token="secret") == found(other=1) == []
    assert queue.arguments(ids[0]) == {"value": 1, "token": "(sensitive)"}
    assert [job.id for job in queue.finished.list(name="note", before_id=ids[3], limit=2)] == [ids[2], ids[1]]
    yesterday = datetime.now(UTC) - DAY
    assert (queue.finished.count(since=yesterday), queue.finished.count(before=yesterday), queue.finished.count(state="skipped")) == (
        16,
        0,
        0,
    )


@pytest.mark.parametrize("wrong", [{"state": "failed"}, {"arguments": [1]}, {"since": "1h"}, {"limit": 0}, {"colour": 1}, {"batch": "1"}])
def test_wrong_filters_are_named(wrong: dict[str, Any]) -> None:
    with pytest.raises(OptionError, match=next(iter(wrong))):
        Queue().finished.list(**wrong)


def test_a_callback_combines_plain_chained_and_nested_members(queue: Queue) -> None:
    part, last = (queue.job(name=name, keep=DAY)(lambda n: n or Discard()) for name in ("part", "last"))

    @queue.job(name="combine", keep=DAY)
    def combine(context: JobContext, session: Session) -> list[int]:
        return list(queue.batches.results(context.callback_of))

    with queue.begin() as session:
        members: Any = [*map(part.bind, range(150)), chain(part.bind(150), last.bind(151)), batch([batch([last.bind(152)])])]
        id = batch(members, on_finish=combine.bind()).push(session).id
    work_off(queue)
    assert queue.result(queue.finished.list(name="combine")[0].id) == list(range(1, 153))
    assert list(queue.batches.results(id, name="last")) == [151, 152]


@pytest.mark.databases("sqlite")
def test_results_of_a_batch_are_never_silently_incomplete(queue: Queue) -> None:
    short, long = (queue.job(name=f"kept{days}", keep=days * DAY)(lambda: 1) for days in (1, 7))
    with queue.begin() as session:
        id = batch([long.bind(), *[short.bind()] * 101]).push(session).id
    work_off(queue)
    begun = queue.batches.results(id)
    assert next(begun) == 1
    Clock(queue).advance(days=2)
    for results in (begun, queue.batches.results(id), queue.batches.results(id, name="kept1")):
        with pytest.raises(ResultNotKept, match="keep="):
            sum(results)
    with pytest.raises(JobNotFound):
        sum(queue.batches.results(id + 1))


@pytest.mark.databases("sqlite")
def test_results_by_name_include_members_pushed_under_a_former_name(queue: Queue) -> None:
    old, new = Queue().job(name="old")(lambda n: n), queue.job(name="new", aliases=["old"], keep=DAY)(lambda n: n)
    with queue.begin() as session:
        id = batch([new.bind(1), old.bind(2)]).push(session).id
    queue.drain()
    assert list(queue.batches.results(id, name="new")) == list(queue.batches.results(id, name="old")) == [1, 2]


@pytest.mark.databases("sqlite")
def test_the_async_forms(queue: Queue) -> None:
    job = queue.job(name="export", keep=DAY)(export)
    with queue.begin() as session:
        id = batch([job.bind()]).push(session).id
    (member,) = queue.find()

    async def main() -> None:
        result, _ = await asyncio.gather(queue.result_async(member.id, wait=PATIENCE), queue.drain_async())
        assert [report async for report in queue.batches.results_async(id)] == [result] == [REPORT]
        assert await queue.finished.list_async() == [await queue.lookup_async(member.id)]
        assert await queue.finished.count_async(batch=id) == 1

    asyncio.run(main())


def test_results_are_seen_in_a_transaction_that_the_test_rolls_back(queue: Queue, engine: Engine) -> None:
    job = queue.job(name="export", keep=DAY)(export)

    @queue.job(name="combine", keep=DAY)
    def combine(context: JobContext) -> Decimal:
        return sum((report.total for report in queue.batches.results(context.callback_of)), Decimal())

    with Session(engine) as session:
        batch([job.bind()] * 2, on_success=combine.bind()).push(session)
        assert [run.result for run in queue.drain(session)] == [REPORT, REPORT, Decimal("19.80")]
    assert queue.finished.list() == []


@pytest.mark.databases("sqlite")
def test_an_async_callback_sees_them_there_too(queue: Queue, engine: Engine) -> None:
    job = queue.job(name="export", keep=DAY)(export)

    @queue.job(name="combine", keep=DAY)
    async def combine(context: JobContext) -> list[Report]:
        return [report async for report in queue.batches.results_async(context.callback_of)]

    async def main() -> Any:
        async_engine = create_async_engine(engine.url.set(drivername="sqlite+aiosqlite"))
        async with AsyncSession(async_engine) as session:
            await batch([job.bind()], on_success=combine.bind()).push_async(session)
            runs = await queue.drain_async(session)
        await async_engine.dispose()
        runs.assert_all_done()
        return runs[-1].result

    assert asyncio.run(main()) == [REPORT]


@pytest.mark.databases("sqlite")
def test_inline_runs_have_their_results(queue: Queue, engine: Engine) -> None:
    without_tables = Queue(engine, prefix="missing_")
    for target in (without_tables, queue):
        target.job(name="export", keep=DAY)(export)
        with target.inline() as ran:
            (id,) = push(target, "export")
        assert [run.result for run in ran] == [REPORT]
    assert queue.result(id) == REPORT
