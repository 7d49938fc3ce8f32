"""
Amazon SQS through boto3.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from functools import lru_cache
from typing import Any

from ..errors import OptionError
from ._clients import check_timeout, import_client, one_per_key
from ._destination import Message, Publisher, Receipts

__all__ = ["SQS"]

MAX_ENTRIES = MAX_ATTRIBUTES = 10
MAX_BATCH_BYTES = 1024 * 1024
CLIENT_OPTIONS = ("region_name", "endpoint_url", "aws_access_key_id", "aws_secret_access_key", "aws_session_token", "verify", "config")
QUEUE_NAME = re.compile(r"[A-Za-z0-9_-]{1,80}|[A-Za-z0-9_-]{1,75}\.fifo")
GROUP_ID = re.compile(r"[!-~]{1,128}")
ATTRIBUTE_NAME = re.compile(r"(?!aws\.|amazon\.|.{257})[\w-]+(\.[\w-]+)*", re.ASCII | re.IGNORECASE)
FORBIDDEN_CHARACTER = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
OWN_ATTRIBUTES = ("id", "key", "content-type", "content-transfer-encoding", "headers")
MISSING_QUEUE = {"NonExistentQueue", "QueueDoesNotExist"}
BAD_MESSAGE = {"InvalidParameterValue", "InvalidMessageContents", "BatchRequestTooLong", "MissingParameter"}
TEMPORARY = re.compile("throttl|kms|accessdenied", re.IGNORECASE)
"""SQS blames the sender for these, but the message is not at fault."""

Entry = dict[str, Any]


class SQS:
    """
    Sends each message to the queue that is named like its topic. Workers need the extra `sqs`.

    Only FIFO queues keep an order. There the key is the message group, and the message's id is the deduplication id.

    Args:
        account: the AWS account that owns the queues, if it is not the caller's.
        timeout: how long to wait for each request.
        client_options: for `boto3.client`, such as `region_name` and `endpoint_url`. boto3 finds the rest in its usual places.
    """

    def __init__(self, *, account: str | None = None, timeout: float | timedelta = 10, **client_options: Any) -> None:
        if unknown := client_options.keys() - CLIENT_OPTIONS:
            raise OptionError(f"{min(unknown)}: there is no such option; SQS takes account, timeout, {', '.join(CLIENT_OPTIONS)}")
        if account is not None and not (isinstance(account, str) and re.fullmatch(r"\d{12}", account)):
            raise OptionError("account must be a string of 12 digits")
        self._account, self._timeout, self._options = account, check_timeout(timeout), client_options

    def __repr__(self) -> str:
        return "<SQS>"

    def connect(self) -> Publisher:
        session = import_client("boto3", "sqs").Session()  # the default session is not thread-safe
        config = import_client("botocore.config", "sqs").Config(
            connect_timeout=self._timeout, read_timeout=self._timeout, retries={"total_max_attempts": 1}, tcp_keepalive=True
        )
        config = config.merge(self._options.get("config") or config)
        return _Publisher(session.client("sqs", **{**self._options, "config": config}), self._account)


class _Publisher:
    def __init__(self, client: Any, account: str | None) -> None:
        owner = {"QueueOwnerAWSAccountId": account} if account else {}
        self._client = client
        self._url_of = lru_cache(maxsize=1024)(lambda name: client.get_queue_url(QueueName=name, **owner)["QueueUrl"])

    def close(self) -> None:
        self._client.close()

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        # Each entry of a request can fail alone, so a request must not hold two messages of one key.
        for part in one_per_key(messages, receipts):
            by_topic: dict[str, list[Message]] = {}
            for message in part:
                if not QUEUE_NAME.fullmatch(message.topic):
                    receipts.refuse(message, "an SQS queue name has 1 to 80 of the characters A-Z a-z 0-9 _ -, and may end in .fifo")
                elif not message.body:
                    receipts.refuse(message, "SQS takes no empty body")
                else:
                    by_topic.setdefault(message.topic, []).append(message)
            for topic, group in by_topic.items():
                for batch in _batches(group):
                    self._send_batch(topic, batch, receipts)

    def _send_batch(self, topic: str, batch: Mapping[Message, Entry], receipts: Receipts) -> None:
        messages = list(batch)
        entries = [{"Id": str(index), **entry} for index, entry in enumerate(batch.values())]
        try:
            answer = self._client.send_message_batch(QueueUrl=self._url_of(topic), Entries=entries)
        except self._client.exceptions.ClientError as error:
            # Only codes are reported: SQS's texts quote parameter values, and after a bad signature the session token.
            code = str(error.response.get("Error", {}).get("Code")).removeprefix("AWS.SimpleQueueService.")
            if code not in BAD_MESSAGE | MISSING_QUEUE and not TEMPORARY.search(code):
                raise ConnectionError(f"SQS answered: {code}") from None
            for message, entry in batch.items():
                if code in BAD_MESSAGE and len(batch) > 1:
                    self._send_batch(topic, {message: entry}, receipts)
                else:
                    _record_error(message, code, receipts, is_senders_fault=True)
            return
        for sent in answer.get("Successful", ()):
            receipts.confirm(messages[int(sent["Id"])])
        for failed in answer.get("Failed", ()):
            _record_error(messages[int(failed["Id"])], failed["Code"], receipts, is_senders_fault=failed["SenderFault"])


def _record_error(message: Message, code: str, receipts: Receipts, *, is_senders_fault: bool) -> None:
    if is_senders_fault and not TEMPORARY.search(code):
        receipts.refuse(message, f"SQS refused the message of {len(message.body)} bytes: {code}")
    else:
        receipts.postpone(message, f"SQS answered: {code}")


def _batches(messages: Sequence[Message]) -> Iterator[dict[Message, Entry]]:
    batch: dict[Message, Entry] = {}
    total = 0
    for message in messages:
        entry = _entry(message)
        size = len(entry["MessageBody"].encode()) + len(json.dumps(entry["MessageAttributes"]))  # a little more than SQS counts
        if batch and (len(batch) == MAX_ENTRIES or total + size > MAX_BATCH_BYTES):
            yield batch
            batch, total = {}, 0
        batch[message] = entry
        total += size
    yield batch


def _entry(message: Message) -> Entry:
    attributes = {"id": message.id, "content-type": message.content_type}
    if message.key is not None:
        attributes["key"] = message.key
    body = message.body.decode(errors="surrogateescape")
    if FORBIDDEN_CHARACTER.search(body):
        body, attributes["content-transfer-encoding"] = base64.b64encode(message.body).decode(), "base64"
    others = {}
    for name, value in message.headers.items():
        is_valid = ATTRIBUTE_NAME.fullmatch(name) and name not in OWN_ATTRIBUTES and value and not FORBIDDEN_CHARACTER.search(value)
        if is_valid and len(attributes) < MAX_ATTRIBUTES - 1:
            attributes[name] = value
        else:
            others[name] = value
    if others:
        attributes["headers"] = json.dumps(others)
    entry: Entry = {
        "MessageBody": body,
        "MessageAttributes": {name: {"DataType": "String", "StringValue": value} for name, value in attributes.items()},
    }
    if message.topic.endswith(".fifo"):
        group = message.key or message.id
        entry["MessageGroupId"] = group if GROUP_ID.fullmatch(group) else hashlib.sha256(group.encode()).hexdigest()
        entry["MessageDeduplicationId"] = message.id
    return entry
