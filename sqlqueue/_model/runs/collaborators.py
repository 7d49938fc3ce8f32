"""
The protocols through which a `HandlerRun` uses objects of the layers above it.
"""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol

from sqlqueue._model.deliveries.throttles import Throttle

from .steps import StepRunner
lazy from .run_output import RunOutput

__all__ = ["BlockingCaller", "EnqueueSessions", "RunTransaction", "StepSource", "TimeoutWatch"]


class TimeoutWatch(Protocol):
    """
    Enforces the timeout of one run. `Watch` in `_execution/time_limits/timeouts.py` documents the members.
    """

    fired: bool
    due: float

    def shielded[**P, T](self, call: Callable[P, T], /) -> Callable[P, T]: ...
    def was_raised_here(self) -> bool: ...
    def raise_if_due(self) -> None: ...


class BlockingCaller(Protocol):
    """
    Makes a synchronous call for a coroutine, in another thread or in a greenlet.
    """

    def run[T](self, call: Callable[[], T], /) -> Awaitable[T]: ...


class StepSource(Protocol):
    """
    Supports the steps, checkpoints and output of a run, and a task's coroutine. `HandlerCall` documents the members.
    """

    def has_uncommitted_writes(self) -> bool: ...
    def step_runner(self) -> StepRunner: ...
    def open_output(self) -> RunOutput: ...
    def spend(self, throttle: Throttle, permits: int, /) -> None: ...
    def await_returned[T](
        self, returned: Coroutine[Any, Any, T], drive: Callable[[Coroutine[Any, Any, T]], Awaitable[T]], /
    ) -> T: ...


class RunTransaction(Protocol):
    """
    The open transaction of a handler or a step, as a checkpoint sees it.
    """

    blocking_calls: BlockingCaller | None
    """What `commit_page` has to be called through, if the session is async."""

    def commit_page(self, operation: Callable[[Any, Any], object], /) -> None:
        """
        Run `operation(connection, tables)` in the transaction, commit, and begin the next one.
        """


class EnqueueSessions(Protocol):
    """
    The sessions in which a run has enqueued. `RunSessions` in `_producer/run_sessions.py` documents the members.
    """

    @property
    def has_uncommitted_jobs(self) -> bool: ...
    @property
    def needs_await(self) -> bool: ...
    def handler_returned(self) -> None: ...
    def close(self) -> None: ...
    def checked_ending(self, error: BaseException | None, /) -> BaseException | None: ...
