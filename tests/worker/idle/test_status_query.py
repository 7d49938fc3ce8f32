"""
What an idle worker sends each second, and how it learns about the others.
"""

import math
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.accounts import account
from tests.support.internals import Idle, after, fleet_policy, own_database, tables_of
from tests.support.rows import holding, lock_of, statements_of, terminate_backend
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

__all__ = ["account"]  # a fixture


def place_of(worker):
    place = worker.services.status_query.place(worker.services.listener.idle)
    return place.rank, place.size


def settle_in(*workers):
    """Until all have seen each other, have registered as idle, and have seen that."""
    for _ in range(3):
        for worker in workers:
            worker.services.controls.run()
            worker.advance(0.4)


@pytest.mark.parametrize("declares", [False, True])
def test_controls_schedules_and_stalls_take_one_statement_a_second(queue, declares):
    job = queue.job(name="job")(lambda: None)
    with queue.begin() as session:
        queue.schedules.set(session, "stored", "0 3 1 1 *", job.bind())
    if declares:
        queue.schedule("declared", "0 3 1 1 *", job.bind())
    with SteppedWorker(queue) as worker:
        worker.advance(2)
        worker.stalled |= {"claimer", "heartbeat"}
        with statements_of(own_database(queue).engine) as sent:
            worker.advance(20)
    texts = [text for text, _ in sent]
    for table in ("sqlqueue_stored_schedules", "sqlqueue_turns"):
        assert 18 <= len([text for text in texts if table in text]) <= 22
        assert all("sqlqueue_controls" in text for text in texts if table in text)


@pytest.mark.parametrize(("due_in", "is_checked"), [(0.05, True), (0.5, False)])
def test_a_schedule_is_checked_although_the_workers_idea_of_the_time_is_a_little_behind(queue, due_in, is_checked):
    with SteppedWorker(queue) as worker:
        services = worker.services
        services.controls.run()
        outlook = services.status_query.overview.schedules
        due = datetime.fromtimestamp(worker.now + outlook.clock_offset + due_in, UTC)
        with statements_of(own_database(queue).engine) as sent:
            services.scheduler.try_to_run(services.stopping, outlook._replace(first_due=due))
        assert bool(sent) is is_checked


def test_a_pulse_a_poll_and_a_heartbeat_open_no_transaction(queue):
    with SteppedWorker(queue) as worker:
        worker.advance(2)
        worker.stalled.add("maintenance")
        modes = []

        def note(connection, *statement):
            options = connection.get_execution_options()
            modes.append("sqlqueue_autocommit" in options or options.get("isolation_level") == "AUTOCOMMIT")

        sa.event.listen(own_database(queue).engine, "before_cursor_execute", note)
        worker.advance(15)
        assert set(modes) == {True}


@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("is_proxied", [False, True])
def test_behind_a_proxy_a_read_stays_in_a_transaction_so_that_no_replica_answers(database, queue, monkeypatch, is_proxied):
    if is_proxied:
        monkeypatch.setattr("sqlqueue._database.connections.watching.mark_session", lambda *arguments, **options: None)
    with Queue(database.url) as fresh:
        mode = own_database(fresh).read(lambda connection: connection.scalar(sa.text("SELECT @@autocommit")), autocommit=True)
    assert bool(mode) is not is_proxied


@pytest.mark.databases("postgresql")
def test_reads_keep_their_connection_over_a_pause_and_replace_it_if_it_is_lost(database, queue, observer, monkeypatch):
    def session():
        return own_database(fresh).read(lambda connection: connection.scalar(sa.text("SELECT pg_backend_pid()")), autocommit=True)

    clock = SimpleNamespace(now=time.monotonic())
    monkeypatch.setattr("sqlqueue._database.patches.connection_reuse.time", SimpleNamespace(monotonic=lambda: clock.now))
    with Queue(database.url) as fresh:
        first = session()
        checkouts = []
        monkeypatch.setattr(own_database(fresh).engine.pool, "on_get", checkouts.append)
        clock.now += 1.25  # the longest time between two pulses
        assert session() == first
        assert not checkouts
        clock.now += 2.1
        first = session()
        assert checkouts
        terminate_backend(observer, first)
        assert session() != first


@pytest.mark.parametrize("notify", [True, False])
def test_a_fleet_is_the_live_idle_workers_of_the_same_queues(queue, observer, notify):
    queue.job(name="job")(lambda: None)
    with ExitStack() as stack:

        def start(name, queues="default"):
            return stack.enter_context(SteppedWorker(queue, queues, name=name, listens=True, notify=notify, concurrency=1))

        first, second, third = (start(name) for name in "abc")
        other = start("d", "mail")
        settle_in(first, second, third, other)
        assert [place_of(worker) for worker in (first, second, third, other)] == [(0, 3), (1, 3), (2, 3), (0, 1)]
        assert [info.queues for info in queue.workers()].count(("default",)) == 3

        first.stalled.add("slots")
        push(queue, "job")
        first.advance(1)
        assert first.services.listener.idle is Idle.NO
        third.services.controls.run()
        assert place_of(third) == (1, 2)

        workers = tables_of(queue).workers
        with observer.connect() as connection:
            connection.execute(workers.update().where(workers.c.id == "b").values(heartbeat=after(-14_000_000)))
        third.services.controls.run()
        assert place_of(third) == (0, 1)


def test_a_worker_without_a_recent_pulse_acts_alone(queue):
    with SteppedWorker(queue, name="a") as first, SteppedWorker(queue, name="b") as second:
        settle_in(first, second)
        second.services.controls.run()
        second.stalled.add("steering")
        second.advance(1.9)
        assert place_of(second) == (1, 2)
        second.advance(0.2)
        assert place_of(second) == (0, 1)


def test_idle_workers_take_turns_to_sweep_and_to_search_for_stalls(queue):
    queue.job(name="job")(lambda: None)
    push(queue, "job", ordered_by="busy")
    queue.claim(lease=3600)
    with SteppedWorker(queue) as worker:
        worker.stalled |= {"claimer", "steering"}

        def counts_in_a_fleet_of(size):
            overview = worker.services.status_query.overview._replace(taken_at=math.inf, places={Idle.POLLING: fleet_policy.Place(0, size)})
            worker.services.status_query._overview = overview
            with statements_of(own_database(queue).engine) as sent:
                worker.advance(120)
            return [sum(words in text for text, _ in sent) for words in ("sqlqueue_finished_jobs.expires_at", "sqlqueue_batch_changes.id")]

        worker.services.controls.run()
        sweeps, searches = counts_in_a_fleet_of(1)
        shared_sweeps, shared_searches = counts_in_a_fleet_of(4)
    assert sweeps >= 10
    assert 2 <= shared_sweeps <= 4
    assert searches >= 110
    assert 25 <= shared_searches <= 40


def test_a_worker_that_is_alone_does_not_register_to_take_turns(queue):
    with SteppedWorker(queue) as worker, statements_of(own_database(queue).engine) as sent:
        worker.advance(3)
        assert not [text for text, _ in sent if "asleep=" in text]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_pause_is_obeyed_although_the_overview_cannot_be_read(account, queue):
    own = account.queue()
    own.job(name="job")(lambda: None)
    with SteppedWorker(own) as worker:
        account.administrator.take("SELECT", "sqlqueue_stored_schedules")
        queue.pause("default")
        worker.services.controls.run()
        with queue.begin() as session:
            queue.push_named(session, "job", {})
        with statements_of(own_database(own).engine) as sent:
            worker.advance(30)
        assert not worker.counts
        assert not [text for text, _ in sent if "overview" in text]

        account.administrator.give("SELECT", "sqlqueue_stored_schedules")
        worker.advance(32)
        assert worker.services.status_query.overview is not None


def test_a_slow_overview_is_read_less_often_than_the_controls(queue):
    with SteppedWorker(queue) as worker:
        worker.stalled |= {"claimer", "heartbeat", "maintenance", "scheduling"}

        def delay(connection, cursor, text, *rest):
            worker.now += 0.5 * ("overview" in text)

        sa.event.listen(own_database(queue).engine, "before_cursor_execute", delay)
        with statements_of(own_database(queue).engine) as sent:
            worker.advance(30)
    assert 4 <= len([text for text, _ in sent if "overview" in text]) <= 8
    assert len([text for text, _ in sent if "sqlqueue_controls" in text]) >= 24


def test_a_declared_schedule_is_confirmed_within_a_second_after_another_worker_has_withdrawn_it(queue, database, observer):
    def seen_at():
        with observer.connect() as connection:
            return connection.scalar(sa.select(tables_of(queue).schedules.c.seen_at))

    with Queue(database.url) as twin:
        for one in (queue, twin):
            one.schedule("nightly", "0 3 1 1 *", one.job(name="job")(lambda: None).bind())
        with SteppedWorker(queue) as staying:
            staying.advance(2)
            confirmed = seen_at()
            with SteppedWorker(twin):
                pass
            assert seen_at() < confirmed
            staying.advance(2.5)
            assert seen_at() >= confirmed


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_locked_row_of_a_worker_does_not_delay_the_pulse_of_another(queue, engine):
    with SteppedWorker(queue, name="a"), SteppedWorker(queue, name="b") as second:
        with holding(engine, lock_of(tables_of(queue).workers)):
            second.services.controls.run()
        assert second.services.status_query.has_peers
