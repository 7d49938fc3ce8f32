"""
Ends the transactions that a plain handler has left open in the queue's scoped sessions.

Such a session outlives the run, so the next job of the thread would commit its writes, or fail on its broken
transaction. It is rolled back and not removed, because applications keep its objects between jobs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import cache
from typing import Any, TypeAlias
from weakref import WeakSet

import sqlalchemy as sa
from sqlalchemy.orm import Session, SessionTransaction, scoped_session

from sqlqueue._database.connections import zope
from sqlqueue._database.connections.session_watch import WRITE, has_unsent_changes
from sqlqueue._database.dialects.base import commits_each_statement
from sqlqueue._model.logs import log
from sqlqueue._model.runs.held_job import HeldJob

__all__ = ["open_transactions", "roll_back_scoped_sessions", "scoped_among", "watch_writes"]

Scope: TypeAlias = "scoped_session[Any]"

WRITES_ROLLED_BACK = (
    "job %d (%s) is done, but has left uncommitted writes in its scoped_session, which are rolled back: "
    "commit them, or let the handler take a Session as its first parameter"
)

_watched: ContextVar[Sequence[Scope]] = ContextVar("sqlqueue_scoped_sessions", default=())
_with_writes: WeakSet[SessionTransaction] = WeakSet()


def scoped_among(*sources: object) -> Sequence[Scope]:
    """
    Pick the scoped sessions among a queue's session sources. Calling any other might create a session.
    """
    scopes = {source: None for source in sources if isinstance(source, scoped_session)}
    if scopes:
        _listen()
    return list(scopes)


def watch_writes(scopes: Sequence[Scope]) -> None:
    """
    Record which transactions of these sessions write during the rest of the run.
    """
    _watched.set(scopes)


def open_transactions(scopes: Iterable[Scope]) -> list[SessionTransaction]:
    """
    The transactions that the sessions of this thread have open.
    """
    transactions = []
    for scope in scopes:
        with suppress(Exception):  # Flask's has a scope only inside an application context
            if scope.registry.has() and (transaction := scope.registry().get_transaction()) is not None:
                transactions.append(transaction)
    return transactions


def roll_back_scoped_sessions(
    scopes: Iterable[Scope], held: HeldJob, *, is_done: bool, spared: Collection[SessionTransaction] = ()
) -> None:
    """
    Roll back what a run has left open. Call it in the handler's thread. It never raises.

    Args:
        is_done: the run has completed its job, so lost writes deserve a warning.
        spared: transactions that belong to the code around the worker.
    """
    for transaction in open_transactions(scopes):
        if transaction in spared:
            continue
        with suppress(Exception):
            if is_done and _has_writes(transaction):
                log.warning(WRITES_ROLLED_BACK, *held.label, job=held.delivery)
        with suppress(Exception):  # a broken connection commits nothing either
            zope.roll_back(transaction.session)


def _has_writes(transaction: SessionTransaction) -> bool:
    return transaction in _with_writes or has_unsent_changes(transaction.session)


@cache
def _listen() -> None:
    sa.event.listen(Session, "after_begin", _watch_statements)


def _watch_statements(session: Session, transaction: SessionTransaction, connection: sa.Connection) -> None:
    def note_statement(connection: sa.Connection, cursor: object, statement: str, *rest: object) -> None:
        if WRITE.match(statement) and not commits_each_statement(connection):
            _with_writes.add(transaction)

    is_borrowed = session.bind is connection  # it outlives the transaction, and would collect a listener for each
    if not is_borrowed and transaction in open_transactions(_watched.get()):
        sa.event.listen(connection, "after_cursor_execute", note_statement)
