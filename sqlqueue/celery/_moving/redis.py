"""
Kombu's layout on Redis: a list for each queue and priority, and one hash of the messages that all workers hold.

Kombu's own `get` pops a message before it records it as held, so a kill in between would lose it.
"""

import re
import time
import uuid
from functools import partial
from typing import Any

import kombu
from kombu.utils import json as kombu_json

from sqlqueue.celery._library import CeleryLibrary
from sqlqueue.celery._routing import bound_queues

from .broker import Broker
from .messages import MALFORMED, NOT_TASKS
from .selection import TakeOver

__all__ = ["Redis"]

OWN_TAG = b"sqlqueue-"
"""Marks what a take-over holds. After a kill the next one moves it, or Celery's workers restore it like their own."""
CLAIM = """
local list, held, index = unpack(KEYS)
local message, tag, now, queue = unpack(ARGV)
redis.call('HSET', held, tag, '[' .. message .. ',"",' .. queue .. ']')
redis.call('ZADD', index, now, tag)
if redis.call('LREM', list, -1, message) == 1 then
    return 1
end
redis.call('HDEL', held, tag)
redis.call('ZREM', index, tag)
return 0
"""
"""It writes before it removes, because Redis does not undo a script that fails."""
HELD = (
    "tasks that a worker holds, or held when it was killed",
    "Stop this queue's old workers gracefully, and repeat this. If none is running, use «sqlqueue take-over --held».",
)


class Redis(Broker):
    def __init__(self, library: CeleryLibrary, connection: kombu.Connection) -> None:
        import redis

        super().__init__(library, connection)
        # Kombu's client adds the prefix only to the commands that Kombu uses.
        self._client: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix: str = self._channel.global_keyprefix or ""
        self._held_key = self._prefix + self._channel.unacked_key
        self._index_key = self._prefix + self._channel.unacked_index_key
        self._suffixes = [f"{self._channel.sep}{step}" if step else "" for step in self._channel.priority_steps]

    def _take_over(self, move: TakeOver) -> None:
        lists = {self._prefix + queue + suffix: queue for queue in move.queues for suffix in self._suffixes}
        staying = {key: self._take_list(move, key, queue) for key, queue in lists.items()}
        self._take_held(move)
        if not move.dry_run:  # last, because a worker that stops puts back what it holds
            for key, queue in lists.items():
                move.leave_arrivals(queue, self._client.llen(key) - staying[key])
        if move.is_whole:
            self._report_other_lists(move, {key.encode() for key in lists})
        if not self._channel.ack_emulation:
            move.report.add_note("Without ack_emulation, sqlqueue cannot see the tasks that workers hold.")

    def _take_list(self, move: TakeOver, key: str, queue: str) -> int:
        """
        Move a Redis list's messages. Returns how many stay, at its right end, where the oldest are.
        """
        staying = 0
        for _ in range(self._client.llen(key)):
            text = self._client.lindex(key, -1 - staying)
            if text is None:
                break
            if not self._take_one(move, key, queue, text):
                staying += 1
        return staying

    def _take_one(self, move: TakeOver, key: str, queue: str, text: bytes) -> bool:
        message = self._read(text)
        if message is None:
            move.report.add_left(queue, *NOT_TASKS)
            return False
        tag = OWN_TAG + uuid.uuid4().hex.encode()
        keys = (key, self._held_key, self._index_key)
        claim = partial(self._client.eval, CLAIM, len(keys), *keys, text, tag, time.time(), kombu_json.dumps(queue))
        try:
            return self._move(move, message, [queue], claim=claim, remove=partial(self._forget, tag))
        finally:
            if self._client.hexists(self._held_key, tag):  # the commit has failed
                self._client.rpush(key, text)
                self._forget(tag)

    def _take_held(self, move: TakeOver) -> None:
        for tag in self._client.hkeys(self._held_key):
            text = self._client.hget(self._held_key, tag)
            if text is None:
                continue
            try:
                payload, exchange, key = kombu_json.loads(text)
                message = self._channel.Message(payload, channel=self._channel)
            except MALFORMED:
                if move.is_whole:
                    move.report.add_left(self._held_key, *NOT_TASKS)
                continue
            queues = [queue.name for queue in bound_queues(self._app, exchange, key, is_virtual=True)]
            if not move.wants(self._held_key, queues):
                continue
            if move.held or tag.startswith(OWN_TAG):
                self._move(move, message, queues, remove=partial(self._forget, tag))
            else:
                move.report.add_left(queues[0], *HELD)

    def _forget(self, tag: bytes) -> None:
        self._client.pipeline().hdel(self._held_key, tag).zrem(self._index_key, tag).execute()

    def _report_other_lists(self, move: TakeOver, known: set[bytes]) -> None:
        """
        Report other Redis lists with tasks. They are not moved, as they may be another application's.
        """
        pattern = re.sub(r"[*?\[\]\\]", r"\\\g<0>", self._prefix) + "*"
        try:
            keys = set(self._client.scan_iter(pattern, count=1000, _type="list"))
            for key in sorted(keys - known):
                ends = [self._read(self._client.lindex(key, end)) for end in (0, -1)]
                if any(message is not None and "task" in message.headers for message in ends):
                    move.leave_other(self._queue_of(key), self._client.llen(key))
        except self._channel.ResponseError:
            move.report.add_note(
                f"This Redis does not show all its lists, so sqlqueue cannot see any queues but these: "
                f"{', '.join(move.queues)}. If a send or a router chooses another queue, name it after the URL."
            )

    def _queue_of(self, key: bytes) -> str:
        name = key.decode(errors="replace").removeprefix(self._prefix)
        return min((name.removesuffix(suffix) for suffix in self._suffixes), key=len)

    def _read(self, text: bytes | None) -> kombu.Message | None:
        try:
            return self._channel.Message(kombu_json.loads(text), channel=self._channel)
        except MALFORMED:
            return None
