"""
Dialect-specific SQL expressions, such as the clock. `dialects/` renders them.

There is one clock, the database's, in UTC. It has the same format as bound values.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

import sqlalchemy as sa
from sqlalchemy.dialects import mysql
from sqlalchemy.engine import Dialect
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement
lazy from sqlalchemy.dialects import postgresql, sqlite

from .schema import INNODB, Instant

__all__ = [
    "UNICODE_TEXT",
    "JsonRows",
    "after",
    "before",
    "contains_utf8",
    "first_line",
    "in_portions",
    "json_rows",
    "microseconds",
    "now",
    "now_read",
    "on_conflict",
    "render_as",
    "rows_as_json",
]

PORTION_LENGTH = 256 * 1024  # characters. Even if all are escaped, they fit into a `max_allowed_packet` of 4 MiB
UNICODE_TEXT = sa.Text().with_variant(mysql.LONGTEXT(charset="utf8mb4", collation="utf8mb4_bin"), *INNODB)
"""For a column of `json_rows`, which would otherwise get the default character set of the database."""


class _ComputedInstant(Instant):
    """
    The type of a timestamp computed from the clock. Unlike a stored one, it needs no clamping to datetime's range.
    """

    cache_ok = True

    def column_expression(self, column: sa.ColumnElement[Any]) -> sa.ColumnElement[Any]:
        return column


class now(FunctionElement[datetime]):
    """
    The statement's timestamp.
    """

    name = "sqlqueue_now"
    type = _ComputedInstant()
    inherit_cache = True


class now_read(now):
    """
    The statement's timestamp, in a format that no session setting changes, for the application's connections.
    """

    name = "sqlqueue_now_read"
    inherit_cache = True


class after(FunctionElement[datetime]):
    """
    The statement's timestamp plus an expression or bound parameter in microseconds.
    """

    name = "sqlqueue_after"
    type = _ComputedInstant()
    inherit_cache = True

    def __init__(self, microseconds: Any) -> None:
        super().__init__(sa.type_coerce(microseconds, sa.BigInteger()))


class before(FunctionElement[datetime]):
    """
    A column's timestamp minus an expression or bound parameter in microseconds.
    """

    name = "sqlqueue_before"
    type = Instant()
    inherit_cache = True

    def __init__(self, timestamp: sa.ColumnElement[datetime], microseconds: Any) -> None:
        super().__init__(timestamp, sa.type_coerce(microseconds, sa.BigInteger()))


class contains_utf8(FunctionElement[bool]):
    """
    Whether a column contains a text. The text is bound as bytes, as the database's encoding may lack its characters.
    """

    name = "sqlqueue_contains_utf8"
    inherit_cache = True

    def __init__(self, column: sa.ColumnElement[str], text: str) -> None:
        super().__init__(column, sa.literal(text.encode(errors="surrogatepass"), sa.LargeBinary()))


class first_line(FunctionElement[str]):
    """
    The first non-empty line of a text.
    """

    name = "sqlqueue_first_line"
    type = sa.Text()
    inherit_cache = True


def render_as(function: type[FunctionElement[Any]], template: str, *dialects: str) -> None:
    """
    Register the SQL of a function for these dialects. In the template, `{0}` and `{1}` stand for its arguments.
    """

    @compiles(function, *dialects)
    def render(element: FunctionElement[Any], compiler: Any, **options: Any) -> str:
        return template.format(*(compiler.process(argument, **options) for argument in element.clauses))


def json_rows(types: Mapping[str, Any]) -> sa.TableValuedAlias:
    """
    The parameter `rows`, a JSON array of arrays, as a table with these columns.
    """
    columns = [sa.column(name, kind) for name, kind in types.items()]
    return JsonRows(sa.bindparam("rows", type_=sa.Text()), *columns).table_valued(*columns).alias("listed")


def rows_as_json(dialect: Dialect, table: sa.Table, listed: Mapping[str, Sequence[Any]]) -> str:
    columns = (_as_stored(dialect, table.c[name], values) for name, values in listed.items())
    # JSON has no datetime. Every server reads its text.
    return json.dumps(list(zip(*columns, strict=True)), default=str)


def in_portions(rows: Iterable[Sequence[Any]]) -> Iterator[dict[str, Any]]:
    """
    Split rows with long texts into portions that fit a statement. Yields the parameters `rows` (JSON) and `ids`.
    """
    portions: list[list[Sequence[Any]]] = []
    room = 0
    for row in rows:
        if room <= 0:
            portions.append([])
            room = PORTION_LENGTH
        portions[-1].append(row)
        room -= sum([len(cell) for cell in row if isinstance(cell, str)])
    for portion in portions:
        yield {"rows": json.dumps(portion, ensure_ascii=False), "ids": [row[0] for row in portion]}


def _as_stored(dialect: Dialect, column: sa.Column[Any], values: Sequence[Any]) -> Sequence[Any]:
    """
    The values as a bound parameter of the column's type would pass them to the driver.
    """
    convert = column.type.dialect_impl(dialect).bind_processor(dialect)
    return values if convert is None else [convert(value) for value in values]


class JsonRows(FunctionElement[Any]):
    """
    A SQL table function that turns a JSON array parameter into typed rows.
    """

    name = "sqlqueue_json_rows"
    inherit_cache = True

    def parts(self, compiler: Any, options: dict[str, Any]) -> tuple[str, list[tuple[int, str, str]]]:
        """
        The rendered parameter, and the position, name and type of each column.
        """
        parameter, *columns = self.clauses
        render_type = compiler.dialect.type_compiler_instance.process
        quote = compiler.preparer.quote
        typed = [(index, quote(column.name), render_type(column.type)) for index, column in enumerate(columns)]
        return compiler.process(parameter, **options), typed


def on_conflict(insert: postgresql.Insert | sqlite.Insert, update: Sequence[str]) -> sa.Insert:
    """
    Add ON CONFLICT to an INSERT: update these columns of existing rows, or do nothing if none is named.
    """
    if not update:
        return insert.on_conflict_do_nothing()
    new_values = {name: insert.excluded[name] for name in update}
    return insert.on_conflict_do_update(index_elements=insert.table.primary_key, set_=new_values)


def microseconds(seconds: float) -> int:
    """
    Convert seconds to whole microseconds.
    """
    return round(seconds * 1_000_000)
