"""
SQL expressions that each database writes in its own way: the clock, and rows out of JSON.

There is one clock, the database's, in UTC. It has the same format as bound values.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.engine import Dialect
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from ..errors import UnusableDatabase
from .schema import INNODB, Instant, Tables, built_once

__all__ = [
    "after",
    "before",
    "insert_rows",
    "json_rows",
    "json_table_problem",
    "microseconds",
    "now",
    "now_read",
    "on_conflict",
    "rows_as_json",
]


class _Reckoned(Instant):
    """
    A moment that is not read from a row, so that a datetime can hold it.
    """

    cache_ok = True

    def column_expression(self, column: sa.ColumnElement[Any]) -> sa.ColumnElement[Any]:
        return column


class now(FunctionElement[datetime]):
    """
    This statement's moment.
    """

    name = "sqlqueue_now"
    type = _Reckoned()
    inherit_cache = True


class now_read(now):
    """
    This statement's moment, for reading it on a connection of the application's: in a form that none of its settings changes.
    """

    name = "sqlqueue_now_read"
    inherit_cache = True


class after(FunctionElement[datetime]):
    """
    This statement's moment plus an expression or bound parameter in microseconds.
    """

    name = "sqlqueue_after"
    type = _Reckoned()
    inherit_cache = True

    def __init__(self, microseconds: Any) -> None:
        super().__init__(sa.type_coerce(microseconds, sa.BigInteger()))


class before(FunctionElement[datetime]):
    """
    A column's moment minus an expression or bound parameter in microseconds.
    """

    name = "sqlqueue_before"
    type = Instant()
    inherit_cache = True

    def __init__(self, moment: sa.ColumnElement[datetime], microseconds: Any) -> None:
        super().__init__(moment, sa.type_coerce(microseconds, sa.BigInteger()))


# PostgreSQL's now() stands still in a transaction, and clock_timestamp() cannot bound an index scan.
@compiles(now, "postgresql")
def _(element: now, compiler: Any, **options: Any) -> str:
    return "statement_timestamp()"


# The driver reads timestamps in one DateStyle only.
@compiles(now_read, "postgresql")
def _(element: now_read, compiler: Any, **options: Any) -> str:
    return "to_char(statement_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')"


@compiles(after, "postgresql")
def _(element: after, compiler: Any, **options: Any) -> str:
    return f"(statement_timestamp() + {compiler.process(element.clauses, **options)} * interval '1 microsecond')"


# NOW() and CURRENT_TIMESTAMP follow the session's time zone there.
@compiles(now, *INNODB)
def _(element: now, compiler: Any, **options: Any) -> str:
    return "UTC_TIMESTAMP(6)"


@compiles(after, *INNODB)
def _(element: after, compiler: Any, **options: Any) -> str:
    return f"(UTC_TIMESTAMP(6) + INTERVAL {compiler.process(element.clauses, **options)} MICROSECOND)"


# SQLite counts milliseconds. The zeros make it the text that SQLAlchemy writes for a bound datetime.
@compiles(now, "sqlite")
def _(element: now, compiler: Any, **options: Any) -> str:
    return "(strftime('%Y-%m-%d %H:%M:%f', 'now') || '000')"


@compiles(after, "sqlite")
def _(element: after, compiler: Any, **options: Any) -> str:
    # Rounded up: a delay is a floor.
    seconds = f"printf('%.3f seconds', ({compiler.process(element.clauses, **options)} + 999) / 1000 / 1000.0)"
    return f"(strftime('%Y-%m-%d %H:%M:%f', 'now', {seconds}) || '000')"


@compiles(before, "postgresql")
def _(element: before, compiler: Any, **options: Any) -> str:
    moment, length = (compiler.process(part, **options) for part in element.clauses)
    return f"({moment} - {length} * interval '1 microsecond')"


@compiles(before, *INNODB)
def _(element: before, compiler: Any, **options: Any) -> str:
    moment, length = (compiler.process(part, **options) for part in element.clauses)
    return f"({moment} - INTERVAL {length} MICROSECOND)"


@compiles(before, "sqlite")
def _(element: before, compiler: Any, **options: Any) -> str:
    # Counts milliseconds and rounds: the last three digits, which a bound datetime may have, stay out of it.
    moment, length = (compiler.process(part, **options) for part in element.clauses)
    seconds = f"printf('%.3f seconds', {length} / -1000000.0)"
    return f"(strftime('%Y-%m-%d %H:%M:%f', substr({moment}, 1, 23), {seconds}) || substr({moment}, 24))"


def insert_rows(connection: sa.Connection, tables: Tables, shared: Mapping[str, Any], listed: Mapping[str, Sequence[Any]]) -> None:
    """
    Insert many jobs with one statement. Their ids follow the order of the rows.

    One parameter for each value would take SQLAlchemy and the driver longer than the server needs for the row. So values that all rows
    have in common are bound once, and the rest is one parameter: a JSON array of rows.

    Args:
        shared: values by the names of the columns in which all rows have the same.
        listed: of the other columns the values, row by row. All lists have one length, at least 1.
    """
    text = rows_as_json(connection.dialect, tables.jobs, listed)
    connection.execute(_insert_from_rows(tables, tuple(shared), tuple(listed)), {**shared, "rows": text})


@built_once
def _insert_from_rows(tables: Tables, shared: tuple[str, ...], listed: tuple[str, ...]) -> sa.Insert:
    table = tables.jobs
    rows = json_rows({name: table.c[name].type for name in listed})
    values = [sa.bindparam(name, type_=table.c[name].type) for name in shared]
    return sa.insert(table).from_select([*shared, *listed], sa.select(*values, *rows.c))


def json_rows(types: Mapping[str, Any]) -> sa.TableValuedAlias:
    """
    The parameter `rows`, a JSON array of arrays, as a table with these columns.
    """
    columns = [sa.column(name, kind) for name, kind in types.items()]
    return _json_rows(sa.bindparam("rows", type_=sa.Text()), *columns).table_valued(*columns).alias("listed")


def rows_as_json(dialect: Dialect, table: sa.Table, listed: Mapping[str, Sequence[Any]]) -> str:
    columns = (_as_stored(dialect, table.c[name], values) for name, values in listed.items())
    # JSON has no datetime. Every server reads its text.
    return json.dumps(list(zip(*columns, strict=True)), default=str)


def _as_stored(dialect: Dialect, column: sa.Column[Any], values: Sequence[Any]) -> Sequence[Any]:
    """
    The values as a bound parameter of the column's type would pass them to the driver.
    """
    convert = column.type.dialect_impl(dialect).bind_processor(dialect)
    return values if convert is None else [convert(value) for value in values]


class _json_rows(FunctionElement[Any]):
    """
    A parameter, and the columns that its rows have: to be selected from.
    """

    name = "sqlqueue_json_rows"
    inherit_cache = True


def _typed_columns(element: _json_rows, compiler: Any) -> list[tuple[int, str, str]]:
    _, *columns = element.clauses
    kind = compiler.dialect.type_compiler_instance.process
    return [(place, compiler.preparer.quote(column.name), kind(column.type)) for place, column in enumerate(columns)]


def _parameter(element: _json_rows, compiler: Any, options: dict[str, Any]) -> str:
    (parameter, *_) = element.clauses
    return str(compiler.process(parameter, **options))


@compiles(_json_rows, "postgresql")
def _(element: _json_rows, compiler: Any, **options: Any) -> str:
    columns = [(place, name, kind.partition(" COLLATE ")[0]) for place, name, kind in _typed_columns(element, compiler)]
    cells = ", ".join(f"CAST(value ->> {place} AS {kind}) AS {name}" for place, name, kind in columns)
    return f"(SELECT {cells} FROM jsonb_array_elements(CAST({_parameter(element, compiler, options)} AS jsonb)))"


def json_table_problem(dialect: sa.Dialect) -> str | None:
    """
    Say so if the server is too old. MariaDB has JSON_TABLE since 10.6. Before 8.0.21 MySQL's turns a JSON null into the text `null`.
    """
    title, oldest = ("MariaDB", (10, 6)) if getattr(dialect, "is_mariadb", False) else ("MySQL", (8, 0, 21))
    version = (dialect.server_version_info or oldest)[:3]
    if version >= oldest:
        return None
    return f"sqlqueue needs {title} {'.'.join(map(str, oldest))} or newer, and this is {'.'.join(map(str, version))}"


@compiles(_json_rows, *INNODB)
def _(element: _json_rows, compiler: Any, **options: Any) -> str:
    if (problem := json_table_problem(compiler.dialect)) is not None:
        raise UnusableDatabase(problem)
    # Without ERROR ON ERROR what does not fit the column would be NULL.
    cells = ", ".join(f"{name} {kind} PATH '$[{place}]' ERROR ON ERROR" for place, name, kind in _typed_columns(element, compiler))
    return f"JSON_TABLE({_parameter(element, compiler, options)}, '$[*]' COLUMNS ({cells}))"


@compiles(_json_rows, "sqlite")
def _(element: _json_rows, compiler: Any, **options: Any) -> str:
    cells = ", ".join(f"json_extract(value, '$[{place}]') AS {name}" for place, name, _ in _typed_columns(element, compiler))
    return f"(SELECT {cells} FROM json_each({_parameter(element, compiler, options)}))"


def on_conflict(insert: postgresql.Insert | sqlite.Insert, update: Sequence[str]) -> sa.Insert:
    """
    An INSERT that leaves rows alone whose keys are there, or that changes some of their columns.
    """
    if not update:
        return insert.on_conflict_do_nothing()
    return insert.on_conflict_do_update(index_elements=insert.table.primary_key, set_={name: insert.excluded[name] for name in update})


def microseconds(seconds: float) -> int:
    """
    Seconds in the unit of the clock's arithmetic.
    """
    return round(seconds * 1_000_000)
