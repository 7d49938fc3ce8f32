"""
One call of a handler, and the host that it runs in.
"""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias, TypeVar

from .._jobs.delivery import Delivery
from .._jobs.findings import Fault
from .._jobs.outcomes import Outcome
from .held_job import HeldJob

__all__ = ["CommitPage", "HandlerRun", "Host", "Store"]

T = TypeVar("T")

CommitPage: TypeAlias = Callable[[Callable[[Any, Any], object]], object]
"""Runs `operation(connection, tables)` in a handler's transaction, commits, and begins the next one."""


class Store(Protocol):
    """
    Short transactions beside the handler's.
    """

    def read(self, operation: Callable[[Any, Any], T], /, *, autocommit: bool = False) -> T:
        """
        Run `operation(connection, tables)` in a transaction that reads. With `autocommit` its statements need none.
        """

    def write(self, operation: Callable[[Any, Any], T], /, *, autocommit: bool = False) -> T:
        """
        Run `operation(connection, tables)` in a transaction, again after a conflict. With `autocommit` its one statement may commit by itself.
        """


class Host(Protocol):
    """
    Where a handler runs: a worker, the child process of an isolated job, or the testing kit. The defaults are those of no database.
    """

    store: Store | None = None
    """Where checkpoints and built-in middleware write."""
    watch: Any = None
    """The worker's `SnapshotWatch`, by which built-in middleware moves busy keys into the journal."""
    shard: str | None = None
    worker: str | None = None
    """The name of a real worker. The sessions of its jobs are marked with it."""
    pid: int | None = None
    """Of the process in which it runs handlers."""
    is_stopping: bool = False
    is_child: bool = False
    """Its process may be killed in the middle of a run."""
    ignores_limits: bool = False
    """Rate limits, concurrency limits and circuit breakers let every job pass, as in `queue.inline()`."""
    test_connection: Any = None
    """That of `queue.drain(connection)`. Its transaction belongs to the test."""
    open_session: Callable[[Any, Any], Any] | None = None
    """Opens the session of a step, if not in the usual way."""

    def renew(self, held: HeldJob, /) -> bool:
        """
        Extend the lease now. Returns False if it is lost.
        """
        return False

    def save_checkpoint(self, run: HandlerRun, cursor: str, /) -> None:
        if run.commit_page is not None:
            run.commit_page(lambda connection, tables: None)
        run.cursor = cursor

    def report_progress(self, held: HeldJob, /) -> None:
        """
        Called when `held.progress` has changed.
        """
        return

    def report_state(self) -> None:
        """
        Called before a step that a child process may not survive.
        """
        return


@dataclass(slots=True, eq=False)
class HandlerRun:
    """
    One call of a handler with its middleware. Only the code of that call uses it.
    """

    held: HeldJob
    host: Host
    members: Sequence[HeldJob] = ()
    """The jobs whose items a chunked handler gets, `held` first."""
    item_outcomes: Mapping[int, Outcome] | None = None
    """What that handler has said about single items."""
    arguments: Callable[[], Mapping[str, Any]] = dict
    """Returns the restored arguments."""
    saw_lost: bool = False
    """The handler has asked whether the lease is lost, and the last answer was yes."""
    fault: Fault | None = None
    """Whose fault it was that the handler's transaction was rolled back, or that the run got no connection."""
    shielded: Callable[[Callable[..., Any]], Callable[..., Any]] = lambda call: call
    """Keeps a timeout from interrupting a call half-way, on a connection that the worker uses next."""

    was_interrupted: Callable[[], bool] | None = None
    """Whether JobTimeout has been raised in the calling thread. None without a timeout, and for an async handler."""
    in_thread: Callable[[Callable[[], Any]], Awaitable[Any]] | None = None
    """Makes a blocking call in a thread, for the middleware of an async handler. None for a plain handler."""
    on_loop: Callable[[Awaitable[Any]], Any] | None = None
    """Awaits something on an event loop in another thread, for the middleware of a plain handler."""

    cursor: str | None = None
    """The last checkpoint, as JSON."""
    resumed_at: tuple[str | None, int] | None = None
    """The cursor and the attempt before this run's first checkpoint."""
    halted_by: Exception | None = None
    """Why a checkpoint or a step has ended the run."""
    steps: Callable[[], Any] | None = None
    """Returns the `StepRunner`, until the run has ended."""

    connected: threading.Event | None = None
    """Set when a transactional handler has got its connection."""
    commit_page: CommitPage | None = None
    """Not None while a transactional handler runs."""
    in_greenlet: Callable[[Callable[[], Any]], Awaitable[Any]] | None = None
    """Makes a synchronous call on the session of an async handler."""
    sessions: Any = None
    """The `RunSessions` that `enqueue` uses, once the run needs them."""

    @property
    def delivery(self) -> Delivery:
        return self.held.delivery

    @property
    def has_advanced(self) -> bool:
        """
        Whether a checkpoint of this run has moved the cursor.
        """
        return self.resumed_at is not None and self.cursor != self.resumed_at[0]
