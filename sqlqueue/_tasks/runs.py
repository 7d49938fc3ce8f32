"""
One run of a task, as the sends inside it and its adapter see it.
"""

import math
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from contextvars import ContextVar

from sqlqueue._database import DATABASE_ERRORS
from sqlqueue._driver.failed import failed_tokens
from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.deliveries.outcomes import Resent
from sqlqueue._model.jobs.task_ids import made_up_id
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.runs.handler_run import HandlerRun

__all__ = ["Shared", "TaskRun", "current_task"]

_current: ContextVar[TaskRun | None] = ContextVar("sqlqueue_current_task", default=None)


class TaskRun:
    """
    The state of a running task. The handler creates it, and `current_task` returns it for the rest of the run.
    """

    def __init__(self, task: StoredTask) -> None:
        run = current_run()
        assert run is not None
        self.run: HandlerRun = run
        self.delivery = run.delivery
        self.has_started_over: bool = self.delivery.attempt <= (task.message or {}).get("attempt", 0)
        """It has come back from the failed table after retries of its own."""
        self.has_time_to_live = "ttl" in (task.message or {})
        """Its deadline limits only the wait for this start."""
        self.is_notice = "ending" in task.entry
        self.id = ""
        """The library's id of the task."""
        self.retries = 0
        self.named_queue: str | None = None
        """The queue in a message of Dramatiq. A route or an operator may have put the job on another one."""
        self.resent: Resent | None = None
        """Its own retry, which the settlement writes."""
        self.has_returned = False
        """Its function has ended, and it is the library that sends: a link, a callback or the body of a chord."""
        self.failed_send: Exception | None = None
        """The error of such a send, which the library may only log."""
        self.soft_deadline = math.inf
        """When its soft time limit is due, by the monotonic clock. Infinite once a send knows that it was raised."""
        self.has_ended = False
        """The library is done with it."""
        _current.set(self)

    def made_up_id(self) -> str:
        """
        A task id for a job that has no message. It is the same for each attempt.
        """
        return made_up_id(self.run.host.shard, self.delivery.name, self.delivery.id)

    def has_failed_meanwhile(self) -> bool:
        """
        Whether its job is in the failed table: it was cancelled, or its worker was taken for dead.
        """
        with suppress(*DATABASE_ERRORS):
            store = self.run.host.store
            if store is None:
                return False
            read = self.run.shielded(store.read)
            return bool(read(lambda connection, tables: failed_tokens(connection, tables, [self.delivery.id])))
        return False

    def end(self, error: BaseException | None, *, is_failure: bool) -> None:
        """
        End the run: raise the task's retry or failure, if it has one.
        """
        self.has_ended = True
        if self.resent is not None:
            raise self.resent from error
        if is_failure and error is not None:
            self.run.held.note(has_told_library=True)
            raise error


def current_task() -> TaskRun | None:
    """
    The task run that the caller is part of, or None if the caller has outlived it.

    A run whose job a shutdown has returned still counts, or its retry would become a second job.
    """
    task = _current.get()
    if task is None or task.run is not current_run():
        return None
    return None if task.has_ended and task.run.held.outcome is not None else task


class Shared:
    """
    Enters a context manager for the first of its users, and leaves it after the last.

    A process may have several workers or shards.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._users = 0
        self._stack = ExitStack()

    @contextmanager
    def using(self, make: Callable[[], AbstractContextManager[object]]) -> Iterator[None]:
        with self._lock:
            if not self._users:
                self._stack.enter_context(make())
            self._users += 1
        try:
            yield
        finally:
            with self._lock:
                self._users -= 1
                if not self._users:
                    self._stack.close()
