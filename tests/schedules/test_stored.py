"""
Schedules that are made at run time.
"""

import asyncio
import json
from concurrent.futures import ThreadPoolExecutor
from zoneinfo import ZoneInfo

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, Key, NotTransactional, OptionError, Queue, batch
from sqlqueue.testing import Clock
from tests.support.cli import cut_short, done, refused
from tests.support.internals import tables_of
from tests.support.rows import jobs_in
from tests.support.schedules import at, look, pushed_times, store, waiting
from tests.support.workers import eventually, working

ANY_DATABASE = pytest.mark.databases("sqlite")


@pytest.fixture
def report(queue):
    return queue.job(name="report")(lambda customer: None)


def test_set_and_delete_commit_and_roll_back_with_the_caller(queue, engine, report):
    with Session(engine) as session:
        for end, count in ((session.rollback, 0), (session.commit, 1)):
            queue.schedules.set(session, "s", report.bind(7), every=300)
            end()
            assert len(queue.schedules.list()) == count
        for end, count in ((session.rollback, 1), (session.commit, 0)):
            assert queue.schedules.delete(session, "s")
            end()
            assert len(queue.schedules.list()) == count
        assert not queue.schedules.delete(session, "s")


@pytest.mark.drivers({"sqlite": ["aiosqlite"], "postgresql": ["asyncpg"], "mysql": ["asyncmy"], "mariadb": ["asyncmy"]})
def test_the_async_forms(queue, engine, report, driver):
    pytest.importorskip(driver)

    async def main():
        own = create_async_engine(engine.url.set(drivername=f"{engine.dialect.name}+{driver}"), poolclass=sa.NullPool)
        async with AsyncSession(own) as session, session.begin():
            for name in ("a", "a", "b"):
                await queue.schedules.set_async(session, name, "@daily", report.bind(7), timezone="Asia/Tokyo")
            assert await queue.schedules.delete_async(session, "b")
        assert (await queue.schedules.get_async("a")).state == "active"
        assert await queue.schedules.get_async("b") is None

    asyncio.run(main())
    assert [(schedule.name, schedule.rule) for schedule in queue.schedules.list()] == [("a", "0 0 * * * Asia/Tokyo")]


@ANY_DATABASE
def test_a_running_worker_picks_up_stored_and_late_declared_schedules(queue):
    seen = set()
    note = queue.job(name="note")(lambda what: seen.add(what))
    with working(queue):
        store(queue, "stored", note.bind("stored"), every=1)
        eventually(queue.workers)
        queue.schedule("declared", note.bind("declared"), every=1)
        eventually(lambda: seen == {"stored", "declared"})


def test_a_worker_without_the_code_pushes_it_in_its_time_zone_with_its_options(queue, engine, observer, report):
    queue.headers.fill(lambda name: {"tenant": "acme", "traceparent": "of the request", "sentry-trace": "too"})
    job = report.options(queue="mail", priority=3, unique=Key("k"), max_attempts=2).bind(7)
    store(queue, "report:7", "0 9 * * monday", job, timezone=ZoneInfo("America/New_York"))
    for days in (0, 7):
        look(Queue(engine), days=days, hours=14)
    (row,) = jobs_in(observer, queue).values()
    assert (row["queue"], row["priority"], row["max_attempts"], json.loads(row["payload"])) == ("mail", 3, 2, {"customer": 7})
    assert json.loads(row["headers"]) == {"tenant": "acme", "schedule": "report:7", "scheduled_at": at(hours=14).isoformat()}
    assert queue.schedules.get("report:7").skip_reason == "an earlier job held the unique key"


def test_setting_it_again_keeps_its_pause_and_a_time_that_is_due(queue, report):
    store(queue, "s", "@yearly", report.bind(1))
    Clock(queue).advance(days=366)
    store(queue, "s", "0 0 1 6 *", report.bind(2))
    assert [run.arguments.customer for run in queue.drain()] == [2]
    queue.schedules.pause("s")
    store(queue, "s", "0 0 1 7 *", report.bind(2))
    assert (queue.schedules.get("s").paused, queue.schedules.get("s").next_at.month) == (True, 7)


@pytest.mark.parametrize("count", [20, pytest.param(1600, marks=[pytest.mark.slow, pytest.mark.release_only])])
def test_workers_share_many_due_schedules_and_each_knows_its_job(queue, observer, report, count):
    with queue.begin() as session:
        for number in range(count):
            queue.schedules.set(session, f"s:{number}", "@daily", report.options(unique=number % 10 == 0).bind(number), overlap=False)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda _: look(queue), range(3)))
    look(queue, days=1)
    jobs = {id: f"s:{json.loads(row['payload'])['customer']}" for id, row in jobs_in(observer, queue).items()}
    assert pushed_times(queue, observer) == [at()] * count
    assert {schedule.last_job_id: schedule.name for schedule in queue.schedules.list()} == jobs


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_an_open_transaction_on_one_schedule_holds_up_no_other(queue, observer, report):
    for name in "ab":
        store(queue, name, "@daily", report.bind(1))
    with queue.begin() as session:
        queue.schedules.set(session, "a", "@daily", report.bind(2))
        look(queue)
        assert len(waiting(queue, observer)) == 1
    look(queue)
    assert len(waiting(queue, observer)) == 2


@pytest.mark.parametrize(
    "damage",
    [
        {"rule": "0 0 * * * Mars/\x1b]0;x"},
        {"payload": "secret"},
        {"payload": '{"job":"report","payload":"secret","options":{}}'},
        {"unique_options": "[]"},
    ],
)
def test_a_damaged_schedule_stops_no_other_and_runs_when_it_is_fixed(queue, database, observer, report, caplog, *, damage):
    for name in "abc":
        store(queue, name, "@daily", report.bind(1))
    table = tables_of(queue).stored_schedules
    with observer.connect() as connection:
        connection.execute(table.update().where(table.c.name == "b").values(damage))
    look(queue)
    look(queue, seconds=1)
    assert [schedule.state for schedule in queue.schedules.list()] == ["active", "failing", "active"]
    assert (len(waiting(queue, observer)), caplog.text.count("schedule b cannot push")) == (2, 1)
    listed = done("schedules", "list", "--failing", "--url", database.url)
    assert "cannot push: " in listed
    assert not any(text in listed + "".join(caplog.messages) for text in ("secret", "\x1b"))
    store(queue, "b", "@daily", report.bind(1))
    look(queue, seconds=2)
    assert pushed_times(queue, observer) == [at()] * 3


@ANY_DATABASE
def test_what_cannot_be_stored(queue, observer, report):
    queue.schedule("declared", "@daily", report.bind(1))
    for error, message, name, job, options in [
        (OptionError, "the code declares", "declared", report.bind(1), {}),
        (OptionError, "name must be", "<b>", report.bind(1), {}),
        (OptionError, "did you mean Europe/Berlin", "s", report.bind(1), {"timezone": "Europe/Berlinn"}),
        (OptionError, "overlap must be True or False", "s", report.bind(1), {"overlap": "no"}),
        (OptionError, "a fixed time", "s", report.options(deadline=at()).bind(1), {}),
        (ArgumentError, "more than 262144", "s", batch([report.bind("x" * 1000)] * 300), {}),
    ]:
        with pytest.raises(error, match=message):
            store(queue, name, job, every=60, **options)
    with pytest.raises(TypeError, match="set takes a Session"):
        queue.schedules.set("s", "@daily", report.bind(1))
    with observer.connect() as connection, pytest.raises(NotTransactional):
        queue.schedules.set(connection, "s", "@daily", report.bind(1))


def test_stored_schedules_on_the_command_line(queue, database, observer, report):
    url = ("--url", database.url)
    queue.schedule("z", "@yearly", report.bind(0))
    look(queue)
    for name in ("a_1", "ab1", "c"):
        store(queue, name, report.bind(1), every="1h30m")
    assert [schedule["name"] for schedule in json.loads(done("schedules", "list", "--search", "A_", "--json", *url))] == ["a_1"]
    assert cut_short("schedules", "list", "--limit", "2", *url).endswith("Every 90 minutes\n")
    assert [queue.schedules.list(limit=1, offset=offset)[0].name for offset in (0, 3)] == ["z", "c"]
    done("schedules", "pause", "c", *url)
    assert {schedule.name for schedule in queue.schedules.upcoming(3)} == {"a_1", "ab1", "z"}
    assert done("schedules", "run", "c", *url) == f"pushed c as job {next(iter(jobs_in(observer, queue)))}\n"
    assert done("schedules", "forget", "c", *url) == "c is deleted\n"
    for name in ("c", "größe"):
        assert refused(1, "schedules", "forget", name, *url) == f"there is no schedule {name}"


def test_fake_records_schedules():
    queue = Queue()
    report = queue.job(name="report")(lambda customer: None)
    with queue.fake() as pushes:
        queue.schedules.set(None, "s", "0 9 * * mon", report.bind(7), timezone="europe/berlin")
        assert (pushes.schedules["s"].rule, pushes.schedules["s"].jobs[0].arguments.customer) == ("0 9 * * mon Europe/Berlin", 7)
        assert queue.schedules.delete(None, "s")
    assert (pushes.schedules, pushes.deleted_schedules, len(pushes)) == ({}, ["s"], 0)


def test_drain_runs_due_schedules_inside_the_transaction_of_a_test(queue, engine, report):
    with Session(engine) as session:
        queue.schedules.set(session, "s", "@yearly", batch([report.options(unique=True).bind(7)]))
        assert len(queue.drain(session)) == 0
        Clock(queue, session).advance(days=800)
        assert [len(queue.drain(session)) for _ in range(2)] == [1, 0]
    assert queue.schedules.list() == []


@ANY_DATABASE
def test_declaring_a_schedule_too_late_warns_and_names_set(queue, report):
    def in_a_thread():
        with ThreadPoolExecutor() as threads:
            threads.submit(lambda: queue.schedule("request", "@daily", report.bind(1))).result()

    def after_a_push():
        with queue.begin() as session:
            report.push(session, 1)
        queue.schedule("pushed", "@daily", report.bind(1))

    queue.schedule("start-up", "@daily", report.bind(1))
    for declare in (in_a_thread, after_a_push):
        with pytest.warns(UserWarning, match=r"queue\.schedules\.set") as caught:
            declare()
        assert caught[0].filename == __file__
