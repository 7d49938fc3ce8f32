"""
What is decided once for a job name, instead of in each run.
"""

from dataclasses import dataclass
from typing import Any, Self

from sqlqueue._model.arguments.signature import Signature
from sqlqueue.errors import JobTimeout

from .chunked import ChunkedJob
from .job import Job
from .options import HandlerOptions
from .tasks import Interrupted, Task

__all__ = ["CallPlan"]


@dataclass(frozen=True, slots=True)
class CallPlan:
    job: Job[..., Any]
    signature: Signature
    options: HandlerOptions
    is_sensitive: bool
    chunked: ChunkedJob | None
    interruption: type[BaseException]
    """What a timeout raises in a plain handler."""
    has_own_layers: bool
    needs_context: bool
    """The handler takes it, or the job's rows have a former name."""
    is_kept: bool

    @classmethod
    def of(cls, job: Job[..., Any], name: str, options: HandlerOptions, *, is_kept: bool) -> Self:
        signature = job.signature
        return cls(
            job,
            signature,
            options,
            is_sensitive=bool(signature.sensitive),
            chunked=job if isinstance(job, ChunkedJob) else None,
            interruption=Interrupted if type(job) is Task else JobTimeout,
            has_own_layers=bool(options.limit or options.middleware),
            needs_context=signature.takes_context or job.name != name,
            is_kept=is_kept,
        )
