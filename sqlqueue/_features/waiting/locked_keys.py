"""
Order keys, limits and batches whose rows another transaction holds for long, such as that of a worker that was cut off.

Claims and settlements leave such a key alone, so that only its own jobs wait. The repair wakes them once it is free.
"""

import math
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from typing import Any

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database import database_of, read_by_keys
from sqlqueue._database.errors import is_lock_timeout
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.sockets import SILENCE
from sqlqueue._model.logs import log

from .gate import Key, LockRows
from .gates import GATES

__all__ = ["BATCH", "RECHECK_SECONDS", "LockedKeys"]


BATCH = "batch"  # the kind of a batch's id, beside those of the gates
RECHECK_SECONDS = 2.0
MAX_SEARCH_SECONDS = 0.25  # for telling locked keys from free ones. The next search continues with the rest
MAX_TRIES = 3

# Not a thread-local, because `drain_async` runs the transaction in another thread.
_may_wait = ContextVar("sqlqueue_may_wait", default=True)


class _Blocked(Exception):
    """
    Aborts a transaction that has met a locked gate key or batch. A database error would repeat it unchanged.
    """

    def __init__(self, keys: set[Key], error: DBAPIError) -> None:
        self.keys = keys
        self.error = error


class LockedKeys:
    """
    The gate keys and batches that a consumer has found locked elsewhere. Costs no statement until a lock times out.
    """

    def __init__(self, database: QueueDatabase, clock: Callable[[], float]) -> None:
        self._database = database
        self._tables = database.tables
        self._clock = clock
        self.keys: frozenset[Key] = frozenset()
        self._groups: deque[list[Key]] = deque()
        """Each had a locked key when it was last tried, or is a half of one that had."""
        self._searching = threading.Lock()
        self._recheck_at = -math.inf
        self._wary_until = -math.inf

    def write[T](self, operation: Callable[[sa.Connection], T], /, **options: Any) -> T:
        """
        Run a transaction that locks gate keys or batches with `self.locking`.

        If one is locked elsewhere, remember it and repeat the transaction, which can then leave it out.
        """
        if self.keys:
            self.recheck()
        # One transaction may hold many keys. To wait for one after another would hold up all other jobs again.
        _may_wait.set(not self.keys or self._clock() > self._wary_until)
        for left in reversed(range(MAX_TRIES)):
            try:
                return self._database.write(operation, **options)
            except _Blocked as blocked:
                if _may_wait.get():
                    self._wary_until = self._clock() + SILENCE
                    log.warning(
                        "another transaction has locked an order key, a limit or a batch: "
                        "its jobs wait, and other jobs continue"
                    )
                with self._searching:
                    self._groups += self._narrow(deque([sorted(blocked.keys - self.keys)]))
                    self.keys = frozenset().union(*self._groups)
                if not left:
                    raise blocked.error from None
                _may_wait.set(self.keys.isdisjoint(blocked.keys) or left == 1)  # it was only ordinary contention
        raise AssertionError("unreachable")

    @contextmanager
    def locking(self, connection: sa.Connection, kind: str, keys: Collection[Any]) -> Iterator[None]:
        """
        Wrap the code that locks these keys, so that `write` learns of a lock timeout.
        """
        try:
            with nullcontext() if _may_wait.get() else self._at_once(connection, kind, keys):
                yield
        except DBAPIError as error:
            if is_lock_timeout(error):
                raise _Blocked({(kind, key) for key in keys}, error) from None
            raise

    def recheck(self) -> None:
        """
        Forget the keys that are free again, if it is time to check.
        """
        if self.keys and self._clock() >= self._recheck_at and self._searching.acquire(blocking=False):
            try:
                self._groups = self._narrow(self._groups.copy())
                self.keys = frozenset().union(*self._groups)
            finally:
                self._searching.release()

    def _narrow(self, groups: deque[list[Key]]) -> deque[list[Key]]:
        """
        Bisect groups of keys, and return those that may be locked elsewhere.

        A row that another transaction has inserted is invisible, so only a try to lock it can tell.
        """
        until = self._clock() + MAX_SEARCH_SECONDS
        locked: deque[list[Key]] = deque()
        while groups and self._clock() <= until:
            group = groups.popleft()
            if not group or self._are_free(group):
                continue
            if len(group) == 1:
                locked.append(group)
            else:
                groups.extend((group[::2], group[1::2]))
        self._recheck_at = self._clock() + RECHECK_SECONDS
        return groups + locked

    def _are_free(self, part: list[Key]) -> bool:
        def try_to_lock(connection: sa.Connection) -> bool:
            try:
                for kind in {kind for kind, _ in part}:
                    keys = [key for other, key in part if other == kind]
                    with self._at_once(connection, kind, keys):
                        if kind != BATCH:
                            database_of(connection.dialect).insert_missing(connection, *self._rows(kind, keys))
            except DBAPIError as error:
                if not is_lock_timeout(error):
                    raise
                return False
            finally:
                connection.rollback()
            return True

        return self._database.write(try_to_lock)

    @contextmanager
    def _at_once(self, connection: sa.Connection, kind: str, keys: Collection[Any]) -> Iterator[None]:
        """
        Lock the rows that exist without waiting, and let inserts in the block wait as briefly as the server allows.
        """
        database = database_of(connection.dialect)
        table, rows = self._rows(kind, keys)
        (column,) = table.primary_key.columns
        query = database.lock_by_key(sa.select(column), table).with_for_update(nowait=True, of=table)
        with database.without_waiting(connection):
            read_by_keys(connection, query, [row[column.name] for row in rows])
            yield

    def _rows(self, kind: str, keys: Collection[Any]) -> LockRows:
        if kind == BATCH:
            return self._tables.batches, [{"id": id} for id in sorted(keys)]
        return GATES[kind].lock_rows(self._tables, keys)
