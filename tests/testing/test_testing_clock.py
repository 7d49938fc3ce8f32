"""
A clock that tests move on, and workers that die.
"""

from __future__ import annotations

from datetime import UTC, datetime, time, timedelta
from functools import partial
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Job, JobContext, OptionError, Queue, Reason, StaleDelivery, batch, chain
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock, worker_dies
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import Instant, scheduler_of, tables_of
from tests.support.relay import Scripted
from tests.support.rows import HOUR, change, failed_in, jobs_in, put, put_key, rows
from tests.support.servers import Database
from tests.support.workers import eventually

pytestmark = pytest.mark.any_database


@pytest.fixture
def seen() -> list[Any]:
    return []


@pytest.fixture
def note(queue: Queue, seen: list[Any]) -> Job[[Any], None]:
    @queue.job(name="note", max_attempts=2)
    def note(what: Any) -> None:
        seen.append(what)

    return note


@pytest.fixture
def clock(queue: Queue) -> Clock:
    return Clock(queue)


def push(queue: Queue, *jobs: Any) -> None:
    with queue.begin() as session:
        queue.push_many(session, jobs)


def test_a_delayed_job_is_due_when_its_time_has_come(queue: Queue, clock: Clock, note: Job[..., None], seen: list[Any]) -> None:
    push(queue, note.options(delay=3600).bind("an hour"), note.options(delay=7200).bind("two hours"))
    clock.advance(minutes=59)
    queue.drain()
    assert seen == []
    clock.advance(timedelta(minutes=2))
    queue.drain()
    assert seen == ["an hour"]
    clock.advance(3600)
    queue.drain()
    assert seen == ["an hour", "two hours"]


def test_a_claim_of_one_s_own_sees_the_time_at_once(queue: Queue, clock: Clock, note: Job[..., None]) -> None:
    push(queue, note.options(delay=3600).bind(1))
    assert queue.claim() == []
    clock.advance(hours=1)
    [delivery] = queue.claim()
    clock.advance(hours=1)
    assert [again.id for again in queue.claim()] == [delivery.id]
    with pytest.raises(StaleDelivery):
        queue.renew(delivery)


def test_backoff_goes_by(queue: Queue, clock: Clock, seen: list[Any]) -> None:
    @queue.job(name="break", max_attempts=3, backoff=Fixed(600))
    def break_() -> None:
        raise ZeroDivisionError

    push(queue, break_.bind())
    for status in ("retrying", "retrying", "failed"):
        assert queue.drain().counts == {status: 1}
        assert queue.drain().counts == {}
        clock.advance(minutes=10)


def test_a_deadline_passes(queue: Queue, clock: Clock, note: Job[..., None], seen: list[Any]) -> None:
    push(queue, note.options(delay=60, deadline=120).bind(1))
    clock.advance(minutes=3)
    assert [(run.status, run.reason) for run in queue.drain()] == [("failed", Reason.DEADLINE_EXCEEDED)]
    assert seen == []


def test_every_moment_of_the_tables_moves_by_exactly_as_much(queue: Queue, observer: Engine, clock: Clock) -> None:
    [waiting, held] = put(observer, queue, due_in=5) + put(observer, queue, lease_in=5, max_attempts=1)
    late = jobs_in(observer, queue)[waiting]["due_at"].replace(microsecond=123_999)
    change(observer, queue, [waiting], deadline=late)
    put_key(observer, queue, waiting, "some key")
    with observer.connect() as connection:
        connection.execute(sa.update(tables_of(queue).keys).values(expires_at=late))
    before = _moments(observer, queue)
    clock.advance(days=40, hours=1, seconds=0.25)
    moved = timedelta(days=40, hours=1, seconds=0.25)
    assert {place: moment - moved for place, moment in before.items()} == _moments(observer, queue)
    assert {column for _, column in before} >= {"due_at", "available_at", "created_at", "reserved_until", "deadline", "expires_at"}
    queue.drain()
    [failed] = [job for job in failed_in(observer, queue).values() if job["id"] == held]
    clock.advance(HOUR)
    assert failed_in(observer, queue)[held]["failed_at"] == failed["failed_at"] - HOUR


def _moments(observer: Engine, queue: Queue) -> dict[tuple[Any, str], Any]:
    found: dict[tuple[Any, str], Any] = {}
    with observer.connect() as connection:
        for table in tables_of(queue).all:
            columns = [column for column in table.c if isinstance(column.type, Instant)]
            for row in connection.execute(sa.select(*table.primary_key.columns, *columns)):
                found |= {((table.name, row[0]), column.name): row._mapping[column] for column in columns if row._mapping[column]}
    return found


@pytest.mark.sampled
@pytest.mark.every_database
@pytest.mark.parametrize("kind", ["session", "connection"])
def test_time_goes_by_in_the_test_s_own_transaction_only(
    queue: Queue, engine: Engine, observer: Engine, note: Job[..., None], seen: list[Any], kind: str
) -> None:
    push(queue, note.options(delay=3600).bind("committed"))
    before = jobs_in(observer, queue)
    with Session(engine) if kind == "session" else engine.connect() as target:
        note.options(delay=3600).push(target, "not committed")
        Clock(queue, target).advance(hours=1)
        queue.drain(target).assert_all_done()
        assert sorted(seen) == ["committed", "not committed"]
        target.rollback()
    assert jobs_in(observer, queue) == before


@pytest.mark.every_database
async def test_time_goes_by_in_an_asynchronous_session(database: Database, queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    for driver in ASYNC_DRIVERS[database.name]:
        engine = create_async_engine(sa.make_url(database.url).set(drivername=driver))
        async with AsyncSession(engine) as session:
            await note.options(delay=60).push_async(session, driver)
            await Clock(queue, session).advance_async(minutes=1)
            assert (await queue.drain_async(session)).counts == {"done": 1}
            with pytest.raises(TypeError, match="await advance_async"):
                Clock(queue, session).advance(1)
            await session.rollback()
        await engine.dispose()
        assert seen.pop() == driver


def test_time_does_not_go_back(clock: Clock) -> None:
    for wrong in ({"seconds": -1}, {"days": 10**6}, {"hours": -1, "minutes": 30}):
        with pytest.raises(OptionError, match="by"):
            clock.advance(**wrong)


def test_fixed_times_of_later_links_and_callbacks_pass_too(queue, clock, note, seen):
    soon = datetime.now(UTC) + HOUR
    due, late = note.options(available_at=soon), note.options(deadline=soon)
    with queue.begin() as session:
        chain(note.bind("first"), due.bind("link"), late.bind("late link")).push(session)
        batch([note.bind("member")], on_finish=due.bind("end")).push(session)
    clock.advance(hours=2)
    assert [run.reason for run in queue.drain() if run.status != "done"] == [Reason.DEADLINE_EXCEEDED]
    assert sorted(seen) == ["end", "first", "link", "member"]


def test_the_errors_of_earlier_attempts_age(queue, clock):
    with queue.begin() as session:
        id = queue.job(name="break", max_attempts=3)(lambda: 1 / 0).push(session).id
    for _ in range(2):
        queue.drain()
        clock.advance(days=1)
    assert [(datetime.now(UTC) + HOUR - error.failed_at).days for error in queue.lookup(id).errors] == [2, 1]


def test_the_start_of_a_running_job_ages(queue, clock, seen):
    @queue.job(name="long")
    def long(context: JobContext) -> None:
        context.renew()
        started = queue.lookup(context.id).started_at
        clock.advance(30)
        seen.append(started - queue.lookup(context.id).started_at)

    push(queue, long.bind())
    queue.drain().assert_all_done()
    assert seen == [timedelta(seconds=30)]


def test_a_rate_limit_gives_one_permit_for_each_interval(queue, clock):
    job = queue.job(name="call", middleware=[RateLimited(1, per=86_400)])(lambda: None)
    push(queue, *[job.bind()] * 5)
    done = queue.drain().counts["done"]
    for _ in range(10):
        clock.advance(hours=5)
        done += queue.drain().counts["done"]
    assert done == 3


def test_the_pause_of_a_relay_goes_by(queue, clock):
    broker = Scripted()
    broker.answer = broker.be_away
    push(queue, queue.relay("events", broker, backoff=Fixed(600)).bind("topic", 1))
    assert queue.drain().counts == {"released": 1}
    broker.answer = broker.accept
    clock.advance(minutes=11)
    assert queue.drain().counts == {"done": 1}


# --- schedules ----------------------------------------------------------------------------------------------------------


@pytest.fixture
def tick(queue, seen):
    @queue.job(name="tick")
    def tick(context: JobContext) -> None:
        seen.append(datetime.fromisoformat(context.headers["scheduled_at"]))

    return tick


def store(queue, *arguments, **options):
    with queue.begin() as session:
        queue.schedules.set(session, "s", *arguments, **options)


def far_hour(offset=0):
    """An hour that does not begin during the test, in a time zone with this offset."""
    return (datetime.now(UTC).hour + offset + 12) % 24


def until_due(queue):
    return queue.schedules.get("s").next_at - datetime.now(UTC)


@pytest.fixture(params=["stored and drained", "stored", "declared"])
def schedule(request, queue, tick):
    """Adds the schedule "s". Returns what pushes and runs its due times."""

    def add(*rule, **options):
        (partial(queue.schedule, "s") if request.param == "declared" else partial(store, queue))(*rule, tick.bind(), **options)
        look()
        return look

    def look():
        if request.param != "stored and drained":
            scheduler_of(queue).run()
        queue.drain()

    return add


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("kind", ["cron", "time zone", "interval"])
@pytest.mark.parametrize("earlier", [0, 5.5], ids=["", "set after an advance"])
def test_a_daily_schedule_fires_once_a_day(queue, clock, schedule, seen, *, kind, earlier):
    clock.advance(hours=earlier)
    rule, options = {
        "cron": ([f"0 {far_hour()} * * *"], {}),
        "time zone": ([f"0 {far_hour(9)} * * *"], {"timezone": "Asia/Tokyo"}),
        "interval": ([], {"every": 86_400}),
    }[kind]
    look = schedule(*rule, catch_up=True, **options)
    first = queue.schedules.get("s").next_at
    clock.advance(until_due(queue) + HOUR)
    for _ in range(12):
        look()
        clock.advance(hours=4)
    assert seen == [first, first + 24 * HOUR]


@pytest.mark.integration
def test_uneven_due_times_keep_their_distances(queue, clock, schedule, seen):
    look = schedule(f"0 {far_hour()} * * mon,thu")
    due, waits = [queue.schedules.get("s").next_at], []
    for _ in range(4):
        clock.advance(until_due(queue))  # to the microsecond, which SQLite rounds
        eventually(lambda: until_due(queue) < timedelta(milliseconds=-2))
        look()
        waits.append(round(until_due(queue) / HOUR))
        due.append(due[-1] + waits[-1] * HOUR)
    assert waits in ([72, 96, 72, 96], [96, 72, 96, 72])
    assert seen == due[:-1]


@pytest.mark.parametrize("schedule", ["stored", "declared"], indirect=True)
def test_a_worker_skips_what_it_is_too_late_for_and_the_skip_ages(queue, clock, schedule, seen):
    look = schedule(f"0 {far_hour()} * * *", catch_up=False)
    clock.advance(until_due(queue) + 25 * HOUR)
    look()
    clock.advance(hours=2)
    info = queue.schedules.get("s")
    assert (seen, info.next_at - info.skipped_at, round(until_due(queue) / HOUR)) == ([], 24 * HOUR, 21)


def test_a_pause_and_a_run_by_hand_keep_the_time_of_day(queue, clock, schedule, seen):
    look = schedule(f"0 {far_hour()} * * *")
    first = queue.schedules.get("s").next_at
    queue.schedules.pause("s")
    clock.advance(until_due(queue) + 2 * HOUR)
    queue.schedules.resume("s")
    queue.schedules.run("s")
    look()
    assert [round((due - first) / HOUR) for due in seen] == [2]
    assert round(until_due(queue) / HOUR) == 22


def test_setting_a_schedule_again_keeps_its_time_of_day_and_a_new_rule_starts_from_the_real_clock(queue, clock, tick, seen):
    store(queue, f"0 {(hour := far_hour())} * * *", tick.bind())
    clock.advance(until_due(queue) + 2 * HOUR)
    store(queue, f"0 {hour} * * *", tick.bind())
    queue.drain()
    assert (len(seen), round(until_due(queue) / HOUR)) == (1, 22)
    store(queue, f"30 {hour} * * *", tick.bind())
    assert queue.schedules.get("s").next_at.time() == time(hour, 30)
    clock.advance(until_due(queue) + HOUR)
    queue.drain()
    assert [due.time() for due in seen] == [time(hour), time(hour, 30)]


@pytest.mark.every_database
@pytest.mark.integration
def test_a_rollback_takes_back_the_time_of_schedules(queue, engine, tick, seen):
    store(queue, f"0 {far_hour()} * * *", tick.bind())
    first = queue.schedules.get("s").next_at
    for _ in range(2):
        with engine.connect() as connection:
            for _ in range(48):
                Clock(queue, connection).advance(hours=1)
                queue.drain(connection)
    assert seen == [first, first + 24 * HOUR] * 2
    assert queue.schedules.get("s").next_at == first


# --- workers that die ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("own", [False, True], ids=["committed", "never committed"])
def test_a_job_whose_worker_died_before_settling_runs_again(
    queue: Queue, engine: Engine, note: Job[..., None], seen: list[Any], own: bool
) -> None:
    with engine.connect() as connection:
        target = connection if own else None
        if own:
            note.push(connection, 1)
        else:
            push(queue, note.bind(1))
        with worker_dies(queue) as death:
            died = queue.drain(target)
        assert death.died
        assert [(run.status, run.note) for run in died] == [("died", "before it was settled as done")]
        assert seen == [1]
        assert list(queue.drain(target)) == []
        Clock(queue, target).advance(minutes=2)
        assert [(run.status, run.attempt) for run in queue.drain(target)] == [("done", 2)]
        assert seen == [1, 1]


def test_a_job_whose_worker_died_before_it_ran_has_lost_an_attempt(
    queue: Queue, clock: Clock, note: Job[..., None], seen: list[Any]
) -> None:
    push(queue, note.bind(1))
    for attempt in (1, 2):
        with worker_dies(queue, at="before_run", job=note):
            assert [(run.status, run.attempt) for run in queue.drain()] == [("died", attempt)]
        clock.advance(minutes=2)
    assert [(run.status, run.reason) for run in queue.drain()] == [("failed", Reason.WORKER_LOST)]
    assert seen == []


def test_a_job_that_must_not_be_repeated_is_lost_with_its_worker(queue: Queue, observer: Engine, clock: Clock) -> None:
    @queue.job(name="pay", on_worker_lost="fail")
    def pay() -> None: ...

    push(queue, pay.bind())
    with worker_dies(queue, job="pay"):
        queue.drain()
    clock.advance(minutes=2)
    assert [run.reason for run in queue.drain()] == [Reason.WORKER_LOST]
    assert [job["reason"] for job in rows(observer, tables_of(queue).failed).values()] == ["worker_lost"]


def test_the_drain_ends_with_its_worker_and_dies_once(queue: Queue, note: Job[..., None], seen: list[Any]) -> None:
    push(queue, note.bind(1), note.bind(2))
    with worker_dies(queue):
        assert queue.drain().counts == {"died": 1}
        assert queue.drain().counts == {"done": 1}
    assert seen == [1, 2]


def test_a_death_that_did_not_come_fails_the_test(queue: Queue, note: Job[..., None]) -> None:
    with pytest.raises(AssertionError, match="no worker died"), worker_dies(queue):
        queue.drain()
    push(queue, note.bind(1))
    with pytest.raises(AssertionError, match="no worker died"), worker_dies(queue, job="another"):
        assert queue.drain().counts == {"done": 1}
    with pytest.raises(OptionError, match="at must be 'before_run' or 'before_settle', got 'never'"), worker_dies(queue, at="never"):  # type: ignore[arg-type]
        pass


def test_a_lease_that_ends_while_the_handler_runs_is_lost(queue: Queue, clock: Clock, seen: list[Any]) -> None:
    @queue.job(name="slow")
    def slow() -> None:
        seen.append(1)
        if len(seen) == 1:
            clock.advance(minutes=2)
            assert queue.drain().counts == {"done": 1}

    push(queue, slow.bind())
    assert [(run.status, run.note) for run in queue.drain()] == [("lost", "its lease had ended: done")]
    assert seen == [1, 1]
