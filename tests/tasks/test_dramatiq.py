"""
Dramatiq's actors and middleware behave as they did on its own worker.
"""

from __future__ import annotations

import asyncio
import threading
import time

import dramatiq
import pytest
from dramatiq.brokers.stub import StubBroker
from dramatiq.middleware import AsyncIO, CurrentMessage, GroupCallbacks, Middleware, Shutdown, SkipMessage, TimeLimit
from dramatiq.results import ResultFailure

from sqlqueue import ArgumentError, NotConfigured, Queue, current_job
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.testing import Clock, worker_dies
from tests.support.stepped import SteppedWorker
from tests.support.workers import jobs, work_off_in_threads, working

pytestmark = pytest.mark.any_database


def add(a, b):
    return a + b


@pytest.mark.every_database
def test_an_actor_is_a_job_with_its_name_and_arguments(broker, queue):
    message = dramatiq.actor(add, queue_name="math.fast", store_results=True).send(1, b=2)
    [job] = queue.find()
    assert (job.name, job.queue, queue.arguments(job.id)) == ("add", "math.fast", {"a": 1, "b": 2})
    queue.drain().assert_all_done()
    assert message.get_result() == 3


@pytest.mark.filterwarnings("ignore::ImportWarning")  # of the backends whose clients are not installed
def test_pipelines_groups_and_callbacks(broker, queue):
    from dramatiq.rate_limits.backends import StubBackend

    broker.add_middleware(GroupCallbacks(StubBackend()))
    seen = []
    plus, note = dramatiq.actor(add, store_results=True), dramatiq.actor(lambda *values: seen.append(values[-1]), actor_name="note")
    pipe = (plus.message(1, 2) | plus.message(3)).run()
    both = dramatiq.group([plus.message(1, 1), plus.message(2, 2)])
    both.add_completion_callback(note.message("all"))
    both.run()
    plus.send_with_options(args=(5, 5), on_success=note)
    queue.drain().assert_all_done()
    assert (pipe.get_result(), list(both.get_results()), seen) == (6, [2, 4], ["all", 10])


def test_async_actors(broker, queue):
    broker.add_middleware(AsyncIO())

    @dramatiq.actor(store_results=True)
    async def wait():
        await asyncio.sleep(0)
        return current_job().name

    for run in (Queue.drain, work_off_in_threads):
        message = wait.send()
        run(queue)
        assert message.get_result() == "wait"


@pytest.mark.every_database
def test_a_retry_keeps_the_id_and_the_turn_and_a_failed_retry_starts_over(broker, queue):
    broker.add_middleware(CurrentMessage())
    seen = []

    @dramatiq.actor(max_retries=6, min_backoff=60_000, max_backoff=60_000, store_results=True)
    def flaky(name):
        seen.append((name, CurrentMessage.get_current_message().options.get("retries", 0), current_job().id))
        assert name == "b"

    message = flaky.send_with_options(args=("a",), ordered_by="ann")
    flaky.send_with_options(args=("b",), ordered_by="ann")
    second, first = (job.id for job in queue.find())
    for _ in range(7):
        queue.drain()
        Clock(queue).advance(121)
    assert seen == [*(("a", retries, first) for retries in range(7)), ("b", 0, second)]
    assert 'assert name == "b"' in queue.failed.get(first).traceback
    with pytest.raises(ResultFailure):
        message.get_result()

    queue.failed.retry(id=first)
    assert queue.drain().counts == {"retrying": 1}
    assert seen[-1] == ("a", 0, first)


def test_without_its_middleware_an_actor_is_not_retried(queue):
    dramatiq.actor(lambda: 1 / 0, actor_name="divide", broker=SqlQueueBroker(queue, middleware=[])).send()
    assert queue.drain().counts == {"failed": 1}


def test_a_message_is_repeated_after_the_death_of_its_worker(broker, queue):
    plus = dramatiq.actor(add, store_results=True)
    pipe = (plus.message(1, 2) | plus.message(3)).run()
    with worker_dies(queue, at="before_run"):
        queue.drain()
    Clock(queue).advance(120)
    queue.drain().assert_all_done()
    assert pipe.get_result() == 6


def test_a_next_link_that_cannot_be_sent_fails_the_job(broker, queue):
    odd = dramatiq.actor(lambda *values: {1, 2}, actor_name="odd")
    (odd.message() | odd.message()).run()
    assert queue.drain().counts == {"failed": 1}
    assert queue.failed.list()[0].error_class == "TypeError"


def test_delays_and_priorities(broker, queue):
    ran = []
    urgent, usual = (
        dramatiq.actor(lambda value: ran.append(value), actor_name=f"note{priority}", priority=priority) for priority in (-1, 500)
    )
    urgent.send_with_options(args=("delayed",), delay=60_000)
    usual.send("usual")
    urgent.send("urgent")
    usual.send_with_options(args=("raised",), broker_priority=9)
    queue.drain()
    Clock(queue).advance(61)
    queue.drain()
    assert ran == ["raised", "urgent", "usual", "delayed"]


def test_a_route_wins_over_the_actors_queue_and_not_over_a_messages(broker, queue, observer):
    queue.route("add", queue="heavy")
    message = dramatiq.actor(add, store_results=True).send(1, 2)
    broker.enqueue(message.copy(queue_name="other", message_id="other"))
    assert [row["queue"] for row in jobs(observer, queue)] == ["heavy", "other"]
    queue.drain()
    assert message.get_result() == 3


@pytest.mark.parametrize("ending", ["expiry", "cancel", "flush"])
def test_an_ending_without_a_run_reaches_the_result_backend(broker, queue, ending):
    message = dramatiq.actor(add, store_results=True, max_age=60_000).send(1, 2)
    {"expiry": lambda: Clock(queue).advance(61), "cancel": lambda: queue.cancel(queue.find()[0].id), "flush": broker.flush_all}[ending]()
    queue.drain()
    with pytest.raises(ResultFailure):
        message.get_result()


def test_a_failed_retry_starts_the_age_over(broker, queue):
    ran = []
    dramatiq.actor(lambda value: ran.append(value), actor_name="note", max_age=1500).send("ran")
    time.sleep(1.6)  # Dramatiq reads this host's clock
    queue.drain()
    queue.failed.retry(name="note")
    queue.drain().assert_all_done()
    assert ran == ["ran"]


def test_middleware_can_skip_or_fail_a_message(broker, queue):
    class Picky(Middleware):
        def before_process_message(self, broker, message):
            if message.args[0] == "skip":
                raise SkipMessage("not now")
            message.fail()

    broker.add_middleware(Picky())
    for how in ("skip", "fail"):
        broker.enqueue(dramatiq.Message("default", "never", (how,), {}, {}))
    dramatiq.actor(lambda how: 1 / 0, actor_name="never")
    assert [run.status for run in queue.drain()] == ["done", "failed"]


def test_a_time_limit_interrupts_an_actor(queue):
    broker = SqlQueueBroker(queue, middleware=[TimeLimit(interval=10)])

    @dramatiq.actor(broker=broker, time_limit=20)
    def endless():
        while True:
            time.sleep(0.005)

    endless.send()
    work_off_in_threads(queue)
    assert queue.failed.list()[0].error_class.endswith("TimeLimitExceeded")


def test_middleware_hears_of_a_workers_life(broker, queue):
    heard = []
    hooks = ["after_process_boot", "before_worker_boot", "after_worker_boot", "after_worker_thread_boot", "before_process_message"]
    hooks += ["after_ack", "before_worker_shutdown", "before_worker_thread_shutdown", "after_worker_shutdown"]
    listener = type("Listener", (Middleware,), {hook: lambda *args, hook=hook: heard.append(hook) for hook in hooks})
    broker.add_middleware(listener())
    dramatiq.actor(add, store_results=True).send(1, 2)
    work_off_in_threads(queue, concurrency=1)
    assert heard == hooks


def test_an_actor_is_notified_of_the_shutdown(broker, queue):
    began = threading.Event()

    @dramatiq.actor(notify_shutdown=True, store_results=True)
    def endless():
        try:
            began.set()
            while True:
                time.sleep(0.005)
        except Shutdown:
            return "notified"

    message = endless.send()
    with working(queue):
        assert began.wait(60)
    assert message.get_result() == "notified"


def test_join_waits_for_the_workers(broker, queue):
    dramatiq.actor(add, store_results=True).send(1, 2)
    with pytest.raises(dramatiq.QueueJoinTimeout):
        broker.join("default", timeout=10)
    with working(queue):
        broker.join("default")


def test_pickle_and_consumers_are_refused(broker, queue, monkeypatch):
    with pytest.raises(NotConfigured, match="dramatiq MODULE"):
        broker.consume("default")
    monkeypatch.setattr(dramatiq.message, "global_encoder", dramatiq.PickleEncoder())
    with pytest.raises(ArgumentError, match="use JSON instead of PickleEncoder"):
        dramatiq.actor(add).send(1, 2)
    assert queue.find() == []


def test_messages_are_taken_over_from_the_old_broker(broker, queue):
    ran, old = [], StubBroker()
    note = dramatiq.actor(lambda value: ran.append(value), actor_name="note")
    old.declare_queue("default")
    old.enqueue(note.message("later"), delay=60_000)
    old.enqueue(note.message("now"))
    assert broker.take_over(old, idle=0.2) == 2
    old.join("default", timeout=1000)
    queue.drain()
    assert ran == ["now"]
    Clock(queue).advance(61)
    queue.drain()
    assert ran == ["now", "later"]


def test_retries_without_a_delay_do_not_wait_for_each_other(broker, queue):
    worker, times = SteppedWorker(queue), []

    @dramatiq.actor(max_retries=10, max_backoff=0)
    def flaky():
        times.append(worker.now)
        raise ValueError

    flaky.send()
    worker.run_until(lambda: len(times) == 11)
    assert times[-1] - times[0] < 0.05  # by the worker's clock. Paced settlements would take 0.2 s
