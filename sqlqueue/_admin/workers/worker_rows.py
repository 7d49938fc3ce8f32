"""
The table of workers: one row for each that is running.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import after, database_of, now, queue_list
from sqlqueue._database.controls import DRAINING, TROUBLE, is_under, remove_control, set_control
from sqlqueue._database.expressions import microseconds
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.health_thresholds import ALIVE_FOR, DEAD_AFTER, OVERDUE
from sqlqueue._version import __version__

__all__ = [
    "Idle",
    "WorkerInfo",
    "count_peers",
    "delete_dead_worker",
    "deregister_worker",
    "describe_unserved",
    "has_other_workers",
    "is_unserved",
    "list_workers",
    "register_worker",
    "report_stopping",
    "report_trouble",
    "set_idle",
    "unserved_queues",
    "was_running_jobs",
    "write_heartbeat",
]


class Idle(Enum):
    """
    Whether a worker is registered as idle, and how it finds new jobs then.
    """

    NO = auto()
    NOTIFIED = auto()
    """The column `asleep` is true, which makes pushes on PostgreSQL notify."""
    POLLING = auto()
    """The column `queues` ends with a second comma."""


@dataclass(frozen=True, slots=True)
class WorkerInfo:
    """
    A worker, as recorded in the workers table.
    """

    name: str
    """Its host, its process id and a random part. The jobs that it holds show this name as their `worker`."""
    queues: tuple[str, ...]
    """The queues that it takes jobs from, in order of precedence; none for all queues."""
    version: str
    """The version of sqlqueue that it runs."""
    since: datetime
    """When it was started."""
    heartbeat: datetime
    """Its last heartbeat. A live worker writes one every 10 seconds; a killed one is listed for ten minutes or more."""
    running: Mapping[int, str]
    """The jobs that it ran at that moment: their names by their ids, the oldest run first, at most 100."""
    ended: int
    """How many runs had ended by then."""
    alive: bool
    """Whether it has written a heartbeat within the last minute."""
    trouble: str | None = None
    """Why it has been unable to claim, renew or settle for 45 seconds, although it is alive. None if it is healthy."""
    stopping: str | None = None
    """Why it takes no more jobs, such as `"max memory"`. It exits when those in `running` have ended."""
    running_seconds: Mapping[int, float] = field(default_factory=dict)
    """For how long each job in `running` had run at the heartbeat, by its id. Empty for workers older than 2.0."""


def register_worker(
    connection: sa.Connection, tables: Tables, name: str, queues: Sequence[str], *, idle: Idle = Idle.NO
) -> None:
    """
    Insert the row of a worker, unless it is there.
    """
    values = {
        "id": name,
        "queues": _stored_queues(queues, idle),
        "version": __version__,
        "since": now(),
        "heartbeat": now(),
        "asleep": idle is Idle.NOTIFIED,
        "ended": 0,
    }
    database_of(connection.dialect).insert_if_absent(connection, tables.workers, values)


def has_other_workers(connection: sa.Connection, tables: Tables, name: str) -> bool:
    """
    Whether any other worker has a row, however old its heartbeat is.
    """
    workers = tables.workers.c
    return connection.scalar(sa.select(workers.id).where(workers.id != name).limit(1)) is not None


def write_heartbeat(
    connection: sa.Connection, tables: Tables, name: str, running: Iterable[tuple[int, str, float]], ended: int
) -> bool:
    """
    Record that a worker is alive, what it runs, and how many runs have ended. Returns False if its row is gone.

    Args:
        running: each job's id, its name, and the seconds since its run began.
    """
    # Release 1.0 reads every key as an id and its value as a name. So each id is written twice, the name last:
    # `json.loads` keeps only the last value of a repeated key.
    entries = (f'"{id}": {seconds:.3f}, "{id}": {json.dumps(job)}' for id, job, seconds in running)
    values = {"worker": name, "jobs": f"{{{', '.join(entries)}}}", "runs": ended}
    return connection.execute(_heartbeat(tables), values).rowcount > 0


def set_idle(connection: sa.Connection, tables: Tables, name: str, queues: Sequence[str], idle: Idle) -> None:
    """
    Register a worker as idle or busy.
    """
    values = {"worker": name, "served": _stored_queues(queues, idle), "is_asleep": idle is Idle.NOTIFIED}
    connection.execute(_idling(tables), values)


def count_peers(tables: Tables, name: str, queues: Sequence[str]) -> Query:
    """
    A query for one row that counts the other live workers of the same queues.

    `peers` is all of them. `notified` and `polling` are the idle ones, and `notified_before` and `polling_before` those
    whose names sort before this one.
    """
    workers = tables.workers.c
    polling = _stored_queues(queues, Idle.POLLING)
    counts: list[sa.ColumnElement[Any]] = [sa.func.count().label("peers")]
    for label, is_idle in (("notified", workers.asleep), ("polling", workers.queues == polling)):
        counts.append(sa.func.count(sa.case((is_idle, workers.id))).label(label))
        counts.append(sa.func.count(sa.case((is_idle & (workers.id < name), workers.id))).label(f"{label}_before"))
    has_same_queues = (workers.queues == queue_list(queues)) | (workers.queues == polling)
    return sa.select(*counts).where(workers.id != name, has_same_queues, workers.heartbeat > _ago(OVERDUE))


def deregister_worker(connection: sa.Connection, tables: Tables, name: str) -> None:
    """
    Delete the row of a worker that ends.
    """
    connection.execute(sa.delete(tables.workers).where(tables.workers.c.id == name))


def report_trouble(connection: sa.Connection, tables: Tables, name: str, trouble: str | None) -> None:
    """
    Record why a worker cannot do its work, or that it can again.
    """
    _report(connection, tables, TROUBLE + name, trouble)


def report_stopping(connection: sa.Connection, tables: Tables, name: str, reason: str | None) -> None:
    """
    Record why a worker is stopping, or with None delete that record.
    """
    _report(connection, tables, DRAINING + name, reason)


def _report(connection: sa.Connection, tables: Tables, control: str, text: str | None) -> None:
    if text is None:
        remove_control(connection, tables, control)
    else:
        set_control(connection, tables, control, database_of(connection.dialect).storable(connection, text))


def delete_dead_worker(connection: sa.Connection, tables: Tables, name: str) -> None:
    """
    Delete the row of a worker that was killed. One that was only slow registers again.
    """
    workers = tables.workers.c
    connection.execute(sa.delete(tables.workers).where(workers.id == name, workers.heartbeat <= _ago(DEAD_AFTER)))


def was_running_jobs(connection: sa.Connection, tables: Tables, name: str) -> bool:
    """
    Whether a worker's last heartbeat lists a running job.
    """
    workers = tables.workers.c
    running = connection.scalar(sa.select(workers.running).where(workers.id == name))
    return bool(json.loads(running or "{}"))


def list_workers(connection: sa.Connection, tables: Tables) -> list[WorkerInfo]:
    """
    List all workers, the oldest first.
    """
    workers = tables.workers.c
    reported = sa.select(tables.controls).where(is_under(tables, TROUBLE, DRAINING))
    reports = {row.name: row.value for row in connection.execute(reported)}
    columns = workers["id", "queues", "version", "since", "heartbeat", "running", "ended"]
    query = sa.select(*columns, _alive(tables).label("alive")).order_by(workers.since, workers.id)
    return [
        WorkerInfo(
            name=row.id,
            queues=_read_queues(row.queues),
            version=row.version,
            since=row.since,
            heartbeat=row.heartbeat,
            ended=row.ended,
            alive=bool(row.alive),
            trouble=reports.get(TROUBLE + row.id),
            stopping=reports.get(DRAINING + row.id),
            running=_read_running(row.running, str),
            running_seconds=_read_running(row.running, float),
        )
        for row in connection.execute(query)
    ]


def unserved_queues(connection: sa.Connection, tables: Tables, queues: Iterable[str]) -> set[str]:
    """
    Those of the queues that no live worker takes jobs from.
    """
    unserved = set(map(str, queues))  # a damaged row may hold any type
    for stored in connection.scalars(sa.select(tables.workers.c.queues).where(_alive(tables))).all():
        if not (served := _read_queues(stored)):
            return set()
        unserved.difference_update(served)
    return unserved


def describe_unserved(queue: str) -> str:
    return f"no live worker takes jobs from the queue {queue}"


def is_unserved(connection: sa.Connection, tables: Tables, schema: str) -> bool:
    """
    Whether the queue's tables in another schema have due jobs and no live worker.
    """
    query = sa.select(sa.exists().where(tables.jobs.c.available_at <= now()) & ~sa.exists().where(_alive(tables)))
    return bool(connection.scalar(query, execution_options={"schema_translate_map": {tables.jobs.schema: schema}}))


def _stored_queues(queues: Sequence[str], idle: Idle) -> str:
    return queue_list(queues) + ("," if idle is Idle.POLLING else "")


def _read_queues(stored: str) -> tuple[str, ...]:
    return tuple(name for name in stored.split(",") if name)


def _read_running[T](stored: str | None, kind: type[T]) -> dict[int, T]:
    """
    The names or the durations of a worker's jobs, by id.
    """
    entries = json.loads(stored or "{}", object_pairs_hook=list)
    return {int(id): value for id, value in entries if isinstance(value, kind)}


def _alive(tables: Tables) -> sa.ColumnElement[bool]:
    return tables.workers.c.heartbeat > _ago(ALIVE_FOR)


def _ago(seconds: float) -> sa.ColumnElement[datetime]:
    return after(-microseconds(seconds))


@built_once
def _heartbeat(tables: Tables) -> sa.Update:
    workers = tables.workers
    values = {"heartbeat": now(), "running": sa.bindparam("jobs"), "ended": sa.bindparam("runs")}
    return sa.update(workers).where(workers.c.id == sa.bindparam("worker")).values(values)


@built_once
def _idling(tables: Tables) -> sa.Update:
    workers = tables.workers
    values = {"queues": sa.bindparam("served"), "asleep": sa.bindparam("is_asleep", type_=sa.Boolean())}
    return sa.update(workers).where(workers.c.id == sa.bindparam("worker")).values(values)
