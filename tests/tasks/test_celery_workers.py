"""
Celery's worker object inside a test, several applications on one queue, and tasks that need Celery's consumer.
"""

import sys
import threading

import pytest
from celery import Task, signals
from celery.contrib.testing import worker as testing

from sqlqueue import NotConfigured, OptionError, Queue, RegistrationError
from sqlqueue.celery import attach
from tests.support.table_versions import create_version
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.databases("sqlite")


def exit_code_of(app):
    worker = app.WorkController(pool="solo", without_heartbeat=True)
    worker.start()
    return worker.exitcode


def test_the_worker_of_celerys_fixture_runs_tasks_again_and_again(app, queue, monkeypatch):
    monkeypatch.setattr(app.log, "setup", lambda **options: None)  # it would take over the logging of later tests
    double = app.task(name="double")(lambda number: 2 * number)
    for number in range(2):
        with testing.start_worker(app, perform_ping_check=False):
            assert double.delay(number).get(timeout=PATIENCE, interval=0.01) == 2 * number
        assert queue.workers() == []
    result = double.delay(4)
    queue.drain()
    assert result.result == 8


def test_each_test_can_have_its_own_application_and_declare_tasks_late(make_app, queue, monkeypatch):
    for name in ("first", "second"):
        attach(app := make_app(worker_pool="prefork"), queue)
        monkeypatch.setattr(app.log, "setup", lambda **options: None)
        with testing.start_worker(app, perform_ping_check=False) as worker:
            task = app.task(name=name)(lambda: 1)
            worker.reload()
            assert task.delay().get(timeout=PATIENCE, interval=0.01) == 1
            assert [source.name for source in worker.consumer.task_consumer.queues] == ["celery"]
            with pytest.raises(NotConfigured, match="celeryd_after_setup"):
                worker.consumer.add_task_queue("mail")


def test_the_fixture_raises_if_its_worker_cannot_start(app, monkeypatch):
    monkeypatch.setattr(app.log, "setup", lambda **options: None)
    with pytest.raises(OptionError, match="cannot take the queue 'a b'"):
        testing.start_worker(app, perform_ping_check=False, queues=["a b"]).__enter__()


def test_a_worker_waits_for_its_tables_and_another_thread_can_stop_it(make_app, tmp_path, listen, caplog):
    with Queue(f"sqlite:///{tmp_path}/new.db") as queue:
        attach(app := make_app(), queue)
        worker, beats = app.WorkController(pool="solo"), listen(signals.heartbeat_sent)
        (thread := threading.Thread(target=worker.start, daemon=True)).start()
        eventually(lambda: "trying again" in caplog.text)
        assert beats == []
        with queue.begin() as session:
            queue.metadata.create_all(session.connection())
        eventually(lambda: beats)
        worker.stop()
        assert queue.workers() == []
        thread.join()


def test_a_worker_refuses_old_tables(make_app, tmp_path):
    with Queue(create_version(f"sqlite:///{tmp_path}/old.db", 3)) as queue:
        attach(app := make_app(broker_connection_retry_on_startup=False), queue)
        assert exit_code_of(app) == 1
        with pytest.raises(Exception, match=r"the tables have version 3.*sqlqueue migrate"):
            testing.TestWorkController(app=app)


def test_a_worker_that_must_not_retry_at_its_start_exits(make_app, tmp_path):
    with Queue(f"sqlite:///{tmp_path}/new.db") as queue:
        attach(app := make_app(broker_connection_retry_on_startup=False), queue)
        assert exit_code_of(app) == 1
        with pytest.raises(Exception, match="table"):
            testing.TestWorkController(app=app)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--lease soon", "--lease"),
        ("--lease '3", "quotation"),
        ("30", "extra argument"),
        ("--shard eu", "no shards"),
        ("--fork", "It takes"),
        ("--shutdown-timeout 1", "pool solo"),
    ],
)
def test_wrong_worker_options_are_named(app, monkeypatch, caplog, options, words):
    monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", f"--stop-when-empty {options}")
    assert (exit_code_of(app), words in caplog.text, "Traceback" in caplog.text) == (1, True, False)


def test_a_worker_serves_the_shard_that_it_is_told(make_app, tmp_path, monkeypatch, caplog):
    with Queue(shards={name: f"sqlite:///{tmp_path}/{name}.db" for name in ("eu", "us")}) as queue:
        attach(app := make_app(), queue)
        ran = []
        task = app.task(name="note")(lambda shard: ran.append(shard))
        for name in queue.shards:
            with queue.shard(name).begin() as session:
                queue.metadata.create_all(session.connection())
            task.apply_async([name], shard=name)
        assert (exit_code_of(app), "--shard NAME" in caplog.text) == (1, True)
        monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--shard us --stop-when-empty")
        assert (exit_code_of(app), ran) == (0, ["us"])


class TestSeveralApplications:
    @pytest.fixture
    def create(self, make_app, queue, monkeypatch):
        """Each application gets the task `who`, as with `shared_task`. One that `declares` it has it as a global variable."""

        def create(label, main="shop", declares=False, schedules=False, **settings):
            attach(app := make_app(main, **settings), queue, schedules=schedules)

            def who():
                create.ran.append(label)

            who.__name__ = label
            task = app.task(name="who")(who)
            if declares:
                monkeypatch.setattr(sys.modules[__name__], label, task, raising=False)
            return task

        create.ran = []
        return create

    def test_the_last_of_a_factory_runs_the_tasks(self, create, queue):
        first = create("first")
        first.app.task(name="extra")(lambda: None)
        for number in range(15):
            create(f"app{number}")
            first.delay()
            queue.drain()
        assert create.ran == [f"app{number}" for number in range(15)]

    @pytest.mark.parametrize("sign", [{"declares": True}, {"include": ["json"]}, {"task_acks_late": True}, {"schedules": True}])
    @pytest.mark.parametrize("name", ["shop", "sender"])
    def test_those_that_only_send_do_not(self, create, queue, sign, name):
        tasks = [create("early", name), create("real", **sign), create("late", name)]
        for task in tasks:
            task.delay()
            queue.drain()
        assert create.ran == ["real"] * 3

    def test_celerys_command_decides_between_two_with_tasks(self, create, queue, monkeypatch):
        mail = create("mail", "mail", declares=True)
        create("billing", "billing", declares=True).delay()
        with pytest.raises(RegistrationError, match="billing and mail each have tasks"):
            queue.drain()
        monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--stop-when-empty")
        assert (exit_code_of(mail.app), create.ran) == (0, ["mail"])


def test_celery_batches_is_refused_by_name(app, queue):
    base = type("Batches", (Task,), {"__module__": "celery_batches", "Strategy": lambda *arguments: None})
    count = app.task(name="count", base=base)(lambda requests: None)
    with pytest.raises(NotConfigured, match=r"count uses celery-batches.*@queue\.chunked"):
        app.WorkController()
    count.delay("/")
    queue.drain()
    assert ["count uses celery-batches" in job.error_message for job in queue.failed.list()] == [True]
