"""
The transactions that a run begins in the application's own sessions and connections.

They end with the run. A session may outlive it, as a scoped_session does, and the next job would commit its writes or
read its old snapshot. If that rollback undoes the writes of a handler that has returned, its job is not done.
"""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary, WeakSet, ref

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue._database.connections.session_watch import (
    WRITE,
    has_unsent_changes,
    note_outer,
    open_outer_sessions,
    roll_back,
    session_watcher,
)
from sqlqueue._database.dialects.base import commits_each_statement, may_have_changed_rows
from sqlqueue._database.patches.listeners import listen_once
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import StepFunction, current_step
from sqlqueue._producer.run_sessions import RunSessions

__all__ = ["OpenWrite", "Origin", "OwnTransactions", "Owner", "current_task"]

Owner: TypeAlias = Session | sa.Connection

SAVEPOINT = re.compile(r"(ROLLBACK TO )?SAVEPOINT (\w+)")

_listened_to: WeakSet[sa.Connection] = WeakSet()
_failed_to_end: WeakSet[sa.RootTransaction] = WeakSet()


class OpenWrite:
    """
    Follows a transaction in which a handler or a step has written.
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

    def stop_following(self) -> None:
        for event, listener in self._listeners.items():
            sa.event.remove(self._owner, event, listener)

    def _note_commit(self, owner: Owner) -> None:
        is_savepoint = isinstance(owner, Session) and owner.in_nested_transaction()
        self._has_seen_commit |= self.is_open and not (is_savepoint or self._is_undone)

    def _note_rollback(self, owner: Owner, *details: object) -> None:
        self._is_undone |= self._savepoint is not None and owner.get_nested_transaction() is self._savepoint


@dataclass(slots=True)
class Origin:
    """
    Who has begun the latest transaction of a session or connection, and what has happened in it.
    """

    root: Callable[[], object]
    """A weak reference, as a transaction refers to its owner."""
    thread: int
    task: asyncio.Task[Any] | None
    step: StepFunction | None
    connections: WeakSet[sa.Connection] = field(default_factory=WeakSet)
    has_written: bool = False
    had_written: dict[str, bool] = field(default_factory=dict)
    """By the name of each savepoint, whether it had written before that."""
    is_outer: bool = False
    """It was open before the run."""
    is_used: bool = False


class OwnTransactions:
    """
    Tracks the sessions and connections of the application that one run uses.
    """

    def __init__(self, run: HandlerRun) -> None:
        self._run = run
        self._test_connection: sa.Connection | None = run.host.test_connection
        # Weak, because code that never closes its sessions relies on the garbage collector to return their connections.
        self._origins: WeakKeyDictionary[Owner, Origin] = WeakKeyDictionary()
        self._kept: set[Owner] = set()
        """Those that must not be collected: they have written, or have begun for an object that is not flushed yet."""
        self._left_by_handler: list[OpenWrite] = []

    def add(self, owner: Owner, connection: sa.Connection | None = None) -> None:
        root = owner.get_transaction()
        if owner is self._test_connection or root is None:
            return
        origin = self._origins.get(owner)
        if origin is None or origin.root() is not root:
            origin = Origin(ref(root), threading.get_ident(), current_task(), current_step.get())
            self._origins.pop(owner, None)  # keep the order in which the transactions began
            self._origins[owner] = origin
            self._kept -= {kept for kept in [*self._kept] if not kept.in_transaction()}
            self._kept.add(owner)
        if connection is not None and connection not in origin.connections:
            origin.connections = WeakSet([*origin.connections, connection])  # another thread may be reading it
            if not origin.has_written:
                self._kept.discard(owner)
            if connection not in _listened_to:
                _listened_to.add(connection)
                sa.event.listen(connection, "after_cursor_execute", _after_statement)

    def add_outer_sessions(self) -> None:
        """
        Track the transactions that were open before the run, such as a test's. The handler may use their sessions.
        """
        for session, connection in open_outer_sessions():
            if not has_unsent_changes(session):  # or the handler's first query would flush them as its own writes
                self.add(session, connection)
                self._origins[session].is_outer = True

    def note_statement(self, connection: sa.Connection, cursor: Any, statement: str) -> None:
        if connection is self._run.supplied_connection and self._supplied() is not None:
            return
        owner = self._owner_of(connection)
        if owner is None:
            return
        origin = self._origins[owner]
        origin.is_used = True
        if WRITE.match(statement) and not commits_each_statement(connection):
            self._note_write(owner)
            if may_have_changed_rows(connection, cursor):
                origin.has_written = True
                self._kept.add(owner)
        elif savepoint := SAVEPOINT.match(statement):
            is_rollback, name = savepoint.groups()
            if is_rollback:
                origin.has_written = origin.had_written.get(name, False)
            else:
                origin.had_written[name] = origin.has_written

    def _note_write(self, owner: Owner) -> None:
        """
        Called for each statement that could write in an open transaction, even if it has found no row.
        """

    def with_uncommitted_writes(self) -> list[Owner]:
        """
        The sessions and connections in which the calling code has written, and which the queue does not commit.
        """
        supplied = self._supplied()
        return [owner for owner, origin in self._open_here() if owner is not supplied and _has_writes(owner, origin)]

    def handler_returned(self) -> None:
        """
        Follow the writes that the handler has left open. Middleware has to commit them, and Flask's would discard them.
        """
        self._left_by_handler += map(OpenWrite, self.with_uncommitted_writes())

    @property
    def needs_await(self) -> bool:
        """
        Whether an open transaction is async, so that `end` needs `greenlet_spawn`.
        """
        return any(used.dialect.is_async for _, origin in self._open_here() for used in origin.connections)

    def end(self) -> bool:
        """
        Roll back what the run has left open. Returns whether writes are lost. Call it after the last middleware.
        """
        has_lost_writes = not all(write.is_committed for write in self._left_by_handler)
        while self._left_by_handler:
            self._left_by_handler.pop().stop_following()
        left_open = [*self._open_here()]
        has_lost_writes |= any(_has_writes(owner, origin) for owner, origin in left_open)
        # Sessions go first: the rollback of their connections would leave them with a transaction that has ended.
        for owner, origin in sorted(left_open, key=lambda pair: isinstance(pair[0], sa.Connection)):
            if self._is_ours_to_end(owner, origin):
                roll_back(owner)
            elif isinstance(owner, Session) and not origin.is_outer:
                for connection in origin.connections:
                    note_outer(owner, connection)
        self._origins.clear()
        self._kept.clear()
        return has_lost_writes

    def _is_ours_to_end(self, owner: Owner, origin: Origin) -> bool:
        if isinstance(owner, sa.Connection):
            return True
        if origin.is_outer and (self._run.host.serves_caller or not (origin.is_used or has_unsent_changes(owner))):
            return False
        lent = [used for used in origin.connections if used is owner.bind or used is self._test_connection]
        # On a test's connection, a rollback needs a savepoint, and also undoes what the queue has written since.
        return all(
            used.in_transaction()
            if used in self._origins
            else used.in_nested_transaction() and _has_writes(owner, origin)
            for used in lent
        )

    def _open_here(self) -> Iterator[tuple[Owner, Origin]]:
        """
        The open transactions of the calling code. Another thread, or a task that is running, may still commit its own.
        """
        here = threading.get_ident(), current_task()
        for owner, origin in self._known().items():
            task = here[1] if origin.task is not None and origin.task.done() else origin.task
            if (origin.thread, task) == here and owner.in_transaction() and owner.get_transaction() is origin.root():
                yield owner, origin

    def _supplied(self) -> Owner | None:
        """
        The session or connection that the queue has given to the running handler or step.
        """
        sessions = self._run.sessions
        return sessions.handler[2] if isinstance(sessions, RunSessions) and sessions.handler is not None else None

    def _known(self) -> dict[Owner, Origin]:
        """
        A snapshot of the tracked sessions and connections. Other threads may add some, and only `keyrefs` is atomic.
        """
        owners = [reference() for reference in self._origins.keyrefs()]
        return {owner: origin for owner in owners if owner is not None and (origin := self._origins.get(owner))}

    def _owner_of(self, connection: sa.Connection) -> Owner | None:
        """
        The session or connection that commits this connection's writes. Of a test's sessions sharing it, the newest.
        """
        users = [owner for owner, origin in self._known().items() if connection in origin.connections]
        active = [owner for owner in users if owner.in_transaction()]
        if not active:
            return None
        return active[-1] if connection is self._test_connection else active[0]


def current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # this thread has no event loop
        return None


def _has_writes(owner: Owner, origin: Origin) -> bool:
    """
    Whether a commit would store anything. After a failed flush it would not, and the handler has seen that error.
    """
    if isinstance(owner, sa.Connection):
        return origin.has_written
    return owner.is_active and (origin.has_written or has_unsent_changes(owner))


def _after_statement(connection: sa.Connection, cursor: Any, statement: str, *rest: object) -> None:
    if (watcher := session_watcher.get()) is not None:
        watcher.note_statement(connection, cursor, statement)


def _note_error(context: sa.engine.ExceptionContext) -> None:
    if context.connection is None or context.statement is not None or context.execution_context is not None:
        return
    if (transaction := context.connection.get_transaction()) is not None:
        _failed_to_end.add(transaction)
