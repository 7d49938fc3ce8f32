"""
A lock that one schedule meets holds up no other, and costs no due time.
"""

from contextlib import contextmanager
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import batch, chain
from tests.support.internals import own_database, scheduler_of, tables_of
from tests.support.rows import holding, lock_of, troubles_of
from tests.support.schedules import at, look, pushed_times, store, waiting

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


@pytest.fixture
def single(queue):
    return queue.job(name="single", unique=True)(lambda number: None)


@pytest.fixture
def plain(queue):
    return queue.job(name="plain")(lambda: None)


@pytest.fixture(params=["stored", "declared"])
def add(request, queue):
    """Without `catch_up`, so that only the wait for a lock can make a late run."""
    return partial(queue.schedule if request.param == "declared" else partial(store, queue), catch_up=False)


@contextmanager
def pushing(queue, engine, *jobs):
    """An open transaction that is rolled back."""
    with Session(engine) as session:
        queue.push_many(session, jobs)
        yield session


@pytest.mark.parametrize("shape", ["job", "chain", "batch"])
def test_only_the_schedule_whose_unique_job_is_being_pushed_waits(queue, engine, observer, single, plain, *, add, shape, caplog):
    """A3 for schedules."""
    add("a", "@daily", {"job": (job := single.bind(1)), "chain": chain(job, plain.bind()), "batch": batch([job])}[shape])
    add("b", "@daily", plain.bind())
    add("c", "@daily", single.bind(2))
    scheduler = scheduler_of(queue)
    scheduler.run(at(hours=-1))
    with pushing(queue, engine, single.bind(1)):
        scheduler.run(at())
        assert [schedule.last_at for schedule in queue.schedules.list()] == [None, at(), at()]
        assert [schedule.state for schedule in queue.schedules.list()] == ["active"] * 3
        scheduler.run(at(minutes=4))
        scheduler.run(at(minutes=8))
    scheduler.run(at(minutes=8, seconds=1))
    assert pushed_times(queue, observer) == [at()] * 3
    assert caplog.text.count("schedule a waits for another transaction") == 1


def test_the_due_time_is_a_duplicate_if_that_transaction_commits(queue, engine, observer, single, add):
    add("a", "@daily", single.bind(1))
    scheduler = scheduler_of(queue)
    scheduler.run(at(hours=-1))
    with pushing(queue, engine, single.bind(1)) as session:
        scheduler.run(at())
        session.commit()
    scheduler.run(at(seconds=1))
    assert (waiting(queue, observer), queue.schedules.get("a").skip_reason) == (["single"], "an earlier job held the unique key")


def test_a_schedule_waits_alone_while_its_job_is_being_replaced(queue, engine, observer, single, plain):
    replacing = single.options(on_conflict="replace").bind(1)
    store(queue, "a", "@daily", single.bind(1))
    store(queue, "b", "@daily", plain.bind())
    with queue.begin() as session:
        single.push(session, 1)
    with pushing(queue, engine, replacing):
        look(queue)
        assert waiting(queue, observer) == ["single", "plain"]
    look(queue, seconds=1)
    assert queue.schedules.get("a").skip_reason == "an earlier job held the unique key"


def test_one_waiting_schedule_among_many_costs_few_tries(queue, engine, observer, single):
    with queue.begin() as session:
        for number in range(32):
            queue.schedules.set(session, f"s:{number}", "@daily", single.bind(number))
    with pushing(queue, engine, single.bind(7)), troubles_of(own_database(queue).engine) as troubles:
        look(queue)
    assert (len(waiting(queue, observer)), len(troubles)) == (31, 6)


def test_a_wait_does_not_revive_a_time_that_all_workers_have_missed_since(queue, engine, observer, single):
    store(queue, "a", "@daily", single.bind(1), catch_up=False)
    with pushing(queue, engine, single.bind(1)):
        look(queue)
    look(queue, hours=5)
    assert (waiting(queue, observer), queue.schedules.get("a").skip_reason) == ([], "no worker was there in time")


def test_a_locked_row_of_a_declared_schedule_holds_up_no_other(queue, engine, observer, plain):
    for name in "ab":
        queue.schedule(name, "@daily", plain.bind())
    store(queue, "c", "@daily", plain.bind())
    look(queue, hours=-1)
    table = tables_of(queue).schedules
    with holding(engine, lock_of(table, table.c.name == "a")):
        look(queue)
    assert [schedule.last_at for schedule in queue.schedules.list()] == [None, at(), at()]


def test_other_transactions_of_the_worker_still_wait_for_locks(queue, engine, single):
    setting = sa.text("SHOW lock_timeout" if engine.dialect.name == "postgresql" else "SELECT @@innodb_lock_wait_timeout")
    before = own_database(queue).read(lambda connection: connection.scalar(setting))
    for number in range(2):
        store(queue, f"s:{number}", "@daily", single.bind(number))
    with pushing(queue, engine, single.bind(1)):
        look(queue)
    assert own_database(queue).read(lambda connection: connection.scalar(setting)) == before


@pytest.mark.parametrize("names", [("old:1", "old:2", "new:1", "new:2"), ("s:1", "s:2", "s:1", "s:2")], ids=["another", "the same"])
@pytest.mark.parametrize("was_there", [False, True])
def test_two_customers_delete_a_schedule_that_they_do_not_have_and_set_one(queue, engine, plain, names, was_there):
    for name in names[:2] if was_there else ():
        store(queue, name, "@daily", plain.bind())
        assert queue.schedules.forget(name)
    with Session(engine) as first, Session(engine) as second:
        for session, name in zip((first, second), names[:2], strict=True):
            if engine.dialect.name != "postgresql":
                session.execute(sa.text("SET innodb_lock_wait_timeout = 1"))
            assert not queue.schedules.delete(session, name)
        for session, name in zip((first, second), names[2:], strict=True):
            queue.schedules.set(session, name, "@daily", plain.bind())  # in one thread, so neither may wait for the other
        first.commit()
        second.commit()
    assert [schedule.name for schedule in queue.schedules.list()] == list(names[2:])


def test_delete_finds_a_schedule_that_is_newer_than_the_snapshot(queue, engine, plain):
    with Session(engine) as session, session.begin():
        session.execute(sa.select(tables_of(queue).stored_schedules)).all()
        store(queue, "s", "@daily", plain.bind())
        assert queue.schedules.delete(session, "s")
        assert not queue.schedules.delete(session, "s")
    assert queue.schedules.list() == []


def test_steering_a_schedule_that_is_missing_holds_up_nobody(queue, engine, plain):
    with Session(engine) as session:
        queue.schedules.set(session, "mine", "@daily", plain.bind())
        assert not any(change("missing") for change in (queue.schedules.pause, queue.schedules.resume, queue.schedules.forget))
        assert not queue.schedules.delete(session, "gone")
        store(queue, "other", "@daily", plain.bind())
        look(queue)
    assert [(schedule.name, schedule.last_at) for schedule in queue.schedules.list()] == [("other", at())]
