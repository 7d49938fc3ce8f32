"""
Turns a library's tasks into jobs, and its messages into rows.
"""

import math
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Any, cast

from sqlqueue._database import DATABASE_ERRORS, database_of, kind_of
from sqlqueue._database.connections.transaction_logs import count_writes
from sqlqueue._execution.write_retries import Patience
from sqlqueue._lifecycle.task_notices import NOTICE_NAMES, notice_of
from sqlqueue._model.arguments.serialization import from_json, to_json
from sqlqueue._model.arguments.task_payloads import StoredTask, write_task
from sqlqueue._model.deliveries.outcomes import Resent, Rewrite, Status
from sqlqueue._model.jobs.headers import falling_back_on
from sqlqueue._model.jobs.job import BoundJob, Pushed
from sqlqueue._model.jobs.options import PushOptions, check_shard_name, read_options
from sqlqueue._model.jobs.tasks import Library, Task, may_shift_arguments
from sqlqueue._model.retry_or_fail import RETRY_DELAY
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.session_types import AnySession
from sqlqueue._model.text.wording import type_name
from sqlqueue._producer.pusher import Pusher, SizedJob
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import ArgumentError, LockTimeout, OptionError, RegistrationError

from .runs import TaskRun, current_task
from .text import job_name

__all__ = ["SEND_OPTIONS", "Bridge", "clamped", "each_shard"]


MAX_PASSED_ON = 16 * 1024 * 1024
"""The size limit of messages that carry results, which no caller could make smaller."""
SEND_OPTIONS = ("fair_by", "max_attempts", "on_conflict", "ordered_by", "shard", "unique", "unique_for", "unique_until")
"""Our options that a send can have beside those of its library."""


def clamped(priority: int) -> int:
    return max(-100, min(priority, 100))


@dataclass(frozen=True, slots=True)
class _UniqueSend(SizedJob):
    """
    A task to push with a unique key. A duplicate never runs, so a notice tells any sender that waits for its result.
    """

    frees_key: bool = False

    def push(self, session: AnySession, /) -> Pushed:
        pusher = cast(Pusher, self.pusher)
        pushed = pusher.push(session, self)
        if not (pushed.created or self.frees_key) and pusher.delete_if_revoked(session, pushed.id, self.options.shard):
            pushed = pusher.push(session, self)
        if pushed.created and self.frees_key:
            pusher.free_key(session, pushed.id, self.options.shard)
        # An owner of the key with the same task id will store the result.
        if pushed.created or pusher.has_task(session, pushed.id, self):
            return pushed
        ending = {
            "name": self.name,
            "id": pushed.id,
            "reason": Status.SKIPPED,
            "error": "another task holds its unique key",
        }
        for notice in notice_of(str(self.options.queue), from_json(self.payload), ending):
            options = replace(notice.options, shard=self.options.shard)
            self.pusher.push(session, SizedJob(notice.name, notice.payload, options, notice.pusher))
        return pushed


def _carries_message(task: StoredTask) -> bool:
    """
    Whether an argument is another task's whole message, as in a callback. That task may have sensitive arguments.
    """
    return '"kwargs":' in to_json({"": [task.args, task.kwargs]})


class Bridge:
    """
    Connects one library's application to a queue.

    Args:
        tell: runs a notice, which tells the library that a task has ended outside its control.
        default_shard: the shard for sends that name none, outside of `joining` and of jobs.
    """

    def __init__(
        self, queue: Queue, library: Library, tell: Callable[[StoredTask], object], default_shard: str | None
    ) -> None:
        if not isinstance(queue, Queue) or parts_of(queue).database.shard is not None:
            raise OptionError(f"queue must be a sqlqueue.Queue, and not one of its shards, got {type_name(queue)}")
        self.queue = queue
        self.default_shard = default_shard and check_shard_name(default_shard, "default_shard")
        self._library = library.name
        self._registry = parts_of(queue).registry
        self._pusher = parts_of(queue).pusher
        if library in self._registry.libraries:  # this is a further application of it
            return
        if any(other.name == library.name for other in self._registry.libraries):
            raise RegistrationError(
                f"this queue runs the tasks of a {library.name} application already, and can have only one"
            )
        self._registry.libraries.append(library)
        count_writes()
        # A notice may carry the arguments of any task, so they all count as sensitive.
        options = {"retry_on": Exception, "isolated": False, "keep": 0, "sensitive": ("args", "kwargs")}
        self.register([self.task(NOTICE_NAMES[library.name], lambda *args, **kwargs: None, tell, options)])

    def task(
        self, name: str, function: Callable[..., Any], run: Callable[[StoredTask], object], options: Mapping[str, Any]
    ) -> Task:
        """
        Make the job for a task. Only its library decides on retries, unless the options say otherwise.
        """
        row, code = read_options({"retry_on": (), "fail_on_timeout": True, **options})
        task = Task(self._pusher, function, job_name(name), row, code, run=run)
        task.library = self._library
        return task

    def register(self, tasks: Iterable[Task]) -> None:
        self._registry.add(*tasks)

    def bind(
        self, name: str, task: StoredTask, given: Mapping[str, Any], usual: Mapping[str, Any], frees_key: bool = False
    ) -> BoundJob:
        """
        Turn a message into a bound job.

        Args:
            given: the options of this send, which win over a route.
            usual: the library's default options, which a route overrides.
            frees_key: the push itself frees a key with `unique_until="started"`, so only `unique_for` keeps it.

        Raises:
            ArgumentError: the message cannot be stored.
            OptionError: an option is not valid.
        """
        registry = self._registry
        name = job_name(name)
        options = registry.routed(name, PushOptions.of(given)).with_defaults(PushOptions.of(usual))
        task = task._replace(entry={"library": self._library, **task.entry})
        payload = write_task(task, self._parameters(name))
        if '"kwargs":' in payload and _carries_message(task) and registry.may_hold_secrets():
            payload = write_task(task, self._parameters(name), hides_arguments=True)
        with _passing_headers_on(task.entry["id"]):
            job = self._checked(name, payload, options, task.entry["id"])
        if job.options.on_conflict == "replace":
            raise OptionError(
                f'on_conflict: {name} is a task, where "replace" is not possible: '
                "its library would never learn that the message was replaced"
            )
        return _UniqueSend(job.name, job.payload, job.options, job.pusher, frees_key) if job.options.unique else job

    def _checked(self, name: str, payload: str, options: PushOptions, id: str) -> BoundJob:
        """
        Validate a send. What the library sends after a task may exceed `max_payload`, and so may such a task's retry.
        """
        run = current_task() if len(payload) > self._pusher.max_payload else None
        if run is None or not (run.has_returned or run.id == id):
            return self._pusher.checked_task(name, payload, options, is_sized=False)
        limit = max(MAX_PASSED_ON, self._pusher.max_payload)
        if len(payload) > limit:
            raise _too_large(name, len(payload), limit, f"a higher {self._pusher.limit_name} raises it")
        job = self._pusher.checked_task(name, payload, options, is_sized=True)
        _check_server_limit(job, run)
        return job

    def _parameters(self, name: str) -> Sequence[str]:
        """
        The names under which positional arguments are stored. A sensitive task's unnamed arguments count as sensitive.
        """
        if not self._registry.knows(name):
            return ()
        job = self._registry.find(name)
        return () if job.signature.sensitive and may_shift_arguments(job) else job.signature.positional

    def resend(
        self, run: TaskRun, name: str, task: StoredTask, given: Mapping[str, Any], usual: Mapping[str, Any]
    ) -> None:
        """
        Record a task's own retry, so that its settlement rewrites its row. A second retry in one run is a new job.
        """
        row = run.delivery
        if run.resent is not None or job_name(name) != row.name:
            self.send(self.bind(name, task, given, usual))
            return
        job = self.bind(name, task._replace(message={**(task.message or {}), "attempt": row.attempt}), given, usual)
        kept = None if run.has_time_to_live else row.deadline
        deadline = job.options.deadline if isinstance(job.options.deadline, datetime) else kept
        rewrite = Rewrite(job.payload, str(job.options.queue), job.options.priority, deadline, job.options.timeout)
        run.resent = Resent(given.get("delay") or 0.0, rewrite)

    def send(self, job: BoundJob, patience: float = 0.0) -> None:
        """
        Push a job in the `joining` transaction, or else commit it, retrying for `patience` seconds in an outage.
        """
        self._pusher.enqueuer.send(job, partial(self._commit, job, patience))

    def _commit(self, job: BoundJob, patience: float) -> None:
        run = current_run()
        if self.queue.shards and job.options.shard is None and (run is None or run.host.shard not in self.queue.shards):
            if self.default_shard is None:
                raise OptionError(
                    f"shard: give the send of {job.name} shard=…, or the {self._library} adapter a default_shard"
                )
            job = replace(job, options=replace(job.options, shard=self.default_shard))
        try:
            with _passing_headers_on():
                _patiently(job.enqueue_now, patience)
        except LockTimeout as error:
            hint = "To let it join your transaction, use queue.joining(session)."
            error.add_note(f"That call was the send of {job.name}. {hint}")
            raise


def each_shard(queue: Queue) -> list[Queue]:
    return [queue.shard(name) for name in queue.shards] or [queue]


def _passing_headers_on(id: str | None = None) -> AbstractContextManager[None]:
    """
    Keep a header function's error from losing a task's retry, or what its library sends after it.

    Args:
        id: the id of the task that is sent.
    """
    run = current_task()
    if run is None or not (run.has_returned or run.id == id):
        return nullcontext()
    return falling_back_on(run.delivery.headers)


def _patiently[T](call: Callable[[], T], seconds: float = 0.0) -> T:
    """
    Retry `call` during a database outage: for `seconds`, and inside a run for as long as its worker waits.

    An outage must not lose the sends that follow a finished task.
    """
    run = current_run()
    patience = None if run is None else Patience(run)
    until = time.monotonic() + seconds
    task = current_task()
    deadline = math.inf if task is None or task.has_returned else task.soft_deadline
    while True:
        try:
            return call()
        except (*DATABASE_ERRORS, LockTimeout) as error:
            cause = error.__cause__ if isinstance(error, LockTimeout) else error
            if not isinstance(cause, Exception):
                raise
            now = time.monotonic()
            left = until - now if kind_of(cause).is_transient else 0.0
            if patience is not None:
                left = max(left, patience.seconds_left(cause))
            if left <= 0 or now >= deadline:
                raise
            time.sleep(min(RETRY_DELAY, left, deadline - now))


def _check_server_limit(job: BoundJob, run: TaskRun) -> None:
    """
    Refuse a message too large for the database to write again in a retry or a notice: its job could never be settled.
    """
    store = run.run.host.store
    if store is None:
        return
    read = partial(store.read, lambda connection, tables: database_of(connection.dialect).max_row_bytes(connection))
    limit, reason = _patiently(run.run.shielded(read))
    # Notices that are written together are escaped twice: as JSON, and by the driver.
    size = len(job.payload) + 3 * sum(map(job.payload.count, "\\\"'"))
    if size > limit:
        raise _too_large(job.name, size, limit, reason)


def _too_large(name: str, size: int, limit: int, reason: str) -> ArgumentError:
    return ArgumentError(
        f"payload: the message for {name} takes {size:,} bytes, and the limit is {limit:,} ({reason}): "
        "store large results elsewhere, and return their keys"
    )
