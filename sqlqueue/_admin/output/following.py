"""
One follower of a job's output.
"""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from datetime import timedelta

import sqlalchemy as sa

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._features.output.rows import is_full
from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.jobs.options import check_id
from sqlqueue._model.runs.output import Output, items_in
from sqlqueue.errors import JobNotFinished, OptionError

from .reader import Answer, OutputReader, read_answers

__all__ = ["Follower", "Followers", "Position", "Timeout", "check_position"]

type Position = int | str | None
type Timeout = float | timedelta | None

MAX_NUMBER = 2**62
"""Ids and positions are below it, and sums with them fit a BIGINT."""
SIGNAL_CHECK_SECONDS = 0.5
"""A signal that arrives just as a wait begins does not end it, so Ctrl-C is noticed only after it."""


def check_position(after: Position) -> int:
    """
    Read a position, also as the text of a `Last-Event-ID` header.
    """
    if after is None or isinstance(after, str):
        with suppress(ValueError):
            after = int((after or "").strip() or 0)
    if type(after) is not int or not 0 <= after < MAX_NUMBER:
        raise OptionError("after must be the position of an item, or 0")
    return after


class Follower:
    """
    Keeps one follower's position, and decides when it is done.
    """

    def __init__(self, id: int, after: Position, timeout: Timeout, *, logs: bool, hides_secrets: bool = False) -> None:
        self._id = check_id(id)
        self._after = check_position(after)
        self._deadline = math.inf if timeout is None else time.monotonic() + seconds(timeout, "timeout")
        self._logs = logs
        self._hides_secrets = hides_secrets
        self._may_lag = True
        self._is_late = False
        self._has_ended = not 0 < id < MAX_NUMBER

    @property
    def goes_on(self) -> bool:
        """
        Whether to ask for another page.

        Raises:
            JobNotFinished: the timeout has passed.
        """
        if self._is_late and not self._has_ended:
            raise JobNotFinished(f"job {self._id} has not finished")
        return not self._has_ended

    def ask(self, reader: OutputReader) -> Future[Answer]:
        is_last = time.monotonic() >= self._deadline
        return reader.ask((self._id, self._after), self._deadline, at_once=self._may_lag or is_last)

    def read(self, connection: sa.Connection, database: QueueDatabase) -> list[Output]:
        page = self._id, self._after
        return list(self.take(read_answers(connection, database.tables, [page])[page]))

    def take(self, answer: Answer) -> Iterator[Output]:
        items = items_in(answer.groups, self._after, logs=self._logs, hides_secrets=self._hides_secrets)
        self._may_lag = is_full(answer.groups, self._after)
        if answer.groups:
            self._after = answer.groups[-1].position
        if not self._may_lag:
            self._has_ended = answer.has_ended
            self._is_late = time.monotonic() >= self._deadline
        return items


class Followers:
    """
    Serves the followers of one database.
    """

    def __init__(self, database: QueueDatabase) -> None:
        self._reader = OutputReader(database)
        self.close: Callable[[], None] = self._reader.close

    def follow(
        self, id: int, *, after: Position = 0, timeout: Timeout = None, logs: bool = False, hides_secrets: bool = False
    ) -> Iterator[Output]:
        """
        See `Queue.follow`.

        Args:
            hides_secrets: replace the values of sensitive runs, as pages and commands do.
        """
        return self._items(Follower(id, after, timeout, logs=logs, hides_secrets=hides_secrets))

    def follow_async(
        self, id: int, *, after: Position = 0, timeout: Timeout = None, logs: bool = False, hides_secrets: bool = False
    ) -> AsyncIterator[Output]:
        return self._items_async(Follower(id, after, timeout, logs=logs, hides_secrets=hides_secrets))

    def _items(self, follower: Follower) -> Iterator[Output]:
        while follower.goes_on:
            asked = follower.ask(self._reader)
            try:
                while not asked.done():
                    with suppress(TimeoutError):
                        asked.exception(SIGNAL_CHECK_SECONDS)
                answer = asked.result()
            finally:
                asked.cancel()  # after an interruption
            yield from follower.take(answer)

    async def _items_async(self, follower: Follower) -> AsyncIterator[Output]:
        while follower.goes_on:
            for item in follower.take(await asyncio.wrap_future(follower.ask(self._reader))):
                yield item
