"""
Listens for pushes by other processes, on PostgreSQL and SQLite.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass

from .._admin.workers import set_asleep
from .._consumer.job_source import JobSource
from .._consumer.requests import ClaimRequest
from .._database import CannotListen, Listener, database_of, first_line
from .._database.queue_database import QueueDatabase
from .._database.shared_sessions import shares_sessions
from .._jobs.delivery import Delivery
from .._patches.pools import outside_the_pool
from .._telemetry.logs import log
from .outages import OutageMonitor
from .settings import Settings
from .wakeups import SocketWakeup, Wakeup

__all__ = ["ChangeListener"]

RETRY_PAUSE = 60.0


@dataclass(eq=False)
class ChangeListener:
    """
    Lets the claimer sleep until there may be something new to claim.

    A worker without threads does not sleep, and only polls.

    On PostgreSQL pushes send a NOTIFY only while a worker is registered as idle. After a worker has registered, it
    polls once more: a push that was committed before has sent no NOTIFY. Nor has a transaction that began before and
    commits later, so the worker goes on polling, at intervals that grow slowly.
    """

    _settings: Settings
    _clock: Callable[[], float]
    _database: QueueDatabase
    _source: JobSource
    _outages: OutageMonitor
    wakeup: Wakeup

    def __post_init__(self) -> None:
        self.is_listening = False
        """Any push ends a sleep."""
        self._watch: Listener | None = None
        self._retry_at = -math.inf if self._settings.notify and not self._settings.stop_when_empty else math.inf

    def start_listening(self) -> bool:
        """
        Try to start listening. Returns True only if this call started it.
        """
        if self.is_listening or self._clock() < self._retry_at or not isinstance(self.wakeup, SocketWakeup):
            return False
        try:
            with self._outages.asking("listen"), self._database.deadline():
                if self._watch is None:
                    self._watch = self._open(self.wakeup)
                if self._watch is None:  # this setup only supports polling, so do not try again
                    self._retry_at = math.inf
                self._register(is_idle=True)
        except CannotListen as error:
            self._retry_at = math.inf
            log.info("polling for new jobs: %s", error)
        except Exception as error:  # including driver and OS errors, since polling still finds jobs
            self._lose(error)
        return self.is_listening

    def _open(self, wakeup: SocketWakeup) -> Listener | None:
        engine = self._database.engine
        tables = self._database.tables
        force = self._settings.force_listen
        if force and shares_sessions(self._database):
            log.warning("polling for new jobs: --force-listen is ignored, as the pooler shares the server's sessions")
            return None
        with outside_the_pool():
            return database_of(engine.dialect).listen(engine, tables, self._settings.queues, wakeup.socket, force)

    def stop_listening(self) -> None:
        try:
            self._register(is_idle=False)
        except Exception as error:
            self._lose(error)

    def free_connections(self) -> None:
        """
        If claims or jobs could not connect, close the connections that the worker can do without. Polls find jobs too.
        """
        if not self._outages.lacks_connections:
            return
        self._outages.lacks_connections = False
        self._database.free_connections()
        if self._watch is not None and self._watch.connection is not None:
            self.stop_listening()
            self._lose(ConnectionError("its connection is needed for jobs"))

    def wait(self, seconds: float, *, for_pushes: bool) -> bool:
        """
        Sleep until the wakeup is set, for at most `seconds`. Returns True if a change in the database ended the sleep.
        """
        assert isinstance(self.wakeup, SocketWakeup)
        if self._watch is None or not for_pushes:
            self.wakeup.wait(seconds)
            return False
        try:
            has_changed = self._watch.wait(seconds)
        except Exception as error:
            self._lose(error)
            has_changed = True
        if not has_changed:
            self.wakeup.wait(0)  # or its byte would end the next sleep too
        return has_changed

    def take_announced(self) -> tuple[str, int] | None:
        """
        The lane that notifications have named since the last call, if it was only one.
        """
        lanes = [] if self._watch is None else self._watch.announced()
        return lanes[0] if len(lanes) == 1 else None

    def claim(self, lane: tuple[str, int] | None, request: ClaimRequest) -> list[Delivery]:
        """
        Claim in an announced lane, on the connection that has received the notification.

        This saves the search for lanes.
        """
        if self._watch is None or self._watch.connection is None or lane is None or not request.limit:
            return []
        try:
            with self._database.deadline(self._watch.connection):
                return self._source.claim_announced(self._watch.connection, lane, request)
        except Exception as error:
            self._lose(error)
            return []

    def _register(self, *, is_idle: bool) -> None:
        """
        Register the worker as idle or busy, on databases where pushes check that before they notify.
        """
        if self._watch is not None:
            if self._watch.connection is not None:
                with self._database.deadline(self._watch.connection):
                    set_asleep(self._watch.connection, self._database.tables, self._settings.name, asleep=is_idle)
                    self._watch.connection.commit()
            self.is_listening = is_idle

    def _lose(self, error: Exception) -> None:
        """
        Close the connection, and only poll for a while.
        """
        log.info("pushes cannot wake this worker at present, so it polls: %s", first_line(error))
        self._retry_at = self._clock() + RETRY_PAUSE
        self.close()

    def close(self) -> None:
        watch = self._watch
        self._watch = None
        self.is_listening = False
        if watch is not None:
            with contextlib.suppress(Exception):
                watch.close()
