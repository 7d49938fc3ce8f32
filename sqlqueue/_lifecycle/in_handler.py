"""
Completing jobs in the transaction of their handler. It runs on the application's connection, at any isolation level.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext
from typing import Any

import sqlalchemy as sa

from .._database import Database, database_of, in_groups, table_name
from .._database.cursors import count_changed, for_driver
from .._database.dialects.postgresql import BY_CTID
from .._database.schema import Query, Tables, built_once
from .._jobs.delivery import Delivery
from .._jobs.endings import Ending
from .._jobs.outcomes import DONE, Status
from .._jobs.registry import Registry
from .._runs.held_job import HeldJob
from .._unique.freeing import FreedKeys, free_key_waiting
from ..errors import ArgumentError, StaleDelivery
from .transition import Transition, needs_row

__all__ = ["OURS", "OURS_BY_CTID", "checked_ctid", "complete_in_handler", "lock_deliveries", "lock_delivery", "needs_lock"]

OURS = "id = :job AND reserved_token = :token AND reserved_until IS NOT NULL"
OURS_BY_CTID = f"{BY_CTID} AND 0 + {OURS}"  # the sum keeps the planner from the index


def needs_lock(connection: sa.Connection) -> bool:
    """
    Whether the row has to be locked before the handler starts. Otherwise a renewal meanwhile would make the DELETE fail, or, where rows
    cannot be locked, a transaction that reads first could not write later.
    """
    database = database_of(connection.dialect)
    return not database.locks_rows or database.has_strict_snapshots(connection)


def lock_delivery(connection: sa.Connection, tables: Tables, id: int, token: str, ctid: str | None = None) -> bool:
    """
    Lock the row until the transaction ends. Returns False if it is not this delivery's any more.

    Claims and renewals pass over a locked row, so no other worker can take the job, however long it takes. On SQLite a write that changes
    nothing locks the whole database.
    """
    if (database := database_of(connection.dialect)).locks_rows:
        locking = "SELECT {plan} id FROM {jobs} WHERE {ours} FOR UPDATE"
        with database.avoiding_scans(connection):
            ctids = (ctid, None) if ctid and database.remembers_reads(connection) else (None,)
            return any(_on_own_row(connection, tables, (id, token, ctid), locking).first() is not None for ctid in ctids)
    return _on_own_row(connection, tables, (id, token, None), "UPDATE {jobs} SET reserved_token = :token WHERE {ours}").rowcount == 1


def checked_ctid(connection: sa.Connection, tables: Tables, delivery: Delivery) -> str | None:
    """
    The ctid of a delivery's row, if this transaction should find it there and not by its id.

    At SERIALIZABLE, PostgreSQL takes a search in an index for a read of the whole page. Every push and checkpoint of another handler
    writes to that page, so they would all conflict.
    """
    if delivery.ctid is None or not database_of(connection.dialect).remembers_reads(connection):
        return None
    row = _on_own_row(connection, tables, (delivery.id, delivery.token, delivery.ctid), "SELECT {plan} id FROM {jobs} WHERE {ours}")
    return None if row.first() is None else delivery.ctid


def complete_in_handler(connection: sa.Connection, tables: Tables, registry: Registry, jobs: Sequence[HeldJob]) -> None:
    """
    Remove done jobs. Their worker hands on turns and slots after the commit: an old snapshot would not show who is next.

    Raises:
        StaleDelivery: a row is not its delivery's any more. Roll back.
    """
    database = database_of(connection.dialect)
    is_watched = database.remembers_reads(connection)
    with database.writing(connection), database.avoiding_scans(connection) if is_watched else nullcontext():
        first = jobs[0].delivery
        is_single = len(jobs) == 1
        ctid = checked_ctid(connection, tables, first) if is_watched and is_single else None
        if is_single and first.batch is None and not needs_row(registry, first):  # the usual job
            _delete_own_row(connection, tables, first, ctid)
        else:
            _InHandler(connection, tables, registry, ctid).remove([Ending.of(job.delivery, DONE, report=job.report) for job in jobs])


def lock_deliveries(connection: sa.Connection, tables: Tables, deliveries: Sequence[Delivery]) -> None:
    """
    Lock the rows of a chunk until the transaction ends.

    Raises:
        StaleDelivery: one is not its delivery's any more.
    """
    database = database_of(connection.dialect)
    for group in in_groups(sorted((job.id, job.token) for job in deliveries)):
        rows = connection.execute(_locking(tables, database, database.plan_comment()), {"ids": [id for id, _ in group]}).all()
        if stale := set(group) - set(map(tuple, rows)):
            raise StaleDelivery("complete", min(stale)[0])


class _InHandler(Transition):
    """
    The rows are not locked beforehand. Their DELETE is fenced instead, and a rollback undoes the rest.
    """

    def _free_keys(self, endings: Sequence[Ending]) -> FreedKeys:
        reading = "SELECT {plan} unique_key FROM {jobs} WHERE {ours}"
        leases = [(job.id, job.token, self.ctid) for job in _deliveries(endings)]
        keys = {lease[0]: _on_own_row(self.connection, self.tables, lease, reading).scalar() for lease in leases}
        for key, id in sorted((key, id) for id, key in keys.items() if key is not None):
            free_key_waiting(self.connection, self.tables, key, id)
        return FreedKeys()

    def _delete(self, endings: Sequence[Ending]) -> None:
        first, *others = _deliveries(endings)
        if others:
            lock_deliveries(self.connection, self.tables, [first, *others])
            super()._delete(endings)
        else:
            _delete_own_row(self.connection, self.tables, first, self.ctid)
        if any(ending.status is Status.FAILED for ending in endings):
            raise ArgumentError("the rest of the chain is damaged")


def _delete_own_row(connection: sa.Connection, tables: Tables, delivery: Delivery, ctid: str | None) -> None:
    fence = _about_own_row(connection, tables, (delivery.id, delivery.token, ctid), "DELETE {plan} FROM {jobs} WHERE {ours}")
    if count_changed(connection, *fence) != 1:
        raise StaleDelivery("complete", delivery.id)


def _deliveries(endings: Sequence[Ending]) -> list[Delivery]:
    return [ending.delivery for ending in endings if ending.delivery is not None]


@built_once
def _locking(tables: Tables, database: Database, plan_comment: str) -> Query:
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.reserved_token).where(jobs.reserved_until.is_not(None)).prefix_with(plan_comment)
    return database.lock_by_key(query, tables.jobs, wait=True)


def _on_own_row(connection: sa.Connection, tables: Tables, lease: tuple[int, str, str | None], statement: str) -> sa.CursorResult[Any]:
    return connection.exec_driver_sql(*_about_own_row(connection, tables, lease, statement))


def _about_own_row(connection: sa.Connection, tables: Tables, lease: tuple[int, str, str | None], statement: str) -> tuple[str, Any]:
    """
    A statement about the row of a delivery, and its parameters. As text for the driver, which takes SQLAlchemy a third of the time.

    Args:
        lease: id, token and ctid.
    """
    id, token, ctid = lease
    jobs = table_name(connection, tables.jobs)
    plan = database_of(connection.dialect).plan_comment()
    statement = statement.format(jobs=jobs, plan=plan, ours=OURS_BY_CTID if ctid else OURS)
    return for_driver(connection, tables, statement, {"job": id, "token": token, "ctid": ctid})
