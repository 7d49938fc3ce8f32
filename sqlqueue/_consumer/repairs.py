"""
Follows up on commits, and repairs what nobody has followed up.
"""

from __future__ import annotations

from collections.abc import Iterable

from .._database.queue_database import QueueDatabase
from .._lifecycle.follow_up import Stall, find_stalls, follow_up, repair_of
from .._lifecycle.transition import FollowUp
from .lanes import LaneCache

__all__ = ["Repairs"]


class Repairs:
    """
    Passes turns and slots on, and folds batches, in transactions of their own.
    """

    def __init__(self, database: QueueDatabase, lanes: LaneCache) -> None:
        self._database = database
        self._tables = database.tables
        self._lanes = lanes

    def follow_up(self, work: FollowUp) -> bool:
        """
        Returns whether more jobs may be due now. Errors are logged.
        """
        if has_changed := follow_up(self._database.write, self._tables, work):
            self._lanes.invalidate()
        return has_changed

    def find_stalls(self) -> set[Stall]:
        return self._database.read(lambda connection: find_stalls(connection, self._tables))

    def repair(self, stalls: Iterable[Stall] | None = None) -> bool:
        """
        End these stalls, or all. Returns whether more jobs may be due now.
        """
        return self.follow_up(repair_of(self.find_stalls() if stalls is None else stalls))
