"""
After the database's clock was ahead, `doctor` names the schedules that wait for that future, and `resume` resets them.
"""

import re
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.testing import Clock
from tests.support.apps import sharded_shop
from tests.support.cli import done, run
from tests.support.internals import scheduler_of, tables_of
from tests.support.rows import before_each
from tests.support.schedules import store

pytestmark = pytest.mark.any_database


@pytest.fixture
def work(queue):
    return queue.job(name="noop")(lambda: None).bind()


def ahead(**offset):
    return datetime.now(UTC) + timedelta(**offset)


def remedies(database):
    output = run("doctor", "--url", database.url).output
    assert "found\n" in output
    return re.findall(r"run: sqlqueue (schedules resume .*)", output)


def add_both(queue, name, *what, **options):
    queue.schedule(f"declared-{name}", *what, **options)
    store(queue, f"stored-{name}", *what, **options)


def jump(queue, **offset):
    scheduler = scheduler_of(queue)
    scheduler.run()
    scheduler.run(ahead(**offset))
    queue.drain()
    return scheduler


@pytest.mark.every_database
def test_each_schedule_is_named_and_fires_again_after_the_remedy(queue, database, work):
    add_both(queue, "cron", "* * * * *", work, timezone="Europe/Berlin")
    add_both(queue, "interval", work, every=60)
    scheduler = jump(queue, days=30)
    commands = remedies(database)
    assert commands == [f"schedules resume {info.name}" for info in queue.schedules.list()]
    for command in commands:
        done(*command.split(), "--url", database.url)
    assert remedies(database) == []
    assert all(info.seen_at < ahead(hours=1) for info in queue.schedules.list())
    scheduler.run(ahead(minutes=2))
    assert queue.size("default") == 4


def test_rare_schedules_and_those_that_a_test_has_moved_are_not_named(queue, database, work):
    add_both(queue, "yearly", f"0 0 1 {ahead(days=180).month} *", work)
    jump(queue, days=30)
    add_both(queue, "leap", "0 0 29 2 *", work)
    add_both(queue, "long", work, every=timedelta(days=366))
    add_both(queue, "daily", f"0 {ahead(hours=3).hour} * * *", work)
    scheduler_of(queue).run()
    assert remedies(database) == []
    Clock(queue).advance(hours=6)
    scheduler_of(queue).run()
    assert remedies(database) == []


def test_a_paused_schedule_is_not_named_and_is_reset_when_it_resumes(queue, database, work):
    add_both(queue, "paused", work, every=60)
    jump(queue, days=30)
    for info in queue.schedules.list():
        queue.schedules.pause(info.name)
    assert remedies(database) == []
    for info in queue.schedules.list():
        queue.schedules.resume(info.name)
        assert queue.schedules.get(info.name).next_at < ahead(minutes=2)


def test_a_small_step_of_the_clock_repeats_no_due_time(queue, database, work):
    add_both(queue, "often", work, every=10)
    jump(queue, minutes=2)
    assert remedies(database) == []
    for info in queue.schedules.list():
        queue.schedules.resume(info.name)
        assert queue.schedules.get(info.name).next_at == info.next_at


def test_schedules_whose_push_failed_meanwhile_are_tried_again(queue, database, work):
    def refuse(connection):
        raise ValueError("no")

    add_both(queue, "failing", work, every=60)
    scheduler = scheduler_of(queue)
    scheduler.run()
    with before_each(sa.Engine, "INSERT INTO sqlqueue_jobs", refuse):
        scheduler.run(ahead(days=30))
    assert len(queue.schedules.list(failing=True)) == 2
    assert remedies(database) == ["schedules resume stored-failing"]
    due = queue.schedules.get("stored-failing").next_at - timedelta(minutes=2)
    Clock(queue).advance(minutes=2)
    queue.schedules.resume("stored-failing")
    assert queue.schedules.get("stored-failing").next_at == due
    scheduler.run(ahead(minutes=2))
    assert queue.schedules.list(failing=True) == []


def test_an_unreadable_rule_hides_no_other_schedule(queue, database, observer, work):
    add_both(queue, "often", work, every=60)
    jump(queue, days=30)
    with observer.connect() as connection:
        connection.execute(sa.update(tables_of(queue).schedules).values(rule="damaged"))
    assert remedies(database) == ["schedules resume stored-often"]


def test_the_remedy_names_the_shard(queue, database, work, monkeypatch):
    """Otherwise it would also resume a schedule of that name that is paused on another shard."""
    store(queue, "often", work, every=60)
    jump(queue, days=30)
    with Queue(shards={"eu": database.url}) as sharded:
        monkeypatch.setattr(sharded_shop, "given", sharded, raising=False)
        assert "resume often --shard eu\n" in run("doctor", "--app", f"{sharded_shop.__name__}:given").output
