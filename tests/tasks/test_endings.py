"""
A task that ends without a run: its result backend, its errbacks and its chord hear of it.
"""

from __future__ import annotations

import sys
import threading
import time
from types import SimpleNamespace
from uuid import uuid4

import pytest
import sqlalchemy as sa
from celery import chain, chord, signals
from celery.exceptions import ChordError, NotRegistered, TaskRevokedError, WorkerLostError

from sqlqueue import Discard, Fixed, OptionError, Queue, current_job
from sqlqueue._admin.storage.pruning import prune_keys
from sqlqueue._queue import parts_of
from sqlqueue.testing import Clock, worker_dies
from tests.support.internals import tables_of
from tests.support.rows import listening
from tests.support.workers import Gate, eventually, jobs, work_off_in_threads, working


@pytest.fixture
def shop(app):
    shop = SimpleNamespace(ran=[], errors=[])
    shop.note = app.task(name="note")(lambda *values: shop.ran.append(values[-1]) or values[-1])
    shop.late = app.task(name="late", acks_late=True)(lambda *values: shop.ran.append(values[-1]) or values[-1])
    shop.errback = app.task(name="errback")(lambda request, error, trace: shop.errors.append(type(error)))
    return shop


def lose_worker(queue, when="before_run"):
    with worker_dies(queue, at=when):
        queue.drain()
    Clock(queue).advance(120)


def lose_task(queue):
    queue.route("note", on_worker_lost="fail")  # also before its start
    lose_worker(queue)


def delete(queue):
    with queue.begin() as session:
        assert queue.delete(session, queue.find()[0].id)


ENDINGS = {
    "lost worker": (lambda queue, result: lose_task(queue), WorkerLostError, 1),
    "expiry": (lambda queue, result: Clock(queue).advance(600), TaskRevokedError, 1),
    "cancel": (lambda queue, result: queue.cancel(queue.find()[0].id), TaskRevokedError, 1),
    "clear": (lambda queue, result: (queue.clear("celery"), queue.clear("celery")), TaskRevokedError, 0),
    "purge": (lambda queue, result: result.app.control.purge(), TaskRevokedError, 0),
    "delete": (lambda queue, result: delete(queue), TaskRevokedError, 0),
    "revoke": (lambda queue, result: result.app.control.revoke(result.id), TaskRevokedError, 0),
}


@pytest.mark.sampled
@pytest.mark.parametrize("ending", ENDINGS)
def test_nobody_waits_for_ever(shop, app, queue, observer, listen, ending):
    end, error, failures = ENDINGS[ending]
    revoked, failed = listen(signals.task_revoked), listen(signals.task_failure)
    ids = str(uuid4()), str(uuid4())
    first = shop.note.s(1).set(expires=500, task_id=ids[0]).on_error(shop.errback.s())
    body = chord([chain(first, shop.note.s(2).set(task_id=ids[1]))], shop.note.s(3)).delay()

    end(queue, app.AsyncResult(ids[0]))
    queue.drain()
    assert shop.ran == []
    assert [type(app.AsyncResult(id).result) for id in ids] == [error, error]
    assert isinstance(body.result, ChordError | error)
    # Celery calls errbacks for failures, and not for revoked tasks.
    assert (shop.errors, len(failed), len(revoked)) == (([error], 1, 0) if error is WorkerLostError else ([], 0, 1))
    assert all(call["expired"] == (ending == "expiry") for call in revoked)
    assert (queue.failed.count(), jobs(observer, queue)) == (failures, [])


@pytest.mark.any_database
class TestOnAnyDatabase:
    def test_a_process_without_celery_can_cancel_a_task(self, shop, queue, engine):
        result = shop.note.delay(1)
        with Queue(engine) as operator:
            assert operator.cancel(queue.find()[0].id)
        queue.drain().assert_all_done()
        assert result.state == "REVOKED"

    def test_clearing_tasks_that_nobody_waits_for_leaves_nothing(self, shop, queue):
        shop.note.apply_async((1,), ignore_result=True)
        assert (queue.clear("celery"), queue.find()) == (1, [])

    def test_a_failure_that_celery_has_seen_is_told_once(self, shop, app, queue):
        app.task(name="divide")(lambda: 1 / 0).apply_async(link_error=shop.errback.s())
        assert queue.drain().counts == {"failed": 1}
        assert shop.errors == [ZeroDivisionError]

    def test_with_acks_late_a_task_is_repeated_until_its_attempts_are_used(self, shop, app, queue):
        once = shop.late.delay(1)
        lose_worker(queue)
        queue.drain().assert_all_done()
        doomed = app.task(name="doomed", acks_late=True, reject_on_worker_lost=True)(lambda: None).delay()
        for _ in range(5):
            lose_worker(queue)
        queue.drain()
        assert (once.result, type(doomed.result)) == (1, WorkerLostError)

    def test_a_death_before_the_settlement_loses_no_next_link_and_no_result(self, shop, queue):
        result = chain(shop.note.s(1).on_error(shop.errback.s()), shop.note.s(2)).delay()
        lose_worker(queue, "before_settle")
        queue.drain()
        assert (shop.ran, shop.errors, result.get(timeout=1), result.parent.result) == ([1, 2], [], 2, 1)

    def test_a_death_before_the_settlement_does_not_double_a_retry(self, app, queue):
        seen = []

        @app.task(name="flaky", bind=True, acks_late=True)
        def flaky(self):
            seen.append(self.request.retries)
            if not self.request.retries:
                raise self.retry(countdown=0)

        flaky.delay()
        lose_worker(queue, "before_settle")
        queue.drain()
        assert seen == [0, 0, 1]

    def test_a_task_that_was_cancelled_during_its_run_does_not_stay_in_an_unfinished_state(self, app, queue):
        @app.task(name="unaware", bind=True)
        def unaware(self, retries):
            queue.cancel(current_job().id)
            assert not queue.drain(queues="celery")  # its notice lets it stop first
            if retries:  # as if its worker had been frozen
                Clock(queue).advance(3)
                queue.drain().assert_all_done()
                raise self.retry()
            self.update_state(state="PROGRESS")
            sys.exit()

        for retries, state in [(False, "REVOKED"), (True, "FAILURE")]:
            result = unaware.delay(retries)
            queue.drain()
            Clock(queue).advance(3)
            queue.drain()
            assert (result.state, queue.find()) == (state, [])

    def test_a_chord_that_is_polled_survives_a_death_and_fails_with_its_poller(self, shop, app, queue):
        survivor, cancelled = (shop.note.si(name).set(task_id=f"body {name}") for name in ("survivor", "cancelled"))
        app.tasks["celery.chord_unlock"].delay("group", survivor, result=[])
        lose_worker(queue)
        queue.drain().assert_all_done()
        app.tasks["celery.chord_unlock"].delay("group", cancelled, result=[])
        queue.cancel(queue.find()[0].id)
        queue.drain().assert_all_done()
        assert (shop.ran, type(app.AsyncResult("body cancelled").result)) == (["survivor"], ChordError)

    def test_a_next_link_waits_for_the_database(self, shop, queue, engine, monkeypatch):
        result = chain(shop.note.s(1), shop.note.s(2)).delay()
        monkeypatch.setattr("sqlqueue._tasks.bridge.RETRY_DELAY", 0)
        outages = [1, 2, 3]

        def refuse(connection, cursor, statement, *rest):
            if statement.startswith("INSERT INTO sqlqueue_jobs") and outages and outages.pop():
                raise sa.exc.OperationalError(statement, {}, OSError(), connection_invalidated=True)

        sa.event.listen(sa.Engine, "before_cursor_execute", refuse)
        try:
            queue.drain().assert_all_done()
        finally:
            sa.event.remove(sa.Engine, "before_cursor_execute", refuse)
        assert (outages, result.get(timeout=1)) == ([], 2)

    def test_a_next_link_outlasts_an_outage_of_two_leases(self, shop, app, queue):
        began = []

        def refuse(connection, cursor, statement, *rest):
            if began and time.monotonic() < began[0] + 2.5:
                raise sa.exc.OperationalError(statement, {}, OSError(), connection_invalidated=True)

        first = app.task(name="first")(lambda: began.append(time.monotonic()))
        chain(first.s(), shop.note.s(2)).delay()
        with listening(sa.Engine, "before_cursor_execute", refuse):
            work_off_in_threads(queue, lease=1)
        assert (len(began), shop.ran, queue.failed.count()) == (1, [2], 0)

    def test_an_unknown_task_fails_in_the_backend_too(self, app, queue):
        queue.route("unknown", backoff=Fixed(0))
        result = app.send_task("unknown")
        queue.drain()
        assert type(result.result) is NotRegistered

    def test_a_message_that_cannot_be_decoded_fails_in_the_backend_too(self, shop, queue):
        result = shop.note.delay({"__type__": "unregistered", "__value__": 1})
        assert queue.drain().counts == {"failed": 1, "done": 1}
        assert "DecodeError" in str(result.result)

    def test_a_task_that_exits_counts_as_lost(self, app, queue):
        result = app.task(name="exit")(lambda: sys.exit(3)).delay()
        assert queue.drain().counts == {"failed": 1, "done": 1}
        assert type(result.result) is WorkerLostError

    def test_a_task_that_a_route_discards_is_revoked(self, shop, queue):
        def skip(context, call_next):
            raise Discard

        queue.route("note", middleware=[skip])
        queue.route("late", on_deadline="discard")
        results = [shop.note.delay(1), shop.late.apply_async((2,), expires=1)]
        Clock(queue).advance(2)
        queue.drain()
        assert ([result.state for result in results], queue.failed.count()) == (["REVOKED"] * 2, 0)

    def test_the_sender_of_a_duplicate_does_not_wait_for_ever(self, shop, queue):
        queue.route("note", unique=True)
        results = [shop.note.delay(1), shop.note.delay(1), shop.note.delay(2)]
        queue.drain().assert_all_done()
        assert [result.state for result in results] == ["SUCCESS", "REVOKED", "SUCCESS"]
        with pytest.raises(OptionError, match="on_conflict"):
            shop.note.apply_async((1,), on_conflict="replace")

    def test_a_duplicate_with_the_same_id_leaves_the_result_alone(self, shop, queue):
        results = [shop.note.apply_async((1,), task_id="order 7", unique="order 7", countdown=60) for _ in range(2)]
        assert not queue.drain()
        assert results[1].state == "PENDING"

    def test_a_notice_is_retried_while_the_backend_is_down(self, shop, app, queue, monkeypatch):
        result = shop.note.delay(1)
        queue.cancel(queue.find()[0].id)
        with monkeypatch.context() as down:
            down.setattr(type(app.backend), "get", lambda *arguments: 1 / 0)
            assert queue.drain().counts == {"retrying": 1}
        Clock(queue).advance(hours=1)
        queue.drain().assert_all_done()
        assert result.state == "REVOKED"

    def test_tasks_can_be_revoked_by_their_stamps(self, shop, app, queue):
        app.control.revoke_by_stamped_headers({"customer": ["ann", "bob"]})
        for customer in ("ann", "eve"):
            shop.note.s(customer).stamp(customer=customer).delay()
        queue.drain()
        assert shop.ran == ["eve"]


def sweep_keys(queue):
    while prune_keys(parts_of(queue).database)[0]:
        pass


def test_a_revocation_holds_for_the_sends_of_thirty_days(shop, app, queue):
    for days in (30, 33):
        app.control.revoke("ünusual id")
        Clock(queue).advance(days=days)
        sweep_keys(queue)
        shop.note.apply_async((days,), task_id="ünusual id")
        queue.drain()
    assert shop.ran == [33]


@pytest.mark.parametrize("is_swept", [False, True])
def test_a_revocation_lasts_as_long_as_its_task_waits(shop, app, queue, observer, monkeypatch, is_swept):
    """T3"""
    monkeypatch.setattr("sqlqueue._admin.storage.revocations.JOBS_PER_PAGE", 2)
    late = {"countdown": 80 * 86_400}
    shop.note.apply_async(("kept",), **late)
    shop.note.apply_async(("by its id",), **late).revoke()
    shop.note.s("by its stamp").stamp(customer="ann").apply_async(**late)
    shop.note.apply_async(("paused",), queue="paused").revoke()
    app.control.revoke_by_stamped_headers({"customer": "ann"})
    app.control.revoke(["sent later", "never sent"])
    Clock(queue).advance(days=29)
    shop.note.apply_async(("sent later",), task_id="sent later", **late)
    for _ in range(3):
        Clock(queue).advance(days=33)
        if is_swept:
            sweep_keys(queue)
    with observer.connect() as connection:
        assert connection.scalar(sa.select(sa.func.count()).select_from(tables_of(queue).keys)) == 5 - is_swept
    queue.drain()
    assert shop.ran == ["kept"]


def test_a_revoked_task_gives_its_unique_key_to_the_next_send(shop, queue):
    results = [shop.note.apply_async(("first",), unique="reminder", countdown=3600)]
    results[0].revoke()
    results += [shop.note.apply_async((value,), unique="reminder") for value in ("second", "third")]
    queue.drain()
    assert (shop.ran, [result.state for result in results], queue.find()) == (["second"], ["REVOKED", "SUCCESS", "REVOKED"], [])


@pytest.mark.any_database
def test_revoking_a_running_task_leaves_its_state_alone(app, queue):
    gate = Gate()
    result = app.task(name="long")(lambda: gate.pass_through()).delay()
    with working(queue, None):
        gate.await_arrivals()
        result.revoke()
        assert app.backend.get_state(result.id) == "PENDING"
        gate.open()
        eventually(result.ready)
    assert result.state == "SUCCESS"


def test_a_revoked_id_does_not_start_when_it_is_sent_later_and_no_backlog_is_read(shop, app, queue):
    statements = []

    def note(connection, cursor, statement, *rest):
        statements.append(statement)

    waiting = shop.note.apply_async(("waiting",), countdown=3600)
    sa.event.listen(sa.Engine, "before_cursor_execute", note)
    try:
        app.control.revoke([waiting.id, f"later {waiting.id}"])
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", note)
    assert statements
    assert all("BETWEEN" in statement for statement in statements if "payload" in statement)
    assert waiting.state == "REVOKED"  # long before it is due

    with working(queue, None):
        shop.note.delay("first")
        eventually(lambda: shop.ran and queue.size("celery") == 1)
        shop.note.apply_async(("later",), task_id=f"later {waiting.id}")  # to an idle worker, which claims in another way
        eventually(lambda: len(queue.find()) == 1)
    assert shop.ran == ["first"]


def test_a_revoke_is_answered_if_it_asks_for_a_reply(app):
    assert app.control.revoke("id") is None
    assert app.control.revoke("id", reply=True) == [{"sqlqueue": {"ok": "tasks {'id'} flagged as revoked"}}]
    [reply] = app.control.revoke_by_stamped_headers({"customer": "ann"}, reply=True)
    assert reply["sqlqueue"]["ok"].startswith("headers {'customer': 'ann'} flagged as revoked")


def test_only_terminate_interrupts_a_running_task(app, queue, listen):
    gate, ended, revoked = Gate(), threading.Event(), listen(signals.task_revoked)

    @app.task(name="long")
    def long(is_endless):
        try:
            gate.pass_through()
            while is_endless:
                time.sleep(0.005)
        except Exception:
            return "caught"
        finally:
            ended.set() if is_endless else None
        return current_job().lost

    with working(queue, None):
        spared, terminated = long.delay(False), long.delay(True)
        gate.await_arrivals(2)
        spared.revoke()
        terminated.revoke(terminate=True)
        eventually(lambda: revoked)
        gate.open()
        eventually(ended.is_set)
        assert queue.wait_empty(60)
    assert (app.backend.get_result(spared.id), app.backend.get_state(terminated.id)) == (False, "REVOKED")
    assert [call["terminated"] for call in revoked] == [True]
    assert [job.reason for job in queue.failed.list()] == ["cancelled"]
