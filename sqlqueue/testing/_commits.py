"""
Callbacks for the end of a transaction of the code under test.
"""

import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, ref

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction

from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._database.patches.dialects import calling_after_commit

__all__ = ["Commits"]

type Action = Callable[[], object]


class _Pending(NamedTuple):
    committed: Action | None
    rolled_back: Action | None


@dataclass(slots=True)
class _Transaction:
    root: Any
    driver: Any
    session: Session | None = None
    is_committed: bool = False
    pending: list[_Pending] = field(default_factory=list)
    savepoints: dict[str, int] = field(default_factory=dict)
    """How many callbacks there were when each savepoint began."""


class Commits:
    """
    Calls callbacks when transactions commit or roll back, until it is closed.

    A Session's commit event counts, even on a connection that never commits.

    Args:
        run: gets the callbacks of a transaction after its commit, and its Session.
    """

    def __init__(self, run: Callable[[list[Action], Session | None], None]) -> None:
        self._run = run
        self._guard = threading.RLock()
        self._open: dict[sa.Connection, _Transaction] = {}
        self._watched: set[object] = set()
        self._cleanup = ExitStack()
        self._sessions: WeakKeyDictionary[sa.Connection, ref[SessionTransaction]] = WeakKeyDictionary()
        self._listen(
            Session,
            after_begin=self._on_begin,
            after_commit=self._on_session_commit,
            after_transaction_end=self._on_session_end,
        )

    def session_of(self, session: object, connection: sa.Connection) -> Session | None:
        """
        The Session that a push belongs to, even if it was given `session.connection()`.
        """
        began = self._sessions[connection]() if connection in self._sessions else None
        return sync_session(session) or (began.session if began is not None and began.is_active else None)

    def add(
        self,
        session: object,
        connection: sa.Connection,
        *,
        committed: Action | None = None,
        rolled_back: Action | None = None,
    ) -> None:
        """
        Register callbacks for the current transaction's end. A savepoint's rollback also calls `rolled_back`.
        """
        with self._guard:
            if connection not in self._open or self._open[connection].root is not connection.get_transaction():
                self._on_rollback(connection)
                self._open[connection] = _Transaction(connection.get_transaction(), connection.connection)
            transaction = self._open[connection]
            transaction.pending.append(_Pending(committed, rolled_back))
            transaction.session = self.session_of(session, connection) or transaction.session
            if transaction.session is None:
                self._watch_driver(connection.dialect)
            self._listen(
                connection,
                before_cursor_execute=self._on_execute,
                rollback_savepoint=self._on_rollback_to,
                rollback=self._on_rollback,
            )

    def close(self) -> None:
        self._cleanup.close()
        self._open.clear()

    def _listen(self, target: object, **listeners: Callable[..., None]) -> None:
        if target not in self._watched:
            self._watched.add(target)
            for name, listener in listeners.items():
                event.listen(target, name, listener)
                self._cleanup.callback(event.remove, target, name, listener)

    def _watch_driver(self, dialect: sa.Dialect) -> None:
        if dialect not in self._watched:
            self._watched.add(dialect)
            self._cleanup.enter_context(calling_after_commit(dialect, self._on_driver_commit))

    def _on_driver_commit(self, driver: object) -> None:
        for connection, transaction in list(self._open.items()):
            if transaction.session is None and transaction.driver is driver:
                self._on_commit(connection)

    def _on_execute(self, connection: sa.Connection, cursor: object, statement: str, *rest: object) -> None:
        # The event "savepoint" comes before the name is known.
        transaction = self._open.get(connection)
        if transaction is not None and statement.startswith("SAVEPOINT "):
            transaction.savepoints[statement.split()[1]] = len(transaction.pending)

    def _on_rollback_to(self, connection: sa.Connection, name: str, context: object = None) -> None:
        if (transaction := self._open.get(connection)) is not None:
            kept = transaction.savepoints.get(name, 0)  # an unknown savepoint began before the first callback
            while len(transaction.pending) > kept:
                if (rolled_back := transaction.pending.pop().rolled_back) is not None:
                    rolled_back()

    def _on_rollback(self, connection: sa.Connection) -> None:
        self._on_rollback_to(connection, "")
        self._open.pop(connection, None)

    def _on_commit(self, connection: sa.Connection) -> None:
        transaction = self._open.pop(connection)
        callbacks = [pending.committed for pending in transaction.pending if pending.committed is not None]
        self._run(callbacks, transaction.session)

    def _on_begin(self, session: Session, transaction: SessionTransaction, connection: sa.Connection) -> None:
        if transaction.parent is None:
            self._sessions[connection] = ref(transaction)

    def _on_session_commit(self, session: Session) -> None:
        for transaction in list(self._open.values()):
            if transaction.session is session and not session.in_nested_transaction():
                transaction.is_committed = True

    def _on_session_end(self, session: Session, ended: SessionTransaction) -> None:
        # Not at the commit itself: handlers may get this very session from a scoped_session.
        for connection, transaction in list(self._open.items()):
            if transaction.session is session and ended.parent is None:
                if transaction.is_committed:
                    self._on_commit(connection)
                else:
                    self._on_rollback(connection)
