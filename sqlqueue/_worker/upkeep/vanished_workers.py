"""
Cleans up after workers whose heartbeat has stopped.

A machine that vanishes closes no connection, so the server keeps the transactions of its handlers, with their locks,
for hours. But a healthy worker looks the same while a handler holds the GIL.
"""

import math
from collections.abc import Callable, Hashable, Set
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial

from sqlqueue._admin.workers.worker_rows import delete_dead_worker, was_running_jobs
from sqlqueue._consumer.held_leases import find_held_job, has_leases, holds_job
from sqlqueue._consumer.lanes import Lane, find_lanes
from sqlqueue._database import DATABASE_ERRORS, database_of, first_line, is_temporary
from sqlqueue._database.dialects.lock_waits import lock_waits
from sqlqueue._database.dialects.server_sessions import ServerSession, end_session, sessions_of
from sqlqueue._database.heartbeats import overdue_workers
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.deliveries.grace import Grace
from sqlqueue._model.health_thresholds import DEAD_AFTER, UNHEALTHY_AFTER, WATCHED_FOR
from sqlqueue._model.logs import log

from .held_up_work import HeldUpWork

__all__ = ["VanishedWorkers"]

SUSPECT_POLL_SECONDS = 2.0
RETRY_AFTER_ERROR = 60.0
MAX_ERRORS = 10  # in a row. A missing privilege must not keep a dead worker's row for ever
UNEXPLAINED_WAIT = ("a statement waits for a lock",)


@dataclass(eq=False)
class _Suspect:
    """
    What is known about a worker whose heartbeat is overdue.
    """

    name: str
    lock_timeouts: int
    """This worker's count of lock timeouts at its last check."""
    is_cleared: bool = False
    """Nothing more can be done."""
    is_resting: bool = False
    """Nothing is expected to change soon, so the usual interval of checks is enough."""
    errors: int = 0
    retry_at: float = -math.inf
    job: tuple[Lane, int] | None = None
    """One of its jobs that this worker could not take. Remembered, because the search reads the backlog."""
    searched: set[tuple[str, int]] = field(default_factory=set)
    """The queues and priorities in which it holds no job. That cannot change while it is silent."""
    is_of_other_shards: bool | None = None
    held_up: Set[Hashable] = frozenset()
    """What locks held up at the last check."""


@dataclass(eq=False)
class VanishedWorkers:
    """
    Ends another worker's database session once its heartbeat has stopped, all its leases have expired, and the session
    is silent too. An expired lease alone proves nothing: a handler that has locked its job's row is not renewed.

    While that worker holds a job that this one cannot take, it may still complete the job. Then a session is ended only
    if it seems to block others.
    """

    _name: str
    _database: QueueDatabase
    _clock: Callable[[], float]
    _work: HeldUpWork
    _grace: Grace
    """For the outages that this worker has seen. `WATCHED_FOR` also covers one before its start."""
    session_silence: float = 20.0
    """Seconds. A session that is being used does not belong to a vanished machine."""
    _seen: dict[tuple[str, datetime], float] = field(default_factory=dict)
    """Since when each overdue heartbeat has been seen, without an error in between."""
    _suspects: dict[tuple[str, datetime], _Suspect] = field(default_factory=dict)

    def run(self) -> float | None:
        """
        Check for overdue heartbeats. Returns the seconds until the next call, if that must be sooner than usual.
        """
        database = self._database
        before = self._seen
        self._seen = {}
        began = self._clock()
        overdue = database.read(partial(overdue_workers, tables=database.tables), autocommit=True)
        if any(name == self._name for name, _ in overdue):  # nobody can write a heartbeat while a backup blocks writes
            return SUSPECT_POLL_SECONDS
        now = self._clock()
        was_slow = now - began >= WATCHED_FOR  # such a slow read counts as an outage, so the watch starts over
        seen = {beat: now if was_slow else before.get(beat, now) for beat in overdue}
        known = self._suspects
        self._suspects = {beat: known.get(beat) or _Suspect(beat[0], self._work.lock_timeouts) for beat in overdue}
        for beat, silent_for in overdue.items():
            age = silent_for - self._grace()
            suspect = self._suspects[beat]
            is_confirmed = now - seen[beat] >= WATCHED_FOR
            has_vanished = age >= DEAD_AFTER or (age >= UNHEALTHY_AFTER and is_confirmed)
            if has_vanished and not suspect.is_cleared and now >= suspect.retry_at:
                self._clear(suspect, may_end=is_confirmed)
            if suspect.is_cleared and age >= DEAD_AFTER:  # without its row nobody would look for its sessions again
                database.change(delete_dead_worker, name=suspect.name)
        self._seen = seen
        is_quiet = all(suspect.is_cleared or suspect.is_resting for suspect in self._suspects.values())
        return None if is_quiet else SUSPECT_POLL_SECONDS

    def _clear(self, suspect: _Suspect, *, may_end: bool) -> None:
        """
        Try to end a vanished worker's database sessions.
        """
        if not database_of(self._database.engine.dialect).locks_rows:
            suspect.is_cleared = True
            return
        suspect.is_resting = False
        try:
            self._end_sessions(suspect, may_end=may_end)
        except DATABASE_ERRORS as error:
            if is_temporary(error):
                raise
            if not suspect.errors:
                message = "the transactions of the vanished worker %s cannot be ended, see sqlqueue doctor: %s"
                log.warning(message, suspect.name, first_line(error))
            suspect.errors += 1
            suspect.retry_at = self._clock() + RETRY_AFTER_ERROR
            suspect.is_resting = True
            suspect.is_cleared = suspect.errors >= MAX_ERRORS
        else:
            suspect.errors = 0

    def _end_sessions(self, suspect: _Suspect, *, may_end: bool) -> None:
        read = self._database.read
        worker = suspect.name
        # A worker has one name on all shards, and may be healthy on another shard of this server.
        is_shard = self._database.shard is not None
        sessions = read(partial(sessions_of, owner=worker, seconds=self.session_silence, in_this_database=is_shard))
        suspect.is_cleared = not sessions
        doomed = [session for session, is_silent in sessions.items() if is_silent and may_end]
        if doomed and (self._is_of_other_shards(suspect) or self._keeps_a_job(suspect)):
            doomed = self._in_the_way(suspect, doomed, {session.id for session in sessions})
            suspect.is_resting = not (doomed or suspect.held_up)
        if doomed and not self._database.query(has_leases, worker):
            for session in doomed:
                read(partial(end_session, session=session))
            message = "worker %s has vanished: %d of its sessions are ended, so that their locks are released"
            log.warning(message, worker, len(doomed))

    def _keeps_a_job(self, suspect: _Suspect) -> bool:
        """
        Whether the overdue worker holds a job that this worker cannot take.
        """
        can_take = self._work.can_take
        if suspect.job is not None:
            lane, id = suspect.job
            if not can_take(lane) and self._database.query(holds_job, suspect.name, id):
                return True
        suspect.job = self._find_job(suspect, lambda lane: not can_take(lane))
        return suspect.job is not None

    def _find_job(self, suspect: _Suspect, is_wanted: Callable[[Lane], bool]) -> tuple[Lane, int] | None:
        for lane in self._database.query(find_lanes, queues=()):
            if is_wanted(lane) and (lane.queue, lane.priority) not in suspect.searched:
                id = self._database.query(find_held_job, suspect.name, lane)
                if id is not None:
                    return lane, id
                suspect.searched.add((lane.queue, lane.priority))
        return None

    def _is_of_other_shards(self, suspect: _Suspect) -> bool:
        """
        Whether the overdue worker had no job on this shard. Its sessions here may then be those of a job on another.
        """
        database = self._database
        if database.shard is None:
            return False
        if suspect.is_of_other_shards is None:
            was_running = database.query(was_running_jobs, suspect.name)
            suspect.is_of_other_shards = not was_running and self._find_job(suspect, lambda lane: True) is None
        return suspect.is_of_other_shards

    def _in_the_way(self, suspect: _Suspect, silent: list[ServerSession], ids: Set[int]) -> list[ServerSession]:
        """
        The silent sessions whose locks block others. All silent ones, if a lock of unknown origin keeps blocking work.

        Args:
            ids: those of all the overdue worker's sessions.
        """
        waits = self._database.read(partial(lock_waits, sessions=ids))
        if blockers := [session for session in silent if session.id in waits.blockers]:
            return blockers
        before = suspect.held_up
        held_up = self._work.find(suspect.name)
        if waits.has_unexplained:
            held_up.add(UNEXPLAINED_WAIT)
        suspect.held_up = held_up
        has_timeouts = self._work.lock_timeouts > suspect.lock_timeouts
        suspect.lock_timeouts = self._work.lock_timeouts
        return silent if has_timeouts or not held_up.isdisjoint(before) else []
