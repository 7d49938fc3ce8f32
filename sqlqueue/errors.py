"""
Everything that sqlqueue raises on purpose.

    SqlQueueError
    ├── RegistrationError (TypeError)    a function that cannot be a job
    ├── ArgumentError (TypeError)        arguments that do not fit the job, or cannot be serialized
    ├── OptionError (ValueError)         an option, name or setting that is not valid
    ├── UnknownJob (LookupError)         a job name that nobody registered
    ├── NotConfigured                    the queue has no database, or a different one already
    ├── NotTransactional                 a push or a handler's write would not be committed
    ├── StaleDelivery                    the delivery belongs to another claim, or to none
    ├── LockTimeout (TimeoutError)       somebody else's open transaction holds what we need
    ├── UnusableDatabase                 unreachable, or its tables or privileges are missing
    ├── NoResult                         a result was asked for, and there is none
    │   ├── JobHasFailed                 the job is in the failed table
    │   ├── JobNotFinished (TimeoutError)  it is still queued
    │   ├── JobNotFound (LookupError)    no table has this id
    │   └── ResultNotKept                it has finished without a result that can be returned
    ├── StepError                        steps, signals or mailboxes are misused
    ├── SignalTimeout (TimeoutError)     a signal or a mailbox's value did not come in time
    ├── JoinFailed                       a child of a join has ended without a result
    │   └── JoinTimeout (TimeoutError)   the children did not end in time
    └── JobTimeout (TimeoutError)        a handler ran longer than its timeout

Errors of the database itself are never wrapped on the producer's side: a deadlock looks like a deadlock.
"""

from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Any

__all__ = [
    "ArgumentError",
    "JobHasFailed",
    "JobNotFinished",
    "JobNotFound",
    "JobTimeout",
    "JoinFailed",
    "JoinTimeout",
    "LockTimeout",
    "NoResult",
    "NotConfigured",
    "NotTransactional",
    "OptionError",
    "RegistrationError",
    "ResultNotKept",
    "SignalTimeout",
    "SqlQueueError",
    "StaleDelivery",
    "StepError",
    "UnknownJob",
    "UnusableDatabase",
]


class SqlQueueError(Exception):
    """
    The root of all errors of this library.
    """


class RegistrationError(SqlQueueError, TypeError):
    """
    A function that cannot be a job: its signature or its annotations are not supported.
    """


class ArgumentError(SqlQueueError, TypeError):
    """
    Arguments that do not fit the job's signature, or cannot be serialized to JSON.

    The message names the parameter and the place inside it, never the value.
    """


class OptionError(SqlQueueError, ValueError):
    """
    An option, a name or a setting that is not valid. The message names it.
    """


class UnknownJob(SqlQueueError, LookupError):
    """
    A job name that is not registered in this process.
    """


class NotConfigured(SqlQueueError):
    """
    The queue has no database yet, or was configured with another one before.
    """


class NotTransactional(SqlQueueError):
    """
    A push would not commit and roll back with the caller's work, or a handler has left its writes uncommitted.
    """


class StaleDelivery(SqlQueueError):
    """
    The delivery's row is held by another claim, or is gone. Nothing was changed.
    """

    def __init__(self, operation: str, job_id: int) -> None:
        super().__init__(
            f"cannot {operation} job {job_id}: the delivery is stale, another claim holds the job or it is gone"
        )
        self.operation = operation
        self.job_id = job_id


class LockTimeout(SqlQueueError, TimeoutError):
    """
    Another transaction has locked the row for too long. Nothing was changed. Try again.
    """


class UnusableDatabase(SqlQueueError):
    """
    The database cannot be used: not reachable, or its tables or privileges are missing.
    """


class JobTimeout(SqlQueueError, TimeoutError):
    """
    A handler ran longer than its ``timeout``.
    """


class StepError(SqlQueueError):
    """
    A run repeats the name of a step, starts one inside another, or waits for a key that another job has used.

    It fails the job at once, and a handler cannot catch it. A sender gets it for mixing up a signal and a mailbox.
    """


class SignalTimeout(SqlQueueError, TimeoutError):
    """
    `JobContext.wait_for` or `receive` has timed out. The sender of a signal then gets the answer `"late"`.
    """


class JoinFailed(SqlQueueError):
    """
    Children of `JobContext.join` have ended without a result: they failed, or were discarded, deleted or skipped.
    """

    def __init__(self, name: str, failures: Mapping[int, str], results: Sequence[Any]) -> None:
        more = f"; and {len(failures) - 20} more" if len(failures) > 20 else ""
        listed = "; ".join(islice(failures.values(), 20))
        super().__init__(f"{len(failures)} of the {len(results)} children of {name!r} have no result: {listed}{more}")
        self.failures: Mapping[int, str] = failures
        """Why each such child has no result, by its index among the children."""
        self.results: Sequence[Any] = results
        """The results of all children, with None for the failures."""


class JoinTimeout(JoinFailed, TimeoutError):
    """
    Children of `JobContext.join` did not end in time. Those that have not started are skipped.
    """


class NoResult(SqlQueueError):
    """
    A result was asked for, and there is none. The subclasses say why.
    """


class JobHasFailed(NoResult):
    """
    The job is in the failed table. `queue.failed.get` has its traceback.
    """


class JobNotFinished(NoResult, TimeoutError):
    """
    The job is still queued. It may be running.
    """


class JobNotFound(NoResult, LookupError):
    """
    No job or batch has this id: it was not kept, its record has expired, or its push was not committed.
    """


class ResultNotKept(NoResult):
    """
    The job has finished without a result: it was discarded or skipped, or its return value could not be stored or
    restored.
    """
