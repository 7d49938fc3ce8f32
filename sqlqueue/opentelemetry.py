"""
Traces for OpenTelemetry: a span for each push, and one for each run, in the trace of the push.

It needs the extra `opentelemetry`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from opentelemetry import propagate, trace
from opentelemetry.trace import SpanKind, StatusCode

from ._jobs.context import JobContext
from ._jobs.failure import shortened
from ._jobs.middleware import Around
from ._jobs.outcomes import Discard, Release
from ._queue import Queue, parts_of
from ._version import __version__

__all__ = ["instrument"]


def instrument(queue: Queue, *, tracer_provider: trace.TracerProvider | None = None) -> None:
    """
    Trace pushes and runs of a queue. Call it once, beside the queue, so that programs that push and workers both do it.

    The trace travels in the headers of the job. Arguments are not recorded, nor the messages of errors if an argument is `Sensitive`.

    Example:
        `instrument(queue)`
    """
    tracer = trace.get_tracer("sqlqueue", __version__, tracer_provider)

    def attributes(name: str, operation: str) -> dict[str, Any]:
        return {"messaging.system": "sqlqueue", "messaging.operation.type": operation, "messaging.destination.name": name}

    @queue.headers.fill
    def add_trace(name: str) -> dict[str, str]:
        carrier: dict[str, str] = {}
        with tracer.start_as_current_span(f"push {name}", kind=SpanKind.PRODUCER, attributes=attributes(name, "send")):
            propagate.inject(carrier)
        return carrier

    def run(context: JobContext) -> Iterator[None]:
        about = attributes(context.name, "process")
        about |= {"messaging.message.id": str(context.id), "sqlqueue.attempt": context.attempt}
        with tracer.start_as_current_span(
            f"run {context.name}",
            context=propagate.extract(context.headers),
            kind=SpanKind.CONSUMER,
            attributes=about,
            record_exception=False,
            set_status_on_exception=False,
        ) as span:
            try:
                yield
            except (Release, Discard):
                raise
            except BaseException as error:
                if not parts_of(queue).registry.find(context.name).signature.sensitive:
                    span.record_exception(shortened(error))
                span.set_status(StatusCode.ERROR, type(error).__name__)
                raise

    parts_of(queue).registry.middleware = (Around(run), *parts_of(queue).registry.middleware)
