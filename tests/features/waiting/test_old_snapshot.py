"""
Order keys and limits while PostgreSQL holds an old snapshot: a job costs the same however many have passed, and the rules hold.
"""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.testing import Clock
from tests.support.internals import consumer_of, database_of, journal, own_database, tables_of
from tests.support.old_snapshot import NO_SNAPSHOT, forwarded, look, look_without_snapshot, old_snapshot
from tests.support.rows import keys_in
from tests.support.stepped import SteppedWorker
from tests.support.turns import claim, finish, one_at_a_time, pass_jobs
from tests.support.workers import expire, push

pytestmark = pytest.mark.databases("postgresql")

# The entries that index scans have returned, dead ones included. Those of the lanes are not the subject here.
ENTRIES_READ = """
    SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid)) FROM pg_stat_user_indexes WHERE indexrelname !~ 'ready|lanes'"""


@pytest.fixture
def snapshot(database):
    with ExitStack() as stack:
        stack.enter_context(old_snapshot(database.url))
        yield stack


@pytest.fixture
def upgraded(observer):
    """The index that migration 3 leaves."""
    with observer.connect() as connection:
        connection.exec_driver_sql("CREATE INDEX sqlqueue_jobs_lanes ON sqlqueue_jobs (queue, priority)")
        yield
        connection.exec_driver_sql("DROP INDEX sqlqueue_jobs_lanes")


@pytest.fixture
def busy(queue, observer, snapshot):
    def register(**options):
        job = queue.job(name="job", **options)(lambda: None)
        pass_jobs(queue)
        assert forwarded(observer, queue)
        return job

    return register


def age_entries(observer, queue, seconds):
    """The name of an entry in the journal ends with the microsecond at which it was written."""
    table, digits = tables_of(queue).keys, journal.DIGITS
    with observer.connect() as connection:
        for key in connection.scalars(sa.select(table.c.key).where(table.c.key.startswith("journal:"))).all():
            written = int(key[-digits:]) - int(seconds * 1_000_000)
            connection.execute(sa.update(table).where(table.c.key == key).values(key=f"{key[:-digits]}{written:0{digits}d}"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["ordered", "limited", "chunked"])
def test_a_job_reads_no_more_after_many_have_passed(fresh_database, kind):
    with Queue(fresh_database.url) as queue, old_snapshot(fresh_database.url):
        engine = own_database(queue).engine
        queue.metadata.create_all(engine)
        if kind == "chunked":
            job = queue.chunked(name="job", size=2, ordered_by="key")(lambda items: None).bind(1)
        else:
            job = queue.job(name="job", **({"limit": 2} if kind == "limited" else {"ordered_by": "key"}))(lambda: None).bind()

        def run(count):
            with queue.begin() as session:
                queue.push_many(session, [job] * count)
            done = worker.counts["done"] + count
            worker.run_until(lambda: worker.counts["done"] == done)
            look(queue, worker)

        def entries_read():
            read = []

            # The server may reset these counters between two transactions, so a statement in autocommit gets one.
            def before(connection, cursor, *rest):
                if cursor.connection.autocommit:
                    cursor.connection.execute("BEGIN")
                read.append(cursor.connection.execute(ENTRIES_READ).fetchone()[0])

            def after(connection, cursor, *rest):
                read.append(cursor.connection.execute(ENTRIES_READ).fetchone()[0])
                if cursor.connection.autocommit:
                    cursor.connection.execute("COMMIT")

            listeners = {"before_cursor_execute": before, "after_cursor_execute": after}
            for name, listener in listeners.items():
                sa.event.listen(engine, name, listener)
            run(5)
            for name, listener in listeners.items():
                sa.event.remove(engine, name, listener)
            return int(sum(read[1::2]) - sum(read[::2]))

        with SteppedWorker(queue) as worker:
            worker.stalled.add("maintenance")
            for _ in range(5):
                run(5)
            early = entries_read()
            for count in (120, 5, 5):
                run(count)
            assert entries_read() < 1.3 * early


@one_at_a_time
def test_jobs_run_one_at_a_time_and_in_order(queue, busy, options):
    busy(**options)
    pushed = push(queue, "job", 3)
    (running,) = claim(queue)
    assert (claim(queue), look(queue)) == ([], {})
    assert queue.lookup(pushed[2]).blocked_by == running.id
    assert finish(queue, [running]) == pushed


def test_a_limit_uses_all_its_slots_and_serves_urgent_waiters_first(queue, busy):
    busy(limit=2)
    pushed = push(queue, "job", 5)
    first, second = claim(queue)
    queue.complete(first)
    (third,) = claim(queue)
    urgent = push(queue, "job", priority=5)
    assert claim(queue) == []
    queue.complete(second)
    (fourth,) = claim(queue)
    assert [fourth.id] == urgent
    assert finish(queue, [third, fourth])[2:] == pushed[3:]


@pytest.mark.parametrize("way", ["late commit", "delay", "retry", "replacement"])
def test_a_job_with_an_old_id_precedes_later_pushes_although_nobody_has_claimed_it(queue, engine, observer, busy, way):
    job = busy(ordered_by="key").options(queue="other")
    with engine.connect() as connection:
        options = {"delay": {"delay": 30}, "replacement": {"ordered_by": "another", "unique": "u"}}.get(way, {})
        old = job.options(**options).push(connection).id
        if way != "late commit":
            connection.commit()
        if way == "retry":
            queue.cancel(old)
        pass_jobs(queue)
        if way == "replacement":
            assert job.options(unique="u", on_conflict="replace").push(connection).id == old
        connection.commit()
    if way == "retry":
        assert queue.failed.retry(id=old)
    if way == "delay":
        Clock(queue).advance(seconds=31)
    later = push(queue, "job")
    assert claim(queue) == []
    assert forwarded(observer, queue)
    assert finish(queue, claim(queue, "other")) == [old, *later]


@one_at_a_time
def test_nothing_runs_beside_a_cancelled_job(queue, busy, options):
    busy(**options)
    push(queue, "job", 2)
    (running,) = claim(queue)
    assert queue.cancel(running.id)
    assert queue.failed.retry(id=running.id)
    assert claim(queue) == []


@one_at_a_time
def test_the_job_of_a_dead_worker_comes_back(queue, observer, busy, options):
    busy(**options)
    pushed = push(queue, "job", 2)
    claim(queue)
    expire(observer, queue)
    assert finish(queue, claim(queue)) == pushed


@one_at_a_time
def test_a_worker_finds_the_waiters_of_a_holder_that_was_deleted_by_hand(queue, observer, busy, options):
    busy(**options)
    push(queue, "job", 2)
    (running,), jobs = claim(queue), tables_of(queue).jobs
    with observer.connect() as connection:
        connection.execute(sa.delete(jobs).where(jobs.c.id == running.id))
    with SteppedWorker(queue) as worker:
        for _ in range(2):
            look(queue, worker)
        worker.advance(2.5)
    assert worker.counts == {"done": 1}
    assert forwarded(observer, queue)


@one_at_a_time
@pytest.mark.parametrize("reason", ["the snapshot ends", "the key is idle"])
def test_a_key_returns_to_its_row_with_its_holder_and_waiters(queue, observer, busy, snapshot, monkeypatch, options, reason):
    busy(**options)
    pushed = push(queue, "job", 3)
    running = claim(queue)
    with SteppedWorker(queue) as worker:
        if reason == "the snapshot ends":
            snapshot.close()
            monkeypatch.setattr(*NO_SNAPSHOT)
        else:
            age_entries(observer, queue, journal.IDLE_SECONDS + 1)
        worker.run_until(lambda: not forwarded(observer, queue), within=4)
        snapshot.close()
        look_without_snapshot(queue)
        assert not [key for key in keys_in(observer, queue) if key.startswith("journal:")]
    assert worker.counts == {}
    assert finish(queue, running) == pushed
    assert (keys_in(observer, queue), consumer_of(queue).repairs.find_stalls()) == ({}, {})


@one_at_a_time
def test_a_process_without_a_worker_keeps_to_what_the_journal_says(queue, database, busy, options):
    busy(**options)
    pushed = push(queue, "job")
    running = claim(queue)
    pushed += push(queue, "job")
    with Queue(database.url) as other:
        other.job(name="job", **options)(lambda: None)
        assert claim(other) == []
    assert finish(queue, running) == pushed


@one_at_a_time
def test_upgraded_tables_use_the_journal_too(queue, observer, upgraded, snapshot, options):
    queue.job(name="job", **options)(lambda: None)
    pass_jobs(queue)
    assert forwarded(observer, queue)


def test_a_worker_that_may_not_look_for_snapshots_still_repairs(queue, observer, monkeypatch):
    def denied(self, connection):
        connection.exec_driver_sql("SELECT 1 / 0")

    monkeypatch.setattr(type(database_of(observer.dialect)), "oldest_snapshot", denied)
    queue.job(name="job", ordered_by="key")(lambda: None)
    push(queue, "job", 2)
    (running,), jobs = claim(queue), tables_of(queue).jobs
    with observer.connect() as connection:
        connection.execute(sa.delete(jobs).where(jobs.c.id == running.id))
    with SteppedWorker(queue) as worker:
        worker.advance(3.5)
    assert worker.counts == {"done": 1}
