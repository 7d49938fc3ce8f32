"""
Tracks transactions that have pushed jobs: sends events and wakeups after the commit, or warns if there is none.
"""

import inspect
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary, finalize, ref

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction

from sqlqueue._database.connections.session_watch import outer_transactions, session_watcher
from sqlqueue._database.patches.sessions import CLOSED
from sqlqueue._database.schema import Tables
from sqlqueue._model.deliveries.outcomes import Discard
from sqlqueue._model.logs import log

__all__ = [
    "ON_BEGIN",
    "UNCOMMITTED_SIGNAL",
    "LocalWakeups",
    "OpenTransaction",
    "calling_line",
    "follow_transaction",
    "following",
    "open_transaction",
]

type Action = Callable[[], object]

LIBRARIES = ("sqlqueue", "sqlalchemy", "celery", "dramatiq")
NO_COMMIT = "its session has ended without session.commit()"
UNCOMMITTED_PUSH = f"job %s was pushed at %s%s, but never committed, so it will not run: {NO_COMMIT}"
UNCOMMITTED_SIGNAL = f"queue.%s() was called at %s%s, but never committed, so no job will get its value: {NO_COMMIT}"
ON_BEGIN = "_sqlqueue_on_begin"
"""An attribute of a Session: what to call when a transaction has begun."""


class OpenTransaction:
    """
    A transaction of a Session in which jobs were pushed, and which has not ended.
    """

    def __init__(self, connection: sa.Connection | None, tables: Tables | None, wakes: bool) -> None:
        # A weak reference. Otherwise the connection of a session that is never closed would not return to the pool.
        self.connection: Callable[[], sa.Connection | None] = (lambda: None) if connection is None else ref(connection)
        self.tables = tables
        self.wakes = wakes
        self.wakeups: dict[Action, None] = {}
        """Called after the commit, each once."""
        self.on_commit: list[Action] = []
        """Called when the session commits, even if a transaction around it goes on."""
        self.if_forgotten: list[Action] = []
        """Called if there was neither a commit nor a rollback."""
        self.pushes: list[Action | None] = []
        """One entry for each push: its callback for after the commit, or None."""
        self.savepoints: dict[int, int] = {}
        """How many pushes there were when each savepoint began."""
        self.ending: finalize[Any, Any]
        """Calls `forgotten`, unless it is detached before."""
        self._first_name = ""
        self._first_warning = ""
        self._first_location = ""
        self._error_at_push: int | None = None

    def add(self, name: str, after_commit: Action | None = None, warning: str = UNCOMMITTED_PUSH) -> None:
        """
        Record a push or signal in this transaction.
        """
        if not self.pushes:
            self._first_name = name
            self._first_warning = warning
            self._first_location = calling_line()
            self._error_at_push = id(sys.exception())
        self.pushes.append(after_commit)

    def committed(self) -> None:
        """
        Wake local workers, and call each push's after-commit callback.
        """
        for action in (*self.wakeups, *self.pushes):
            with suppress(Exception):  # it would look as if the commit had failed
                if action is not None:
                    action()

    def closed(self) -> None:
        """
        Warn that the session was closed without a commit or rollback, unless an error since the push explains it.
        """
        error = sys.exception()
        if error is None or id(error) == self._error_at_push or issubclass(type(error), Discard | GeneratorExit):
            self.ending()
        else:
            self.ending.detach()

    def forgotten(self) -> None:
        """
        Warn of pushes that were neither committed nor rolled back.

        The garbage collector may call it in the middle of any code.
        """
        if not self.pushes:
            return
        others = len(self.pushes) - 1
        noun = "push" if others == 1 else "pushes"
        log.warning(
            self._first_warning,
            self._first_name,
            self._first_location,
            f" (and {others} more {noun})" if others else "",
        )
        for action in self.if_forgotten:
            action()


_open: WeakKeyDictionary[SessionTransaction, OpenTransaction] = WeakKeyDictionary()
_own: dict[object, OpenTransaction] = {}


@contextmanager
def following(connection: sa.Connection) -> Iterator[OpenTransaction]:
    """
    Track the pushes on a Connection that sqlqueue commits. After the commit, call `committed` on the yielded object.
    """
    _own[connection] = OpenTransaction(connection=None, tables=None, wakes=False)
    try:
        yield _own[connection]
    finally:
        del _own[connection]


def open_transaction(session: object) -> OpenTransaction | None:
    """
    The transaction that a Session is in, if jobs were pushed in it.
    """
    root = session.get_transaction() if isinstance(session, Session) else None
    return None if root is None else _open.get(root)


def follow_transaction(
    session: object, connection: sa.Connection | None = None, tables: Tables | None = None, wakes: bool = False
) -> OpenTransaction | None:
    """
    Track a Session's transaction, to act after its commit. Returns None for an application's Connection, whose commit
    event fires before the COMMIT.
    """
    root = session.get_transaction() if isinstance(session, Session) else None
    if root is None:
        return _own.get(session)
    opened = _open.get(root)
    if opened is None:
        opened = OpenTransaction(connection, tables, wakes)
        _open[root] = opened
        # It also runs when a session that was never closed is collected, and at the end of the process.
        opened.ending = finalize(root, opened.forgotten)
    return opened


def calling_line() -> str:
    """
    The line of the application that has called this library.
    """
    frame: FrameType | None = inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__", "").partition(".")[0] in LIBRARIES:
        frame = frame.f_back or _awaiting_frame()
    return "an unknown place" if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"


def _awaiting_frame() -> FrameType | None:
    """
    The frame that awaits SQLAlchemy, which runs its synchronous part in a greenlet.
    """
    greenlet: Any = sys.modules.get("greenlet")
    parent = None if greenlet is None else greenlet.getcurrent().parent
    return None if parent is None else parent.gr_frame


# These listen to all sessions, because adding listeners to a single one would make a push 10 % slower.


@event.listens_for(Session, "after_transaction_create")
def _after_create(session: Session, transaction: SessionTransaction) -> None:
    if CLOSED in session.__dict__:
        del session.__dict__[CLOSED]
    opened = open_transaction(session) if transaction.nested else None
    if opened is not None:
        opened.savepoints[id(transaction)] = len(opened.pushes)
    if transaction.parent is None and (watcher := session_watcher.get()) is not None:
        watcher.add(session)
    for action in session.__dict__.get(ON_BEGIN, ()):
        action()


@event.listens_for(Session, "after_commit")
def _after_commit(session: Session) -> None:
    if not session.in_nested_transaction():  # else a savepoint was released
        if (opened := _forget(session)) is None:
            return
        for action in opened.on_commit:
            action()
        # A session on a connection whose transaction began outside of it does not commit that one.
        connection = opened.connection()
        if connection is not None and not connection.in_transaction():
            opened.committed()


@event.listens_for(Session, "after_rollback")
def _after_rollback(session: Session) -> None:
    savepoint = session.get_nested_transaction()
    if savepoint is None:
        _forget(session)
    elif (opened := open_transaction(session)) is not None:
        kept = opened.savepoints.get(id(savepoint), 0)  # an unknown savepoint began before the first push
        del opened.pushes[kept:]


@event.listens_for(Session, "after_transaction_end")
def _after_end(session: Session, transaction: SessionTransaction) -> None:
    if transaction.parent is None and (outer := outer_transactions.get()):  # so that later runs have nothing to check
        outer_transactions.set((*[other for other in outer if other[0]() is not transaction],))
    if (opened := _open.pop(transaction, None)) is not None:
        opened.closed()


def _forget(session: Session) -> OpenTransaction | None:
    opened = open_transaction(session)
    if opened is not None:
        opened.ending.detach()
        del _open[session.get_transaction()]  # type: ignore[arg-type]  # there is one
    return opened


class LocalWakeups:
    """
    Wakes idle workers of this process as soon as a job is committed that they could run.
    """

    def __init__(self) -> None:
        self.subscribers: list[tuple[frozenset[str], Action]] = []

    @contextmanager
    def subscribe(self, queues: Iterable[str], wake: Action) -> Iterator[None]:
        """
        Inside the block, call `wake` after each commit of a push to these queues, or to any queue if none is named.

        It is called in the thread that commits.
        """
        process = os.getpid()

        def wake_here() -> None:
            if os.getpid() == process:  # after a fork the worker's threads are in the parent
                wake()

        subscriber = frozenset(queues), wake_here
        self.subscribers.append(subscriber)
        try:
            yield
        finally:
            self.subscribers.remove(subscriber)

    def add_to(self, opened: OpenTransaction, queues: Iterable[str]) -> None:
        """
        Wake this process's workers of `queues` when `opened` commits.
        """
        for watched, wake in self.subscribers[:]:  # a copy, as a worker may stop meanwhile
            if not watched or not watched.isdisjoint(queues):
                opened.wakeups[wake] = None
