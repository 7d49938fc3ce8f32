"""
Metrics for Prometheus: what the workers of this process do, and what is on the queues.

It needs the extra `prometheus`. `sqlqueue work --metrics-port 9000` serves them without any code.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from prometheus_client import CollectorRegistry, Counter, Histogram, make_asgi_app, make_wsgi_app
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from sqlalchemy.exc import SQLAlchemyError

from ._admin.job_queries import QueueStats
from ._jobs.registry import Registry
from ._queue import Queue, parts_of
from .errors import SqlQueueError
from .events import (
    FinalEvent,
    JobAttempted,
    JobDiscarded,
    JobFailed,
    JobProcessed,
    JobReleased,
    JobRetrying,
    JobSettlementLost,
    SettlementFailed,
)

__all__ = ["Metrics"]

STATUSES: Mapping[type[FinalEvent], str] = {
    JobProcessed: "done",
    JobRetrying: "retrying",
    JobReleased: "released",
    JobDiscarded: "discarded",
    JobFailed: "failed",
    JobSettlementLost: "lost",
}
COUNTED_TO = 10_000
MAX_REMEMBERED_QUEUES = 1000
SECONDS = (0.005, 0.025, 0.1, 0.5, 1, 5, 15, 60, 300, 1800)


class Metrics:
    """
    Collects the metrics of a queue in a registry.

    Args:
        queue: the queue. Runs are counted in this process, so make this in the process of the worker.
        registry: where to collect. Without it, a new one.

    Example:
        `app.mount("/metrics", Metrics(queue).asgi_app())`
    """

    def __init__(self, queue: Queue, registry: CollectorRegistry | None = None) -> None:
        self.registry: CollectorRegistry = registry or CollectorRegistry()
        runs = Counter("sqlqueue_runs", "Ended runs. Lost ones ended after their lease.", ["name", "status"], registry=None)
        seconds = Histogram("sqlqueue_run_seconds", "How long handlers have run.", ["name"], registry=None, buckets=SECONDS)
        queue.on(FinalEvent)(lambda event: runs.labels(event.name, STATUSES[type(event)]).inc())
        queue.on(JobAttempted)(lambda event: seconds.labels(event.name).observe(event.seconds))
        errors = Counter("sqlqueue_settlement_errors", "Failed tries at writing the outcome of a job.", registry=self.registry)
        queue.on(SettlementFailed)(lambda event: errors.inc(event.jobs))
        self.registry.register(_Runs(parts_of(queue).registry, runs, seconds))
        self.registry.register(_Queues(queue))

    def asgi_app(self) -> Callable[..., Any]:
        """
        An application that answers with the metrics, for FastAPI, Starlette and others. It collects them in a thread.
        """
        return _InThread(make_asgi_app(self.registry))

    def wsgi_app(self) -> Callable[..., Any]:
        """
        The same for Flask and others.
        """
        app: Callable[..., Any] = make_wsgi_app(self.registry)
        return app


class _InThread:
    """
    Runs prometheus_client's ASGI application, which blocks while it collects, outside of the server's event loop.
    """

    def __init__(self, app: Callable[..., Any]) -> None:
        self._app = app
        # Not the loop's default executor: scrapes that pile up behind a lock would fill it.
        self._executor = ThreadPoolExecutor(1, "metrics")

    async def __call__(self, scope: Any, receive: Callable[[], Awaitable[Any]], send: Callable[[Any], Awaitable[None]]) -> None:
        for message in await asyncio.wrap_future(self._executor.submit(self._respond, scope, await receive())):
            await send(message)

    def _respond(self, scope: Any, request: Any) -> list[Any]:
        response: list[Any] = []

        async def receive() -> Any:
            return request

        async def send(message: Any) -> None:
            response.append(message)

        asyncio.run(self._app(scope, receive, send))
        return response


class _Runs(Collector):
    """
    Exports zeros for registered jobs that have not run: `increase()` misses a counter that first appears at 1.
    """

    def __init__(self, jobs: Registry, runs: Counter, seconds: Histogram) -> None:
        self._jobs = jobs
        self._runs = runs
        self._seconds = seconds

    def describe(self) -> list[Metric]:
        return [*self._runs.describe(), *self._seconds.describe()]

    def collect(self) -> list[Metric]:
        for names in self._jobs.queues().values():  # at each scrape, as jobs may be registered later
            for name in names:
                self._seconds.labels(name)
                for status in STATUSES.values():
                    self._runs.labels(name, status)
        return [*self._runs.collect(), *self._seconds.collect()]


class _Queues(Collector):
    """
    Asks the database at each scrape. Counts stop at 10,000, so that it stays quick.
    """

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self._seen: dict[str, None] = {}
        """Queues that have had jobs, the most recent last."""

    def describe(self) -> list[Any]:
        return []  # else the registry would ask the database when the program starts

    def collect(self) -> Iterator[GaugeMetricFamily]:
        jobs = GaugeMetricFamily("sqlqueue_jobs", f"Jobs on the queues, counted to {COUNTED_TO:,}.", labels=["queue", "state"])
        oldest = GaugeMetricFamily("sqlqueue_oldest_due_seconds", "For how long the oldest job of a queue has been due.", labels=["queue"])
        failed = GaugeMetricFamily("sqlqueue_failed_jobs", f"Jobs in the failed table, counted to {COUNTED_TO:,}.")
        workers = GaugeMetricFamily("sqlqueue_workers", "Workers by state. Dead ones are listed for ten minutes.", labels=["state"])
        blocked = GaugeMetricFamily("sqlqueue_blocked_jobs", "Those of the delayed jobs that wait for another job.", labels=["queue"])
        is_up = 1
        try:
            moment = parts_of(self._queue).database.now()
            for row in self._stats():
                blocked.add_metric([row.queue], row.blocked)
                for state in ("pending", "delayed", "reserved"):
                    jobs.add_metric([row.queue, state], getattr(row, state))
                age = 0.0 if row.oldest_due is None else (moment - row.oldest_due).total_seconds()
                oldest.add_metric([row.queue], max(age, 0.0))
            failed.add_metric([], self._queue.failed.count(limit=COUNTED_TO))
            found = self._queue.workers()
            alive = sum(worker.alive for worker in found)
            workers.add_metric(["alive"], alive)
            workers.add_metric(["dead"], len(found) - alive)
        except (SQLAlchemyError, SqlQueueError):
            is_up = 0
        yield from (jobs, blocked, oldest, failed, workers)
        yield GaugeMetricFamily("sqlqueue_database_up", "Whether the database has answered this scrape.", value=is_up)

    def _stats(self) -> list[QueueStats]:
        """
        Also those of empty queues, whose series would otherwise vanish.
        """
        stats = {row.queue: row for row in self._queue.stats(limit=COUNTED_TO)}
        self._seen = dict.fromkeys([*(name for name in self._seen if name not in stats), *stats][-MAX_REMEMBERED_QUEUES:])
        names = {*stats, *self._seen, *parts_of(self._queue).registry.queues()}
        return [stats.get(name) or QueueStats(name, 0, 0, 0, 0, None) for name in sorted(names)]
