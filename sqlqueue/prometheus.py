"""
Metrics for Prometheus: what the workers of this process do, and what is on the queues.

It needs the extra `prometheus`. `sqlqueue work --metrics-port 9000` serves them without any code.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache, partial
from itertools import product
from typing import Any

from prometheus_client import CollectorRegistry, Counter, Histogram, make_asgi_app, make_wsgi_app
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from sqlalchemy.exc import SQLAlchemyError

from ._admin.jobs.job_queries import QueueStats, oldest_unfinished, queue_stats
from ._admin.report_cache import Cache
from ._admin.shards import COUNT_TIME_LIMIT, ask_shards
from ._admin.storage.missing_keys import count_waiting_for_keys
from ._database.connections.reporting import reporting
from ._model.jobs.registry import Registry
from ._model.telemetry.tracing import untraced
from ._queue import Queue, parts_of
from .errors import SqlQueueError
from .events import (
    Event,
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
COUNT_LIMIT = 10_000  # rows counted at each scrape; larger counts are cached
MAX_REMEMBERED_QUEUES = 1000
NO_SHARD = ""
RUN_SECONDS_BUCKETS = (0.005, 0.025, 0.1, 0.5, 1, 5, 15, 60, 300, 1800)


class Metrics:
    """
    Collects the metrics of a queue in a registry.

    Args:
        queue: the queue. Only runs in this process are counted, so create this in the worker's process. If the queue's
            shards are already configured, all metrics have the label `shard`.
        registry: where to collect. Without it, a new one.

    Example:
        `app.mount("/metrics", Metrics(queue).asgi_app())`
    """

    def __init__(self, queue: Queue, registry: CollectorRegistry | None = None) -> None:
        self.registry: CollectorRegistry = registry or CollectorRegistry()
        """The registry that holds the metrics."""
        parts = parts_of(queue)
        shards = parts.shards or ({} if parts.database.shard is None else {parts.database.shard: queue})
        label = ["shard"] if shards else []
        runs = Counter(
            "sqlqueue_runs", "Ended runs. Lost ones ended after their lease.", ["name", "status", *label], registry=None
        )
        seconds = Histogram(
            "sqlqueue_run_seconds",
            "How long handlers have run.",
            ["name", *label],
            registry=None,
            buckets=RUN_SECONDS_BUCKETS,
        )
        errors = Counter(
            "sqlqueue_settlement_errors", "Failed attempts to write a job's outcome.", label, registry=self.registry
        )

        def on(kind: type[Event], count: Callable[..., object]) -> None:
            def listener(event: Event) -> None:
                if event.shard in shards:
                    count(event, event.shard)
                elif not shards:
                    count(event)

            queue.on(kind)(listener)

        runs_of = cache(runs.labels)  # which checks its arguments and takes a lock at each call
        seconds_of = cache(seconds.labels)
        on(FinalEvent, lambda event, *shard: runs_of(event.name, STATUSES[type(event)], *shard).inc())
        on(JobAttempted, lambda event, *shard: seconds_of(event.name, *shard).observe(event.seconds))
        on(SettlementFailed, lambda event, *shard: (errors.labels(*shard) if shard else errors).inc(event.jobs))
        for name in shards:
            errors.labels(name)
        self.registry.register(_Runs(parts.registry, runs, seconds, [(name,) for name in shards] or [()]))
        self.registry.register(_Databases(shards or {NO_SHARD: queue}))

    def asgi_app(self) -> Callable[..., Any]:
        """
        An ASGI application that serves the metrics, for FastAPI, Starlette and others. It collects them in a thread.
        """
        return _InThread(make_asgi_app(self.registry))

    def wsgi_app(self) -> Callable[..., Any]:
        """
        A WSGI application that serves the metrics, for Flask and others.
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

    async def __call__(
        self, scope: Any, receive: Callable[[], Awaitable[Any]], send: Callable[[Any], Awaitable[None]]
    ) -> None:
        request = await receive()
        response = await asyncio.wrap_future(self._executor.submit(self._respond, scope, request))
        for message in response:
            await send(message)

    def _respond(self, scope: Any, request: Any) -> list[Any]:
        response: list[Any] = []

        async def receive() -> Any:
            return request

        async def send(message: Any) -> None:
            response.append(message)

        asyncio.run(self._app(scope, receive, send))
        return response


@dataclass(eq=False)
class _Runs(Collector):
    """
    Exports zeros for registered jobs that have not run: `increase()` misses a counter that first appears at 1.
    """

    _jobs: Registry
    _runs: Counter
    _seconds: Histogram
    _shards: Sequence[tuple[str, ...]]

    def describe(self) -> list[Metric]:
        return [*self._runs.describe(), *self._seconds.describe()]

    def collect(self) -> list[Metric]:
        for job, shard in product(self._jobs.jobs(), self._shards):  # at each scrape, as jobs may be registered later
            self._seconds.labels(job.name, *shard)
            for status in STATUSES.values():
                self._runs.labels(job.name, status, *shard)
        return [*self._runs.collect(), *self._seconds.collect()]


class _Queues:
    """
    Reads the queues' gauges from the database at each scrape. Every worker is scraped, so large counts are cached.
    """

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self._database = parts_of(queue).database
        self._cache = Cache()
        self._seen: dict[str, None] = {}
        """Queues that have had jobs, the most recent last."""

    def collect(self) -> Iterator[GaugeMetricFamily]:
        jobs = GaugeMetricFamily("sqlqueue_jobs", "Queued jobs. Reserved ones are running.", labels=["queue", "state"])
        oldest = GaugeMetricFamily(
            "sqlqueue_oldest_due_seconds", "For how long the oldest job of a queue has been due.", labels=["queue"]
        )
        failed = GaugeMetricFamily("sqlqueue_failed_jobs", "Jobs in the failed table that were not cancelled.")
        cancelled = GaugeMetricFamily("sqlqueue_cancelled_jobs", "Jobs in the failed table that were cancelled.")
        workers = GaugeMetricFamily(
            "sqlqueue_workers", "Workers by state. Dead ones are listed for ten minutes.", labels=["state"]
        )
        blocked = GaugeMetricFamily(
            "sqlqueue_blocked_jobs", "Delayed jobs that wait for another job.", labels=["queue"]
        )
        lag = GaugeMetricFamily(
            "sqlqueue_relay_lag_seconds", "For how long the oldest unconfirmed message has been due.", labels=["name"]
        )
        exact = GaugeMetricFamily(
            "sqlqueue_counts_exact",
            "0 if counting took too long, so that the numbers of jobs are lower bounds or missing.",
        )
        keyless = GaugeMetricFamily(
            "sqlqueue_missing_key_jobs", "Jobs that wait because a worker has lacked their encryption key."
        )
        is_up = 1
        try:
            moment = self._database.now()
            stats, are_stats_exact = self._count_queued()
            for row in self._with_empty_queues(stats):
                blocked.add_metric([row.queue], row.blocked)
                for state in ("pending", "delayed", "reserved"):
                    jobs.add_metric([row.queue, state], getattr(row, state))
                oldest.add_metric([row.queue], _age(row.oldest_due, moment))
            for name, since in self._oldest_messages():
                lag.add_metric([name], _age(since, moment))
            has_waiting = any(row.delayed or row.pending for row in stats.values())
            keyless.add_metric([], self._database.query(count_waiting_for_keys, COUNT_LIMIT) if has_waiting else 0)
            ended, _ = self._cache.get(
                "failed", partial(parts_of(self._queue).admin.failed_counts.count, COUNT_TIME_LIMIT)
            )
            if ended is not None:  # the step from a lower bound to the true number would look like new failures
                for gauge, wanted in ((failed, "failed"), (cancelled, "cancelled")):
                    gauge.add_metric([], sum(count for (_, state), count in ended.items() if state == wanted))
            exact.add_metric([], are_stats_exact and ended is not None)
            found = self._queue.workers()
            alive = sum(worker.alive for worker in found)
            workers.add_metric(["alive"], alive)
            workers.add_metric(["dead"], len(found) - alive)
        except SQLAlchemyError, SqlQueueError:
            is_up = 0
        yield from (jobs, blocked, oldest, lag, keyless, failed, cancelled, exact, workers)
        yield _up(is_up)

    def _count_queued(self) -> tuple[dict[str, QueueStats], bool]:
        """
        Job counts by queue, and whether they are exact.
        """
        stats = {row.queue: row for row in self._queue.stats(limit=COUNT_LIMIT)}
        large = frozenset(name for name, row in stats.items() if row.total >= COUNT_LIMIT)
        if not large:
            return stats, True
        count = partial(queue_stats, tables=self._database.tables)
        counted, _ = self._cache.get(large, lambda: reporting(self._database.read, COUNT_TIME_LIMIT)(count))
        # A cached due time would go on ageing after its job has run.
        for row in counted or ():
            if row.queue in large:
                stats[row.queue] = replace(row, oldest_due=stats[row.queue].oldest_due)
        return stats, counted is not None

    def _oldest_messages(self) -> Iterator[tuple[str, datetime | None]]:
        """
        The time of each relay's oldest unconfirmed message.

        The oldest due job would not show an outage: messages are then leased, or released with a new due time.
        """
        registry = parts_of(self._queue).registry
        for queue, names in registry.queues().items():
            if relays := [name for name in names if name in registry.senders]:
                oldest = self._database.query(oldest_unfinished, queue, COUNT_LIMIT)
                yield from ((name, oldest.get(name)) for name in relays)

    def _with_empty_queues(self, stats: Mapping[str, QueueStats]) -> list[QueueStats]:
        """
        Add zeros for known empty queues, whose time series would otherwise vanish.
        """
        emptied = [name for name in self._seen if name not in stats]
        self._seen = dict.fromkeys([*emptied, *stats][-MAX_REMEMBERED_QUEUES:])
        names = {*stats, *self._seen, *parts_of(self._queue).registry.queues()}
        return [
            stats.get(name) or QueueStats(name, pending=0, delayed=0, reserved=0, total=0, oldest_due=None)
            for name in sorted(names)
        ]


class _Databases(Collector):
    """
    The gauges of the database, or of all shards. A silent one has only `sqlqueue_database_up`.

    It is not waited for, because a scrape that times out reports nothing.
    """

    def __init__(self, shards: Mapping[str, Queue]) -> None:
        self._collectors = {name: _Queues(shard) for name, shard in shards.items()}

    def describe(self) -> list[Any]:
        return []  # else the registry would ask the database when the program starts

    def collect(self) -> list[Metric]:
        merged: dict[str, Metric] = {}
        for name, answer in ask_shards(self._collectors, self._read).items():
            label = {} if name == NO_SHARD else {"shard": name}
            families = [_up(0)] if isinstance(answer, Exception) else answer
            for family in families:
                total = merged.setdefault(family.name, Metric(family.name, family.documentation, family.type))
                for sample in family.samples:
                    total.add_sample(sample.name, sample.labels | label, sample.value)
        return list(merged.values())

    def _read(self, name: str) -> list[GaugeMetricFamily]:
        with untraced():
            return list(self._collectors[name].collect())


def _up(value: int) -> GaugeMetricFamily:
    return GaugeMetricFamily("sqlqueue_database_up", "Whether the database has answered this scrape.", value=value)


def _age(since: datetime | None, moment: datetime) -> float:
    return 0.0 if since is None else max((moment - since).total_seconds(), 0.0)
