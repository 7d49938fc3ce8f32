"""
Runs the real listeners in virtual time. Only their sockets, their clock and SQLite's files are replaced.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from unittest.mock import Mock

import pytest
import sqlalchemy as sa

from tests.support.internals import Listener, News
from tests.support.simulation.fleet.scheduler import FleetScheduler
from tests.support.simulation.network import Effects

if TYPE_CHECKING:
    from tests.support.simulation.fleet.workers import FleetWorker

DIALECTS = "sqlqueue._database.dialects"


class Switchboard:
    """
    Receives PostgreSQL's notifications on one connection, and passes each to all listeners.
    """

    def __init__(self, scheduler: FleetScheduler, database: str) -> None:
        self.are_sent = database in ("postgresql", "sqlite")
        self.listeners: list[_BorrowingListener] = []
        self.spare_connections: list[sa.Connection] = []
        self._scheduler = scheduler
        self._database = database
        self._file_changes = 0
        self._receiver: Any = None
        self._opened: list[Listener] = []

    def install(self, patch: pytest.MonkeyPatch) -> None:
        clock = SimpleNamespace(monotonic=lambda: self._scheduler.now)
        selectors = SimpleNamespace(DefaultSelector=lambda: _Selector(self._scheduler), EVENT_READ=1)
        for module in ("notifications", "sqlite"):
            patch.setattr(f"{DIALECTS}.{module}.time", clock)
            patch.setattr(f"{DIALECTS}.{module}.selectors", selectors)
        patch.setattr(f"{DIALECTS}.sqlite.FileListener._stat_files", lambda listener: self._file_changes)

    def listen(self, listen: Callable[..., Listener], database: Any, engine: sa.Engine, *arguments: Any) -> Listener:
        """Replaces the dialect's function `listen`."""
        if self._database == "sqlite":
            return listen(database, engine, *arguments)

        def connect() -> sa.Connection:
            """One that is set up as a listener's."""
            self._opened.append(real := listen(database, engine, *arguments))
            return real.connection

        def connect_to_claim() -> sa.Connection:
            connection = connect()
            connection.connection.dbapi_connection.execute("UNLISTEN *")
            return connection

        if self._receiver is None:
            receiver = connect().connection.dbapi_connection
            if self._receiver is None:  # another worker may have been faster
                self._receiver = receiver
                receiver.add_notify_handler(self._pass_on)
        listener = _BorrowingListener(self, self._scheduler.current.process, connect_to_claim)
        listener.real = listen(database, listener.stub_engine(engine), *arguments)
        self.listeners.append(listener)
        return listener

    def publish(self, effects: Effects) -> None:
        self._file_changes += effects.changes_rows
        if effects.notifies and self._receiver is not None:
            # PostgreSQL sends the notifications of all earlier commits before it answers. No meter counts this.
            self._receiver.pgconn.exec_(b"SELECT 1")
            while (note := self._receiver.pgconn.notifies()) is not None:
                self._pass_on(SimpleNamespace(payload=note.extra.decode()))

    def _pass_on(self, note: Any) -> None:
        self._scheduler.note(f"notifies: {note.payload}")
        for listener in self.listeners:
            listener.inbox.append(SimpleNamespace(extra=note.payload.encode()))
            self._scheduler.touch(listener.worker)

    def close(self) -> None:
        for listener in self._opened:
            with suppress(Exception):
                listener.close()


class _BorrowingListener:
    """
    PostgreSQL's listener. It has a connection only during a step of the claimer, as a server allows too few for a large fleet.
    """

    real: Listener

    def __init__(self, switchboard: Switchboard, worker: FleetWorker, connect: Callable[[], sa.Connection]) -> None:
        self.worker = worker
        self.inbox: deque[Any] = deque()
        self._switchboard = switchboard
        self._connect = connect
        self._borrowed: sa.Connection | None = None
        worker.after_claim_step = self._give_back

    def stub_engine(self, engine: sa.Engine) -> Any:
        """An engine whose connection ignores statements, and gets its notifications from `inbox`."""
        inbox = self.inbox
        pgconn = SimpleNamespace(consume_input=lambda: None, notifies=lambda: inbox.popleft() if inbox else None)
        connection = Mock(info={}, schema_for_object=lambda table: None)
        connection.execution_options.return_value = connection
        connection.connection.driver_connection = Mock(pgconn=pgconn, fileno=lambda: inbox)
        return SimpleNamespace(connect=lambda: connection, dialect=engine.dialect)

    @property
    def connection(self) -> sa.Connection:
        if self._borrowed is None:
            spare = self._switchboard.spare_connections
            self._borrowed = spare.pop() if spare else self._connect()
        return self._borrowed

    def _give_back(self) -> None:
        if self._borrowed is not None:
            self._borrowed.rollback()  # it is in autocommit, so this sends nothing
            self._switchboard.spare_connections.append(self._borrowed)
            self._borrowed = None

    def wait(self, timeout: float, known: News = News.NONE) -> News:
        return self.real.wait(timeout, known)

    def announced(self) -> list[tuple[str, int]]:
        return self.real.announced()

    def close(self) -> None:
        self._borrowed = None  # it may be broken
        self._switchboard.listeners.remove(self)


class _Selector:
    """
    Waits for the socket of a worker's wakeup, and for an inbox in place of a connection's socket.
    """

    def __init__(self, scheduler: FleetScheduler) -> None:
        self._scheduler = scheduler
        self._wakeup: Any = None
        self._inbox: deque[Any] = deque()

    def register(self, source: Any, events: int) -> None:
        if isinstance(source, deque):
            self._inbox = source
        else:
            self._wakeup = source

    def select(self, timeout: float) -> list[tuple[Any, int]]:
        scheduler = self._scheduler
        worker = scheduler.current.process

        def ready() -> list[Any]:
            if worker.claim_wakeup.is_set:
                return [self._wakeup]
            return [self._inbox] if self._inbox and not worker.is_cut_off else []

        scheduler.wait(ready, scheduler.now + timeout)
        return [(SimpleNamespace(fileobj=source), 1) for source in ready()]

    def close(self) -> None:
        pass
