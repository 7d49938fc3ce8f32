"""
A job queue in the database that your data is in: a push commits with your transaction, or never happened.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from ._version import __version__
from .errors import (
    ArgumentError,
    JobHasFailed,
    JobNotFinished,
    JobNotFound,
    JobTimeout,
    JoinFailed,
    JoinTimeout,
    LockTimeout,
    NoResult,
    NotConfigured,
    NotTransactional,
    OptionError,
    RegistrationError,
    ResultNotKept,
    SignalTimeout,
    SqlQueueError,
    StaleDelivery,
    StepError,
    UnknownJob,
    UnusableDatabase,
)

if TYPE_CHECKING:
    from ._admin.batch_queries import BatchInfo
    from ._admin.failed.failed_queries import FailedGroup, FailedJob
    from ._admin.jobs.job_queries import JobInfo, QueueStats
    from ._admin.jobs.records import JobRecord
    from ._admin.jobs.step_queries import SignalInfo, StepInfo
    from ._admin.workers.worker_rows import WorkerInfo
    from ._features.finished.attempts import AttemptError
    from ._features.finished.statistics import JobStats
    from ._model.arguments.serialization import Sensitive
    from ._model.arguments.signature import supplies
    from ._model.deliveries.backoff import Exponential, Fixed, Steps
    from ._model.deliveries.delivery import Delivery
    from ._model.deliveries.outcomes import Discard, Fail, Release, Retry
    from ._model.jobs.job import BoundJob, Job, Pushed
    from ._model.jobs.options import Key
    from ._model.jobs.workflows import Batch, Chain, batch, chain
    from ._model.runs.context import JobContext, RetryingSteps, current_job
    from ._model.runs.held_job import Progress
    from ._model.text.failure import Reason
    from ._queue import Queue
    from ._schedules.values import ScheduleInfo
    from ._worker import Worker

__all__ = [
    "ArgumentError",
    "AttemptError",
    "Batch",
    "BatchInfo",
    "BoundJob",
    "Chain",
    "Delivery",
    "Discard",
    "Exponential",
    "Fail",
    "FailedGroup",
    "FailedJob",
    "Fixed",
    "Job",
    "JobContext",
    "JobHasFailed",
    "JobInfo",
    "JobNotFinished",
    "JobNotFound",
    "JobRecord",
    "JobStats",
    "JobTimeout",
    "JoinFailed",
    "JoinTimeout",
    "Key",
    "LockTimeout",
    "NoResult",
    "NotConfigured",
    "NotTransactional",
    "OptionError",
    "Progress",
    "Pushed",
    "Queue",
    "QueueStats",
    "Reason",
    "RegistrationError",
    "Release",
    "ResultNotKept",
    "Retry",
    "RetryingSteps",
    "ScheduleInfo",
    "Sensitive",
    "SignalInfo",
    "SignalTimeout",
    "SqlQueueError",
    "StaleDelivery",
    "StepError",
    "StepInfo",
    "Steps",
    "UnknownJob",
    "UnusableDatabase",
    "Worker",
    "WorkerInfo",
    "__version__",
    "batch",
    "chain",
    "current_job",
    "supplies",
]

# The module of each name except the errors. It is imported when the name is first used, so the CLI can set its
# signal handlers before it loads SQLAlchemy. As the first process of a container it would ignore a SIGTERM until then.
_HOMES = {
    "._admin.batch_queries": ("BatchInfo",),
    "._admin.failed.failed_queries": ("FailedGroup", "FailedJob"),
    "._admin.jobs.job_queries": ("JobInfo", "QueueStats"),
    "._admin.jobs.records": ("JobRecord",),
    "._admin.jobs.step_queries": ("SignalInfo", "StepInfo"),
    "._admin.workers.worker_rows": ("WorkerInfo",),
    "._features.finished.attempts": ("AttemptError",),
    "._features.finished.statistics": ("JobStats",),
    "._model.deliveries.backoff": ("Exponential", "Fixed", "Steps"),
    "._model.runs.context": ("JobContext", "RetryingSteps", "current_job"),
    "._model.runs.held_job": ("Progress",),
    "._model.deliveries.delivery": ("Delivery",),
    "._model.text.failure": ("Reason",),
    "._model.jobs.job": ("BoundJob", "Job", "Pushed"),
    "._model.jobs.options": ("Key",),
    "._model.deliveries.outcomes": ("Discard", "Fail", "Release", "Retry"),
    "._model.arguments.serialization": ("Sensitive",),
    "._model.arguments.signature": ("supplies",),
    "._model.jobs.workflows": ("Batch", "Chain", "batch", "chain"),
    "._queue": ("Queue",),
    "._schedules.values": ("ScheduleInfo",),
    "._worker": ("Worker",),
}
_MODULES = {name: module for module, names in _HOMES.items() for name in names}


def __getattr__(name: str) -> Any:
    if name in ("events", "relay"):  # earlier releases imported them along with `Queue`
        return import_module(f".{name}", __name__)
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(import_module(_MODULES[name], __name__), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
