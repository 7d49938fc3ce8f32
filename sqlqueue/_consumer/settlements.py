"""
Settling deliveries: each row is fenced by the token that only its claim knows.

Rows are locked first, in the order of their ids, except for those that are locked already. Then exactly these rows are changed. So a
group never waits for others, and two groups never wait for each other.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import Database, after, database_of, now, table_name, wake_sleepers
from .._database.expressions import microseconds
from .._database.schema import Tables, built_once
from .._jobs.delivery import Delivery
from .._jobs.failure import CLASS_LENGTH, Failure, Reason
from .._jobs.outcomes import Outcome, Status
from .._unique.freeing import free_keys
from .._unique.taking import ENDED
from .._waiting.turns import pass_turns
from .._workflows.batches import Change, append_changes, continue_chains, read_chains
from ..errors import ArgumentError
from .leases import lock_leases, look_at_leases

__all__ = [
    "GROUP",
    "LEAVING",
    "Failing",
    "Results",
    "Settlement",
    "complete_own",
    "delete_jobs",
    "lock_delivery",
    "move_to_failed",
    "needs_lock",
    "settle",
]

GROUP = 500
LEAVING = (Status.DONE, Status.DISCARDED, Status.FAILED, Status.SKIPPED)
CHANGES = {
    Status.DONE: Change(pending=-1),
    Status.DISCARDED: Change(pending=-1),
    Status.FAILED: Change(pending=-1, failed=1),
    Status.SKIPPED: Change(pending=-1, skipped=1),
}
"""What the end of a member changes in its batch."""


class Settlement(NamedTuple):
    """
    How one delivery ends.
    """

    delivery: Delivery
    outcome: Outcome


class Failing(NamedTuple):
    """
    A job that moves to the failed table.
    """

    id: int
    has_key: bool
    batch: int | None
    failure: Failure
    worker: str | None
    attempts: int | None = None
    """What to record instead of the row's own count."""


@dataclass(slots=True)
class Results:
    """
    The results of settling a group, by job id.
    """

    settled: set[int] = field(default_factory=set)
    stale: set[int] = field(default_factory=set)
    blocked: set[int] = field(default_factory=set)
    """Somebody else's open transaction holds the row or its key: try again."""
    gone: set[int] = field(default_factory=set)
    """Jobs that are not there any more. They may have been cancelled."""
    following: set[int] = field(default_factory=set)
    """Jobs whose turn has come. Call `unpark` for them after the commit."""
    has_returned: bool = False
    """Some jobs are back at their old positions in the queue."""


def settle(
    connection: sa.Connection,
    tables: Tables,
    group: Sequence[Settlement],
    worker: str,
    *,
    repeated: Set[int] = frozenset(),
    is_last_try: bool = False,
) -> Results:
    """
    Settle at most `GROUP` deliveries.

    Args:
        worker: who has run them, for the failed table.
        is_last_try: let jobs end although their unique keys are locked elsewhere. They would run again.
        repeated: the ids of jobs that an earlier try may have settled, although its answer was lost. If a row is as such a
            try would have left it, the job counts as settled.
    """
    results = Results()
    done: dict[str, list[int]] = {}  # by token, which all jobs of a claim share
    members: dict[int, int] = {}
    others: dict[int, Settlement] = {}
    for settlement in group:
        delivery, outcome = settlement
        if outcome.status is Status.DONE and not (delivery.unique or delivery.is_chained):
            done.setdefault(delivery.token, []).append(delivery.id)
            if delivery.batch is not None:
                members[delivery.id] = delivery.batch
        else:
            others[delivery.id] = settlement
    for token, ids in done.items():
        results.settled.update(database_of(connection.dialect).complete(connection, tables, token, sorted(ids)))
    if members:
        _count(connection, tables, [(batch, Status.DONE) for id, batch in members.items() if id in results.settled])
    if others:
        locked = lock_leases(connection, tables, others)
        ours = [others[row.id] for row in locked if row.held and row.reserved_token == others[row.id].delivery.token]
        leaving = [one.delivery.id for one in ours if one.outcome.status in LEAVING and one.delivery.unique]
        locked_keys = free_keys(connection, tables, leaving)
        results.blocked |= set() if is_last_try else locked_keys
        ours = [one for one in ours if one.delivery.id not in results.blocked]
        _write(connection, tables, ours, worker)
        results.settled.update(one.delivery.id for one in ours)
        if queues := {one.delivery.queue for one in ours if one.outcome.status is Status.RETURNED}:
            results.has_returned = True
            if database_of(connection.dialect).wakes_by_push(connection):  # idle workers poll rarely there
                connection.execute(sa.select(wake_sleepers(tables)), {"queues": sorted(queues)})
    if len(results.settled) < len(group):
        _sort_out_rest(connection, tables, group, results, repeated)
    ended = results.gone | {delivery.id for delivery, outcome in group if outcome.status in LEAVING and delivery.id in results.settled}
    if ordered := {one.id: one.ordered_by for one, _ in group if one.ordered_by is not None and one.id in ended}:
        results.following = pass_turns(connection, tables, ordered)
    return results


def _write(connection: sa.Connection, tables: Tables, ours: Sequence[Settlement], worker: str) -> None:
    """
    Change rows that this transaction has locked.
    """
    leaving: dict[int, tuple[int | None, Status]] = {}
    failed: list[dict[str, Any]] = []
    released: list[dict[str, Any]] = []
    returned: list[dict[str, Any]] = []
    going_on = [one.delivery.id for one in ours if one.delivery.is_chained and one.outcome.status in (Status.DONE, Status.DISCARDED)]
    chains = read_chains(connection, tables, going_on) if going_on else {}
    for delivery, given in ours:
        outcome = given
        if delivery.id in going_on and delivery.id not in chains:
            outcome = Outcome(Status.FAILED, failure=Failure(Reason.DAMAGED, None, "the job is done, but the rest of its chain is damaged"))
        if outcome.status in LEAVING:
            # The next link of a chain is still the same member of its batch.
            leaving[delivery.id] = None if delivery.id in chains else delivery.batch, outcome.status
            if outcome.status is Status.FAILED and outcome.failure is not None:
                failed.append(_failed_values(connection, Failing(delivery.id, delivery.unique, delivery.batch, outcome.failure, worker)))
        elif outcome.status is Status.RETURNED:
            returned.append({"row": delivery.id, "by": delivery.reclaimed_from, "proof": _proof(delivery)})
        else:
            error = None if outcome.failure is None else database_of(connection.dialect).storable(connection, outcome.failure.last_error)
            unused = 1 if error is None else 0  # without an error it was no attempt
            released.append({"row": delivery.id, "delay": microseconds(outcome.delay), "unused": unused, "error": error})
    if released:
        connection.execute(_releasing(tables), released)
    if returned:
        connection.execute(_returning(tables), returned)
    if failed:
        connection.execute(_copying_to_failed(tables), failed)
    continue_chains(connection, tables, chains.values())
    delete_jobs(connection, tables, leaving)


def delete_jobs(connection: sa.Connection, tables: Tables, jobs: Mapping[int, tuple[int | None, Status]]) -> None:
    """
    Delete jobs that this transaction has locked, and count them in their batches.

    Args:
        jobs: by their ids the batch that each counts for, if any, and how it has ended.
    """
    if jobs:
        connection.execute(_deleting(tables, database_of(connection.dialect)), {"ids": sorted(jobs)})
        _count(connection, tables, jobs.values())


def _count(connection: sa.Connection, tables: Tables, members: Iterable[tuple[int | None, Status]]) -> None:
    """
    Note in their batches how members have ended.
    """
    changes: dict[int, Change] = {}
    for (batch, status), number in Counter(members).items():
        if batch is not None:
            change, before = CHANGES[status], changes.get(batch, Change())
            changes[batch] = Change(*(old + number * more for old, more in zip(before, change, strict=True)))
    append_changes(connection, tables, changes)


def _sort_out_rest(connection: sa.Connection, tables: Tables, group: Sequence[Settlement], results: Results, repeated: Set[int]) -> None:
    """
    Find out why rows could not be locked as ours: they are locked, or stale, or an earlier try without an answer has settled them.
    """
    by_id = {one.delivery.id: one for one in group}
    rest = set(by_id) - results.settled - results.blocked
    if not rest:
        return
    rows = {row.id: row for row in look_at_leases(connection, tables, rest)}
    failed: dict[int, str | None] = {}
    if repeated:
        columns = tables.failed.c
        failed = {row.id: row.token for row in connection.execute(sa.select(columns.id, columns.token).where(columns.id.in_(rest)))}
    for id in rest:
        (delivery, outcome), row = by_id[id], rows.get(id)
        if row is None:
            results.gone.add(id)
        mine = row is not None and row.reserved_token == delivery.token
        if mine and row is not None and row.held:
            results.blocked.add(id)
            continue
        if outcome.status is Status.FAILED:
            applied = failed.get(id) == delivery.token
        elif outcome.status in LEAVING:
            applied = row is None and id not in failed
        else:
            applied = mine or (row is not None and row.reserved_token == _proof(delivery))
        (results.settled if id in repeated and applied else results.stale).add(id)


def _proof(delivery: Delivery) -> str:
    """
    The token of a job that was returned. It proves that this delivery was settled, and no delivery has it.
    """
    return f"{delivery.token}-returned"


@built_once
def _releasing(tables: Tables) -> sa.Update:
    """
    The token stays. If the answer is lost, it proves that this delivery has released the job.
    """
    jobs, unused = tables.jobs.c, sa.bindparam("unused", type_=sa.Integer())
    return (
        sa.update(tables.jobs)
        .where(jobs.id == sa.bindparam("row"))
        .values(
            reserved_until=None,
            reserved_by=None,
            available_at=after(sa.bindparam("delay")),
            attempts=sa.case((jobs.attempts >= unused, jobs.attempts - unused), else_=jobs.attempts),
            last_error=sa.func.coalesce(sa.bindparam("error", type_=sa.Text()), jobs.last_error),
            progress=None,
        )
    )


@built_once
def _returning(tables: Tables) -> sa.Update:
    """
    Put a job back where it was, as if it had not been claimed. One whose last worker died stays marked as such: it may be what killed it.
    """
    jobs, by = tables.jobs.c, sa.bindparam("by", type_=tables.jobs.c.reserved_by.type)
    return (
        sa.update(tables.jobs)
        .where(jobs.id == sa.bindparam("row"))
        .values(
            reserved_until=sa.case((by.is_(None), None), else_=now()),
            reserved_by=by,
            reserved_token=sa.bindparam("proof"),
            available_at=sa.case((jobs.due_at < now(), jobs.due_at), else_=now()),
            attempts=sa.case((jobs.attempts > 0, jobs.attempts - 1), else_=jobs.attempts),
        )
    )


@built_once
def _deleting(tables: Tables, database: Database) -> sa.Executable:
    return database.delete_by_key(tables.jobs)


# --- the failed table -----------------------------------------------------------------------------------------------------


def move_to_failed(connection: sa.Connection, tables: Tables, failing: Sequence[Failing]) -> set[int]:
    """
    Move rows that this transaction has locked. Returns their ids, except for those whose unique key is locked elsewhere.
    """
    blocked = free_keys(connection, tables, [one.id for one in failing if one.has_key])
    moving = [one for one in failing if one.id not in blocked]
    if moving:
        connection.execute(_copying_to_failed(tables), [_failed_values(connection, one) for one in moving])
        delete_jobs(connection, tables, {one.id: (one.batch, Status.FAILED) for one in moving})
    return {one.id for one in moving}


@built_once
def _copying_to_failed(tables: Tables) -> sa.Insert:
    """
    The server copies the row, so that a damaged payload arrives byte for byte.

    Ids start over when the table of jobs is truncated. An id that the failed table has already is replaced by the next free one.
    """
    jobs, failed = tables.jobs.c, tables.failed.c
    there = tables.failed.alias("there")
    is_taken = sa.exists().where(there.c.id == jobs.id)
    next_free = sa.select(sa.func.max(there.c.id) + 1).scalar_subquery()
    kept = [column.name for column in failed if column.name in jobs and column.name not in ("id", "attempts")]
    added: dict[str, sa.ColumnElement[Any]] = {
        "id": sa.case((is_taken, next_free), else_=jobs.id),
        "attempts": sa.func.coalesce(sa.bindparam("attempts", type_=sa.Integer()), jobs.attempts),
        "reason": sa.bindparam("reason", type_=sa.String()),
        "error_class": sa.bindparam("error_class", type_=sa.String()),
        "error_message": sa.bindparam("message", type_=sa.Text()),
        "traceback": sa.bindparam("trace", type_=sa.Text()),
        "token": jobs.reserved_token,
        "worker": sa.bindparam("worker", type_=sa.String()),
        "failed_at": now(),
    }
    source = sa.select(*(jobs[name] for name in kept), *(value.label(name) for name, value in added.items()))
    return sa.insert(tables.failed).from_select([*kept, *added], source.where(jobs.id == sa.bindparam("row")))


def _failed_values(connection: sa.Connection, failing: Failing) -> dict[str, Any]:
    def stored(text: str | None) -> str | None:
        return text and database_of(connection.dialect).storable(connection, text)

    failure = failing.failure
    return {
        "row": failing.id,
        "attempts": failing.attempts,
        "reason": failure.reason.value,
        "error_class": (stored(failure.error_class) or "")[:CLASS_LENGTH] or None,
        "message": stored(failure.message),
        "trace": stored(failure.traceback),
        "worker": failing.worker,
    }


# --- in the transaction of a handler --------------------------------------------------------------------------------------


def needs_lock(connection: sa.Connection) -> bool:
    """
    Whether the row has to be locked before the handler starts. Otherwise a renewal meanwhile would make the DELETE fail, or, where rows
    cannot be locked, a transaction that reads first could not write later.
    """
    database = database_of(connection.dialect)
    return not database.locks_rows or database.has_strict_snapshots(connection)


def lock_delivery(connection: sa.Connection, tables: Tables, id: int, token: str) -> bool:
    """
    Lock the row until the transaction ends. Returns False if it is not this delivery's any more.

    Claims and renewals pass over a locked row, so no other worker can take the job, however long it takes. On SQLite a write that changes
    nothing locks the whole database.
    """
    if database_of(connection.dialect).locks_rows:
        return _on_own_row(connection, tables, (id, token), "SELECT {plan} id FROM {jobs} WHERE {ours} FOR UPDATE").first() is not None
    return _on_own_row(connection, tables, (id, token), "UPDATE {jobs} SET reserved_token = :token WHERE {ours}").rowcount == 1


def complete_own(connection: sa.Connection, tables: Tables, delivery: Delivery) -> bool:
    """
    Delete the row, free the unique key that the job holds, and write the next link of its chain. Returns False if the row is not this
    delivery's: then roll back.

    To free the key waits for open transactions that have pushed a duplicate of it.
    """
    with database_of(connection.dialect).writing(connection):
        return _complete_own(connection, tables, delivery)


def _complete_own(connection: sa.Connection, tables: Tables, delivery: Delivery) -> bool:
    id, lease = delivery.id, (delivery.id, delivery.token)
    key = _on_own_row(connection, tables, lease, "SELECT {plan} unique_key FROM {jobs} WHERE {ours}").scalar() if delivery.unique else None
    chains = read_chains(connection, tables, [id]) if delivery.is_chained else {}
    if _on_own_row(connection, tables, lease, "DELETE {plan} FROM {jobs} WHERE {ours}").rowcount != 1:
        return False
    if delivery.is_chained and not chains:
        raise ArgumentError("the rest of the chain is damaged")
    continue_chains(connection, tables, chains.values())
    if delivery.batch is not None and not chains:
        _count(connection, tables, [(delivery.batch, Status.DONE)])
    if key is not None:
        keys = tables.keys.c
        kept = sa.and_(keys.expires_at.is_not(None), keys.expires_at > now())
        ours, plan = (keys.key == key, keys.job_id == id), database_of(connection.dialect).plan_comment()
        if not connection.execute(sa.delete(tables.keys).where(*ours, sa.not_(kept)).prefix_with(plan)).rowcount:
            connection.execute(sa.update(tables.keys).where(*ours).values(owner=ENDED).prefix_with(plan))
    return True


def _on_own_row(connection: sa.Connection, tables: Tables, lease: tuple[int, str], statement: str) -> sa.CursorResult[Any]:
    """
    Run a statement about the row of a delivery, in the handler's transaction. As text for the driver, which takes SQLAlchemy a third of
    the time.
    """
    sql, order = _for_driver(
        tables, connection.dialect, statement, table_name(connection, tables.jobs), database_of(connection.dialect).plan_comment()
    )
    values = {"id": lease[0], "token": lease[1]}
    return connection.exec_driver_sql(sql, values if order is None else tuple(values[name] for name in order))


@built_once
def _for_driver(tables: Tables, dialect: sa.Dialect, statement: str, jobs: str, plan: str) -> tuple[str, Sequence[str] | None]:
    """
    A statement with the parameters as this driver writes them, and their order if they have no names.
    """
    ours = "id = :id AND reserved_token = :token AND reserved_until IS NOT NULL"
    compiled: Any = sa.text(statement.format(jobs=jobs, ours=ours, plan=plan)).compile(dialect=dialect)
    return str(compiled), compiled.positiontup
