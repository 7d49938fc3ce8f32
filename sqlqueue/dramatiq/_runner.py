"""
Replaces the threads of Dramatiq's `Worker`.
"""

import logging
import os
import sys
import threading
import time
from collections.abc import Collection

import dramatiq
from sqlqueue._model.logs import log
from sqlqueue._model.telemetry.tracing import flush_before_exit
from sqlqueue._model.threads import start_thread
from sqlqueue._queue import Queue, parts_of
from sqlqueue._worker.health import Health
from sqlqueue._worker.process.forced_exit import exit_now
from sqlqueue._worker.settings import Hosting
from sqlqueue._worker.worker import health_of
from sqlqueue.cli.addresses import Address
from sqlqueue.cli.forks import METRICS_VARIABLE
from sqlqueue.cli.hosted import HostedWorker, native_queues, set_up_loggers
from sqlqueue.cli.work import metrics_served, probes_served
from sqlqueue.errors import OptionError, SqlQueueError

from ._command import Command

__all__ = ["Runner"]

POLL_SECONDS = 0.05
MAX_THREADS = 1000
PAUSED = "paused"
NEW_QUEUE = "a queue was declared"
SHUTDOWN = "shutdown"


class Runner:
    """
    Runs our worker, behind the interface of Dramatiq's `WorkerThread`.

    Our worker can neither pause nor change its queues, so for both it is stopped, and a new one takes its place.

    Raises:
        OptionError: the options are not valid.
    """

    def __init__(self, worker: dramatiq.Worker, queue: Queue, command: Command | None) -> None:
        if command is not None:
            set_up_loggers()
        self.paused = False
        self.paused_event = threading.Event()
        self.exit_code = 0
        self._broker = worker.broker
        self._chosen = set(worker.consumer_whitelist or ())
        self._queue = queue
        self._command = command
        self._concurrency = min(worker.worker_threads, MAX_THREADS)
        if worker.worker_threads > MAX_THREADS:
            log.warning("this process runs %d threads instead of %d", MAX_THREADS, worker.worker_threads)
        parts_of(queue).registry.load()
        self._native = set(native_queues(queue))
        self._configured = self._make_worker(["default"])
        """It is never started. It checks and holds the options, even if there is no queue yet."""
        if command is not None and command.processes > 1 and self._configured.worker.stop_when_empty:
            raise OptionError("--stop-when-empty needs --processes 1: the first process to end stops the others")
        self._hosted: HostedWorker | None = None
        self._error: BaseException | None = None
        self._is_stopped = False
        self._is_aborted = False
        self._is_replaced = False
        """The current worker was stopped for a pause or a new queue."""
        self._guard = threading.Lock()
        self._ended = threading.Event()

    def start(self) -> None:
        if unknown := self._chosen - self._queues():
            log.warning("these queues are not watched until they are declared: %s", ", ".join(sorted(unknown)))
        start_thread("sqlqueue-dramatiq", self._run)

    def is_alive(self) -> bool:
        return not self._ended.is_set()

    def pause(self) -> None:
        with self._guard:
            self.paused = True
            self._is_replaced = True
            if self._hosted is None:
                self.paused_event.set()
        self._stop_worker(PAUSED)

    def resume(self) -> None:
        with self._guard:
            self.paused = False
            self.paused_event.clear()

    def stop(self) -> None:
        with self._guard:
            self._is_stopped = True
        self._stop_worker(SHUTDOWN)

    def join(self, timeout: float | None = None) -> None:
        """
        After `stop`, wait for the running jobs. Return them after `timeout` seconds, or if a signal handler raises.
        """
        try:
            self._ended.wait(timeout)
        except SystemExit:
            if self._command is None:
                raise
            self.abort()
            flush_before_exit()
            exit_now(1)  # the thread of AsyncIO would keep the process alive, and the returned actors running
        finally:
            self.abort()

    def abort(self) -> None:
        self._is_aborted = True
        self.stop()
        self._stop_worker(SHUTDOWN, abort=True)
        self._ended.wait()

    def wait_until_idle(self) -> None:
        """
        Wait until the actors' queues are empty, or our worker is paused or has ended. Raises its error, if any.
        """
        shard = self._configured.worker.queue
        empty_rounds = 0
        # Twice, as an actor may send to a queue that was just checked.
        while empty_rounds < 2 and self.is_alive() and not self.paused and self._error is None:
            names = self._queues() & self._broker.get_declared_queues()
            is_empty = all(shard.wait_empty(timeout=0, queue=name) for name in names)
            empty_rounds = empty_rounds + 1 if is_empty else 0
            if not is_empty:
                time.sleep(POLL_SECONDS)
        if self._error is not None:
            raise self._error

    def _queues(self) -> set[str]:
        known = self._native | self._broker.get_declared_queues()
        return known & self._chosen if self._chosen else known

    def _make_worker(self, queues: Collection[str]) -> HostedWorker:
        factory = None if self._command is None else self._command.load_queue
        return HostedWorker(self._queue, sorted(queues), concurrency=self._concurrency, queue_factory=factory)

    def _stop_worker(self, reason: str, *, abort: bool = False) -> None:
        if (hosted := self._hosted) is not None:
            hosted.stop(reason, abort=abort)

    # --- its own thread

    def _run(self) -> None:
        is_first_process = self._command is None or self._command.is_first_process
        try:
            with (
                metrics_served(self._configured.worker.queue, self._metrics_port(), has_children=False),
                probes_served(self._configured.health_port if is_first_process else None, self._health),
            ):
                while not self._is_stopped:
                    self._run_next_worker()
        except BaseException as error:
            self._error = error
            self.exit_code = 1
            log.log(logging.ERROR, "the worker has stopped: %s", error, exc_info=not isinstance(error, SqlQueueError))
        finally:
            if self._command is not None:
                self._command.end_process()
            self._ended.set()

    def _health(self) -> Health:
        hosted = self._hosted
        return Health("it is paused, or has no queue") if hosted is None else health_of(hosted.worker)

    def _metrics_port(self) -> Address | None:
        command = self._command
        port = self._configured.metrics_port
        if command is None or port is None:
            return port
        if not command.is_first_process:
            return None  # the queue's metrics come from the database, so one process serves them for all
        has_own_metrics = "prometheus_client" in sys.modules and METRICS_VARIABLE not in os.environ
        if command.processes > 1 and has_own_metrics:
            log.warning("the metrics that actors record stay in their processes unless you set %s", METRICS_VARIABLE)
        return port

    def _run_next_worker(self) -> None:
        hosted = self._start_worker()
        if hosted is None:
            time.sleep(POLL_SECONDS)
            return
        self._watch(hosted)
        with self._guard:
            self._hosted = None
            if self.paused:
                self.paused_event.set()
        if hosted.error is not None:
            raise hosted.error
        assert hosted.worker.summary is not None
        reason = hosted.worker.summary.reason
        if reason == "restart" and self._command is None:
            log.warning("a restart was asked for: restart the program that this worker runs in")
        elif hosted.exit_code or reason not in (PAUSED, NEW_QUEUE):
            self._is_stopped = True
            self.exit_code = 0 if self._is_aborted else hosted.exit_code  # Dramatiq exits with 0 after its timeout

    def _start_worker(self) -> HostedWorker | None:
        queues = self._queues()
        with self._guard:
            if not queues and self._configured.worker.stop_when_empty:
                self._is_stopped = True
            if self._is_stopped or self.paused or not queues:
                return None
            hosted = self._make_worker(queues)
            # The servers outlive this worker.
            hosted.metrics_port = None
            hosted.health_port = None
            hosted.start(Hosting(owns_process=self._command is not None, priority_first=True))
            self._hosted = hosted
            self._is_replaced = False
        return hosted

    def _watch(self, hosted: HostedWorker) -> None:
        worker = hosted.worker
        while not hosted.ended.wait(POLL_SECONDS):
            is_stopping = worker.status == "stopping"
            if not is_stopping and self._queues() != set(worker.queues):
                self._is_replaced = True
                hosted.stop(NEW_QUEUE)
            elif is_stopping and not self._is_replaced and worker.max_jobs is None and self._command is not None:
                # Some actors run until they are notified of the shutdown. But the last of `max_jobs` has only begun.
                self._command.end_process()
