"""
The stored steps of one run.

The handler starts from its top, and each step or wait first looks here whether it has ended before.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import Any, NoReturn, TypeVar

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from .._arguments.serialization import read_value
from .._database import database_of, is_temporary
from .._database.schema import Tables
from .._database.versions import require_v4
from .._driver.own_row import lock_delivery
from .._jobs.outcomes import Fail, NotStarted, Release
from .._jobs.own_headers import STEPS
from .._jobs.signature import Signature
from .._jobs.steps import Kind
from .._runs.handler_run import HandlerRun
from .._steps.records import Step, delete_steps, find_namesakes, insert_finished_step, insert_step, load_steps
from .._steps.signals import KeyIsLocked
from ..errors import JobTimeout, SqlQueueError, StaleDelivery, StepError
from .run_writes import Halted, halt, halt_as_stale, halt_if_stopping, update_own_row, write_when_connected

__all__ = ["Operation", "StepFailed", "StepHistory"]

T = TypeVar("T")
Operation = Callable[[sa.Connection, Tables], T]

MAX_STEPS = 10_000  # each run reads them all


class StepFailed(Fail):
    """
    Fails a job that cannot go on with its steps. The message quotes no value.
    """


class StepHistory:
    """
    Reads and writes the steps of a run.

    An error of its own statements halts the run: a handler that caught it would mistake it for the error of a step, and
    might compensate for one that has committed.
    """

    def __init__(self, run: HandlerRun) -> None:
        self.caught: Operation[object] | None = None
        """
        Stores the last error that the handler was given.

        It runs only if the handler goes on, so any other error is retried.
        """
        self.unstored: Exception | None = None
        """
        Ends a handler that goes on after an error that is never stored.

        It might compensate for a step that succeeds later.
        """
        self.read_at = 0.0
        """When the steps were read, by the clock of the delivery."""
        self._run = run
        self._stored: dict[tuple[Kind, str], Step] | None = None
        self._names: set[str] = set()
        self._busy = threading.Lock()
        self._has_combined_write = False
        """One statement can store a step and update the job."""

    def running(self, name: str) -> AbstractContextManager[object]:
        """
        The block of one step or wait.

        Raises:
            StepError: the run has used this name before, or is inside another step.
        """
        if self._run.halted_by is not None:
            raise Halted
        if self._run.timed_out:
            halt(self._run, JobTimeout("the handler began another step after its timeout"))
        if self.unstored is not None:
            halt(self._run, self.unstored)
        if name in self._names:
            raise StepError(
                f"this run has used the name {name!r} before: give each step its own, as in f'page {{number}}'"
            )
        if not self._busy.acquire(blocking=False):
            raise StepError(
                f"the step {name!r} began while another was running: "
                "steps run one at a time, so use join() to run jobs in parallel"
            )
        self._names.add(name)
        block = ExitStack()  # @contextmanager would assign to the step's error, which may be frozen
        block.callback(self._busy.release)
        return block

    def find(self, kind: Kind, name: str) -> Step | None:
        """
        Store the error that the handler has caught, if any, and return what is stored under this name.
        """
        if self._stored is None:
            self._stored = {(step.kind, step.name): step for step in self._load()}
        if (caught := self.caught) is not None:
            self.caught = None
            self.write(caught)
            halt_if_stopping(self._run)
        if (step := self._stored.get((kind, name))) is None:
            if self._run.held.lost:
                halt(self._run, Release())
            if len(self._names) > MAX_STEPS:
                self.fail(name, f"exceeds the limit: a job can have {MAX_STEPS:,} steps")
        return step

    def read(self, operation: Operation[T], *, autocommit: bool = False) -> T:
        assert self._run.host.store is not None
        with self._halting():
            result: T = self._run.shielded(self._run.host.store.read)(operation, autocommit=autocommit)
            return result

    def write(self, operation: Operation[T], *, finishes_step: bool = False) -> T | None:
        """
        Run an operation in a transaction that has locked the job's row, if the job is still ours.

        Does nothing if it has no row.
        """

        def fenced(connection: sa.Connection, tables: Tables) -> T:
            self._lock_job(connection, tables, finishes_step=finishes_step)
            return operation(connection, tables)

        def write() -> T:
            result = write_when_connected(self._run, fenced)
            self.note_commit(finishes_step=finishes_step)
            return result

        with self._halting():
            return None if self._run.host.store is None else self._run.shielded(write)()

    def finish(self, step: Step, took: float) -> None:
        """
        Store a step that has returned.
        """

        def in_one_statement() -> bool:
            insert = partial(self._insert_in_one_statement, step=step, took=took)
            try:
                is_stored = write_when_connected(self._run, insert, autocommit=True)
            except DBAPIError as error:
                if not error.connection_invalidated:
                    raise
                is_stored = self._is_stored(step.name)
            if is_stored:
                self.note_commit(finishes_step=True)
            return is_stored

        with self._halting():
            if self._has_combined_write and self._run.shielded(in_one_statement)():
                return
        self.write(partial(insert_step, job_id=self._run.delivery.id, step=step, took=took), finishes_step=True)

    def finish_in(self, connection: sa.Connection, tables: Tables, step: Step, took: float) -> None:
        """
        `finish` in the step's own transaction. If that has locked the job, only `_lock_job` renews the lease.

        Raises:
            StaleDelivery: the job is not ours any more.
        """
        may_combine = self._has_combined_write and not self._run.held.has_lock()
        if not (may_combine and self._insert_in_one_statement(connection, tables, step, took)):
            self._lock_job(connection, tables, finishes_step=True)
            insert_step(connection, tables, self._run.delivery.id, step, took)

    def was_committed(self, name: str) -> bool:
        """
        Whether the COMMIT of a step was applied although it has raised.
        """
        with self._halting():
            return self._run.host.store is not None and self._run.shielded(self._is_stored)(name)

    def note_commit(self, *, finishes_step: bool) -> None:
        """
        Bring the delivery up to date with what a step has written to the job's row.
        """
        run = self._run
        attempt = self._attempt(finishes_step)
        if attempt != run.delivery.attempt or not run.delivery.has_steps:
            run.held.note(attempt=attempt, has_steps=True)
            if run.resumed_at is not None:  # or a checkpoint would restore the old count
                run.resumed_at = (run.resumed_at[0], attempt)
        if finishes_step and run.held.findings.free_retries:
            run.held.learn(free_retries=0)

    def restore(self, name: str, text: str | None, signature: Signature | None, what: str = "stored result") -> Any:
        """
        Decode a stored value by the current return annotation.
        """
        try:
            value = read_value(text or "null", "it")
            return value if signature is None else signature.result_serializer().decode(value)
        except SqlQueueError as error:
            self.fail(name, f"has a {what} that does not fit: {error}")

    def fail(self, name: str, problem: str) -> NoReturn:
        halt(self._run, StepFailed(f"the step {name!r} {problem}"))

    def _attempt(self, finishes_step: bool) -> int:
        """
        A finished step gives the job its attempts back. This run then counts as the first.
        """
        return 1 if finishes_step and not self._run.delivery.is_marked else self._run.delivery.attempt

    def _lock_job(self, connection: sa.Connection, tables: Tables, *, finishes_step: bool) -> None:
        """
        Lock the job's row by updating its attempts, and mark it as having steps.

        Raises:
            StaleDelivery: the job is not ours any more.
        """
        header = None if self._run.delivery.has_steps else STEPS.entry(True)
        update_own_row(connection, tables, self._run, {"attempts": self._attempt(finishes_step)}, header)

    def _is_stored(self, name: str) -> bool:
        def look(connection: sa.Connection, tables: Tables) -> bool:
            # The lock waits for a commit that is still in progress.
            if not lock_delivery(connection, tables, *self._run.held.lease):
                raise StaleDelivery("step", self._run.delivery.id)
            steps = load_steps(connection, tables, self._run.delivery.id)
            return any(step.kind == Kind.STEP and step.name == name for step in steps)

        return write_when_connected(self._run, look)

    def _insert_in_one_statement(self, connection: sa.Connection, tables: Tables, step: Step, took: float) -> bool:
        attempt = self._attempt(finishes_step=True)
        return insert_finished_step(connection, tables, self._run.delivery, step, took, attempt=attempt)

    def _load(self) -> list[Step]:
        delivery = self._run.delivery

        def load(connection: sa.Connection, tables: Tables) -> tuple[list[Step], bool, bool]:
            require_v4(connection, tables, "a job with steps")
            self._has_combined_write = database_of(connection.dialect).writes_two_tables
            if delivery.has_steps:
                return load_steps(connection, tables, delivery.id), False, False
            return [], *find_namesakes(connection, tables, delivery.id)

        if self._run.host.store is None:
            return []
        steps, has_failed_twin, has_leftovers = self.read(load, autocommit=True)
        self.read_at = delivery.clock()
        if has_failed_twin:  # in the failed table this job gets a new id
            problem = "a failed job has the same id, so their steps would be mixed up: retry this job"
            halt(self._run, StepFailed(problem))
        if has_leftovers:
            with self._halting():
                write_when_connected(self._run, partial(delete_steps, job_ids=[delivery.id]))
        return steps

    @contextmanager
    def _halting(self) -> Iterator[None]:
        try:
            yield
        except (KeyIsLocked, StepError):
            raise
        except StaleDelivery:
            halt_as_stale(self._run)
        except Exception as error:
            is_outage = is_temporary(error) and not self._run.timed_out  # a JobTimeout is an OSError
            halt(self._run, NotStarted(str(getattr(error, "orig", None) or error)) if is_outage else error)
