"""
Lets one transaction at a time take a unique key on InnoDB.

An INSERT that meets a row locks it in shared mode. If that row has been deleted or has expired, the transaction then
needs it exclusively, and two that do so are a deadlock. The mutex is a named lock that is held from the INSERT
until the key is taken or known to be a duplicate. It is not held until the commit, so duplicates still share the row.

It only prevents deadlocks. The row's lock keeps the key unique, so a push may always go on without the mutex.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from typing import Any
from weakref import WeakKeyDictionary

import sqlalchemy as sa

from sqlqueue._database import database_of
from sqlqueue._database.errors import error_codes

from .base import driver_connection, text
from .mysql import NOWAIT, TextOnTable, try_lock
from .orphaned_transactions import NOT_SUPPORTED

__all__ = ["KeyMutex", "key_mutex_for", "note_locked"]

MAX_WAIT = 3
"""Seconds to wait for the mutex. InnoDB cannot see this wait, so it finds a deadlock that includes it this late."""
MAX_WAIT_WITH_KEYS = 1
"""The same for a transaction that has locked other keys, which makes a deadlock likelier. MySQL takes whole seconds."""
IS_USABLE = "sqlqueue_turnstile"
REFUSALS = (NOT_SUPPORTED, 1105)  # the second is that of Percona XtraDB Cluster's strict mode

# Named locks are global to the server, and a name has at most 64 characters.
_NAME = "CONCAT('sqlqueue', SHA2(CONCAT_WS(' ', COALESCE(:in_schema, DATABASE()), :in_table, {}), 224))"
_ACQUIRE = f"GET_LOCK({_NAME.format(':entering')}, LEAST(:max_wait, @@innodb_lock_wait_timeout))"
_RELEASE = f"RELEASE_LOCK({_NAME.format(':leaving')})"
_RELEASE_PREVIOUS = f"RELEASE_LOCK({_NAME.format(':previous')})"
# The same for the rows of `_PAIRS`. InnoDB writes each row before it evaluates the next.
_HAND_OVER = f"IF(CONCAT_WS('', {_RELEASE}, {_ACQUIRE}) = '', :entering, :entering)"
_HAND_OVER = _HAND_OVER.replace(":leaving", "pair.leaving").replace(":entering", "pair.entering")
_KEY = "VARCHAR(255) CHARACTER SET utf8mb4"
_PAIRS = f"JSON_TABLE(:pairs, '$[*]' COLUMNS (leaving {_KEY} PATH '$[0]', entering {_KEY} PATH '$[1]')) AS pair"
_RELEASE_ALL = f"SELECT COUNT(RELEASE_LOCK({_NAME.format('pair.entering')})) FROM {_PAIRS}"

_locked_keys: WeakKeyDictionary[sa.RootTransaction, set[str]] = WeakKeyDictionary()


class KeyMutex:
    """
    Named locks that serialize the inserts of each unique key on InnoDB. A connection holds at most one.
    """

    def __init__(self, connection: sa.Connection, table: sa.Table) -> None:
        self._connection = connection
        self._table = table
        self._current: str | None = None
        self._previous: str | None = None
        self._releasing_all: sa.TextClause | None = None

    def acquire(self, key: str) -> str | sa.TextClause:
        """
        Return the value to INSERT for a key. Where needed it is SQL that also releases the previous key's mutex and
        waits for this one's, which saves a round trip.
        """
        connection = self._connection
        if not _is_usable(connection):
            return key
        locked = _locked_by(connection)
        if key in locked:  # whoever holds the mutex may be waiting for this transaction
            self.release()
            return key
        max_wait = MAX_WAIT_WITH_KEYS if locked else MAX_WAIT
        locked.add(key)
        if NOWAIT in connection.info:
            self._enter_at_once(key)
            return key
        self._previous = self._current
        self._current = key
        calls = _ACQUIRE
        values = {"entering": key, "max_wait": max_wait}
        if self._previous is not None:
            calls = f"{_RELEASE}, {_ACQUIRE}"
            values["leaving"] = self._previous
        return self._bound(f"IF(CONCAT_WS('', {calls}) = '', :entering, :entering)", **values)

    def can_insert_all(self, keys: Iterable[str]) -> set[str]:
        """
        Those of the keys that `insert_all` accepts.
        """
        return set() if NOWAIT in self._connection.info else set(keys) - _locked_by(self._connection)

    def insert_all(self, keys: Sequence[str], *, exclusive: bool) -> None:
        """
        Insert keys with one statement, in their order and each under its mutex. Those that exist are locked instead.

        A duplicate must not be an error: undoing the rows before it would deadlock the pushes that wait for them.
        """
        self.release()
        connection = self._connection
        note_locked(connection, keys)
        has_mutex = _is_usable(connection)
        value = _HAND_OVER if has_mutex else "pair.entering"
        insert = f"INTO <{self._table.fullname}> (`key`) SELECT {value} FROM {_PAIRS}"
        insert = f"INSERT {insert} ON DUPLICATE KEY UPDATE `key` = `key`" if exclusive else f"INSERT IGNORE {insert}"
        pairs = json.dumps(list(pairwise(["", *keys])))
        if has_mutex:  # an error does not tell at which key the statement has stopped
            self._releasing_all = self._bound(_RELEASE_ALL, pairs=pairs)
        values = {"pairs": pairs, "max_wait": MAX_WAIT_WITH_KEYS, **self._scope()}
        connection.execute(TextOnTable(insert, self._table), values)
        self.release()

    def release(self) -> None:
        """
        Release the named lock. If that fails, discard the connection, because a rollback would not release it.
        """
        if self._releasing_all is not None:
            statement = self._releasing_all
        elif self._current is None:
            return
        elif self._previous is None:
            statement = self._bound(f"SELECT {_RELEASE}", leaving=self._current)
        else:  # the INSERT that was to release the previous one may have failed before it did
            both = f"SELECT {_RELEASE}, {_RELEASE_PREVIOUS}"
            statement = self._bound(both, leaving=self._current, previous=self._previous)
        try:
            self._connection.execute(statement).close()
        except BaseException as error:
            self._connection.invalidate(error)
            raise
        self._current = None
        self._previous = None
        self._releasing_all = None

    def _enter_at_once(self, key: str) -> None:
        """
        Acquire a key's mutex without waiting. If another session holds it, lock the key's row exclusively or fail.

        This takes a statement of its own, because the row is locked before the INSERT here.
        """
        self.release()
        self._current = key
        if not self._connection.scalar(self._bound(f"SELECT {_ACQUIRE}", entering=key, max_wait=0)):
            try_lock(self._connection, self._table, {"key": key}, shared=False)

    def _bound(self, sql: str, **values: Any) -> sa.TextClause:
        clause: sa.TextClause = text(sql).bindparams(**self._scope(), **values)
        return clause

    def _scope(self) -> dict[str, str | None]:
        return {"in_schema": self._connection.schema_for_object(self._table), "in_table": self._table.name}


@contextmanager
def key_mutex_for(connection: sa.Connection, table: sa.Table) -> Iterator[KeyMutex]:
    """
    Yield a `KeyMutex` for inserting unique keys, and release it afterwards. Where unneeded or unusable it sends no SQL.
    """
    mutex = KeyMutex(connection, table)
    try:
        yield mutex
    except BaseException:
        with suppress(Exception):  # the caller needs the first error
            mutex.release()
        raise
    mutex.release()


def note_locked(connection: sa.Connection, keys: Iterable[str]) -> None:
    """
    Record that this transaction has locked the rows of these keys, so that it skips their mutexes.
    """
    if database_of(connection.dialect).locks_duplicates:
        _locked_by(connection).update(keys)


def _locked_by(connection: sa.Connection) -> set[str]:
    transaction = connection.get_transaction() or connection.begin()  # as the next statement would
    return _locked_keys.setdefault(transaction, set())


def _is_usable(connection: sa.Connection) -> bool:
    if not database_of(connection.dialect).locks_duplicates:
        return False
    if IS_USABLE not in connection.info:
        connection.info[IS_USABLE] = _is_direct(connection) and _has_named_locks(connection)
    return bool(connection.info[IS_USABLE])


def _is_direct(connection: sa.Connection) -> bool:
    """
    Whether the connection has no pooling proxy. One is detected by the made-up session id that it gives at login.

    A proxy would pin the connection to one session as soon as it saw GET_LOCK.
    """
    login_id = getattr(driver_connection(connection), "thread_id", None)
    if not callable(login_id):
        return False
    return bool(connection.scalar(text("SELECT CONNECTION_ID() = :id"), {"id": login_id()}))


def _has_named_locks(connection: sa.Connection) -> bool:
    try:
        connection.exec_driver_sql("SELECT GET_LOCK('sqlqueue probe', 0), RELEASE_LOCK('sqlqueue probe')").close()
    except sa.exc.DBAPIError as error:
        number, _ = error_codes(error.orig)
        if number not in REFUSALS:
            raise
        return False
    return True
