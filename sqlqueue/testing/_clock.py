"""
Let time pass for the jobs in a database.
"""

from __future__ import annotations

from datetime import timedelta
from typing import TYPE_CHECKING, Any

import sqlalchemy as sa

from .._database import before
from .._database.expressions import microseconds
from .._database.schema import Instant, Tables
from .._database.versions import existing_columns
from .._jobs.backoff import seconds as duration
from .._queue import Queue, parts_of
from ._transactions import Target, call_async, transactions_on

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncEngine

    from .._jobs.session_types import AnyAsyncSession

__all__ = ["Clock"]

LONGEST = 1000 * 366 * 86_400.0


class Clock:
    """
    Lets time pass for the jobs that are there: delays, backoff, leases, deadlines, unique keys, failures.

    The database's clock does not change. Instead, all times in the queue's tables move back, in one transaction. This works for every
    process that uses these tables. Times that a test computes for `available_at` are compared with the real clock. A worker
    that is running may lose its leases this way.

    Args:
        on: an Engine, or a Session or Connection of the test, in whose transaction the times move. Without it, the queue's own
            database.

    Example:
        ```python
        clock = Clock(queue)
        clock.advance(hours=1)
        queue.drain()
        ```
    """

    def __init__(self, queue: Queue, on: Target | AsyncEngine | AnyAsyncSession = None, /) -> None:
        self._queue = queue
        self._on: Any = on

    def advance(self, by: float | timedelta = 0, /, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0) -> None:
        """
        Let this much time pass: seconds, a timedelta, or units.

        Raises:
            OptionError: the time is negative, or longer than a thousand years.
        """
        self._move(self._on, _length(by, days, hours, minutes, seconds))

    async def advance_async(
        self, by: float | timedelta = 0, /, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0
    ) -> None:
        """
        `advance` on an AsyncEngine, AsyncSession or AsyncConnection.
        """
        length = _length(by, days, hours, minutes, seconds)
        await call_async(self._on, "advance", lambda on: self._move(on, length))

    def _move(self, on: Target, length: float) -> None:
        with transactions_on(self._queue, on, "advance") as transactions:
            transactions.run(lambda connection: move_back(connection, parts_of(self._queue).database.tables, length))


def _length(by: float | timedelta, days: float, hours: float, minutes: float, seconds: float) -> float:
    units = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
    return duration(by, "by", maximum=LONGEST) + duration(units, "by", maximum=LONGEST)


def move_back(connection: sa.Connection, tables: Tables, seconds: float) -> None:
    """
    Let every moment in the tables be so many seconds earlier: to the rows it is as if the clock had gone on by that.
    """
    for table in existing_columns(connection, tables):
        if moments := [column for column in table.c if isinstance(column.type, Instant)]:
            connection.execute(sa.update(table).values({column: before(column, microseconds(seconds)) for column in moments}))
