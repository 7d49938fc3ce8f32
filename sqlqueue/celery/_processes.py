"""
Startup and shutdown of the processes that run Celery's tasks.
"""

import multiprocessing
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from types import FrameType
from typing import NamedTuple

import billiard

from celery import Celery, signals
from sqlqueue._execution.time_limits.timeouts import spared_leases

from ._logs import logging_set_up
from ._requests import WorkerInfo

__all__ = ["FLAGS", "UNWIND_SIGNAL", "CommandSetup", "as_child", "as_child_of_command", "as_ready_worker", "as_worker"]

UNWIND_SIGNAL = getattr(signal, "SIGXCPU", None)
"""Stands for the SIGTERM of Celery's pool. A real one may be meant for the whole service, and lets the task finish."""
FLAGS = "sqlqueue_flags"
"""An attribute of Celery's worker object, which itself does not keep `-Q` and `-X`."""


def _keep_flags(instance: object = None, options: object = None, **signal: object) -> None:
    with suppress(AttributeError):  # an application's test may send this signal without a worker
        setattr(instance, FLAGS, options)


signals.celeryd_init.connect(_keep_flags)


class CommandSetup(NamedTuple):
    """
    The resolved flags of `celery worker`. A spawned child process has no other source for them.
    """

    hostname: str
    pool: str
    time_limit: float | None
    soft_time_limit: float | None
    forks: bool


@contextmanager
def as_worker(worker: WorkerInfo) -> Iterator[None]:
    """
    Send Celery's init and shutdown signals around our worker.
    """
    app = worker.app
    options = {"concurrency": worker.concurrency}
    signals.celeryd_init.send(sender=worker.hostname, instance=worker, conf=app.conf, options=options)
    app.loader.init_worker()
    with logging_set_up(app, is_child=False):
        signals.worker_init.send(sender=worker)
        signals.celeryd_after_setup.send(sender=worker.hostname, instance=worker, conf=app.conf)
        try:
            yield
        finally:
            app.loader.shutdown_worker()
            signals.worker_shutdown.send(sender=worker)


@contextmanager
def as_ready_worker(worker: WorkerInfo) -> Iterator[None]:
    signals.worker_ready.send(sender=worker)
    try:
        yield
    finally:
        signals.worker_shutting_down.send(sender=worker.hostname, sig="SIGTERM", how="Warm", exitcode=0)


@contextmanager
def as_child(worker: WorkerInfo, *, is_forked: bool) -> Iterator[None]:
    app = worker.app
    app.loader.init_worker()
    if not is_forked:
        _install_fixups(worker)
    app.loader.init_worker_process()
    with nullcontext() if is_forked else logging_set_up(app, is_child=True):
        signals.worker_process_init.send(sender=worker.hostname)
        with _announcing_exit(worker):
            yield


@contextmanager
def as_child_of_command(worker: WorkerInfo, setup: CommandSetup, index: int) -> Iterator[None]:
    """
    Set a child up as Celery's prefork pool does, with that pool's own function.
    """
    name = f"{'Fork' if setup.forks else 'Spawn'}PoolWorker-{index + 1}"
    for process in (multiprocessing.current_process(), billiard.current_process()):
        process.name = name
        vars(process)["index"] = index  # for %I in --logfile
    if not setup.forks:
        os.environ["FORKED_BY_MULTIPROCESSING"] = "1"
        _install_fixups(worker)
    _initialize_child(worker.app, worker.hostname)
    with _announcing_exit(worker):
        yield


def _initialize_child(app: Celery, hostname: str) -> None:
    from billiard.util import set_pdeathsig
    from celery.concurrency import prefork

    handlers = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGHUP)}
    prefork.process_initializer(app, hostname)
    # The child ends with its worker. Neither the template's death nor a signal to the whole service may end its task.
    with suppress(OSError):  # not on Linux
        set_pdeathsig(0)
    for number, handler in handlers.items():
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, handler)
    assert UNWIND_SIGNAL is not None
    signal.signal(UNWIND_SIGNAL, partial(_unwind, handlers[signal.SIGTERM]))


def _unwind(own_handler: object, number: int, frame: FrameType | None) -> None:
    if spared_leases:  # a child runs one task at a time
        return  # the task has ended, and its child is dismissed next
    handler = signal.getsignal(signal.SIGTERM)
    if callable(handler) and handler is not own_handler:
        handler(signal.SIGTERM, frame)
    else:
        sys.exit(128 + signal.SIGTERM)


def _install_fixups(worker: WorkerInfo) -> None:
    """
    Let Celery close Django's connections around each task. A spawned child misses `worker_init`, which sets that up.
    """
    for fixup in worker.app._fixups:  # noqa: SLF001  # no public way leads to them
        if hasattr(fixup, "on_worker_init"):
            fixup.on_worker_init(sender=worker)


@contextmanager
def _announcing_exit(worker: WorkerInfo) -> Iterator[None]:
    try:
        yield
    finally:
        signals.worker_process_shutdown.send(sender=worker.hostname, pid=os.getpid(), exitcode=0)
