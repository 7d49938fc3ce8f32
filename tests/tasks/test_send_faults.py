"""
Sends that meet a time limit, an outage or a size limit, and retries that are never sent.
"""

from __future__ import annotations

import gc
import pickle
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context
from unittest.mock import patch

import dramatiq
import pytest
import sqlalchemy as sa
from celery import Task, chord, group, signals
from celery.exceptions import OperationalError, Retry, SoftTimeLimitExceeded
from cryptography.fernet import Fernet
from dramatiq.middleware import TimeLimitExceeded
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, BoundJob, Queue
from sqlqueue.celery import attach
from sqlqueue.events import JobPushed
from sqlqueue.testing import Clock

LIMIT = 0.3
MIB = 2**20


def outlast_limit(*args, **kwargs):
    """Like the pool and the callers of listeners, it swallows errors."""
    with suppress(Exception):
        spin(LIMIT + 0.1)


def spin(seconds):
    for _ in range(int(seconds * 100)):
        time.sleep(0.01)


def in_thread(call):
    with ThreadPoolExecutor() as pool:
        return pool.submit(call).result()


@pytest.fixture
def note(app):
    app.conf.task_routes = {"note": {"queue": "later"}}
    return app.task(name="note")(lambda *values: None)


@pytest.fixture
def outage():
    """No job named `note` can be written."""

    def refuse(connection, cursor, statement, parameters, *rest):
        if "INSERT" in statement and "'note'" in str(parameters):
            raise sa.exc.OperationalError(statement, None, sqlite3.OperationalError("the server is gone"))

    sa.event.listen(sa.Engine, "before_cursor_execute", refuse)
    yield
    sa.event.remove(sa.Engine, "before_cursor_execute", refuse)


@pytest.mark.any_database
class TestASoftLimit:
    @pytest.fixture(params=["signal", "thread"])
    def run(self, request, app, queue):
        def run(function, prepare=lambda: None, **options):
            result = app.task(name="limited", bind=True, soft_time_limit=LIMIT)(function).apply_async(**options)
            prepare()
            drain = lambda: queue.drain(queues="celery", limit=1)  # noqa: E731
            drain() if request.param == "signal" else in_thread(drain)
            return result

        yield run
        signals.after_task_publish.disconnect(outlast_limit)

    @staticmethod
    def slow_down():
        signals.after_task_publish.connect(outlast_limit)

    @pytest.mark.parametrize("way", ["delay", "group", "joining"])
    def test_is_raised_once_after_the_send(self, run, note, queue, engine, way):
        def send(task):
            with Session(engine) as session, session.begin(), (queue if way == "joining" else Queue()).joining(session):
                with pytest.raises(SoftTimeLimitExceeded):
                    (group(note.s(), note.s()) if way == "group" else note).delay()
                note.delay()
                spin(0.1)

        result = run(send, lambda: queue.on(JobPushed)(lambda event: outlast_limit()))
        assert (result.state, queue.size("later")) == ("SUCCESS", 2)

    def test_is_raised_once_between_sends(self, run, note):
        def send(task):
            with pytest.raises(SoftTimeLimitExceeded):
                note.delay() and spin(5)
            note.delay()

        assert run(send).state == "SUCCESS"

    def test_is_not_lost_in_a_receiver_that_sends(self, run, note, app):
        def receive(**arguments):
            signals.before_task_publish.disconnect(receive, sender="note")
            outlast_limit()
            note.delay()

        signals.before_task_publish.connect(receive, sender="note")
        result = run(lambda task: note.delay().id, gc.collect)
        assert isinstance(result.result, SoftTimeLimitExceeded)

    def test_ends_the_wait_for_the_database(self, run, note, outage):
        began = time.monotonic()
        assert isinstance(run(lambda task: note.delay()).result, SoftTimeLimitExceeded)
        assert time.monotonic() - began < 10

    def test_does_not_turn_a_retry_into_a_rejection(self, run, queue):
        result = run(lambda task: task.retry(), self.slow_down)
        assert (result.state, len(queue.find())) == ("RETRY", 1)

    def test_reaches_a_task_that_goes_on_after_its_retry(self, run):
        result = run(lambda task: task.retry(throw=False) and spin(5), self.slow_down)
        assert isinstance(result.result, SoftTimeLimitExceeded)

    def test_does_not_fail_a_task_while_its_link_is_sent(self, run, note, queue):
        result = run(lambda task: 1, self.slow_down, link=note.s())
        assert (result.state, queue.size("later")) == ("SUCCESS", 1)


WITH_GEVENT = """
from gevent import monkey; monkey.patch_all()
import time, celery, sqlalchemy, sqlqueue, sqlqueue.celery

queue = sqlqueue.Queue(engine := sqlalchemy.create_engine("sqlite:///jobs.db"))
queue.metadata.create_all(engine)
sqlqueue.celery.attach(app := celery.Celery(broker="memory://"), queue)

@app.task(soft_time_limit=0.3)
def limited():
    celery.signals.before_task_publish.connect(lambda **arguments: time.sleep(0.5), weak=False)
    try:
        app.send_task("note", queue="later")
    except celery.exceptions.SoftTimeLimitExceeded:
        app.send_task("note", queue="later")
        print(queue.size("later"))

limited.delay()
queue.drain(queues="celery")
"""


@pytest.mark.integration
def test_with_gevent_a_soft_limit_is_raised_after_the_send(tmp_path):
    assert subprocess.check_output([sys.executable, "-c", WITH_GEVENT], cwd=tmp_path, timeout=60).strip() == b"2"


IN_A_CHILD = """
import time, celery, sqlalchemy, sqlqueue, sqlqueue.celery

queue = sqlqueue.Queue(engine := sqlalchemy.create_engine("sqlite:///jobs.db"))
queue.metadata.create_all(engine)
sqlqueue.celery.attach(app := celery.Celery(broker="memory://"), queue)

@app.task(soft_time_limit=0.3)
def limited():
    queue.on(sqlqueue.events.JobPushed)(lambda event: time.sleep(0.5))
    app.send_task("note", queue="later")
"""


@pytest.mark.slow
@pytest.mark.parametrize("flags", [[], ["--fork"]])
def test_in_a_child_a_soft_limit_is_raised_after_the_send(tmp_path, flags):
    (tmp_path / "shop.py").write_text(IN_A_CHILD)
    work = ["-m", "sqlqueue", "work", "--app", "shop:queue", "--queue", "celery", "--stop-when-empty", *flags]
    for arguments in (["-c", "import shop; shop.limited.delay()"], work):
        subprocess.run([sys.executable, *arguments], cwd=tmp_path, timeout=60, check=True)
    with Queue(f"sqlite:///{tmp_path}/jobs.db") as queue:
        assert (queue.failed.count(error="SoftTimeLimitExceeded"), queue.size("later")) == (1, 1)


@pytest.mark.any_database
def test_dramatiqs_time_limit_is_not_lost_in_a_send(broker, queue):
    other = dramatiq.actor(lambda: None, actor_name="note", queue_name="later")
    dramatiq.actor(lambda: other.send() and None, actor_name="limited", time_limit=200, max_retries=0).send()
    queue.on(JobPushed)(lambda event: spin(4))
    queue.drain(queues="default")
    assert [job.error_class.rpartition(".")[2] for job in queue.failed.list()] == [TimeLimitExceeded.__name__]


@pytest.mark.any_database
class TestARetry:
    @pytest.mark.parametrize("way", ["dropped", "dropped after a new task", "by hand"])
    def test_that_was_not_sent_fails_the_job(self, app, note, queue, way):
        class Dropping(Task):
            def apply_async(self, *args, **options):
                return None if options.get("retries") else super().apply_async(*args, **options)

        @app.task(name="flaky", base=Dropping, bind=True)
        def flaky(task):
            (task if "new" in way else note).apply_async(queue="later")
            raise Retry() if way == "by hand" else task.retry(exc=KeyError("cause"))

        result = flaky.delay()
        queue.drain(queues="celery")
        [failed] = queue.failed.list()
        assert "deferred" in failed.error_message
        assert result.state == "RETRY"

    @pytest.mark.parametrize("way", ["same id", "new id", "other task", "thread", "eagerly"])
    def test_that_was_sent_in_another_way_does_not(self, app, note, queue, way):
        @app.task(name="flaky", bind=True)
        def flaky(task):
            if task.request.is_eager:
                return
            app.conf.task_always_eager = way == "eagerly"
            again = (note if way == "other task" else task).s().set(queue="later")
            again.freeze(None if way == "new id" else task.request.id)
            in_thread(again.delay) if way == "thread" else again.delay()
            raise Retry

        flaky.delay()
        assert queue.drain(queues="celery").counts == {"done": 1}


def send_chord(app, body, text, count=40):
    app.backend.apply_chord = lambda header, body, **options: app.backend.fallback_chord_unlock(app.GroupResult(*header), body)
    app.backend.on_chord_part_return = lambda *arguments: None
    part = app.task(name="part")(lambda: text)
    return chord([part.s() for _ in range(count)], body).delay()


def finish(queue):
    queue.drain()
    Clock(queue).advance(5)
    queue.drain()


@pytest.mark.parametrize("keys", [None, [Fernet.generate_key()]], ids=["plain", "encrypted"])
def test_large_results_reach_a_body_its_retry_and_its_link(make_app, queue, engine, keys):
    with Queue(engine, encryption_keys=keys) as keyed:
        attach(app := make_app(), keyed)
        keyed.route("body", sensitive=("parts",))
        body = app.task(name="body", bind=True)(lambda task, parts: parts if task.request.retries else task.retry(countdown=0))
        count = app.task(name="count")(lambda parts: len(parts))
        result = send_chord(app, body.s() | count.s(), "x" * 30_000)
        finish(keyed)
        assert result.result == 40


@pytest.mark.parametrize(("letter", "size"), [("x", 15), ('"', 3)])
def test_a_large_message_is_refused_unless_its_notice_fits_too(app, note, queue, database, letter, size):
    link = note.s()
    result = link.freeze()
    app.task(name="large", ignore_result=True)(lambda: letter * size * MIB).apply_async(link=link)
    queue.drain(queues="celery")
    if database.name == "mariadb" and letter == '"':
        assert "max_allowed_packet" in queue.failed.list()[0].error_message
    else:
        assert queue.cancel(queue.find()[0].id)
        queue.drain().assert_all_done()
        assert result.state == "REVOKED"


@pytest.mark.any_database
class TestALargeMessage:
    def test_past_the_limit_leaves_a_failed_job(self, app, note, queue, caplog):
        caplog.set_level("CRITICAL", "celery")
        result = send_chord(app, note.s(), "x" * 8 * MIB, count=2)
        finish(queue)
        [failed] = queue.failed.list()
        assert (failed.name, result.state) == ("celery.chord_unlock", "FAILURE")
        assert "16,777,216" in failed.error_message

    def test_of_the_task_itself_is_refused_and_the_task_may_catch_that(self, app, note, queue):
        @app.task(name="careful")
        def careful():
            with pytest.raises(ArgumentError, match="max_payload"):
                note.delay("x" * MIB)

        careful.delay()
        queue.drain().assert_all_done()

    def test_that_is_a_duplicate_has_its_notice(self, app, note, queue):
        large = app.task(name="large")(lambda: "x" * MIB)
        for _ in range(2):
            large.apply_async(link=note.s().set(unique="one"))
        assert queue.drain().counts == {"done": 4}

    def test_reaches_the_next_actor_of_a_pipeline(self, broker, queue):
        large = dramatiq.actor(lambda: "x" * MIB, actor_name="large")
        (large.message() | dramatiq.actor(lambda text: None, actor_name="next").message()).run()
        assert queue.drain().counts == {"done": 2}


@pytest.mark.any_database
def test_a_body_that_refuses_its_arguments_leaves_a_failed_job(app, queue):
    send_chord(app, app.task(name="body")(lambda: None).s(), "x", count=2)
    finish(queue)
    assert [job.error_class for job in queue.failed.list()] == ["TypeError"]


@pytest.mark.any_database
@pytest.mark.parametrize("is_taken_over", [False, True])
def test_a_polled_chord_runs_its_body_again_only_if_the_sender_is_lost(app, queue, is_taken_over):
    runs = []

    def stall(**_):
        signals.after_task_publish.disconnect(stall, sender="body")
        if is_taken_over:
            Clock(queue).advance(3600)
            in_thread(queue.drain)

    send_chord(app, app.task(name="body")(lambda parts: runs.append(parts)).s(), "x", count=2)
    signals.after_task_publish.connect(stall, sender="body")
    finish(queue)
    assert runs == [["x", "x"]] * (2 if is_taken_over else 1)
    assert queue.failed.count() == 0


@pytest.mark.any_database
def test_a_notice_fails_if_the_errback_of_a_chord_cannot_be_sent(app, note, queue):
    send_chord(app, note.s().on_error(app.signature("elsewhere", ordered_by=7)), "x", count=2)
    queue.cancel(queue.find(name="celery.chord_unlock")[0].id)
    finish(queue)
    assert queue.failed.count(name="sqlqueue.celery.notice") == 1


@pytest.mark.any_database
@pytest.mark.parametrize("joins", [False, True])
def test_the_error_of_an_outage_is_kombus_too(app, note, queue, engine, outage, joins):
    with Session(engine) as session, (queue if joins else Queue()).joining(session), pytest.raises(note.OperationalError) as caught:
        note.delay()
    assert isinstance(caught.value.orig, sqlite3.OperationalError)
    app.backend.mark_as_failure("id", caught.value)
    for error in (caught.value, pickle.loads(pickle.dumps(caught.value)), app.AsyncResult("id").result):
        assert isinstance(error, sa.exc.OperationalError)
        assert isinstance(pickle.loads(pickle.dumps(error)), OperationalError)
        assert "the server is gone" in str(error)


@pytest.mark.any_database
def test_autoretry_for_catches_an_outage(app, note, queue, engine, outage):
    @app.task(name="sender", autoretry_for=(OperationalError,))
    def sender():
        with Session(engine) as session, queue.joining(session):
            note.delay()

    result = sender.delay()
    queue.drain()
    assert result.state == "RETRY"


@pytest.mark.parametrize("is_down", [True, False])
def test_a_server_that_is_down_is_an_outage_and_a_missing_table_is_not(make_app, tmp_path, is_down):
    (tmp_path / "empty.db").touch()
    with Queue(f"postgresql+psycopg:///shop?host={tmp_path}" if is_down else f"sqlite:///{tmp_path}/empty.db") as queue:
        attach(app := make_app(), queue)
        with pytest.raises(sa.exc.OperationalError) as caught:
            app.send_task("note")
    assert isinstance(caught.value, OperationalError) == is_down


@pytest.mark.any_database
@pytest.mark.parametrize("sender", ["request", "retry policy", "beat"])
def test_only_beat_and_a_send_with_a_retry_policy_outlast_an_outage(note, queue, sender):
    options, variables = {"retry_policy": {"max_retries": 30}} if sender == "retry policy" else {}, copy_context()
    if sender == "beat":
        variables.run(signals.beat_init.send, sender=None)
    errors = [sa.exc.OperationalError("INSERT", None, sqlite3.OperationalError("the server is gone"))]

    def enqueue_now(job, original=BoundJob.enqueue_now):
        if errors:
            raise errors.pop()
        return original(job)

    with patch.object(BoundJob, "enqueue_now", enqueue_now), suppress(OperationalError):
        variables.run(note.apply_async, **options)
    assert queue.size("later") == (sender != "request")


def test_revoke_and_purge_raise_kombus_error_too(make_app, tmp_path):
    with Queue(f"postgresql+psycopg:///shop?host={tmp_path}") as queue:
        attach(app := make_app(), queue)
        for call in (app.control.purge, lambda: app.control.revoke("id")):
            with pytest.raises(OperationalError):
                call()
