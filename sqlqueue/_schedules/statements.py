"""
The table of schedules: when each is due next, whether it is paused, and what it has pushed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from .._database import after, database_of, now
from .._database.schema import Tables
from .rules import Schedule

__all__ = ["LIVE", "ScheduleInfo", "declare", "delete_old_schedules", "list_schedules", "lock_schedule", "move_on", "set_paused", "touch"]

LIVE = timedelta(minutes=2)
"""A schedule that no worker has confirmed for this time is in nobody's code."""
KEPT_FOR = 30 * 86_400 * 1_000_000
"""Microseconds for which such a schedule is kept, with its pause."""


@dataclass(frozen=True, slots=True)
class ScheduleInfo:
    """
    A schedule as the database has it.
    """

    name: str
    rule: str
    """When it is due: a cron expression with its time zone, or an interval."""
    next_at: datetime
    last_at: datetime | None
    """When it has pushed its job the last time."""
    last_job_id: int | None
    paused: bool
    seen_at: datetime
    """When a worker whose code has it has said so the last time."""
    active: bool
    """Whether the code of a running worker has it."""


def list_schedules(connection: sa.Connection, tables: Tables) -> tuple[datetime, list[ScheduleInfo]]:
    """
    The present moment, and all schedules by name.
    """
    schedules = tables.schedules
    moment: datetime = connection.execute(sa.select(now())).scalar_one()
    rows = connection.execute(sa.select(schedules).order_by(schedules.c.name))
    return moment, [ScheduleInfo(**row, active=moment - row["seen_at"] < LIVE) for row in rows.mappings()]


def declare(connection: sa.Connection, tables: Tables, schedule: Schedule, moment: datetime) -> None:
    """
    Write down a schedule that is new, or whose rule has changed.
    """
    changed: dict[str, Any] = {"rule": schedule.rule, "next_at": schedule.next_after(moment), "seen_at": moment}
    values = {"name": schedule.name, **changed, "paused": False}
    if not database_of(connection.dialect).insert_if_absent(connection, tables.schedules, values):
        schedules = tables.schedules
        # What was due by the old rule is still to be pushed.
        changed["next_at"] = sa.case((schedules.c.next_at <= moment, schedules.c.next_at), else_=changed["next_at"])
        connection.execute(sa.update(schedules).where(schedules.c.name == schedule.name, schedules.c.rule != schedule.rule).values(changed))


def touch(connection: sa.Connection, tables: Tables, names: Sequence[str], moment: datetime) -> None:
    """
    Say that these schedules are in the code of a running worker.
    """
    schedules = tables.schedules
    connection.execute(sa.update(schedules).where(schedules.c.name.in_(names)).values(seen_at=moment))


def lock_schedule(connection: sa.Connection, tables: Tables, name: str) -> ScheduleInfo | None:
    """
    Lock a schedule until the transaction ends. None if it is gone, or if another worker has locked it.
    """
    schedules = tables.schedules
    query = database_of(connection.dialect).lock(sa.select(schedules).where(schedules.c.name == name))
    row = connection.execute(query).mappings().one_or_none()
    return None if row is None else ScheduleInfo(**row, active=True)


def move_on(connection: sa.Connection, tables: Tables, name: str, next_at: datetime, pushed: tuple[datetime, int] | None) -> None:
    """
    Write when a locked schedule is due next.

    Args:
        pushed: when it has pushed a job, and its id. None if it has not.
    """
    values = {"next_at": next_at} | ({} if pushed is None else {"last_at": pushed[0], "last_job_id": pushed[1]})
    connection.execute(sa.update(tables.schedules).where(tables.schedules.c.name == name).values(values))


def set_paused(connection: sa.Connection, tables: Tables, name: str, *, paused: bool) -> bool:
    """
    Returns False if there is no such schedule.
    """
    schedules = tables.schedules.c
    connection.execute(sa.update(tables.schedules).where(schedules.name == name).values(paused=paused))
    return connection.execute(sa.select(schedules.name).where(schedules.name == name)).first() is not None


def delete_old_schedules(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete schedules that have been in nobody's code for a month.
    """
    schedules = tables.schedules.c
    is_old = schedules.seen_at < after(sa.literal(-KEPT_FOR, sa.BigInteger()))
    if old := connection.scalars(sa.select(schedules.name).where(is_old)).all():
        connection.execute(sa.delete(tables.schedules).where(schedules.name.in_(old), is_old))
