"""
How many jobs run at once: the places of a limit, and the line of jobs that wait for one.

All of it is in the table of keys. Of a limit named `base`, the row `base/0` is its first place, and holds the job that has it. The place
counts as long as that job keeps its lease. `base/wait/<id>` is a job that waits, and `base/line` says when the last of them asks again.
"""

from __future__ import annotations

import random
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import sqlalchemy as sa

from .._database import after, database_of, now
from .._database.expressions import microseconds
from .._database.schema import Query, Tables, built_once
from ..middleware._rates import lock_key

__all__ = ["SUFFIX", "Blocked", "Holder", "free_place", "park", "take_place"]

SUFFIX = 26  # the most characters that follow the name of a limit
LOOKED_AT = 20  # waiting jobs that are tried when a place is free
CLOSEST, FARTHEST = timedelta(milliseconds=5), timedelta(seconds=1)  # between two jobs that ask again
WAIT_EXPIRES = timedelta(hours=1)  # after a waiting job should have asked again


@dataclass(frozen=True, slots=True)
class Holder:
    """
    The job that takes a place, and for how long at most.
    """

    id: int
    token: str
    seconds: float


@dataclass(frozen=True, slots=True)
class Blocked:
    """
    There is no place for a job.
    """

    wait: float
    """Seconds until it should ask again, if no other job makes it due before."""


def take_place(connection: sa.Connection, tables: Tables, base: str, limit: int, holder: Holder, *, parks: bool = True) -> str | Blocked:
    """
    Take a place of a limit. Returns its key.

    The first look takes no locks, so a job that finds no place keeps no other waiting.

    Args:
        parks: if there is no place, let the job wait in line for one.
    """
    keys = [f"{base}/{number}" for number in range(limit)]
    waiting = _waiting_key(base, holder.id)
    rows = {row.key: row for row in connection.execute(_places(tables), {"keys": [*keys, waiting]})}
    is_waiting = rows.pop(waiting, None) is not None
    taken = [row for row in rows.values() if row.is_alive]
    for row in taken:
        if (row.job_id, row.owner) == (holder.id, holder.token):
            return str(row.key)  # asked for again, after an answer that was lost
    free = list(set(keys) - {row.key for row in taken})
    if free and not _has_lease(connection, tables, holder):
        return Blocked(0.0)  # its place would not count
    random.shuffle(free)  # or all jobs would try the same one first
    for key in free:
        if _take(connection, tables, key, rows.get(key), holder):
            if is_waiting:
                _delete(connection, tables, waiting)
            return key
    if not parks:
        return Blocked(0.0)
    held_for = [row.moment - row.expires_at + timedelta(seconds=holder.seconds) for row in taken]
    average = sum(held_for, timedelta()) / max(len(held_for), 1)
    return Blocked(park(connection, tables, base, limit=limit, id=holder.id, held_for=average))


def park(connection: sa.Connection, tables: Tables, base: str, *, limit: int, id: int, held_for: timedelta) -> float:
    """
    Let a job wait in line for a place. Returns after how many seconds it should ask again, if no other job makes it due before.

    The waiting jobs ask again one after another, about twice as often as a place is expected to become free. So a thousand jobs that wait
    for something long cost no more than one.

    Args:
        held_for: how long the present holders have had their places. They are likely to need as long again.
    """
    line, waiting = f"{base}/line", _waiting_key(base, id)
    row = lock_key(connection, tables, line)
    turn = max(row.expires_at, row.moment) + min(max(held_for, CLOSEST * limit), FARTHEST) / limit
    _set_expiry(connection, tables, line, turn)
    if not _set_expiry(connection, tables, waiting, turn + WAIT_EXPIRES):
        values = {"key": waiting, "job_id": id, "expires_at": turn + WAIT_EXPIRES}
        database_of(connection.dialect).insert_if_absent(connection, tables.keys, values)
    return float((turn - row.moment).total_seconds())


def free_place(connection: sa.Connection, tables: Tables, base: str, key: str, holder: Holder) -> None:
    """
    Give up a place if the holder still has it, and make the first job in line due.
    """
    keys = tables.keys.c
    ours = (keys.key == key, keys.job_id == holder.id, keys.owner == holder.token)
    if connection.execute(sa.delete(tables.keys).where(*ours)).rowcount != 1:
        return
    line = {"prefix": f"{base}/wait/", "first": _waiting_key(base, 0), "last": f"{base}/wait/{'9' * 20}"}
    for waiting in connection.execute(_first_in_line(tables), line).all():
        if connection.execute(_lock_waiting(tables), {"waiting": waiting.job_id}).first():
            jobs = tables.jobs
            _delete(connection, tables, waiting.key)
            connection.execute(sa.update(jobs).where(jobs.c.id == waiting.job_id).values(available_at=now()))
            # The line may be long because places were held for long. Now they become free, so the next job in it need not ask so late.
            shorten = sa.update(tables.keys).where(keys.key == f"{base}/line", keys.expires_at > now())
            connection.execute(shorten.values(expires_at=now()))
            return
        if not waiting.exists:
            _delete(connection, tables, waiting.key)
        # Else it asks for a place at this moment, or was refused one and is not released yet.


def _waiting_key(base: str, id: int) -> str:
    return f"{base}/wait/{id:020d}"


def _has_lease(connection: sa.Connection, tables: Tables, holder: Holder) -> bool:
    jobs = tables.jobs.c
    ours = (jobs.id == holder.id, jobs.reserved_token == holder.token, jobs.reserved_until.is_not(None), jobs.available_at > now())
    return connection.execute(sa.select(jobs.id).where(*ours)).first() is not None


def _take(connection: sa.Connection, tables: Tables, key: str, row: sa.Row[Any] | None, holder: Holder) -> bool:
    """
    Take a place that is free. Returns False if another job was faster.

    Args:
        row: the place as an earlier holder has left it.
    """
    keys = tables.keys.c
    values = {"job_id": holder.id, "owner": holder.token, "expires_at": after(microseconds(holder.seconds))}
    if row is None:
        return database_of(connection.dialect).insert_if_absent(connection, tables.keys, {"key": key, **values})
    if row.may_be_alive and not connection.execute(_lock_ended(tables), {"held": row.job_id}).first():
        return False  # a renewal is about to commit, or a transactional handler has locked the row: its holder is alive
    same = (keys.key == key, keys.job_id == row.job_id, keys.owner == row.owner)
    return connection.execute(sa.update(tables.keys).where(*same).values(values)).rowcount == 1


def _delete(connection: sa.Connection, tables: Tables, key: str) -> None:
    connection.execute(sa.delete(tables.keys).where(tables.keys.c.key == key))


def _set_expiry(connection: sa.Connection, tables: Tables, key: str, until: Any) -> bool:
    return connection.execute(sa.update(tables.keys).where(tables.keys.c.key == key).values(expires_at=until)).rowcount == 1


@built_once
def _places(tables: Tables) -> Query:
    """
    Rows by their `keys`. A place `is_alive` while its holder has the lease and its time is not over.
    """
    jobs, keys = tables.jobs.c, tables.keys.c
    is_leased = sa.and_(jobs.id == keys.job_id, jobs.reserved_token == keys.owner, jobs.reserved_until.is_not(None))
    has_expired = keys.expires_at <= now()
    return (
        sa.select(
            keys.key,
            keys.job_id,
            keys.owner,
            keys.expires_at,
            sa.and_(sa.func.coalesce(jobs.available_at > now(), sa.false()), sa.not_(has_expired)).label("is_alive"),
            sa.and_(jobs.id.is_not(None), sa.not_(has_expired)).label("may_be_alive"),
            now().label("moment"),
        )
        .select_from(sa.outerjoin(tables.keys, tables.jobs, is_leased))
        .where(keys.key.in_(sa.bindparam("keys", expanding=True)))
    )


@built_once
def _lock_ended(tables: Tables) -> Query:
    """
    The row of a job, if its lease has ended and no transaction is changing that.
    """
    jobs = tables.jobs.c
    query = sa.select(jobs.id).where(jobs.id == sa.bindparam("held"), jobs.available_at <= now())
    return query.with_for_update(skip_locked=True)


@built_once
def _first_in_line(tables: Tables) -> Query:
    """
    The first jobs that wait, by the `prefix` of their keys.
    """
    jobs, keys = tables.jobs.c, tables.keys.c
    prefix: sa.BindParameter[str] = sa.bindparam("prefix", type_=sa.String())
    between = keys.key.between(sa.bindparam("first"), sa.bindparam("last"))  # in the index. Some locales see other keys between them
    exists = sa.exists().where(jobs.id == keys.job_id).label("exists")
    found = sa.select(keys.key, keys.job_id, exists).where(between, sa.func.substr(keys.key, 1, sa.func.length(prefix)) == prefix)
    return found.order_by(keys.key).limit(LOOKED_AT)


@built_once
def _lock_waiting(tables: Tables) -> Query:
    """
    The row of a job that waits to be due, unless a worker has claimed it or is claiming it.
    """
    jobs = tables.jobs.c
    query = sa.select(jobs.id).where(jobs.id == sa.bindparam("waiting"), jobs.reserved_until.is_(None), jobs.available_at > now())
    return query.with_for_update(skip_locked=True)
