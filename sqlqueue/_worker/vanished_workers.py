"""
Cleans up after workers whose heartbeat has stopped.

A host that vanishes closes no connection, so the server keeps the transactions of its handlers, with their locks, for
hours.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial

from .._admin.workers import DEAD_AFTER, HEARTBEAT_SECONDS, delete_dead_worker
from .._consumer.held_leases import has_leases
from .._database import DATABASE_ERRORS, database_of, first_line, is_temporary
from .._database.dialects.server_sessions import end_session, sessions_of
from .._database.heartbeats import overdue_workers
from .._database.queue_database import QueueDatabase
from .._telemetry.logs import log
from .outages import UNHEALTHY_AFTER

__all__ = ["VanishedWorkers"]

# After an outage all heartbeats are old, and each worker gets time for its next one, with jitter.
WATCHED_FOR = HEARTBEAT_SECONDS * 3 / 2
SUSPECT_POLL_SECONDS = 2.0


@dataclass(eq=False)
class VanishedWorkers:
    """
    Ends a session when its worker's heartbeat has stopped, all leases of that worker have expired, and the session is
    silent too. An expired lease alone proves nothing: a handler that has locked its job's row is not renewed.
    """

    _name: str
    _database: QueueDatabase
    _clock: Callable[[], float]
    session_silence: float = 20.0
    """Seconds. A session that is being used does not belong to a host that has vanished."""
    _seen: dict[tuple[str, datetime], float] = field(default_factory=dict)
    """Since when each overdue heartbeat has been seen, without an error in between."""
    _cleared: set[tuple[str, datetime]] = field(default_factory=set)

    def run(self) -> float | None:
        """
        Check for overdue heartbeats. Returns the seconds until the next run, while a worker is under suspicion.
        """
        database = self._database
        before = self._seen
        self._seen = {}
        began = self._clock()
        overdue = database.read(partial(overdue_workers, tables=database.tables))
        if any(name == self._name for name, _ in overdue):  # nobody can write a heartbeat while a backup blocks writes
            return SUSPECT_POLL_SECONDS
        now = self._clock()
        was_slow = now - began >= WATCHED_FOR  # such a slow read counts as an outage, so the watch starts over
        seen = {beat: now if was_slow else before.get(beat, now) for beat in overdue}
        self._cleared &= seen.keys()
        for beat, age in overdue.items():
            is_confirmed = now - seen[beat] >= WATCHED_FOR
            has_vanished = age >= DEAD_AFTER or (age >= UNHEALTHY_AFTER and is_confirmed)
            if has_vanished and beat not in self._cleared and self._clear(beat[0], may_end=is_confirmed):
                self._cleared.add(beat)
            if beat in self._cleared and age >= DEAD_AFTER:
                database.write(partial(delete_dead_worker, tables=database.tables, name=beat[0]))
        self._seen = seen
        return SUSPECT_POLL_SECONDS if seen.keys() - self._cleared else None

    def _clear(self, worker: str, *, may_end: bool) -> bool:
        """
        Try to end a vanished worker's sessions. Returns True if nothing more can be done.
        """
        if not database_of(self._database.engine.dialect).locks_rows:
            return True
        try:
            return self._end_sessions(worker, may_end=may_end)
        except DATABASE_ERRORS as error:
            if is_temporary(error):
                raise
            message = "the transactions of the vanished worker %s cannot be ended, see sqlqueue doctor: %s"
            log.warning(message, worker, first_line(error))
            return True

    def _end_sessions(self, worker: str, *, may_end: bool) -> bool:
        read = self._database.read
        tables = self._database.tables
        # A worker has one name on all shards, and may be healthy on another shard of this server.
        is_shard = self._database.shard is not None
        sessions = read(partial(sessions_of, owner=worker, seconds=self.session_silence, in_this_database=is_shard))
        silent = [session for session, is_silent in sessions.items() if is_silent]
        if silent and may_end and not read(partial(has_leases, tables=tables, worker=worker)):
            for session in silent:
                read(partial(end_session, session=session))
            message = "worker %s has vanished: %d of its sessions are ended, so that their locks are released"
            log.warning(message, worker, len(silent))
        return not sessions
