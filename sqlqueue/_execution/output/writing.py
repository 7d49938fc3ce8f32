"""
Writes a run's output before anything says that its work is done: a step's record, a checkpoint or the job's outcome.
"""

import time
from collections.abc import Sequence

import sqlalchemy as sa

from sqlqueue._database import DATABASE_ERRORS, database_of
from sqlqueue._database.advice import advise_migration, unusable
from sqlqueue._database.schema import Tables
from sqlqueue._driver.own_row import lock_delivery
from sqlqueue._execution.run_writes import update_own_row, write_when_connected
from sqlqueue._execution.write_retries import Patience
from sqlqueue._features.output.rows import insert_groups
from sqlqueue._model.deliveries.outcomes import Outcome, Status
from sqlqueue._model.deliveries.own_headers import OUTPUT
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.logs import log
from sqlqueue._model.retry_or_fail import use_attempt
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.run_output import RunOutput
from sqlqueue._model.text.failure import Failure, Reason
from sqlqueue.errors import StaleDelivery, UnusableDatabase

from .job_logs import job_logs

__all__ = ["confirm_staged", "finish_output", "flush_output", "stage_output", "write_locked"]

RETRY_PAUSE = 0.2


def write_locked(connection: sa.Connection, tables: Tables, runs: Sequence[HandlerRun]) -> dict[HandlerRun, int]:
    """
    Write the unstored lines of runs whose jobs this transaction has locked. Returns the position that each has reached.
    """
    groups = {}
    first_writes = []
    for run in runs:
        if (output := run.output) is None:  # it has ended meanwhile
            continue
        # Only under the lock: a first write replaces all rows of the job, so it must not miss a line.
        stored, unstored = output.unstored(is_sensitive=run.is_sensitive or run.has_secret_children)
        if unstored:
            groups[run] = unstored
            if not stored:
                update_own_row(connection, tables, run, {}, OUTPUT.entry(True))
                first_writes.append(run.delivery.id)
    if groups:
        insert_groups(connection, tables, {run.delivery.id: groups[run] for run in groups}, first_writes)
    return {run: groups[run][-1].position for run in groups}


def stage_output(connection: sa.Connection, tables: Tables, run: HandlerRun) -> None:
    """
    Write a run's output in a transaction that may be the application's. Call `confirm_staged` after its commit.

    Raises:
        StaleDelivery: the job is not ours any more.
    """
    output = run.output
    if output is None or not output.has_lines or run.host.store is None:
        return
    with database_of(connection.dialect).writing(connection):
        if not lock_delivery(connection, tables, *run.held.lease, run.delivery.ctid):
            raise StaleDelivery("emit", run.delivery.id)
        try:
            output.staged = write_locked(connection, tables, [run]).get(run, 0)
        except sa.exc.DBAPIError as error:
            advise_migration(error)
            raise


def confirm_staged(run: HandlerRun) -> None:
    if run.output is not None:
        run.output.confirm(run.output.staged)


def flush_output(run: HandlerRun) -> None:
    """
    Write a run's output in a transaction of the queue's own. Nothing is written for a stale run.
    """

    def write(connection: sa.Connection, tables: Tables) -> int:
        is_ours = lock_delivery(connection, tables, *run.held.lease)
        return write_locked(connection, tables, [run]).get(run, 0) if is_ours else 0

    if (output := run.output) is not None and output.has_lines and run.host.store is not None:
        output.confirm(write_when_connected(run, write))


def finish_output(registry: Registry, run: HandlerRun, outcome: Outcome) -> Outcome:
    """
    Write the rest of an ended run's output. Returns its outcome, or a failure if it would be done without its values.
    """
    job_logs.discard(run)
    if (output := run.output) is None:
        return outcome
    try:
        if outcome.failure is not None and outcome.failure.error_class:
            output.note_error(None, outcome.failure.error_class.rpartition(".")[2])
        if not outcome.committed:
            _flush_patiently(run, output)
    except Exception as error:
        problem = f"the end of its output was not stored: {unusable(error)}"
        if outcome.status is Status.DONE and output.has_values:
            failure = Failure(Reason.EXCEPTION, UnusableDatabase.__name__, f"the handler has returned, but {problem}")
            return use_attempt(registry, run.delivery, failure, is_final=True)  # a retry would repeat its effects
        log.warning("job %d (%s): %s", *run.held.label, problem, job=run.delivery)
    finally:
        run.output = None
    return outcome


def _flush_patiently(run: HandlerRun, output: RunOutput) -> None:
    """
    Retry through an outage for as long as the worker does, unless only log records are left.
    """
    patience = Patience(run)
    while True:
        try:
            return flush_output(run)
        except DATABASE_ERRORS as error:
            if not output.has_values or patience.seconds_left(error) <= RETRY_PAUSE:
                raise
        time.sleep(RETRY_PAUSE)
