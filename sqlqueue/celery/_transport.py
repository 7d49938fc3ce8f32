"""
What an attached application gets for a connection to its broker. It can probe the database, and count or purge a queue.
"""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple, NoReturn

import kombu
import sqlalchemy as sa
from kombu.transport import TRANSPORT_ALIASES, base

from .._admin.worker_descriptions import healthy_workers
from .._database.dialects.urls import broker_label, read_url
from .._queue import parts_of
from .._tasks.bridge import Bridge
from .._version import __version__
from ..errors import NotConfigured
from ._events import NO_EVENTS
from ._reading import Unreachable, count_due, read_shards

__all__ = ["Transport", "connection"]

NAME = "sqlqueue"
NO_BROKER = (
    "this application has no broker, so its channels have no {}. Send tasks through the application, "
    f"and run them with «celery worker» or «sqlqueue work»; {NO_EVENTS}"
)

TRANSPORT_ALIASES[NAME] = f"{__name__}:Transport"  # `celery report` gives the broker URL to Kombu


class QueueCounts(NamedTuple):
    queue: str
    message_count: int
    consumer_count: int


class Unsupported(NotConfigured, AttributeError):
    """
    An AttributeError too, so that `hasattr` works on a channel.
    """


class Channel(base.StdChannel):  # type: ignore[misc]  # Kombu has no types
    channel_id = 1

    def __init__(self, transport: Transport, bridge: Bridge) -> None:
        self.connection = transport
        self._bridge = bridge

    def queue_declare(self, queue: str = "", passive: bool = False, *flags: object, **options: object) -> QueueCounts:
        if not passive:
            raise NotConfigured(NO_BROKER.format("queue_declare without passive=True"))
        due = read_shards(self._bridge, partial(count_due, queue=queue), needs_all=True)
        by_shard = read_shards(self._bridge, healthy_workers, needs_all=True)
        workers = [worker.info for found in by_shard.values() for worker in found]
        consumers = {worker.name for worker in workers if not worker.queues or queue in worker.queues}
        return QueueCounts(queue, sum(due.values()), len(consumers))

    def queue_purge(self, queue: str = "", **options: object) -> int:
        return sum(shard.clear(queue) for shard in self._bridge.each_shard())

    def close(self) -> None:
        return

    def __getattr__(self, name: str) -> NoReturn:
        raise Unsupported(NO_BROKER.format(name))


class Transport(base.Transport):  # type: ignore[misc]  # Kombu has no types
    driver_type = driver_name = NAME
    can_parse_url = True  # makes Kombu call `as_uri`
    connection_errors = (Unreachable,)

    @property
    def _bridge(self) -> Bridge:
        bridge: Bridge | None = self.client.transport_options.get("bridge")
        if bridge is None:
            raise NotConfigured(
                "sqlqueue is no broker for Kombu: use app.connection() of an application that is attached, "
                "by attach(app, queue) or by CELERY_LOADER=sqlqueue.celery.loader:Loader"
            )
        return bridge

    def establish_connection(self) -> object:
        database = parts_of(self._bridge.each_shard()[0]).database
        if database.is_configured and database.in_memory_engine is None:  # unit tests may have nothing to connect to
            read_shards(self._bridge, lambda connection, tables: connection.scalar(sa.select(1)), needs_all=False)
        return self

    def close_connection(self, connection: object) -> None:
        return

    def create_channel(self, connection: object) -> Channel:
        return Channel(self, self._bridge)

    def driver_version(self) -> str:
        return __version__

    def as_uri(self, uri: str, *arguments: object, **options: object) -> str:
        if self.client.uri_prefix:
            return broker_label(read_url(uri))
        shards = self._bridge.each_shard() if self.client.transport_options.get("bridge") else []
        sources = [parts_of(shard).database.source for shard in shards]
        return ";".join(broker_label(source) for source in sources if source is not None) or f"{NAME}://"


class Connection(kombu.Connection):  # type: ignore[misc]  # Kombu has no types
    """
    It holds no socket that could break, so each probe asks the database again.
    """

    def connect(self) -> Any:
        self._connection = None
        return super().connect()

    def ensure_connection(self, *arguments: object, **options: object) -> Any:
        self._connection = None
        return super().ensure_connection(*arguments, **options)


def connection(*broker: object, bridge: Bridge | None = None, **settings: object) -> kombu.Connection:
    # Kombu's pools tell connections apart by their options, and copy those.
    return Connection(transport=NAME, transport_options={"bridge": bridge})
