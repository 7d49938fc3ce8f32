"""
A broker for Dramatiq: it defines and calls its actors, and sqlqueue stores and runs them.

It needs the extra `dramatiq`.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn

from dramatiq.broker import Broker, MessageProxy
from dramatiq.common import current_millis, dq_name, q_name
from dramatiq.middleware import AgeLimit, Middleware
from dramatiq.results import Results

import dramatiq

from ._arguments.task_payloads import StoredTask
from ._jobs.failure import Reason
from ._jobs.outcomes import Fail
from ._jobs.tasks import Process
from ._queue import Queue
from ._tasks.bridge import SEND_OPTIONS, Bridge, clamped
from ._tasks.runs import Shared, TaskRun, current_task
from ._tasks.text import not_json, parse, unparse
from ._telemetry.logs import log
from .errors import NotConfigured

__all__ = ["SqlQueueBroker"]

# Releases before 2.0 have only the private name.
WorkerThread: Any = getattr(dramatiq.worker, "WorkerThread", None) or vars(dramatiq.worker)["_WorkerThread"]
RETRY_OPTIONS = ("retries", "traceback", "requeue_timestamp")
NO_WORKER = (
    "Dramatiq's own worker cannot take messages from sqlqueue: "
    "run «sqlqueue work --app MODULE:QUEUE», or queue.drain() in a test"
)
LINK_OPTIONS = ("pipe_target", "on_success", "on_failure", "group_completion_uuid")


class SqlQueueBroker(Broker):
    """
    Stores Dramatiq's messages as jobs of a queue, whose workers run them.

    A send commits by itself, unless it is made inside `queue.joining(session)`.

    Args:
        middleware: as for Dramatiq's brokers. The default is Dramatiq's default middleware.
        default_shard: for a queue with shards, the shard for sends that name none, outside of `joining` and of jobs.

    Example:
        `dramatiq.set_broker(SqlQueueBroker(queue))`
    """

    def __init__(
        self, queue: Queue, *, middleware: list[Middleware] | None = None, default_shard: str | None = None
    ) -> None:
        self._worker = _Worker(self)
        self._bridge = Bridge(queue, self._worker, self._worker.tell, default_shard)
        super().__init__(middleware=middleware)

    def declare_queue(self, queue_name: str) -> None:
        if queue_name not in self.queues:
            self.emit_before("declare_queue", queue_name)
            self.queues[queue_name] = None
            self.emit_after("declare_queue", queue_name)
            self.delay_queues.add(dq_name(queue_name))
            self.emit_after("declare_delay_queue", dq_name(queue_name))

    def declare_actor(self, actor: dramatiq.Actor[..., Any]) -> None:
        super().declare_actor(actor)
        options = {"queue": actor.queue_name, "priority": clamped(-actor.priority)}
        run = partial(self._worker.run, actor.actor_name)
        self._bridge.register([self._bridge.task(actor.actor_name, actor.fn, run, options)])

    def enqueue(self, message: dramatiq.Message[Any], *, delay: int | None = None) -> dramatiq.Message[Any]:
        run = current_task()
        try:
            if delay is not None:
                message = message.copy(options={"eta": current_millis() + delay})
            self.emit_before("enqueue", message, delay)
            self._write(message, run if run is not None and run.id == message.message_id else None)
        except Exception as error:
            if run is not None and run.has_returned:  # Dramatiq only logs what its middleware raises there
                run.failed_send = error
            raise
        self.emit_after("enqueue", message, delay)
        return message

    def _write(self, message: dramatiq.Message[Any], retrying: TaskRun | None) -> None:
        fields = parse(_checked_encoder().encode(message.asdict()), type(dramatiq.get_encoder()).__name__)
        options = message.options
        actor = self.actors.get(message.actor_name)
        queue = q_name(message.queue_name)
        fields["queue_name"] = queue
        # An option that a Dramatiq middleware declares belongs to that middleware.
        given = {name: options.get(name) for name in SEND_OPTIONS if name not in self.actor_options}
        eta = fields["options"].pop("eta", None)
        if isinstance(eta, int | float):
            given["delay"] = max(eta - current_millis(), 0) / 1000
        elif eta is not None:
            log.warning(
                "Invalid eta value for message %r: it is not a number, so the message is due now", message.message_id
            )
        if (priority := options.get("broker_priority")) is not None:  # RabbitMQ's, where higher runs first
            given["priority"] = clamped(priority)
        if actor is not None and queue != actor.queue_name:
            given["queue"] = queue
        if max_age := self._max_age(message):
            given["deadline"] = datetime.fromtimestamp((message.message_timestamp + max_age) / 1000, UTC)
        has_links = any(options.get(name) for name in LINK_OPTIONS)
        is_awaited = any(isinstance(layer, Results) for layer in self.middleware)
        entry = {"id": message.message_id, "links": has_links, "awaited": is_awaited}
        task = StoredTask(fields.pop("args"), fields.pop("kwargs"), {"fields": fields, "max_age": max_age}, entry)
        if retrying is None:
            self._bridge.send(self._bridge.bind(message.actor_name, task, given, {"queue": queue}))
        else:
            self._bridge.resend(retrying, message.actor_name, task, given, {"queue": queue})

    def _max_age(self, message: dramatiq.Message[Any]) -> Any:
        limit = next((layer for layer in self.middleware if isinstance(layer, AgeLimit)), None)
        actor_options = self.actors[message.actor_name].options if message.actor_name in self.actors else {}
        return limit and (message.options.get("max_age") or actor_options.get("max_age", limit.max_age))

    def emit_before(self, signal: str, *args: Any, **kwargs: Any) -> None:
        if signal == "worker_boot" and args[0] is not self._worker.stand_in:
            raise NotConfigured(NO_WORKER)
        super().emit_before(signal, *args, **kwargs)

    def emit_after(self, signal: str, *args: Any, **kwargs: Any) -> None:
        if signal == "process_boot":
            self._worker.has_booted = True
        elif signal == "process_message":
            run = current_task()
            if run is not None:
                run.has_returned = True
        super().emit_after(signal, *args, **kwargs)

    def consume(self, queue_name: str, prefetch: int = 1, timeout: int = 30000) -> NoReturn:
        raise NotConfigured(NO_WORKER)

    def flush(self, queue_name: str) -> None:
        """
        Delete a queue's messages with `Queue.clear`. Failed messages stay.
        """
        for shard in self._bridge.each_shard():
            shard.clear(q_name(queue_name))

    def flush_all(self) -> None:
        for name in list(self.queues):
            self.flush(name)

    def join(self, queue_name: str, *, timeout: int | None = None) -> None:
        """
        Wait until workers have emptied a queue, for at most `timeout` milliseconds.
        """
        until = time.monotonic() + (timeout / 1000 if timeout else 10**9)
        for shard in self._bridge.each_shard():
            if not shard.wait_empty(max(until - time.monotonic(), 0), q_name(queue_name)):
                raise dramatiq.QueueJoinTimeout(queue_name)  # type: ignore[no-untyped-call]

    def take_over(self, old: Broker, *, idle: float = 5.0) -> int:
        """
        Move the messages of all declared queues here from the old broker, delayed ones too. Stop its workers first.

        Each is committed before it is acknowledged, so an interruption can repeat one and loses none.

        Args:
            idle: seconds without a message after which a queue counts as empty.

        Returns:
            How many were moved.
        """
        moved = 0
        for name in sorted(self.queues):
            old.declare_queue(name)
            for source in (name, dq_name(name)):
                with closing(old.consume(source, prefetch=100, timeout=100)) as consumer:
                    until = time.monotonic() + idle
                    while time.monotonic() < until:
                        if (message := next(consumer)) is not None:
                            self._write(message.copy(), None)
                            consumer.ack(message)
                            moved += 1
                            until = time.monotonic() + idle
        return moved


def _checked_encoder() -> dramatiq.Encoder:
    encoder = dramatiq.get_encoder()
    if isinstance(encoder, dramatiq.PickleEncoder):
        raise not_json("PickleEncoder")
    return encoder


class _Worker:
    """
    Does what Dramatiq's worker does around `WorkerThread.process_message`.
    """

    name = "dramatiq"

    def __init__(self, broker: Broker) -> None:
        self.has_booted = False
        self.stand_in: dramatiq.Worker | None = None
        """What middleware gets as the worker. It is never started."""
        self._broker = broker
        self._is_shutting_down = False
        self._serving = Shared()
        self._claiming = Shared()

    def load(self) -> None:
        return  # an actor is registered when it is declared

    def default_concurrency(self) -> None:
        return

    def describe(self) -> None:
        return

    def before_fork(self, process: Process, /) -> AbstractContextManager[None]:
        return nullcontext()  # each child boots by itself, because middleware starts threads

    @contextmanager
    def serving(self, process: Process, /) -> Iterator[None]:
        slot = nullcontext() if process.kind == "worker" else self.slot()  # a worker's threads open their own
        with self._serving.using(partial(self._booted, process)), slot:
            yield

    @contextmanager
    def _booted(self, process: Process) -> Iterator[None]:
        broker = self._broker
        if not self.has_booted:
            broker.emit_after("process_boot")
        for layer in broker.middleware:
            if process.kind == "worker" and layer.forks:
                warning = "the processes that %s forks are not started: run them yourself, or see --metrics-port"
                log.warning(warning, type(layer).__name__)
        worker = dramatiq.Worker(broker, queues=set(process.queues) or None, worker_threads=process.concurrency)
        self.stand_in = worker
        self._is_shutting_down = False
        broker.emit_before("worker_boot", worker)
        broker.emit_after("worker_boot", worker)
        try:
            yield
        finally:
            self._begin_shutdown()
            broker.emit_after("worker_shutdown", worker)

    def claiming(self) -> AbstractContextManager[None]:
        return self._claiming.using(lambda: closing(SimpleNamespace(close=self._begin_shutdown)))

    def _begin_shutdown(self) -> None:
        if not self._is_shutting_down:
            self._is_shutting_down = True
            self._broker.emit_before("worker_shutdown", self.stand_in)

    @contextmanager
    def slot(self) -> Iterator[None]:
        thread = self._thread({})
        self._broker.emit_after("worker_thread_boot", thread)
        try:
            yield
        finally:
            self._broker.emit_before("worker_thread_shutdown", thread)

    def _thread(self, consumers: dict[str, Any]) -> Any:
        work_queue = SimpleNamespace(task_done=lambda: None)
        return WorkerThread(broker=self._broker, consumers=consumers, work_queue=work_queue, worker_timeout=0)

    def run(self, actor: str, task: StoredTask) -> None:
        run = TaskRun(task)
        message = MessageProxy(self._message(run, actor, task))
        run.id = message.message_id
        errors: list[BaseException | None] = []

        def settle(message: MessageProxy) -> None:
            errors.append(message._exception)  # noqa: SLF001  # Dramatiq's own middleware and brokers read it
            if run.failed_send is not None and not message.failed:
                message.stuff_exception(run.failed_send)
                message.fail()
            self._acknowledge(message)

        self._thread({message.queue_name: SimpleNamespace(post_process_message=settle)}).process_message(message)
        # Without the middleware Retries, Dramatiq drops a message whose actor has raised.
        error = run.failed_send or errors[0]
        if not error:
            error = Fail("a middleware has failed the message") if message.failed else None
        try:
            run.end(error, is_failure=error is not None)
        finally:  # the traceback leads to this frame. In a cycle, the error would wait for the garbage collector
            error = errors[0] = run.resent = run.failed_send = None

    def tell(self, task: StoredTask) -> None:
        """
        Skip and reject a message that has ended without Dramatiq, as it does with one that is too old.
        """
        ending = task.entry["ending"]
        message = MessageProxy(self._message(TaskRun(task), ending["name"], task))
        is_too_old = ending["reason"] == Reason.DEADLINE_EXCEEDED
        text = "Message age limit exceeded" if is_too_old else ending.get("error") or f"its job was {ending['reason']}"
        message.fail()
        try:
            self._broker.get_actor(message.actor_name)
        except dramatiq.ActorNotFound as error:  # only rejected: middleware expects that a skipped message has an actor
            message.stuff_exception(error)
        else:
            message.stuff_exception(dramatiq.middleware.SkipMessage(text))
            self._broker.emit_after("skip_message", message)
        self._acknowledge(message)

    def _acknowledge(self, message: MessageProxy) -> None:
        signal = "nack" if message.failed else "ack"
        self._broker.emit_before(signal, message)
        self._broker.emit_after(signal, message)

    def _message(self, run: TaskRun, actor: str, task: StoredTask) -> dramatiq.Message[Any]:
        if task.message is None:
            return dramatiq.Message(run.delivery.queue, actor, tuple(task.args), task.kwargs, {}, run.made_up_id())
        fields = task.message["fields"] | {"args": task.args, "kwargs": task.kwargs}
        message: dramatiq.Message[Any] = dramatiq.Message(**_checked_encoder().decode(unparse(fields).encode()))
        deadline = run.delivery.deadline
        if task.message["max_age"] and deadline is not None:  # a retry from the failed table moves the deadline
            message = replace(message, message_timestamp=round(deadline.timestamp() * 1000 - task.message["max_age"]))
        if run.has_started_over:
            for name in RETRY_OPTIONS:
                message.options.pop(name, None)
        return message
