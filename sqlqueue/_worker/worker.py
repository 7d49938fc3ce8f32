"""
Worker: what an application starts and stops.
"""

import asyncio
import contextlib
import math
import os
import secrets
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, fields
from datetime import timedelta
from functools import partial

from sqlqueue._consumer.consumer import host_name
from sqlqueue._consumer.deliveries import check_lease, check_queues, check_weights
from sqlqueue._execution.async_handlers.blocking_calls import BlockingCalls
from sqlqueue._execution.async_handlers.event_loop import HandlerLoop
from sqlqueue._execution.async_handlers.windows_loops import check_host_loop, loop_factory
from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.jobs.options import check_integer
from sqlqueue._model.jobs.tasks import Process, entering
from sqlqueue._model.logs import log, logged_shard, staying_enabled
from sqlqueue._model.stalled_logs import impatient_logging
from sqlqueue._model.telemetry.tracing import flush_before_exit, untraced
from sqlqueue._model.threads import start_thread
from sqlqueue._queue import Queue, parts_of
from sqlqueue.errors import OptionError, RegistrationError

from .all_shards import AllShards
from .health import Health
from .isolation.loading import QueueLoader, check_factory
from .settings import Hosting, Settings
from .startup import check_async_jobs, check_named_shards, check_sessions
from .supervisor import Supervisor

__all__ = ["Summary", "Worker", "health_of", "process_of", "request_stop", "set_hosting", "wait_for_tables"]

DEFAULT_ASYNC = 100
MAX_ASYNC = 10_000
SHORTEST_POLL = 0.005
LONGEST_POLL = 86_400.0


class _Run:
    """
    A worker from one start to its stop, as other threads see it.
    """

    def __init__(self, supervisor: Supervisor | AllShards, host: asyncio.Task[None] | None) -> None:
        self.supervisor = supervisor
        self.host_loop = None if host is None else host.get_loop()
        """The application's event loop, if async handlers run there."""
        self.process = os.getpid()
        self.thread: int | None = None
        self.checked: Future[None] = Future()
        """Done when the configuration has been checked, which needs no database."""
        self.checked.set_running_or_notify_cancel()  # so that whoever waits for it cannot cancel it
        self.finished = threading.Event()


@dataclass(slots=True)
class Summary:
    """
    What a worker did.
    """

    reason: str
    """Why it stopped."""
    seconds: float
    """How long it ran."""
    counts: Counter[str] = field(default_factory=Counter)
    """How many runs ended with each status, such as `"done"`."""

    def __str__(self) -> str:
        parts = [f"{self.counts[status]} {status}" for status in Status if self.counts[status] or status == Status.DONE]
        return f"stopped ({self.reason}) after {self.seconds:.1f} s: {', '.join(parts)}"


class Worker:
    """
    Runs the jobs of a queue.

    Args:
        queue: the queue to take jobs from. If it has shards, each gets a worker of its own with these options.
        queues: the names of the queues to take jobs from, in order of precedence. Or their weights: with
            `{"high": 3, "default": 1}` three starts of four go to `high` while both have jobs. Without it the worker
            takes jobs from all queues, also from new ones: the highest priority first, then the job that has been due
            for longest.
        concurrency: how many jobs run at once, each in a thread.
        async_concurrency: how many jobs run at once if they are `async def`, on one event loop. This number includes
            the jobs in threads, so it is at least `concurrency`. The default is 100.
        lease: how long a claim lasts, in seconds or as a timedelta. The worker renews it while the job runs.
        stop_when_empty: stop when no job is due and none runs here.
        max_jobs: stop after this many jobs.
        max_time: stop claiming after this many seconds.
        max_memory: stop when the process uses more than this many MiB.
        wait_for_database: how many seconds `run()` waits for the database at the start.
        shutdown_timeout: how many seconds running jobs have to finish after a signal or `stop()`. Then they are
            returned to the queue, due in 5 s, and have used no attempt. Async handlers are cancelled. Without it the
            worker waits as long as they take.
        poll_max: the longest pause between two polls of empty queues, in seconds. The pauses are short after a job, and
            end when the next known job is due. Idle workers of the same queues share their polls, so each needs fewer.
        notify: end a pause when a job is pushed: in this process, and on PostgreSQL and SQLite in any. False to only
            poll.
        force_listen: on PostgreSQL, listen for pushes also through a proxy that looks like a pooler. Only for one that
            gives each connection its own session of the server, such as PgBouncer in session mode.
        exit_on_stuck: stop when a handler does not react to its timeout for 30 s. Other jobs finish first. The stuck
            job has used an attempt, and runs again when its lease ends. In the main thread, `run()` also ends the
            process with exit code 1 when a handler has held the GIL for longer than the lease.
        isolated: run every handler in a child process, except for chunked ones and jobs with `isolated=False`.
        max_child_memory: replace a child process that uses more than this many MiB after a job. The default is
            `max_memory`.
        queue_factory: a top-level function that returns the configured queue in a child process. Needed for isolated
            jobs if importing their modules does not set the queue up.

    Example:
        `Worker(queue, ["high", "default"], concurrency=4).run()`
    """

    def __init__(
        self,
        queue: Queue,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        *,
        concurrency: int = 10,
        lease: float | timedelta | None = None,
        stop_when_empty: bool = False,
        max_jobs: int | None = None,
        max_time: float | timedelta | None = None,
        max_memory: int | None = None,
        wait_for_database: float | timedelta = 60,
        shutdown_timeout: float | timedelta | None = None,
        poll_max: float | timedelta | None = None,
        notify: bool = True,
        force_listen: bool = False,
        async_concurrency: int | None = None,
        exit_on_stuck: bool = False,
        isolated: bool = False,
        max_child_memory: int | None = None,
        queue_factory: Callable[[], Queue] | None = None,
    ) -> None:
        flags = {"notify": notify, "force_listen": force_listen, "exit_on_stuck": exit_on_stuck, "isolated": isolated}
        for option, value in flags.items():
            if type(value) is not bool:
                raise OptionError(f"{option} must be True or False")
        if force_listen and not notify:
            raise OptionError("force_listen and notify=False contradict each other")
        self.queue = queue
        self.queues: tuple[str, ...] = check_queues(queues)
        self.weights: Mapping[str, int] = check_weights(queues)
        self.concurrency: int = check_integer(concurrency, "concurrency", most=1000)
        self.async_concurrency: int = _async_count(async_concurrency, self.concurrency)
        self.lease: float = check_lease(lease)
        self.stop_when_empty = stop_when_empty
        self.max_jobs: int | None = None if max_jobs is None else check_integer(max_jobs, "max_jobs")
        self.max_time: float | None = None if max_time is None else seconds(max_time, "max_time")
        self.max_memory: int | None = None if max_memory is None else check_integer(max_memory, "max_memory")
        self.wait_for_database: float = seconds(wait_for_database, "wait_for_database")
        self._waits_for_tables = False
        self.shutdown_timeout: float | None = None
        if shutdown_timeout is not None:
            self.shutdown_timeout = seconds(shutdown_timeout, "shutdown_timeout")
        self.poll_max: float | None = None
        if poll_max is not None:
            self.poll_max = seconds(poll_max, "poll_max", minimum=SHORTEST_POLL, maximum=LONGEST_POLL)
        self.notify = notify
        self.force_listen = force_listen
        self.exit_on_stuck = exit_on_stuck
        self.isolated = isolated
        self.max_child_memory: int | None = None
        if max_child_memory is not None:
            self.max_child_memory = check_integer(max_child_memory, "max_child_memory")
        self._queue_factory = check_factory(queue_factory)
        self._hosting = Hosting()
        self.name: str = f"{host_name()}:{secrets.token_hex(3)}"
        self.summary: Summary | None = None
        """What the last run did."""
        self._guard = threading.Lock()
        self._current: _Run | None = None
        self._has_run = False
        self._stopped_early = False
        self._error: BaseException | None = None

    @property
    def status(self) -> str:
        """
        The worker's state, for a health check: "starting", "running", "stopping" or "stopped".

        It is "no database: …" while the worker waits for a usable database, and "stopped: …" after an error. With
        shards, it names those that are not running.
        """
        if (run := self._running) is None:
            return "stopped" if self._error is None else f"stopped: {self._error}"
        return run.supervisor.status

    def run(self) -> int:
        """
        Run jobs until a limit, a signal or `stop()`.

        Returns the exit code: 0, or 1 if running jobs were returned to the queue. In that case some handlers are still
        running in their threads. End the process with `os._exit`, which does not wait for them.

        In the main thread it catches SIGTERM, SIGINT, SIGQUIT and SIGUSR1. It also excludes existing objects from
        garbage collection (`gc.freeze`), lowers the GIL's switch interval (`sys.setswitchinterval`), and makes stdout
        and stderr discard what is written once their reader has gone.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        if self._run(self._begin(self.wait_for_database)):
            return 0
        flush_before_exit()
        return 1

    def run_once(self) -> bool:
        """
        Run at most one job in this thread. Returns whether there was one.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        return self._run(self._begin(self.wait_for_database, once=True), once=True)

    def start(self) -> None:
        """
        Run in a thread of its own, inside another program.

        That program handles the signals. If the database cannot be used, the worker waits for it indefinitely, and says
        so in `status` and in the log.

        Async handlers run on an event loop of the worker's, with separate connection pools. In an asyncio program use
        `async with` instead: then they run on the program's loop, and can share its engines and HTTP clients.

        Raises:
            RuntimeError: it is running already.
        """
        self._start(host=None)

    def _start(self, host: asyncio.Task[None] | None) -> _Run | None:
        if QueueLoader.is_loading:  # the application starts a worker on import, and this is a child of that worker
            return None
        self._stopped_early = False
        run = self._begin(math.inf, host)

        def work() -> None:
            try:
                self._run(run)
            except BaseException as error:
                if host is None or run.checked.done():
                    log.error("the worker has stopped: %s", error)
                else:
                    run.checked.set_exception(error)

        start_thread("sqlqueue-worker", work)
        return run

    def stop(self, timeout: float | None = None) -> None:
        """
        Stop claiming, let running jobs finish and settle, and wait for that at most `timeout` seconds.

        When called from a job, a listener or the event loop of async handlers, it does not wait. When called before the
        first `run()`, that run ends at once. After `start()`, check `status` to see whether the worker stopped by
        itself.
        """
        if (run := self._running) is None:
            self._stopped_early = not self._has_run
            return
        run.supervisor.stop("asked to")
        thread = threading.current_thread()
        if thread.ident != run.thread and not thread.name.startswith("sqlqueue-") and not self._needs_this_loop(run):
            run.finished.wait(timeout)

    async def __aenter__(self) -> Worker:
        """
        Start as `start()` does, but raise if the configuration is wrong. It does not wait for the database.
        """
        if (run := self._start(asyncio.current_task())) is not None:
            try:
                await asyncio.wrap_future(run.checked)
            except asyncio.CancelledError:
                await self.__aexit__()
                raise
        return self

    async def __aexit__(self, *error: object) -> None:
        if (run := self._running) is not None:
            run.supervisor.stop("asked to")
            # Not in the loop's default executor, which the running handlers may need to finish.
            with contextlib.closing(BlockingCalls(1)) as calls:
                await calls.run(
                    run.finished.wait, on_cancel=partial(run.supervisor.stop, "the shutdown was cancelled", abort=True)
                )

    def _needs_this_loop(self, run: _Run) -> bool:
        """
        Whether blocking this thread would keep async handlers from finishing.
        """
        with contextlib.suppress(RuntimeError):  # no loop runs here
            return asyncio.get_running_loop() is run.host_loop and parts_of(self.queue).registry.needs_event_loop()
        return False

    @property
    def _running(self) -> _Run | None:
        run = self._current
        # The child of a fork has none of its threads.
        return None if run is None or run.process != os.getpid() else run

    def _begin(self, patience: float, host: asyncio.Task[None] | None = None, *, once: bool = False) -> _Run:
        if QueueLoader.is_loading:
            raise RegistrationError(
                'the process of an isolated job imports your script: run the worker under if __name__ == "__main__":'
            )
        with self._guard:
            if self._running is not None:
                raise RuntimeError("this worker is running already")
            run = _Run(self._new_supervisor(patience, host, once), host)
            self._current = run
        self.summary = None
        self._error = None
        if self._stopped_early:
            run.supervisor.stop("asked to")
        self._has_run = True
        self._stopped_early = False
        return run

    def _new_supervisor(self, patience: float, host: asyncio.Task[None] | None, once: bool) -> Supervisor | AllShards:
        def make(queue: Queue, loop: HandlerLoop | None = None) -> Supervisor:
            find_loader: Callable[[], QueueLoader] = partial(QueueLoader.of, queue, self._queue_factory)
            if self._hosting.fork is not None:
                find_loader = QueueLoader.of_fork
            return Supervisor(
                settings_of(self),
                parts_of(queue),
                patience,
                find_loader=find_loader,
                is_embedded=is_embedded,
                host=host,
                loop=loop,
            )

        parts = parts_of(self.queue)
        is_embedded = math.isinf(patience)
        if self._hosting.is_patient:
            patience = math.inf
        if not parts.shards:
            return make(self.queue)
        if not (self.stop_when_empty or once):
            patience = math.inf  # nobody would restart the worker of one shard while the others go on
        makers = {name: partial(make, shard) for name, shard in parts.shards.items()}
        new_loop = loop_factory(parts.database, parts.registry)
        return AllShards(settings_of(self), makers, host, parts.registry.lifespan, new_loop)

    @untraced()
    @staying_enabled()
    def _run(self, run: _Run, *, once: bool = False) -> bool:
        began = time.monotonic()
        supervisor = run.supervisor
        run.thread = threading.get_ident()
        outer = logged_shard.set(parts_of(self.queue).database.shard)
        try:
            check_jobs(self)
            if run.host_loop is not None:
                check_host_loop(run.host_loop, parts_of(self.queue).database, parts_of(self.queue).registry)
            process = process_of(self)
            with entering(library.serving(process) for library in parts_of(self.queue).registry.libraries):
                if once:
                    return supervisor.run_once()
                supervisor.check()
                run.checked.set_result(None)
                return supervisor.run()
        except BaseException as error:
            self._error = error
            raise
        finally:
            reason = "error" if self._error is not None else supervisor.reason or "once"
            self.summary = Summary(reason, time.monotonic() - began, supervisor.counts)
            if self._error is None:
                with impatient_logging():
                    log.info("%s", self.summary)
            logged_shard.reset(outer)
            self._current = None
            run.finished.set()


def request_stop(worker: Worker, reason: str, *, abort: bool) -> bool:
    """
    Stop a worker as a signal does. `abort`, like a second one, hands back running jobs. False if it is not running.
    """
    if (run := worker._running) is not None:  # noqa: SLF001  # hidden from users, not from this module
        run.supervisor.stop(reason, abort)
    return run is not None


def health_of(worker: Worker) -> Health:
    """
    The state for readiness and liveness probes, of a worker without shards.
    """
    run = worker._running  # noqa: SLF001  # as above
    if run is None:
        return Health("starting" if worker.summary is None else "stopped")
    assert isinstance(run.supervisor, Supervisor)
    return run.supervisor.health


def check_jobs(worker: Worker) -> None:
    """
    Import the jobs, and check that their sessions can be opened and their shards fit.
    """
    parts = parts_of(worker.queue)
    registry = parts.registry
    registry.load()
    for database in [parts_of(shard).database for shard in parts.shards.values()] or [parts.database]:
        check_sessions(registry.jobs(worker.queues), database.sessions)
        check_async_jobs(registry.async_jobs(worker.queues), database.sessions)
    check_named_shards(registry, parts_of(parts.root).schedules, parts.database.shards)


def settings_of(worker: Worker) -> Settings:
    hidden = {"hosting": "_hosting", "waits_for_tables": "_waits_for_tables"}  # from users, not from this module
    names = [option.name for option in fields(Settings)]
    return Settings(**{name: getattr(worker, hidden.get(name, name)) for name in names})


def set_hosting(worker: Worker, hosting: Hosting) -> None:
    worker._hosting = hosting  # noqa: SLF001  # hidden from users, not from this module


def wait_for_tables(worker: Worker) -> None:
    """
    Let `wait_for_database` apply to missing tables too, for a command that may start before the migration.
    """
    worker._waits_for_tables = True  # noqa: SLF001  # as above


def process_of(worker: Worker) -> Process:
    return Process("worker", worker.name, worker.concurrency, worker.queues, has_weights=bool(worker.weights))


def _async_count(given: int | None, concurrency: int) -> int:
    if given is None:
        return max(DEFAULT_ASYNC, concurrency)
    if check_integer(given, "async_concurrency", most=MAX_ASYNC) < concurrency:
        raise OptionError(
            f"async_concurrency must be at least the concurrency, {concurrency}: async jobs may take all slots"
        )
    return given
