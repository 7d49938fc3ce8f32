"""
The threads of a worker, and how it ends.
"""

import asyncio
import math
import threading
import time
from collections import Counter
from collections.abc import Callable
from functools import partial

from sqlalchemy import Engine

from sqlqueue._database import database_of
from sqlqueue._database.connections.connecting import check_copying
from sqlqueue._database.connections.quota import ConnectionQuota, Urgency, within_quota
from sqlqueue._execution.async_handlers.event_loop import HandlerLoop
from sqlqueue._execution.async_handlers.loop_pools import use_separate_pools
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.health_thresholds import UNHEALTHY_AFTER
from sqlqueue._model.jobs.tasks import entering
from sqlqueue._model.logs import log, logged_shard
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue._model.stalled_logs import LOG_PATIENCE, impatient_logging
from sqlqueue._model.telemetry.tracing import untraced
from sqlqueue._queue import QueueParts
from sqlqueue.errors import UnusableDatabase
from sqlqueue.events import WorkerInterrupted, WorkerStopping

from .health import STARTING, Health
from .isolation.loading import QueueLoader
from .pipeline.host import WorkerHost
from .policy import shutdown
from .policy.claiming import REACHED_MAX_TIME
from .policy.shutdown import STAGE_TIMEOUT
from .process.main_thread import MainThread
from .running_jobs import RunningJobs
from .services import Services
from .settings import Environment, Settings
from .wakeups import SocketWakeup

__all__ = ["Supervisor"]

LAST_SETTLE_SECONDS = 1.0  # the last settlement gets this long even when the grace period is over
SWEEP_SECONDS = 3.0  # a cron worker with `--max-time=55` is still gone before the next one starts


class Supervisor:
    """
    Gives each of the `Services` a thread, watches them, and ends them so that no job is lost.

    The thread of `run` never talks to the database, so that the worker can always be stopped.
    """

    def __init__(
        self,
        settings: Settings,
        parts: QueueParts,
        patience: float,
        *,
        find_loader: Callable[[], QueueLoader],
        is_embedded: bool = False,
        host: asyncio.Task[None] | None = None,
        loop: HandlerLoop | None = None,
    ) -> None:
        self._main = MainThread(self.stop, self.show_stacks)
        self._uses_host_loop = host is not None
        """Async handlers run on the application's event loop."""
        self._settings = settings
        self._database = parts.database
        self._libraries = parts.registry.libraries
        self._is_embedded = is_embedded
        """It runs inside another program, which nobody starts again when the worker ends."""
        self._closing = threading.Event()
        self._has_ready_slot = threading.Event()
        self._is_serving = False
        self._asked_at = math.inf
        self._aborted_because: str | None = None
        self._error: BaseException | None = None
        self._stuck: set[HeldJob] = set()
        self._file_problem: str | None = None
        make_host = partial(
            WorkerHost, find_loader=find_loader, task=host, loop=loop, fail=self.fail, on_stuck=self._note_stuck
        )
        environment = Environment(new_wakeup=SocketWakeup)
        services = Services(settings, parts, environment, make_host=make_host, patience=patience, restart=self._restart)
        self.services = services
        self._jobs = RunningJobs(services.in_flight, services.host.stacks_of)
        self._quota = ConnectionQuota(lambda: len(services.in_flight) <= 1, lambda: services.listener.may_connect)
        self._claiming = self._service("claim", self._claim, Urgency.JOBS)
        self._settling = self._service("settle", self._settle, Urgency.JOBS)
        renew = services.blocked_threads.timed("renew", services.renewer.step)
        self._renewing = self._service("renew", partial(self._repeat, renew), Urgency.RENEWAL)
        beat = partial(self._repeat, services.heartbeat.step, then=services.deregister)
        fire = partial(self._repeat, services.scheduling.step, then=services.withdraw_schedules)
        self._periodic = [
            self._service("steer", partial(self._repeat, services.steering.step), Urgency.CONTROLS),
            self._service("heartbeat", beat, Urgency.HEARTBEAT),
            self._service("maintain", partial(self._repeat, services.maintenance.step), Urgency.CHORES),
            self._service("schedule", fire, Urgency.CHORES),
        ]
        self._running = [
            self._thread(f"slot-{number + 1}", partial(self._serve_slot, number))
            for number in range(settings.concurrency)
        ]

    @property
    def reason(self) -> str | None:
        return self.services.reason

    @property
    def counts(self) -> Counter[str]:
        return self.services.in_flight.counts

    @property
    def status(self) -> str:
        if self.reason is not None:
            return "stopping"
        if (trouble := self.services.outages.trouble) is not None:
            return f"no database: {trouble}"
        return "running" if self.services.has_started else "starting"

    @property
    def health(self) -> Health:
        """
        The state for readiness and liveness probes. Any thread may read it, and no statement is sent.
        """
        outages = self.services.outages
        # In an outage a loop may hang in a statement that is not one of its duties.
        held_up = None if self.services.has_seen_outage else self.services.blocked_threads.longer_than(UNHEALTHY_AFTER)
        not_live = held_up or self._main.blocked_reason
        if self.reason is not None:
            return Health(self._jobs.describe_wait(self.reason), not_live)
        starting = None if self._is_serving else STARTING.not_ready
        return Health(outages.obstacle or starting, not_live)

    def check(self) -> None:
        """
        Check the configuration, which needs no database.
        """
        self.services.host.check()
        if self._uses_host_loop:
            self._check_connecting()

    def run(self) -> bool:
        """
        After `check`, work until the worker has to end. Returns False if running jobs were cut short.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        with self._main.owning_process(self._settings.watchdog, is_hosted=self._settings.hosting.owns_process):
            for thread in (self._settling, self._renewing, *self._running, self._claiming):
                thread.start()
            return self._watch()

    def run_once(self) -> bool:
        """
        Run at most one job in this thread. Returns whether there was one.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        services = self.services
        if services.start():
            deliveries = services.consumer.source.claim(services.intake.begin_claim(1, max_jobs=1))
            services.emit(WorkerStopping, reason="once")
            services.intake.start(deliveries)
        services.intake.close()
        waiting = services.slots.take()
        self._settling.start()
        self._renewing.start()
        if waiting is not None:
            services.host.serve_caller()
            services.slots.run((waiting[0], math.inf))
        self._watch()
        return waiting is not None

    def stop(self, reason: str, abort: bool = False) -> None:
        """
        Claim nothing more, return the jobs that wait for a slot, and let the running ones finish.

        With `abort`, return those too.
        """
        self._asked_at = min(self._asked_at, time.monotonic())
        self.services.stop(reason)
        if abort:
            self._aborted_because = reason
        elif running := len(self._jobs.all()):
            with impatient_logging():
                log.info("%s: no more jobs are taken, %d are running", reason, running)
        self._main.wake()

    def show_stacks(self) -> None:
        """
        Log the stack of each running job, in a new thread, because that waits for child processes.
        """
        self._thread("stacks", self._jobs.log_stacks).start()

    def fail(self, error: BaseException) -> None:
        """
        Stop the worker with this error, rather than let it idle and look alive.
        """
        self._error = self._error or error
        self._main.wake()

    def _check_connecting(self) -> None:
        engine = self._database.engine  # raises if there is no database, or its driver is missing
        source = self._database.source
        if isinstance(source, Engine) and source.dialect.is_async:
            kind = database_of(engine.dialect)
            if kind.locks_rows:
                check_copying(engine, kind, source)

    def _restart(self) -> None:
        if self._is_embedded:
            log.warning("a restart was asked for: restart the program that this worker runs in")
        else:
            self.stop("restart")

    def _note_stuck(self, delivery: Delivery) -> None:
        held = self.services.in_flight.get(delivery.id)
        if self._settings.exit_on_stuck and held is not None:
            self._stuck.add(held)
            self.stop(f"job {delivery.id} ({delivery.name}) is stuck")

    # --- the threads: each only calls `step` and sleeps

    def _thread(self, name: str, run: Callable[[], object]) -> threading.Thread:
        @untraced()
        def work() -> None:
            logged_shard.set(self._database.shard)
            try:
                run()
            except BaseException as error:
                self.fail(error)
            self._main.wake()

        return threading.Thread(target=work, name=f"sqlqueue-{name}", daemon=True)

    def _service(self, name: str, run: Callable[[], object], urgency: Urgency) -> threading.Thread:
        """
        A thread whose transactions count towards the worker's quota of connections.
        """

        def work() -> None:
            within_quota.set(partial(self._quota.taking, urgency))
            run()

        return self._thread(name, work)

    def _claim(self) -> None:
        services = self.services
        if services.start():
            self._has_ready_slot.wait()  # a child may take long to load, and jobs should not wait here meanwhile
            services.register()
            with services.claiming():
                for thread in self._periodic:  # not before, or two threads would fire the first schedules
                    thread.start()
                self._is_serving = True
                step = services.blocked_threads.timed("claim", services.claimer.step)
                _step_while(lambda: services.is_claiming, step, services.claimer.sleep)

    def _settle(self) -> None:
        settler = self.services.settler
        assert isinstance(settler.wakeup, SocketWakeup)
        step = self.services.blocked_threads.timed("settle", settler.step)
        _step_while(lambda: not (settler.is_closed or self._closing.is_set()), step, settler.wakeup.wait)

    @impatient_logging()  # a stalled log must stop neither renewals nor heartbeats
    def _repeat(self, step: Callable[[float], float], then: Callable[[], object] = lambda: None) -> None:
        _step_while(lambda: not self._closing.is_set(), step, self._closing.wait)
        then()

    def _serve_slot(self, number: int) -> None:
        if number < self._settings.hosting.ready_children:
            self.services.host.start_child()
        self._has_ready_slot.set()
        use_separate_pools()  # a plain handler may call asyncio.run()
        slots = self.services.slots
        with entering(library.slot() for library in self._libraries):
            while (waiting := slots.take(wait=True)) is not None:
                slots.run(waiting, wait=False)

    # --- the end

    @impatient_logging()
    def _watch(self) -> bool:
        """
        Wait for the end of the worker, and act on signals. Returns False if jobs were cut short.
        """
        services = self.services
        is_clean = False
        try:
            while isinstance(action := self._decide(), shutdown.KeepRunning):
                self._main.sleep(action.seconds)
                # Done here too, because the renewer's thread may be waiting for the database.
                services.renewer.expire_unconfirmed(time.monotonic())
                services.outages.check()
                self._check_file()
                if self.reason is not None and self._settings.max_jobs != 1:  # `--once` stops as its job starts
                    self._jobs.remind_of_wait(self.reason)
            if isinstance(action, shutdown.HandBack):
                self._hand_back(action.why)
            else:
                is_clean = not self._stuck and self._error is None
        finally:
            self._main.cancel_watchdog()
            self._close(is_clean)
        if isinstance(self._error, UnusableDatabase):  # a new connection may have met the new file first
            self._file_problem = self._file_problem or services.file.problem
        if self._file_problem is not None:
            raise UnusableDatabase(self._file_problem) from self._error
        if self._error is not None:
            raise self._error
        return is_clean

    def _check_file(self) -> None:
        if self._file_problem is None and (problem := self.services.file.problem) is not None:
            self._file_problem = problem
            self.stop("the database file is gone")

    def _decide(self) -> shutdown.KeepRunning | shutdown.HandBack | shutdown.Close:
        is_claiming = self._claiming.is_alive()  # first, as it may add jobs
        jobs = len([held for held in self.services.in_flight.all() if held not in self._stuck])
        has_failed = self._error is not None
        situation = shutdown.Situation(is_claiming, jobs, self._asked_at, self._aborted_because, has_failed)
        settings = self._settings
        return shutdown.decide(time.monotonic(), situation, lease=settings.lease, timeout=settings.shutdown_timeout)

    def _hand_back(self, why: str) -> None:
        running = [held for held in self.services.in_flight.running() if held not in self._stuck]
        self.services.hand_back(why, running)
        # In a thread of its own, as a listener must not keep the process from ending.
        ids = tuple(held.delivery.id for held in running)
        self._thread("emit", lambda: self.services.emit(WorkerInterrupted, reason=why, running=ids)).start()

    def _close(self, is_clean: bool) -> None:
        """
        Write the outcomes of jobs that have ended, and end the threads.

        Threads of handlers may go on if their jobs have not ended.
        """
        services = self.services
        until = time.monotonic() + STAGE_TIMEOUT
        services.stop(None)
        services.slots.close()
        services.settler.close()
        self._await_settler(until)
        self._closing.set()
        self._await_settler(time.monotonic() + LAST_SETTLE_SECONDS)
        if self._claiming.is_alive():  # it may be adding jobs
            self._claiming.join(max(until - time.monotonic(), 0.0))
        if not self._settling.is_alive() or self._is_settler_held_up():
            last_try = self._thread("settle", impatient_logging()(services.settler.settle_rest))
            last_try.start()
            last_try.join(max(until - time.monotonic(), LAST_SETTLE_SECONDS))
        written = services.settler.unreported
        if written:
            log.warning("%d outcomes are written, but the log or a listener has not taken them in time", len(written))
        for held in services.in_flight.all():
            if held not in written:
                log.error("job %d (%s) is left behind, as if its worker had died", *held.label, job=held.delivery)
                held.leave_behind()
        services.host.close()
        for thread in (self._renewing, *self._periodic, *(self._running if is_clean else ())):
            if thread.ident is not None:  # it was started
                thread.join(max(until - time.monotonic(), 0.0))
        # A limit has ended it, as under cron. With several processes it is their supervisor that watches the time.
        if is_clean and services.has_started and (self._asked_at == math.inf or self.reason == REACHED_MAX_TIME):
            self._sweep()
        self._database.stop_watching()

    def _sweep(self) -> None:
        sweep = partial(self.services.sweep, time.monotonic() + SWEEP_SECONDS)
        sweeping = self._service("sweep", sweep, Urgency.CHORES)
        sweeping.start()
        sweeping.join(STAGE_TIMEOUT)

    def _await_settler(self, until: float) -> None:
        while self._settling.is_alive() and time.monotonic() < until and not self._is_settler_held_up():
            self._settling.join(shutdown.SHUTDOWN_POLL_SECONDS)

    def _is_settler_held_up(self) -> bool:
        return self.services.settler.held_up_for > LOG_PATIENCE


def _step_while(
    condition: Callable[[], bool], step: Callable[[float], float], sleep: Callable[[float], object]
) -> None:
    while condition():
        next_step = step(time.monotonic())
        pause = next_step - time.monotonic()
        if pause > 0 and condition():
            sleep(pause)
