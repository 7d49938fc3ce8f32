"""
The retry of one failed job with changes: other arguments, or from one of its steps.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any, NamedTuple

import sqlalchemy as sa

from sqlqueue._database import database_of, has_steps
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._driver.failed import store_arguments
from sqlqueue._lifecycle.rewinding import Rewind, plan_rewind, rewind_failed
from sqlqueue._model.arguments.serialization import shown_name
from sqlqueue._model.jobs.options import check_queue_name
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.key_kinds import KeyKind, arguments_prefix
from sqlqueue._producer.routing import writing_arguments
from sqlqueue.errors import OptionError, SqlQueueError, StepError

from .argument_changes import changed_payload
from .retry_reports import RetryReport, retry_and_report
from .step_advice import describe_replay, find_stored_errors

__all__ = ["ChangedRetries", "KeyTaken", "RetryChanges"]


class KeyTaken(SqlQueueError):
    """
    A retry with changes is refused, because another job holds the unique key. Raising it rolls the changes back.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryChanges:
    """
    A failed job's new arguments, queue or starting step for a retry. Their types are validated.
    """

    arguments: Mapping[str, Any] = field(default_factory=dict, repr=False)
    unset: Collection[str] = ()
    from_step: str | None = None
    to_queue: str | None = None

    def __post_init__(self) -> None:
        if self.to_queue is not None:
            check_queue_name(self.to_queue, "to_queue")
        if not isinstance(self.arguments, Mapping) or not all(isinstance(name, str) for name in self.arguments):
            raise OptionError('arguments must be a dict of values by name, as in {"parts": 2}')
        if not isinstance(self.unset, list | tuple | set) or not all(isinstance(name, str) for name in self.unset):
            raise OptionError('unset must be a list of the names of arguments, as in ["parts"]')

    @property
    def changes_arguments(self) -> bool:
        return bool(self.arguments or self.unset)

    def describe(self) -> str:
        """
        The changes as a phrase, which names arguments but not their values.
        """
        removed = [name for name in self.unset if name not in self.arguments]
        parts = [f"with a new value for {', '.join(map(shown_name, self.arguments))}"] if self.arguments else []
        if removed:
            parts.append(f"without {', '.join(map(shown_name, removed))}")
        if self.from_step is not None:
            parts.append(f"from its step {self.from_step!r}")
        if self.to_queue is not None:
            parts.append(f"on the queue {self.to_queue}")
        return " and ".join(parts) or "without changes"


class RetryPlan(NamedTuple):
    """
    A retry that has passed all checks.
    """

    failed_at: datetime
    """When the job failed, to detect that it has run again."""
    has_steps: bool
    rewind: Rewind | None
    columns: Mapping[str, str | None]
    """The new payload and unique key, if arguments change."""
    warning: str | None
    """Set if a step's stored error will be replayed."""


class ChangedRetries:
    """
    Retries a failed job with new arguments or from a step. It is one transaction, so a refusal changes nothing.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, max_payload: int) -> None:
        self._database = database
        self._tables = database.tables
        self._registry = registry
        self._max_payload = max_payload

    def check(self, id: int, changes: RetryChanges) -> RetryPlan | None:
        """
        Check a retry, and change nothing. Returns None if there is no such failed job.

        Raises what `changed_payload` and `plan_rewind` do.
        """
        self._import_jobs(changes)
        return self._database.read(partial(self._plan, id, changes))

    def retry(
        self, id: int, changes: RetryChanges, failed_at: datetime | None = None
    ) -> tuple[RetryPlan, RetryReport] | None:
        """
        Change a failed job and retry it. Returns None if there is none. Raises like `check`.

        Args:
            failed_at: the failure time that the user saw. If the job has run since, the retry is refused.

        Raises:
            KeyTaken: another job holds its unique key.
        """
        self._import_jobs(changes)
        return self._database.write(partial(self._write, id, changes, failed_at))

    def _import_jobs(self, changes: RetryChanges) -> None:
        if changes.changes_arguments:
            self._registry.import_all()

    def _write(
        self, id: int, changes: RetryChanges, failed_at: datetime | None, connection: sa.Connection
    ) -> tuple[RetryPlan, RetryReport] | None:
        tables = self._tables
        locking = database_of(connection.dialect).lock_by_key(sa.select(tables.failed.c.failed_at), tables.failed)
        if (locked := connection.execute(locking, {"ids": [id]}).first()) is None:
            return None
        if failed_at not in (None, locked.failed_at):
            raise StepError(f"job {id} has changed since it was shown, and was not retried: look at it again")
        plan = self._plan(id, changes, connection)
        assert plan is not None
        if plan.columns:
            with writing_arguments(connection):
                store_arguments(connection, tables, id, plan.columns)
        if plan.rewind is not None:
            rewind_failed(connection, tables, id, plan.rewind)
        report = retry_and_report(connection, tables, [id], cutoff=None, to_queue=changes.to_queue)
        if report.duplicates:
            raise KeyTaken(report.describe_duplicates())
        return plan, report

    def _plan(self, id: int, changes: RetryChanges, connection: sa.Connection) -> RetryPlan | None:
        failed = self._tables.failed.c
        query = sa.select(*failed["name", "payload", "unique_key", "failed_at"])
        query = query.add_columns(has_steps(self._tables.failed).label("has_steps"))
        if (job := connection.execute(query.where(failed.id == id)).first()) is None:
            return None
        columns = self._new_columns(job, changes) if changes.changes_arguments else {}
        rewind = None
        warning = None
        if changes.from_step is not None:
            rewind = plan_rewind(connection, self._tables, id, changes.from_step)
        elif replayed := find_stored_errors(connection, self._tables, [failed.id == id]):
            warning = describe_replay(replayed, self._database.shard)
        return RetryPlan(job.failed_at, bool(job.has_steps), rewind, columns, warning)

    def _new_columns(self, job: sa.Row[Any], changes: RetryChanges) -> dict[str, str | None]:
        payload = changed_payload(
            self._registry, job.name, job.payload, changes.arguments, changes.unset, max_payload=self._max_payload
        )
        unique_key = job.unique_key
        if unique_key is not None and self._is_key_of_arguments(job):
            unique_key = self._registry.unique_keys(job.name, payload).locked[0]
        return {"payload": payload, "unique_key": unique_key}

    def _is_key_of_arguments(self, job: sa.Row[Any]) -> bool:
        """
        Whether the job was pushed with `unique=True`, even by older code or with an older encryption key.
        """
        if job.unique_key.startswith((KeyKind.KEYED_UNIQUE.prefix, arguments_prefix(job.name))):
            return True
        spellings = self._registry.unique_keys(job.name, job.payload)  # the key of a long name is a digest
        return job.unique_key in (*spellings.locked, *spellings.read)
