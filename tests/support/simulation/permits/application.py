"""
Registers the jobs of a scenario with the real middleware, and reports each call.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import BoundJob, JobContext, Key, Release
from sqlqueue.middleware import RateLimited, SkipIf, ThrottlesExceptions
from tests.support.internals import RateOfEachWorker, registry_of, run_of
from tests.support.simulation.application import LONGEST_LOCK, Application
from tests.support.simulation.permits import checks
from tests.support.simulation.permits.ledger import Call, Job
from tests.support.simulation.permits.scenarios import CHUNKED_QUEUE, SKIP, SPACER, Breaker, Kind, Rate
from tests.support.simulation.tables import effects


class PermitApplication(Application):
    def _register(self) -> dict[str, Any]:
        self.is_deployed = self._world.is_deployed
        self.kinds = self._world.kinds(self.is_deployed)
        self._calls: dict[object, Call] = {}
        """By the thread of its slot."""
        return {name: self._register_kind(kind) for name, kind in self.kinds.items()}

    def _register_kind(self, kind: Kind) -> Any:
        def plain(context: JobContext, label: str) -> None:
            self._handle(context)

        def transactional(context: JobContext, session: Session, label: str) -> None:
            session.execute(effects.select().limit(1)).all()  # under REPEATABLE READ, its snapshot is older than the next push
            self._handle(context, holds_lock=self.is_sqlite)
            session.execute(sa.insert(effects).values(label=label))

        def chunked(context: JobContext, labels: list[str]) -> None:
            self._handle(context)

        layers = [self._observe, *map(self._layer, kind.layers)]
        if kind.chunk_size:  # it has no middleware of its own
            registry_of(self.queue).queue_middleware[CHUNKED_QUEUE] = tuple(layers)
            return self.queue.chunked(name=kind.name, size=kind.chunk_size)(chunked)
        options = {"limit": kind.limit} if kind.limit else {}
        return self.queue.job(name=kind.name, middleware=layers, **options)(transactional if kind.is_transactional else plain)

    def _layer(self, layer: Rate | Breaker | str) -> Any:
        if layer == SKIP:
            return SkipIf(lambda context: self._call.jobs[0].is_doomed)
        if layer == SPACER:
            return self._pass_on
        if isinstance(layer, Breaker):
            return ThrottlesExceptions(2, per=5, key=layer.name, pause=layer.pause)
        if layer.key == "worker":  # as for Celery, the worker cannot see it among the middleware
            limiter = RateOfEachWorker(1, layer.interval)
            return lambda context, call_next: limiter(context, call_next)
        keys = {"text": layer.name, "default": None, "function": lambda context: self._call.jobs[0].tenant}
        return RateLimited(1, layer.interval, keys[layer.key], burst=layer.burst)

    @property
    def _call(self) -> Call:
        return self._calls[self._world.scheduler.current]

    def _observe(self, context: JobContext, call_next: Callable[[], Any]) -> Any:
        world, run = self._world, run_of(context)
        thread = world.scheduler.current
        jobs = [world.job_in(str(held.delivery.payload)) for held in run.members or [run.held]]
        self._calls[thread] = call = Call(jobs, self.kinds[context.name], thread.process, world.era, world.scheduler.now, jobs[0].lapses)
        world.enter(call)
        try:
            return call_next()
        except Release as release:
            world.scheduler.note(f"releases {jobs}: {release}")
            for job in jobs:
                job.is_refused, job.refused_at = True, world.scheduler.now
            raise
        finally:
            world.ledger.in_slots.remove(call)

    def _pass_on(self, context: JobContext, call_next: Callable[[], Any]) -> Any:
        self._world.check(checks.note_first_permit, self._call)
        return call_next()

    def _handle(self, context: JobContext, *, holds_lock: bool = False) -> None:
        world, call = self._world, self._call
        job, scheduler = call.jobs[0], world.scheduler
        world.check(checks.check_start, call, context.attempt)
        if holds_lock:
            scheduler.spend(min(job.seconds, LONGEST_LOCK))
        else:
            scheduler.sleep(job.seconds)
        call.ended = scheduler.now
        call.has_succeeded = len(job.calls) > job.failures and not (call.kind.breaker and world.has_outage)
        if job.unique or not call.has_succeeded:
            scheduler.note(f"{'ends' if call.has_succeeded else 'raises in'} {job}")
        if not call.has_succeeded:
            raise ValueError

    def bind(self, job: Job) -> BoundJob:
        options = {name: getattr(job, name) for name in ("queue", "priority", "max_attempts", "ordered_by", "fair_by")}
        if job.unique:
            options |= {"unique": Key(job.unique), "on_conflict": "replace"}
        return self._handlers[job.name].options(**{name: value for name, value in options.items() if value}).bind(job.label)
