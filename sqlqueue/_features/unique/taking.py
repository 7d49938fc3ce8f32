"""
Unique keys: which job holds one, and how it is taken, transferred and freed.

Each key is a row of its own, with the id of its job. A push changes it in the caller's transaction, a settlement in the
worker's.
"""

from collections.abc import Collection, Container, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import groupby
from typing import Any
from weakref import WeakKeyDictionary

import sqlalchemy as sa

from sqlqueue._database import Database, after, database_of, in_groups, microseconds, now, read_by_keys
from sqlqueue._database.connections.fresh_reads import misses_commits, read_fresh
from sqlqueue._database.dialects.unique_key_mutex import KeyMutex, key_mutex_for
from sqlqueue._database.expressions import now_read
from sqlqueue._database.replanning import Replanned
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._driver.insert import read_old_job
from sqlqueue._driver.states import is_unstarted
from sqlqueue._model.jobs.options import PushOptions
from sqlqueue.errors import LockTimeout

__all__ = [
    "ENDED",
    "KEY_ROUNDS",
    "UNTIL_STARTED",
    "WORTH_A_CONNECTION",
    "KeyOwner",
    "KeyPolicy",
    "find_owner",
    "is_overdue",
    "is_unheld",
    "kept",
    "keys_present",
    "own_keys",
    "policy_columns",
    "reserve_keys",
    "take_back_key",
    "take_once",
    "take_over",
    "taken_among",
    "taken_by_now",
    "transfer_key",
]

KEY_ROUNDS = 5
WORTH_A_CONNECTION = 10
"""The number of keys from which a lookup may take a second connection, on MySQL and MariaDB."""
UNTIL_STARTED = "until-started"
"""In the column `owner`: the job frees the key when it starts."""
ENDED = "let-go"
"""In the column `owner`: the job does not hold the key any more. The key stays taken only because of `unique_for`."""

_held_back: WeakKeyDictionary[sa.RootTransaction, set[int]] = WeakKeyDictionary()
"""The jobs whose keys a transaction has written in `_hold_back`."""


@dataclass(frozen=True, slots=True)
class KeyPolicy:
    """
    How long a job owns its unique key, and what a push does if the key is taken.
    """

    until_started: bool = False
    kept_for: int | None = None
    """Microseconds from the push for which the key stays taken, even if the job is done."""
    replaces: bool = False
    """The push replaces the job that holds the key, if that is still waiting."""

    @staticmethod
    def of(options: PushOptions) -> KeyPolicy:
        kept_for = microseconds(options.unique_for) if options.unique_for else None
        return KeyPolicy(options.unique_until == "started", kept_for, options.on_conflict == "replace")

    def locks_exclusively(self, connection: sa.Connection) -> bool:
        """
        Whether a push writes the row of a taken key, so needs an exclusive lock. Two with shared locks would deadlock.
        """
        return self.replaces or (self.until_started and database_of(connection.dialect).has_local_locks(connection))

    @property
    def mark(self) -> str | None:
        """
        What the keys table's `owner` column stores: a flag for `unique_until="started"`.
        """
        return UNTIL_STARTED if self.until_started else None

    def expiry(self, pushed_at: datetime | None) -> datetime | None:
        """
        When the key's `unique_for` ends, or None without one.
        """
        if pushed_at is None or self.kept_for is None:
            return None
        return pushed_at + timedelta(microseconds=self.kept_for)

    def values(self) -> dict[str, Any]:
        """
        The bind parameters that write this policy into the key's row.
        """
        return {"owner": self.mark} | ({} if self.kept_for is None else {"kept_for": self.kept_for})


@dataclass(frozen=True, slots=True)
class KeyOwner:
    """
    The owner of a unique key, as its row says.

    If neither `present` nor `kept` is set, the key has been taken for the caller's job.
    """

    key: str
    job_id: int | None = None
    present: bool = False
    """The job exists and holds the key."""
    waiting: bool = False
    """The job has not started, as far as a read without a lock can tell."""
    kept: bool = False
    """The key is taken for a time, whether the job exists or not."""
    mark: str | None = None
    overdue: bool = False
    """The job is unstarted and past its deadline, and the key is not kept. The caller may `take_over` the key."""

    @property
    def alive(self) -> bool:
        return self.present or self.kept


def reserve_keys(
    connection: sa.Connection,
    tables: Tables,
    keys: Collection[str],
    exclusive: Container[str] = (),
    *,
    one_by_one: bool = False,
    locks_taken: bool = False,
) -> set[str]:
    """
    Take the free ones among many unique keys, in sorted order to avoid deadlocks, and return them.

    Args:
        one_by_one: do not insert the new keys first, which would take them before existing ones that sort earlier.
        locks_taken: lock the existing keys along with the new ones. Otherwise PostgreSQL does not lock them, and one
            that is freed meanwhile is taken out of order, which can deadlock.
    """
    free: set[str] = set()
    database = database_of(connection.dialect)
    if not one_by_one:
        for group in in_groups(sorted(keys)):
            free |= database.insert_new_keys(connection, tables.keys, group, locks_taken=locks_taken)
    with key_mutex_for(connection, tables.keys) as mutex:
        remaining = sorted(set(keys) - free)
        absent = _absent_keys(connection, tables, remaining, mutex)
        for (is_absent, is_exclusive), run in groupby(remaining, lambda key: (key in absent, key in exclusive)):
            for group in in_groups(list(run)):
                if is_absent and len(group) > 2:  # fewer take no more statements one by one
                    mutex.insert_all(group, exclusive=is_exclusive)
                    free.update(connection.scalars(_ownerless(tables, database), {"ids": group}))
                for key in group:
                    if key not in free and not _take_key(connection, tables, key, mutex, exclusive=is_exclusive).alive:
                        free.add(key)
    return free


def _absent_keys(connection: sa.Connection, tables: Tables, keys: Sequence[str], mutex: KeyMutex) -> set[str]:
    """
    On InnoDB, those of many keys that have no row. A row that exists may have to be taken over under its mutex.
    """
    database = database_of(connection.dialect)
    if len(keys) < WORTH_A_CONNECTION or not database.locks_duplicates:
        return set()

    def read(reader: sa.Connection) -> set[str]:
        present = read_by_keys(reader, keys_present(tables, database), keys)
        return mutex.can_insert_all(keys) - {row.key for row in present}

    return (read_fresh(connection, read) or set()) if misses_commits(connection) else read(connection)


def find_owner(connection: sa.Connection, tables: Tables, key: str, *, exclusive: bool) -> KeyOwner:
    """
    Take a unique key if it is free, and return its owner.

    Args:
        exclusive: lock the key's row until the transaction ends, against settlements and other pushes.
    """
    with key_mutex_for(connection, tables.keys) as mutex:
        return _take_key(connection, tables, key, mutex, exclusive=exclusive)


def _take_key(connection: sa.Connection, tables: Tables, key: str, mutex: KeyMutex, *, exclusive: bool) -> KeyOwner:
    database = database_of(connection.dialect)
    insert = database.insert_or_lock if exclusive else database.insert_if_absent
    for _ in range(KEY_ROUNDS):
        if insert(connection, tables.keys, {"key": mutex.acquire(key)}):
            return KeyOwner(key)
        if (owner := _read_key(connection, tables, key, exclusive)) is None:
            continue  # the key has changed between the statements
        if owner.job_id is not None and not owner.present and owner.mark != ENDED:
            database.check_snapshot(connection, tables.jobs)
        if owner.overdue and not exclusive and database.locks_duplicates:
            # Make the lock exclusive under the mutex, before the next push can share it.
            database.insert_or_lock(connection, tables.keys, {"key": key})
        if owner.present and owner.mark == UNTIL_STARTED and database.has_local_locks(connection):
            _hold_back(connection, tables, owner)
        if owner.alive or (exclusive and owner.job_id is None):
            return owner
        if take_over(connection, tables, owner):
            return KeyOwner(key)
    raise LockTimeout(f"the unique key changed its owner {KEY_ROUNDS} times in a row; nothing was written, push again")


def take_over(connection: sa.Connection, tables: Tables, owner: KeyOwner) -> bool:
    """
    Clear a unique key's owner, so that `own_keys` can write a new one. Returns False if the owner has changed.

    That cannot happen to an owner past its deadline, whose key `find_owner` has locked.
    """
    return connection.execute(_take_over(tables), {"taken": owner.key, "old": owner.job_id or 0}).rowcount > 0


def _hold_back(connection: sa.Connection, tables: Tables, owner: KeyOwner) -> None:
    """
    On Galera, write a key's row so that its owner cannot start on another node before this duplicate push commits. If
    it does start, the push's transaction fails.
    """
    assert owner.job_id is not None
    database_of(connection.dialect).replicate_locks(connection, tables.keys, [owner.key])
    _held_back_by(connection).add(owner.job_id)


def _held_back_by(connection: sa.Connection) -> set[int]:
    return _held_back.setdefault(connection.get_transaction() or connection.begin(), set())


def take_back_key(connection: sa.Connection, tables: Tables, key: str, job_id: int, policy: KeyPolicy) -> bool:
    """
    Give a unique key back to a retried job, if `unique_for` has kept it for that job or its owner is past its deadline.

    Call it after `reserve_keys`.
    """
    seen = connection.execute(_look(tables), {"taken": key}).one_or_none()
    if seen is not None and seen.overdue:
        return _take_from_overdue(connection, tables, key, job_id, policy)
    if seen is None or seen.job_id != job_id or seen.waiting is not None:
        return False
    values = {"taken": key, "old": job_id, "id": job_id, "owner": policy.mark}
    return connection.execute(_transferring(tables), values).rowcount == 1


def _take_from_overdue(connection: sa.Connection, tables: Tables, key: str, job_id: int, policy: KeyPolicy) -> bool:
    owner = _read_key(connection, tables, key, exclusive=False)
    if owner is None or owner.job_id is None or not owner.overdue:
        return False
    old = read_old_job(connection, tables, owner.job_id)
    if old is not None and old.replaces:  # the next push learns from this job which running ones it has to wait for
        return False
    transfer_key(connection, tables, owner, job_id, policy)
    return True


def own_keys(connection: sa.Connection, tables: Tables, owners: Sequence[tuple[str, int | None, KeyPolicy]]) -> None:
    """
    Write the ids of new jobs into the unique keys that were taken for them.

    A push calls it after the INSERT of the jobs. If that fails and the caller commits all the same, the keys count as
    free.
    """
    if len(owners) == 1:
        ((key, id, policy),) = owners
        _own_key(tables, policy.kept_for is not None).execute(connection, {"taken": key, "id": id, **policy.values()})
        return
    are_kept = any(policy.kept_for is not None for _, _, policy in owners)
    pushed_at = connection.scalar(sa.select(now_read())) if are_kept else None
    rows = [
        {"key": key, "job_id": id, "owner": policy.mark, "expires_at": policy.expiry(pushed_at)}
        for key, id, policy in owners
    ]
    # The rows exist and are locked. An upsert is the one statement with which every database changes many rows.
    database = database_of(connection.dialect)
    for group in in_groups(rows):
        database.insert_missing(connection, tables.keys, group, update=("job_id", "owner", "expires_at"))


def transfer_key(connection: sa.Connection, tables: Tables, owner: KeyOwner, job_id: int, policy: KeyPolicy) -> None:
    """
    Transfer a locked key to another job, or change its owner's `unique_until`. This does not restart `unique_for`.
    """
    values = {"taken": owner.key, "old": owner.job_id, "id": job_id, "owner": policy.mark}
    connection.execute(_transferring(tables), values)


def policy_columns(tables: Tables, keeps: bool) -> dict[str, sa.ColumnElement[Any]]:
    """
    SQL values for the columns of a key's row that store `unique_until` and `unique_for`.
    """
    ends = after(sa.bindparam("kept_for")) if keeps else sa.null()
    return {"owner": sa.bindparam("owner", type_=tables.keys.c.owner.type), "expires_at": ends}


def taken_among(connection: sa.Connection, tables: Tables, keys: Collection[str]) -> set[str]:
    """
    Those of the keys that a job or `Queue.once` holds, as far as a read without a row lock can tell.
    """
    if not keys:
        return set()
    database_of(connection.dialect).lock_for_writing(connection, tables)
    return {key for group in in_groups(list(keys)) for key in connection.scalars(_taken(tables), {"taken": group})}


def taken_by_now(connection: sa.Connection, tables: Tables, keys: Collection[str]) -> set[str]:
    """
    Those of the unique keys that are taken, even by commits newer than the caller's snapshot. Locks and writes no key.
    """
    if keys and misses_commits(connection):
        return read_fresh(connection, lambda other: taken_among(other, tables, keys)) or set()
    return taken_among(connection, tables, keys)


def take_once(connection: sa.Connection, tables: Tables, key: str, kept_for: int | None) -> bool:
    """
    Take a key for `Queue.once`, for a time or for ever. Returns False if it is taken already.
    """
    database = database_of(connection.dialect)
    ends = None if kept_for is None else after(kept_for)
    looking = _look_whether_expired(tables, database.has_lagging_reads)
    with key_mutex_for(connection, tables.keys) as mutex:
        for _ in range(KEY_ROUNDS):
            if database.insert_if_absent(connection, tables.keys, {"key": mutex.acquire(key), "expires_at": ends}):
                return True
            expired = connection.execute(looking, {"taken": key}).scalar()
            if expired is None:
                continue  # it was swept between the two statements
            if not expired:
                return False
            if connection.execute(_take_again(tables).values(expires_at=ends), {"taken": key}).rowcount:
                return True
    raise LockTimeout("the key changed at every try; nothing was written, try again")


def kept(tables: Tables) -> sa.ColumnElement[bool]:
    """
    Whether `unique_for` still keeps a key.
    """
    return sa.and_(tables.keys.c.expires_at.is_not(None), tables.keys.c.expires_at > now()).label("kept")


def _read_key(connection: sa.Connection, tables: Tables, key: str, exclusive: bool) -> KeyOwner | None:
    database = database_of(connection.dialect)
    if database.has_lagging_reads or (exclusive and database.locks_rows):
        return _read_locked(connection, tables, key, exclusive)
    seen = connection.execute(_look(tables), {"taken": key}).one_or_none()
    if seen is None:
        return None
    if seen.overdue and not seen.kept:  # an open transaction may be replacing the job, with a new deadline
        return _read_locked(connection, tables, key, exclusive=True)
    owner = KeyOwner(key, seen.job_id, seen.waiting is not None, bool(seen.waiting), bool(seen.kept), seen.owner)
    if not owner.present or owner.mark != UNTIL_STARTED or not database.locks_rows:
        return owner
    # The job must not start before the caller commits: it would not see what the caller has written, and this push,
    # which should make it run again, would have been dropped as a duplicate.
    locked = connection.execute(_look_locked(tables, exclusive=False), {"taken": key}).one_or_none()
    return owner if locked is not None and (locked.job_id, locked.owner) == (seen.job_id, seen.owner) else None


def _read_locked(connection: sa.Connection, tables: Tables, key: str, exclusive: bool) -> KeyOwner | None:
    """
    Lock and read a unique key's row, and find out whether its job exists, even if the snapshot predates both.

    A job is written with its key. If the snapshot shows the key with this id and no job, the job is gone. If it does
    not show that key, the job came later and exists.
    """
    locked = connection.execute(_look_locked(tables, exclusive), {"taken": key}).one_or_none()
    if locked is None:
        return None
    if locked.job_id is None:  # a caller has committed in spite of an error between key and job
        return KeyOwner(key, kept=bool(locked.kept))
    seen = connection.execute(_look(tables), {"taken": key}).one_or_none()
    if seen is not None and seen.waiting is None and locked.job_id in _held_back_by(connection):
        seen = None  # a snapshot shows what its own transaction has written, so it shows this key without its job
    gone = locked.owner == ENDED or (seen is not None and seen.job_id == locked.job_id and seen.waiting is None)
    waiting = seen is None or seen.job_id != locked.job_id or bool(seen.waiting)
    seems_overdue = seen is not None and seen.job_id == locked.job_id and bool(seen.overdue)
    overdue = seems_overdue and not locked.kept and _is_still_overdue(connection, tables, key, locked.job_id)
    return KeyOwner(key, locked.job_id, not gone, waiting, bool(locked.kept), locked.owner, overdue)


def _is_still_overdue(connection: sa.Connection, tables: Tables, key: str, job_id: int) -> bool:
    """
    Whether a job that the caller's snapshot shows as overdue has not been claimed or replaced since. False if unknown.

    The lock on the key keeps replacements out. The job is not locked, which would take the UPDATE privilege. A claim
    that is still uncommitted does no harm, because a worker checks the deadline again before it starts a job.
    """
    if not misses_commits(connection):
        return True
    jobs = tables.jobs.c
    if database_of(connection.dialect).has_strict_snapshots(connection):
        # PostgreSQL writes a change's transaction id into the old row version. Its own writer may have left a lock.
        is_latest = sa.text("(xmax = '0' OR xmax = xmin)")
        return connection.scalar(sa.select(jobs.id).where(jobs.id == job_id, is_latest)) is not None
    # The second connection finds no row for a job that the caller has pushed itself.
    live = sa.select(jobs.id).where(jobs.id == job_id, jobs.unique_key == key, ~is_overdue(tables))
    return bool(read_fresh(connection, lambda other: other.scalar(live) is None))


def is_overdue(tables: Tables) -> sa.ColumnElement[bool]:
    """
    Whether a job has missed its deadline before it started. It then loses its unique key.
    """
    deadline = tables.jobs.c.deadline
    return sa.and_(deadline.is_not(None), deadline <= now(), is_unstarted(tables.jobs))


@built_once
def _look(tables: Tables) -> Query:
    keys = tables.keys.c
    jobs = tables.jobs.c
    is_owner = (jobs.id == keys.job_id) & (jobs.unique_key == keys.key)
    # NULL if the job is gone. Not a join, for which PostgreSQL reads all jobs if it last counted none.
    waiting = sa.select(is_unstarted(tables.jobs)).where(is_owner).scalar_subquery()
    overdue = sa.select(is_overdue(tables)).where(is_owner).scalar_subquery()
    return (
        sa.select(keys.job_id, keys.owner, waiting.label("waiting"), overdue.label("overdue"), kept(tables))
        .where(keys.key == sa.bindparam("taken"))
        # Prefer our own row to the former owner's, which an old snapshot still shows. See `_own_key`.
        .order_by(keys.job_id.desc())
        .limit(1)
    )


@built_once
def _taken(tables: Tables) -> Query:
    keys = tables.keys.c
    wanted = keys.key.in_(sa.bindparam("taken", expanding=True))
    for_ever = keys.job_id.is_(None) & keys.expires_at.is_(None)
    return sa.select(keys.key).where(wanted, for_ever | (keys.expires_at > now()) | ~is_unheld(tables))


@built_once
def keys_present(tables: Tables, database: Database) -> Query:
    return sa.select(tables.keys.c.key).where(database.among(tables.keys.c.key))


@built_once
def _ownerless(tables: Tables, database: Database) -> Query:
    """
    Those of some locked keys that are free. Only a locking read shows rows that are newer than the snapshot.
    """
    keys = tables.keys.c
    query = sa.select(keys.key).where(keys.job_id.is_(None), keys.expires_at.is_(None))
    return database.lock_by_key(query, tables.keys).with_for_update(read=True, of=tables.keys)


@built_once
def _look_locked(tables: Tables, exclusive: bool) -> Query:
    keys = tables.keys.c
    query = sa.select(keys.job_id, keys.owner, kept(tables)).where(keys.key == sa.bindparam("taken"))
    return query.with_for_update(read=not exclusive)


@built_once
def _take_over(tables: Tables) -> sa.Update:
    keys = tables.keys.c
    return (
        sa.update(tables.keys)
        .where(keys.key == sa.bindparam("taken"), sa.func.coalesce(keys.job_id, 0) == sa.bindparam("old"))
        .values(job_id=None, owner=None, expires_at=None)
    )


@built_once
def _own_key(tables: Tables, keeps: bool) -> Replanned:
    """
    The UPDATE that writes a job's id into a key that was taken for it.

    An old snapshot on PostgreSQL shows two rows with this key. Ours is the one without a job. To touch the other one,
    which was deleted since, would be a serialization error.
    """
    keys = tables.keys.c
    ours = sa.update(tables.keys).where(keys.key == sa.bindparam("taken"), keys.job_id.is_(None))
    return Replanned(ours.values(job_id=sa.bindparam("id"), **policy_columns(tables, keeps)).prefix_with)


@built_once
def _transferring(tables: Tables) -> sa.Update:
    keys = tables.keys.c
    theirs = sa.update(tables.keys).where(keys.key == sa.bindparam("taken"), keys.job_id == sa.bindparam("old"))
    return theirs.values(job_id=sa.bindparam("id"), owner=sa.bindparam("owner"))


@built_once
def _look_whether_expired(tables: Tables, locking: bool) -> Query:
    keys = tables.keys.c
    over = sa.case((sa.and_(keys.expires_at.is_not(None), keys.expires_at <= now()), 1), else_=0)
    query = sa.select(over).where(keys.key == sa.bindparam("taken"))
    # One row, though an old snapshot on PostgreSQL may show the former one beside our own.
    query = query.order_by(over).limit(1)
    return query.with_for_update(read=True) if locking else query


@built_once
def _take_again(tables: Tables) -> sa.Update:
    keys = tables.keys.c
    return sa.update(tables.keys).where(keys.key == sa.bindparam("taken"), keys.expires_at <= now())


def is_unheld(tables: Tables) -> sa.ColumnElement[bool]:
    jobs = tables.jobs.c
    keys = tables.keys.c
    return ~sa.exists().where(jobs.id == keys.job_id, jobs.unique_key == keys.key)
