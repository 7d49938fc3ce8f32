"""
Counts the writes of the application's transactions, in a process that can send tasks.

The count begins with the transaction, which may be long before its `joining` block.
"""

from dataclasses import dataclass, field
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary

import sqlalchemy as sa
from sqlalchemy.orm import Session, SessionTransaction

from sqlqueue._database.patches.dialects import STATEMENT_LOG, report_statements

from .session_watch import SAVEPOINT, WRITE, on_begin, session_watcher

__all__ = ["TransactionLog", "count_writes", "follow_connection", "log_of"]


@dataclass(slots=True, eq=False)
class TransactionLog:
    """
    What a transaction holds. The rollback of a savepoint takes back its part.
    """

    writes: int = 0
    """How many statements have written, apart from those of `sends`."""
    sends: list[Any] = field(default_factory=list)
    _at_savepoints: dict[tuple[int, str], tuple[int, int]] = field(default_factory=dict)

    def note_statement(self, connection: sa.Connection, statement: str) -> None:
        if WRITE.match(statement):
            self.writes += 1
        elif savepoint := SAVEPOINT.match(statement):
            is_rollback, name = savepoint.groups()
            if is_rollback:
                self.writes, kept = self._at_savepoints.get((id(connection), name), (self.writes, 0))
                del self.sends[kept:]
            else:
                self._at_savepoints[id(connection), name] = (self.writes, len(self.sends))


_logs: WeakKeyDictionary[SessionTransaction | sa.RootTransaction, TransactionLog] = WeakKeyDictionary()


@cache
def count_writes() -> None:
    on_begin.append(_follow)


def log_of(owner: Session | sa.Connection) -> TransactionLog | None:
    root = owner.get_transaction()
    return None if root is None else _logs.get(root)


def follow_connection(connection: sa.Connection) -> None:
    """
    Count in the transaction of a Connection, from now on. One that has begun unnoticed may have written.
    """
    if log_of(connection) is None:
        has_begun = connection.in_transaction()
        if not has_begun:
            connection.begin()
        _follow(connection, connection).writes += has_begun


def _follow(owner: Session | sa.Connection, connection: sa.Connection) -> TransactionLog:
    report_statements(connection.dialect, session_watcher)
    root: Any = owner.get_transaction()
    log = _logs.get(root) or _logs.setdefault(root, TransactionLog())
    vars(connection)[STATEMENT_LOG] = log
    return log
