"""
The warehouse's consumer for Redis Streams: `python -m outbox.from_redis`.
"""

import os
import socket
from collections.abc import Iterator
from typing import Any

from redis import Redis, RedisError, ResponseError

from .inbox import accept, keep_running, log

URL = os.environ.get("BROKER_URL", "redis://localhost")
STREAM = "orders.paid"
GROUP = "warehouse"
POISON = "warehouse.poison"
NAME = socket.gethostname()
RECLAIM_AFTER_MS = 60_000

type Entry = tuple[bytes, dict[bytes, bytes]]


def consume() -> None:
    with Redis.from_url(URL, socket_timeout=10) as redis:
        try:
            redis.xgroup_create(STREAM, GROUP, id="0", mkstream=True)  # "$" would skip what has already arrived
        except ResponseError as error:
            if "BUSYGROUP" not in str(error):
                raise
        for entry_id, fields in entries(redis):
            # The field `id`, because a message that is sent twice has two entry ids.
            if not accept(fields.get(b"id", b"").decode("latin-1"), fields.get(b"body", b"")):
                redis.xadd(POISON, {b"entry": entry_id, **fields})
            redis.xack(STREAM, GROUP, entry_id)  # after the commit, so a crash only causes a duplicate


def entries(redis: Redis) -> Iterator[Entry]:
    """First what this consumer has left unacknowledged, then new entries and those of dead consumers."""
    while unacknowledged := read(redis, "0"):
        yield from unacknowledged
    cursor = b"0-0"
    while True:
        cursor, reclaimed, trimmed = redis.xautoclaim(STREAM, GROUP, NAME, RECLAIM_AFTER_MS, cursor, count=100)
        if trimmed:
            log.error("entries were deleted before their acknowledgement: %r", trimmed)
        yield from reclaimed or read(redis, ">")


def read(redis: Redis, start: str) -> list[Entry]:
    streams: Any = redis.xreadgroup(GROUP, NAME, {STREAM: start}, count=100, block=1000)
    return streams[0][1] if streams else []


if __name__ == "__main__":
    keep_running(consume, RedisError)
