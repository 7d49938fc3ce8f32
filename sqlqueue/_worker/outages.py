"""
How long a worker goes on trying while its database fails.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from .._database import ErrorKind, first_line, kind_of
from .._database.advice import unusable
from .._database.errors import is_lack_of_connection
from .._telemetry.logs import log
from ..errors import UnusableDatabase

__all__ = ["LONGEST_OUTAGE", "REMINDER", "OutageMonitor"]

LONGEST_OUTAGE = 300.0  # without one successful statement
REMINDER = 60.0  # after which trouble that goes on is logged again


class OutageMonitor:
    """
    Knows whether the database answers, and gives up when it has been away for too long.
    """

    def __init__(self, patience: float, clock: Callable[[], float]) -> None:
        self._clock = clock
        self.patience = patience
        """Seconds that a database may be away before the worker ends; infinite for a worker inside another program."""
        self.trouble: str | None = None
        """What keeps the worker from working at present, and what to do about it."""
        self.lacks_connections = False
        """The worker or a job could not connect. The listener resets it."""
        self._failing_since: float | None = None
        self._answered = self._clock()
        self._asking: dict[object, float] = {}
        self._logged: dict[ErrorKind, float] = {}

    @contextmanager
    def asking(self) -> Iterator[None]:
        """
        The caller waits for an answer of the database inside the block. Without an error the block counts as an answer.
        """
        self._asking[caller := object()] = self._clock()
        try:
            yield
        finally:
            del self._asking[caller]
        self._failing_since = self.trouble = None
        self._answered = self._clock()
        if self.patience < math.inf:
            self.patience = LONGEST_OUTAGE

    def limit_patience(self) -> None:
        """
        Give up like any other worker from now on, also inside another program.
        """
        if self.patience == math.inf:
            self.patience, self._failing_since, self._answered = LONGEST_OUTAGE, None, self._clock()

    def failed(self, error: Exception) -> None:
        """
        A statement or a check has failed: log it, and let the caller try again.

        Raises:
            UnusableDatabase: to try again does not help, or no statement has succeeded for too long.
        """
        now = self._clock()
        self.lacks_connections |= is_lack_of_connection(error)
        if isinstance(error, UnusableDatabase):
            kind, verdict = ErrorKind.UNSUPPORTED, UnusableDatabase(*error.args)
        else:
            kind, verdict = kind_of(error), unusable(error)
        if kind is not ErrorKind.CONFLICT:
            self.trouble = str(verdict)
        # Counted from the first failure: a worker that had nothing to ask for an hour has not been without an answer.
        since = self._failing_since = now if self._failing_since is None else self._failing_since
        if self.patience < math.inf:
            if not kind.is_transient:
                raise verdict from error
            if now - since >= self.patience:
                raise UnusableDatabase(f"no statement has succeeded for {self.patience:g} s: {verdict}") from error
        if now - self._logged.get(kind, -math.inf) >= REMINDER:  # the same error comes with every poll
            self._logged[kind] = now
            log.warning("trouble with the database, trying again: %s", first_line(error) if kind.is_transient else verdict)

    def check(self) -> None:
        """
        Look whether threads have been waiting for an answer for too long. Sends nothing to the database.

        Raises:
            UnusableDatabase: no thread has had an answer for too long.
        """
        now = self._clock()
        since = min(list(self._asking.values()), default=now)
        if now - max(since, self._answered) > LONGEST_OUTAGE:
            self.trouble = f"no statement has succeeded for {LONGEST_OUTAGE:g} s: the database does not answer"
            if self.patience < math.inf:
                raise UnusableDatabase(self.trouble)
