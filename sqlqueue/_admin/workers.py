"""
The table of workers: one row for each that is running.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

import sqlalchemy as sa

from .._database import after, database_of, now, queue_list
from .._database.schema import Tables, built_once
from .._version import __version__

__all__ = [
    "WorkerInfo",
    "delete_dead_workers",
    "deregister_worker",
    "is_unserved",
    "list_workers",
    "register_worker",
    "set_asleep",
    "write_heartbeat",
]

ALIVE_FOR = 60.0  # seconds after a heartbeat
DEAD_AFTER = 600.0  # seconds after which the row is deleted


@dataclass(frozen=True, slots=True)
class WorkerInfo:
    """
    A worker that is running, as it has written itself down.
    """

    name: str
    """Its host, its process id and a random part. Jobs that it holds have the same name in `reserved_by`."""
    queues: tuple[str, ...]
    """The queues that it takes jobs from, in order of precedence; none for all queues."""
    version: str
    """The version of sqlqueue that it runs."""
    since: datetime
    """When it was started."""
    heartbeat: datetime
    """When it was last heard of. A live worker writes this every 10 seconds; one that was killed is listed for ten more minutes."""
    running: Mapping[int, str]
    """The jobs that it ran at that moment: their names by their ids, the oldest run first, at most 100."""
    ended: int
    """How many runs had ended by then."""
    alive: bool
    """Whether it was heard of within the last minute."""


def register_worker(connection: sa.Connection, tables: Tables, name: str, queues: Sequence[str], *, asleep: bool = False) -> None:
    """
    Insert the row of a worker, unless it is there.
    """
    values = {
        "id": name,
        "queues": queue_list(queues),
        "version": __version__,
        "since": now(),
        "heartbeat": now(),
        "asleep": asleep,
        "ended": 0,
    }
    database_of(connection.dialect).insert_if_absent(connection, tables.workers, values)


def write_heartbeat(connection: sa.Connection, tables: Tables, name: str, running: Mapping[int, str], ended: int) -> bool:
    """
    Record that a worker is alive, what it runs, and how many runs have ended. Returns False if its row is gone.
    """
    return connection.execute(_heartbeat(tables), {"worker": name, "jobs": json.dumps(running), "runs": ended}).rowcount > 0


def set_asleep(connection: sa.Connection, tables: Tables, name: str, *, asleep: bool) -> None:
    """
    Say whether pushes have to wake a worker.
    """
    connection.execute(_asleep(tables), {"worker": name, "is_asleep": asleep})


def deregister_worker(connection: sa.Connection, tables: Tables, name: str) -> None:
    """
    Delete the row of a worker that ends.
    """
    connection.execute(sa.delete(tables.workers).where(tables.workers.c.id == name))


def delete_dead_workers(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete the rows of workers that were killed. One that was only slow registers again.
    """
    workers = tables.workers.c
    is_dead = workers.heartbeat < after(sa.literal(-int(DEAD_AFTER * 1_000_000), sa.BigInteger()))
    # Nearly always there are none, and a DELETE that looks for them waits on InnoDB for every heartbeat that is being written.
    if dead := connection.scalars(sa.select(workers.id).where(is_dead)).all():
        connection.execute(sa.delete(tables.workers).where(workers.id.in_(dead), is_dead))


def list_workers(connection: sa.Connection, tables: Tables) -> list[WorkerInfo]:
    """
    All workers, the one that was started first at the beginning.
    """
    workers = tables.workers.c
    same = (workers.id, workers.queues, workers.version, workers.since, workers.heartbeat, workers.running, workers.ended)
    return [
        WorkerInfo(
            name=row.id,
            queues=tuple(name for name in row.queues.split(",") if name),
            version=row.version,
            since=row.since,
            heartbeat=row.heartbeat,
            ended=row.ended,
            alive=bool(row.alive),
            running={int(id): name for id, name in json.loads(row.running or "{}").items()},
        )
        for row in connection.execute(sa.select(*same, _alive(tables).label("alive")).order_by(workers.since, workers.id))
    ]


def is_unserved(connection: sa.Connection, tables: Tables, schema: str) -> bool:
    """
    Whether the tables of these names in another schema have due jobs and no live worker.
    """
    query = sa.select(sa.exists().where(tables.jobs.c.available_at <= now()) & ~sa.exists().where(_alive(tables)))
    return bool(connection.scalar(query, execution_options={"schema_translate_map": {tables.jobs.schema: schema}}))


def _alive(tables: Tables) -> sa.ColumnElement[bool]:
    return tables.workers.c.heartbeat > after(sa.literal(-int(ALIVE_FOR * 1_000_000), sa.BigInteger()))


@built_once
def _heartbeat(tables: Tables) -> sa.Update:
    workers = tables.workers
    values = {"heartbeat": now(), "running": sa.bindparam("jobs"), "ended": sa.bindparam("runs")}
    return sa.update(workers).where(workers.c.id == sa.bindparam("worker")).values(values)


@built_once
def _asleep(tables: Tables) -> sa.Update:
    workers = tables.workers
    asleep = sa.bindparam("is_asleep", type_=sa.Boolean())
    return sa.update(workers).where(workers.c.id == sa.bindparam("worker")).values(asleep=asleep)
