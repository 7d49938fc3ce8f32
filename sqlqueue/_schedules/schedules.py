"""
`queue.schedules`: look at schedules and steer them, and push what is due.
"""

from __future__ import annotations

import builtins
from datetime import datetime, timedelta

import sqlalchemy as sa

from .._database.queue_database import QueueDatabase
from .._jobs.job import Pushed
from .._jobs.logs import log
from .._jobs.registry import Registry
from .._jobs.workflows import with_headers
from .._producer.pusher import Pusher
from ..errors import OptionError
from . import statements as store
from .rules import DeclaredSchedules, Schedule
from .statements import ScheduleInfo

__all__ = ["Schedules", "push_due"]

LATE = timedelta(minutes=5)
"""A due time that passed before was slept through."""


class Schedules:
    """
    List, pause, resume and run schedules. `queue.schedule(…)` declares them.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, pusher: Pusher, declared: DeclaredSchedules) -> None:
        self._declared = declared
        self._database = database
        self._registry = registry
        self._pusher = pusher

    def list(self) -> builtins.list[ScheduleInfo]:
        """
        All schedules that a worker has written down, by name.
        """
        return self._database.read(lambda connection: store.list_schedules(connection, self._database.tables))[1]

    def pause(self, name: str) -> bool:
        """
        Let a schedule push nothing until it is resumed. Returns False if there is none with this name.
        """
        return self._set_paused(name, paused=True)

    def resume(self, name: str) -> bool:
        """
        End the pause of a schedule. Times that have passed meanwhile are skipped. Returns False if there is none with this name.
        """
        return self._set_paused(name, paused=False)

    def run(self, name: str) -> Pushed:
        """
        Push the job of a schedule now, also if it is paused. Its next time does not change.

        Raises:
            OptionError: the code of this process has no such schedule.
        """
        self._registry.import_all()
        if (schedule := self._declared.by_name.get(name)) is None:
            raise OptionError(
                f"the code of this process has no schedule {name}; it has: {', '.join(sorted(self._declared.by_name)) or 'none'}"
            )

        def push(connection: sa.Connection) -> Pushed:
            moment, _ = store.list_schedules(connection, self._database.tables)
            pushed = _push(self._pusher, connection, schedule, moment)
            if pushed.created and (row := store.lock_schedule(connection, self._database.tables, name)) is not None:
                store.move_on(connection, self._database.tables, name, row.next_at, (moment, pushed.id))
            return pushed

        return self._database.write(push)

    def _set_paused(self, name: str, *, paused: bool) -> bool:
        return self._database.write(lambda connection: store.set_paused(connection, self._database.tables, name, paused=paused))


def push_due(database: QueueDatabase, pusher: Pusher, schedule: Schedule, due: datetime, moment: datetime) -> None:
    """
    Push the job of a schedule that was due, and move the schedule on in the same transaction. So it happens once, however many workers try.
    """

    def push(connection: sa.Connection) -> None:
        row = store.lock_schedule(connection, database.tables, schedule.name)
        if row is None or row.next_at != due or row.rule != schedule.rule:
            return  # another worker was faster
        following = schedule.next_after(moment)
        pushed = None
        if not row.paused and (moment - due <= LATE or schedule.catch_up):
            result = _push(pusher, connection, schedule, due)
            pushed = (moment, result.id) if result.created else None  # else the job of last time still holds the unique key
        elif not row.paused:
            log.warning("schedule %s was due at %s, and no worker was there; the next time is %s", schedule.name, due, following)
        store.move_on(connection, database.tables, row.name, following, pushed)

    database.write(push)


def _push(pusher: Pusher, connection: sa.Connection, schedule: Schedule, due: datetime) -> Pushed:
    work = with_headers(schedule.work(), {"scheduled_at": due.isoformat()})
    return pusher.push_workflows(connection, [work]).pushed or Pushed(0, created=False)
