"""
Events, which `queue.on` passes to listeners. No event carries values of arguments.

    Event
    ├── JobEvent                     name, queue, headers
    │   ├── JobPushing               is about to be written
    │   ├── JobPushed                is written, in a transaction that is open
    │   ├── JobCommitted             exists, its transaction has been committed
    │   └── DeliveryEvent            id, attempt, max_attempts, worker
    │       ├── JobProcessing        its handler is about to run
    │       ├── JobProgressed        its handler has reported progress
    │       ├── JobTimedOut          its handler ran longer than its timeout
    │       ├── JobAttempted         its handler has run, whatever the outcome
    │       └── FinalEvent           at most one for each delivery, after its outcome has been written
    │           ├── JobProcessed     done
    │           ├── JobRetrying      raised, and will be tried again
    │           ├── JobReleased      put back, without costing an attempt
    │           ├── JobFailed        in the failed table
    │           ├── JobDiscarded     deleted at its handler's request
    │           └── JobSettlementLost  its outcome could not be written: another worker has it, or it is gone
    └── WorkerEvent                  worker, queues
        ├── WorkerStarting           is about to take its first job
        ├── WorkerLooping            polls for jobs
        ├── SettlementFailed         could not write the outcomes of jobs
        ├── WorkerStopping           takes no more jobs
        └── WorkerInterrupted        releases its running jobs, and stops at once
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from ._model.text.failure import Reason

__all__ = [
    "DeliveryEvent",
    "Event",
    "FinalEvent",
    "JobAttempted",
    "JobCommitted",
    "JobDiscarded",
    "JobEvent",
    "JobFailed",
    "JobProcessed",
    "JobProcessing",
    "JobProgressed",
    "JobPushed",
    "JobPushing",
    "JobReleased",
    "JobRetrying",
    "JobSettlementLost",
    "JobTimedOut",
    "SettlementFailed",
    "WorkerEvent",
    "WorkerInterrupted",
    "WorkerLooping",
    "WorkerStarting",
    "WorkerStopping",
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """
    Something that happened in this process.
    """

    shard: str | None = field(default=None, repr=False)
    """Where it happened. None if the queue has no shards."""


# --- jobs -------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class JobEvent(Event):
    """
    Something that happened to a job.
    """

    name: str
    queue: str
    headers: Mapping[str, str] = field(default_factory=dict, repr=False, hash=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class JobPushing(JobEvent):
    """
    A push has passed every check, and is about to write. Another job may still hold its unique key.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class JobPushed(JobEvent):
    """
    A job was written, in a transaction that may still be rolled back.

    Not emitted if another job holds the push's unique key, or if the push has only replaced a queued job's content.
    """

    id: int | None
    """None for a job without a unique key that was written by `push_many` or `publish`: they do not ask for ids."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobCommitted(JobEvent):
    """
    The Session that wrote a job has committed it.

    There is no such event for a plain Connection. A worker sees the job all the same.
    """

    id: int | None
    """As in `JobPushed`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryEvent(JobEvent):
    """
    Something that happened to a delivery: one worker, one attempt.
    """

    id: int
    attempt: int
    max_attempts: int
    worker: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JobProcessing(DeliveryEvent):
    """
    A handler is about to run, in this thread.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class JobProgressed(DeliveryEvent):
    """
    A handler has called `context.progress`, in this thread.
    """

    done: float
    total: float | None
    note: str


@dataclass(frozen=True, slots=True, kw_only=True)
class JobTimedOut(DeliveryEvent):
    """
    A handler ran longer than its timeout. The final event of the job comes later.
    """

    seconds: float


@dataclass(frozen=True, slots=True, kw_only=True)
class JobAttempted(DeliveryEvent):
    """
    A handler has run, in this thread. The outcome is not written yet.
    """

    seconds: float
    status: str
    """
    The status to be written: done, retrying, failed, released or discarded.

    For a transactional handler, done is already written. A job that has been replaced may be discarded instead.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class FinalEvent(DeliveryEvent):
    """
    How a delivery ended. At most one for each, after that has been written.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class JobProcessed(FinalEvent):
    """
    The job is done, and its row deleted.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class JobRetrying(FinalEvent):
    """
    The attempt has failed, and the job is back on its queue.
    """

    delay: float
    """Seconds until it is due again."""
    error_class: str | None
    message: str
    """The exception's message. Withheld for a job with a `Sensitive` argument."""
    traceback: str | None = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class JobReleased(FinalEvent):
    """
    The job is back on its queue without using an attempt: its handler released it, or its worker had to stop.
    """

    delay: float
    """Seconds until it is due again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JobFailed(FinalEvent):
    """
    The job is in the failed table.

    Also emitted by a claim that finds a job which must not run, for example after its worker died.
    """

    reason: Reason
    error_class: str | None
    message: str
    """As in `JobRetrying`."""
    traceback: str | None = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class JobDiscarded(FinalEvent):
    """
    The job was deleted at its handler's request, or because another job has replaced it.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class JobSettlementLost(FinalEvent):
    """
    The handler has run, and its outcome could not be written: the lease had ended, and another worker has the job, or
    it is gone.
    """

    status: str
    """What would have been written."""


# --- workers ----------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerEvent(Event):
    """
    Something that a worker does.
    """

    worker: str
    queues: tuple[str, ...]
    """Empty when it takes jobs from all queues."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerStarting(WorkerEvent):
    """
    A worker has reached the database, and is about to take its first job.
    """

    concurrency: int


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerLooping(WorkerEvent):
    """
    A worker is about to look for jobs. Many times a second.
    """

    free: int
    """How many jobs it could start now."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SettlementFailed(WorkerEvent):
    """
    The database raised an error while a worker was writing outcomes. Each job still gets its final event later.
    """

    jobs: int
    """How many outcomes were not written."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerStopping(WorkerEvent):
    """
    A worker takes no more jobs. Running ones may still finish.
    """

    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerInterrupted(WorkerEvent):
    """
    A worker ends at once and returns its running jobs, after a second signal or at the end of `shutdown_timeout`.
    """

    reason: str
    running: tuple[int, ...]
    """The ids of the jobs that are handed back."""
