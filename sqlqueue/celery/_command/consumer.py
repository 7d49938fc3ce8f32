"""
What Celery's worker gets as its consumer: the component whose `start` returns only when the worker ends.
"""

from __future__ import annotations

import os
import queue as stdlib_queue  # gevent replaces its classes
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn, TypeVar

from celery.apps.worker import safe_say
from celery.exceptions import WorkerShutdown, WorkerTerminate
from celery.worker import state

from celery import bootsteps, platforms, signals

from ..._jobs.outcomes import Outcome
from ..._queue import parts_of
from ..._telemetry.logs import log
from ..._worker.isolation.template import Template
from ..._worker.settings import Hosting
from ...cli.forks import METRICS_VARIABLE
from ...cli.hosted import HostedWorker
from ...errors import NotConfigured, SqlQueueError
from .._library import CeleryLibrary
from .._processes import UNWIND_SIGNAL, CommandSetup
from .options import make_worker

__all__ = ["Consumer"]

T = TypeVar("T")

POLL_SECONDS = 0.05
HEARTBEAT_SECONDS = 2.0  # Celery's default


class Consumer:
    """
    Runs our worker in a thread. Celery's thread meanwhile sends `worker_ready`, and runs the tasks of the pool `solo`.

    Celery's signal handlers only set flags in `celery.worker.state`. A further thread passes those on to our worker.
    """

    connection = None
    event_dispatcher = None
    hub = None
    steps = ()

    def __init__(self, controller: Any, library: CeleryLibrary, setup: CommandSetup) -> None:
        self.controller = controller
        self.app = controller.app
        self.hostname = controller.hostname
        self.pid = os.getpid()
        self.blueprint = bootsteps.Blueprint(name="Consumer")
        self._library = library
        self._setup = setup
        self._hosted: HostedWorker
        self._template: Template | None = None
        self._calls: stdlib_queue.SimpleQueue[Callable[[], None]] = stdlib_queue.SimpleQueue()
        self._ready: Future[None] = Future()
        self._is_running = False
        self._is_closed = False

    # --- called by Celery, in this order

    def attach(self, on_task: object, *, pool: Any, timer: Any, **options: object) -> Consumer:
        self.pool = pool
        self.timer = timer
        timer.schedule.apply_entry = partial(_apply_timer_entry, timer.schedule.apply_entry)
        # Its thread would only look for tasks in Celery's own lists.
        self.controller.steps[:] = [step for step in self.controller.steps if step.label != "Autoscaler"]
        signals.beat_embedded_init.connect(_end_with_worker)
        return self

    def prepare(self) -> None:
        """
        Load the jobs and fork the template. Celery's signals have set up all that children inherit.
        """
        queue = self._library.bridge.queue
        self._library.set_command(self._setup, self)
        try:
            parts_of(queue).registry.load()
            self._hosted = make_worker(self.controller, queue, self._setup)
            parts_of(self._hosted.worker.queue).database.engine  # noqa: B018  # imports the driver for all children
        except Exception as error:
            self._fail(error)
        if self._setup.pool == "solo":
            signals.worker_process_init.send(sender=self.hostname)
        elif self._setup.pool == "prefork":
            signals.worker_before_create_process.send(sender=self.pool)
        if self._setup.forks:
            self._template = Template(self._hosted.worker.queue)

    def start(self) -> None:
        hosted = self._hosted
        self._thread = threading.current_thread()
        self._is_running = True
        hosted.start(self._hosting())
        self._pass_on_flags()
        threading.Thread(target=self._watch_flags, name="sqlqueue-celery", daemon=True).start()
        if self._template is not None:
            self._template.watch(self._stop_without_template)
        try:
            self._serve_calls()
        except BaseException:  # a signal handler has raised
            hosted.stop("hard shutdown", abort=True)
            self._serve_calls()
            raise
        finally:
            self._is_running = False
            self.shutdown()
        if hosted.error is not None:
            self._fail(hosted.error)
        if _is_set(state.should_stop):  # as in Celery, a shutdown that has begun warm ends as one
            raise WorkerShutdown(state.should_stop)
        state.maybe_shutdown()
        if not self._is_closed:
            raise WorkerShutdown(hosted.exit_code or int(self._template is not None and self._template.has_died))

    def wait_for_soft_shutdown(self) -> None:
        """
        Give running tasks `worker_soft_shutdown_timeout` before a cold shutdown. This runs in a signal handler.
        """
        seconds = self.app.conf.get("worker_soft_shutdown_timeout") or 0
        if not (seconds and self._is_running) or self._setup.pool == "solo":
            return
        self._hosted.stop("soft shutdown")  # this thread runs no task, so it holds none of the worker's locks
        safe_say(f"Soft Shutdown: running tasks have {seconds} s to finish")
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            if self._hosted.ended.is_set() or _is_set(state.should_terminate):
                return
            time.sleep(POLL_SECONDS)

    def cancel_active_requests(self) -> None:
        return  # Celery sets `should_terminate` next

    cancel_all_unacked_requests = cancel_active_requests  # its name before Celery 5.6

    def close(self) -> None:
        self._is_closed = True

    def stop(self) -> None:
        """
        Wait for the running tasks, if another thread has called `stop()` of Celery's worker.
        """
        self.close()
        if self._is_running and threading.current_thread() is not self._thread:
            self._hosted.ended.wait()

    def shutdown(self) -> None:
        if not self._is_running:
            self._library.set_command(None)
            if self._template is not None:
                self._template.close()

    # --- called by applications and their tests

    @property
    def task_consumer(self) -> SimpleNamespace:
        return SimpleNamespace(queues=list(self.app.amqp.queues.consume_from.values()), cancel=self.close)

    def add_task_queue(self, *arguments: object, **options: object) -> NoReturn:
        raise NotConfigured(
            "a running worker cannot change its queues: use -Q, or app.amqp.queues.select_add() in celeryd_after_setup"
        )

    cancel_task_queue = add_task_queue

    def update_strategies(self) -> None:
        self._library.load()

    def reset_rate_limits(self) -> None:
        return  # each run reads its task's limit

    def ensure_started(self) -> None:
        """
        Replaces the wait of Celery's test fixture, which would last for ever if the worker cannot start.
        """
        self._ready.result()

    # --- called by our worker

    def announce_ready(self) -> None:
        self._in_own_thread(self._announce_ready)

    def _announce_ready(self) -> None:
        options = self.controller.options
        if not options.get("without_heartbeat"):
            self._send_heartbeat()
            self.timer.call_repeatedly(options.get("heartbeat_interval") or HEARTBEAT_SECONDS, self._send_heartbeat)
        self.controller.ready_callback(self)
        self._ready.set_result(None)

    def _send_heartbeat(self) -> None:
        if self._hosted.worker.status in ("running", "stopping"):
            signals.heartbeat_sent.send(sender=self)

    def _hosting(self) -> Hosting:
        controller = self.controller
        hosting = Hosting(child_setup=self._setup, owns_process=self._thread is threading.main_thread())
        if self._setup.pool == "solo":
            return hosting._replace(in_main_thread=self._run_solo)
        if self._setup.pool != "prefork":
            return hosting
        if self._hosted.metrics_port and "prometheus_client" in sys.modules and METRICS_VARIABLE not in os.environ:
            log.warning("the metrics that tasks record stay in their processes unless you set %s", METRICS_VARIABLE)
        return hosting._replace(
            fork=None if self._template is None else self._template.fork,
            ready_children=int(controller.min_concurrency),
            max_child_jobs=int(controller.max_tasks_per_child or 0) or None,
            unwind_signal=UNWIND_SIGNAL,
        )

    # --- threads

    def _run_solo(self, run: Callable[[], Outcome]) -> Outcome:
        outcome = self._in_own_thread(run)
        if isinstance(outcome.error, WorkerTerminate) and _is_set(state.should_terminate):
            # A signal handler has raised that inside the task. So it is no failure, and the job is handed back.
            self._hosted.stop("hard shutdown", abort=True)
            self._hosted.ended.wait()
        return outcome

    def _in_own_thread(self, function: Callable[[], T]) -> T:
        future: Future[T] = Future()

        def call() -> None:
            try:
                result = function()
                self._pass_on_flags()  # before the slot takes the next task
                future.set_result(result)
            except BaseException as error:
                future.set_exception(error)

        self._calls.put(call)
        return future.result()

    def _serve_calls(self) -> None:
        while not self._hosted.ended.is_set():
            with suppress(stdlib_queue.Empty):
                self._calls.get(timeout=1.0)()  # a signal to another thread does not end this wait

    def _watch_flags(self) -> None:
        while not self._hosted.ended.wait(POLL_SECONDS):
            self._pass_on_flags()
        self._calls.put(lambda: None)

    def _pass_on_flags(self) -> None:
        if _is_set(state.should_terminate):
            # The process cannot end before a task in Celery's thread has.
            self._hosted.stop("cold shutdown", abort=self._setup.pool != "solo")
        elif _is_set(state.should_stop) or self._is_closed:
            self._hosted.stop("warm shutdown")

    def _fail(self, error: BaseException) -> NoReturn:
        if not self._ready.done():
            self._ready.set_exception(error)
        if not isinstance(error, SqlQueueError):
            raise error
        log.error("%s", error)
        raise WorkerShutdown(1) from error

    def _stop_without_template(self, reason: str) -> None:
        self._hosted.stop(reason)
        log.error("%s, so the worker stops", reason)


def _is_set(flag: object) -> bool:
    return flag is not None and flag is not False  # it holds an exit code, which may be 0


def _apply_timer_entry(apply: Callable[[object], None], entry: object) -> None:
    """
    Let a timer's function end the worker by raising. Celery's event loop would call it in the main thread.
    """
    try:
        apply(entry)
    except WorkerTerminate as exit:
        state.should_terminate = exit.code or 0
    except SystemExit as exit:
        state.should_stop = exit.code or 0


def _end_with_worker(**signal: object) -> None:
    """
    End the process of `-B` when its worker is killed. It would go on sending beside that of the next worker.
    """
    platforms.set_pdeathsig("SIGKILL")
