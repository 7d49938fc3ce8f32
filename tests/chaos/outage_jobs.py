"""
The application of the outage scenario: its jobs and its worker processes.

A handler runs until a named moment of the scenario. Each moment is a file that the harness keeps locked until then.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import time
import traceback
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from celery import Celery
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Key, Queue, Worker, current_job
from sqlqueue.celery import attach
from tests.chaos.actors import GAVE_UP, Journal
from tests.chaos.network_jobs import effects, prepare_process


@dataclass(frozen=True)
class Role:
    name: str
    url: str
    folder: str
    lease: float
    slots: int
    queues: str | None = None
    starts_at: str | None = None


def has_come(role, moment, *, wait=False):
    if moment is None:
        return True
    with Path(role.folder, f"{moment}.moment").open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError:
            return False
    return True


class Handlers:
    """Each notes its start, and then its end or that it has stopped early. The producer has no role."""

    def __init__(self, role):
        self._role = role
        self._journal = role and Journal(role)

    def plain(self, until: str | None, key: str | None):
        with self._noting():
            has_come(self._role, until, wait=True)
            time.sleep(0.01)

    async def plain_async(self, until: str | None, key: str | None):
        with self._noting():
            await asyncio.to_thread(has_come, self._role, until, wait=True)

    def watchful(self, context: JobContext, until: str | None, key: str | None):
        self._note("start")
        while not has_come(self._role, until):
            if context.lost:
                self._note("stop")
                return
            time.sleep(0.25)
        self._note("end")

    def transactional(self, session: Session, until: str | None, key: str | None):
        with self._noting():
            session.execute(effects.select())  # a write would hold an old snapshot on PostgreSQL, under which no series forms
            has_come(self._role, until, wait=True)
            self._note("writes")
            write_effect(session)

    def steps(self, context: JobContext, until: str | None, key: str | None):
        with self._noting():
            context.step("first", self._step, "first step", None)
            context.step("long", self._step, "long step", until)
            context.step("effect", write_effect)
            context.step("last", self._step, "last step", None)

    def on_failure(self, context: JobContext, until: str | None, key: str | None):
        self._note("on_failure", context.failure_of)

    def _step(self, name, until) -> None:
        self._note(f"{name} begins")
        has_come(self._role, until, wait=True)
        self._note(name)

    @contextmanager
    def _noting(self):
        self._note("start")
        try:
            yield
        except BaseException:
            self._note("stop")
            raise
        self._note("end")

    def _note(self, what, job_id=None):
        context = current_job()
        self._journal.note(what, at=time.time(), job=job_id or context.id, attempt=context.attempt, worker=self._role.name)


def write_effect(session: Session) -> None:
    session.execute(effects.insert().values(job=current_job().id))


def build_application(source, role=None):
    """Return the queue and the Celery application."""
    handlers = Handlers(role)
    queue = Queue(source, prefix="chaos_", max_attempts=20, backoff=Fixed(0.1))
    for name in ("plain", "ordered", "short-ordered"):
        queue.job(name=name)(handlers.plain)
    for name in ("limited", "short-limited"):
        queue.job(name=name, limit=1, limit_key=lambda context: Key(context.arguments["key"]))(handlers.plain)
    for name in ("watchful", "transactional", "steps"):
        queue.job(name=name)(getattr(handlers, name))
    queue.job(name="async")(handlers.plain_async)
    queue.job(name="single", max_attempts=1, on_failure=queue.job(name="on_failure")(handlers.on_failure))(handlers.plain)

    def task(until, key):
        handlers.plain(until, key)

    celery = Celery("chaos", fixups=[], set_as_current=False)
    celery.conf.update(worker_pool="threads", task_default_queue="default")
    attach(celery, queue)
    celery.task(name="task", shared=False, lazy=False)(task)
    celery.task(name="late-task", shared=False, lazy=False, acks_late=True, reject_on_worker_lost=True)(task)
    return queue, celery


def work(role):
    """Be this worker until killed; never returns."""
    prepare_process(role)
    code = GAVE_UP
    try:
        patch("sqlqueue._worker.policy.series.MAX_WAIT", 10).start()  # or a busy machine would be too slow to form a series
        queue, _ = build_application(role.url, role)
        worker = Worker(queue, role.queues, concurrency=role.slots, async_concurrency=role.slots, lease=role.lease)
        worker.name = role.name  # so that rows tell who has them
        has_come(role, role.starts_at, wait=True)
        code = worker.run()
    except BaseException:
        traceback.print_exc()
    os._exit(code)
