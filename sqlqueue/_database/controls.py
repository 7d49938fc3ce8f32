"""
Requests to all workers: pause a queue, restart, cancel a running job.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Sequence

import sqlalchemy as sa

from .._consumer.settlements import Failing, move_to_failed
from .._jobs.context import CANCELLED
from .._jobs.failure import Failure, Reason
from .._waiting.turns import FAR
from ..errors import LockTimeout
from . import after, database_of, now
from .schema import Tables

__all__ = [
    "CANCEL",
    "PAUSE",
    "RESTART",
    "cancel_job",
    "delete_old_controls",
    "list_controls",
    "make_due",
    "paused_queues",
    "remove_control",
    "set_control",
]

PAUSE, CANCEL, RESTART = "pause:", "cancel:", "restart"
CANCELS_KEPT = 600 * 1_000_000
"""Microseconds after which every worker has seen that a job was cancelled."""


def list_controls(connection: sa.Connection, tables: Tables) -> dict[str, str | None]:
    """
    All controls: their values by their names.
    """
    controls = tables.controls.c
    return {row.name: row.value for row in connection.execute(sa.select(controls.name, controls.value))}


def paused_queues(controls: Iterable[str]) -> frozenset[str]:
    """
    The queues that are paused according to the result of `list_controls`.
    """
    return frozenset(name.removeprefix(PAUSE) for name in controls if name.startswith(PAUSE))


def set_control(connection: sa.Connection, tables: Tables, name: str, value: str | None = None) -> None:
    """
    Write a control, with a new value if none is given.
    """
    controls, values = tables.controls, {"value": value or secrets.token_hex(8), "created_at": now()}
    if not database_of(connection.dialect).insert_if_absent(connection, controls, {"name": name, **values}):
        connection.execute(sa.update(controls).where(controls.c.name == name).values(values))


def remove_control(connection: sa.Connection, tables: Tables, name: str) -> bool:
    """
    Returns False if there is none with this name.
    """
    return connection.execute(sa.delete(tables.controls).where(tables.controls.c.name == name)).rowcount > 0


def delete_old_controls(connection: sa.Connection, tables: Tables) -> None:
    """
    Forget which jobs were cancelled while they ran.
    """
    controls = tables.controls.c
    is_old = controls.created_at < after(sa.literal(-CANCELS_KEPT, sa.BigInteger()))
    if old := connection.scalars(sa.select(controls.name).where(controls.name.like(f"{CANCEL}%"), is_old)).all():
        connection.execute(sa.delete(tables.controls).where(controls.name.in_(old)))


def cancel_job(connection: sa.Connection, tables: Tables, id: int) -> Sequence[sa.Row[tuple[int, int | None, str | None]]]:
    """
    Move a job that waits or runs to the failed table, and tell its worker. Returns its id, batch and `ordered_by`, or nothing if there is
    no such job.

    Raises:
        LockTimeout: a transaction holds its row or its unique key.
    """
    jobs = tables.jobs.c
    columns = (jobs.id, jobs.batch_id, jobs.ordered_by, jobs.unique_key, jobs.reserved_by, jobs.reserved_until, jobs.reserved_token)
    query = sa.select(*columns).where(jobs.id == id)
    row = connection.execute(database_of(connection.dialect).lock(query)).one_or_none()
    if row is None:
        if connection.execute(query).first() is None:
            return ()
        raise LockTimeout(f"job {id} cannot be cancelled: another transaction holds its row")
    failure = Failure(Reason.CANCELLED, None, CANCELLED)
    if not move_to_failed(connection, tables, [Failing(id, row.unique_key is not None, row.batch_id, failure, row.reserved_by)]):
        raise LockTimeout(f"job {id} cannot be cancelled: another transaction holds its unique key")
    if row.reserved_until is not None:
        set_control(connection, tables, f"{CANCEL}{id}", row.reserved_token)
    return (row,)


def make_due(connection: sa.Connection, tables: Tables, id: int) -> bool:
    """
    Let a waiting job be due now. Returns False if it does not wait for its time.
    """
    jobs = tables.jobs.c
    waits = (jobs.id == id, jobs.reserved_until.is_(None), jobs.available_at > now(), jobs.available_at < FAR)
    due_at = sa.case((jobs.due_at > now(), now()), else_=jobs.due_at)
    return connection.execute(sa.update(tables.jobs).where(*waits).values(available_at=now(), due_at=due_at)).rowcount > 0
