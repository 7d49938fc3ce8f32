"""
Wake a worker that waits for jobs.
"""

from __future__ import annotations

import contextlib
import socket
import time
import weakref

from .._admin.workers import set_asleep
from .._consumer.consumer import Consumer
from .._consumer.requests import ClaimRequest
from .._database import CannotListen, Listener, database_of
from .._database.queue_database import QueueDatabase
from .._jobs.delivery import Delivery
from .._telemetry.logs import log
from .outages import OutageMonitor, first_line
from .settings import Settings

__all__ = ["ChangeListener", "Wakeup"]

BUSY = 0.25  # seconds without an empty poll after which a worker counts as busy
RETRY_PAUSE = 60.0


class Wakeup:
    """
    Ends a wait of the claimer, from any thread.
    """

    def __init__(self) -> None:
        # A socket, as the claimer waits for one of the database's at the same time.
        self.socket, self._sender = socket.socketpair()
        self._is_set = False
        weakref.finalize(self, self._close, self.socket, self._sender)

    def set(self) -> None:
        if not self._is_set:
            self._is_set = True
            self._sender.send(b".")

    def wait(self, timeout: float) -> bool:
        """
        Wait for a call of `set`, at most `timeout` seconds. Returns whether there was one.
        """
        self.socket.settimeout(max(timeout, 0.0))
        try:
            self.socket.recv(64)
        except OSError:  # nobody has called it
            return False
        self._is_set = False
        return True

    @staticmethod
    def _close(*sockets: socket.socket) -> None:
        for one in sockets:
            one.close()


class ChangeListener:
    """
    Waits until there may be something new to claim: a push of this process, or on PostgreSQL and SQLite one of any process.

    On PostgreSQL pushes send a NOTIFY only while a worker is registered as idle. After a worker has registered, it polls once more: a push
    that was committed before has sent no NOTIFY. Nor has a transaction that began before and commits later, so the worker goes on polling,
    at intervals that grow slowly.
    """

    def __init__(self, settings: Settings, *, database: QueueDatabase, consumer: Consumer, outages: OutageMonitor) -> None:
        self._settings = settings
        self._database = database
        self._consumer = consumer
        self._outages = outages
        self.wakeup = Wakeup()
        self.is_idle = False
        """Any push ends a pause: on PostgreSQL, as the worker is registered as idle."""
        self._can_listen = settings.notify and not settings.stop_when_empty
        self._watch: Listener | None = None
        self._busy_since: float | None = None
        self._retry_at = self._idle_since = 0.0

    @property
    def notified_for(self) -> float:
        """
        For how many seconds every new push has sent a NOTIFY.
        """
        is_notified = self.is_idle and self._watch is not None and self._watch.connection is not None
        return time.monotonic() - self._idle_since if is_notified else 0.0

    def polled(self, found: bool) -> bool:
        """
        Note whether a poll has found jobs. Returns whether to poll once more before the next pause.
        """
        if found:
            self._busy_since = self._busy_since or time.monotonic()
            return False
        self._busy_since = None
        if self.is_idle or not self._can_listen or time.monotonic() < self._retry_at:
            return False
        try:
            with self._outages.asking():
                if self._watch is None:
                    engine, tables = self._database.engine, self._database.tables
                    self._watch = database_of(engine.dialect).listen(engine, tables, self._settings.queues, self.wakeup.socket)
                    self._can_listen = self._watch is not None  # where only polls help, they always will
                self._set_idle(True)
        except CannotListen as error:
            self._can_listen = False
            log.info("looking for new jobs at intervals: %s", error)
        except Exception as error:  # also the driver's own, and those of the operating system: jobs are found without it
            self._lose(error)
        return self.is_idle

    def wait(self, pause: float, *, has_room: bool) -> bool:
        """
        Wait for a wakeup, a change in the database, or the end of the pause. Returns False if it was the latter.
        """
        try:
            if self.is_idle and self._busy_since is not None:
                pause = min(pause, BUSY)
                if time.monotonic() - self._busy_since > BUSY:
                    self._set_idle(False)  # pushes need not pay for notifications to a worker that polls anyway
                    return True  # the pause was chosen for a worker that is notified
            if self._watch is None or not has_room:
                return self.wakeup.wait(pause)
            has_changed = self._watch.wait(pause)
        except Exception as error:
            self._lose(error)
            has_changed = True
        return self.wakeup.wait(0) or has_changed

    def claim(self, request: ClaimRequest | None) -> list[Delivery]:
        """
        Claim jobs that a notification has named, on the connection that received it. This saves the search for lanes.
        Without a request the notifications are dropped.
        """
        watch = self._watch
        lanes = [] if watch is None else watch.announced()
        if watch is None or watch.connection is None or len(lanes) != 1 or request is None or not request.limit:
            return []
        try:
            return self._consumer.claim_announced(watch.connection, lanes[0], request)
        except Exception as error:
            self._lose(error)
            return []

    def _set_idle(self, is_idle: bool) -> None:
        """
        Register the worker as idle or busy, where pushes ask for that.
        """
        if self._watch is not None:
            if self._watch.connection is not None:
                set_asleep(self._watch.connection, self._database.tables, self._settings.name, asleep=is_idle)
                self._watch.connection.commit()
            self.is_idle, self._idle_since = is_idle, time.monotonic()

    def _lose(self, error: Exception) -> None:
        """
        Close the connection, and only poll for a while.
        """
        log.info("pushes cannot wake this worker at present, it looks at intervals: %s", first_line(error))
        self._retry_at = time.monotonic() + RETRY_PAUSE
        self.close()

    def close(self) -> None:
        watch, self._watch, self.is_idle = self._watch, None, False
        if watch is not None:
            with contextlib.suppress(Exception):
                watch.close()
