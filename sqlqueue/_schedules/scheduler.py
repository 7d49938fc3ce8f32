"""
Lets a worker push the jobs of schedules when they are due.
"""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import MAX_IDS_PER_STATEMENT, ErrorKind, database_of, first_line, kind_of, read_clock
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.logs import LOG_AGAIN_AFTER, log
from sqlqueue._producer.pusher import Pusher
from sqlqueue.errors import LockTimeout

from .declared import DeclaredSchedules
from .declared_rows import LIVE, announce, declare, find_conflicts, fire_declared, lock_row, set_seen, write_notes
from .firing import RETRY_AFTER, describe_error, log_error, log_skips, log_wait
from .outlook import Outlook
from .planning import Skip, is_waiting, plan
from .rules import shown_rule
from .stored_rows import clock_and_first_due, due_names, fire_due, late_names, record_error, record_wait
from .values import Schedule

__all__ = ["Scheduler"]


LATE = timedelta(seconds=5)  # workers fire a schedule within about a second
CONFIRM_EVERY = LIVE / 4  # so that a rule outlasts a few failed confirmations
CLOCK_ERROR = 0.1  # seconds by which a worker may underestimate the time of the database
HANDOVER_TIME = timedelta(seconds=5)
"""After a worker has stopped, the others with its rule have this long to confirm it."""


class Scheduler:
    """
    Pushes the due jobs of schedules in this process's code or stored at run time.

    During a deploy old and new code run side by side. If they disagree about a rule, the most recently started worker
    wins, for as long as any worker declares its rule. Only workers whose rule matches the database's push.
    """

    def __init__(
        self,
        database: QueueDatabase,
        pusher: Pusher,
        declared: DeclaredSchedules,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._clock = clock
        self._database = database
        self._tables = database.tables
        self._pusher = pusher
        self._declared = declared
        declared.note_worker()
        self._started: datetime | None = None
        self._in_force_since: dict[str, datetime] = {}
        """When this worker last declared each of its schedules."""
        self._not_before: dict[str, datetime] = {}
        """When to try again to push, after an error."""
        self._locked_at: dict[str, datetime] = {}
        """When a lock last blocked each declared schedule that is still waiting."""
        self._announced: datetime | None = None
        self._conflicts: Mapping[str, str] = {}
        self._clock_offset = 0.0
        self._quiet_until = 0.0

    def try_to_run(self, stop: threading.Event, outlook: Outlook | None = None) -> float:
        """
        Push the due jobs of schedules, and only log errors: the claimer reports outages. Returns the seconds until the
        next full second of the database's clock, when schedules fall due.

        Args:
            outlook: a recent summary of the schedules. If it shows no work, no SQL is sent.
        """
        try:
            if outlook is None or self._has_work(outlook):
                self.run(stop=stop)
        except Exception as error:
            now = self._clock()
            if now >= self._quiet_until:
                self._quiet_until = now + LOG_AGAIN_AFTER
                is_outage = isinstance(error, sa.exc.DBAPIError) and kind_of(error).is_transient
                report = log.info if is_outage else log.warning
                report("schedules cannot be checked: %s", first_line(error))
        return 1 - (self._clock() + self._clock_offset) % 1

    def _has_work(self, outlook: Outlook) -> bool:
        self._clock_offset = outlook.clock_offset
        present = datetime.fromtimestamp(self._clock() + outlook.clock_offset + CLOCK_ERROR, UTC)
        if self._started is None or (outlook.first_due is not None and outlook.first_due <= present):
            return True
        declared = self._declared.by_name
        if not declared:
            return False
        if self._announced is None or outlook.confirmed_at is None or outlook.recorded != len(declared):
            return True
        has_new_rules = declared.keys() != self._in_force_since.keys()
        return has_new_rules or present - min(outlook.confirmed_at, self._announced) > CONFIRM_EVERY

    def run(self, moment: datetime | None = None, stop: threading.Event | None = None) -> None:
        """
        Record new schedules, and push the jobs that are due.

        Args:
            moment: overrides the database's time, for tests.
        """
        if schedules := list(self._declared.by_name.values()):
            self._run_declared(schedules, moment)
        # Stored schedules come last: declared ones must keep firing if a worker lacks privileges on that table.
        clock, first_due = self._database.read(partial(clock_and_first_due, tables=self._tables), autocommit=True)
        self._clock_offset = clock.timestamp() - self._clock()
        present = moment or clock
        self._started = self._started or present
        if first_due is not None and first_due <= present:
            while self._fire_stored(present) == MAX_IDS_PER_STATEMENT and not (stop and stop.is_set()):
                pass

    def run_stored_once(self) -> None:
        """
        For `drain()`: push each due stored schedule once, however late it is.
        """
        present, first_due = self._database.query(clock_and_first_due)
        while first_due is not None and first_due <= present and self._fire_stored(present) == MAX_IDS_PER_STATEMENT:
            pass

    def withdraw(self, moment: datetime | None = None) -> None:
        """
        Let the schedules that this worker declares expire in a few seconds.
        """
        if schedules := list(self._declared.by_name.values()):
            seen_at = (moment or self._database.now()) - LIVE + HANDOVER_TIME
            self._database.change(set_seen, schedules, seen_at, wait=True)

    def late_schedules(self) -> set[str]:
        """
        The names of overdue schedules that have no error. A lock probably blocks their row or their push.
        """

        def find(connection: sa.Connection) -> set[str]:
            present = read_clock(connection)
            late = set(late_names(connection, self._tables, present, LATE))
            table = self._tables.schedules
            for row in connection.execute(sa.select(table).where(table.c.next_at < present - LATE)):
                ours = self._declared.by_name.get(row.name)
                has_failed = row.name in self._not_before and present < self._not_before[row.name] + LATE
                if ours is not None and ours.rule.text == row.rule and not has_failed:
                    late.add(row.name)
            return late

        return self._database.read(find)

    def _run_declared(self, schedules: Sequence[Schedule], moment: datetime | None) -> None:
        def read_rows(connection: sa.Connection) -> tuple[datetime, dict[str, sa.Row[Any]]]:
            present = moment or read_clock(connection)
            return present, {row.name: row for row in connection.execute(sa.select(self._tables.schedules))}

        present, rows = self._database.read(read_rows, autocommit=True)
        stored_rules = {name: row.rule for name, row in rows.items()}
        ours = [schedule for schedule in schedules if stored_rules.get(schedule.name) == schedule.rule.text]
        if stale := [schedule for schedule in ours if present - rows[schedule.name].seen_at > CONFIRM_EVERY]:
            self._database.change(set_seen, stale, present, wait=False)
        jobs = cache(self._declared.jobs)
        for schedule in schedules:
            name = schedule.name
            row = rows.get(name)
            resumes = name in self._in_force_since
            if row is not None and row.rule == schedule.rule.text:
                self._in_force_since.setdefault(name, present)
                if row.next_at <= present:
                    self._fire_declared(schedule, present)
            elif row is None or not resumes or present - row.seen_at > LIVE:
                skips = self._database.change(declare, schedule, jobs().get(name), moment, resumes=resumes)
                log_skips(name, skips)
                self._in_force_since[name] = present
                if row is not None:
                    rules = map(shown_rule, (row.rule, schedule.rule.text))
                    log.info("schedule %s changes from %s to %s", name, *rules)
                    self._fire_declared(schedule, present)
        if self._announced is None or present - self._announced > CONFIRM_EVERY:
            self._announce(jobs(), present)

    def _fire_declared(self, schedule: Schedule, moment: datetime) -> None:
        name = schedule.name
        tables = self._tables
        has_waited = is_waiting(self._locked_at.pop(name, None), moment)

        def push(connection: sa.Connection) -> Sequence[Skip]:
            row = lock_row(connection, tables.schedules, name)
            if row is None or row.next_at > moment or row.rule != schedule.rule.text:
                return ()  # another worker was faster
            started = self._in_force_since[name]
            catch_up = schedule.catch_up or has_waited
            plan_by = partial(
                plan, due=row.next_at, moment=moment, started=started, paused=row.paused, catch_up=catch_up
            )
            firing = fire_declared(connection, tables, self._pusher, schedule, row=row, plan_by=plan_by, moment=moment)
            return firing.skips

        def note(connection: sa.Connection, error: str) -> None:
            row = lock_row(connection, tables.schedules, name)
            if row is not None and row.next_at <= moment:
                write_notes(connection, tables, name, moment, error=error)

        if moment < self._not_before.get(name, moment) <= moment + RETRY_AFTER:  # later only if the clock went back
            return
        try:
            log_skips(name, self._push(push))
        except LockTimeout:
            self._locked_at[name] = moment
            if not has_waited:
                log_wait(name)
        except Exception as error:
            if _is_conflict(error):  # the whole database is locked
                raise
            # In an outage this write raises too, so the schedule is not blamed.
            self._database.write(partial(note, error=describe_error(error)))
            self._not_before[name] = moment + RETRY_AFTER
            log_error(name, describe_error(error))

    def _fire_stored(self, moment: datetime, only: Sequence[str] | None = None) -> int:
        """
        Push the jobs of a group of due stored schedules, and return how many were handled.

        A failing group is bisected to find the cause.
        """
        database = self._database
        tables = self._tables
        try:
            firings, errors = self._push(
                lambda connection: fire_due(connection, tables, self._pusher, moment, self._started, only=only)
            )
        except Exception as error:
            if _is_conflict(error):  # the whole database is locked
                raise
            if only is None or len(only) > 1:
                names = only or database.query(due_names, moment)
                middle = len(names) // 2
                return sum(self._fire_stored(moment, half) for half in (names[:middle], names[middle:]) if half)
            (culprit,) = only
            if isinstance(error, LockTimeout):
                if database.change(record_wait, culprit, moment):
                    log_wait(culprit)
                return 1
            firings = []
            errors = {culprit: describe_error(error)}
            database.change(record_error, culprit, errors[culprit], moment)
        for firing in firings:
            log_skips(firing.name, firing.skips)
        for name, text in errors.items():
            log_error(name, text)
        return len(firings) + len(errors)

    def _push[T](self, operation: Callable[[sa.Connection], T]) -> T:
        """
        Write without waiting for locks: one thread serves all schedules, and a unique key may stay locked for long.

        Raises:
            LockTimeout: another transaction holds a lock that the push needs.
        """

        def write(connection: sa.Connection) -> T:
            try:
                with database_of(connection.dialect).without_waiting(connection):
                    return operation(connection)
            except Exception as error:
                if _is_conflict(error):
                    raise LockTimeout(first_line(error)) from error  # unlike a conflict, this is not retried at once
                raise

        return self._database.write(write)

    def _announce(self, jobs: Mapping[str, str], moment: datetime) -> None:
        self._database.change(announce, jobs, moment)
        conflicts = self._database.read(
            lambda connection: find_conflicts(connection, self._tables, jobs), autocommit=True
        )
        for name in sorted((conflicts.keys() & jobs.keys()) - self._conflicts.keys()):
            log.warning("%s. Unless a deploy is replacing one by the other, give them different names", conflicts[name])
        self._announced = moment
        self._conflicts = conflicts


def _is_conflict(error: Exception) -> bool:
    return isinstance(error, sa.exc.DBAPIError) and kind_of(error) is ErrorKind.CONFLICT
