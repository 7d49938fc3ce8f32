"""
Amazon SQS through boto3.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import lru_cache, partial
from typing import Any

from sqlqueue._model.text.url_objects import URLText, unwrap_url
from sqlqueue.errors import OptionError

from ._bisecting import send_bisecting
from ._clients import TOPIC_WAIT, check_timeout, import_client, one_per_key, unanswered
from ._destination import Message, Publisher, Receipts
from ._topics import Topics

__all__ = ["SQS"]

MAX_ENTRIES = 10
MAX_ATTRIBUTES = 10
MAX_BATCH_BYTES = 1024 * 1024
CLIENT_OPTIONS = (
    "region_name",
    "endpoint_url",
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
    "verify",
    "config",
)
QUEUE_NAME = re.compile(r"[A-Za-z0-9_-]{1,80}|[A-Za-z0-9_-]{1,75}\.fifo")
QUEUE_URL = re.compile(rf"https?://[^\s@?#]+/({QUEUE_NAME.pattern})")
GROUP_ID = re.compile(r"[!-~]{1,128}")
ATTRIBUTE_NAME = re.compile(r"(?!aws\.|amazon\.|.{257})[\w-]+(\.[\w-]+)*", re.ASCII | re.IGNORECASE)
FORBIDDEN_CHARACTER = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
OWN_ATTRIBUTES = ("id", "key", "content-type", "content-transfer-encoding", "headers")
MISSING_QUEUE = {"NonExistentQueue", "QueueDoesNotExist", "InvalidAddress"}
BAD_MESSAGE = {"InvalidParameterValue", "InvalidMessageContents", "BatchRequestTooLong", "MissingParameter"}
TEMPORARY = {"AccessDenied", "AccessDeniedException", "RequestThrottled", "Throttling", "ThrottlingException"}
"""SQS blames the sender for these and for the codes of KMS, but the message is not at fault."""
KMS_PREFIXES = ("Kms", "KMS.")
HINTS = {"HTTPClientError": "; check the credentials for a line break"}

type Entry = dict[str, Any]


class SQS:
    """
    Sends each message to the queue that is named like its topic, or whose URL the topic is.

    Workers need the extra `sqs`.

    Only FIFO queues keep an order. There the key is the message group, and the message's id is the deduplication id.

    Args:
        account: the AWS account that owns the queues, if it is not the caller's.
        queue_urls: queue URLs by topic. These topics need no `sqs:GetQueueUrl` permission.
        topic_wait: how long messages wait for a missing queue before they move to the failed table.
        timeout: how long to wait for each request.
        client_options: for `boto3.client`, such as `region_name` and `endpoint_url`. boto3 finds the rest in its usual
            places.
    """

    def __init__(
        self,
        *,
        account: str | None = None,
        queue_urls: Mapping[str, URLText] | None = None,
        topic_wait: float | timedelta = TOPIC_WAIT,
        timeout: float | timedelta = 10,
        **client_options: Any,
    ) -> None:
        if unknown := client_options.keys() - CLIENT_OPTIONS:
            known = ", ".join(("account", "queue_urls", "topic_wait", "timeout", *CLIENT_OPTIONS))
            raise OptionError(f"{min(unknown)}: there is no such option; SQS takes {known}")
        if account is not None and not (isinstance(account, str) and re.fullmatch(r"\d{12}", account)):
            raise OptionError("account must be a string of 12 digits")
        urls = {} if queue_urls is None else queue_urls
        if not _are_queue_urls(urls):
            example = "https://sqs.eu-west-1.amazonaws.com/123456789012/orders"
            raise OptionError(f"queue_urls must be a dict from topics to URLs like {example}")
        self._urls = {topic: str(unwrap_url(url)) for topic, url in urls.items()}
        self._topics = Topics(topic_wait)
        self._account = account
        self._timeout = check_timeout(timeout)
        self._options = client_options
        if "endpoint_url" in client_options:
            self._options["endpoint_url"] = unwrap_url(client_options["endpoint_url"])

    def __repr__(self) -> str:
        return "<SQS>"

    def connect(self) -> Publisher:
        self._topics.restart_waits()
        session = import_client("boto3", "sqs").Session()  # the default session is not thread-safe
        config = import_client("botocore.config", "sqs").Config(
            connect_timeout=self._timeout,
            read_timeout=self._timeout,
            retries={"total_max_attempts": 1},
            tcp_keepalive=True,
        )
        config = config.merge(self._options.get("config") or config)
        with _without_credentials():
            client = session.client("sqs", **{**self._options, "config": config})
        return _Publisher(client, self._account, self._urls, self._topics)


def _are_queue_urls(urls: object) -> bool:
    if not isinstance(urls, Mapping):
        return False
    return all(isinstance(topic, str) and QUEUE_URL.fullmatch(str(unwrap_url(url))) for topic, url in urls.items())


@contextmanager
def _without_credentials() -> Iterator[None]:
    """
    Re-raise boto3's errors as `ConnectionError`, with their class but not their text.

    The text may quote headers, files and programs' output, and only boto3 knows which parts are secret.
    """
    try:
        yield
    except _Unavailable as error:
        raise ConnectionError(f"SQS answered: {error}") from None
    except Exception as error:
        name = type(error).__name__
        cause = error
        while isinstance(cause.__context__, Exception):
            cause = cause.__context__
        detail = f" ({cause.strerror})" if isinstance(cause, OSError) and cause.strerror else HINTS.get(name, "")
        raise ConnectionError(f"boto3 raised {name}{detail}") from None


class _Unavailable(Exception):
    """
    SQS has answered with an error that concerns all its queues.
    """


class _Publisher:
    def __init__(self, client: Any, account: str | None, urls: Mapping[str, str], topics: Topics) -> None:
        owner = {"QueueOwnerAWSAccountId": account} if account else {}
        self._client = client
        self._urls = urls
        self._topics = topics
        self._url_of = lru_cache(maxsize=1024)(lambda name: client.get_queue_url(QueueName=name, **owner)["QueueUrl"])

    def close(self) -> None:
        self._client.close()

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        # Each entry of a request can fail alone, so a request must not hold two messages of one key.
        for part in one_per_key(messages, receipts):
            by_topic: dict[str, dict[Message, Entry]] = {}
            for message in part:
                queue = self._urls.get(message.topic, message.topic)
                if not (QUEUE_NAME.fullmatch(queue) or QUEUE_URL.fullmatch(queue)):
                    reason = "an SQS queue name must have 1 to 80 of the characters A-Z a-z 0-9 _ -"
                    receipts.refuse(message, f"{reason}, and may end in .fifo")
                elif not message.body:
                    receipts.refuse(message, "SQS does not accept an empty body")
                else:
                    by_topic.setdefault(message.topic, {})[message] = _entry(message, is_fifo=queue.endswith(".fifo"))
            with _without_credentials():
                for entries in by_topic.values():
                    for batch in _batches(entries):
                        send_bisecting(batch, receipts, partial(self._attempt, messages, entries, receipts))

    def _attempt(
        self, chunk: Sequence[Message], entries: Mapping[Message, Entry], receipts: Receipts, batch: Sequence[Message]
    ) -> dict[Message, str]:
        topic = batch[0].topic
        queue = self._urls.get(topic, topic)
        request = [{"Id": str(index), **entries[message]} for index, message in enumerate(batch)]
        try:
            # The URL is only a parameter. boto3 sends every request to the client's endpoint.
            url = queue if "/" in queue else self._url_of(queue)
            answer = self._client.send_message_batch(QueueUrl=url, Entries=request)
        except self._client.exceptions.ClientError as error:
            # Only codes are reported: SQS's messages quote parameter values, and after a bad signature the session
            # token.
            code = _code(error.response.get("Error", {}))
            status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")
            if status == 413:  # from a front end or a proxy, without a code
                return {message: _refusal(message, "HTTP 413, too large") for message in batch}
            if code in BAD_MESSAGE:
                return {message: _refusal(message, code) for message in batch}
            if code not in MISSING_QUEUE and not _is_temporary(code):
                raise _Unavailable(code) from None
            hint = "" if "/" in queue else ", or the permission sqs:GetQueueUrl is missing"
            for message in unanswered(chunk, topic, receipts):
                if code in MISSING_QUEUE:
                    self._topics.missing(message, f"SQS answered: {code}: the queue does not exist{hint}", receipts)
                else:
                    receipts.postpone(message, f"SQS answered: {code}")
            return {}
        self._topics.accepted([topic])
        for sent in answer.get("Successful", ()):
            receipts.confirm(batch[int(sent["Id"])])
        for failed in answer.get("Failed", ()):
            message = batch[int(failed["Id"])]
            code = _code(failed)
            if code in BAD_MESSAGE:
                receipts.refuse(message, _refusal(message, code))
            else:
                may_be_final = failed["SenderFault"] and not _is_temporary(code)
                fail_after = self._topics.wait if may_be_final else None
                receipts.postpone(message, f"SQS answered: {code}", fail_after=fail_after)
        return {}


def _code(error: Mapping[str, Any]) -> str:
    return str(error.get("Code")).removeprefix("AWS.SimpleQueueService.")


def _is_temporary(code: str) -> bool:
    return code in TEMPORARY or code.startswith(KMS_PREFIXES)


def _refusal(message: Message, code: str) -> str:
    return f"SQS refused the message of {len(message.body)} bytes: {code}"


def _batches(entries: Mapping[Message, Entry]) -> Iterator[list[Message]]:
    batch: list[Message] = []
    total = 0
    for message, entry in entries.items():
        # This slightly overestimates the size that SQS counts.
        size = len(entry["MessageBody"].encode()) + len(json.dumps(entry["MessageAttributes"]))
        if batch and (len(batch) == MAX_ENTRIES or total + size > MAX_BATCH_BYTES):
            yield batch
            batch = []
            total = 0
        batch.append(message)
        total += size
    yield batch


def _entry(message: Message, *, is_fifo: bool) -> Entry:
    attributes = {"id": message.id, "content-type": message.content_type}
    if message.key is not None:
        attributes["key"] = message.key
    body = message.body.decode(errors="surrogateescape")
    if FORBIDDEN_CHARACTER.search(body):
        body = base64.b64encode(message.body).decode()
        attributes["content-transfer-encoding"] = "base64"
    headers = dict(message.headers)
    others = {}
    if message.pushed_at is not None:  # added last, so that it does not displace a header from the attributes
        headers.setdefault("pushed-at", message.pushed_at.isoformat(timespec="microseconds"))
    for name, value in headers.items():
        has_valid_name = ATTRIBUTE_NAME.fullmatch(name) and name not in OWN_ATTRIBUTES
        is_valid = has_valid_name and value and not FORBIDDEN_CHARACTER.search(value)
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
    if is_fifo:
        group = message.key or message.id
        entry["MessageGroupId"] = group if GROUP_ID.fullmatch(group) else hashlib.sha256(group.encode()).hexdigest()
        entry["MessageDeduplicationId"] = message.id
    return entry
