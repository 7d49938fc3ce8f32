"""
The steps of a job, one row each. A job that has any is marked by a header, so no other job reads this table.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._arguments.serialization import to_json
from .._database import after, database_of, has_steps, in_groups, microseconds, now, table_name
from .._database.cursors import count_changed, fetch_all, for_driver
from .._database.schema import Query, Tables, built_once
from .._database.versions import has_v4
from .._driver.own_row import UPDATE_FOR_STEP
from .._jobs.delivery import Delivery
from .._jobs.own_headers import STEPS
from .._jobs.steps import Kind
from .signals import forget_waits, read_name, stored_name

__all__ = [
    "DONE",
    "FAILED",
    "TIMED_OUT",
    "WAITING",
    "Step",
    "delete_steps",
    "end_step",
    "find_namesakes",
    "insert_finished_step",
    "insert_step",
    "load_steps",
    "without_jobs",
]

WAITING = "waiting"
DONE = "done"
FAILED = "failed"
TIMED_OUT = "timed_out"

ONLY_HEADER = to_json(STEPS.entry(True))
FINISHING = f"""WITH job AS (
{UPDATE_FOR_STEP}
RETURNING id, statement_timestamp() AS at
) INSERT INTO {{steps}} (job_id, kind, name, state, result, started_at, ended_at)
SELECT id, '{Kind.STEP}', CAST(:name AS text), '{DONE}', CAST(:result AS text), \
at - CAST(:took AS bigint) * interval '1 microsecond', at
FROM job"""


class Step(NamedTuple):
    """
    A stored step or wait.
    """

    kind: Kind
    name: str
    state: str = WAITING
    result: str | None = None
    error: str | None = None
    timeout: float | None = None
    """Seconds until a wait ends at the latest, from the statement that has read or written it."""
    batch: int | None = None
    id: int = 0
    due_at: datetime | None = None
    """The exact end of a new wait that was given a date. It is stored in place of `timeout`."""


def load_steps(connection: sa.Connection, tables: Tables, job_id: int) -> list[Step]:
    """
    The steps of a job, without the children of its joins.
    """
    rows = connection.execute(_loading(tables), {"job": job_id})
    return [
        Step(kind, read_name(name), state, result, error, due_at and (due_at - at).total_seconds(), batch, id)
        for id, kind, name, state, result, error, due_at, batch, at in rows
    ]


def find_namesakes(connection: sa.Connection, tables: Tables, job_id: int) -> tuple[bool, bool]:
    """
    Whether a failed job has this id, and whether steps have it. Ids start over when the jobs table is truncated.
    """
    failed = table_name(connection, tables.failed)
    steps = table_name(connection, tables.steps)
    query = f"SELECT EXISTS (SELECT 1 FROM {failed} WHERE id = :id), EXISTS (SELECT 1 FROM {steps} WHERE job_id = :id)"
    ((is_failed, has_any),) = fetch_all(connection, *for_driver(connection, tables, query, {"id": job_id}))
    return bool(is_failed), bool(has_any)


def insert_step(connection: sa.Connection, tables: Tables, job_id: int, step: Step, took: float = 0.0) -> Step:
    """
    Store a step or a wait, and return it with its id.

    Args:
        took: how many seconds ago it started.
    """
    values: dict[str, Any] = {
        "job_id": job_id,
        "kind": step.kind.value,
        "name": stored_name(step.name),
        "state": step.state,
        "result": step.result,
        "error": step.error,
        "started": microseconds(-took),
        "timeout": microseconds(step.timeout or 0),
    }
    if step.batch is not None:
        values |= {"batch_id": step.batch, "member": 0}
    statement = _inserting(tables, step.state == WAITING, step.timeout is not None)
    if step.due_at is not None:
        statement = statement.values(due_at=step.due_at)
    key = connection.execute(statement, values).inserted_primary_key
    assert key is not None
    return step._replace(id=key[0])


def insert_finished_step(
    connection: sa.Connection, tables: Tables, delivery: Delivery, step: Step, took: float, *, attempt: int
) -> bool:
    """
    Store a step and update its job with one statement, where the database `writes_two_tables`.

    Returns False and writes nothing if the job is not this delivery's, or if its first step has to be noted among other
    headers.
    """
    jobs = table_name(connection, tables.jobs)
    steps = table_name(connection, tables.steps)
    statement = FINISHING.format(jobs=jobs, steps=steps, plan=database_of(connection.dialect).plan_comment())
    values = {
        "id": delivery.id,
        "token": delivery.token,
        "attempts": attempt,
        "has_steps": delivery.has_steps,
        "header": ONLY_HEADER,
        "name": stored_name(step.name),
        "result": step.result,
        "took": microseconds(took),
    }
    return count_changed(connection, *for_driver(connection, tables, statement, values)) == 1


def end_step(connection: sa.Connection, tables: Tables, step: Step) -> Step:
    """
    Store how a wait has ended.
    """
    values = {"row": step.id, "state": step.state, "result": step.result, "error": step.error}
    connection.execute(_ending(tables), values)
    return step


def without_jobs(connection: sa.Connection, tables: Tables, job_ids: Collection[int]) -> set[int]:
    """
    Those of up to 500 ids that no queued, failed or kept job with steps has.

    One statement sees a job that is moving between two tables.
    """
    return set(job_ids) - set(connection.scalars(_owners(tables), {"ids": sorted(job_ids)}))


def delete_steps(connection: sa.Connection, tables: Tables, job_ids: Sequence[int]) -> None:
    """
    Delete the steps of those of up to 500 jobs that are gone.
    """
    if not (job_ids and has_v4(connection, tables)):
        return
    # Read the steps first, so that steps which a later job with the same id writes meanwhile are not deleted.
    rows = connection.execute(_of_jobs(tables), {"ids": job_ids}).all()
    gone = without_jobs(connection, tables, job_ids) if rows else set()
    rows = [row for row in rows if row.job_id in gone]
    for ids in in_groups(sorted(row.id for row in rows)):
        connection.execute(database_of(connection.dialect).delete_by_key(tables.steps), {"ids": ids})
    waits = {(read_name(row.name), row.job_id) for row in rows if (row.kind, row.state) == (Kind.SIGNAL, WAITING)}
    forget_waits(connection, tables, waits)


@built_once
def _loading(tables: Tables) -> Query:
    steps = tables.steps.c
    columns = steps["id", "kind", "name", "state", "result", "error", "due_at", "batch_id"]
    return sa.select(*columns, now()).where(steps.job_id == sa.bindparam("job"), steps.kind != Kind.CHILD.value)


@built_once
def _of_jobs(tables: Tables) -> Query:
    steps = tables.steps.c
    columns = steps["id", "job_id", "kind", "state", "name"]
    return sa.select(*columns).where(steps.job_id.in_(sa.bindparam("ids", expanding=True)))


@built_once
def _owners(tables: Tables) -> sa.Executable:
    ids = sa.bindparam("ids", expanding=True, type_=sa.BigInteger())
    places = (tables.jobs, tables.failed, tables.finished)
    return sa.union_all(*(sa.select(table.c.id).where(table.c.id.in_(ids), has_steps(table)) for table in places))


@built_once
def _inserting(tables: Tables, is_waiting: bool, has_timeout: bool) -> sa.Insert:
    due_at = after(sa.bindparam("timeout")) if has_timeout else None
    ended_at = None if is_waiting else now()
    return sa.insert(tables.steps).values(started_at=after(sa.bindparam("started")), due_at=due_at, ended_at=ended_at)


@built_once
def _ending(tables: Tables) -> sa.Update:
    return sa.update(tables.steps).where(tables.steps.c.id == sa.bindparam("row")).values(ended_at=now(), member=None)
