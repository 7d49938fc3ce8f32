"""
RabbitMQ through py-amqp: publish a whole chunk on one channel, then wait for its confirms.
"""

import io
import math
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from itertools import takewhile
from typing import Any
from urllib.parse import unquote

from sqlqueue._model.text.url_objects import URLText, unwrap_url
from sqlqueue._model.text.wording import duration_text
from sqlqueue.errors import OptionError

from ._amqp_frames import MAX_NAME_BYTES, TooLarge, publish_frames
from ._bisecting import send_bisecting
from ._clients import TOPIC_WAIT, check_timeout, import_client, split_url, unanswered
from ._destination import Message, Publisher, Receipts
from ._pool import Blocked
from ._topics import Topics

__all__ = ["RabbitMQ"]

HEARTBEAT_SECONDS = 60  # without heartbeats, RabbitMQ never notices that a blocked connection is gone
MAX_IDLE_SECONDS = 30.0  # nothing sends heartbeats between chunks, and load balancers drop silent connections
CAUTIOUS_SECONDS = 300.0
CLOSE_TIMEOUT = 0.25
WRITE_BYTES = 256 * 1024
HEARTBEAT_FRAME = 8


class RabbitMQ:
    """
    Publishes persistent messages with the topic as routing key.

    It declares no exchange and no queue. Workers need the extra `rabbitmq`.

    Args:
        url: `amqp://user:password@host:port/vhost`, or `amqps://…` for TLS with a verified certificate and host name.
        exchange: an existing exchange. The default exchange routes to the queue that is named like the topic.
        mandatory: False lets RabbitMQ drop a message that no queue is bound for. By default it waits for one.
        topic_wait: how long messages wait for a missing queue or a forbidden topic before they move to the failed
            table.
        timeout: how long to wait for a silent broker.
        ssl: py-amqp's TLS options, such as `ca_certs`, `certfile` and `keyfile`.
    """

    def __init__(
        self,
        url: URLText,
        *,
        exchange: str = "",
        mandatory: bool = True,
        topic_wait: float | timedelta = TOPIC_WAIT,
        timeout: float | timedelta = 10,
        ssl: Mapping[str, Any] | None = None,
    ) -> None:
        parts = split_url(unwrap_url(url), "amqp", "amqps")
        uses_tls = parts.scheme == "amqps"
        host = parts.hostname or "localhost"
        if parts.query:
            raise OptionError("url must have no query: use the arguments timeout and ssl")
        if ssl is not None and not (uses_tls and isinstance(ssl, Mapping)):
            raise OptionError("ssl must be a dict, and needs a URL that begins with amqps://")
        if not isinstance(exchange, str) or len(exchange.encode()) > MAX_NAME_BYTES:
            raise OptionError(f"exchange must be a string of at most {MAX_NAME_BYTES} bytes")
        self._route = _Route(exchange, bool(mandatory), Topics(topic_wait))
        self._timeout = check_timeout(timeout)
        address = f"[{host}]" if ":" in host else host
        port = parts.port or (5671 if uses_tls else 5672)
        self._options = {
            "host": f"{address}:{port}",
            "userid": unquote(parts.username or "guest"),
            "password": "guest" if parts.password is None else unquote(parts.password),
            "login_method": None if parts.password is None else "PLAIN",  # py-amqp would prefer the client certificate
            "virtual_host": unquote(parts.path[1:]) or "/",
            "ssl": uses_tls and _tls_options(host, ssl or {}),
        }

    def __repr__(self) -> str:
        return f"<RabbitMQ {self._options['host']}>"

    def connect(self) -> Publisher:
        self._route.topics.restart_waits()
        return _Publisher(self._options, self._route, self._timeout)


def _tls_options(host: str, ssl: Mapping[str, Any]) -> dict[str, Any]:
    """
    The user's TLS options, with safe defaults.

    By default py-amqp accepts any host's certificate, and with a `context` its handshake has no timeout.
    """
    options = {"server_hostname": host, "do_handshake_on_connect": False, **ssl}
    if context := ssl.get("context"):
        if not isinstance(context, Mapping):
            raise OptionError("ssl: context must be a dict of arguments for ssl.create_default_context")
        options["context"] = {"check_hostname": True, **context}
    return options


@dataclass(slots=True)
class _Route:
    """
    The settings and state that all connections of one `RabbitMQ` share.
    """

    exchange: str
    mandatory: bool
    topics: Topics
    nacked_at: float = -math.inf


class _Publisher:
    def __init__(self, options: Mapping[str, Any], route: _Route, timeout: float) -> None:
        self._amqp = import_client("amqp", "rabbitmq")
        self._options = options
        self._route = route
        self._timeout = timeout
        self._open()

    def _open(self) -> None:
        # py-amqp's default drops a connection after one second of flow control.
        tcp = {socket.TCP_USER_TIMEOUT: int(self._timeout * 1000)} if hasattr(socket, "TCP_USER_TIMEOUT") else {}
        self._connection = self._amqp.Connection(
            **self._options,
            connect_timeout=self._timeout,
            heartbeat=HEARTBEAT_SECONDS,
            frame_handler=self._frame_handler,
            socket_settings=tcp,
            client_properties={"connection_name": "sqlqueue relay"},
            on_blocked=self._on_blocked,
            on_unblocked=self._on_blocked,
        )
        self._last_tag = 0
        self._active_at = time.monotonic()
        self._is_blocked = False
        try:
            self._connection.connect()
            self._connection.sock.settimeout(self._timeout)
            self._channel = self._connection.channel()
            self._channel.confirm_select()
        except BaseException:
            self._connection.collect()
            raise

    def _frame_handler(self, connection: Any, callback: object) -> Callable[[Any], Any]:
        handle = self._amqp.method_framing.frame_handler(connection, callback)

        def on_frame(frame: Any) -> Any:
            if frame[0] != HEARTBEAT_FRAME:
                self._active_at = time.monotonic()
            elif time.monotonic() - self._active_at > self._timeout:
                # While heartbeats arrive, the socket's own timeout never fires.
                raise TimeoutError
            else:
                connection.send_heartbeat()
            return handle(frame)

        return on_frame

    def _on_blocked(self, reason: str | None = None) -> None:
        self._is_blocked = reason is not None

    def close(self) -> None:
        with suppress(Exception):
            if self._connection.connected:
                self._connection.sock.settimeout(CLOSE_TIMEOUT)
                self._connection.close()
        self._connection.collect()

    def _reopen(self) -> None:
        self.close()
        self._open()

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        crashes: dict[Message, str] = {}
        try:
            self._prepare()
            # One at a time after a refusal: RabbitMQ stores the messages before the bad one, but may not confirm them.
            send_bisecting(messages, receipts, partial(self._attempt, messages, receipts, crashes), max_size=1)
        except TimeoutError:
            if self._is_blocked and self._connection.connected:
                raise Blocked("RabbitMQ blocks publishers because of a memory or disk alarm") from None
            raise TimeoutError(f"RabbitMQ was silent for {duration_text(self._timeout)}") from None
        for message, reason in crashes.items():
            following = messages[messages.index(message) :]
            if any(later.topic == message.topic and later in receipts.confirmed for later in following):
                del receipts.postponed[message], receipts.fail_after[message]
                receipts.refuse(message, reason)

    def _prepare(self) -> None:
        idle = time.monotonic() - self._active_at
        self._active_at = time.monotonic()
        if self._is_blocked:
            with suppress(self._amqp.ChannelError):
                while self._is_blocked:
                    self._connection.drain_events()
            self._reopen()  # or late answers would be taken for those of the next messages
        elif idle > min(MAX_IDLE_SECONDS, self._connection.heartbeat / 2):
            self._reopen()

    def _attempt(
        self, chunk: Sequence[Message], receipts: Receipts, crashes: dict[Message, str], messages: Sequence[Message]
    ) -> dict[Message, str]:
        """
        Publish messages once. Returns those that were refused together, with the reason.

        Args:
            crashes: collects the messages that closed the connection alone. That is their own fault if their topic
                works afterwards.
        """
        amqp = self._amqp
        topics = self._route.topics
        part = self._in_safe_order(messages)
        try:
            part = self._write(part, receipts)
            self._await_confirms(part, receipts)
        except (amqp.PreconditionFailed, amqp.AccessRefused, amqp.IrrecoverableConnectionError) as error:
            # A broker's shutdown raises none of these.
            is_crash = isinstance(error, amqp.ConnectionError)
            if is_crash:
                self._reopen()
            else:
                self._last_tag = 0  # py-amqp has reopened the channel
                self._channel.confirm_select()
            verb = "closed the connection over" if is_crash else "refused"
            reason = f"RabbitMQ {verb} the message: {error.reply_text}"
            if len(messages) > 1 or isinstance(error, amqp.PreconditionFailed):
                return {message: reason for message in part if message not in receipts}
            if is_crash:
                crashes[part[0]] = reason
                receipts.postpone(part[0], reason, fail_after=topics.wait)
            else:
                for message in unanswered(chunk, part[0].topic, receipts):
                    topics.denied(message, reason, receipts)
        finally:
            topics.accepted({message.topic for message in part if message in receipts.confirmed})
        return {}

    def _in_safe_order(self, messages: Sequence[Message]) -> Sequence[Message]:
        """
        The messages to write at once. If RabbitMQ may reject one and accept the next, the rest of its key is held back.
        """
        route = self._route
        doubtful = {message.topic for message in messages}
        if time.monotonic() - route.nacked_at > CAUTIOUS_SECONDS:
            doubtful = set(filter(route.topics.is_doubtful, doubtful)) if route.mandatory else set()
        part = []
        ended: set[str | None] = set()
        for message in messages:
            if message.key not in ended:
                part.append(message)
                if message.key is not None and message.topic in doubtful:
                    ended.add(message.key)
        return part

    def _write(self, messages: Sequence[Message], receipts: Receipts) -> list[Message]:
        """
        Write messages to the socket, and return those that were not too large.

        They go through a buffer, because every system call is followed by a wait for the GIL.
        """
        route = self._route
        channel = self._channel.channel_id
        frame_max = self._connection.frame_max
        buffer = io.BytesIO()
        written = []
        for message in messages:
            try:
                frames = publish_frames(
                    message, exchange=route.exchange, mandatory=route.mandatory, channel=channel, frame_max=frame_max
                )
                buffer.write(frames)
                written.append(message)
            except TooLarge as error:
                receipts.refuse(message, str(error))
        buffer.seek(0)
        try:
            while piece := buffer.read(WRITE_BYTES):  # the timeout applies to each write
                self._connection.transport.write(piece)
        except OSError:
            self._connection.collect()  # whatever is written next would complete the broken frame
            raise
        self._active_at = time.monotonic()
        return written

    def _await_confirms(self, messages: Sequence[Message], receipts: Receipts) -> None:
        unconfirmed = dict(enumerate(messages, self._last_tag + 1))
        self._last_tag += len(messages)
        returned: set[str] = set()

        def on_return(error: Exception, exchange: str, topic: str, content: Any) -> None:
            returned.add(content.message_id)

        def on_ack(message: Message) -> None:
            if message.id in returned:  # an unroutable message is returned first, and then confirmed like any other
                reason = "RabbitMQ cannot route the message: no queue is bound for its topic (NO_ROUTE)"
                self._route.topics.missing(message, reason, receipts)
            else:
                receipts.confirm(message)

        def on_nack(message: Message) -> None:
            self._route.nacked_at = time.monotonic()
            receipts.postpone(message, "RabbitMQ answered with a nack: a queue is full or down")

        def answer(record: Callable[[Message], None], last: int, multiple: bool) -> None:
            tags = list(takewhile(lambda tag: tag <= last, unconfirmed)) if multiple else [last]
            for tag in tags:
                if tag in unconfirmed:
                    record(unconfirmed.pop(tag))

        events = self._channel.events
        events.update(
            basic_return={on_return}, basic_ack={partial(answer, on_ack)}, basic_nack={partial(answer, on_nack)}
        )
        while unconfirmed:
            self._connection.drain_events()
        events.clear()  # or an idle connection would keep the bodies in memory
