"""
The transactions that a run begins in the application's own sessions and connections.

They end with the run. A session may outlive it, as a scoped_session does, and the next job would commit its writes or
read its old snapshot. If that rollback undoes the writes of a handler that has returned, its job is not done.
"""

from __future__ import annotations

import asyncio
import re
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeAlias
from weakref import WeakSet, ref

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
from sqlqueue._database.patches.dialects import report_statements
from sqlqueue._database.patches.listeners import listen_once
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import StepFunction, current_step
from sqlqueue._producer.run_sessions import RunSessions

__all__ = ["OpenWrite", "OwnTransactions", "Owner", "current_task"]

Owner: TypeAlias = Session | sa.Connection

SAVEPOINT = re.compile(r"(ROLLBACK TO )?SAVEPOINT (\w+)")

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
class Begun:
    """
    The transaction of a session or connection: who has begun it, and what has happened in it.
    """

    owner: Callable[[], Owner | None]
    """Weak, because code that never closes its sessions relies on the garbage collector to return their connections."""
    root: Callable[[], object]
    thread: int
    task: asyncio.Task[Any] | None
    step: StepFunction | None
    kept: Owner | None = None
    """The owner, while it must not be collected: it has written, or has begun for an object that is not flushed yet."""
    connections: tuple[ref[sa.Connection], ...] = ()
    has_written: bool = False
    had_written: dict[str, bool] = field(default_factory=dict)
    """By the name of each savepoint, whether it had written before that."""
    is_outer: bool = False
    """It was open before the run."""
    is_used: bool = False

    def used_connections(self) -> list[sa.Connection]:
        return [connection for used in self.connections if (connection := used()) is not None]


class OwnTransactions:
    """
    Tracks the sessions and connections of the application that one run uses.
    """

    def __init__(self, run: HandlerRun) -> None:
        self._run = run
        self._test_connection: sa.Connection | None = run.host.test_connection
        self._begun: dict[int, Begun] = {}
        """By the id of each transaction, the oldest first."""
        self._left_by_handler: list[OpenWrite] = []
        self._has_outer_sessions = False

    def add(self, owner: Owner, connection: sa.Connection | None = None) -> Begun | None:
        root = owner.get_transaction()
        if owner is self._test_connection or root is None:
            return None
        begun = self._begun.get(id(root))
        if begun is None or begun.root() is not root:
            self._open()  # forgets those that have ended
            begun = Begun(ref(owner), ref(root), threading.get_ident(), current_task(), current_step.get(), kept=owner)
            self._begun[id(root)] = begun
        if connection is not None and ref(connection) not in begun.connections:
            begun.connections += (ref(connection),)
            begun.kept = owner if begun.has_written else None
            report_statements(connection.dialect, session_watcher)
        return begun

    def add_outer_sessions(self) -> None:
        """
        Track the transactions that were open before the run, such as a test's. The handler may use their sessions.
        """
        for session, connection in open_outer_sessions():
            # With unsent changes, the handler's first query would flush them, and they would pass for its writes.
            if not has_unsent_changes(session) and (begun := self.add(session, connection)):
                begun.is_outer = True
                self._has_outer_sessions = True

    def note_statement(self, connection: sa.Connection, cursor: Any, statement: str) -> None:
        if statement.startswith("SELECT") and not self._has_outer_sessions:
            return
        if connection is self._run.supplied_connection and self._supplied() is not None:
            return
        used = ref(connection)
        users = [(owner, begun) for owner, begun in self._open() if used in begun.connections]
        if not users:
            return
        # The oldest commits the connection's writes, but each session of a test has a savepoint of its own.
        owner, begun = users[-1] if connection is self._test_connection else users[0]
        begun.is_used = True
        if WRITE.match(statement) and (begun.has_written or not commits_each_statement(connection)):
            self._note_write(owner)
            if may_have_changed_rows(connection, cursor):
                begun.has_written = True
                begun.kept = owner
        elif savepoint := SAVEPOINT.match(statement):
            is_rollback, name = savepoint.groups()
            if is_rollback:
                begun.has_written = begun.had_written.get(name, False)
            else:
                begun.had_written[name] = begun.has_written

    def _note_write(self, owner: Owner) -> None:
        """
        Called for each statement that could write in an open transaction, even if it has found no row.
        """

    def with_uncommitted_writes(self) -> list[Owner]:
        """
        The sessions and connections in which the calling code has written, and which the queue does not commit.
        """
        return [
            owner for owner, begun in self._open_here() if _has_writes(owner, begun) and owner is not self._supplied()
        ]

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
        return any(used.dialect.is_async for _, begun in self._open_here() for used in begun.used_connections())

    def end(self) -> bool:
        """
        Roll back what the run has left open. Returns whether writes are lost. Call it after the last middleware.
        """
        has_lost_writes = False
        while self._left_by_handler:
            write = self._left_by_handler.pop()
            write.stop_following()
            has_lost_writes |= not write.is_committed
        # Sessions go first: the rollback of their connections would leave them with a transaction that has ended.
        left_open = sorted(self._open_here(), key=lambda pair: isinstance(pair[0], sa.Connection))
        has_lost_writes |= any(_has_writes(owner, begun) for owner, begun in left_open)
        for owner, begun in left_open:
            if isinstance(owner, sa.Connection) or self._is_ours_to_end(owner, begun):
                roll_back(owner)
            elif not begun.is_outer:
                for connection in begun.used_connections():
                    note_outer(owner, connection)
        self._begun.clear()
        return has_lost_writes

    def _is_ours_to_end(self, session: Session, begun: Begun) -> bool:
        if begun.is_outer and (self._run.host.serves_caller or not (begun.is_used or has_unsent_changes(session))):
            return False
        for used in begun.used_connections():
            is_lent = used is session.bind or used is self._test_connection
            if is_lent and id(used.get_transaction()) not in self._begun:
                # On a test's connection, a rollback needs a savepoint, and undoes the queue's later writes too.
                return used.in_nested_transaction() and _has_writes(session, begun)
        return True

    def _open(self) -> list[tuple[Owner, Begun]]:
        """
        The transactions that are open, each with its owner.
        """
        found = []
        for key, begun in self._begun.copy().items():  # other threads may add some
            owner = begun.owner()
            root = begun.root()
            if owner is not None and root is not None and owner.get_transaction() is root:
                found.append((owner, begun))
            else:
                self._begun.pop(key, None)
        return found

    def _open_here(self) -> list[tuple[Owner, Begun]]:
        """
        Those of the calling code. Another thread, or another task that is running, may still commit its own.
        """
        return [
            (owner, begun)
            for owner, begun in self._open()
            if begun.thread == threading.get_ident() and (begun.task is current_task() or _has_ended(begun.task))
        ]

    def _supplied(self) -> Owner | None:
        """
        The session or connection that the queue has given to the running handler or step.
        """
        sessions = self._run.sessions
        return sessions.handler[2] if isinstance(sessions, RunSessions) and sessions.handler is not None else None


def _has_ended(task: asyncio.Task[Any] | None) -> bool:
    return task is not None and task.done()


def current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # this thread has no event loop
        return None


def _has_writes(owner: Owner, begun: Begun) -> bool:
    """
    Whether a commit would store anything. After a failed flush it would not, and the handler has seen that error.
    """
    if isinstance(owner, sa.Connection):
        return begun.has_written
    return owner.is_active and (begun.has_written or has_unsent_changes(owner))


def _note_error(context: sa.engine.ExceptionContext) -> None:
    if context.connection is None or context.statement is not None or context.execution_context is not None:
        return
    if (transaction := context.connection.get_transaction()) is not None:
        _failed_to_end.add(transaction)
