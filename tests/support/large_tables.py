"""
Fills the three tables of jobs with SQL, for tests and benchmarks of reports.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import tables_of


def fill(
    engine: sa.Engine, queue: Queue, kind: str, count: int, /, *, first: int = 0, payload: str = '{"number":#}', **given: Any
) -> range:
    """
    Add rows to "jobs", "failed" or "finished", each with its id for the # in its payload. Returns the ids, by default above all others.

    Push first: the sequence of ids does not know about these rows.
    """
    tables, moment = tables_of(queue), datetime.now(UTC) - timedelta(minutes=5)
    table: sa.Table = getattr(tables, kind)
    values = {"queue": "default", "name": "filler", "priority": 0, "attempts": int(kind != "jobs"), "max_attempts": 5, "state": "done"}
    values |= {"reason": "exception", "error_class": "OSError", "error_message": "no route", "expires_at": moment + timedelta(days=1)}
    values |= dict.fromkeys(("due_at", "created_at", "available_at", "failed_at", "started_at", "finished_at"), moment) | given
    values = {name: value for name, value in values.items() if name in table.c}
    with engine.begin() as connection:
        first = first or 1 + max(
            connection.scalar(sa.select(sa.func.max(one.c.id))) or 0 for one in (tables.jobs, tables.failed, tables.finished)
        )
        connection.execute(table.insert().values(id=first, payload=payload.replace("#", str(first)), **values))
        present = 1
        while (more := min(present, count - present)) > 0:
            id = table.c.id + present
            copies = sa.select(id, sa.func.replace(payload, "#", sa.cast(id, sa.String(20))), *(table.c[name] for name in values))
            connection.execute(
                table.insert().from_select(["id", "payload", *values], copies.where(table.c.id.between(first, first + more - 1)))
            )
            present += more
    return range(first, first + count)
