"""
Alembic's operations for migrations that may be interrupted.

MySQL and MariaDB commit each DDL statement, so a second run has to skip what the first one did.
"""

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from sqlqueue.errors import UnusableDatabase

SQLITE_DROPS_COLUMNS = (3, 35)


class Resumable:
    """
    Stands in for `alembic.op`, and skips changes that the database has already.

    Args:
        assumed: for `--sql`, which has no database to inspect: the names of the tables and indexes that exist. Without
            it nothing is skipped there.
        is_unused: no process uses the tables, as they are being created, dropped, or upgraded from release 0.1.
    """

    def __init__(self, op: Any, schema: str | None, assumed: Sequence[str] = (), *, is_unused: bool = False) -> None:
        self.is_unused = is_unused
        self._op = op
        self._schema = schema
        self._assumed = set(assumed)
        self._is_offline: bool = op.get_context().as_sql

    def __getattr__(self, name: str) -> Any:
        return getattr(self._op, name)

    def create_table(self, name: str, *columns: sa.Column[Any], **options: Any) -> Any:
        exists = name in self._assumed if self._is_offline else self._has_table(name)
        if not exists:
            return self._op.create_table(name, *columns, **options)
        missing = set() if self._is_offline else {column.name for column in columns} - self._columns(name)
        if missing:
            raise UnusableDatabase(
                f"a table {name} exists, but has no column {min(missing)}: "
                "if it is yours, give the queue another prefix"
            )
        return sa.table(name, schema=self._schema)

    def drop_table(self, name: str, **_: Any) -> None:
        self._assumed.discard(name)
        if self._is_offline or self._has_table(name):
            self._op.drop_table(name, schema=self._schema)

    def create_index(self, name: str, table: str, columns: Sequence[str], **options: Any) -> None:
        exists = name in self._assumed if self._is_offline else self._has_index(name, table)
        if not exists:
            self._op.create_index(name, table, columns, **options)

    def drop_index(self, name: str, table: str, **_: Any) -> None:
        self._assumed.discard(name)
        if self._is_offline or self._has_index(name, table):
            self._op.drop_index(name, table, schema=self._schema)

    def add_column(self, table: str, column: sa.Column[Any], **_: Any) -> None:
        if self._is_offline or column.name not in self._columns(table):
            self._op.add_column(table, column, schema=self._schema)

    def drop_column(self, table: str, column: str, **_: Any) -> None:
        if not self.may_have_column(table, column):
            return
        dialect = self._op.get_context().dialect
        if not self._is_offline and dialect.name == "sqlite" and dialect.server_version_info < SQLITE_DROPS_COLUMNS:
            self._rebuild_without(table, column)
        else:
            self._op.drop_column(table, column, schema=self._schema)

    def record(self, version: int, update: sa.Update) -> None:
        self._op.execute(update)

    def has_columns(self, tables: Sequence[str], column: str) -> bool:
        return not self._is_offline and all(column in self._columns(table) for table in tables)

    def may_have_column(self, table: str, column: str) -> bool:
        return self._is_offline or (self._has_table(table) and column in self._columns(table))

    def _rebuild_without(self, table: str, column: str) -> None:
        """
        Drop a column on old SQLite by copying its table. Keeps the id counter, as failed jobs' ids must not be reused.
        """
        connection = self._op.get_bind()
        master = sa.table("sqlite_master", sa.column("name"), sa.column("sql"), schema=self._schema)
        counters = sa.table("sqlite_sequence", sa.column("name"), sa.column("seq"), schema=self._schema)
        definition = connection.scalar(sa.select(master.c.sql).where(master.c.name == table))
        options = {"sqlite_autoincrement": "AUTOINCREMENT" in definition}
        last_id = connection.scalar(sa.select(counters.c.seq).where(counters.c.name == table))
        with self._op.batch_alter_table(table, self._schema, "always", table_kwargs=options) as batch:
            batch.drop_column(column)
        if last_id is not None:
            connection.execute(sa.delete(counters).where(counters.c.name == table))
            connection.execute(sa.insert(counters).values(name=table, seq=last_id))

    def _has_table(self, name: str) -> bool:
        return self._inspector().has_table(name, self._schema)

    def _has_index(self, name: str, table: str) -> bool:
        return any(index["name"] == name for index in self._inspector().get_indexes(table, self._schema))

    def _columns(self, table: str) -> set[str]:
        return {column["name"] for column in self._inspector().get_columns(table, self._schema)}

    def _inspector(self) -> sa.Inspector:
        inspector: sa.Inspector = sa.inspect(self._op.get_bind())  # a new one each time, as it caches
        return inspector
