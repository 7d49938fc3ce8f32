"""
Drops pooled connections to a server that is no longer the primary.

Such connections stay open and answer pings, so a pool would keep them for ever. New connections lead to the new primary.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from sqlalchemy import event
from sqlalchemy.engine import Engine, ExceptionContext

from .errors import is_failover

__all__ = ["follow_failovers", "on_error"]

_listening = threading.Lock()


def follow_failovers(engine: Engine) -> None:
    """
    Make the engine discard its pool when the server refuses a write as read-only. The error still reaches the caller.
    """
    if engine.dialect.name != "sqlite":  # it has no failover, and an in-memory database would go with its connection
        on_error(engine, _disconnect_after_failover)


def on_error(engine: Engine, listener: Callable[[ExceptionContext], None]) -> None:
    """
    Add a `handle_error` listener unless the engine has it already.
    """
    # On the dialect, which an engine shares with the copies that `execution_options()` makes.
    if event.contains(engine.dialect, "handle_error", listener):
        return
    # SQLAlchemy fails when two threads do this at once. The timeout is for a child that was forked while the lock was held.
    taken = _listening.acquire(timeout=1)
    try:
        event.listen(engine.dialect, "handle_error", listener)
    finally:
        if taken:
            _listening.release()


def _disconnect_after_failover(context: ExceptionContext) -> None:
    connection = context.connection
    if connection is None or connection.get_execution_options().get("postgresql_readonly"):
        return
    if is_failover(context.sqlalchemy_exception):
        context.is_disconnect = True
