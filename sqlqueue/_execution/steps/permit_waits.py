"""
The wait of `JobContext.acquire`. A refused job is parked at the rate limit, like one that has not started.
"""

import time
from collections.abc import Callable

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._execution.spending import book_spent
from sqlqueue._features.steps.records import DONE, Step, end_step, insert_step
from sqlqueue._features.waiting.throttles.permits import Permit, take_permits
from sqlqueue._model.arguments.serialization import write_value
from sqlqueue._model.deliveries.outcomes import Suspension
from sqlqueue._model.deliveries.throttles import Throttle
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.steps import Kind

from .history import StepHistory
from .suspending import StillWaiting

__all__ = ["wait_for_permits"]

MIN_PAUSE = 0.1
"""Seconds until a job that cannot be parked asks again. The permits may be there, but for a job before it."""


def wait_for_permits(run: HandlerRun, history: StepHistory, step: Step, find_throttle: Callable[[], Throttle]) -> None:
    """
    Take the permits of an open wait, in the transaction that records its end.

    Raises:
        StillWaiting: the rate limit has refused them.
    """
    throttle = find_throttle()
    job = run.delivery
    host = run.host
    permits: list[Permit] = []

    def take(connection: sa.Connection, tables: Tables) -> Step:
        permits[:] = take_permits(
            connection, tables, [throttle], [job], worker=host.worker, watch=host.watch, declares=host.declares
        )
        if permits[0].refused_by is None:
            done = step._replace(state=DONE, result=None)
            return end_step(connection, tables, done) if step.id else insert_step(connection, tables, job.id, done)
        waiting = step._replace(result=write_value(throttle.key))
        return step if step.id else insert_step(connection, tables, job.id, waiting)

    book_spent(run)
    history.write(take)
    if permits[0].refused_by is not None:
        ends = job.clock() + max(permits[0].wait, MIN_PAUSE)
        raise StillWaiting(Suspension(Kind.PERMIT, ends, throttle=throttle))
    time.sleep(permits[0].wait)  # it may be reserved a moment ahead
