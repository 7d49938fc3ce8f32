"""
Chains and batches: writing them, going on with them, and counting.

Many workers end the jobs of a batch at the same time. So nobody counts at once: whoever changes a batch appends a row to
`sqlqueue_batch_changes`, in the transaction of the change. `fold` adds the rows up in a transaction of its own, which locks the batch. It
alone decides which callbacks are due, so each is pushed once.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import Database, after, database_of, now
from .._database.schema import Query, Tables, built_once
from .._jobs.job import BoundJob, Pushed
from .._jobs.workflows import CALLBACKS, NO_PLACE, Batch, Place, Workflow, pack, split, unpack
from .._lifecycle.rows import insert_job, insert_jobs, insert_keyed_job
from ..errors import ArgumentError

__all__ = [
    "Change",
    "Written",
    "append_changes",
    "cancel_batch",
    "continue_chains",
    "delete_old_batches",
    "fold",
    "forget_batch",
    "read_chains",
    "rejoin_batch",
    "stopped_batches",
    "unfolded_batches",
    "write_workflows",
]

GROUP = 500
KEPT_FOR = 30 * 86_400 * 1_000_000
"""Microseconds for which a finished batch is kept."""


class Change(NamedTuple):
    """
    What a transaction adds to the counts of a batch.
    """

    total: int = 0
    pending: int = 0
    failed: int = 0
    skipped: int = 0


@dataclass(slots=True)
class Written:
    """
    What was written of some workflows.
    """

    count: int = 0
    """How many of them exist now. A job is not written if another one holds its unique key."""
    pushed: Pushed | None = None
    """The result for the caller if there was only one: the id of its first job or of the batch."""
    created: list[tuple[BoundJob, int | None]] = field(default_factory=list)
    """The new jobs, with their ids if these are known."""


def write_workflows(connection: sa.Connection, tables: Tables, items: Iterable[Workflow], wakes: bool, batch: int | None = None) -> Written:
    """
    Write everything of these workflows that can start now.

    Args:
        batch: the batch that they are members of.
    """
    return _write(connection, tables, ((item, batch) for item in items), wakes)


def _write(connection: sa.Connection, tables: Tables, items: Iterable[tuple[Workflow, int | None]], wakes: bool) -> Written:
    """
    Write workflows, each with the batch that it is a member of.
    """
    written = Written()
    keyed: list[tuple[str, BoundJob, Place]] = []
    jobs: list[BoundJob] = []
    places: list[Place] = []
    alone: dict[int | None, Place] = {None: NO_PLACE}  # one place for all members of a batch that nothing follows
    for item, batch in items:
        part, chain = (item, None) if isinstance(item, BoundJob) else split(item)
        if isinstance(part, Batch):
            id, inner = _write_batch(connection, tables, part, Place(chain, batch), wakes)
            written.pushed = Pushed(id, created=True)
            written.created += inner.created
            written.count += 1
            continue
        if chain is None and batch not in alone:
            alone[batch] = Place(None, batch)
        place = alone[batch] if chain is None else Place(chain, batch)
        if part.options.unique:
            keyed.append((str(part.key), part, place))
        else:
            jobs.append(part)
            places.append(place)
    # In the order of their keys, so that two such transactions cannot lock each other out.
    for key, job, place in sorted(keyed, key=lambda one: one[0]):
        written.pushed = pushed = insert_keyed_job(connection, tables, job, wakes, key, place=place)
        if pushed.created:
            written.created.append((job, pushed.id))
            written.count += 1
    if len(jobs) == 1:
        id = insert_job(connection, tables, jobs[0], wakes, place=places[0])
        written.pushed = Pushed(id, created=True)
        written.created.append((jobs[0], id))
    else:
        insert_jobs(connection, tables, jobs, wakes, places)
        written.created += [(job, None) for job in jobs]
    written.count += len(jobs)
    return written


def _write_batch(connection: sa.Connection, tables: Tables, batch: Batch, place: Place, wakes: bool) -> tuple[int, Written]:
    """
    Write a batch and its members. Returns its id, and what was written of the members.
    """
    batches, count = tables.batches, len(batch.members)
    values: dict[str, Any] = {name: callback and pack(callback) for name in CALLBACKS for callback in [getattr(batch, name)]}
    values |= {"name": batch.name, "stop_on_failure": batch.stop_on_failure, "chain": place.chain, "batch_id": place.batch}
    values |= {"total": count, "pending": count, "failed": 0, "skipped": 0, "created_at": now()}
    if place.batch is not None and stopped_batches(connection, tables, [place.batch]):
        values["cancelled_at"] = now()
    result = connection.execute(sa.insert(batches).values(values))
    assert result.inserted_primary_key is not None
    id = int(result.inserted_primary_key[0])
    written = write_workflows(connection, tables, batch.members, wakes, id)
    if written.count < count:
        connection.execute(sa.update(batches).where(batches.c.id == id).values(total=written.count, pending=written.count))
    if not written.count or not all(isinstance(member, BoundJob) for member in batch.members):  # it may have ended already
        fold(connection, tables, id)
    return id, written


def continue_chains(connection: sa.Connection, tables: Tables, chains: Iterable[tuple[Workflow, int | None]]) -> None:
    """
    Write the next link of each of these chains, which are members of a batch or of none.
    """
    if chains := list(chains):
        _write(connection, tables, chains, database_of(connection.dialect).wakes_by_push(connection))


def read_chains(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> dict[int, tuple[Workflow, int | None]]:
    """
    The links that follow each of these jobs, and its batch. Without jobs whose links cannot be read.
    """
    found: dict[int, tuple[Workflow, int | None]] = {}
    for row in connection.execute(_chains(tables, database_of(connection.dialect)), {"ids": sorted(ids)}):
        with suppress(ArgumentError):
            found[row.id] = unpack(row.chain), row.batch_id
    return found


def append_changes(connection: sa.Connection, tables: Tables, changes: Mapping[int, Change]) -> None:
    """
    Note what a transaction changes in batches. Call `fold` for them after its commit.
    """
    # On SQLite a damaged job can have anything in `batch_id`.
    if rows := [{"batch_id": id, **change._asdict()} for id, change in changes.items() if isinstance(id, int)]:
        connection.execute(sa.insert(tables.batch_changes), rows)


def unfolded_batches(connection: sa.Connection, tables: Tables) -> Sequence[int]:
    """
    The batches with changes that nobody has added up yet, as their worker has died.
    """
    return connection.scalars(sa.select(tables.batch_changes.c.batch_id).distinct()).all()


def fold(connection: sa.Connection, tables: Tables, id: int) -> int | None:
    """
    Add up the changes of a batch, and push the callbacks that are due. Returns the batch that it is a member of, if that changes, too.
    """
    batches = tables.batches
    locking = database_of(connection.dialect).lock(sa.select(batches).where(batches.c.id == id), wait=True)
    batch = connection.execute(locking).one_or_none()
    change = _take_changes(connection, tables, id)
    if batch is None:
        return None  # it was forgotten
    pending, failed, skipped = batch.pending + change.pending, batch.failed + change.failed, batch.skipped + change.skipped
    values: dict[str, Any] = {"total": batch.total + change.total, "pending": pending, "failed": failed, "skipped": skipped}
    succeeds = not (pending or failed or skipped or batch.cancelled_at or batch.succeeded_at)
    finishes = pending == 0 and batch.finished_at is None
    if batch.stop_on_failure and change.failed:
        values["stopped_at"] = now() if change.failed > 0 else None  # somebody has retried what had failed
    due = [name for name, is_due in zip(CALLBACKS, (succeeds, failed > 0, finishes), strict=True) if is_due]
    values |= dict.fromkeys(due)  # so that they are never pushed again
    values |= {name: now() for name, is_due in (("succeeded_at", succeeds), ("finished_at", finishes)) if is_due}
    connection.execute(sa.update(batches).where(batches.c.id == id).values(values))
    following = [(unpack(text), None) for name in due if (text := getattr(batch, name)) is not None]
    if succeeds and batch.chain is not None:
        following.append((unpack(batch.chain), batch.batch_id))
    continue_chains(connection, tables, following)
    if batch.batch_id is None:
        return None
    if succeeds:  # then its chain goes on, which is still the same member
        goes_on, had_failed = batch.chain is not None, not finishes
        up = Change(pending=had_failed - (not goes_on), failed=-had_failed) if had_failed or not goes_on else None
    else:
        up = Change(pending=-1, failed=int(failed > 0), skipped=int(not failed)) if finishes else None
    if up is None:
        return None
    append_changes(connection, tables, {batch.batch_id: up})
    return int(batch.batch_id)


def rejoin_batch(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Let a failed job that is retried count as pending again. Returns False if its batch was cancelled or forgotten. Then the job runs
    without it, as it would be skipped otherwise.
    """
    batches = tables.batches.c
    query = sa.select(batches.id).where(batches.id == id, batches.cancelled_at.is_(None))
    if connection.execute(database_of(connection.dialect).lock(query, wait=True)).first() is None:
        return False
    append_changes(connection, tables, {id: Change(pending=1, failed=-1)})
    fold(connection, tables, id)  # now, as a batch that has stopped after a failure goes on
    return True


def _take_changes(connection: sa.Connection, tables: Tables, id: int) -> Change:
    """
    Delete the changes of a batch, and return their sum.
    """
    changes, total = tables.batch_changes, Change()
    query = sa.select(changes.c.id, *(changes.c[name] for name in Change._fields)).where(changes.c.batch_id == id).limit(GROUP)
    while rows := connection.execute(query).all():
        connection.execute(database_of(connection.dialect).delete_by_key(changes), {"ids": [row.id for row in rows]})
        total = Change(*map(sum, zip(total, *(row[1:] for row in rows), strict=True)))
    return total


def stopped_batches(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> set[int]:
    """
    Those of the batches whose members must not start any more: they or a batch around them were cancelled, or have stopped.
    """
    wanted, outer, stopped = set(ids), dict[int, int | None](), set[int]()
    level = wanted
    while level:
        rows = connection.execute(_stopped(tables, database_of(connection.dialect)), {"ids": sorted(level)}).all()
        stopped |= {row.id for row in rows if row.is_stopped}
        outer |= {row.id: row.batch_id for row in rows if not row.is_stopped}
        level = {row.batch_id for row in rows if row.batch_id is not None and not row.is_stopped} - outer.keys() - stopped

    def is_stopped(id: int | None) -> bool:
        return id in stopped or (id is not None and is_stopped(outer.get(id)))

    return {id for id in wanted if is_stopped(id)}


def cancel_batch(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Let no member of a batch start any more, nor of the batches in it. Returns False if it has finished or is cancelled already.
    """
    batches = tables.batches
    is_active = batches.c.finished_at.is_(None), batches.c.cancelled_at.is_(None)
    cancelled = connection.execute(sa.update(batches).where(batches.c.id == id, *is_active).values(cancelled_at=now())).rowcount == 1
    if cancelled:
        for inner in connection.scalars(sa.select(batches.c.id).where(batches.c.batch_id == id, *is_active)).all():
            cancel_batch(connection, tables, inner)
    return cancelled


def forget_batch(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Delete a batch that has finished. Returns False if there is none.
    """
    batches = tables.batches.c
    return connection.execute(sa.delete(tables.batches).where(batches.id == id, batches.finished_at.is_not(None))).rowcount == 1


def delete_old_batches(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete some of the batches that finished a month ago.
    """
    batches = tables.batches.c
    oldest = sa.select(batches.id, batches.finished_at).order_by(batches.id).limit(GROUP).subquery()
    old = connection.scalars(sa.select(oldest.c.id).where(oldest.c.finished_at < after(sa.literal(-KEPT_FOR, sa.BigInteger())))).all()
    if old:
        connection.execute(database_of(connection.dialect).delete_by_key(tables.batches), {"ids": old})


@built_once
def _chains(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    return sa.select(jobs.id, jobs.chain, jobs.batch_id).where(database.among(jobs.id), jobs.chain.is_not(None))


@built_once
def _stopped(tables: Tables, database: Database) -> Query:
    batches = tables.batches.c
    is_stopped = sa.or_(batches.cancelled_at.is_not(None), batches.stopped_at.is_not(None)).label("is_stopped")
    return sa.select(batches.id, batches.batch_id, is_stopped).where(database.among(batches.id))
