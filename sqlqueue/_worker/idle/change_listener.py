"""
Listens for pushes by other processes, on PostgreSQL and SQLite.
"""

import contextlib
import math
from collections.abc import Callable, Collection
from dataclasses import dataclass

import sqlalchemy as sa

from sqlqueue._admin.workers.worker_rows import Idle
from sqlqueue._consumer.job_source import JobSource
from sqlqueue._consumer.requests import ClaimRequest
from sqlqueue._database import CannotListen, Listener, Subscriber, database_of, first_line, wake_other_workers
from sqlqueue._database.patches.pools import outside_the_pool
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.shared_sessions import shares_sessions
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.news import News
from sqlqueue._model.logs import log
from sqlqueue._worker.outages import OutageMonitor
from sqlqueue._worker.settings import Settings
from sqlqueue._worker.wakeups import SocketWakeup, Wakeup

from .idle_registration import IdleRegistration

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

    A worker that gets no notifications registers as idle too, if there are others with which it can share its polls.
    """

    _settings: Settings
    _clock: Callable[[], float]
    _database: QueueDatabase
    _source: JobSource
    _outages: OutageMonitor
    wakeup: Wakeup

    def __post_init__(self) -> None:
        self.is_listening = False
        """It hears of every push."""
        self._registration = IdleRegistration(self._settings, self._database)
        self._watch: Listener | None = None
        self._retry_at = -math.inf if self._settings.notify and not self._settings.stop_when_empty else math.inf

    @property
    def may_connect(self) -> bool:
        """
        Whether this listener has a connection outside the pool, or will try to open one.
        """
        return self._retry_at < math.inf

    @property
    def idle(self) -> Idle:
        """
        The worker's idle state, which decides with which other idle workers, if any, it shares its polls.
        """
        idle = self._registration.idle
        return Idle.NO if idle is Idle.NOTIFIED and not self.is_listening else idle

    @property
    def _connection(self) -> sa.Connection | None:
        return None if self._watch is None else self._watch.connection

    def start_idling(self, request: ClaimRequest, *, has_peers: bool) -> bool:
        """
        Register as idle, and try to start listening. Returns True only if this call has started to listen.

        Args:
            request: that of the claim that has just found nothing.
        """
        has_started = self._start_listening(request)
        if self._connection is None:
            self._registration.try_to_write(Idle.POLLING if has_peers else Idle.NO)
        return has_started

    def _start_listening(self, request: ClaimRequest) -> bool:
        if self.is_listening or self._clock() < self._retry_at or not isinstance(self.wakeup, SocketWakeup):
            return False
        try:
            with self._outages.asking("listen"), self._database.deadline():
                if self._watch is None:
                    self._watch = self._open(self.wakeup)
                    self._prepare_claims(request)
                if self._watch is None:  # this setup only supports polling, so do not try again
                    self._retry_at = math.inf
                if (connection := self._connection) is not None:
                    self._registration.write_on(connection, Idle.NOTIFIED)
                self.is_listening = self._watch is not None
        except CannotListen as error:
            self._retry_at = math.inf
            log.info("polling for new jobs: %s", error)
        except Exception as error:  # including driver and OS errors, since polling still finds jobs
            self._lose(error)
        return self.is_listening

    def _open(self, wakeup: SocketWakeup) -> Listener | None:
        engine = self._database.engine
        tables = self._database.tables
        settings = self._settings
        force = settings.force_listen
        if force and shares_sessions(self._database):
            log.warning("polling for new jobs: --force-listen is ignored, as the pooler shares the server's sessions")
            return None
        worker = Subscriber(settings.name, settings.queues)
        with outside_the_pool():
            return database_of(engine.dialect).listen(engine, tables, worker, wakeup.socket, force)

    def _prepare_claims(self, request: ClaimRequest) -> None:
        if (connection := self._connection) is not None:
            with self._database.deadline(connection):
                self._source.prepare_announced(connection, request)

    def stop_idling(self) -> None:
        """
        Register as busy, and stop listening.
        """
        self.is_listening = False
        try:
            if (connection := self._connection) is not None:
                self._registration.write_on(connection, Idle.NO)
        except Exception as error:
            self._lose(error)
        self._registration.try_to_write(Idle.NO)

    def wake_others(self, queues: Collection[str]) -> None:
        """
        Wake a few other idle workers of these queues. Without notifications they find the jobs at their next poll.
        """
        if (connection := self._connection) is None:
            return
        try:
            with self._database.deadline(connection):
                wake_other_workers(connection, self._database.tables, queues, self._settings.name)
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
        if self._connection is not None:
            self.stop_idling()
            self._lose(ConnectionError("its connection is needed for jobs"))

    def wait(self, seconds: float, *, for_pushes: bool, known: News) -> News:
        """
        Sleep at most `seconds`, until `wakeup` is set or a notification arrives that is more urgent than `known`.
        """
        assert isinstance(self.wakeup, SocketWakeup)
        if self._watch is None or not for_pushes:
            self.wakeup.wait(seconds)
            return News.NONE
        try:
            news = self._watch.wait(seconds, known)
        except Exception as error:
            self._lose(error)
            news = News.FOR_US
        if news <= known:
            self.wakeup.wait(0)  # or its byte would end the next sleep too
        return news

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
        connection = self._connection
        if connection is None or lane is None or not request.limit:
            return []
        try:
            with self._database.deadline(connection):
                return self._source.claim_announced(connection, lane, request)
        except Exception as error:
            self._lose(error)
            return []

    def _lose(self, error: Exception) -> None:
        """
        Close the listening connection, and only poll for a while.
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
