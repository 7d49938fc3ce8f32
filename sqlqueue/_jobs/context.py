"""
The state of one run of a job, as its worker and its handler know it.
"""

from __future__ import annotations

import asyncio
import contextvars
import math
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, TypeVar

from .._arguments.serialization import Serializer, read_value, write_value
from .._telemetry.logs import log
from ..errors import ArgumentError
from .outcomes import Discard, Fail, Outcome, Release

if TYPE_CHECKING:
    from .delivery import Delivery

__all__ = [
    "CANCELLED",
    "CallNext",
    "CommitPage",
    "JobContext",
    "Layer",
    "Middleware",
    "Progress",
    "RunningJob",
    "Store",
    "current_job",
    "current_run",
    "make_current",
    "running_job",
]

T = TypeVar("T")
CANCELLED = "it was cancelled"
NOTE_LENGTH = 200
MAX_CURSOR_BYTES = 16 * 1024

CommitPage: TypeAlias = Callable[[Callable[[Any, Any], object]], object]
"""Runs `operation(connection, tables)` in a handler's transaction, commits, and begins the next one."""


@dataclass(frozen=True, slots=True)
class Progress:
    """
    How far a running job is, as its handler has said.
    """

    done: float
    total: float | None = None
    note: str = ""

    @property
    def percent(self) -> int | None:
        """
        None if the total is not known.
        """
        return int(100 * self.done / self.total) if self.total else None


class Store(Protocol):
    """
    Short transactions beside the handler's.
    """

    def read(self, operation: Callable[[Any, Any], T], /) -> T:
        """
        Run `operation(connection, tables)` in a transaction that reads.
        """

    def write(self, operation: Callable[[Any, Any], T], /) -> T:
        """
        Run `operation(connection, tables)` in a transaction, again after a conflict.
        """


@dataclass(slots=True, eq=False)
class RunningJob:
    """
    A job that this process holds, from its claim until its outcome is written.
    """

    delivery: Delivery
    confirmed: float
    """When we last knew that the lease was ours, by the monotonic clock."""
    lease_seconds: float = math.inf
    """How long the lease lasts from then on."""
    renew: Callable[[RunningJob], bool] = lambda job: False
    """Extends the lease now. Returns False if it is lost."""
    store: Store | None = None
    """Where built-in middleware keeps what all workers have to know. None where nothing may be written."""
    arguments: Callable[[], Mapping[str, Any]] = dict
    """Returns the restored arguments."""
    started: float | None = None
    took: float = 0.0
    outcome: Outcome | None = None
    is_async: bool = False
    """It runs on the event loop, without a slot."""
    in_thread: Callable[[Callable[[], Any]], Awaitable[Any]] | None = None
    """Makes a blocking call in a thread, for the middleware of an async handler. None for a plain handler."""
    on_loop: Callable[[Awaitable[Any]], Any] | None = None
    """Awaits something on an event loop in another thread, for the middleware of a plain handler."""
    lost: bool = False
    """Another worker may have it by now."""
    lost_because: str | None = None
    is_withdrawn: bool = False
    """Its queue was paused or its batch has stopped since the claim. A handler that is already running continues."""
    interrupt: Callable[[], object] = lambda: None
    """Cancels an async handler."""
    on_connected: Callable[[], object] = lambda: None
    """Called when a transactional handler has got its connection."""
    saw_lost: bool = False
    """The handler has asked whether the lease is lost, and the last answer was yes."""
    has_lock: Callable[[], bool] = lambda: False
    """Whether the handler's own transaction has locked the job's row. Then nobody else can take it, whatever the lease says."""
    complete: Callable[[Any], object] = lambda connection: None
    """Completes the job on the connection of its transactional handler, or raises StaleDelivery."""
    is_committing: bool = False
    """The transaction that completes it has reached its COMMIT."""
    is_stopping: Callable[[], bool] = lambda: False
    """Whether its worker is shutting down."""
    on_change: Callable[[], object] | None = None
    """In a child process: reports this state to the worker, before a step that the child may not survive."""
    members: Sequence[RunningJob] = ()
    """The jobs whose items the present call of a chunked handler gets, this one first."""
    item_outcomes: Mapping[int, Release | Fail | Discard] | None = None
    """What that call has said about single items."""
    cursor: str | None = None
    """The last checkpoint, as JSON."""
    resumed_at: tuple[str | None, int] | None = None
    """The cursor and the attempt before this run's first checkpoint."""
    save_checkpoint: Callable[[RunningJob, str], object] | None = None
    commit_page: CommitPage | None = None
    """Set while a transactional handler runs."""
    in_greenlet: Callable[[Callable[[], Any]], Awaitable[Any]] | None = None
    """Makes a synchronous call on the session of an async handler."""
    sessions: Any = None
    """The `RunSessions` that `enqueue` uses, once the run needs them."""
    halted_by: Exception | None = None
    """Why a checkpoint has ended the run."""
    ignores_limits: bool = False
    """Rate limits, concurrency limits and circuit breakers let it pass, as in `queue.inline()`."""
    has_place: bool = False
    """It holds one of the places of a concurrency limit, as long as its lease has never ended."""
    event_emitted: bool = False
    """Listeners have been told how it ended."""
    progress: Progress | None = None
    """What the handler has said last."""
    written_progress: Progress | None = None
    """What of it stands in the database."""
    emit_progress: Callable[[Progress], object] = lambda progress: None
    """Tells listeners of it."""

    @property
    def lease(self) -> tuple[int, str]:
        return self.delivery.id, self.delivery.token

    @property
    def label(self) -> tuple[int, str]:
        """
        Id and name, for the log.
        """
        return self.delivery.id, self.delivery.name

    @property
    def lease_left(self) -> float:
        """
        Seconds until the lease ends, as far as we know without asking the database.
        """
        return self.confirmed + self.lease_seconds - time.monotonic()

    @property
    def may_start(self) -> bool:
        """
        Whether the claim still stands. The job may have waited since, or the process may have been frozen.

        A job past its deadline is only returned. The next claim fails it, by the database's clock.
        """
        return not (self.lost or self.is_withdrawn or self.lease_left < 0 or self.delivery.expires_within(0))

    @property
    def is_running(self) -> bool:
        return self.started is not None and self.outcome is None

    def make_context(self) -> JobContext:
        """
        Return what the handler can know about this run.
        """
        delivery = self.delivery
        return JobContext(
            id=delivery.id,
            name=delivery.name,
            queue=delivery.queue,
            attempt=delivery.attempt,
            max_attempts=delivery.max_attempts,
            headers=delivery.headers,
            deadline=delivery.deadline,
            _job=self,
        )

    def confirm(self, asked: float, lease_seconds: float) -> None:
        """
        Note a renewal: the lease was ours at the moment `asked`, and lasts so long from then on.
        """
        if self.has_place and asked > self.confirmed + self.lease_seconds:
            self.mark_lost("its lease had ended, and another job may have taken its place of a limit")
        self.confirmed, self.lease_seconds = asked, lease_seconds
        # A job that had a place of a concurrency limit stays lost: another job may have taken the place.
        if self.lost and self.outcome is None and not self.has_place:
            self.lost, self.lost_because = False, None
            log.warning("job %d (%s) is still ours, and goes on: its lease is renewed", *self.label, job=self.delivery)

    def mark_lost(self, why: str) -> None:
        """
        Note that another worker may have the job.
        """
        if self.outcome is None and not self.lost:
            self.lost, self.lost_because = True, why
            log.warning("job %d (%s) may run elsewhere now: %s", *self.label, why, job=self.delivery)

    def cancel(self) -> None:
        """
        Tell the handler that the job was cancelled. It is in the failed table already.
        """
        if self.outcome is None and self.lost_because != CANCELLED:
            self.lost, self.lost_because = True, CANCELLED
            log.warning("job %d (%s) is cancelled", *self.label, job=self.delivery)
            self.interrupt()


@dataclass(slots=True, init=False)
class JobContext:
    """
    The run of a job, as its handler knows it. Ask for it by annotating the first parameter: `context: JobContext`.
    """

    id: int
    name: str
    queue: str
    attempt: int
    max_attempts: int
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    deadline: datetime | None = None
    _job: RunningJob | None = field(default=None, repr=False, compare=False)
    """None if the job was called directly, without a worker."""
    _lost: bool = field(default=False, init=False, repr=False, compare=False)
    _cursor: str | None = field(default=None, init=False, repr=False, compare=False)
    _stopping: bool = field(default=False, init=False, repr=False, compare=False)

    def __init__(
        self,
        *,
        id: int,
        name: str,
        queue: str,
        attempt: int,
        max_attempts: int,
        headers: Mapping[str, str] | None = None,
        deadline: datetime | None = None,
        lost: bool = False,
        cursor: Any = None,
        stopping: bool = False,
        _job: RunningJob | None = None,
    ) -> None:
        """
        Workers make contexts. A test can make one to call a handler with, also one that is `lost` or `stopping`, or has a `cursor`.
        """
        self.id, self.name, self.queue = id, name, queue
        self.attempt, self.max_attempts = attempt, max_attempts
        self.headers = {} if headers is None else headers
        self.deadline = deadline
        self._lost, self._job = lost, _job
        self._cursor, self._stopping = None if cursor is None else _encode_cursor(cursor), stopping

    @property
    def lost(self) -> bool:
        """
        True while the lease is gone, or may be: stop, another worker may run the job. Unless it was cancelled it runs again, even if
        the handler returns after it has seen this.
        """
        if self._job is None:
            return self._lost
        if (current := _current.get()) is self or current is self._job:
            self._job.saw_lost = self._job.lost
        return self._job.lost

    @lost.setter
    def lost(self, value: bool) -> None:
        self._lost = value
        if self._job is not None:
            self._job.lost = value

    @property
    def lost_because(self) -> str | None:
        """
        Why the lease is lost, for people. `"it was cancelled"` after a call of `queue.cancel`.
        """
        return None if self._job is None else self._job.lost_because

    @property
    def batch(self) -> int | None:
        """
        The id of the batch that the job is a member of, for `queue.batches`. None if it is in none.
        """
        return None if self._job is None else self._job.delivery.batch

    @property
    def callback_of(self) -> int | None:
        """
        In a callback such as `on_success`, the id of its batch. Otherwise None.
        """
        return None if self._job is None else self._job.delivery.callback_of

    @property
    def failure_of(self) -> int | None:
        """
        In a job that `on_failure` has pushed, the id of the failed job, for `queue.failed.get`. Otherwise None.
        """
        return None if self._job is None else self._job.delivery.failure_of

    @property
    def arguments(self) -> Mapping[str, Any]:
        """
        The job's arguments by name, as the handler gets them, with defaults for those that were left out. Read only.
        """
        return MappingProxyType({} if self._job is None else dict(self._job.arguments()))

    @property
    def stopping(self) -> bool:
        """
        True once the worker is shutting down. The next `checkpoint` then returns the job to the queue.
        """
        return self._stopping if self._job is None else self._job.is_stopping()

    @property
    def cursor(self) -> Any:
        """
        The value of the last `checkpoint`, of this run or an earlier one. None if there was none. Reading it sends no query.
        """
        stored = self._cursor if self._job is None else self._job.cursor
        return None if stored is None else read_value(stored, "cursor")

    def checkpoint(self, cursor: Any) -> None:
        """
        Store how far the job has come, so that its next run can resume from `context.cursor`. In a transactional handler this commits the
        writes so far together with the cursor, and begins a new transaction.

        It does not return if the worker is stopping: the job goes back to the queue without using an attempt. A job that was cancelled or
        has lost its lease ends here too. In an async handler await `checkpoint_async`.

        Args:
            cursor: any value that an argument without annotation can be, of at most 16 KiB as JSON.

        Raises:
            ArgumentError: the cursor cannot be stored, or is too large.
            UnusableDatabase: the tables are older than version 2.

        Example:
            ```python
            while users := next_page(session, after=context.cursor or 0):
                ...
                context.checkpoint(users[-1].id)
            ```
        """
        if self._job is not None and self._job.in_thread is not None and _is_on_event_loop():
            raise RuntimeError("context.checkpoint() would block the event loop: await context.checkpoint_async()")
        self._save(_encode_cursor(cursor))

    async def checkpoint_async(self, cursor: Any) -> None:
        """
        `checkpoint` for async handlers.
        """
        job, save = self._job, partial(self._save, _encode_cursor(cursor))
        if job is None or job.in_thread is None:
            save()
        else:
            await (job.in_greenlet or job.in_thread)(save)

    def _save(self, cursor: str) -> None:
        if self._job is not None and self._job.save_checkpoint is not None:
            self._job.save_checkpoint(self._job, cursor)
            return
        if not self._lost:
            self._cursor = cursor
        if self._lost or self._stopping:
            raise Release

    def progress(self, done: float, total: float | None = None, note: str = "") -> None:
        """
        Say how far a long job is, for `queue.get`, `sqlqueue jobs show` and the event `JobProgressed`.

        You can call this for every row: it writes nothing itself. The worker writes what was said last every few seconds, when it renews
        leases.

        Args:
            done: how much is done, in any unit.
            total: how much there is to do, if that is known. Anything but a finite number counts as unknown.
            note: a short text for people.

        Example:
            `context.progress(40, 100, "rows read")`
        """
        said = Progress(_amount(done) or 0, None if total is None else _amount(total), " ".join(str(note).split())[:NOTE_LENGTH])
        if self._job is not None and said != self._job.progress:
            self._job.progress = said
            self._job.emit_progress(said)

    def renew(self) -> bool:
        """
        Extend the lease now, in addition to what the worker does by itself. Returns False if the job is not ours any more: then stop.

        This waits for the database. In an async handler await `renew_async`.
        """
        if self._job is None:
            raise RuntimeError("this job does not run under a lease: it was called directly")
        renewed = self._job.has_lock() or self._job.renew(self._job)
        self._job.saw_lost = not renewed
        return renewed

    async def renew_async(self) -> bool:
        """
        `renew` for async handlers: the event loop goes on meanwhile.
        """
        in_thread = None if self._job is None else self._job.in_thread
        return bool(await (in_thread or asyncio.to_thread)(self.renew))


def _amount(value: Any) -> float | None:
    """
    A number that JSON can carry, or None. Progress is written with the lease renewals, where an error would stop the worker.
    """
    try:
        number = float(value)
    except (OverflowError, TypeError, ValueError):
        return None
    return value if type(value) is int else number if math.isfinite(number) else None


def _encode_cursor(cursor: Any) -> str:
    if len(text := write_value(Serializer("cursor", Any).encode(cursor))) > MAX_CURSOR_BYTES:
        raise ArgumentError(f"cursor has {len(text)} bytes as JSON, and may have at most {MAX_CURSOR_BYTES}")
    return text


def _is_on_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


CallNext: TypeAlias = Callable[[], Any]
Layer: TypeAlias = Callable[[JobContext, CallNext], Any]
"""
Runs around a handler. `call_next()` runs the rest, once, and returns what the handler returned. In an `async def` it is awaited.
"""
Middleware: TypeAlias = Layer | Callable[[JobContext], Iterator[None]]
"""
A layer; or a generator function that yields once, where the handler runs.
"""

_current: contextvars.ContextVar[JobContext | RunningJob | None] = contextvars.ContextVar("sqlqueue_current_job", default=None)


def current_job() -> JobContext | None:
    """
    The context of the job that this code runs in, or None outside a worker.
    """
    current = _current.get()
    if isinstance(current, RunningJob):
        _current.set(current := current.make_context())
    return current


def current_run() -> RunningJob | None:
    """
    The internal state of the run that this code is part of.
    """
    current = _current.get()
    return running_job(current) if isinstance(current, JobContext) else current


def running_job(context: JobContext) -> RunningJob | None:
    """
    Return the internal state of the run that a context belongs to. None if the job was called directly, without a worker.
    """
    return context._job  # noqa: SLF001  # hidden from users, not from this module


def make_current(context: JobContext | RunningJob) -> None:
    """
    Make `context` the current job, for the rest of a copy of the context variables that is thrown away after the run.
    A RunningJob gets its context only if some code asks for it.
    """
    _current.set(context)
