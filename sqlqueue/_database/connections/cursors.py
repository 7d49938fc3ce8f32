"""
Sends a write through a driver's cursor that is kept with its connection, which saves SQLAlchemy's context, cursor and result.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import sqlalchemy as sa
from sqlalchemy.engine.default import DefaultDialect

__all__ = ["count_changed"]

CURSOR = "sqlqueue_cursor"


def count_changed(connection: sa.Connection, statement: str, parameters: Any) -> int:
    """
    `exec_driver_sql(…).rowcount`, in a transaction that has begun.
    """
    if _needs_sqlalchemy(connection):
        return connection.exec_driver_sql(statement, parameters).rowcount
    pooled, cursor = connection.connection, None
    context: Any = SimpleNamespace(root_connection=connection)  # tells the watch for silence which connection waits
    try:
        cursor = pooled.info.pop(CURSOR, None) or pooled.cursor()  # an error closes it
        connection.dialect.do_execute(cursor, statement, parameters, context)
    except BaseException as error:
        connection._handle_dbapi_exception(error, statement, parameters, cursor, None)  # noqa: SLF001  # nothing public translates errors
    pooled.info[CURSOR] = cursor
    return cursor.rowcount


def _needs_sqlalchemy(connection: sa.Connection) -> bool:
    """
    Whether a log, a listener or a dialect of the application's has to see the statement, or SQLAlchemy may have to refuse it.
    """
    dialect, events = connection.dialect, connection.dispatch
    may_listen = connection._has_events or connection.engine._has_events  # noqa: SLF001  # a connection builds its lists on first use
    return bool(
        connection._echo  # noqa: SLF001  # covers both `echo` and the logger's level
        or (may_listen and (events.before_cursor_execute or events.after_cursor_execute))
        or dialect.dispatch.do_execute
        or type(dialect).do_execute is not DefaultDialect.do_execute
        or connection.get_nested_transaction()
    )
