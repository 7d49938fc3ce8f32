"""
Features that once broke each other, each as a plain example.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Annotated, Any

import pytest
from click.testing import CliRunner
from sqlalchemy import Engine, event

from sqlqueue import Fail, Queue, Sensitive, batch, chain
from sqlqueue.cli import main
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock, worker_dies
from tests.support.servers import Database
from tests.support.workers import PATIENCE, Gate, eventually, push, work_off, working


class App:
    """Jobs that record their label. The one called "slow" waits at the gate, and those called "flaky…" fail on their first run."""

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.ran: list[str] = []
        self.gate = Gate()

        def run(label: str) -> None:
            self.ran.append(label)
            if label == "slow":
                self.gate.pass_through()
            if label.startswith("flaky") and self.ran.count(label) == 1:
                raise Fail("the first run")

        self.plain = queue.job(name="plain")(run)
        self.limited = queue.job(name="limited", limit=1)(run)
        self.exclusive = queue.job(name="exclusive", middleware=[WithoutOverlapping("lock")])(run)

    def push(self, item: Any) -> int:
        with self.queue.begin() as session:
            return int(item.push(session).id)

    def push_many(self, jobs: Any) -> None:
        with self.queue.begin() as session:
            self.queue.push_many(session, jobs)

    @contextmanager
    def running(self, job: Any) -> Iterator[int]:
        """A slow job runs during the block, and is settled at its end."""
        id = self.push(job.bind("slow"))
        with ThreadPoolExecutor(1) as pool:
            drained = pool.submit(self.queue.drain, limit=1, lease=3600)
            try:
                self.gate.await_arrivals()
                yield id
            finally:
                self.gate.open()
            drained.result()


@pytest.fixture
def app(queue: Queue) -> App:
    return App(queue)


# --- order


def test_push_many_keeps_the_order_of_jobs_with_unique_keys(app: App, queue: Queue) -> None:
    labels = ["ordered", "paid", "left"]
    app.push_many(app.plain.options(ordered_by="customer", unique=label).bind(label) for label in labels)
    queue.drain()
    assert app.ran == labels


def test_the_second_job_of_a_key_keeps_its_place_in_the_queue(app: App, queue: Queue) -> None:
    ordered = app.plain.options(ordered_by="key")
    with app.running(ordered):
        app.push(ordered.bind("second"))
        assert not queue.drain()
        app.push_many([app.plain.bind("other")] * 1000)
    queue.drain(limit=1)
    assert app.ran == ["slow", "second"]


def test_a_job_that_is_cancelled_and_retried_while_it_runs_does_not_keep_its_turn(app: App, queue: Queue) -> None:
    ordered = app.plain.options(ordered_by="key")
    older = app.push(ordered.bind("flaky"))
    queue.drain()
    with app.running(ordered) as id:
        assert queue.cancel(id)
        assert queue.failed.retry(id=[job.id for job in queue.failed.list()]) == 2
        assert not queue.drain()
        assert f"job {id}" in " ".join(queue.lookup(older).why_waiting)
    queue.drain()
    assert app.ran == ["flaky", "slow", "flaky", "slow"]


def test_a_job_that_is_moved_to_another_key_and_cancelled_holds_up_its_old_key_only_while_it_runs(app, queue):
    """The turn of the old key names the job until the next repair, and a hold does not say which key it is for."""
    moved = app.plain.options(unique="report", on_conflict="replace")
    id = app.push(moved.options(ordered_by="old").bind("first"))
    app.push(app.plain.options(ordered_by="old").bind("behind"))
    [delivery] = queue.claim(limit=2)
    queue.release(delivery, delay=3600)
    with app.running(moved.options(ordered_by="new")):
        assert queue.cancel(id)
        queue.drain()
    queue.drain()
    assert app.ran == ["slow", "behind"]


def test_cancelling_an_ordered_job_whose_worker_died_lets_the_next_one_start(app: App, queue: Queue) -> None:
    first, _ = (app.push(app.plain.options(ordered_by="key").bind(label)) for label in ("first", "second"))
    with worker_dies(queue):
        queue.drain(lease=60)
    assert not queue.drain()
    Clock(queue).advance(90)
    assert queue.cancel(first)
    work_off(queue)
    assert app.ran == ["first", "second"]


@pytest.mark.databases("postgresql")
def test_no_key_stalls_when_its_first_job_expires_while_another_worker_claims(app: App, queue: Queue, engine: Engine) -> None:
    keys = [f"key {number}" for number in range(300)]
    app.push_many(app.plain.options(queue="first", ordered_by=key, deadline=600).bind("expired") for key in keys)
    app.push_many(app.plain.options(queue="second", ordered_by=key).bind(key) for key in keys)
    Clock(queue).advance(hours=1)
    thread = threading.local()

    def note_update(connection: object, cursor: object, statement: str, *others: object) -> None:
        thread.has_updated = getattr(thread, "has_updated", False) or "UPDATE" in statement

    def hold_commit(connection: object) -> None:
        if threading.current_thread().name.startswith("held") and getattr(thread, "has_updated", False):
            app.gate.pass_through()

    def waits_for_a_lock() -> bool:
        with engine.connect() as connection:
            waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
            return bool(connection.exec_driver_sql(waiting).scalar())

    # The claim of the second jobs sees the first ones, and commits only after they have expired.
    with ExitStack() as stack:
        for name, listener in (("after_cursor_execute", note_update), ("commit", hold_commit)):
            event.listen(Engine, name, listener)
            stack.callback(event.remove, Engine, name, listener)
        held, other = (stack.enter_context(ThreadPoolExecutor(1, name)) for name in ("held", "other"))
        stack.callback(app.gate.open)
        second = held.submit(queue.claim, "second", limit=300, lease=3600)
        app.gate.await_arrivals()
        first = other.submit(queue.claim, "first", limit=300)
        eventually(lambda: first.done() or waits_for_a_lock())
    assert not first.result()
    claimed = second.result()
    while more := queue.claim(limit=300, lease=3600):
        claimed += more
    assert (queue.failed.count(), len(claimed)) == (300, 300)


# --- limits


def test_jobs_that_wait_for_a_limit_do_not_fail_before_their_deadline(app: App, queue: Queue) -> None:
    with app.running(app.limited):
        Clock(queue).advance(4)
        app.push_many([app.limited.options(deadline=PATIENCE).bind("quick")] * 100)
        queue.drain(limit=100)
        assert queue.failed.count() == 0
    assert queue.drain(limit=3).counts == {"done": 3}


def test_a_cancelled_job_keeps_its_lock_until_its_handler_has_stopped(app: App, queue: Queue) -> None:
    with app.running(app.exclusive) as id:
        assert queue.cancel(id)
        app.push(app.exclusive.bind("next"))
        queue.drain(limit=1)
        assert app.ran == ["slow"]
    queue.drain()
    assert app.ran == ["slow", "next"]


def test_a_job_that_is_replaced_while_it_waits_for_a_limit_keeps_its_new_delay(app: App, queue: Queue) -> None:
    replacing = app.limited.options(unique="key", on_conflict="replace")
    with app.running(app.limited):
        app.push(replacing.bind("old"))
        queue.drain(limit=1)
        app.push(replacing.options(delay=3600).bind("new"))
    queue.drain()
    assert app.ran == ["slow"]
    Clock(queue).advance(3601)
    queue.drain()
    assert app.ran == ["slow", "new"]


def test_a_job_that_is_replaced_while_it_waits_for_a_limit_gets_its_new_priority(app: App, queue: Queue) -> None:
    with app.running(app.limited):
        app.push(app.limited.bind("normal"))
        for priority in (5, -5):
            app.push(app.limited.options(unique="key", on_conflict="replace", priority=priority).bind("replaced"))
            queue.drain(limit=2)
    queue.drain()
    assert app.ran == ["slow", "normal", "replaced"]


# --- batches


def test_a_retried_job_runs_although_its_failure_stopped_an_outer_batch(app: App, queue: Queue) -> None:
    app.push(batch([batch([app.plain.bind("flaky")])], stop_on_failure=True, on_success=app.plain.bind("success")))
    queue.drain()
    assert queue.failed.retry(all=True) == 1
    queue.drain()
    assert app.ran == ["flaky", "flaky", "success"]


def test_a_finished_batch_is_unfinished_again_when_its_members_are_retried(app: App, queue: Queue) -> None:
    id = app.push(batch([app.plain.bind("flaky 1"), app.plain.bind("flaky 2")]))
    queue.drain()
    assert queue.failed.retry(all=True) == 2
    assert [(one.id, one.finished) for one in queue.batches.list(unfinished=True)] == [(id, False)]
    assert not queue.batches.forget(id)
    assert queue.batches.cancel(id)
    queue.drain()
    assert app.ran == ["flaky 1", "flaky 2"]
    assert [(one.finished, one.skipped) for one in queue.batches.list()] == [(True, 2)]


def test_a_worker_that_stops_when_empty_runs_the_callback_behind_an_empty_batch(app: App, queue: Queue) -> None:
    app.push(batch([chain(batch([app.plain.bind("member")]), batch([]))], on_success=app.plain.bind("success")))
    work_off(queue)
    assert app.ran == ["member", "success"]


def test_cancel_ends_a_batch_whose_member_was_deleted_by_sql(app: App, queue: Queue, engine: Engine) -> None:
    id = app.push(batch([app.plain.bind("member")], on_finish=app.plain.bind("finish")))
    with engine.begin() as connection:
        connection.exec_driver_sql("DELETE FROM sqlqueue_jobs")
    assert queue.batches.cancel(id)
    queue.drain()
    assert [(one.finished, one.pending, one.skipped) for one in queue.batches.list()] == [(True, 0, 1)]
    assert app.ran == ["finish"]


def test_a_finished_batch_keeps_no_arguments_of_callbacks_or_links(app: App, queue: Queue, engine: Engine) -> None:
    @queue.job(name="notify")
    def notify(token: Annotated[str, Sensitive]) -> None: ...

    secret = notify.bind("top secret")
    app.push(chain(batch([app.plain.bind("member")], on_success=secret, on_failure=secret), secret))
    assert queue.drain().counts == {"done": 3}
    with engine.connect() as connection:
        assert "top secret" not in str(tuple(connection.exec_driver_sql("SELECT * FROM sqlqueue_batches").one()))


def test_an_outer_batch_drops_its_callback_when_its_failed_member_is_retried_outside(app: App, queue: Queue, engine: Engine) -> None:
    app.push(batch([batch([app.plain.bind("member")])], on_success=app.plain.bind("top secret")))
    (member,) = queue.find()
    assert member.batch is not None
    assert queue.batches.cancel(member.batch)
    assert queue.cancel(member.id)
    assert queue.failed.retry(reason="cancelled") == 1
    with engine.connect() as connection:
        assert "top secret" not in str([tuple(row) for row in connection.exec_driver_sql("SELECT * FROM sqlqueue_batches")])


def test_clear_spares_the_callback_that_it_causes(app: App, queue: Queue) -> None:
    app.push(batch([app.plain.bind("member")], on_finish=app.plain.bind("finish")))
    assert queue.clear("default") == 1
    queue.drain()
    assert app.ran == ["finish"]


# --- ids


@pytest.mark.integration
def test_no_id_is_reused_after_a_copy(fresh_database: Database, tmp_path: Path) -> None:
    def sqlqueue(*arguments: str) -> None:
        result = CliRunner().invoke(main, arguments, catch_exceptions=False)
        assert result.exit_code == 0, result.output

    source = f"sqlite:///{tmp_path}/source.db"
    for url in (source, fresh_database.url):
        sqlqueue("migrate", "--url", url)
    with closing(Queue(source)) as queue:
        app = App(queue)
        forgotten = app.push(batch([app.plain.bind("flaky")]))
        done = app.push(app.plain.bind("done"))
        queue.drain()
        assert queue.batches.forget(forgotten)
    sqlqueue("copy", source, fresh_database.url)
    with closing(Queue(fresh_database.url)) as queue:
        app = App(queue)
        assert app.push(app.plain.bind("new")) > done
        assert app.push(batch([app.plain.bind("new")])) > forgotten


# --- jobs whose worker died


@pytest.mark.parametrize(("max_attempts", "together"), [(2, 1), (5, 2)])
def test_abandoned_jobs_stay_in_quarantine_after_waiting_for_a_limit(queue, max_attempts, together):
    gate = Gate()
    queue.job(name="limited", limit=2, max_attempts=max_attempts)(gate.pass_through)
    abandoned = push(queue, "limited", 2)
    queue.claim(limit=2, lease=600)
    Clock(queue).advance(hours=1)
    push(queue, "limited", 2, queue="other")
    with working(queue, "other"):
        gate.await_arrivals(2)
        assert not queue.drain()
        assert [queue.lookup(id).state for id in abandoned] == ["blocked"] * 2
        gate.open()
        eventually(lambda: [queue.lookup(id).state for id in abandoned] == ["pending"] * 2)
    claimed = queue.claim(limit=2)
    assert [(one.attempt, one.reclaimed_from is not None) for one in claimed] == [(2, True)] * together


def test_abandoned_jobs_that_waited_for_a_limit_all_run(queue):
    gate = Gate()
    queue.job(name="limited", limit=2)(gate.pass_through)
    abandoned = push(queue, "limited", 3, max_attempts=2) + push(queue, "limited", 3)
    queue.claim(limit=6, lease=600)
    Clock(queue).advance(hours=1)
    push(queue, "limited", 2, priority=1)
    push(queue, "limited", 10)
    with working(queue):
        eventually(lambda: {queue.lookup(id).state for id in abandoned} == {"blocked"})
        gate.open()
        assert queue.wait_empty(PATIENCE)
    assert queue.failed.count() == 0
