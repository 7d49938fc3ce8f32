"""
Reads and raises the counters behind the ids of a table, which also remember deleted rows.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

from ..schema import EARLIEST, INNODB, Instant
from .base import table_name

__all__ = ["last_id", "raise_last_id"]


def last_id(connection: sa.Connection, table: sa.Table) -> int:
    """
    The highest id that the table has handed out. On SQLite without AUTOINCREMENT, the highest that is left.
    """
    if connection.dialect.name == "postgresql":
        counter = connection.scalar(sa.select(sa.func.pg_sequence_last_value(_sequence(connection, table))))
    elif connection.dialect.name in INNODB:
        counter = _auto_increment(connection, table) - 1
    elif sa.inspect(connection).has_table("sqlite_sequence", table.schema):
        counters = sa.table("sqlite_sequence", sa.column("name"), sa.column("seq"), schema=table.schema)
        counter = connection.scalar(sa.select(counters.c.seq).where(counters.c.name == table.name))
    else:
        counter = 0
    return int(max(counter or 0, connection.scalar(sa.select(sa.func.max(table.c.id))) or 0))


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
    return int(connection.scalar(sa.text(query), {"schema": table.schema, "name": table.name}) or 1)


def _blank(column: sa.Column[Any]) -> object:
    return EARLIEST if isinstance(column.type, Instant) else column.type.python_type()
