"""
Hides a worker's own statements from OpenTelemetry's instrumentations, which would make a trace of each.
"""

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from sqlqueue._model.runs.context import current_run
from sqlqueue._model.telemetry.tracing import is_untraced

__all__ = ["INSTRUMENTATION", "uninstrumented"]

INSTRUMENTATION = "opentelemetry.instrumentation.utils"
"""The module that the instrumentations of SQLAlchemy and of the drivers ask whether they are enabled."""


@contextmanager
def uninstrumented(block: AbstractContextManager[None]) -> Iterator[None]:
    """
    Enter `block`, and suppress OpenTelemetry's instrumentation if this is the worker's own work and not a job's.

    Whole threads must not be wrapped: they also run listeners, and an engine that is made inside is never instrumented.
    """
    suppressing = getattr(sys.modules.get(INSTRUMENTATION), "suppress_instrumentation", nullcontext)
    with suppressing() if is_untraced.get() and current_run() is None else nullcontext(), block:
        yield
