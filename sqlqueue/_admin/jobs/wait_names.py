"""
A few words for what a job waits for, as lists show them. `why_waiting.py` has the whole answer.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._driver.states import SUSPENSIONS, Reservation, wait_reason
from sqlqueue._features.waiting.gates import name_of_gate

from .display import subject_of
from .records import JobRecord
from .step_queries import StepInfo, open_waits

__all__ = ["with_waits"]


def with_waits(
    connection: sa.Connection, tables: Tables, rows: Sequence[sa.RowMapping], jobs: Sequence[JobRecord]
) -> list[JobRecord]:
    """
    Fill in `waits` and `waits_for`. It takes one query for all suspended jobs, and none without any.
    """
    pairs = [(job, Reservation.of(row).holder) for job, row in zip(jobs, rows, strict=True)]
    suspended = [job.id for job, holder in pairs if job.state == "delayed" and holder in SUSPENSIONS]
    waits = open_waits(connection, tables, suspended)
    return [
        replace(job, waits=waits.get(job.id, ()), waits_for=_name(job, holder, waits.get(job.id, ())))
        for job, holder in pairs
    ]


def _name(job: JobRecord, holder: str | None, waits: Sequence[StepInfo]) -> str | None:
    if waits:
        more = f" and {len(waits) - 1:,} more" if len(waits) > 1 else ""
        return f"{subject_of(waits[-1])}{more}"
    if job.state == "blocked":
        return name_of_gate(holder)
    if job.state in ("delayed", "retrying") and (reason := wait_reason(holder)):
        return f"another try after a {reason}"
    return None
