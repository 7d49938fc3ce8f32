"""
The threads of a worker, and how it ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import queue as stdlib_queue
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from queue import Empty

from sqlalchemy import Engine

from .._database import database_of
from .._database.connections.connecting import check_copying
from .._execution.event_loop import HandlerLoop
from .._execution.timeouts import Timeouts
from .._jobs.context import RunningJob
from .._jobs.delivery import Delivery
from .._jobs.outcomes import Outcome, Status
from .._queue import QueueParts
from .._schedules.scheduler import Scheduler
from .._telemetry.logs import log
from .._telemetry.tracing import untraced
from ..events import WorkerInterrupted, WorkerStopping
from .claimer import MAX_JOBS, Claimer
from .in_flight import InFlight
from .isolation.loading import QueueLoader
from .isolation.pool import ChildPool
from .lease_renewer import LeaseRenewer
from .maintenance import Maintenance
from .outages import DATABASE_ERRORS, OutageMonitor
from .settings import Settings
from .settler import Settler
from .signals import in_main_thread
from .slots import Slots
from .startup import start_up
from .steering import Steering
from .wakeups import ChangeListener
from .watchdog import Watchdog

__all__ = ["Supervisor"]

HAND_BACK_DELAY = 5.0
GRACE = 5.0  # seconds that the database has for the last claim, and then for the last outcomes
LAST_TRY = 1.0
ENDING_TICK = 0.02


class Supervisor:
    """
    Starts the threads of a worker, watches them, and ends them so that no job is lost.

    The thread of `run` never talks to the database, so that the worker can always be stopped. It ends in two steps. First it claims nothing
    more, and running jobs go on. Then it stops waiting for them.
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
    ) -> None:
        self.host_loop = None if host is None else host.get_loop()
        """The application's event loop, if async handlers run there."""
        database, consumer, registry, listeners = parts.database, parts.consumer, parts.registry, parts.listeners
        self._settings, self._consumer, self._registry = settings, consumer, registry
        self._local_wakeups = parts.pusher.local_wakeups
        self._emit = partial(listeners.emit, worker=settings.name, queues=settings.queues)
        self._is_embedded = is_embedded
        """It runs inside another program, which nobody starts again when the worker ends."""
        self.process = os.getpid()
        self.thread: int | None = None
        """The thread of `run`."""
        self.signals: stdlib_queue.SimpleQueue[int | None] = stdlib_queue.SimpleQueue()
        """Numbers of signals, for the thread of `run`. None only wakes it."""
        self.checked: Future[None] = Future()
        """Done when the configuration has been checked, which needs no database."""
        self.checked.set_running_or_notify_cancel()  # so that whoever waits for it cannot cancel it
        self._database = database
        self.has_started = False
        """The database and its tables have been found."""
        self.reason: str | None = None
        """Why the worker ends."""
        self.stopping = threading.Event()
        self._closing = threading.Event()
        self.finished = threading.Event()
        self._asked_at = math.inf
        self._aborted_because: str | None = None
        self._error: BaseException | None = None
        self._stuck: set[RunningJob] = set()
        self._watchdog = Watchdog(None)
        self.in_flight = InFlight()
        self.outages = OutageMonitor(patience)
        self._start_up = partial(start_up, settings, database, registry, emit=self._emit, outages=self.outages, stop=self.stopping)
        self._timeouts = Timeouts(self._note_stuck)
        self._listener = ChangeListener(settings, database=database, consumer=consumer, outages=self.outages)
        self._steering = Steering(database, consumer, self.in_flight, restart=self._restart, wake=self._listener.wakeup.set)
        self._scheduler = Scheduler(database, parts.pusher, parts.schedules)
        self._maintenance = Maintenance(
            settings,
            database=database,
            consumer=consumer,
            in_flight=self.in_flight,
            listener=self._listener,
            steering=self._steering,
            keep_failed=parts.keep_failed,
        )
        self._renewer = LeaseRenewer(settings, consumer=consumer, in_flight=self.in_flight, outages=self.outages)
        self._settler = Settler(
            settings,
            consumer=consumer,
            listeners=listeners,
            in_flight=self.in_flight,
            outages=self.outages,
            wakeup=self._listener.wakeup,
        )
        self._loop = HandlerLoop(host, lifespan=self._registry.lifespan, on_death=self.fail)
        self._children = ChildPool(settings, app=parts, listeners=listeners, find_loader=find_loader, fail=self.fail)
        self._slots = Slots(
            settings,
            app=parts,
            listeners=listeners,
            in_flight=self.in_flight,
            renewer=self._renewer,
            settler=self._settler,
            timeouts=self._timeouts,
            loop=self._loop,
            children=self._children,
            wakeup=self._listener.wakeup,
            fail=self.fail,
        )
        self._claimer = Claimer(
            settings,
            consumer=consumer,
            registry=registry,
            emit=self._emit,
            in_flight=self.in_flight,
            slots=self._slots,
            settler=self._settler,
            outages=self.outages,
            listener=self._listener,
        )
        self._claiming = self._thread("claim", self._claim)
        self._settling = self._thread("settle", lambda: self._settler.run(self._closing))
        self._renewing = self._thread("renew", lambda: self._renewer.run(self._closing))
        self._maintaining = self._thread("maintain", lambda: self._maintenance.run(self._closing))
        self._scheduling = self._thread("schedule", lambda: self._scheduler.run_until(self._closing))
        self._running = [self._thread(f"slot-{number + 1}", self._slots.run) for number in range(settings.concurrency)]

    def run(self) -> bool:
        """
        Work until the worker has to end. Returns False if running jobs were cut short.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        if self._children.is_needed():
            self._children.check()
            self._maintenance.steer_faster()
        if self.host_loop is not None:
            self._check_connecting()
        self.checked.set_result(None)
        with in_main_thread(self.signals):
            self._watchdog = Watchdog(self._settings.lease if self._settings.exit_on_stuck else None)
            self._watchdog.reset()  # before the first job can start
            for thread in (self._settling, self._renewing, *self._running, self._claiming):
                thread.start()
            return self._watch()

    def run_once(self) -> bool:
        """
        Run at most one job in this thread. Returns whether there was one.

        Raises:
            UnusableDatabase: the database cannot be used.
        """
        claimed: list[RunningJob] = []
        if self._start_up():
            self._look_at_controls()
            claimed = self._claimer.claim(1, 0, self.stopping, max_jobs=1)
            self._emit(WorkerStopping, reason="once")
        self._settling.start()
        self._renewing.start()
        for held in claimed:
            self._slots.run_here(held)
        self._watch()
        self._listener.close()
        return bool(claimed)

    def stop(self, reason: str) -> None:
        """
        Claim nothing more, return the jobs that wait for a slot, and let the running ones finish.
        """
        self.reason = self.reason or reason
        self._asked_at = min(self._asked_at, time.monotonic())
        self.stopping.set()
        self.outages.limit_patience()
        self._slots.drain()
        self._listener.wakeup.set()
        self.signals.put(None)
        if running := len(self.in_flight.running()):
            log.info("%s: no more jobs are taken, %d are running", reason, running)

    def abort(self, why: str = "the shutdown was cancelled") -> None:
        """
        Stop waiting for running jobs, as after a second signal.
        """
        self._aborted_because = why

    def _check_connecting(self) -> None:
        engine, source = self._database.engine, self._database.source  # which raises without a database or its driver
        if isinstance(source, Engine) and source.dialect.is_async and (kind := database_of(engine.dialect)).locks_rows:
            check_copying(engine, kind, source)

    def _look_at_controls(self) -> None:
        """
        Before the first claim, as a queue may be paused.
        """
        with contextlib.suppress(*DATABASE_ERRORS):
            self._steering.run()

    def _restart(self) -> None:
        if self._is_embedded:
            log.warning("a restart was asked for: restart the program that this worker runs in")
        else:
            self.stop("restart")

    def fail(self, error: BaseException) -> None:
        """
        End the worker with this error: an idle worker that only looks alive is worse.
        """
        self._error = self._error or error
        self.signals.put(None)

    def _thread(self, name: str, run: Callable[[], object]) -> threading.Thread:
        @untraced()
        def work() -> None:
            try:
                run()
            except BaseException as error:
                self.fail(error)
            self.signals.put(None)

        return threading.Thread(target=work, name=f"sqlqueue-{name}", daemon=True)

    def _claim(self) -> None:
        settings = self._settings
        try:
            if self._start_up():
                self.has_started = True
                self._maintenance.register()
                self._look_at_controls()
                self._maintaining.start()
                self._scheduler.try_to_run(self.stopping)  # before the first claim, which may be the last with stop_when_empty
                self._scheduling.start()
                wakeups = self._local_wakeups
                with wakeups.subscribe(settings.queues, self._listener.wakeup.set) if settings.notify else contextlib.nullcontext():
                    limit = self._claimer.run(self.stopping)
                self.reason = self.reason or limit
                if limit != MAX_JOBS:
                    self._slots.drain()
                with contextlib.suppress(*DATABASE_ERRORS):
                    self._consumer.give_back()
        finally:
            self._listener.close()
            if self.has_started:
                self._emit(WorkerStopping, reason=self.reason or "error")

    def _watch(self) -> bool:
        """
        Wait for the end of the worker, and act on signals. Returns False if jobs were cut short.
        """
        timeout = math.inf if self._settings.shutdown_timeout is None else self._settings.shutdown_timeout
        signals = 0
        is_clean = False
        try:
            while not self._has_ended():
                self._watchdog.reset()
                tick = min(1.0, self._settings.lease / 12) if self._claiming.is_alive() and not self.stopping.is_set() else ENDING_TICK
                with contextlib.suppress(Empty):
                    if (number := self.signals.get(timeout=tick)) is not None:
                        signals += 1
                        self.stop(signal.Signals(number).name)
                self._renewer.expire_unconfirmed()  # here too: the thread that renews may be waiting for an answer
                self.outages.check()
                if self._aborted_because is not None:
                    self._hand_back(self._aborted_because)
                    break
                if signals > 1 or time.monotonic() >= self._asked_at + timeout:
                    self._hand_back("second signal" if signals > 1 else f"{timeout:g} s to shut down are over")
                    break
            else:
                is_clean = not self._stuck and self._error is None
        finally:
            self._watchdog.close()
            self._close(is_clean)
        if self._error is not None:
            raise self._error
        return is_clean

    def _has_ended(self) -> bool:
        if self._error is not None:
            return True
        if self._claiming.is_alive() and time.monotonic() < self._asked_at + GRACE:
            return False
        return self._stuck.issuperset(self.in_flight.all())

    def _hand_back(self, why: str) -> None:
        """
        Return running jobs to the database. Async handlers are cancelled, isolated ones are killed, plain ones go on.
        """
        running = [held for held in self.in_flight.running() if held not in self._stuck]
        # A job that must not be repeated is cut off in the middle, as by the death of its worker.
        once = self._registry.not_repeated()
        repeated = [held for held in running if held.delivery.name not in once]
        log.warning("%s: handing back %d running jobs, due again in %g s", why, len(repeated), HAND_BACK_DELAY)
        for held in repeated:
            held.mark_lost("its worker has stopped")
            if self.in_flight.end(held, Outcome(Status.RELEASED, HAND_BACK_DELAY)):
                self._settler.put(held)
                held.interrupt()  # now, as its transaction may hold a lock that the settlement needs
        # In a thread of its own, as a listener must not keep the process from ending.
        ids = tuple(held.delivery.id for held in running)
        self._thread("emit", lambda: self._emit(WorkerInterrupted, reason=why, running=ids)).start()

    def _close(self, is_clean: bool) -> None:
        """
        Write the outcomes of jobs that have ended, and end the threads. Threads of handlers may go on if their jobs have not ended.
        """
        until = time.monotonic() + GRACE
        self.stopping.set()
        self._slots.drain()
        self._slots.close()
        self._listener.wakeup.set()
        self._settler.close()
        self._settling.join(GRACE)
        self._closing.set()
        self._settling.join(LAST_TRY)
        if self._claiming.is_alive():  # it may be adding jobs
            self._claiming.join(max(until - time.monotonic(), 0.0))
        if not self._settling.is_alive():
            (last_try := self._thread("settle", self._settler.settle_rest)).start()
            last_try.join(max(until - time.monotonic(), LAST_TRY))
        for held in self.in_flight.all():
            log.error("job %d (%s) is left behind, as if its worker had died", *held.label, job=held.delivery)
            held.mark_lost("its worker has stopped")
        self._timeouts.close()
        # After the settler has ended: the cancellation of a job that must not be repeated would be settled as a retry.
        self._loop.close(GRACE)
        self._registry.close_outlets()
        self._children.close()
        for thread in (self._renewing, self._maintaining, self._scheduling, *(self._running if is_clean else ())):
            if thread.ident is not None:  # it was started
                thread.join(max(until - time.monotonic(), 0.0))

    def _note_stuck(self, delivery: Delivery) -> None:
        if self._settings.exit_on_stuck and (held := self.in_flight.get(delivery.id)) is not None:
            self._stuck.add(held)
            self.stop(f"job {delivery.id} ({delivery.name}) is stuck")
