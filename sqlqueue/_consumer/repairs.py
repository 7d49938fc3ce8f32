"""
Follows up on commits, and repairs what nobody has followed up.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass

from .._database import DATABASE_ERRORS, database_of
from .._database.queue_database import QueueDatabase
from .._lifecycle.follow_up import Stall, find_stalls, follow_up, repair_of
from .._lifecycle.transition import FollowUp
from .._waiting.locked_keys import LockedKeys
from .._waiting.snapshots import SnapshotWatch
from .finding.finder import Finder

__all__ = ["Repairs"]


@dataclass(eq=False)
class Repairs:
    """
    Passes turns and slots on, and folds batches, in transactions of their own.
    """

    _database: QueueDatabase
    _finder: Finder
    _locked: LockedKeys
    _watch: SnapshotWatch

    def follow_up(self, work: FollowUp) -> bool:
        """
        Returns whether more jobs may be due now. Errors are logged.
        """
        if work.unparked:
            self._finder.note_unparked(work.unparked)
        if has_changed := follow_up(self._locked, self._watch, self._database.tables, work):
            self._finder.invalidate()
        return has_changed

    def find_stalls(self) -> set[Stall]:
        """
        Not those of locked keys: a repair would be in vain, and the next one would come later and later.
        """
        self._locked.recheck()
        stalls = self._database.read(lambda connection: find_stalls(connection, self._database.tables, self._watch))
        return {stall for stall in stalls if (stall.kind, stall.key) not in self._locked.keys}

    def watch(self) -> set[Stall]:
        """
        `find_stalls` for a worker, which calls it every second. While order keys or limits are in use, it also looks for an old snapshot.
        """
        stalls, engine, watch = self.find_stalls(), self._database.engine, self._watch
        was_on = watch.is_on
        if database_of(engine.dialect).walks_dead_rows and (stalls or was_on or watch.has_seen_keys):
            with suppress(*DATABASE_ERRORS):  # the role may be denied the server's views. The repair has to go on, and the journal ends
                watch.sample(self._database.write, self._database.tables)
        return self.find_stalls() if watch.is_on and not was_on else stalls  # forwarded rows have counted as stalls

    def repair(self, stalls: Collection[Stall] | None = None) -> bool:
        """
        End these stalls, or all. Returns whether more jobs may be due now.
        """
        return self.follow_up(repair_of(self.find_stalls() if stalls is None else stalls))
