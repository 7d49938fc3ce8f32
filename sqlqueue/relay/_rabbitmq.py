"""
RabbitMQ through py-amqp: publish a whole chunk on one channel, then wait for its confirms.
"""

from __future__ import annotations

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

from ..errors import OptionError
from ._clients import check_timeout, import_client, one_per_key, split_url
from ._destination import Message, Publisher, Receipts

__all__ = ["RabbitMQ"]

MAX_NAME_BYTES = 255
MAX_IDLE_SECONDS = 30.0  # nothing sends heartbeats between chunks, and load balancers drop silent connections
CAUTIOUS_SECONDS = 300.0
CLOSE_TIMEOUT = 0.25
WRITE_BYTES = 256 * 1024
METHOD_FRAME, PERSISTENT = 1, 2
ACCESS_REFUSED, PRECONDITION_FAILED = 403, 406


class RabbitMQ:
    """
    Publishes persistent messages with the topic as routing key. It declares no exchange and no queue. Workers need the extra `rabbitmq`.

    Args:
        url: `amqp://user:password@host:port/vhost`, or `amqps://…` for TLS with a verified certificate and host name.
        exchange: an existing exchange. The default exchange routes to the queue that is named like the topic.
        mandatory: False lets RabbitMQ drop a message that no queue is bound for. By default it moves to the failed table.
        timeout: how long to wait for a silent broker.
        ssl: py-amqp's TLS options, such as `ca_certs`, `certfile` and `keyfile`.
    """

    def __init__(
        self,
        url: str,
        *,
        exchange: str = "",
        mandatory: bool = True,
        timeout: float | timedelta = 10,
        ssl: Mapping[str, Any] | None = None,
    ) -> None:
        parts = split_url(url, "amqp", "amqps")
        uses_tls, host = parts.scheme == "amqps", parts.hostname or "localhost"
        if parts.query:
            raise OptionError("url must have no query: use the arguments timeout and ssl")
        if ssl is not None and not (uses_tls and isinstance(ssl, Mapping)):
            raise OptionError("ssl must be a dict, and needs a URL that begins with amqps://")
        if not isinstance(exchange, str) or len(exchange.encode()) > MAX_NAME_BYTES:
            raise OptionError(f"exchange must be a string of at most {MAX_NAME_BYTES} bytes")
        self._route = _Route(exchange, bool(mandatory))
        self._timeout = check_timeout(timeout)
        self._options = {
            "host": f"{f'[{host}]' if ':' in host else host}:{parts.port or (5671 if uses_tls else 5672)}",
            "userid": unquote(parts.username or "guest"),
            "password": "guest" if parts.password is None else unquote(parts.password),
            "login_method": None if parts.password is None else "PLAIN",  # py-amqp would prefer the client certificate
            "virtual_host": unquote(parts.path[1:]) or "/",
            "ssl": uses_tls and {"server_hostname": host, **(ssl or {})},  # without the name, py-amqp accepts any host's certificate
        }

    def __repr__(self) -> str:
        return f"<RabbitMQ {self._options['host']}>"

    def connect(self) -> Publisher:
        return _Publisher(self._options, self._route, self._timeout)


@dataclass(slots=True)
class _Route:
    """
    What the connections of one destination share.
    """

    exchange: str
    mandatory: bool
    nacked_at: float = -math.inf


class _Publisher:
    def __init__(self, options: Mapping[str, Any], route: _Route, timeout: float) -> None:
        self._amqp = import_client("amqp", "rabbitmq")
        self._options, self._route, self._timeout = options, route, timeout
        self._open()

    def _open(self) -> None:
        # py-amqp's default drops a connection after one second of flow control.
        tcp = {socket.TCP_USER_TIMEOUT: int(self._timeout * 1000)} if hasattr(socket, "TCP_USER_TIMEOUT") else {}
        self._connection = self._amqp.Connection(
            **self._options,
            connect_timeout=self._timeout,
            socket_settings=tcp,
            client_properties={"connection_name": "sqlqueue relay"},
            on_blocked=self._on_blocked,
            on_unblocked=self._on_blocked,
        )
        self._last_tag, self._used_at, self._is_blocked = 0, time.monotonic(), False
        try:
            self._connection.connect()
            self._connection.sock.settimeout(self._timeout)
            self._channel = self._connection.channel()
            self._channel.confirm_select()
        except BaseException:
            self._connection.collect()
            raise

    def _on_blocked(self, reason: str | None = None) -> None:
        self._is_blocked = reason is not None

    def close(self) -> None:
        with suppress(Exception):
            if self._connection.connected:
                self._connection.sock.settimeout(CLOSE_TIMEOUT)
                self._connection.close()
        self._connection.collect()

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        if time.monotonic() - self._used_at > MAX_IDLE_SECONDS:
            self.close()
            self._open()
        for message in messages:
            if any(len(name.encode()) > MAX_NAME_BYTES for name in (message.topic, message.content_type, *message.headers)):
                receipts.refuse(message, f"RabbitMQ limits topics, content types and header names to {MAX_NAME_BYTES} bytes")
        messages = [message for message in messages if message not in receipts.refused]
        # A queue at its length limit rejects one message and accepts the next.
        is_cautious = time.monotonic() - self._route.nacked_at < CAUTIOUS_SECONDS
        try:
            for part in one_per_key(messages, receipts) if is_cautious else [messages]:
                if self._try(part, receipts) is not None:
                    self._send_singly(part, receipts)
        except TimeoutError:
            why = "blocks publishers because of a memory or disk alarm" if self._is_blocked else f"was silent for {self._timeout:g} s"
            raise TimeoutError(f"RabbitMQ {why}") from None
        self._used_at = time.monotonic()

    def _send_singly(self, messages: Sequence[Message], receipts: Receipts) -> None:
        """
        RabbitMQ has closed the channel without naming the bad message, and has dropped those behind it.
        """
        for part in one_per_key(messages, receipts):
            for message in part:
                if message not in receipts and (reason := self._try([message], receipts)) is not None:
                    receipts.refuse(message, f"RabbitMQ refused the message: {reason}")

    def _try(self, messages: Sequence[Message], receipts: Receipts) -> str | None:
        """
        Returns the reason if one of the messages made RabbitMQ close the channel.
        """
        try:
            self._write(messages)
            self._await_confirms(messages, receipts)
        except self._amqp.ChannelError as error:
            reason = str(error.reply_text)
            if error.reply_code != PRECONDITION_FAILED and not (error.reply_code == ACCESS_REFUSED and "access to topic" in reason):
                raise  # a missing exchange or permission concerns every message
            self._last_tag = 0  # py-amqp has reopened the channel
            self._channel.confirm_select()
            return reason
        return None

    def _write(self, messages: Sequence[Message]) -> None:
        # basic_publish makes four system calls a message, and waits for the GIL after each. So the frames go through a buffer.
        amqp, route, buffer = self._amqp, self._route, io.BytesIO()
        write_frames = amqp.method_framing.frame_writer(self._connection, buffer)
        topics = {message.topic for message in messages}
        arguments = {topic: amqp.serialization.dumps("Bssbb", (0, route.exchange, topic, route.mandatory, False)) for topic in topics}
        for message in messages:
            headers = dict(message.headers) if message.key is None else {**message.headers, "key": message.key}
            content = amqp.Message(
                message.body,
                message_id=message.id,
                content_type=message.content_type,
                delivery_mode=PERSISTENT,
                application_headers=headers or None,
            )
            write_frames(METHOD_FRAME, self._channel.channel_id, amqp.spec.Basic.Publish, arguments[message.topic], content)
        buffer.seek(0)
        while piece := buffer.read(WRITE_BYTES):  # the timeout applies to each write
            self._connection.transport.write(piece)

    def _await_confirms(self, messages: Sequence[Message], receipts: Receipts) -> None:
        unconfirmed = dict(enumerate(messages, self._last_tag + 1))
        self._last_tag += len(messages)
        returned: set[str] = set()

        def on_return(error: Exception, exchange: str, topic: str, content: Any) -> None:
            returned.add(content.message_id)

        def on_ack(message: Message) -> None:
            if message.id in returned:  # an unroutable message is returned first, and then confirmed like any other
                receipts.refuse(message, "RabbitMQ cannot route the message: no queue is bound for its topic (NO_ROUTE)")
            else:
                receipts.confirm(message)

        def on_nack(message: Message) -> None:
            self._route.nacked_at = time.monotonic()
            receipts.postpone(message, "RabbitMQ answered with a nack: a queue is full or down")

        def answer(record: Callable[[Message], None], last: int, multiple: bool) -> None:
            for tag in list(takewhile(lambda tag: tag <= last, unconfirmed)) if multiple else [last]:
                if tag in unconfirmed:
                    record(unconfirmed.pop(tag))

        events = self._channel.events
        events.update(basic_return={on_return}, basic_ack={partial(answer, on_ack)}, basic_nack={partial(answer, on_nack)})
        while unconfirmed:
            self._connection.drain_events()
        events.clear()  # or an idle connection would keep the bodies in memory
