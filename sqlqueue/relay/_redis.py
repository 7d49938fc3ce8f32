"""
Redis streams through redis-py: a chunk is one MULTI/EXEC, so an outage leaves no gap in it.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from .._jobs.options import check_integer
from ._clients import check_timeout, import_client, split_url
from ._destination import Message, Publisher, Receipts

__all__ = ["RedisStreams"]


class RedisStreams:
    """
    Appends each message to the stream that is named like its topic. Workers need the extra `redis`. Redis Cluster is not supported.

    An entry has the fields `id` and `body`, and if the message has them, `key` and `headers` (a JSON object).

    Args:
        url: `redis://user:password@host:port/0`, `rediss://…` or `unix://…`, with redis-py's options in the query.
        maxlen: trim each stream to about so many entries, whether or not they were read.
        timeout: how long to wait for a silent server.
    """

    def __init__(self, url: str, *, maxlen: int | None = None, timeout: float | timedelta = 10) -> None:
        parts = split_url(url, "redis", "rediss", "unix")
        self._url, self._address = url.strip(), parts.netloc.rpartition("@")[2] + parts.path
        self._maxlen = None if maxlen is None else check_integer(maxlen, "maxlen")
        self._timeout = check_timeout(timeout)

    def __repr__(self) -> str:
        return f"<RedisStreams {self._address}>"

    def connect(self) -> Publisher:
        return _Publisher(self._url, self._maxlen, self._timeout)


class _Publisher:
    def __init__(self, url: str, maxlen: int | None, timeout: float) -> None:
        redis = import_client("redis", "redis")
        no_retries = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
        tcp = {} if url.startswith("unix:") else {"socket_keepalive": True}
        self._client = redis.Redis.from_url(url, socket_timeout=timeout, socket_connect_timeout=timeout, retry=no_retries, **tcp)
        self._errors, self._maxlen = redis.exceptions, maxlen

    def close(self) -> None:
        self._client.close()

    def send(self, messages: Sequence[Message], receipts: Receipts, /) -> None:
        try:
            answers = self._append(messages)
        except self._errors.ResponseError as error:  # nothing was written
            if not isinstance(error, self._errors.NoPermissionError) or "to access" not in _reason(error):
                raise ConnectionError(f"Redis accepts no writes: {_reason(error)}") from None
            if len(messages) == 1:
                receipts.refuse(messages[0], "Redis refused the message: no permission for its stream (NOPERM)")
            else:
                self.send(messages[: len(messages) // 2], receipts)
                self.send(messages[len(messages) // 2 :], receipts)
            return
        for message, answer in zip(messages, answers, strict=True):
            if not isinstance(answer, Exception):
                receipts.confirm(message)
            elif "WRONGTYPE" in _reason(answer):
                receipts.refuse(message, f"Redis refused the message: {_reason(answer)}")
            else:
                receipts.postpone(message, f"Redis answered: {_reason(answer)}")

    def _append(self, messages: Sequence[Message]) -> Any:
        with self._client.pipeline(transaction=True) as pipeline:
            for message in messages:
                fields: dict[str, str | bytes] = {"id": message.id, "body": message.body}
                if message.key is not None:
                    fields["key"] = message.key
                if message.headers:
                    fields["headers"] = json.dumps(dict(message.headers))
                pipeline.xadd(message.topic, fields, maxlen=self._maxlen)
            return pipeline.execute(raise_on_error=False)


def _reason(error: Exception) -> str:
    """
    The error without the command that redis-py or the server quotes in it: that holds a body or a password.
    """
    return str(error).rpartition("of pipeline caused error: ")[2].partition(", with args beginning with")[0]
