"""
Some queues of a Celery application are in the database, and others on a broker: its own, or that of another service.
"""

from __future__ import annotations

import signal
from collections import Counter

import kombu
import pytest
import sqlalchemy as sa
from celery import bootsteps
from celery.app.control import Control
from celery.app.trace import build_tracer
from celery.beat import Scheduler
from celery.contrib.testing.worker import start_worker
from kombu.common import Broadcast
from kombu.exceptions import OperationalError
from kombu.transport import memory

from sqlqueue import NotConfigured, OptionError, Queue
from sqlqueue.celery import attach
from tests.support.hosts import host  # noqa: F401  # a fixture
from tests.support.steps import statuses
from tests.support.workers import PATIENCE, eventually, working

pytestmark = pytest.mark.any_database

TOPIC = kombu.Exchange("feeds", type="topic")


@pytest.fixture(autouse=True)
def empty_broker():
    """All connections to Kombu's broker in memory share its queues."""
    memory.Channel.queues.clear()
    yield
    memory.Channel.queues.clear()
    memory.Transport.global_state.clear()
    kombu.pools.reset()


@pytest.fixture
def app(make_app, queue):
    attach(app := make_app(broker_url="memory://", task_routes={"one": {"queue": "mail"}}), queue, queues=["mail"])
    return app


@pytest.fixture
def sides(queue):
    """The queues of the messages in the database, and of those on the broker."""

    def sides():
        on_broker = Counter({name: messages.qsize() for name, messages in memory.Channel.queues.items()})
        return sorted(job.queue for job in queue.find()), sorted(on_broker.elements())

    return sides


def send_from_beat(app, **options):
    app.conf.update(beat_schedule={"any": {"task": "any", "schedule": 60, "options": options}})
    scheduler = Scheduler(app)
    scheduler.apply_async(scheduler.schedule["any"], producer=scheduler.producer)


SENDS = {
    "plain": lambda app, **options: app.send_task("any", **options),
    "delayed": lambda app, **options: app.send_task("any", countdown=60, **options),
    "its connection": lambda app, **options: app.send_task("any", connection=app.connection(), **options),
    "its URL": lambda app, **options: app.send_task("any", connection=app.connection("memory://localhost//"), **options),
    "Kombu's connection": lambda app, **options: app.send_task("any", connection=kombu.Connection("memory://"), **options),
    "beat": send_from_beat,
}


@pytest.mark.parametrize("how", SENDS)
@pytest.mark.parametrize(("moved", "expected"), [(["mail"], (["mail"], ["pdf"])), (None, (["mail", "pdf"], []))])
def test_each_send_goes_where_its_queue_lives(make_app, queue, sides, how, *, moved, expected):
    attach(app := make_app(broker_url="memory://"), queue, queues=moved)
    SENDS[how](app, queue="mail")
    SENDS[how](app, queue="pdf")
    assert sides() == expected


def test_an_exchange_reaches_each_queue_once_on_its_side(app, sides):
    app.conf.task_queues = [kombu.Queue("celery"), kombu.Queue("mail", TOPIC, "order.#"), kombu.Queue("audit", TOPIC, "#")]
    for declared in app.conf.task_queues:  # as the old workers have done
        declared(app.connection()).declare()
    app.send_task("any", exchange="feeds", routing_key="order.paid")
    assert sides() == (["mail"], ["audit"])


def test_a_queue_that_only_its_send_declares_is_moved_too(app, sides):
    app.send_task("any", queue=kombu.Queue("mail", TOPIC, "order"))
    assert sides() == (["mail"], [])


def test_the_broker_keeps_pickles_broadcasts_and_events(app, sides):
    app.conf.update(task_queues=[kombu.Queue("celery"), Broadcast("all", queue="everybody")], task_send_sent_event=True)
    with app.connection() as connection:
        app.conf.task_queues[1](connection).declare()
        kombu.Queue("events", kombu.Exchange("celeryev", type="topic"), "#")(connection).declare()
    app.send_task("any", [{1}], serializer="pickle")
    app.send_task("any", queue="all")
    app.send_task("any", queue="mail")
    assert sides() == (["mail"], ["celery", "events", "events", "events", "everybody"])


def test_a_moved_queue_does_not_need_the_broker(app, sides, monkeypatch):
    monkeypatch.setattr(memory.Transport, "establish_connection", lambda self: 1 / 0)
    app.send_task("any", queue="mail", countdown=1)
    assert sides() == (["mail"], [])


@pytest.mark.parametrize(("to", "status", "expected"), [("mail", "retrying", (["mail"], [])), ("pdf", "done", ([], ["pdf"]))])
def test_a_retry_to_the_other_side_is_a_new_send(app, queue, sides, *, to, status, expected):
    app.task(name="one", bind=True)(lambda self: self.retry(queue=to, countdown=60)).delay()
    assert (statuses(queue.drain()), sides()) == ([status], expected)


def test_a_link_that_the_broker_refuses_fails_its_sender(app, queue, monkeypatch):
    task = app.task(name="one")(lambda: 1)
    task.apply_async(link=task.si().set(queue="pdf"))
    monkeypatch.setattr(memory.Channel, "basic_publish", lambda *arguments, **options: 1 / 0)
    queue.drain()
    assert [job.name for job in queue.failed.list()] == ["one"]


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("sent", ["link", "retry"])
def test_a_task_of_the_brokers_worker_waits_for_the_database(app, sides, monkeypatch, sent):
    def interrupt(connection, cursor, statement, *rest):
        if "INSERT" in statement and next(outage, False):
            connection.exec_driver_sql("SELECT pg_terminate_backend(pg_backend_pid())")

    outage = iter([True] * 12)
    monkeypatch.setattr("sqlqueue._tasks.bridge.RETRY_DELAY", 0)
    task = app.task(name="first", bind=True)(lambda self: self.retry(queue="mail") if sent == "retry" else None)
    sa.event.listen(sa.Engine, "before_cursor_execute", interrupt)
    try:
        in_a_request = app.task(name="eager")(lambda: app.send_task("one")).apply()
        assert isinstance(in_a_request.result, OperationalError)
        build_tracer("first", task, app=app)("id", (), {}, {"id": "id", "callbacks": [app.signature("one")]})
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", interrupt)
    assert (sides(), list(outage)) == ((["mail"], []), [])


def test_a_send_to_the_broker_says_what_it_lacks(app, queue, sides, caplog):
    app.send_task("outside")
    with queue.begin() as session, queue.joining(session):
        app.send_task("joins", queue="mail", unique="key")
        app.send_task("stays")
        app.send_task("stays", unique="key")
        session.rollback()
    assert sides() == ([], ["celery"] * 3)
    not_joined, ignored = (record.message for record in caplog.records if record.name == "sqlqueue")
    assert not_joined.startswith("the send of stays has not joined")
    assert "unique=" in ignored


@pytest.mark.parametrize("moved", [None, ["mail"]])
def test_a_connection_to_another_broker_is_honoured(make_app, queue, sides, caplog, moved):
    attach(app := make_app(broker_url="memory://", task_default_queue="mail"), queue, queues=moved)
    prefixed = kombu.Connection("memory://", transport_options={"global_keyprefix": "other"})
    others = [app.connection_for_write("memory://other"), kombu.Connection("memory://localhost:7"), kombu.Connection("memory:///2")]
    with queue.begin() as session, queue.joining(session):
        for connection in others:
            app.send_task("any", queue="mail", connection=connection)
        app.send_task("any", queue="mail", producer=prefixed.Producer())
        app.send_task("any", queue="mail")
    assert sides() == (["mail"], ["mail"] * 4)
    assert "has not joined" in caplog.text
    assert (app.control.purge(others[0]), sides()) == (4, (["mail"], []))


@pytest.mark.parametrize(
    ("own", "given"),
    [("redis://localhost", "redis://:secret@127.0.0.1:6379/0"), ("amqp://a.invalid;amqp://b.invalid", "pyamqp://b.invalid:5672//")],
)
def test_another_spelling_of_the_old_url_stays_ours(make_app, queue, own, given):
    attach(app := make_app(broker_url=own), queue)
    assert app.connection(given).as_uri().startswith("sqlqueue+")


def test_a_connection_to_another_database_is_refused(app, sides):
    with pytest.raises(NotConfigured, match="another database"):
        app.send_task("any", queue="mail", connection=kombu.Connection("sqlqueue+sqlite:///other.db"))
    assert sides() == ([], [])


@pytest.mark.parametrize("options", [{"queues": "mail"}, {"queues": 1}, {"queues": ["a b"]}, {"queues": [], "schedules": True}])
def test_options_that_cannot_work_are_refused(make_app, queue, options):
    with pytest.raises(OptionError, match="queues"):
        attach(make_app(), queue, **options)


def test_the_backend_rpc_is_refused_by_senders_and_by_celerys_worker(app):
    app.backend_cls = "rpc://"
    for use in (lambda: app.send_task("any"), app.WorkController):
        with pytest.raises(NotConfigured, match="rpc://"):
            use()


@pytest.fixture
def broadcasts(monkeypatch):
    """What the broker's workers are sent. One of them answers, unless the list holds an error."""

    def broadcast(self, command, arguments=None, destination=None, *, reply=False, **options):
        if sent and isinstance(sent[0], Exception):
            raise sent[0]
        sent.append(command)
        return [{"old@shop": {"ok": "pong"}}] if reply else None

    sent = []
    monkeypatch.setattr(Control, "broadcast", broadcast)
    return sent


@pytest.mark.parametrize("options", [{}, {"reply": True}, {"destination": ["old@shop"]}, {"terminate": True, "signal": "USR1"}])
def test_a_revocation_reaches_both_sides(app, queue, broadcasts, options):
    task = app.task(name="one")(lambda: 1)
    app.control.revoke(task.delay().id, **options)
    app.control.rate_limit("one", "1/s")
    assert (broadcasts, [run.name for run in queue.drain()]) == (["revoke", "rate_limit"], ["sqlqueue.celery.notice"])


def test_the_broker_is_told_and_asked_although_the_database_is_unusable(make_app, tmp_path, broadcasts):
    with Queue(f"sqlite:///{tmp_path}/missing/shop.db") as queue:
        attach(app := make_app(broker_url="memory://"), queue, queues=["mail"])
        with pytest.raises(Exception, match=r"shop\.db|database"):
            app.control.revoke("any")
        assert list(app.control.inspect().ping()) == ["old@shop"]
    assert broadcasts == ["revoke", "ping"]


def test_a_ping_of_our_worker_does_not_need_the_broker(app, queue, broadcasts):
    with working(queue):
        (node,) = eventually(lambda: app.control.inspect().ping().keys() - {"old@shop"})
        broadcasts.clear()
        assert (list(app.control.inspect([node]).ping()), broadcasts) == ([node], [])
        broadcasts.append(OperationalError("down"))
        assert list(app.control.inspect().ping()) == [node]
    with pytest.raises(OperationalError):
        app.control.ping()


@pytest.mark.parametrize("name", ["SIGKILL", "kill", 9, signal.SIGTERM])
def test_a_task_can_be_revoked_on_a_system_without_sigkill(make_app, queue, monkeypatch, name):
    attach(app := make_app(), queue)
    result = app.task(name="one")(lambda: 1).delay()
    with monkeypatch.context() as patched:
        patched.delattr(signal, "SIGKILL", raising=False)
        result.revoke(terminate=True, signal=name)
    assert result.state == "REVOKED"


@pytest.mark.integration
def test_our_worker_starts_beside_settings_that_only_the_brokers_workers_honour(app, queue, monkeypatch):
    monkeypatch.setattr(app.log, "setup", lambda **options: None)  # it would take over the logging of later tests
    app.conf.update(worker_direct=True, worker_consumer="shop:Consumer")
    app.steps["consumer"].add(bootsteps.ConsumerStep)
    task = app.task(name="one")(lambda: 1)
    with start_worker(app, queues=["mail"], perform_ping_check=False):
        assert task.delay().get(timeout=PATIENCE, interval=0.02) == 1
        assert [worker.queues for worker in queue.workers()] == [("mail",)]


@pytest.mark.integration
def test_a_worker_whose_moved_queues_are_excluded_does_not_take_all(host):  # noqa: F811
    program = """
import celery, os, sqlqueue.celery
app = celery.Celery(broker="memory://")
sqlqueue.celery.attach(app, sqlqueue.Queue(os.environ["SQLQUEUE_URL"]), queues=["mail"])
app.worker_main("worker -P solo -Q mail -X mail".split())
"""
    host.python("-c", program).await_log("has no queue left that is in the database")


@pytest.mark.parametrize(("settings", "warns"), [({}, False), ({"max_retries": 3}, True), ({"always_retry": False}, True)])
def test_a_worker_names_the_settings_by_which_a_database_backend_outlasts_an_outage(make_app, queue, tmp_path, caplog, *, settings, warns):
    attach(app := make_app(**{f"result_backend_{name}": value for name, value in settings.items()}), queue)
    app.backend_cls = f"db+sqlite:///{tmp_path}/results.db"
    with working(queue):
        eventually(queue.workers)
    assert ("remove the settings result_backend_always_retry and" in caplog.text) is warns


@pytest.mark.integration
@pytest.mark.parametrize(("flags", "is_ours"), [("-Q mail", True), ("-Q mail,pdf", False), ("-X pdf", False)])
def test_a_worker_serves_one_side(host, database, monkeypatch, flags, is_ours):  # noqa: F811
    variables = {"SHOP_BROKER": "memory://", "SHOP_BACKEND": "cache+memory://", "SHOP_QUORUM": "yes", "CELERY_SQLQUEUE_QUEUES": "mail"}
    for name, value in (variables | {"CELERY_LOADER": "sqlqueue.celery.loader:Loader", "CELERY_SQLQUEUE_URL": database.url}).items():
        monkeypatch.setenv(name, value)
    worker = host.python("-m", "celery", "-A", "tests.tasks.moving_shop", "worker", "-l", "info", "-P", "solo", *flags.split())
    worker.await_log(r" ready\.")
    if is_ours:
        eventually(host.queue.workers)
    assert bool(host.queue.workers()) is is_ours
    assert "not watched here" not in worker.log
    assert ("start one with «-Q mail»" in worker.log) is not is_ours
