"""
Stores finished steps and updates their jobs with one statement, on databases where one can write two tables.

Nothing is written for a stale delivery, or for the first step of a job that already has other headers.
"""

import json
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of, table_name
from sqlqueue._database.cursors import count_changed, fetch_all, for_driver
from sqlqueue._database.schema import Tables
from sqlqueue._driver.own_row import UPDATE_FOR_STEP, UPDATE_FOR_STEPS
from sqlqueue._model.arguments.serialization import to_json
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.deliveries.own_headers import STEPS
from sqlqueue._model.runs.steps import Kind

from .records import DONE, Step
from .signals import stored_name

__all__ = ["FinishedStep", "insert_finished_step", "insert_finished_steps"]

ONLY_HEADER = to_json(STEPS.entry(True))
INSERT = "INSERT INTO {steps} (job_id, kind, name, state, result, member, started_at, ended_at)"
ONE = f"""WITH job AS (
{UPDATE_FOR_STEP}
RETURNING id, statement_timestamp() AS at
) {INSERT}
SELECT id, '{Kind.STEP}', CAST(:name AS text), '{DONE}', CAST(:result AS text), \
CAST(:member AS integer), CAST(:started AS timestamptz), at
FROM job"""
SEVERAL = f"""WITH ended AS (
SELECT * FROM json_to_recordset(CAST(:ended AS json)) AS given (number integer, job_id bigint, token text, \
attempt integer, has_steps boolean, name text, result text, member integer, started timestamptz)
), {UPDATE_FOR_STEPS}, inserted AS (
{INSERT}
SELECT job_id, '{Kind.STEP}', name, '{DONE}', result, member, started, statement_timestamp() FROM updated
) SELECT number FROM updated"""


class FinishedStep(NamedTuple):
    delivery: Delivery
    step: Step
    attempt: int
    """The job's count of attempts from now on."""


def insert_finished_step(connection: sa.Connection, tables: Tables, finished: FinishedStep) -> bool:
    """
    Store one step. Returns False if nothing was written.
    """
    delivery, step, attempt = finished
    values = {
        "id": delivery.id,
        "token": delivery.token,
        "attempts": attempt,
        "has_steps": delivery.has_steps,
        "header": ONLY_HEADER,
        "name": stored_name(step.name),
        "result": step.stored_result,
        "member": step.member,
        "started": step.started_at,
    }
    statement = _statement(connection, tables, ONE)
    return count_changed(connection, *for_driver(connection, tables, statement, values)) == 1


def insert_finished_steps(connection: sa.Connection, tables: Tables, group: Sequence[FinishedStep]) -> set[int]:
    """
    Store the steps of several jobs, and skip jobs that are locked. Returns the positions of those that were stored.
    """
    ended = [
        {
            "number": number,
            "job_id": delivery.id,
            "token": delivery.token,
            "attempt": attempt,
            "has_steps": delivery.has_steps,
            "name": stored_name(step.name),
            "result": step.stored_result,
            "member": step.member,
            "started": step.started_at.isoformat(),
        }
        for number, (delivery, step, attempt) in enumerate(group)
    ]
    values = {"ended": json.dumps(ended), "header": ONLY_HEADER}
    statement = _statement(connection, tables, SEVERAL)
    return {number for (number,) in fetch_all(connection, *for_driver(connection, tables, statement, values))}


def _statement(connection: sa.Connection, tables: Tables, template: str) -> str:
    jobs = table_name(connection, tables.jobs)
    steps = table_name(connection, tables.steps)
    return _formatted(template, jobs, steps, database_of(connection.dialect).plan_comment())


@lru_cache(maxsize=16)
def _formatted(template: str, jobs: str, steps: str, plan: str) -> str:
    return template.format(jobs=jobs, steps=steps, plan=plan)
