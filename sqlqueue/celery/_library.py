"""
Celery's tasks as jobs, and the signals of a worker's start and end.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext
from functools import partial

from celery.app import trace
from celery.result import denied_join_result
from celery.utils.nodenames import default_nodename

from celery import Celery, Task, signals

from .._jobs import tasks
from .._queue import Queue
from .._tasks.bridge import Bridge
from .._tasks.runs import Shared
from .._telemetry.logs import log
from ..errors import NotConfigured
from ._beat import Beat
from ._control import NO_EVENTS, NoWorker, check_settings
from ._interrupting import Interruptions
from ._logs import logging_set_up
from ._notices import CHORD_UNLOCK, tell
from ._requests import WorkerInfo
from ._running import Runner

__all__ = ["CeleryLibrary"]

WITHOUT_EFFECT = {
    "worker_autoscale": "--concurrency",
    "worker_concurrency": "--concurrency",
    "worker_max_memory_per_child": "--max-child-memory",
    "worker_max_tasks_per_child": "--max-child-memory",
}


class CeleryLibrary:
    name = "celery"

    def __init__(self, app: Celery, queue: Queue, schedules: bool, default_shard: str | None) -> None:
        self._app = app
        self._worker = WorkerInfo(app, default_nodename(None))
        self.bridge: Bridge = Bridge(queue, self, partial(tell, self._worker), default_shard)
        self._interruptions = Interruptions()
        self._runner = Runner(self._worker, self.bridge, self._interruptions)
        self._beat = Beat(app, self.bridge) if schedules else None
        self._registered: dict[str, Task] = {}
        self._has_imported = False
        self._serving = Shared()
        self._claiming = Shared()

    def load(self) -> None:
        if not self._has_imported:
            self._app.loader.import_default_modules()
            self._has_imported = True
        self._register()
        if self._beat is not None:
            self._beat.declare()

    def registered(self, name: str) -> Task | None:
        """
        The task, if this process has its code. It is registered as a job if that has not happened yet.
        """
        if not (self._app.finalized or self._app.autofinalize):
            return None
        task = self._app.tasks.get(name)
        if task is not self._registered.get(name):
            self._register()
        return task

    def _register(self) -> None:
        new = {name: task for name, task in list(self._app.tasks.items()) if self._registered.get(name) is not task}
        if new:
            self.bridge.register([self._job(name, task) for name, task in new.items()])
            self._registered |= new

    def _job(self, name: str, task: Task) -> tasks.Task:
        conf = self._app.conf
        polls = name == CHORD_UNLOCK  # it runs once a second, so any worker's death may hit it
        queue = getattr(task, "queue", None)
        acks_on_timeout = not task.acks_late or getattr(task, "acks_on_timeout", task.acks_on_failure_or_timeout)
        options = {
            "queue": getattr(queue, "name", queue) or conf.task_default_queue,
            "on_worker_lost": None if task.acks_late or polls else "fail",
            "timeout": task.time_limit or conf.task_time_limit or None,
            "fail_on_timeout": acks_on_timeout is not False,
            "isolated": None if self._uses("thread", "gevent", "eventlet") else True,
        }
        function = getattr(task, "__wrapped__", task.run)  # without the wrapper of `autoretry_for`
        job = self.bridge.task(name, function, partial(self._runner.run, task), options)
        job.is_wrapped = bool(trace.task_has_custom(task, "__call__"))
        job.is_repeated_after_crash = bool(task.reject_on_worker_lost or polls)
        return job

    def _uses(self, *pools: str) -> bool:
        return any(pool in str(self._app.conf.worker_pool) for pool in pools)

    @contextmanager
    def serving(self, process: tasks.Process, /) -> Iterator[None]:
        app = self._app
        worker = self._worker
        check_settings(app)
        trace.setup_worker_optimizations(app, worker.hostname)
        with ExitStack() as stack:
            stack.enter_context(self._serving.using(partial(closing, self._interruptions)))
            if process.kind != "test":
                worker.concurrency = process.concurrency
                worker.pool_cls = app.conf.worker_pool
                # This forbids result.get() in the whole process, which an embedded worker must not do to its host.
                if threading.current_thread() is threading.main_thread() and not self._uses("gevent", "eventlet"):
                    stack.enter_context(denied_join_result())
                stack.enter_context(self._as_child() if process.kind == "child" else self._as_worker())
            yield

    @contextmanager
    def _as_worker(self) -> Iterator[None]:
        app = self._app
        worker = self._worker
        self._check_worker_settings()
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
    def _as_child(self) -> Iterator[None]:
        self._app.loader.init_worker()
        self._app.loader.init_worker_process()
        with logging_set_up(self._app, is_child=True):
            signals.worker_process_init.send(sender=self._worker.hostname)
            try:
                yield
            finally:
                signals.worker_process_shutdown.send(sender=self._worker.hostname, pid=os.getpid(), exitcode=0)

    def claiming(self) -> AbstractContextManager[None]:
        return self._claiming.using(self._ready)

    @contextmanager
    def _ready(self) -> Iterator[None]:
        signals.worker_ready.send(sender=self._worker)
        try:
            yield
        finally:
            signals.worker_shutting_down.send(sender=self._worker.hostname, sig="SIGTERM", how="Warm", exitcode=0)

    def slot(self) -> AbstractContextManager[None]:
        return nullcontext()

    def _check_worker_settings(self) -> None:
        app = self._app
        if app.conf.worker_send_task_events:
            raise NotConfigured(f"worker_send_task_events: {NO_EVENTS}")
        if app.steps["worker"] - {NoWorker} or app.steps["consumer"]:
            raise NotConfigured(
                "sqlqueue's workers run no bootsteps: connect to the signals worker_ready and worker_shutdown instead"
            )
        for setting, option in WITHOUT_EFFECT.items():
            if app.conf.get(setting):
                log.warning("Celery's setting %s has no effect here: see %s of «sqlqueue work»", setting, option)
        if self._beat is not None and app.conf.beat_cron_starting_deadline is not None:
            log.warning(
                "with beat_cron_starting_deadline, a crontab that is more than five minutes late is skipped, "
                "whatever the setting's value"
            )
        has_init_receivers = signals.worker_init.receivers or signals.celeryd_init.receivers
        if has_init_receivers and not self._uses("thread", "gevent", "eventlet"):
            log.warning(
                "tasks run in new processes, which inherit nothing from worker_init and celeryd_init: "
                "set up what they need in worker_process_init"
            )
