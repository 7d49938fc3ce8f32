"""
The controls: named values, such as the requests to all workers to pause a queue, to restart or to cancel a running job.

All names are here. `docs/contributing/stored-values.md` says what follows each prefix, and what the values are.
"""

import secrets
from collections.abc import Mapping
from datetime import datetime, timedelta

import sqlalchemy as sa

from . import after, database_of, delete_by_keys, microseconds, now, update_row
from .schema import Tables

__all__ = [
    "CANCEL",
    "COPIED_FROM",
    "DECLARED_SCHEDULES",
    "DRAINING",
    "HOLD",
    "LAST_BATCH_ID",
    "NOTES_KEPT",
    "ON_CANCEL",
    "PAUSE",
    "RESTART",
    "SCHEDULE_NOTES",
    "SCHEMA_VERSION",
    "TERMINATE",
    "TROUBLE",
    "controls_under",
    "delete_old_controls",
    "is_under",
    "list_controls",
    "paused_queues",
    "remove_control",
    "requests_to_workers",
    "set_control",
    "time_of_control",
]

PAUSE = "pause:"
CANCEL = "cancel:"
RESTART = "restart"
TROUBLE = "trouble:"
DRAINING = "draining:"
TERMINATE = "terminate:"
HOLD = "stopping:"
SCHEDULE_NOTES = "schedule:"
DECLARED_SCHEDULES = "declares:"
ON_CANCEL = "reacts:"
COPIED_FROM = "copied_from"
SCHEMA_VERSION = "schema_version"  # the migrations write it
LAST_BATCH_ID = "last_batch_id"
"""The control with the highest id of a deleted batch, where the database would use that id again."""
CANCELS_KEPT = 600 * 1_000_000
"""Microseconds after which every worker has seen that a job was cancelled."""
NOTES_KEPT = timedelta(days=30)
"""How long cancel notes last, and the declaration of an `on_cancel` that no worker renews."""


def list_controls(connection: sa.Connection, tables: Tables) -> dict[str, str | None]:
    """
    All controls: their values by their names.
    """
    controls = tables.controls.c
    return {row.name: row.value for row in connection.execute(sa.select(controls.name, controls.value))}


def controls_under(controls: Mapping[str, str | None], prefix: str) -> dict[str, str | None]:
    """
    The values of the controls with this prefix, by the rest of their names.
    """
    return {name.removeprefix(prefix): value for name, value in controls.items() if name.startswith(prefix)}


def is_under(tables: Tables, *prefixes: str) -> sa.ColumnElement[bool]:
    """
    The condition for the controls with one of these prefixes.
    """
    return sa.or_(*[tables.controls.c.name.like(f"{prefix}%") for prefix in prefixes])


def requests_to_workers(tables: Tables) -> sa.ColumnElement[bool]:
    """
    The condition for the controls that workers have to obey.
    """
    return sa.or_(tables.controls.c.name == RESTART, is_under(tables, PAUSE, CANCEL, TERMINATE))


def paused_queues(controls: Mapping[str, str | None]) -> frozenset[str]:
    """
    The queues that are paused according to the result of `list_controls`.
    """
    return frozenset(controls_under(controls, PAUSE))


def time_of_control(connection: sa.Connection, tables: Tables, name: str) -> datetime | None:
    """
    When a control was last written. None if there is none with this name.
    """
    controls = tables.controls.c
    written: datetime | None = connection.scalar(sa.select(controls.created_at).where(controls.name == name))
    return written


def set_control(connection: sa.Connection, tables: Tables, name: str, value: str | None = None) -> None:
    """
    Write a control, with a random value if none is given.
    """
    controls = tables.controls
    values = {"value": value or secrets.token_hex(8), "created_at": now()}
    if not database_of(connection.dialect).insert_if_absent(connection, controls, {"name": name, **values}):
        update_row(connection, controls, name, **values)


def remove_control(connection: sa.Connection, tables: Tables, name: str) -> bool:
    """
    Delete a control. Returns False if there is none with this name.
    """
    return connection.execute(sa.delete(tables.controls).where(tables.controls.c.name == name)).rowcount > 0


def delete_old_controls(connection: sa.Connection, tables: Tables) -> None:
    """
    Delete expired requests to cancel or terminate running jobs, and the reports and declarations of former workers.
    """
    controls = tables.controls.c
    is_over = is_under(tables, CANCEL, TROUBLE, DRAINING, TERMINATE) & (controls.created_at < after(-CANCELS_KEPT))
    is_over |= is_under(tables, ON_CANCEL) & (controls.created_at < after(-microseconds(NOTES_KEPT.total_seconds())))
    delete_by_keys(connection, tables.controls, connection.scalars(sa.select(controls.name).where(is_over)))
