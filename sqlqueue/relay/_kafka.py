"""
Kafka through confluent-kafka, with an idempotent producer.
"""

import re
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import lru_cache, partial
from typing import Any

from sqlqueue._model.jobs.options import check_text
from sqlqueue._model.text.url_objects import URLText, unwrap_url
from sqlqueue._model.text.wording import duration_text
from sqlqueue.errors import OptionError

from ._bisecting import send_bisecting
from ._clients import TOPIC_WAIT, check_timeout, import_client, unanswered
from ._destination import Message, Publisher, Receipts
from ._kafka_settings import producer_settings
from ._topics import Topics

__all__ = ["Kafka"]

MISSING_TOPIC = {
    "UNKNOWN_TOPIC_OR_PART",
    "UNKNOWN_TOPIC_ID",
    "_UNKNOWN_TOPIC",
    "_UNKNOWN_PARTITION",
    "TOPIC_AUTHORIZATION_FAILED",
}
"""A restarting broker may also report these for a topic that exists."""
REFUSALS = {
    "MSG_SIZE_TOO_LARGE",
    "RECORD_LIST_TOO_LARGE",
    "INVALID_RECORD",
    "_INVALID_DIFFERENT_RECORD",
    "TOPIC_EXCEPTION",
}
"""The broker reports these for a whole record batch."""
PROVEN_SECONDS = 60
"""How long after a confirmed message its topic is assumed to accept more."""
REQUEST_OVERHEAD = 1000
RECORD_OVERHEAD = 200
"""Bytes for a record's framing and our own headers, at most."""
TOPIC = re.compile(r"[A-Za-z0-9._-]{1,249}")
SECRET_SETTING = re.compile(r"password|passphrase|secret|\.pem|\.config")


class Kafka:
    """
    Produces a record for each message, with its key, and the headers `id` and `pushed-at`.

    Workers need the extra `kafka`.

    Args:
        servers: the bootstrap servers, as in `"kafka-1:9092,kafka-2:9092"`.
        config: more settings of librdkafka, such as `security.protocol`. Those that would weaken confirms or order are
            refused, and those for buffering and retries have no effect.
        timeout: how long to wait for a silent cluster.
        topic_wait: how long messages wait for an unknown or forbidden topic before they fail.
    """

    supports_tombstones = True

    def __init__(
        self,
        servers: URLText,
        *,
        config: Mapping[str, Any] | None = None,
        timeout: float | timedelta = 10,
        topic_wait: float | timedelta = TOPIC_WAIT,
    ) -> None:
        text = check_text(unwrap_url(servers), "servers", "a string such as host:9092,other:9092")
        if "@" in text:
            raise OptionError("servers must not contain credentials: put them into config")
        self._config = producer_settings(text.removeprefix("kafka://"), config)  # as in pydantic's KafkaDsn
        self._timeout = check_timeout(timeout)
        self._topics = Topics(topic_wait)

    def __repr__(self) -> str:
        return f"<Kafka {self._config['bootstrap.servers']}>"

    def connect(self) -> Publisher:
        self._topics.restart_waits()
        return _Publisher(self._config, self._timeout, self._topics)


class _Publisher:
    """
    A connection to Kafka.

    Kafka refuses a whole record batch, and stores the next one of its partition all the same. So the messages of a key
    that are in flight together always share one batch: they are all stored or all refused, and none overtakes another.
    """

    def __init__(self, config: Mapping[str, Any], timeout: float, topics: Topics) -> None:
        self._kafka = import_client("confluent_kafka", "kafka")
        self._config = config
        self._timeout = timeout
        self._topics = topics
        self._secrets = [str(value) for name, value in config.items() if value and SECRET_SETTING.search(name)]
        self._last_error = ""
        self._open()
        self._batch_bytes = min(int(config["batch.size"]), int(config["message.max.bytes"])) - REQUEST_OVERHEAD

    def _open(self) -> None:
        self._proven_until: dict[str, float] = {}
        try:
            self._producer = self._kafka.Producer({**self._config, "error_cb": self._on_error})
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
        producer = self._producer
        self._producer = None  # dropping the last reference ends its threads
        producer.purge(blocking=False)
        producer.flush(0.25)  # frees the callbacks of the purged messages

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        missing: set[str] = set()

        def on_missing(topic: str, error: Any) -> None:
            if topic not in missing:
                missing.add(topic)
                reason = f"Kafka does not take messages for the topic: {self._describe(error)}"
                for message in unanswered(messages, topic, receipts):
                    self._topics.missing(message, reason, receipts)

        try:
            for topic in {message.topic for message in messages} - self._proven():
                if not TOPIC.fullmatch(topic):
                    for message in unanswered(messages, topic, receipts):
                        receipts.refuse(message, "a Kafka topic must have 1 to 249 of the characters A-Z a-z 0-9 . _ -")
                    continue
                error = self._look_up(topic)
                if error is not None and error.name() in MISSING_TOPIC:
                    on_missing(topic, error)
            send_bisecting(messages, receipts, lambda part: self._attempt(part, receipts, on_missing))
        finally:
            self._topics.accepted({message.topic for message in receipts.confirmed})
            _retract_early_confirms(messages, receipts)
        if missing & self._proven_until.keys():
            # librdkafka has forgotten the topic's sequence numbers, and the broker would take new batches for
            # duplicates.
            self.close()
            self._open()

    def _proven(self) -> set[str]:
        now = time.monotonic()
        return {topic for topic, until in self._proven_until.items() if until > now}

    def _look_up(self, topic: str) -> Any:
        """
        Fetch a topic's metadata, and return its error, if any.

        Without metadata, librdkafka would still be adding records to batches while it sends them.
        """
        self._producer.poll(0)  # runs oauth_cb
        try:
            return self._producer.list_topics(topic, self._timeout).topics[topic].error
        except self._kafka.KafkaException as error:
            self._producer.poll(0)
            detail = self._last_error or f": {self._describe(error.args[0])}"
            raise ConnectionError(f"Kafka does not answer{detail}") from None

    def _attempt(
        self, messages: Sequence[Message], receipts: Receipts, on_missing: Callable[[str, Any], None]
    ) -> dict[Message, str]:
        """
        Send as many messages at once as cannot overtake each other within a key.

        Returns those whose record batch was refused, perhaps because of another message.
        """
        suspects: dict[Message, str] = {}
        errors: dict[Message, Any] = {}
        until = time.monotonic() + PROVEN_SECONDS

        def on_delivery(message: Message, error: Any, record: object) -> None:
            if error is None:
                receipts.confirm(message)
                self._proven_until[message.topic] = until
            else:
                errors[message] = error

        stopped: set[str] = set()
        for message in _in_flight_together(messages, self._batch_bytes, self._proven()):
            if message.topic in stopped:
                continue
            error = self._enqueue(message, partial(on_delivery, message))
            if error is not None:
                if error.name() in REFUSALS:  # before it has joined a batch
                    receipts.refuse(message, f"Kafka refused the message: {self._describe(error)}")
                else:
                    errors[message] = error
                    stopped.add(message.topic)
        self._flush()
        for message, error in errors.items():
            if error.name() in REFUSALS:
                suspects[message] = f"Kafka refused the message: {self._describe(error)}"
            elif error.name() in MISSING_TOPIC:
                on_missing(message.topic, error)
            elif error.name().startswith("_PURGE"):
                raise ConnectionError(f"the Kafka producer has stopped{self._last_error}")
            else:
                receipts.postpone(message, f"Kafka answered: {self._describe(error)}")
        self._last_error = ""
        return {message: reason for message, reason in suspects.items() if message not in receipts}

    def _enqueue(self, message: Message, on_delivery: object) -> Any:
        """
        Hand a message to librdkafka. Returns the error if it is rejected.
        """
        headers = {**message.headers, "id": message.id, "content-type": message.content_type}
        if message.pushed_at is not None:
            # Not the record's timestamp: retention goes by that, and could delete a delayed message as soon as it is
            # confirmed.
            headers.setdefault("pushed-at", _timestamp(message.pushed_at))
        try:
            value = None if message.is_tombstone else message.body
            self._producer.produce(message.topic, value, message.key, headers=headers, on_delivery=on_delivery)
        except self._kafka.KafkaException as error:
            if error.args[0].name() not in MISSING_TOPIC | REFUSALS:
                raise ConnectionError(self._describe(error.args[0])) from None
            return error.args[0]
        return None

    def _flush(self) -> None:
        fewest = len(self._producer)
        heard_at = time.monotonic()
        while left := self._producer.flush(0.1):
            if left < fewest:
                fewest = left
                heard_at = time.monotonic()
            elif time.monotonic() - heard_at > self._timeout:
                raise TimeoutError(f"Kafka confirmed nothing for {duration_text(self._timeout)}{self._last_error}")


def _in_flight_together(messages: Sequence[Message], batch_bytes: int, proven: set[str]) -> list[Message]:
    """
    Choose the messages to send at once: the first of each key, and later ones that are sure to fit into their
    partition's first record batch.

    A key's messages may change topic only after a topic in `proven`, which has confirmed a message. Otherwise the
    second topic could get a duplicate at every retry.
    """
    found = []
    held: set[str | None] = set()
    sizes: defaultdict[str, int] = defaultdict(int)
    last_topics: dict[str | None, str] = {}
    for message in messages:
        topic = message.topic
        key = message.key
        if key in held:
            continue
        size = sizes[topic] + RECORD_OVERHEAD + len(message.body) + 4 * (len(key or "") + len(message.content_type))
        if message.headers:
            size += sum(10 + 4 * (len(name) + len(value)) for name, value in message.headers.items())
        last = last_topics.get(key)
        if key is not None and last is not None and (size > batch_bytes or (last != topic and last not in proven)):
            held.add(key)
        else:
            found.append(message)
            sizes[topic] = size
            last_topics[key] = topic
    return found


def _retract_early_confirms(messages: Sequence[Message], receipts: Receipts) -> None:
    """
    Treat messages as unconfirmed if they follow a postponed one with the same key.

    A key has no order across topics, so a message that another topic has stored is no reason to fail an earlier one.
    Both are sent again.
    """
    if not receipts.postponed:
        return
    waiting: set[str | None] = set()
    for message in messages:
        if message.key in waiting:
            receipts.confirmed.discard(message)
        elif message.key is not None and message in receipts.postponed:
            waiting.add(message.key)


@lru_cache(maxsize=1)  # push_many gives all its messages one time
def _timestamp(at: datetime) -> str:
    return at.isoformat(timespec="microseconds")
