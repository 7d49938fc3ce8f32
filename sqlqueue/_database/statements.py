"""
Statements that several features need, on any database.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._model.deliveries.own_headers import OUTPUT, STEPS

from .dialects.base import in_groups
from .dialects.notifications import channel_of, wake_more, wake_sleepers
from .dialects.urls import database_of
from .expressions import now
from .schema import Query, Tables, built_once

__all__ = [
    "delete_by_keys",
    "has_output",
    "has_steps",
    "lock_or_insert",
    "read_by_keys",
    "read_clock",
    "update_row",
    "wake_other_workers",
    "wake_workers",
]


def has_steps(table: sa.Table) -> sa.ColumnElement[bool]:
    """
    Whether a queued, failed or finished job has stored a step.

    A queued one then counts as started, although it may have no lease.
    """
    return table.c.headers.is_not(None) & table.c.headers.like(f'%"{STEPS.name}":%')


def has_output(table: sa.Table) -> sa.ColumnElement[bool]:
    return table.c.headers.like(f'%"{OUTPUT.name}":%')


def read_clock(connection: sa.Connection) -> datetime:
    """
    The database's time.
    """
    return connection.execute(sa.select(now())).scalar_one()


def read_by_keys(connection: sa.Connection, query: sa.Executable, keys: Iterable[Any]) -> list[sa.Row[Any]]:
    """
    Run a query for any number of keys, passed in groups as the parameter `ids`. They are sorted to avoid deadlocks.
    """
    rows: list[sa.Row[Any]] = []
    for group in in_groups(sorted(keys)):
        rows += connection.execute(query, {"ids": group}).all()
    return rows


def delete_by_keys(connection: sa.Connection, table: sa.Table, keys: Iterable[Any]) -> None:
    """
    Delete any number of rows by their primary keys, in sorted order.
    """
    for group in in_groups(sorted(keys)):
        connection.execute(database_of(connection.dialect).delete_by_key(table), {"ids": group})


def update_row(connection: sa.Connection, table: sa.Table, key: object, /, **values: object) -> None:
    """
    Update the row with this primary key.
    """
    (column,) = table.primary_key.columns
    connection.execute(sa.update(table).where(column == key).values(values))


def lock_or_insert(
    connection: sa.Connection, table: sa.Table, locking: Query, rows: Iterable[Mapping[str, Any]], *, exist: bool
) -> list[sa.Row[Any]]:
    """
    Lock rows by their column `key`, and insert those that are not there.

    Args:
        locking: locks and reads the rows whose keys are in the parameter `ids`.
        exist: they are expected to be there, which saves a statement.
    """
    missing = {row["key"]: row for row in rows}
    locked: list[sa.Row[Any]] = []
    while missing:  # again if the transaction that we waited for has deleted some
        groups = list(in_groups(sorted(missing)))
        if not exist:
            for keys in groups:
                database_of(connection.dialect).insert_missing(connection, table, [missing[key] for key in keys])
        for keys in groups:
            for row in connection.execute(locking, {"ids": keys}).all():
                locked.append(row)
                del missing[row.key]
        exist = False
    return locked


def wake_workers(connection: sa.Connection, tables: Tables, queues: Collection[str], *, are_due: bool = True) -> None:
    """
    On PostgreSQL, where workers poll rarely, wake an idle one for each of these queues at the commit.

    Args:
        are_due: False if the jobs are due later. Then all idle workers learn at their next poll when that is.
    """
    if queues and database_of(connection.dialect).wakes_by_push(connection):
        values = {"queues": sorted(set(queues)), "channel": channel_of(connection, tables)}
        connection.execute(_waking(tables, are_due), values)


def wake_other_workers(connection: sa.Connection, tables: Tables, queues: Collection[str], worker: str) -> None:
    """
    On PostgreSQL, wake a few idle workers for each of these queues, but not this one.
    """
    values = {"queues": sorted(queues), "channel": channel_of(connection, tables), "worker": worker}
    connection.execute(_waking_more(tables), values)


@built_once
def _waking(tables: Tables, names_one: bool) -> Query:
    return sa.select(wake_sleepers(tables, names_one=names_one))


@built_once
def _waking_more(tables: Tables) -> Query:
    return sa.select(wake_more(tables))
