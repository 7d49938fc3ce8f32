"""
What Celery's thread does while our worker runs in another, and how Celery's shutdown reaches that worker.
"""

import queue as stdlib_queue  # gevent replaces its classes
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress

from celery.apps.worker import safe_say
from celery.exceptions import WorkerShutdown, WorkerTerminate
from celery.worker import state

from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue._model.threads import start_thread
from sqlqueue.cli.hosted import HostedWorker

__all__ = ["MainLoop", "apply_timer_entry", "raise_if_shut_down"]


POLL_SECONDS = 0.05
ENDED_BY_COLD_SHUTDOWN = ("prefork", "gevent")
"""In its other pools Celery cannot end a task, so it lets the task finish."""


class MainLoop:
    """
    Makes the calls that belong in Celery's thread: `worker_ready`, and the tasks of the pool `solo`.

    Celery's signal handlers only set shutdown flags in `celery.worker.state`. A thread passes those on to our worker.
    """

    def __init__(self, hosted: HostedWorker, closed: threading.Event, *, pool: str) -> None:
        self._hosted = hosted
        self._closed = closed
        self._pool = pool
        self._calls: stdlib_queue.SimpleQueue[Callable[[], None]] = stdlib_queue.SimpleQueue()

    def run(self) -> None:
        """
        Make the calls that other threads queue, until our running worker ends.
        """
        self._pass_on_flags()
        start_thread("sqlqueue-celery", self._watch_flags)
        try:
            self._serve_calls()
        except BaseException:  # a signal handler has raised
            self._hosted.stop("hard shutdown", abort=True)
            self._serve_calls()
            raise

    def wait_for_tasks(self, seconds: float) -> None:
        """
        Give running tasks some time before a cold shutdown. This runs in a signal handler.
        """
        if self._pool == "solo":
            return
        self._hosted.stop("soft shutdown")  # this thread runs no task, so it holds none of the worker's locks
        safe_say(f"Soft Shutdown: running tasks have {seconds} s to finish")
        until = time.monotonic() + seconds
        while time.monotonic() < until and not (self._hosted.ended.is_set() or _is_set(state.should_terminate)):
            time.sleep(POLL_SECONDS)

    def call_handler(self, run: Callable[[], Outcome]) -> Outcome:
        outcome = self.call(run)
        if isinstance(outcome.error, WorkerTerminate) and _is_set(state.should_terminate):
            # A signal handler has raised that inside the task. So it is no failure, and the job is handed back.
            self._hosted.stop("hard shutdown", abort=True)
            self._hosted.ended.wait()
        return outcome

    def call[T](self, function: Callable[[], T]) -> T:
        future: Future[T] = Future()

        def make_call() -> None:
            try:
                result = function()
                self._pass_on_flags()  # before the slot takes the next task
                future.set_result(result)
            except BaseException as error:
                future.set_exception(error)

        self._calls.put(make_call)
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
            self._hosted.stop("cold shutdown", abort=self._pool in ENDED_BY_COLD_SHUTDOWN)
        elif _is_set(state.should_stop) or self._closed.is_set():
            self._hosted.stop("warm shutdown")


def raise_if_shut_down() -> None:
    if _is_set(state.should_stop):  # as in Celery, a shutdown that has begun warm ends as one
        raise WorkerShutdown(state.should_stop)
    state.maybe_shutdown()


def _is_set(flag: object) -> bool:
    return flag is not None and flag is not False  # it holds an exit code, which may be 0


def apply_timer_entry(apply: Callable[[object], None], entry: object) -> None:
    """
    Run a callback of Celery's timer. An exit that it raises stops the worker, as it would in Celery's main thread.
    """
    try:
        apply(entry)
    except WorkerTerminate as exit:
        state.should_terminate = exit.code or 0
    except SystemExit as exit:
        state.should_stop = exit.code or 0
