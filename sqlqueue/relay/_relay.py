"""
A relay: the chunked job whose items are messages.
"""

import inspect
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from sqlqueue._model.deliveries.backoff import delay_after
from sqlqueue._model.jobs.chunked import ChunkedJob, ItemOutcomes
from sqlqueue._model.jobs.job import BoundJob, Pushed, PushTarget
from sqlqueue._model.jobs.messages import BoundMessage
from sqlqueue._model.jobs.options import HandlerOptions, PushOptions, check_integer
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.runs.context import JobContext, run_of
from sqlqueue._model.session_types import AnyAsyncSession, AnySession
from sqlqueue.errors import ArgumentError, OptionError, RegistrationError

from ._destination import Destination, Message
from ._envelopes import TOMBSTONE, Envelope, payload_of
from ._sender import Sender

__all__ = ["Destination", "Relay", "add_relay"]

RESERVED_HEADERS = frozenset(("id", "key"))
MAX_CONNECTIONS = 100


class Relay(ChunkedJob):
    """
    Pushes messages for a broker. `Queue.relay` makes one.

    Each message is a job, so `options(delay=…, unique=…)`, `push_many`, schedules, chains and batches work as usual.
    """

    uses_middleware: bool = False

    def __init__(
        self, pusher: PushTarget, sender: Sender, name: str, row: PushOptions, code: HandlerOptions, *, size: int
    ) -> None:
        def publish(context: JobContext, envelopes: list[Envelope]) -> ItemOutcomes:
            if (run := run_of(context)) is None:
                raise TypeError("a relay cannot be called: use push(session, topic, body)")
            for job in run.members:
                job.note(wait_reason="broker outage")  # recorded only if it is released
            pairs = zip(envelopes, run.members, strict=True)
            return sender.send({envelope.to_message(job.delivery): job for envelope, job in pairs})

        super().__init__(pusher, publish, name, row, code, size=size)
        self._sender = sender

    def __repr__(self) -> str:
        return f"<Relay {self.name}>"

    def bind(
        self, /, topic: str, body: object, *, key: str | None = None, headers: Mapping[str, str] | None = None
    ) -> BoundJob:
        """
        A message for `Queue.push_many`, a schedule or a workflow.

        It takes the arguments of `push`, and gets a new id at each push.
        """
        payload = payload_of(topic, body, key, self._pusher.size_guard())
        options = self._push_options()
        if body is TOMBSTONE and not self._sender.supports_tombstones:
            raise ArgumentError(f"body: the destination of {self.name} does not support tombstones")
        if options.ordered_by is not None:
            raise OptionError("ordered_by: messages are ordered by their key, as in push(session, topic, body, key=…)")
        if headers is not None:
            merged = {**(options.headers or {}), **headers} if isinstance(headers, Mapping) else headers
            options = replace(options, headers=PushOptions.of({"headers": merged}).headers)
        reserved = RESERVED_HEADERS & options.headers.keys() if options.headers else None
        if reserved:
            raise OptionError(f"headers: the name {min(reserved)} is reserved for the message's own {min(reserved)}")
        if key is not None:
            options = replace(options, ordered_by=f"relay:{self.name}/" + key)
        return BoundMessage(self.name, payload, options, self._pusher)

    def push(
        self,
        session: AnySession,
        /,
        topic: str,
        body: object,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Pushed:
        """
        Write a message in the transaction of `session`. This does not connect to the broker.

        Args:
            topic: RabbitMQ's routing key, Kafka's topic, or the name of the Redis stream or SQS queue.
            body: bytes are sent as they are. JSON values, dataclasses and pydantic models are sent as JSON. `TOMBSTONE`
                deletes the key from a compacted Kafka topic.
            key: messages of one key first arrive in the order of their pushes.
            headers: strings by name, except `id` and `key`. `content-type` replaces the default content type.

        Raises:
            ArgumentError: the topic, body or key cannot be sent. Nothing was written.
            OptionError: the headers are not valid.
            NotTransactional: this connection would not commit the message together with your work.
        """
        return super().push(session, topic, body, key=key, headers=headers)

    async def push_async(
        self,
        session: AnyAsyncSession,
        /,
        topic: str,
        body: object,
        *,
        key: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Pushed:
        """
        `push` for an AsyncSession or AsyncConnection.
        """
        return await super().push_async(session, topic, body, key=key, headers=headers)

    def enqueue(
        self, /, topic: str, body: object, *, key: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Pushed:
        """
        `push` in the current session. See `Job.enqueue`.
        """
        return super().enqueue(topic, body, key=key, headers=headers)

    async def enqueue_async(
        self, /, topic: str, body: object, *, key: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Pushed:
        """
        `enqueue` where the current session is an AsyncSession or AsyncConnection.
        """
        return await super().enqueue_async(topic, body, key=key, headers=headers)

    def enqueue_now(
        self, /, topic: str, body: object, *, key: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Pushed:
        """
        `push` in a transaction of its own. See `Job.enqueue_now`.
        """
        return super().enqueue_now(topic, body, key=key, headers=headers)

    async def enqueue_now_async(
        self, /, topic: str, body: object, *, key: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Pushed:
        """
        `enqueue_now` without blocking the event loop.
        """
        return await super().enqueue_now_async(topic, body, key=key, headers=headers)

    @contextmanager
    def capture(self) -> Iterator[list[Message]]:
        """
        For tests: inside the block, messages that this process delivers go to a list instead of the broker.

        Example:
            ```python
            with events.capture() as sent:
                queue.drain()
            assert [message.topic for message in sent] == ["orders.paid"]
            ```
        """
        outer = self._sender.captured
        self._sender.captured = []
        try:
            yield self._sender.captured
        finally:
            self._sender.captured = outer


def add_relay(
    registry: Registry,
    pusher: PushTarget,
    name: str,
    destination: Destination,
    options: tuple[PushOptions, HandlerOptions],
    *,
    size: int,
    connections: int,
) -> Relay:
    """
    See `Queue.relay`.
    """
    connect = getattr(destination, "connect", None)
    if isinstance(destination, type) or not callable(connect) or inspect.iscoroutinefunction(connect):
        raise OptionError(
            "destination must be RabbitMQ(…), Kafka(…), RedisStreams(…), SQS(…) "
            "or an object with a synchronous connect() method"
        )
    if registry.knows(name):
        raise RegistrationError(f"a job or relay is named {name} already")
    check_integer(connections, "connections", most=MAX_CONNECTIONS)

    def backoff(failures: int) -> float:
        return delay_after(registry.backoff(name), failures)

    sender = Sender(name, destination, size=size, connections=connections, backoff=backoff)
    relay = Relay(pusher, sender, name, *options, size=size)
    registry.add(relay)
    registry.senders = {**registry.senders, name: sender}
    return relay
