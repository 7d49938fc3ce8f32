"""
Copies a queue from one database to another.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from typing import Any

import sqlalchemy as sa

from .._database import database_of
from .._database.controls import PAUSE, list_controls, set_control
from .._database.queue_database import QueueDatabase
from .._database.schema import Tables
from ..errors import SqlQueueError
from .workers import list_workers

__all__ = ["copy_queue"]

GROUP = 1000
MARK, COMPLETE = "copied_from", "complete"


def copy_queue(source: QueueDatabase, target: QueueDatabase, tables: Tables, tell: Callable[[int, int], object]) -> dict[str, int]:
    """
    Copy jobs, failed jobs, unique keys, batches, schedules and pauses. Returns how many rows of each table the target has then.

    Each group of rows is one transaction, in the order of the keys. So after an interruption the next call goes on where this one was.

    Args:
        tell: called with how many rows are copied, and how many there are.

    Raises:
        SqlQueueError: a worker uses one of the databases, the target has jobs of its own, or the copy is complete already.
    """
    for database, role in ((source, "source"), (target, "target")):
        if any(worker.alive for worker in database.read(lambda connection: list_workers(connection, tables))):
            raise SqlQueueError(f"a worker uses the {role}: stop all workers first, and wait a minute if one was killed")
    copied = (tables.jobs, tables.failed, tables.keys, tables.turns, tables.batches, tables.batch_changes, tables.schedules)
    name = hashlib.sha256(str(source.engine.url).encode()).hexdigest()
    mark = target.read(lambda connection: list_controls(connection, tables)).get(MARK)
    if mark == COMPLETE:
        raise SqlQueueError("a queue was copied to the target already: its jobs may have run there, and would run again")
    is_empty = target.read(lambda connection: not any(_count(connection, table) for table in copied))
    if mark != name and not is_empty:
        raise SqlQueueError("the target has jobs of its own: only an empty queue can take those of another one")
    target.write(lambda connection: set_control(connection, tables, MARK, name))
    for control in source.read(lambda connection: list_controls(connection, tables)):
        if control.startswith(PAUSE):
            target.write(lambda connection, control=control: set_control(connection, tables, control))  # type: ignore[misc]
    wanted = {table: source.read(lambda connection, table=table: _count(connection, table)) for table in copied}  # type: ignore[misc]
    counts: dict[str, int] = {}
    for table in copied:
        for rows in _groups(source, target, table):
            target.write(lambda connection, table=table, rows=rows: _insert(connection, table, rows))  # type: ignore[misc]
            done = target.read(lambda connection, table=table: _count(connection, table))  # type: ignore[misc]
            tell(sum(counts.values()) + done, sum(wanted.values()))
        counts[table.name] = target.read(lambda connection, table=table: _count(connection, table))  # type: ignore[misc]
        if counts[table.name] != wanted[table]:
            there = f"{wanted[table]} rows in the source and {counts[table.name]} in the target"
            raise SqlQueueError(f"{table.name} has {there}: somebody has used one of them meanwhile")
    target.write(lambda connection: _finish(connection, tables))
    return counts


def _finish(connection: sa.Connection, tables: Tables) -> None:
    database_of(connection.dialect).continue_ids(connection, tables)
    set_control(connection, tables, MARK, COMPLETE)


def _groups(source: QueueDatabase, target: QueueDatabase, table: sa.Table) -> Iterator[list[dict[str, Any]]]:
    """
    The rows of the source in the order of their keys, from the first one on that the target may not have.
    """
    (key,) = table.primary_key.columns
    last = None
    if isinstance(key.type, sa.Integer | sa.BigInteger):  # texts are sorted differently by each database
        last = target.read(lambda connection: connection.scalar(sa.select(sa.func.max(key))))
    while True:
        query = sa.select(table).order_by(key).limit(GROUP)
        query = query if last is None else query.where(key > last)
        rows = source.read(lambda connection, query=query: [dict(row) for row in connection.execute(query).mappings()])  # type: ignore[misc]
        if not rows:
            return
        yield rows
        last = rows[-1][key.name]


def _insert(connection: sa.Connection, table: sa.Table, rows: list[dict[str, Any]]) -> None:
    (key,) = table.primary_key.columns
    there = set(connection.scalars(sa.select(key).where(key.in_([row[key.name] for row in rows]))))
    database = database_of(connection.dialect)
    missing = [
        {name: database.storable(connection, value) if isinstance(value, str) else value for name, value in row.items()}
        for row in rows
        if row[key.name] not in there
    ]
    if missing:
        connection.execute(sa.insert(table), missing)


def _count(connection: sa.Connection, table: sa.Table) -> int:
    return connection.execute(sa.select(sa.func.count()).select_from(table)).scalar_one()
