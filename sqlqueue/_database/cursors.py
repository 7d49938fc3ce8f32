"""
Sends the most frequent statements through the driver's cursor, which saves SQLAlchemy's context, result and rows.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from types import SimpleNamespace
from typing import Any, NoReturn

import sqlalchemy as sa
from sqlalchemy.engine.default import DefaultDialect

from .schema import Tables, built_once

__all__ = ["count_changed", "fetch_all", "for_driver"]

CURSOR = "sqlqueue_cursor"


def for_driver(connection: sa.Connection, tables: Tables, statement: str, values: Mapping[str, Any]) -> tuple[str, Any]:
    """
    Convert SQL with `:name` parameters, and its values, to the driver's paramstyle. No type processing is applied.
    """
    sql, names, is_positional = _compiled(tables, connection.dialect, statement)
    if is_positional:
        return sql, tuple([values[name] for name in names])
    return sql, {name: values[name] for name in names}


@built_once
def _compiled(tables: Tables, /, dialect: sa.Dialect, statement: str) -> tuple[str, Sequence[str], bool]:
    compiled: Any = sa.text(statement).compile(dialect=dialect)
    return str(compiled), compiled.positiontup or list(compiled.binds), compiled.positional


def count_changed(connection: sa.Connection, statement: str, parameters: Any) -> int:
    """
    Execute SQL, on a cached DBAPI cursor if possible, and return its row count.
    """
    if _needs_sqlalchemy(connection):
        return connection.exec_driver_sql(statement, parameters).rowcount
    pooled = connection.connection
    cursor = None
    try:
        cursor = pooled.info.pop(CURSOR, None) or pooled.cursor()  # an error closes it
        _send(connection, cursor, statement, parameters)
    except BaseException as error:
        _raise_translated(connection, error, statement, parameters, cursor)
    pooled.info[CURSOR] = cursor
    return cursor.rowcount


def fetch_all(connection: sa.Connection, statement: str, parameters: Any) -> Sequence[Any]:
    """
    Execute SQL and return all rows, perhaps as plain tuples. The cursor is not cached, as it would retain payloads.
    """
    if _needs_sqlalchemy(connection):
        return connection.exec_driver_sql(statement, parameters).all()
    try:
        with closing(connection.connection.cursor()) as cursor:
            _send(connection, cursor, statement, parameters)
            return cursor.fetchall()
    except BaseException as error:
        _raise_translated(connection, error, statement, parameters, cursor=None)


def _send(connection: sa.Connection, cursor: Any, statement: str, parameters: Any) -> None:
    context: Any = SimpleNamespace(root_connection=connection)  # tells `SilenceWatch` which connection waits
    connection.dialect.do_execute(cursor, statement, parameters, context)


def _raise_translated(
    connection: sa.Connection, error: BaseException, statement: str, parameters: Any, cursor: Any
) -> NoReturn:
    # Given a statement without a context, SQLAlchemy would also wrap errors that are not the driver's.
    named = statement if isinstance(error, connection.dialect.loaded_dbapi.Error) else None
    connection._handle_dbapi_exception(error, named, parameters, cursor, None)  # noqa: SLF001  # no public equivalent


def _needs_sqlalchemy(connection: sa.Connection) -> bool:
    """
    Whether a statement must not bypass SQLAlchemy: a log, a listener or a custom dialect has to see it, or SQLAlchemy
    may have to begin a transaction or reject the statement.
    """
    dialect = connection.dialect
    events = connection.dispatch
    # Check the flags first, because a connection builds its lists of listeners on first use.
    may_listen = connection._has_events or connection.engine._has_events  # noqa: SLF001  # see above
    return bool(
        connection._echo  # noqa: SLF001  # covers both `echo` and the logger's level
        or (may_listen and (events.before_cursor_execute or events.after_cursor_execute))
        or dialect.dispatch.do_execute
        or type(dialect).do_execute is not DefaultDialect.do_execute
        or not connection.in_transaction()
        or connection.get_nested_transaction()
    )
