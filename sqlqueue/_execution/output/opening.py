"""
Gives a run its output: at its start if the job has some, and otherwise at its first value.
"""

import threading
from contextlib import suppress
from functools import partial

import sqlalchemy as sa

from sqlqueue._database import DATABASE_ERRORS, is_temporary
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._database.versions import OUTPUT_VERSION
from sqlqueue._features.output.rows import read_all
from sqlqueue._features.steps.records import RETURNED, WAITING, load_steps
from sqlqueue._model.deliveries.outcomes import NotStarted
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.runs.run_output import RunOutput
from sqlqueue._model.runs.steps import Kind

from .writer import writer_of

__all__ = ["open_output", "resume_output"]

_lock = threading.Lock()


def open_output(run: HandlerRun, database: QueueDatabase) -> RunOutput:
    """
    Return a run's output, and create it if necessary.

    Raises:
        OutdatedTables: the tables are known to have no place for it.
    """
    if run.host.worker is not None and (database.version or OUTPUT_VERSION) < OUTPUT_VERSION:
        with suppress(*DATABASE_ERRORS):  # then the first write tells
            database.require_output()  # asks again, as they may have been migrated since the worker's start
    with _lock:
        run.output = run.output or _new_output(run)
        return run.output


def resume_output(run: HandlerRun) -> None:
    """
    Read the output of the job's earlier runs. Its cursor has to be loaded.

    Raises:
        NotStarted: the database is unreachable.
    """
    assert run.host.store is not None

    def read(connection: sa.Connection, tables: Tables) -> None:
        steps = load_steps(connection, tables, run.delivery.id)[0] if run.delivery.has_steps else []
        waiting = {step.name for step in steps if step.state == WAITING or step.kind == Kind.BACKOFF}
        ended = [step.name for step in steps if step.state not in (WAITING, RETURNED) and step.kind != Kind.BACKOFF]
        groups = read_all(connection, tables, run.delivery.id)
        run.output = _new_output(run)
        run.output.resume(groups, ended, waiting, run.cursor)

    try:
        run.host.store.read(read, autocommit=True)
    except Exception as error:
        if is_temporary(error):
            raise NotStarted.from_error(error) from error
        raise


def _new_output(run: HandlerRun) -> RunOutput:
    if (copies := run.host.output_copies) is not None:  # a test's connection is not for other threads
        return RunOutput(copies.setdefault(run.held, []).append)
    return RunOutput(partial(writer_of(run.host).wake, run))
