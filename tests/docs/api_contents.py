"""
The contents of the API pages, which api.py renders. A string is Markdown, and a path is relative to `sqlqueue`.
"""

from typing import NamedTuple


class Entry(NamedTuple):
    """A class, a function, or a module with all that it exports."""

    path: str
    members: str | None = None
    """By default those with a docstring, and the fields of a dataclass or an enum."""


class Methods(NamedTuple):
    """Methods of a class, under the name by which users reach them."""

    path: str
    owner: str
    members: str | None = None


def entries(paths):
    return [Entry(path) for path in paths.split()]


def queue_methods(names):
    return Methods("Queue", "queue", names)


# Members that only sqlqueue uses, although their names are public.
INTERNAL = {
    "Batch": "depth",
    "BoundJob": "for_push options pusher spellings",
    "Job": "bind_failure given",
    "Pushes": "delete delete_schedule once post push push_workflow recipient set_schedule signal",
    "RateLimited": "guard",
    "Relay": "bind_failure decode_items given",
    "ThrottlesExceptions": "declared_for",
    "WithoutOverlapping": "guard",
}
# Users receive instances of these, so their constructors are not shown.
RECEIVED = {"Arguments", "Death", "InlineRuns", "Job", "JoinFailed", "Pushes", "Relay", "RetryingSteps", "StaleDelivery"}
# Of the dataclasses without an `__init__` of their own, users construct only these.
CONSTRUCTED = {"Key", "Message"}
# The method that lists the keys of each TypedDict. The other methods link to it.
KEYWORD_HOMES = {
    "FailedFilters": "queue.failed.list",
    "FinishedFilters": "queue.finished.list",
    "JobOptionValues": "queue.job",
    "PushOptionValues": "Job.options",
}
# How types are shown. An alias that is not listed here is replaced by its definition.
SPELLINGS = {
    "AnyAsyncSession": "AsyncSession | AsyncConnection | async_scoped_session",
    "AnySession": "Session | Connection | scoped_session",
    "AsyncConnection": "AsyncConnection",
    "AsyncEngine": "AsyncEngine",
    "AsyncScopedSession": "async_scoped_session",
    "AsyncSession": "AsyncSession",
    "CallNext": "CallNext",
    "Child": "BoundJob",
    "ChunkedDecorator": "Callable[[Callable], Job]",
    "ChunkedJob": "Job",
    "JSON": "JSON",
    "Middleware": "Middleware",
    "Queue | Tables": "Queue",
    "Recorded": "Sequence",
    "SubscriberDecorator[Any]": "Callable[[Callable], Job]",
    "URLText": "str",
}

PAGES = {
    "queue": [
        "# Queue",
        "## Configuration",
        Entry("Queue", "metadata shards headers failed finished batches schedules"),
        queue_methods("configure shard reconfigure close"),
        "## Transactions",
        queue_methods("begin begin_async joining"),
        "## Defining jobs",
        queue_methods("job chunked relay schedule route event subscribe"),
        "## Pushing",
        "To push a single job, use [`Job.push`](jobs.md#jobpush).",
        queue_methods("push_many push_many_async push_named push_named_async publish publish_async delete delete_async once once_async"),
        "## Signals and mailboxes",
        queue_methods("signal signal_async post post_async"),
        "## Listeners",
        queue_methods("on off"),
        "## Reports and results",
        "[Reports](reports.md) describes the classes that these methods return.",
        queue_methods("stats stats_async get get_async lookup lookup_async result result_async follow follow_async job_stats arguments"),
        queue_methods("find search search_async untaken_signals workers pending size wait_empty"),
        "## Controlling jobs and workers",
        queue_methods("clear pause resume paused cancel cancel_async run_now restart_workers last_restart"),
        "## Failed jobs",
        Methods("_admin.failed.failed_jobs.FailedJobs", "queue.failed"),
        "## Finished jobs",
        Methods("_admin.finished_jobs.FinishedJobs", "queue.finished"),
        "## Batches",
        Methods("_admin.batches.Batches", "queue.batches"),
        "## Headers",
        Methods("_model.jobs.headers.Headers", "queue.headers", "fill"),
        "## Schedules",
        Methods("_schedules.schedules.Schedules", "queue.schedules"),
        "## Testing",
        queue_methods("fake inline drain drain_async"),
        "## Claiming without a worker",
        queue_methods("claim complete release fail renew"),
    ],
    "jobs": [
        "# Jobs and handlers",
        "## Jobs",
        *entries("Job BoundJob Pushed Key Sensitive"),
        "## Handlers",
        *entries("JobContext RetryingSteps current_job supplies Retry Release Fail Discard"),
        "## Backoff",
        *entries("Exponential Fixed Steps"),
        "## Chains and batches",
        *entries("chain Chain batch Batch"),
    ],
    "worker": [
        "# Worker",
        "## Running a worker",
        Entry("Worker"),
        Entry("_worker.worker.Summary"),
        "## Without a worker",
        "You can also claim jobs yourself, with [`queue.claim()`](queue.md#queueclaim). Each claimed job is a `Delivery`.",
        Entry(
            "Delivery",
            "id name queue payload headers attempt max_attempts deadline lease_until unique reclaimed_from held_until until_started batch",
        ),
    ],
    "reports": [
        "# Reports",
        "The return types of `queue.stats()`, `queue.lookup()` and the [other queries](queue.md#reports-and-results).",
        *entries("QueueStats JobInfo JobRecord AttemptError StepInfo Output SignalInfo JobStats Progress"),
        *entries("WorkerInfo BatchInfo ScheduleInfo FailedJob FailedGroup Reason RerunReport"),
        "[Troubleshooting](../operations/troubleshooting.md) explains each reason.",
    ],
    "middleware": ["# Middleware", "The guide shows how to write [custom middleware](../guides/middleware.md).", Entry("middleware")],
    "events": ["# Events", Entry("events")],
    "relay": ["# Relay", Entry("relay")],
    "errors": ["# Errors", Entry("errors")],
    "testing": ["# Testing", "## Helpers", Entry("testing"), "## pytest fixtures", Entry("testing.plugin")],
    "integrations": [
        "# Integrations",
        "## Alembic and migrations",
        Entry("install"),
        "## Versions of the tables",
        Entry("migrations"),
        "## Celery",
        "[Celery tasks and Dramatiq actors](tasks.md) describes how both adapters behave.",
        *entries("celery.attach celery.queue_of celery.loader.Loader celery.take_over"),
        "## Dramatiq",
        Entry("dramatiq.SqlQueueBroker"),
        "## Web dashboard",
        Entry("web.dashboard"),
        "## Logging",
        Entry("logs"),
        "## Sentry",
        Entry("sentry.SqlQueueIntegration"),
        "## Prometheus",
        Entry("prometheus.Metrics"),
        "## OpenTelemetry",
        Entry("opentelemetry.instrument"),
    ],
}
