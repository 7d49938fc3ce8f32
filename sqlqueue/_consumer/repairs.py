"""
Follows up on commits, and repairs what nobody has followed up.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from .._database import DATABASE_ERRORS, database_of
from .._database.queue_database import QueueDatabase
from .._lifecycle.follow_up import Stall, find_stalls, follow_up, repair_of
from .._lifecycle.transition import FollowUp
from .._waiting.locked_keys import LockedKeys
from .._waiting.snapshots import watch_of
from .lanes import LaneCache

__all__ = ["Repairs"]


class Repairs:
    """
    Passes turns and slots on, and folds batches, in transactions of their own.
    """

    def __init__(self, database: QueueDatabase, lanes: LaneCache, locked: LockedKeys) -> None:
        self._database = database
        self._tables = database.tables
        self._lanes = lanes
        self._locked = locked

    def follow_up(self, work: FollowUp) -> bool:
        """
        Returns whether more jobs may be due now. Errors are logged.
        """
        if work.unparked and database_of(self._database.engine.dialect).walks_dead_rows:
            for job in work.unparked:
                self._lanes.rewind(job.queue, job.priority, job.due_at)
        if has_changed := follow_up(self._locked, self._tables, work):
            self._lanes.invalidate()
        return has_changed

    def find_stalls(self) -> set[Stall]:
        """
        Not those of locked keys: a repair would be in vain, and the next one would come later and later.
        """
        self._locked.recheck()
        stalls = self._database.read(lambda connection: find_stalls(connection, self._tables))
        return {stall for stall in stalls if (stall.kind, stall.key) not in self._locked.keys}

    def watch(self) -> set[Stall]:
        """
        `find_stalls` for a worker, which calls it every second. While order keys or limits are in use, it also looks for an old snapshot.
        """
        stalls, engine = self.find_stalls(), self._database.engine
        watch = watch_of(engine, self._tables)
        was_on = watch.is_on
        if database_of(engine.dialect).walks_dead_rows and (stalls or was_on or watch.has_seen_keys):
            with suppress(*DATABASE_ERRORS):  # the role may be denied the server's views. The repair has to go on, and the journal ends
                watch.look(self._database.write, self._tables)
        return self.find_stalls() if watch.is_on and not was_on else stalls  # forwarded rows have counted as stalls

    def repair(self, stalls: Iterable[Stall] | None = None) -> bool:
        """
        End these stalls, or all. Returns whether more jobs may be due now.
        """
        return self.follow_up(repair_of(self.find_stalls() if stalls is None else stalls))
