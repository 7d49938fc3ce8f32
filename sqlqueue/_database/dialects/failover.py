"""
Drops pooled connections to a server that is no longer the primary.

Such connections stay open and answer pings, so a pool would keep them for ever. New connections lead to the new
primary. This module also notes which transactions a failover or a lost connection has ended.
"""

from weakref import WeakSet

from sqlalchemy.engine import Engine, ExceptionContext, Transaction

from sqlqueue._database.errors import ErrorKind, is_failover, kind_of, note_failed_connect
from sqlqueue._database.patches.listeners import listen_once

__all__ = ["TIMER", "disconnect_during", "failover_during", "follow_failovers"]

TIMER = "sqlqueue_timer"
"""The attribute of a handler's `Connection` that holds its `TransactionTimer`."""

_refusals: WeakSet[Transaction] = WeakSet()
_disconnects: WeakSet[Transaction] = WeakSet()


def follow_failovers(engine: Engine) -> None:
    """
    Make the engine discard its pool when the server refuses a write as read-only. The error still reaches the caller.
    """
    if engine.dialect.name != "sqlite":  # it has no failover, and an in-memory database would go with its connection
        listen_once(engine.dialect, "handle_error", _disconnect_after_failover)


def failover_during(transaction: Transaction | None) -> bool:
    """
    Whether a failover has ended this transaction, even if the error was caught.
    """
    return transaction is not None and transaction in _refusals


def disconnect_during(transaction: Transaction | None) -> bool:
    """
    Whether this transaction has lost its connection, even if the error was caught.
    """
    return transaction is not None and transaction in _disconnects


def _note_disconnect(context: ExceptionContext) -> None:
    transaction = None if context.connection is None else context.connection.get_transaction()
    error = context.sqlalchemy_exception
    if error is None:  # asyncpg's may be unwrapped. A timeout or a cancellation is the caller's own doing
        is_lost = isinstance(context.original_exception, ConnectionError)
    else:  # not `is_disconnect`, which a listener also sets after a lock timeout
        is_lost = kind_of(error) is ErrorKind.LOST
    if is_lost and transaction is not None:
        _disconnects.add(transaction)
        if (timer := getattr(context.connection, TIMER, None)) is not None:
            timer.note_loss(context.original_exception)


def _disconnect_after_failover(context: ExceptionContext) -> None:
    note_failed_connect(context)
    _note_disconnect(context)
    connection = context.connection
    if connection is None or connection.get_execution_options().get("postgresql_readonly"):
        return
    error = context.sqlalchemy_exception
    if error is not None and is_failover(error):
        context.is_disconnect = True
        if (transaction := connection.get_transaction()) is not None:
            _refusals.add(transaction)
