"""
`dramatiq.Worker` inside a program, as in the tests of Dramatiq's manual.
"""

from __future__ import annotations

import threading
import time

import dramatiq
import pytest

from sqlqueue import OptionError, Queue, UnusableDatabase
from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.workers import PATIENCE, eventually, jobs, work_off_in_threads

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture
def start(broker):
    workers = []

    def start(broker=broker, **options):
        workers.append(worker := dramatiq.Worker(broker, worker_timeout=100, **options))
        worker.start()
        return worker

    yield start
    for worker in workers:
        worker.stop()


def noting(seen, name="note", **options):
    return dramatiq.actor(lambda: seen.append(name), actor_name=name, **options)


def test_a_worker_may_start_before_any_queue_is_declared(start, broker):
    seen, worker = [], start()
    noting(seen).send()
    broker.join("default")
    noting(seen, "later", queue_name="later").send_with_options(delay=100)
    worker.join()
    assert (seen, worker.worker_threads, worker.consumers) == (["note", "later"], 8, {})


def test_the_work_queue_is_empty_while_messages_wait(start, queue):
    seen, worker = [], start()
    worker.pause()
    noting(seen).send()
    assert (worker.work_queue.qsize(), queue.size("default"), seen) == (0, 1, [])


def test_a_pause_waits_for_running_actors_and_priorities_order_the_rest(start):
    seen, worker = [], start(worker_threads=1)

    @dramatiq.actor
    def slow():
        seen.append("began")
        time.sleep(0.3)
        seen.append("ended")

    slow.send()
    eventually(lambda: seen)
    worker.pause()
    noting(seen, "low", priority=10).send()
    noting(seen, "high", priority=0).send()
    worker.join()
    assert seen == ["began", "ended"]
    worker.resume()
    worker.join()
    assert seen[2:] == ["high", "low"]


def test_the_timeout_of_a_stop_returns_the_running_message(start, queue, observer):
    began, go = threading.Event(), threading.Event()

    @dramatiq.actor
    def hold():
        began.set()
        go.wait(PATIENCE)

    hold.send()
    worker = start()
    assert began.wait(PATIENCE)
    worker.stop(timeout=10)
    assert [job["reserved_until"] for job in jobs(observer, queue)] == [None]
    go.set()


def test_a_message_that_was_returned_is_not_doubled_by_the_retry_of_its_abandoned_run(start, broker, queue):
    began, go, retried = threading.Event(), threading.Event(), threading.Event()

    class Watch(dramatiq.Middleware):
        def after_enqueue(self, broker, message, delay):
            if message.options.get("retries"):
                retried.set()

    @dramatiq.actor
    def hold():
        began.set()
        go.wait(PATIENCE)
        raise ConnectionError

    broker.add_middleware(Watch())
    hold.send()
    worker = start()
    assert began.wait(PATIENCE)
    worker.stop(timeout=10)
    go.set()
    assert retried.wait(PATIENCE)
    assert len(queue.find()) == 1


def test_native_jobs_run_too_and_unknown_queues_are_left_alone(start, broker, queue, caplog):
    seen = []
    broker.enqueue(dramatiq.Message("unknown", "theirs", (), {}, {}))
    queue.job(name="native", queue="native")(lambda: seen.append(1)).enqueue_now()
    worker = start(queues={"native", "unknown"})
    eventually(lambda: seen)
    worker.stop()
    assert "until they are declared: unknown" in caplog.text
    assert [job.attempts for job in queue.find()] == [0]


def test_a_restart_leaves_the_program_and_its_worker_running(start, queue, caplog):
    seen = []
    note, worker = noting(seen), start()
    note.send()
    worker.join()
    queue.restart_workers()
    eventually(lambda: "restart the program" in caplog.text)
    note.send()
    worker.join()
    assert len(seen) == 2


def test_an_error_leaves_the_program_running_and_join_raises_it(start, tmp_path, monkeypatch, caplog):
    monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--wait-for-database 0")
    broker = SqlQueueBroker(Queue(f"sqlite:///{tmp_path}/no-tables.db"), middleware=[])
    broker.declare_queue("default")
    worker = start(broker)
    eventually(lambda: "the worker has stopped" in caplog.text)
    with pytest.raises(UnusableDatabase):
        worker.join()


def test_wrong_options_are_refused_at_the_start(broker, monkeypatch):
    monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--concurrency 2")
    with pytest.raises(OptionError, match="cannot have --concurrency"):
        dramatiq.Worker(broker).start()


def test_more_threads_than_a_worker_can_have_are_capped(start, caplog):
    start(worker_threads=1024)
    assert "1000 threads instead of 1024" in caplog.text


def test_stop_when_empty_needs_no_queue(start, monkeypatch):
    monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", "--stop-when-empty")
    worker = start()
    eventually(lambda: not any(thread.is_alive() for thread in worker.workers))


@pytest.mark.parametrize(("queues", "warns"), [(None, True), (["a", "b"], True), ("a", False), ({"a": 1, "b": 1}, False)])
def test_our_own_worker_says_when_queues_do_not_take_turns(start, broker, queue, caplog, queues, warns):
    start().stop()  # it leaves the hooks to the next worker
    broker.declare_queue("a")
    broker.declare_queue("b")
    work_off_in_threads(queue, queues=queues)
    assert ("are not served round-robin" in caplog.text) == warns
