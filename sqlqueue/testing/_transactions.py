"""
Where the statements of the testing kit run: on the queue's own connections, on an engine, or in the test's transaction.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeAlias, TypeVar

import sqlalchemy as sa
from sqlalchemy.engine import Engine
from sqlalchemy.orm import Session, scoped_session

from .._database import database_of
from .._database.connections.sessions import check_async, producer_connection
from .._database.queue_database import QueueDatabase
from .._execution.greenlets import await_only, can_await, greenlet_spawn
from .._jobs.session_types import AnySession
from .._queue import Queue, parts_of

__all__ = ["Target", "Transactions", "call_async", "transactions_on"]


T = TypeVar("T")
Target: TypeAlias = "Engine | AnySession | None"


class Transactions:
    """
    Runs each step of the testing kit in a transaction: of the queue's own connections, of an engine, or in a savepoint of the test's
    own transaction.
    """

    def __init__(self, on: QueueDatabase | Engine | sa.Connection) -> None:
        self._on = on
        self.joined: sa.Connection | None = on if isinstance(on, sa.Connection) else None
        """The test's own connection. Transactional handlers work on it too."""
        self._transaction = on.get_transaction() if isinstance(on, sa.Connection) else None

    def run(self, operation: Callable[[sa.Connection], T], /) -> T:
        if isinstance(self._on, QueueDatabase):
            # Another task may hold a lock that this waits for.
            return await_only(asyncio.to_thread(self._on.write, operation)) if can_await() else self._on.write(operation)
        if isinstance(self._on, Engine):
            with self._on.begin() as connection:
                database_of(connection.dialect).check_transactional(connection)
                return operation(connection)
        if self._on.get_transaction() is not self._transaction:
            raise RuntimeError(
                "a handler has ended the transaction of the test: its sessions on this connection need "
                'join_transaction_mode="create_savepoint", and it must not commit or roll back a Connection that it gets'
            )
        with self._on.begin_nested():
            return operation(self._on)


@contextmanager
def transactions_on(queue: Queue, on: Target, method: str) -> Iterator[Transactions]:
    """
    Choose where to work: on the engine, session or connection of a test, or in the queue's own database.

    Raises:
        TypeError: not an engine, session or connection.
        NotTransactional: the connection is in autocommit.
    """
    if on is None:
        yield Transactions(_own(parts_of(queue).database))
    elif isinstance(on, Engine):
        yield Transactions(on)
    else:
        session = on() if isinstance(on, scoped_session) else on
        if isinstance(session, Session):
            session.flush()  # as a commit would
        connection = producer_connection(session, parts_of(queue).database.tables, method)
        database_of(connection.dialect).begin(connection)
        yield Transactions(connection)
        if isinstance(session, Session):
            session.flush()
            if session.expire_on_commit:
                session.expire_all()


def _own(database: QueueDatabase) -> QueueDatabase | Engine:
    engine = database.in_memory_engine
    return engine if engine is not None and (can_await() or not engine.dialect.is_async) else database


async def call_async(on: Any, method: str, function: Callable[[Any], T]) -> T:
    """
    Call `function` with the synchronous engine, session or connection inside an asynchronous one.
    """
    from sqlalchemy.ext.asyncio import AsyncEngine

    if on is None or isinstance(on, AsyncEngine):
        return await greenlet_spawn(function, None if on is None else on.sync_engine)
    found: T = await check_async(on, method).run_sync(function)
    return found
