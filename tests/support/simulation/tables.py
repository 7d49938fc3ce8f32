"""
The database as an outsider sees it, at no cost in virtual time.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import lru_cache, reduce
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.simulation.network import EPOCH

metadata = sa.MetaData()
effects = sa.Table("effects", metadata, sa.Column("label", sa.String(40), nullable=False))
"""What transactional handlers write."""
contested = sa.Table("contested", metadata, sa.Column("label", sa.String(40), primary_key=True))
"""What two transactions write in a conflict."""
NULL, SEPARATOR = "~", "|"


class Row(NamedTuple):
    """Of the jobs table. Times are virtual, and infinite for a parked job."""

    id: int
    priority: int
    attempts: int
    max_attempts: int
    batch_id: int | None
    due_at: float
    available_at: float
    deadline: float | None
    reserved_until: float | None
    reserved_by: str | None
    reserved_token: str | None
    queue: str
    ordered_by: str | None
    fair_key: str | None
    unique_key: str | None
    headers: str | None
    payload: str

    @property
    def is_parked(self) -> bool:
        return self.available_at == math.inf

    def is_overdue(self, now: float) -> bool:
        """Then a push may take its unique key."""
        return self.reserved_until is None and (self.deadline or math.inf) <= now


class FailedRow(NamedTuple):
    id: int
    attempts: int
    reason: str
    payload: str


class Tables:
    """
    Creates the tables, and reads them. One instance serves many runs.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self._engine = sa.create_engine(url, isolation_level="AUTOCOMMIT")
        self._connection = connection = self._engine.connect()
        self.dialect = connection.dialect
        self._metadata = Queue(metadata=metadata).metadata
        self._metadata.create_all(connection)
        self._tables = {name.removeprefix("sqlqueue_"): table for name, table in self._metadata.tables.items()}
        self._selects = {name: table.select() for name, table in self._tables.items()}
        self._controls = [row.name for row in self.all_of("controls")]
        self._queries = {Row: self._as_text("jobs", Row), FailedRow: self._as_text("failed_jobs", FailedRow)}
        if connection.dialect.name == "sqlite":
            connection.exec_driver_sql("PRAGMA journal_mode = WAL")
        elif connection.dialect.name == "postgresql":  # new statistics could change a plan, and with it the order of rows
            for table in self._tables.values():
                connection.exec_driver_sql(f"ALTER TABLE {table.name} SET (autovacuum_enabled = false)")

    def __iter__(self) -> Any:
        return iter(self._tables)

    def _as_text(self, table: str, kind: Any) -> str:
        """One string for each row: the tables are read after every commit, and only new strings have to be parsed."""
        columns = [sa.func.coalesce(sa.cast(self._tables[table].c[name], sa.Text), NULL) for name in kind._fields]
        query = sa.select(reduce(lambda left, right: left + SEPARATOR + right, columns))
        return str(query.compile(self._engine, compile_kwargs={"literal_binds": True}))

    def read(self, kind: Any) -> dict[int, Any]:
        """All `Row` or all `FailedRow`, by id."""
        rows = [_parse(kind, text) for (text,) in self._connection.exec_driver_sql(self._queries[kind]).all()]
        return {row.id: row for row in rows}

    def all_of(self, table: str) -> list[Any]:
        return list(self._connection.execute(self._selects[table]).all())

    def snapshot(self) -> dict[str, list[Any]]:
        return {table: self.all_of(table) for table in self}

    def contest(self, label: str) -> None:
        self._connection.execute(contested.insert().values(label=label))

    @contextmanager
    def outside_transaction(self) -> Iterator[Callable[[str, str], bool]]:
        """Gives a function that locks the row of a key in a table, and returns whether there is one."""

        def lock(name: str, key: str) -> bool:
            table = self._tables[name]
            return connection.execute(table.select().where(table.c.key == key).with_for_update(skip_locked=True)).first() is not None

        with self._engine.connect().execution_options(isolation_level="READ COMMITTED") as connection:
            yield lock

    def reset(self) -> None:
        """Empty the tables. Ids start over, as the order of a set of them depends on their values."""
        connection, controls = self._connection, self._tables["controls"]
        connection.execute(controls.delete().where(controls.c.name.not_in(self._controls)))
        others = [table for table in self._tables.values() if table is not controls]
        if connection.dialect.name == "postgresql":
            connection.exec_driver_sql(f"TRUNCATE {', '.join(table.name for table in others)} RESTART IDENTITY")
        elif connection.dialect.name == "sqlite":
            for name in (*(table.name for table in others), "sqlite_sequence"):
                connection.exec_driver_sql(f"DELETE FROM {name}")
        else:
            for table in others:
                connection.exec_driver_sql(f"{'DELETE FROM' if table.autoincrement_column is None else 'TRUNCATE'} {table.name}")

    def close(self) -> None:
        self._connection.close()
        self._engine.dispose()


def virtual(timestamp: str) -> float:
    moment = datetime.fromisoformat(timestamp)
    return math.inf if moment.year > 9000 else (moment.replace(tzinfo=moment.tzinfo or UTC) - EPOCH).total_seconds()


@lru_cache(maxsize=10_000)
def _parse(kind: Any, text: str) -> Any:
    parsers = (*[int] * 5, *[virtual] * 4, *[str] * 8) if kind is Row else (int, int, str, str)
    return kind(*(None if value == NULL else parse(value) for parse, value in zip(parsers, text.split(SEPARATOR), strict=True)))
