"""
Reports that read in the caller's transaction.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import sqlalchemy as sa

from .queue_database import QueueDatabase

__all__ = ["JoinedDatabase"]

T = TypeVar("T")


class JoinedDatabase(QueueDatabase):
    """
    A queue's database that reads on the caller's connection, and so sees what the caller has not committed.
    """

    def __init__(self, database: QueueDatabase, connection: sa.Connection) -> None:
        super().__init__(database.tables, database.session_factory)
        self.shard = database.shard
        self._connection = connection

    def read(self, operation: Callable[[sa.Connection], T], /, *, autocommit: bool = False) -> T:
        return operation(self._connection)
