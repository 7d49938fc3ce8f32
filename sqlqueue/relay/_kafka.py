"""
Kafka through confluent-kafka, with an idempotent producer.
"""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import Any

from .._jobs.options import check_text
from ..errors import OptionError
from ._clients import check_timeout, import_client, one_per_key
from ._destination import Message, Publisher, Receipts, overtaken

__all__ = ["Kafka"]

# librdkafka would expire messages one by one and still deliver those behind them. So the timeout is ours, and ends the producer.
REQUIRED = {"enable.idempotence": True, "acks": "all", "message.timeout.ms": 0, "delivery.report.only.error": False}
RESERVED = {*REQUIRED, "request.required.acks", "delivery.timeout.ms", "transactional.id", "bootstrap.servers", "error_cb"}
TOPIC_ERRORS = {"UNKNOWN_TOPIC_OR_PART", "_UNKNOWN_TOPIC", "TOPIC_EXCEPTION", "TOPIC_AUTHORIZATION_FAILED"}
RECORD_ERRORS = {"MSG_SIZE_TOO_LARGE", "RECORD_LIST_TOO_LARGE", "INVALID_RECORD", "_INVALID_DIFFERENT_RECORD", "INVALID_MSG"}
"""The broker reports these for a whole record batch."""
TOPIC = re.compile(r"[A-Za-z0-9._-]{1,249}")
SECRET_SETTING = re.compile(r"password|passphrase|secret|\.pem|\.config")


class Kafka:
    """
    Produces a record for each message, with its key, and its id in the header `id`. Workers need the extra `kafka`.

    Args:
        servers: the bootstrap servers, as in `"kafka-1:9092,kafka-2:9092"`.
        config: more settings of librdkafka, such as `security.protocol`. Those that would weaken confirms or order are refused.
        timeout: how long to wait for a silent cluster.
    """

    supports_tombstones = True

    def __init__(self, servers: str, *, config: Mapping[str, Any] | None = None, timeout: float | timedelta = 10) -> None:
        if "@" in check_text(servers, "servers", "a string such as host:9092,other:9092"):
            raise OptionError("servers must hold no credentials: put them into config")
        if not isinstance(config, Mapping | None):
            raise OptionError("config must be a dict of librdkafka's settings")
        for name, value in (config or {}).items():
            if name in RESERVED and value != REQUIRED.get(name):
                raise OptionError(f"config: {name} cannot be changed, because the relay depends on it")
        self._timeout = check_timeout(timeout)
        self._config = {
            "bootstrap.servers": servers,
            "partitioner": "murmur2_random",  # a key gets the same partition as from Java clients
            "log_level": 0,  # or every reconnect is printed to stderr
            "topic.metadata.propagation.max.ms": int(self._timeout * 500),  # or a missing topic would look like an outage
            **(config or {}),
            **REQUIRED,
        }

    def __repr__(self) -> str:
        return f"<Kafka {self._config['bootstrap.servers']}>"

    def connect(self) -> Publisher:
        return _Publisher(self._config, self._timeout)


class _Publisher:
    def __init__(self, config: Mapping[str, Any], timeout: float) -> None:
        self._kafka = import_client("confluent_kafka", "kafka")
        self._timeout = timeout
        self._secrets = [str(value) for name, value in config.items() if value and SECRET_SETTING.search(name)]
        self._last_error = ""
        try:
            self._producer = self._kafka.Producer({**config, "error_cb": self._on_error})
        except self._kafka.KafkaException as error:
            raise OptionError(f"config: {self._describe(error.args[0])}") from None

    def _on_error(self, error: Any) -> None:
        if error.name() != "_ALL_BROKERS_DOWN":  # it follows the error that says why
            self._last_error = f": {self._describe(error)}"

    def _describe(self, error: Any) -> str:
        text = f"{error.str()} ({error.name()})"
        for secret in self._secrets:
            text = text.replace(secret, "***")
        return text

    def close(self) -> None:
        producer, self._producer = self._producer, None  # the last reference ends its threads
        producer.purge(blocking=False)
        producer.flush(0.25)  # frees the callbacks of the purged messages

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        suspects = self._produce(messages, receipts)
        too_late = overtaken(messages, receipts)
        for part in one_per_key(messages, receipts) if suspects else ():
            for message in (message for message in part if message in suspects):
                if message in too_late:
                    receipts.refuse(message, f"Kafka refused the record batch that held the message: {suspects[message]}")
                elif reason := self._produce([message], receipts).get(message):
                    receipts.refuse(message, f"Kafka refused the message: {reason}")

    def _produce(self, messages: Sequence[Message], receipts: Receipts) -> dict[Message, str]:
        """
        Returns the messages whose record batch was refused, perhaps for another message's fault.
        """
        suspects: dict[Message, str] = {}

        def on_delivery(message: Message, error: Any, record: object) -> None:
            if error is None:
                receipts.confirm(message)
            elif error.name() in RECORD_ERRORS:
                suspects[message] = self._describe(error)
            elif error.name() in TOPIC_ERRORS:
                receipts.refuse(message, f"Kafka refused the message: {self._describe(error)}")
            elif not error.name().startswith("_PURGE"):
                receipts.postpone(message, f"Kafka answered: {self._describe(error)}")

        for message in messages:
            if not TOPIC.fullmatch(message.topic):
                receipts.refuse(message, "a Kafka topic has 1 to 249 of the characters A-Z a-z 0-9 . _ -")
                continue
            try:
                self._enqueue(message, partial(on_delivery, message))
            except self._kafka.KafkaException as error:
                if error.args[0].name() not in TOPIC_ERRORS | RECORD_ERRORS:
                    raise ConnectionError(self._describe(error.args[0])) from None
                receipts.refuse(message, f"Kafka refused the message: {self._describe(error.args[0])}")
        self._flush()
        return suspects

    def _enqueue(self, message: Message, on_delivery: object) -> None:
        headers = {**message.headers, "id": message.id, "content-type": message.content_type}
        try:
            self._producer.produce(
                message.topic, None if message.is_tombstone else message.body, message.key, headers=headers, on_delivery=on_delivery
            )
        except BufferError:
            self._flush()
            self._producer.produce(
                message.topic, None if message.is_tombstone else message.body, message.key, headers=headers, on_delivery=on_delivery
            )

    def _flush(self) -> None:
        fewest, heard_at = len(self._producer), time.monotonic()
        while left := self._producer.flush(0.1):
            if left < fewest:
                fewest, heard_at = left, time.monotonic()
            elif time.monotonic() - heard_at > self._timeout:
                raise TimeoutError(f"Kafka confirmed nothing for {self._timeout:g} s{self._last_error}")
        self._last_error = ""
