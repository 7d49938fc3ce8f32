"""
A copy and a downgrade meet order keys, limits and rates that PostgreSQL keeps in the journal.
"""

import io
from contextlib import ExitStack

import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

from sqlqueue import Queue, migrations
from tests.support.cli import done
from tests.support.installing import connect, run_script
from tests.support.internals import consumer_of, journal, tables_of
from tests.support.old_snapshot import forwarded, look, old_snapshot
from tests.support.rates import ask
from tests.support.rows import keys_in
from tests.support.stepped import SteppedWorker
from tests.support.turns import claim, finish, one_at_a_time, pass_jobs
from tests.support.workers import push

postgresql = pytest.mark.databases("postgresql")


@pytest.fixture
def snapshot(fresh_database):
    with ExitStack() as stack:
        stack.enter_context(old_snapshot(fresh_database.url))
        yield stack


@pytest.fixture
def source(fresh_database, snapshot):
    with Queue(fresh_database.url) as queue:
        queue.metadata.create_all(connect(fresh_database.url))
        yield queue


def fill(queue, url, options):
    """Returns the running holder of a forwarded key, and the ids of it and its waiters."""
    queue.job(name="job", **options)(lambda: None)
    pass_jobs(queue)
    pushed = push(queue, "job", 3)
    running = claim(queue)
    assert forwarded(connect(url), queue)
    return running, pushed


def remains(url, queue):
    with connect(url).connect() as connection:
        names = [*connection.scalars(sa.select(tables_of(queue).controls.c.name)), *keys_in(connect(url), queue)]
    return forwarded(connect(url), queue) + [name for name in names if "journal" in name]


def copy(url, tmp_path):
    done("migrate", "--url", target := f"sqlite:///{tmp_path}/new.db")
    done("copy", url, target)
    return target


@pytest.mark.slow
@postgresql
@one_at_a_time
def test_a_copy_has_the_holder_and_its_waiters_in_plain_rows(source, fresh_database, tmp_path, options):
    running, pushed = fill(source, fresh_database.url, options)
    with Queue(target := copy(fresh_database.url, tmp_path)) as new:
        new.job(name="job", **options)(lambda: None)
        assert remains(target, new) == []
        pushed += push(new, "job")
        assert claim(new) == []
        assert new.lookup(pushed[1]).blocked_by == pushed[0]
        assert finish(new, running) == pushed
        assert keys_in(connect(target), new) == {}


@postgresql
def test_a_copy_keeps_to_a_rate(source, fresh_database, tmp_path):
    for _ in range(3):
        look(source)
    assert [ask(source, seconds=20, burst=10)[0] for _ in range(7)] == [True] * 7
    assert remains(fresh_database.url, source)
    with Queue(target := copy(fresh_database.url, tmp_path)) as new:
        assert remains(target, new) == []
        assert ask(new, 4, seconds=20, burst=10) == [True, True, True, False]


@pytest.mark.slow
@pytest.mark.sampled
@postgresql
@one_at_a_time
@pytest.mark.parametrize("way", ["online", "as a script"])
def test_a_downgrade_leaves_nothing_forwarded(source, snapshot, fresh_database, options, way):
    url = fresh_database.url
    running, pushed = fill(source, url, options)
    snapshot.close()  # the new index would wait for it
    with connect(url).begin() as connection:
        script = {"as_sql": way != "online", "literal_binds": way != "online", "output_buffer": io.StringIO()}
        context = MigrationContext.configure(connection, opts=script)
        with context.begin_transaction():
            migrations.downgrade(Operations(context), migrations.VERSION, after=2)
    run_script(url, script["output_buffer"].getvalue())
    with Queue(url) as older:
        older.job(name="job", **options)(lambda: None)
        assert remains(url, older) == []
        done("migrate", "--url", url)  # to read the rows that the downgrade has restored
        if way == "online":
            assert older.lookup(pushed[1]).blocked_by == pushed[0]
        older.complete(running[0])
        consumer_of(older).repairs.repair()
        assert finish(older, claim(older)) == pushed[1:]


@pytest.mark.sampled
@one_at_a_time
def test_a_worker_restores_the_forwarded_rows_that_an_earlier_release_has_copied(queue, observer, options):
    ran, tables = [], tables_of(queue)
    job = queue.job(name="job", **options)(lambda number: ran.append(number))
    for number in range(3):
        job.enqueue_now(number)
    (running,) = claim(queue)
    with observer.connect() as connection:
        connection.execute(sa.delete(tables.jobs).where(tables.jobs.c.id == running.id))
        connection.execute(sa.update(tables.turns).values(job_id=journal.FORWARDED))
        connection.execute(sa.update(tables.keys).where(~tables.keys.c.key.contains("/wait/")).values(job_id=journal.FORWARDED))
        barrier = {"name": f"stopping:{-journal.FORWARDED}:journal", "value": "900", "created_at": running.lease_until}
        connection.execute(sa.insert(tables.controls).values(barrier))
    with SteppedWorker(queue) as worker:
        worker.advance(3.5)
    assert (ran, forwarded(observer, queue)) == ([1, 2], [])
