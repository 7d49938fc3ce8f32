"""
The slots: threads that run handlers.
"""

from __future__ import annotations

import contextlib
import queue as stdlib_queue
import threading
import time
from collections import deque
from collections.abc import Callable
from queue import Empty

from .._execution.chunks import into_runs, run_chunk
from .._execution.event_loop import HandlerLoop
from .._execution.loop_pools import use_separate_pools
from .._execution.runner import Application, emit_attempted, run_delivery
from .._execution.timeouts import Timeouts
from .._jobs.context import RunningJob
from .._jobs.outcomes import RETURNED, Outcome
from .._telemetry.event_bus import Listeners
from .._telemetry.logs import log
from ..events import JobProcessing, JobProgressed
from .async_jobs import AsyncJobs
from .in_flight import InFlight
from .isolation.pool import ChildPool
from .lease_renewer import LeaseRenewer
from .settings import Settings
from .settler import Settler
from .wakeups import Wakeup

__all__ = ["Slots"]

PREFETCH_SECONDS = 0.1  # how much work to prefetch, estimated from recent jobs
MAX_WAIT = 0.5  # seconds after which a job that has not started is returned, because that estimate was wrong
RUNS_PER_PREFETCH = 4  # from then on, how many jobs have to run for the prefetch to grow by one
MAX_SAMPLE_SECONDS = 10.0  # longer jobs count as that long
MIN_SAMPLES = 6
MAX_PREFETCHED = 3000


class Slots:
    """
    Runs each job in a slot, a thread. An async job only starts there, and goes on on an event loop.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        app: Application,
        listeners: Listeners,
        in_flight: InFlight,
        renewer: LeaseRenewer,
        settler: Settler,
        timeouts: Timeouts,
        loop: HandlerLoop,
        children: ChildPool,
        wakeup: Wakeup,
        fail: Callable[[BaseException], None],
    ) -> None:
        self._settings = settings
        self._app = app
        self._listeners = listeners
        self._in_flight = in_flight
        self._renew = renewer.renew_one
        self._settler = settler
        self._timeouts = timeouts
        self._children = children
        self._wakeup = wakeup
        self._guard = threading.Lock()
        self._waiting: stdlib_queue.SimpleQueue[tuple[list[RunningJob], float] | None] = stdlib_queue.SimpleQueue()
        """Single jobs and chunks, and the time by which each has to start."""
        self._total_put = 0
        self._claims: deque[tuple[float, int]] = deque()
        """For each recent claim that time, and `_total_put` after it. A SimpleQueue cannot be inspected."""
        self._runs_at_overdue: int | None = None
        """How many jobs had run when one last waited too long."""
        self._busy: deque[None] = deque()
        """A counter that needs no lock."""
        self.given = 0
        """How many jobs have been put here and were not returned."""
        self.wake_at = -1
        """The claimer wants to be woken when so few jobs are left."""
        self._is_draining = False
        self._is_stopping = lambda: self._is_draining  # shared by all jobs: a bound method would be a new object for each
        self._average: float | None = None
        self._window = settings.concurrency + MIN_SAMPLES
        """Over how many jobs the average goes. More after a large claim, where a few that waited for the GIL would distort it."""
        self._last_start = self._resume_at = 0.0
        self._loop = loop
        self._async = AsyncJobs(settings, app=app, timeouts=timeouts, loop=loop, max_wait=MAX_WAIT, end=self._end, fail=fail)

    @property
    def busy(self) -> int:
        """
        How many single jobs and chunks wait for a slot or have one.
        """
        return len(self._busy)

    @property
    def prefetch(self) -> int:
        """
        How many jobs should wait for a slot, so that none is ever idle: as many as start within a tenth of a second.
        """
        if self._average is None or (self.busy >= self._settings.concurrency and time.monotonic() - self._last_start > PREFETCH_SECONDS):
            return 0
        estimate = min(int(self._settings.concurrency * PREFETCH_SECONDS / max(self._average, 1e-6)), MAX_PREFETCHED)
        if self._runs_at_overdue is None:
            return estimate
        # Grow back slowly, or a workload that keeps fooling the estimate would be claimed and returned over and over.
        return min(estimate, max(self.given - self.busy - self._runs_at_overdue, 0) // RUNS_PER_PREFETCH)

    def put(self, jobs: list[RunningJob]) -> None:
        """
        Run these jobs as soon as there is a slot for them.
        """
        self._last_start = time.monotonic()  # the slots were not slow while they had nothing to start
        start_by = self._last_start + MAX_WAIT  # not counted from the claim: on a slow database nothing would ever start
        runs = into_runs(jobs)
        self._window = max(self._settings.concurrency, len(runs)) + MIN_SAMPLES
        with self._guard:
            self._busy.extend([None] * len(runs))
            self.given += len(jobs)
            for run in runs:
                self._waiting.put((run, start_by))
            self._total_put += len(runs)
            self._claims.append((start_by, self._total_put))

    def pause(self, seconds: float) -> None:
        """
        Start no job for a moment, which leaves the GIL to the caller.
        """
        self._resume_at = time.monotonic() + seconds

    def run(self) -> None:
        """
        Be a slot until `close` is called.
        """
        use_separate_pools()  # a plain handler may call asyncio.run()
        while (waiting := self._waiting.get()) is not None:
            jobs, start_by = waiting
            held = jobs[0]
            if (now := time.monotonic()) < self._resume_at:
                time.sleep(self._resume_at - now)
            if now > start_by:
                self._runs_at_overdue = self.given - self.busy
                self._return(jobs)
            elif held.delivery.chunk is not None:
                self._run_chunk(jobs)
            elif held.delivery.name in self._app.registry.async_names and not self._children.is_isolated(held.delivery.name):
                if self._start(jobs):
                    self._async.start(held, start_by)
            else:
                self.run_here(held)
            self._busy.pop()
            if len(self._busy) <= self.wake_at:
                self.wake_at = -1
                self._wakeup.set()

    def run_here(self, held: RunningJob) -> None:
        """
        Run a job in this thread, or wait here for its child process.
        """
        if held.delivery.chunk is not None:
            self._run_chunk([held])
        elif not self._start([held]):
            return
        elif self._children.is_isolated(held.delivery.name):
            self._end(held, self._children.run(held))
        else:
            self._end(held, run_delivery(self._app, held, timeouts=self._timeouts, loop=self._loop))

    def _run_chunk(self, jobs: list[RunningJob]) -> None:
        """
        A chunk keeps its slot until all its calls have ended, also if its handler is async.
        """
        if not self._start(jobs):
            return
        for held, outcome in zip(jobs, run_chunk(self._app.registry, jobs, self._call_and_wait), strict=True):
            self._end(held, outcome)

    def _call_and_wait(self, held: RunningJob) -> Outcome:
        if held.delivery.name in self._app.registry.async_names:
            return self._async.run_and_wait(held)
        return run_delivery(self._app, held, timeouts=self._timeouts, loop=self._loop)

    def _return(self, jobs: list[RunningJob]) -> None:
        for held in jobs:
            self._end(held, RETURNED)

    def return_waiting(self) -> None:
        """
        Return the jobs that wait for a slot to the database.
        """
        with contextlib.suppress(Empty):
            while (waiting := self._waiting.get_nowait()) is not None:
                self._busy.pop()
                self._return(waiting[0])
            self._waiting.put(None)  # which asks a slot to end

    def return_overdue(self) -> None:
        """
        Return all waiting jobs if one has waited too long. Call it often, from one thread.

        Other workers can take them then, and the next claim applies pauses, priorities and cancelled batches afresh.
        """
        while self._claims and time.monotonic() > self._claims[0][0]:
            put_later = self._total_put - self._claims.popleft()[1]
            if self._waiting.qsize() > put_later:
                self._runs_at_overdue = self.given - self.busy
                self.return_waiting()

    def drain(self) -> None:
        """
        Start nothing more, and return the jobs that wait.
        """
        self._is_draining = True
        self.return_waiting()

    def close(self) -> None:
        """
        Let all threads end after their jobs.
        """
        for _ in range(self._settings.concurrency):
            self._waiting.put(None)

    def _start(self, jobs: list[RunningJob]) -> bool:
        """
        Note that a job or a chunk starts. Returns False if it must not: then it is returned to the database.
        """
        # A chunk checks its own members.
        if not self._is_draining and (jobs[0].delivery.chunk is not None or jobs[0].may_start):
            self._last_start = now = time.monotonic()
            for held in jobs:
                held.started = now
            if not self._is_draining:  # again: a worker that stops returns all jobs without `started`, and those must not run
                for held in jobs:
                    self._announce(held)
                return True
        for held in jobs:
            held.started = None
        self._return(jobs)
        return False

    def _announce(self, held: RunningJob) -> None:
        delivery = held.delivery
        held.is_stopping = self._is_stopping
        held.renew = self._renew
        if JobProgressed in self._listeners.kinds:
            held.emit_progress = self._listeners.progress_of(delivery, self._settings.name)
        if delivery.reclaimed_from is not None and delivery.chunk in (None, delivery.id):  # one line for a chunk
            until = "" if delivery.held_until is None else f" until {delivery.held_until:%Y-%m-%d %H:%M:%S} UTC"
            attempt = f"attempt {delivery.attempt} of {delivery.max_attempts}"
            log.warning(
                "job %d (%s) was held by %s%s, runs again as %s", *held.label, delivery.reclaimed_from, until, attempt, job=delivery
            )
        if self._listeners.kinds:
            self._listeners.emit(JobProcessing, delivery, worker=self._settings.name)

    def _end(self, held: RunningJob, outcome: Outcome, share: float = 1.0) -> None:
        """
        Leave a job that has ended to the settler.

        Args:
            share: the part of a slot that it has needed.
        """
        settings = self._settings
        if outcome is RETURNED:
            with self._guard:
                self.given -= 1
        if held.started is not None:
            held.took = time.monotonic() - held.started
            took = min(held.took * share, MAX_SAMPLE_SECONDS)
            self._average = took if self._average is None else self._average + (took - self._average) / self._window
            if self._listeners.kinds:
                emit_attempted(self._listeners, held.delivery, settings.name, outcome, held.took)
        if self._in_flight.end(held, outcome):
            if outcome.committed and not held.delivery.has_followers and not held.is_async:  # listeners must not block an event loop
                self._settler.finish(held)
            else:
                self._settler.put(held)
        if held.delivery.reclaimed_from is not None:
            self._wakeup.set()  # what was not allowed to run beside it may be claimed
