"""
Steps that write in a transaction which the handler has opened, and has to commit.

Such a step is recorded only after that commit, because a wait or an error would roll its writes back. Sessions and
connections are noticed when they begin a transaction.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary, WeakSet

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue._database import database_of
from sqlqueue._database.connections.addresses import is_same_database
from sqlqueue._database.connections.lost_connections import mark_errors_of
from sqlqueue._database.connections.session_watch import WRITE, has_unsent_changes, session_watcher
from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._database.dialects.base import commits_each_statement
from sqlqueue._database.patches.listeners import listen_once
from sqlqueue._database.patches.sessions import report_connections
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.runs.steps import StepFunction, current_step

__all__ = ["OpenWrite", "OwnSessions", "Owner"]

Owner: TypeAlias = Session | sa.Connection

_listened_to: WeakSet[sa.Connection] = WeakSet()
_failed_to_end: WeakSet[sa.RootTransaction] = WeakSet()


class OpenWrite:
    """
    Follows a transaction in which a step has written.
    """

    def __init__(self, owner: Owner) -> None:
        self._has_seen_commit = False
        self._owner = owner
        self._root = owner.get_transaction()
        self._savepoint = owner.get_nested_transaction()
        self._is_undone = False
        is_session = isinstance(owner, Session)
        self._listeners: dict[str, Any] = {
            "after_commit" if is_session else "commit": self._note_commit,
            "after_rollback" if is_session else "rollback_savepoint": self._note_rollback,
        }
        for event, listener in self._listeners.items():
            sa.event.listen(owner, event, listener)
        if isinstance(owner, sa.Connection):  # its event comes before the COMMIT, which the database may refuse
            listen_once(owner.dialect, "handle_error", _note_error)

    @property
    def is_committed(self) -> bool:
        return self._has_seen_commit and self._root not in _failed_to_end

    @property
    def is_open(self) -> bool:
        return self._owner.get_transaction() is self._root

    @property
    def is_lost(self) -> bool:
        return self._is_undone or not (self.is_open or self.is_committed)

    def close(self, *, is_async: bool) -> None:
        """
        Stop following the transaction. In a plain handler, roll it back if open, or the thread's next job commits it.
        """
        for event, listener in self._listeners.items():
            sa.event.remove(self._owner, event, listener)
        if self.is_open and not is_async:
            with suppress(Exception):  # a broken connection commits nothing either
                self._owner.rollback()

    def _note_commit(self, owner: Owner) -> None:
        is_savepoint = isinstance(owner, Session) and owner.in_nested_transaction()
        self._has_seen_commit |= self.is_open and not (is_savepoint or self._is_undone)

    def _note_rollback(self, owner: Owner, *details: object) -> None:
        self._is_undone |= self._savepoint is not None and owner.get_nested_transaction() is self._savepoint


@dataclass(slots=True)
class _Origin:
    """
    Where a session or connection was first seen, and which connections it has used.
    """

    task: int | None
    step: StepFunction | None
    connections: WeakSet[sa.Connection] = field(default_factory=WeakSet)


class OwnSessions:
    """
    The sessions and connections of the application that one run uses.
    """

    def __init__(self, test_connection: sa.Connection | None) -> None:
        report_connections(session_watcher)
        self.last_push: tuple[str, str | None] | None = None
        """The handler's last push or post outside of steps, in words, and the job's cursor at that time."""
        self._test_connection = test_connection
        self._origins: WeakKeyDictionary[Owner, _Origin] = WeakKeyDictionary()
        self._written: dict[StepFunction, dict[Owner, object]] = {}
        """For each step that is running, the transactions that it has written in."""
        self._unflushed: dict[StepFunction, set[int]] = {}
        """For each such step, the ids of the objects that had unsent changes before it."""
        self._watches_all_writes = False
        self._with_writes: WeakSet[object] = WeakSet()
        """The transactions that have written while statements were watched."""

    def add(self, owner: Owner, connection: sa.Connection | None = None) -> None:
        if owner is self._test_connection:
            return
        step = current_step.get()
        if step is not None and step not in self._written:  # the queue commits the session of such a step
            return
        origin = self._origins.setdefault(owner, _Origin(_current_task(), step))
        if connection is not None:
            origin.connections = WeakSet([*origin.connections, connection])  # another thread may be reading it
            if self._written or self._watches_all_writes:
                _listen_to(connection)

    def note_push(self, action: str, /) -> None:
        run = current_run()
        # Middleware pushes before the handler has begun, and does so for each run on purpose.
        if current_step.get() is None and run is not None and run.held.has_begun:
            self.last_push = (action, run.cursor)

    def add_arguments(self, step: StepFunction) -> None:
        """
        Add the sessions and connections that a step is given. They may have begun before the run was watched.
        """
        async_connection = getattr(sys.modules.get("sqlalchemy.ext.asyncio"), "AsyncConnection", None)
        for value in (*step.args, *step.kwargs.values()):
            connection = value.sync_connection if type(value) is async_connection else value
            if type(connection) is sa.Connection:
                self.add(connection, connection)
            else:
                self._adopt(value)

    def _adopt(self, value: object) -> None:
        """
        Track a session whose transaction has begun unnoticed.
        """
        with suppress(LookupError, RuntimeError, sa.exc.SQLAlchemyError):  # it has no scope here, or several binds
            session = sync_session(value)
            if session is not None and session not in self._origins and session.in_transaction():
                connection = session.connection()
                if connection is not self._test_connection:
                    self.add(session, connection)

    def has_open_transaction(self) -> bool:
        return any(owner.in_transaction() for owner in self._known())

    def has_uncommitted_writes(self) -> bool:
        """
        Whether a tracked session or connection has an uncommitted write. Statements are watched from the first call on.
        """
        self._watches_all_writes = True
        self._listen_to_all()
        return any(
            owner.get_transaction() in self._with_writes or (isinstance(owner, Session) and has_unsent_changes(owner))
            for owner in self._known()
        )

    def locks_database(self, source: sa.URL | sa.Engine | None) -> bool:
        """
        Whether the calling code holds the write lock of the queue's whole database, as on SQLite.
        """
        if not self._origins:
            return False
        for origin in self._known().values():
            if origin.task != _current_task():
                continue
            for connection in origin.connections:
                if connection is self._test_connection or not connection.in_transaction():
                    continue
                with suppress(sa.exc.SQLAlchemyError):  # the record then waits for the lock, and reports it
                    is_ours = is_same_database(source, connection.engine)
                    if is_ours and database_of(connection.dialect).holds_write_lock(connection):
                        return True
        return False

    def watch(self, step: StepFunction) -> list[object]:
        """
        Note from now on where a step writes. Returns the transactions that are open before it.
        """
        self._written[step] = {}
        if not self._origins:
            return []
        self._unflushed[step] = {id(item) for _, item in self._changed_objects(step)}
        self._listen_to_all()
        return [owner.get_transaction() for owner in self._known()]

    def _listen_to_all(self) -> None:
        for origin in self._known().values():
            for connection in origin.connections:
                if not connection.closed:
                    _listen_to(connection)

    def stop_watching(self, step: StepFunction) -> list[Owner]:
        """
        Returns the sessions and connections in which the step has left a write uncommitted.
        """
        written = self._written.pop(step)
        before = self._unflushed.pop(step, set())
        if not self._origins:
            return []
        owners = {owner for owner, root in written.items() if root is not None and owner.get_transaction() is root}
        return [*owners.union(session for session, item in self._changed_objects(step) if id(item) not in before)]

    def note_statement(self, connection: sa.Connection, statement: str) -> None:
        step = current_step.get()
        if not (step in self._written or self._watches_all_writes) or not WRITE.match(statement):
            return
        owner = self._owner_of(connection)
        if owner is None or commits_each_statement(connection):
            return
        self._with_writes.add(owner.get_transaction())
        if step in self._written:
            self._written[step][owner] = owner.get_transaction()

    def _known(self) -> dict[Owner, _Origin]:
        """
        A snapshot of the tracked sessions and connections. A step's threads may add some, and only `keyrefs` is atomic.
        """
        owners = [reference() for reference in self._origins.keyrefs()]
        return {owner: self._origins[owner] for owner in owners if owner is not None}

    def _owner_of(self, connection: sa.Connection) -> Owner | None:
        """
        The session or connection that commits this connection's writes. Of a test's sessions sharing it, the newest.
        """
        users = [owner for owner, origin in self._known().items() if connection in origin.connections]
        active = [owner for owner in users if owner.in_transaction()]
        if not active:
            return None
        return active[-1] if connection is self._test_connection else active[0]

    def _changed_objects(self, step: StepFunction) -> Iterator[tuple[Session, object]]:
        for owner, origin in self._known().items():
            is_of_another_step = origin.step is not step and origin.step in self._written
            if isinstance(owner, Session) and owner.in_transaction() and not is_of_another_step:
                for item in (*owner.new, *owner.deleted, *filter(owner.is_modified, owner.dirty)):
                    yield owner, item


def _current_task() -> int | None:
    try:
        return id(asyncio.current_task())
    except RuntimeError:  # this thread has no event loop
        return None


def _listen_to(connection: sa.Connection) -> None:
    if connection not in _listened_to:
        _listened_to.add(connection)
        mark_errors_of(connection.engine)  # it may have been checked out before the process's first step
        sa.event.listen(connection, "after_cursor_execute", _after_statement)


def _after_statement(connection: sa.Connection, cursor: Any, statement: str, *rest: object) -> None:
    if isinstance(sessions := session_watcher.get(), OwnSessions):
        sessions.note_statement(connection, statement)


def _note_error(context: sa.engine.ExceptionContext) -> None:
    if context.connection is None or context.statement is not None or context.execution_context is not None:
        return
    if (transaction := context.connection.get_transaction()) is not None:
        _failed_to_end.add(transaction)
