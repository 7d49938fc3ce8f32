"""
Reports on the steps of a job, and on the signals that no job has taken.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime

import sqlalchemy as sa

from .._database.schema import Tables
from .._database.versions import has_v4
from .._jobs.failure import one_line
from .._jobs.steps import Kind
from .._steps.mailboxes import kind_of_row
from .._steps.records import split_name
from .._steps.signals import SENT, is_in_force, read_name

__all__ = ["SignalInfo", "StepInfo", "list_steps", "untaken_signals"]


@dataclass(frozen=True, slots=True, kw_only=True)
class StepInfo:
    """
    A step of a job that has ended, or a wait.
    """

    name: str
    """For a signal, its key."""
    kind: str
    """`step`, `signal`, `receive`, `sleep`, `join`, or `backoff` for the retries of a step."""
    state: str
    """
    `done`, `waiting`, `timed_out`, or `failed` if the handler has caught its error or no retry is left. `untyped` if
    its result did not fit its annotation. `returned` if a retry from a step has given its value back to the job.
    """
    started_at: datetime
    ended_at: datetime | None
    due_at: datetime | None
    """When a wait ends at the latest. None if it has no timeout."""
    batch: int | None
    """The batch of a join's children."""
    error: str | None
    mailbox: str | None = None
    """The key of a receive."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SignalInfo:
    """
    A signal or a value in a mailbox that no job has taken.
    """

    key: str
    sent_at: datetime
    expires_at: datetime
    job: int | None
    """The job that was waiting for it, if any. The signal does not expire while that job is queued or failed."""
    kind: str = "signal"
    """`signal` or `mailbox`."""


def list_steps(connection: sa.Connection, tables: Tables, job_id: int) -> tuple[StepInfo, ...]:
    """
    List a job's steps, the oldest first.
    """
    steps = tables.steps.c
    columns = steps["name", "kind", "state", "error", "started_at", "ended_at", "due_at"]
    query = sa.select(*columns, steps.batch_id.label("batch"))
    query = query.where(steps.job_id == job_id, steps.kind != Kind.CHILD.value).order_by(steps.id)
    rows = connection.execute(query).mappings() if has_v4(connection, tables) else ()
    return tuple(map(_step_info, rows))


def _step_info(row: sa.RowMapping) -> StepInfo:
    name, mailbox = split_name(row["name"])
    return StepInfo(**{**row, "name": name, "mailbox": mailbox, "error": _error(row["kind"], row["error"])})


def untaken_signals(connection: sa.Connection, tables: Tables, limit: int) -> list[SignalInfo]:
    signals = tables.signals.c
    query = sa.select(signals.key, signals.name, signals.sent_at, signals.expires_at, signals.job_id)
    query = query.where(signals.state == SENT, is_in_force(tables))
    rows = connection.execute(query.order_by(signals.sent_at).limit(limit)) if has_v4(connection, tables) else ()
    return [
        SignalInfo(key=read_name(name), sent_at=sent_at, expires_at=expires_at, job=job, kind=kind_of_row(key))
        for key, name, sent_at, expires_at, job in rows
    ]


def _error(kind: str, text: str | None) -> str | None:
    try:
        stored = json.loads(text or "{}")
        if kind == Kind.JOIN:
            return "\n".join([*stored.values()][:10]) or None
        if "problem" in stored:
            return f"its result did not fit its annotation: {stored['problem']}"
        return f"{stored['classes'][0][1]}: {stored['message']}" if stored else None
    except (AttributeError, LookupError, TypeError, ValueError):  # a damaged row
        return one_line(str(text))
