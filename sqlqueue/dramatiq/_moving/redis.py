"""
Moves messages from and to Redis. Dramatiq's `brokers/redis/dispatch.lua` documents the keys.

Dramatiq's consumer is not used: it can neither peek nor reach a killed worker's messages.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any
from uuid import uuid4

import redis
from dramatiq.brokers.redis import RedisBroker
from dramatiq.common import current_millis, dq_name, q_name, xq_name

from sqlqueue._tasks.moving import BrokerError, OtherBroker, Report, Unmovable, WaitingTask
from sqlqueue.errors import OptionError

from .application import BAD_URL, LATE, TIMEOUT, Application, mention_dead_letters

__all__ = ["Redis", "connect"]

WORKER = "sqlqueue-take-over"
"""A move holds each message under this id, as a worker would. The next move finds it there after a crash."""
HEARTBEATS = "__heartbeats__"
CLAIM = """
local source, ours, heartbeats = unpack(KEYS)
local id, worker, now = unpack(ARGV)
local is_waiting = redis.call("type", source).ok == "list"
local found = is_waiting and redis.call("lrem", source, 1, id) or redis.call("srem", source, id)
if found > 0 then
    redis.call("sadd", ours, id)
    redis.call("zadd", heartbeats, now, worker)
end
return found
"""
HELD = (
    "messages that a worker holds, or held when it was killed",
    "Stop the broker's workers of this queue, then run «sqlqueue take-over» with --held.",
)
UNDECLARED = (
    "messages in a queue that no imported actor of this SqlQueueBroker declares",
    "Give «sqlqueue take-over» the names of the queues to move.",
)


@contextmanager
def connect(application: Application, url: str) -> Iterator[OtherBroker]:
    try:
        client = redis.Redis.from_url(url, socket_timeout=TIMEOUT, socket_connect_timeout=TIMEOUT)
        namespace = client.connection_pool.connection_kwargs.pop("namespace", None)
        with _reaching():
            client.ping()
    except TypeError, ValueError:
        raise OptionError(BAD_URL) from None
    with closing(client):
        if namespace is None:
            namespace = _default_namespace(client)
        yield Redis(application, RedisBroker(client=client, namespace=namespace, middleware=[]))  # type: ignore[no-untyped-call]


@contextmanager
def _reaching() -> Iterator[None]:
    try:
        yield
    except redis.RedisError as error:
        raise BrokerError(f"the broker cannot be used: {error}") from None


def _default_namespace(client: Any) -> str:
    """
    Return "dramatiq", or raise if only other namespaces are in use: a move would find nothing, or publish unseen.
    """
    with _reaching():
        used = _names(client, "", f":{HEARTBEATS}")
    if used and "dramatiq" not in used:
        raise OptionError(f"add ?namespace=NAME to BROKER_URL: on this Redis, Dramatiq uses {', '.join(sorted(used))}")
    return "dramatiq"


def _names(client: Any, prefix: str, suffix: str) -> set[str]:
    pattern = re.sub(r"[\\*?\[]", r"\\\g<0>", prefix) + f"*{suffix}"
    keys = client.scan_iter(match=pattern, count=1000)
    return {key.decode(errors="replace").removeprefix(prefix).removesuffix(suffix) for key in keys}


class Redis:
    """
    Implements `OtherBroker` for Redis.
    """

    has_groups = False

    def __init__(self, application: Application, broker: Any) -> None:
        self._application = application
        self._broker = broker
        self._client = broker.client
        self._claim = broker.client.register_script(CLAIM)

    def prepare(self, task: WaitingTask, /) -> Callable[[], None]:
        id = str(uuid4())
        message, body = self._application.encode(task, redis_message_id=id)

        def publish() -> None:
            with _reaching():
                self._broker.do_enqueue(message.queue_name, id, body)

        return publish

    def take_over(self, queues: Sequence[str], report: Report, *, held: bool, dry_run: bool) -> None:
        names = self._application.queues(queues)
        with _reaching():
            for queue in names:
                seen: set[bytes] = set()
                for source in (queue, dq_name(queue)):
                    for id, holder in self._locate(source).items():
                        if held or not self._is_held(source, holder):
                            self._take(source, id, holder, report, dry_run=dry_run, seen=seen)
                self._report_rest(queue, seen, report)
            if not queues:
                for queue in sorted({q_name(name) for name in _names(self._client, self._key(""), ".msgs")} - {*names}):
                    count = sum(self._client.hlen(self._bodies(source)) for source in (queue, dq_name(queue)))
                    report.add_left(queue, *UNDECLARED, count)
                    self._mention_dead_letters(queue, report)
        report.add_note(f"This cannot see other databases of Redis, or namespaces other than {self._broker.namespace}.")

    def _locate(self, source: str) -> dict[bytes, str]:
        """
        The ids of a queue's messages, each with the key of the list or the worker's set that has it.
        """
        workers = [worker.decode() for worker in self._client.zrange(self._key(HEARTBEATS), 0, -1)]
        sets = [self._acks(worker, source) for worker in workers]
        with self._client.pipeline() as snapshot:
            for key in sets:
                snapshot.smembers(key)
            snapshot.lrange(self._key(source), 0, -1)
            contents = snapshot.execute()
        return {id: key for key, ids in zip([*sets, self._key(source)], contents, strict=True) for id in ids}

    def _is_held(self, source: str, holder: str) -> bool:
        return holder not in (self._key(source), self._acks(WORKER, source))

    def _take(self, source: str, id: bytes, holder: str, report: Report, *, dry_run: bool, seen: set[bytes]) -> None:
        """
        Args:
            seen: gains the id if the message is in the report now.
        """
        body = self._client.hget(self._bodies(source), id)
        if body is None:
            return
        try:
            store = self._application.prepare_job(body, report)
            if not (dry_run or self._move(source, id, holder, store)):
                return
        except Unmovable as refusal:
            report.add_left(q_name(source), refusal.what, refusal.advice)
        else:
            report.add_moved(q_name(source))
        seen.add(id)

    def _move(self, source: str, id: bytes, holder: str, store: Callable[[], None]) -> bool:
        """
        Move one message to the database. False if a Dramatiq worker took it first.
        """
        ours = self._acks(WORKER, source)
        if not self._claim([holder, ours, self._key(HEARTBEATS)], [id, WORKER, current_millis()]):
            return False
        try:
            store()
        except Unmovable:  # to the end, so that several keep their order
            self._client.pipeline().srem(ours, id).rpush(self._key(source), id).execute()
            raise
        except BaseException:
            self._client.pipeline().srem(ours, id).lpush(self._key(source), id).execute()
            raise
        self._client.pipeline().srem(ours, id).hdel(self._bodies(source), id).execute()
        return True

    def _report_rest(self, queue: str, seen: set[bytes], report: Report) -> None:
        for source in (dq_name(queue), queue):  # in the direction in which a worker passes delayed messages on
            holders = self._locate(source)
            for id in self._client.hkeys(self._bodies(source)):
                if id in holders and id not in seen:
                    report.add_left(queue, *(HELD if self._is_held(source, holders[id]) else LATE))
        self._mention_dead_letters(queue, report)

    def _mention_dead_letters(self, queue: str, report: Report) -> None:
        mention_dead_letters(report, queue, self._client.hlen(self._bodies(xq_name(queue))))

    def _key(self, name: str) -> str:
        return f"{self._broker.namespace}:{name}"

    def _bodies(self, source: str) -> str:
        return self._key(f"{source}.msgs")

    def _acks(self, worker: str, source: str) -> str:
        return self._key(f"__acks__.{worker}.{source}")
