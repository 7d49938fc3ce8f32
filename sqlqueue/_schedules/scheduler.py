"""
Lets a worker push the jobs of schedules when they are due.
"""

from __future__ import annotations

import time
from datetime import datetime, timedelta

from .._database import first_line
from .._database.queue_database import QueueDatabase
from .._jobs.logs import log
from .._producer.pusher import Pusher
from .rules import DeclaredSchedules
from .schedules import push_due
from .statements import LIVE, declare, list_schedules, touch

__all__ = ["Scheduler"]

CONFIRM_EVERY = timedelta(seconds=30)
PAUSE = 30.0


class Scheduler:
    """
    Compares the schedules of this process's code with those in the database.

    During a deploy old and new code run side by side. If they disagree about a rule, that of the worker counts that has started last, as
    long as any worker has it in its code. Only workers that agree with the database push.
    """

    def __init__(self, database: QueueDatabase, pusher: Pusher, declared: DeclaredSchedules) -> None:
        self._database = database
        self._pusher = pusher
        self._declared = declared
        self._has_started = False
        self._not_before: dict[str, float] = {}
        """When to try again to push, after an error."""

    def run(self, moment: datetime | None = None) -> None:
        """
        Write down what is new, and push what is due.

        Args:
            moment: another time than the database's, for tests.
        """
        if not (schedules := self._declared.by_name):
            return
        database = self._database
        present, rows = database.read(lambda connection: list_schedules(connection, database.tables))
        moment, known, confirmed = moment or present, {row.name: row for row in rows}, []
        for schedule in list(schedules.values()):
            row = known.get(schedule.name)
            if row is None or (row.rule != schedule.rule and (not self._has_started or moment - row.seen_at > LIVE)):
                database.write(lambda connection, one=schedule: declare(connection, database.tables, one, moment))  # type: ignore[misc]
            elif row.rule == schedule.rule:
                if row.next_at <= moment and time.monotonic() >= self._not_before.get(schedule.name, 0.0):
                    try:
                        push_due(database, self._pusher, schedule, row.next_at, moment)
                    except Exception as error:
                        self._not_before[schedule.name] = time.monotonic() + PAUSE
                        log.error("schedule %s cannot push its job, and tries again in %g s: %s", schedule.name, PAUSE, first_line(error))
                if moment - row.seen_at > CONFIRM_EVERY:
                    confirmed.append(schedule.name)
        if confirmed:
            database.write(lambda connection: touch(connection, database.tables, confirmed, moment))
        self._has_started = True
