"""
How a push on PostgreSQL wakes workers of other processes: NOTIFY and LISTEN.

To notify costs a transaction a quarter of its speed. So a push does it only while a worker is marked as asleep.
"""

from __future__ import annotations

import contextlib
import hashlib
import selectors
import socket
import time
from collections.abc import Callable, Iterable
from typing import Any

import sqlalchemy as sa
from sqlalchemy.engine import Engine

from ..expressions import after
from ..schema import Tables
from .base import ListenerLost

__all__ = ["HEARTBEAT_VALID", "NotificationListener", "channel_of", "queue_list", "wake_row_of", "wake_sleepers"]

HEARTBEAT_VALID = 60
"""Seconds after its last heartbeat for which a worker that is marked as asleep is taken for alive."""
LONGEST_CHANNEL = 63  # bytes


def wake_row_of(tables: Tables) -> sa.ColumnElement[Any]:
    """
    For RETURNING of an INSERT or UPDATE of a job: notifies `channel` at the commit, if a worker sleeps that watches the
    job's queue.
    """
    lane = sa.func.concat(_QUEUE, _constant("' '"), sa.column("priority"))
    return sa.case((_sleeper(tables), _notification(lane))).label("woken")


def wake_sleepers(tables: Tables) -> sa.ScalarSelect[int]:
    """
    Notifies `channel` at the commit of each queue in the array `queues` that a sleeping worker watches.
    """
    queues = sa.bindparam("queues", type_=sa.ARRAY(sa.Text()))
    pushed = sa.select(sa.func.unnest(queues).label(_QUEUE.name)).subquery("pushed")
    return sa.select(sa.func.count(_notification(_QUEUE))).select_from(pushed).where(_sleeper(tables)).scalar_subquery()


_QUEUE: sa.ColumnClause[str] = sa.column("queue", sa.Text())
"""The column of the enclosing statement. SQLAlchemy cannot correlate a subquery to the table of an INSERT."""


def _notification(what: sa.ColumnElement[str]) -> sa.ColumnElement[Any]:
    # As text: what the function returns has a type that not every driver knows.
    return sa.cast(sa.func.pg_notify(sa.bindparam("channel", type_=sa.Text()), sa.cast(what, sa.Text())), sa.Text())


def _sleeper(tables: Tables) -> sa.Exists:
    workers = tables.workers.c
    alive = workers.heartbeat > after(_constant(f"{-HEARTBEAT_VALID * 1_000_000}"))
    comma = _constant("','")
    named = sa.func.strpos(workers.queues, sa.func.concat(comma, _QUEUE, comma)) > _constant("0")
    return sa.exists().where(workers.asleep, alive, sa.or_(workers.queues == comma, named))


def _constant(sql: str) -> sa.ColumnElement[Any]:
    """
    A literal in the SQL text. Each bound parameter would cost time in the client and in the server.
    """
    return sa.literal_column(sql)


def queue_list(queues: Iterable[str]) -> str:
    """
    How a worker's queues are stored: each name stands between two commas. A comma alone stands for all queues.
    """
    return "".join(f",{queue}" for queue in queues) + ","


def channel_of(connection: sa.Connection, tables: Tables) -> str:
    """
    The channel of these tables, in the schema that the connection's `schema_translate_map` puts them in.
    """
    schema = connection.schema_for_object(tables.jobs)
    name = f"{schema}.{tables.jobs.name}" if schema else tables.jobs.name
    if len(name.encode()) <= LONGEST_CHANNEL:
        return name
    return f"sqlqueue_{hashlib.sha256(name.encode()).hexdigest()[:40]}"


class NotificationListener:
    """
    Listens to notifications. Each names a queue, or a queue and a priority.
    """

    def __init__(
        self,
        engine: Engine,
        tables: Tables,
        queues: Iterable[str],
        wakeup: socket.socket,
        set_up: Callable[[sa.Connection], None],
    ) -> None:
        self._queues = frozenset(queues)
        self._wakeup = wakeup
        self._heard = False
        self._lanes: set[tuple[str, int]] = set()
        self._selector = selectors.DefaultSelector()
        self._selector.register(wakeup, selectors.EVENT_READ)
        self.connection: sa.Connection = engine.connect().execution_options(isolation_level="AUTOCOMMIT")
        driver: Any = self.connection.connection.driver_connection
        self._driver = driver
        try:
            self.connection.detach()  # it stays open for long, and the pool may have no other one
            set_up(self.connection)
            # The handler gets the notifications that arrive while a statement runs.
            self._driver.add_notify_handler(lambda note: self._hear(note.payload))
            self._driver.prepare_threshold = 0  # the few statements on this connection are sent again and again
            # Planning would add to each wakeup.
            self.connection.exec_driver_sql("SET plan_cache_mode = force_generic_plan")
            channel = engine.dialect.identifier_preparer.quote_identifier(channel_of(self.connection, tables))
            self.connection.exec_driver_sql(f"LISTEN {channel}")
            self._selector.register(self._driver.fileno(), selectors.EVENT_READ)
        except BaseException:
            self.close()
            raise

    def wait(self, timeout: float) -> bool:
        until = time.monotonic() + timeout
        while not self._heard:
            ready = [key.fileobj for key, _ in self._selector.select(max(until - time.monotonic(), 0.0))]
            if not ready or self._wakeup in ready:
                break
            self._read()
        heard = self._heard
        self._heard = False
        return heard

    def _read(self) -> None:
        pg = self._driver.pgconn
        try:
            pg.consume_input()
            while (note := pg.notifies()) is not None:
                self._hear(note.extra.decode(errors="replace"))
        except Exception as error:  # the driver's own, not yet one of SQLAlchemy's
            self.connection.invalidate()  # SQLAlchemy would log the traceback of a ROLLBACK that fails
            raise ListenerLost(str(error)) from error

    def _hear(self, text: str) -> None:
        queue, *lane = text.split(" ")
        if self._queues and queue not in self._queues:
            return
        self._heard = True
        with contextlib.suppress(ValueError):  # anybody may send anything here. To hear of the queue is enough.
            (priority,) = lane
            self._lanes.add((queue, int(priority)))

    def announced(self) -> list[tuple[str, int]]:
        lanes = self._lanes
        self._lanes = set()
        return list(lanes)

    def close(self) -> None:
        self._selector.close()
        self.connection.close()
        self._driver.close()  # SQLAlchemy does not close a detached connection that it takes for lost
