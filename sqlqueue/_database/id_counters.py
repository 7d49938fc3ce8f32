"""
Reads and raises the counters behind the ids of a table, which also remember deleted rows.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import sqlalchemy as sa

from .connections.engines import database_of
from .dialects.base import table_name
from .schema import EARLIEST, INNODB, Instant, Tables
from .versions import has_v2

__all__ = ["find_low_counters", "highest", "highest_references", "last_id", "raise_last_id"]


def last_id(connection: sa.Connection, table: sa.Table) -> int:
    """
    The highest id that the table has handed out. On SQLite without AUTOINCREMENT, the highest that is left.
    """
    return max(_counter(connection, table), highest(connection, table.c.id))


def highest_references(connection: sa.Connection, tables: Tables) -> dict[sa.Table, int]:
    """
    The highest id of a job and of a batch that queued and ended jobs have or refer to.
    """
    ended = [tables.failed, *([tables.finished] if has_v2(connection, tables) else [])]
    references = {
        tables.jobs: [tables.jobs.c.id, *(table.c.id for table in ended)],
        tables.batches: [tables.batches.c.id, *(table.c.batch_id for table in ended)],
    }
    with database_of(connection.dialect).avoiding_sorts(connection):
        return {table: max(highest(connection, column) for column in columns) for table, columns in references.items()}


def find_low_counters(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Logical replication copies no sequences, and the highest id in the jobs table is far below those of ended jobs.
    """
    name = connection.dialect.name
    for table, used in highest_references(connection, tables).items():  # first, as counters only grow
        if not used or (name == "sqlite" and table is tables.batches) or (counter := _counter(connection, table)) >= used:
            continue
        quoted = table_name(connection, table)
        if name == "postgresql":
            # A sequence that was just restarted shows no value until it is used.
            if not counter and connection.execute(sa.select(sa.func.nextval(_sequence(connection, table)))).scalar_one() >= used:
                continue
            fix = f"SELECT setval('{connection.scalar(sa.select(_sequence(connection, table)))}', {used})"
        elif name in INNODB:
            fix = f"ALTER TABLE {quoted} AUTO_INCREMENT = {used + 1}"
        else:
            counters = table_name(connection, sa.Table("sqlite_sequence", sa.MetaData(), schema=table.schema))
            fix = f"DELETE FROM {counters} WHERE name = '{table.name}'; INSERT INTO {counters} VALUES ('{table.name}', {used})"
        what = "jobs" if table is tables.jobs else "batches"
        yield f"new {what} get ids that were used before, so they overwrite kept results or are taken for earlier {what}", f"run: {fix}"


def highest(connection: sa.Connection, column: sa.Column[Any]) -> int:
    # For max(), PostgreSQL may read a whole index.
    value = connection.scalar(sa.select(column).where(column.is_not(None)).order_by(column.desc()).limit(1))
    return value if isinstance(value, int) else 0  # on SQLite a damaged row can hold anything


def _counter(connection: sa.Connection, table: sa.Table) -> int:
    schema = connection.schema_for_object(table)
    if connection.dialect.name == "postgresql":
        counter = connection.scalar(sa.select(sa.func.pg_sequence_last_value(_sequence(connection, table))))
    elif connection.dialect.name in INNODB:
        counter = _auto_increment(connection, table) - 1
    elif sa.inspect(connection).has_table("sqlite_sequence", schema):
        counters = sa.table("sqlite_sequence", sa.column("name"), sa.column("seq"), schema=schema)
        counter = connection.scalar(sa.select(counters.c.seq).where(counters.c.name == table.name))
    else:
        counter = 0
    return int(counter or 0)


def raise_last_id(connection: sa.Connection, table: sa.Table, id: int) -> None:
    """
    Let new rows have higher ids than this one and than all that the table has had.
    """
    own = last_id(connection, table)
    if connection.dialect.name == "postgresql":
        if id or own:
            connection.execute(sa.select(sa.func.setval(_sequence(connection, table), max(id, own))))
    elif id > own:  # a row that is deleted again needs no ALTER privilege
        blank = {column.name: _blank(column) for column in table.c if not column.nullable}
        connection.execute(sa.insert(table).values(blank | {"id": id}))
        connection.execute(sa.delete(table).where(table.c.id == id))


def _sequence(connection: sa.Connection, table: sa.Table) -> sa.ColumnElement[Any]:
    return sa.func.pg_get_serial_sequence(table_name(connection, table), "id")


def _auto_increment(connection: sa.Connection, table: sa.Table) -> int:
    if not getattr(connection.dialect, "is_mariadb", False):
        connection.exec_driver_sql("SET information_schema_stats_expiry = 0")  # or the answer can be a day old
    query = "SELECT auto_increment FROM information_schema.tables WHERE table_schema = COALESCE(:schema, DATABASE()) AND table_name = :name"
    return int(connection.scalar(sa.text(query), {"schema": connection.schema_for_object(table), "name": table.name}) or 1)


def _blank(column: sa.Column[Any]) -> object:
    return EARLIEST if isinstance(column.type, Instant) else column.type.python_type()
