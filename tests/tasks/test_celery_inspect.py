"""
Celery's questions about workers and queues are answered from the tables, and its events only warn.
"""

from __future__ import annotations

import json
import sys
import time
from datetime import timedelta
from typing import Annotated

import kombu
import pytest
import sqlalchemy as sa
from celery.beat import Scheduler
from celery.bin.celery import celery as command
from click.testing import CliRunner
from kombu.exceptions import OperationalError

from sqlqueue import NotConfigured, Queue, Sensitive, UnusableDatabase
from sqlqueue._admin.storage.step_sweeps import StepSweeps
from sqlqueue._admin.workers.worker_rows import report_trouble
from sqlqueue._queue import parts_of
from sqlqueue.celery import attach
from tests.support.cli import done
from tests.support.encryption import key
from tests.support.rows import moment_of, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.table_versions import create_version
from tests.support.workers import Gate, eventually, held_at, working

pytestmark = pytest.mark.any_database

NODE = "celery@here"
PONG = [{NODE: {"ok": "pong"}}]


@pytest.fixture(autouse=True)
def host_name(monkeypatch):
    monkeypatch.setattr("celery.utils.nodenames.gethostname", lambda: "here")


def tables_of(queue):
    return parts_of(queue).database.tables


def age(observer, column, seconds, *conditions):
    moment = moment_of(observer) - timedelta(seconds=seconds)
    with observer.begin() as connection:
        connection.execute(sa.update(column.table).where(*conditions).values({column: moment}))


@pytest.mark.every_database
def test_a_worker_answers_while_it_runs_and_leaves_nothing(app, queue, database):
    app.task(name="grüß")(lambda: None)
    inspect = app.control.inspect()
    controls = database.committed("SELECT name FROM sqlqueue_controls")
    with working(queue, ["mail", "celery"], concurrency=3):
        assert eventually(app.control.ping) == PONG
        assert "grüß" in inspect.registered()[NODE]
        assert "celery.chord" not in inspect.registered()[NODE]
        assert inspect.stats()[NODE]["pool"]["max-concurrency"] == 3
        assert [entry["name"] for entry in inspect.active_queues()[NODE]] == ["mail", "celery"]
        assert list(app.amqp.queues) == ["celery"]  # otherwise purge() would reach further
        assert inspect.active() == {NODE: []}
        assert database.committed("SELECT name FROM sqlqueue_controls") == controls
        assert queue.workers()[0].name not in done("signals", "--url", database.url)
    assert (app.control.ping(), inspect.stats()) == ([], None)
    assert database.committed("SELECT name FROM sqlqueue_signals") == []


def test_a_worker_without_celery_stores_nothing(queue):
    with statements_of(parts_of(queue).database.engine) as statements, SteppedWorker(queue) as worker:
        worker.advance(13)
    assert not [text for text, _ in statements if "sqlqueue_signals" in text and text.startswith(("INSERT", "UPDATE", "DELETE"))]


def test_replies_are_chosen_by_destination_pattern_and_limit(app, queue, make_app, engine, monkeypatch):
    monkeypatch.setattr("celery.utils.nodenames.gethostname", lambda: "there")
    with Queue(engine) as other:
        attach(make_app(), other)
        with SteppedWorker(queue), SteppedWorker(other):
            seen = []
            assert app.control.ping(callback=seen.append) == seen
            assert len(seen) == 2
            assert app.control.ping([NODE]) == app.control.ping(limit=1) == PONG
            assert app.control.ping(pattern="*@h*", matcher="glob") == PONG
            assert app.control.inspect(["nobody"]).ping() is None
            assert app.control.broadcast("ping") is None


@pytest.mark.every_database
def test_only_healthy_workers_answer_and_others_of_their_name_do_not_matter(app, queue, observer):
    tables = tables_of(queue)
    with SteppedWorker(queue, "live", name="a"), SteppedWorker(queue, "stale", name="b"):
        assert app.control.ping() == PONG
        age(observer, tables.workers.c.heartbeat, 31, tables.workers.c.id == "b")
        assert [entry["name"] for entry in app.control.inspect().active_queues()[NODE]] == ["live"]
        with observer.begin() as connection:
            report_trouble(connection, tables, "a", "it cannot claim")
        assert app.control.ping() == []
        assert app.connection().channel().queue_declare("live", passive=True).consumer_count == 0


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_reused_process_id_shows_the_end_of_a_worker_only_on_its_own_host(app, queue, observer, monkeypatch):
    signals = tables_of(queue).signals
    with SteppedWorker(queue):
        with observer.begin() as connection:
            connection.execute(sa.update(signals).values(value=sa.func.replace(signals.c.value, '"started": "', '"started": "1')))
        assert app.control.ping() == []
        monkeypatch.setattr("socket.gethostname", lambda: "elsewhere")
        assert app.control.ping() == PONG


@pytest.mark.every_database
def test_a_description_expires_and_a_heartbeat_restores_and_updates_it(app, queue, observer, database):
    with SteppedWorker(queue) as worker:
        age(observer, tables_of(queue).signals.c.expires_at, 1)
        StepSweeps(parts_of(queue).database).run()
        assert database.committed("SELECT name FROM sqlqueue_signals") == []
        worker.advance(13)
        assert app.control.ping() == PONG
        app.task(name="late")(lambda: None)
        worker.advance(13)
        assert "late" in app.control.inspect().registered()[NODE]


@pytest.mark.every_database
def test_active_shows_a_task_from_its_start_to_its_end(app, queue):
    gate = Gate()
    task = app.task(name="wait here")(lambda a, b: gate.pass_through())
    task.apply_async((0, 0), countdown=60)
    id = task.apply_async((1,), {"b": 2}, argsrepr="(…)").id
    with SteppedWorker(queue) as worker, SteppedWorker(queue):
        with held_at(gate, worker):
            [active] = app.control.inspect().active()[NODE]
            [safe] = app.control.inspect().active(safe=True)[NODE]
        worker.advance(1)
        assert app.control.inspect().active() == {NODE: []}
    assert [active[name] for name in ("id", "name", "args", "kwargs")] == [id, "wait here", [1], {"b": 2}]
    assert active["time_start"] == pytest.approx(time.time(), abs=60)
    assert safe["args"] == "(…)"


def test_active_shows_the_id_that_a_pushed_task_sees(app, queue):
    seen = []
    app.task(name="look", bind=True)(lambda self: seen.extend([self.request.id, app.control.inspect().active()[NODE][0]["id"]]))
    with queue.begin() as session:
        queue.push_named(session, "look", {})
    SteppedWorker(queue, stop_when_empty=True).run()
    assert seen[0] == seen[1]


@pytest.mark.parametrize("keys", [None, [key(1)]])
def test_active_hides_what_only_the_worker_knows_to_be_sensitive(app, make_app, engine, keys):
    gate = Gate()
    with Queue(engine, encryption_keys=keys) as own:
        attach(shop := make_app(), own)

        @shop.task(name="pay")
        def pay(card: Annotated[str, Sensitive]):
            gate.pass_through()

        carry = shop.task(name="carry")(lambda signature: gate.pass_through())
        ids = {pay.delay("secret").id, app.send_task("pay", ["secret"]).id, carry.delay(pay.s("secret")).id}
        with SteppedWorker(own) as worker, held_at(gate, worker, 3):
            for safe in (False, True):
                active = app.control.inspect().active(safe=safe)[NODE]
                assert {task["id"] for task in active} == ids
                assert "secret" not in json.dumps(active)


@pytest.mark.every_database
def test_a_passive_declaration_counts_due_tasks_and_workers(app, queue):
    for options in ({}, {"priority": 3}, {"countdown": 60}, {"queue": "other"}):
        app.send_task("any", **options)
    with SteppedWorker(queue, "celery"), SteppedWorker(queue, "other"), SteppedWorker(queue):
        for connect in (app.connection, app.connection_or_acquire, app.pool.acquire):
            with connect() as connection, connection.channel() as channel:
                assert connection.default_channel.queue_declare(queue="celery", passive=True) == ("celery", 2, 2)
                assert kombu.Queue("celery")(channel).queue_declare(passive=True).message_count == 2
                assert kombu.Queue("größe")(connection).queue_declare(passive=True).message_count == 0


def test_the_command_purge_empties_the_queues_that_it_is_given(app, queue):
    for name in ("mail", "mail", "bills"):
        app.send_task("any", queue=name)
    assert "Purged 2 messages" in CliRunner().invoke(command, ["-A", app, "purge", "-f", "-Q", "mail"]).output
    assert [job.queue for job in queue.find() if job.name == "any"] == ["bills"]


@pytest.mark.parametrize("operation", ["queue_delete", "basic_get"])
def test_other_operations_of_a_channel_raise(app, operation):
    channel = app.connection().default_channel
    with pytest.raises(NotConfigured, match="no broker"):
        getattr(channel, operation)("celery")
    assert not hasattr(channel, "client")


def test_a_probe_fails_while_the_database_is_down_and_beat_waits(app, queue, database, tmp_path, monkeypatch):
    connection = app.connection().ensure_connection()
    queue.reconfigure(f"sqlite:///{tmp_path}/missing/queue.db")
    with pytest.raises(OperationalError):
        connection.ensure_connection(max_retries=1, interval_start=0)
    with pytest.raises(OperationalError):
        app.control.ping()

    monkeypatch.setattr("kombu.utils.functional.sleep", lambda seconds: queue.reconfigure(database.url))
    beat = Scheduler(app)
    beat.apply_entry(beat.add(name="tick", task="tick", schedule=1), beat.producer)
    assert [job.name for job in queue.find()] == ["tick"]


def test_each_connect_asks_the_database_again(app, queue, database, tmp_path):
    connection = app.connection()
    connection.connect()
    queue.reconfigure(f"sqlite:///{tmp_path}/missing/queue.db")
    with pytest.raises(OperationalError):
        connection.connect()
    queue.reconfigure(database.url)
    connection.connect()
    assert connection.connected


@pytest.mark.parametrize("in_memory", [False, True])
def test_a_queue_for_unit_tests_connects(make_app, in_memory):
    attach(app := make_app(), Queue(sa.create_engine("sqlite://") if in_memory else None))
    assert app.connection().ensure_connection().as_uri().startswith("sqlqueue")


def test_shards_are_added_up_and_only_counts_need_all_of_them(make_app, tmp_path):
    urls = {name: f"sqlite:///{tmp_path}/{name}.db" for name in "ab"}
    for url in urls.values():
        done("migrate", "--url", url)
    gate = Gate()
    with Queue(shards=urls) as queue, Queue(shards=urls | {"a": f"sqlite:///{tmp_path}/missing/a.db"}) as broken:
        attach(asker := make_app(), broken)
        attach(app := make_app(), queue)
        task = app.task(name="wait")(lambda: gate.pass_through())
        ids = [task.apply_async(shard=name).id for name in "ab"]
        with SteppedWorker(queue.shard("a"), name="w") as first, SteppedWorker(queue.shard("b"), name="w") as second:
            assert app.connection().channel().queue_declare("celery", passive=True) == ("celery", 2, 1)
            with held_at(gate, first), held_at(gate, second):
                assert [task["id"] for task in app.control.inspect().active()[NODE]] == ids
            assert app.control.ping() == asker.control.ping() == PONG
            channel = asker.connection().default_channel
            for ask in (asker.control.inspect().active, lambda: channel.queue_declare("celery", passive=True)):
                with pytest.raises(OperationalError):
                    ask()


def test_on_older_tables_a_question_names_the_migration(make_app, tmp_path):
    create_version(url := f"sqlite:///{tmp_path}/old.db", 3)
    with Queue(url) as queue:
        attach(app := make_app(), queue)
        with pytest.raises(UnusableDatabase, match=r"have version 3.*sqlqueue migrate"):
            app.control.ping()


def test_the_transport_is_shown_without_a_password(make_app):
    attach(app := make_app(), Queue("postgresql://ann:secret@db.invalid/shop?sslpassword=secret"))
    assert app.connection().as_uri() == "sqlqueue+postgresql://ann:***@db.invalid/shop"


def test_events_only_warn_once(app, queue, caplog):
    app.conf.task_send_sent_event = True
    task = app.task(name="report", bind=True)(lambda self: self.send_event("task-progress", done=1))
    task.delay()
    task.delay()
    queue.drain().assert_all_done()
    assert (caplog.text.count("task_send_sent_event has no"), caplog.text.count("send_event() has no")) == (1, 1)
