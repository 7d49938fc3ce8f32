"""
A broker for Dramatiq: it defines and calls its actors, and sqlqueue stores and runs them.

It needs the extra `dramatiq`.
"""

import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any, Never, NoReturn

from dramatiq.broker import Broker
from dramatiq.common import current_millis, dq_name, q_name
from dramatiq.middleware import AgeLimit, Middleware
from dramatiq.results import Results

import dramatiq
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.logs import log
from sqlqueue._queue import Queue
from sqlqueue._tasks.bridge import SEND_OPTIONS, Bridge, clamped, each_shard
from sqlqueue._tasks.runs import TaskRun, current_task
from sqlqueue.errors import NotConfigured

from ._differences import refuse_options
from ._hooks import DramatiqHooks
from ._library import DramatiqLibrary
from ._messages import encode_fields
lazy from ._embedding import Takeover

__all__ = ["SqlQueueBroker"]

NO_CONSUMER = "only a worker can take messages from sqlqueue: run «dramatiq MODULE», or queue.drain() in a test"
LINK_OPTIONS = ("pipe_target", "on_success", "on_failure", "group_completion_uuid")


class SqlQueueBroker(Broker):
    """
    Stores Dramatiq's messages as jobs of a queue, which the command `dramatiq` or any of its workers runs.

    A send commits by itself, unless it is made inside `queue.joining(session)`.

    Args:
        middleware: as for Dramatiq's brokers. The default is Dramatiq's default middleware.
        default_shard: for a queue with shards, the shard for sends that name none, outside of `joining` and of jobs.

    Raises:
        OptionError: an option of another broker. The message names what replaces it.

    Example:
        `dramatiq.set_broker(SqlQueueBroker(queue))`
    """

    def __init__(
        self,
        queue: Queue,
        *,
        middleware: list[Middleware] | None = None,
        default_shard: str | None = None,
        **options: Never,
    ) -> None:
        refuse_options(queue, options)
        self._library = DramatiqLibrary(self, self._prepare_write)
        self._bridge = Bridge(queue, self._library, self._library.tell, default_shard)
        self._takeovers: dict[dramatiq.Worker, Takeover] = {}
        super().__init__(middleware=middleware)

    def add_middleware(
        self, middleware: Middleware, *, before: type[Middleware] | None = None, after: type[Middleware] | None = None
    ) -> None:
        if type(middleware).__module__ != "dramatiq.worker":  # the worker's own only starts consumer threads
            super().add_middleware(middleware, before=before, after=after)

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
        run = partial(self._library.run, actor.actor_name)
        job = self._bridge.task(actor.actor_name, actor.fn, run, options)
        job.hooks = DramatiqHooks(actor)
        self._bridge.register([job])

    def enqueue(self, message: dramatiq.Message[Any], *, delay: int | None = None) -> dramatiq.Message[Any]:
        run = current_task()
        try:
            if delay is not None:
                message = message.copy(options={"eta": current_millis() + delay})
            self.emit_before("enqueue", message, delay)
            write = self._prepare_write(message, run if run is not None and run.id == message.message_id else None)
            write()
        except Exception as error:
            if run is not None and run.has_returned:  # Dramatiq only logs what its middleware raises there
                run.failed_send = error
            raise
        self.emit_after("enqueue", message, delay)
        return message

    def _prepare_write(self, message: dramatiq.Message[Any], retrying: TaskRun | None = None) -> Callable[[], None]:
        fields = encode_fields(message.asdict())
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
        if retrying is not None and queue == retrying.named_queue:
            # The job stays where it is. Its message keeps the name, which is part of the key of its result.
            given["queue"] = retrying.delivery.queue
        elif actor is not None and queue != actor.queue_name:
            given["queue"] = queue
        if max_age := self._max_age(message):
            given["deadline"] = datetime.fromtimestamp((message.message_timestamp + max_age) / 1000, UTC)
        has_links = any(options.get(name) for name in LINK_OPTIONS)
        is_awaited = any(isinstance(layer, Results) for layer in self.middleware)
        entry = {"id": message.message_id, "links": has_links, "awaited": is_awaited}
        task = StoredTask(fields.pop("args"), fields.pop("kwargs"), {"fields": fields, "max_age": max_age}, entry)
        if retrying is None:
            return partial(self._bridge.send, self._bridge.bind(message.actor_name, task, given, {"queue": queue}))
        return partial(self._bridge.resend, retrying, message.actor_name, task, given, {"queue": queue})

    def _max_age(self, message: dramatiq.Message[Any]) -> Any:
        limit = next((layer for layer in self.middleware if isinstance(layer, AgeLimit)), None)
        actor_options = self.actors[message.actor_name].options if message.actor_name in self.actors else {}
        return limit and (message.options.get("max_age") or actor_options.get("max_age", limit.max_age))

    def emit_before(self, signal: str, *args: Any, **kwargs: Any) -> None:
        if signal == "worker_shutdown" and args[0] in self._takeovers:
            self._takeovers[args[0]].stop_claiming()  # first, or an actor could start after the notification
        super().emit_before(signal, *args, **kwargs)
        if signal == "worker_boot" and args[0] is not self._library.stand_in:
            self._take_over_worker(args[0])

    def emit_after(self, signal: str, *args: Any, **kwargs: Any) -> None:
        if signal == "process_boot":
            self._library.has_booted = True
        elif signal == "process_message":
            run = current_task()
            if run is not None:
                run.has_returned = True
        elif signal == "worker_boot" and args[0] in self._takeovers:
            self._takeovers[args[0]].replace_threads()
        super().emit_after(signal, *args, **kwargs)
        if signal == "worker_boot" and args[0] in self._takeovers:
            self._takeovers[args[0]].start()
        elif signal == "worker_shutdown" and args[0] in self._takeovers:
            self._takeovers.pop(args[0]).close()

    def _take_over_worker(self, worker: dramatiq.Worker) -> None:
        from ._embedding import Takeover  # a process that only sends needs no worker

        try:
            self._takeovers[worker] = Takeover(worker, self._bridge.queue, self._library)
        except BaseException:
            # Middleware has started threads by now, and that of AsyncIO would keep the process alive.
            worker.stop()
            raise

    def consume(self, queue_name: str, prefetch: int = 1, timeout: int = 30000) -> NoReturn:
        raise NotConfigured(NO_CONSUMER)

    def flush(self, queue_name: str) -> None:
        """
        Delete a queue's messages with `Queue.clear`. Failed messages stay.
        """
        for shard in each_shard(self._bridge.queue):
            shard.clear(q_name(queue_name))

    def flush_all(self) -> None:
        for name in list(self.queues):
            self.flush(name)

    def join(self, queue_name: str, *, timeout: int | None = None) -> None:
        """
        Wait until workers have emptied a queue, for at most `timeout` milliseconds.
        """
        until = time.monotonic() + (timeout / 1000 if timeout else 10**9)
        for shard in each_shard(self._bridge.queue):
            if not shard.wait_empty(max(until - time.monotonic(), 0), q_name(queue_name)):
                raise dramatiq.QueueJoinTimeout(queue_name)  # type: ignore[no-untyped-call]

    def take_over(self, old: Broker, *, idle: float = 5.0) -> int:
        """
        Move the messages of all declared queues here from the old broker, delayed ones too. Stop its workers first.

        Each is committed before it is acknowledged, so an interruption can repeat one and loses none. What is left
        is logged as warnings. The command `sqlqueue take-over` can also move what a killed worker has held on Redis.

        Args:
            idle: seconds without a message after which a queue counts as empty. Redis and RabbitMQ need no wait.

        Returns:
            How many were moved.
        """
        from ._moving import Application, take_over

        return take_over(Application(self, self._prepare_write), old, idle)
