"""
The Kombu transport of an attached application. It can only probe the database, and count or purge a queue.
"""

from functools import partial
from typing import Any, NamedTuple, NoReturn

import click
import kombu
import sqlalchemy as sa
from kombu.transport import TRANSPORT_ALIASES, base

from celery import current_app
from sqlqueue._admin.workers.worker_descriptions import healthy_workers
from sqlqueue._database.dialects.urls import BROKER_SCHEME, broker_label, consumer_url, read_url
from sqlqueue._queue import Queue, parts_of
from sqlqueue._tasks.bridge import each_shard
from sqlqueue._version import __version__
from sqlqueue.errors import NotConfigured

from ._events import NO_EVENTS
from ._reading import Unreachable, count_due, read_shards
from ._settings import queue_for

__all__ = ["Transport", "connection", "is_database", "label_of", "purge"]

NAME = "sqlqueue"
NO_BROKER = (
    "this application has no broker, so its channels have no {}. Send tasks through an application "
    "that is attached, by attach(app, queue) or by CELERY_LOADER=sqlqueue.celery.loader:Loader, "
    f"and run them with «celery worker» or «sqlqueue work»; {NO_EVENTS}"
)

TRANSPORT_ALIASES[NAME] = f"{__name__}:Transport"  # `celery report` gives the broker URL to Kombu


class QueueCounts(NamedTuple):
    queue: str
    message_count: int
    consumer_count: int


class Unsupported(NotConfigured, AttributeError):
    """
    Raised for a channel method that we lack. An AttributeError, so that `hasattr` works.
    """


class Channel(base.StdChannel):  # type: ignore[misc]  # Kombu has no types
    channel_id = 1

    def __init__(self, transport: Transport, queue: Queue) -> None:
        self.connection = transport
        self._queue = queue

    def queue_declare(self, queue: str = "", *flags: object, **options: object) -> QueueCounts:
        """
        Count a queue's due jobs and workers. Nothing is declared, but `SimpleQueue` calls this to count.
        """
        due = read_shards(self._queue, partial(count_due, queue=queue), needs_all=True)
        by_shard = read_shards(self._queue, healthy_workers, needs_all=True)
        workers = [worker.info for found in by_shard.values() for worker in found]
        consumers = {worker.name for worker in workers if not worker.queues or queue in worker.queues}
        return QueueCounts(queue, sum(due.values()), len(consumers))

    def queue_purge(self, queue: str = "", **options: object) -> int:
        return purge(self._queue, queue)

    def exchange_declare(self, *arguments: object, **options: object) -> None:
        return  # sends are routed by the application's settings

    queue_bind = exchange_declare

    def basic_cancel(self, consumer_tag: str) -> None:
        return  # a SimpleQueue looks this up when it is closed

    def close(self) -> None:
        return

    def __getattr__(self, name: str) -> NoReturn:
        raise Unsupported(NO_BROKER.format(name))


class Transport(base.Transport):  # type: ignore[misc]  # Kombu has no types
    driver_type = NAME
    driver_name = NAME
    can_parse_url = True  # makes Kombu call `as_uri`
    connection_errors = (Unreachable,)

    @property
    def _queue(self) -> Queue:
        queue: Queue | None = self.client.transport_options.get("queue")
        if queue is not None:
            return queue
        if not self.client.uri_prefix:
            raise NotConfigured("this connection names no database: use app.connection() of an attached application")
        return queue_for(current_app, self.client.hostname)

    def establish_connection(self) -> object:
        database = parts_of(each_shard(self._queue)[0]).database
        if database.is_configured and database.in_memory_engine is None:  # unit tests may have nothing to connect to
            read_shards(self._queue, lambda connection, tables: connection.scalar(sa.select(1)), needs_all=False)
        return self

    def close_connection(self, connection: object) -> None:
        return

    def create_channel(self, connection: object) -> Channel:
        return Channel(self, self._queue)

    def driver_version(self) -> str:
        return __version__

    def as_uri(self, uri: str, *arguments: object, **options: object) -> str:
        if self.client.uri_prefix:
            return broker_label(read_url(uri))
        return label_of(self.client.transport_options.get("queue"))


class Connection(kombu.Connection):  # type: ignore[misc]  # Kombu has no types
    """
    A Kombu connection without a socket that could break, so each probe queries the database again.
    """

    def connect(self) -> Any:
        self._connection = None
        return super().connect()

    def ensure_connection(self, *arguments: object, **options: object) -> Any:
        self._connection = None
        return super().ensure_connection(*arguments, **options)


def connection(queue: Queue | None = None) -> kombu.Connection:
    # Kombu's pools tell connections apart by their options, and copy those.
    return Connection(transport=NAME, transport_options={"queue": queue})


def is_database(given: kombu.Connection) -> bool:
    return bool(given.transport_cls == NAME)


def label_of(queue: Queue | None) -> str:
    shards = [] if queue is None else each_shard(queue)
    sources = [parts_of(shard).database.source for shard in shards]
    return ";".join(broker_label(source) for source in sources if source is not None) or f"{NAME}://"


def purge(queue: Queue, name: str) -> int:
    """
    Delete a queue's waiting jobs. Refuses if `celery -b` names another broker.
    """
    url = _broker_of_command()
    if url and not (url.startswith(BROKER_SCHEME) and broker_label(consumer_url(url)) == label_of(queue)):
        raise click.UsageError(
            "this application is attached to sqlqueue, so purge would delete the tasks in its database, and not "
            "those in the broker that you have named. To purge the database, leave out -b. "
            "To purge the broker, leave out -A, unset CELERY_LOADER, and name the queues with -Q"
        )
    return sum(shard.clear(name) for shard in each_shard(queue))


def _broker_of_command() -> str | None:
    """
    The value of `celery -b`. None for `celery worker`, whose start script may still name the old broker.
    """
    context = click.get_current_context(silent=True)
    root = context and context.find_root()
    if root is None or root.command.name != "celery" or root.invoked_subcommand == "worker":
        return None
    is_typed = root.get_parameter_source("broker") is click.core.ParameterSource.COMMANDLINE
    return str(root.params["broker"]) if is_typed else None
