"""
Traces for OpenTelemetry: a span for each push, and in its trace one for each run and each try of a step.

It needs the extra `opentelemetry`.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

from opentelemetry.context import attach, detach
from opentelemetry.trace import SpanKind, StatusCode

from opentelemetry import propagate, trace

from ._model.deliveries.outcomes import Discard, Release
from ._model.jobs.headers import destination
from ._model.runs.context import JobContext, run_of
from ._model.runs.middleware import Around
from ._model.telemetry.push_spans import end_with_push
from ._model.telemetry.tracing import MarkFailed, given_providers
from ._model.text.failure import shortened
from ._queue import Queue, parts_of
from ._version import __version__

__all__ = ["instrument"]


def instrument(queue: Queue, *, tracer_provider: trace.TracerProvider | None = None) -> None:
    """
    Trace a queue's pushes, runs and steps. Call it once, where the queue is defined, to cover producers and workers.

    The trace and its baggage travel in the headers of the job.
    Arguments are not recorded, nor the messages of errors if an argument is `Sensitive`.

    Example:
        `instrument(queue)`
    """
    tracer = trace.get_tracer("sqlqueue", __version__, tracer_provider)
    given_providers.add(tracer_provider)

    @queue.headers.fill
    def add_trace(name: str) -> dict[str, str]:
        carrier: dict[str, str] = {}
        about = _attributes(name, destination.get(), "push", "send")
        span = tracer.start_span(f"push {name}", kind=SpanKind.PRODUCER, attributes=about)
        try:
            with trace.use_span(span):
                propagate.inject(carrier)
        finally:
            end_with_push(partial(_end_push, span))
        return carrier

    def run(context: JobContext) -> Iterator[None]:
        about = _attributes(context.name, context.queue, "run", "process")
        about |= {"messaging.message.id": str(context.id), "sqlqueue.attempt": context.attempt}
        with (
            _context_of_push(context.headers),
            tracer.start_as_current_span(
                f"run {context.name}",
                kind=SpanKind.CONSUMER,
                attributes=about,
                record_exception=False,
                set_status_on_exception=False,
            ) as span,
        ):
            try:
                yield
            except Release, Discard:
                raise
            except BaseException as error:
                state = run_of(context)  # a step can make a run sensitive
                is_sensitive = parts_of(queue).registry.is_sensitive(context.name) or bool(state and state.is_sensitive)
                _mark_failed(span, error, is_sensitive)
                raise

    @contextmanager
    def step(title: str, attributes: Mapping[str, str | int]) -> Iterator[MarkFailed]:
        with tracer.start_as_current_span(title, attributes=attributes) as span:
            yield partial(_mark_failed, span)

    parts_of(queue).registry.step_tracers += (step,)
    parts_of(queue).registry.middleware = (Around(run), *parts_of(queue).registry.middleware)
    parts_of(queue).pusher.root.has_spans = True
    queue.headers.tracers = (*queue.headers.tracers, add_trace)


def _end_push(span: trace.Span, error: BaseException | None) -> None:
    if error is not None:
        _mark_failed(span, error, is_sensitive=True)  # the server may quote the row
    span.end()


def _mark_failed(span: trace.Span, error: BaseException, is_sensitive: bool) -> None:
    if not is_sensitive:
        span.record_exception(shortened(error))
    kind = type(error)
    span.set_attribute("error.type", f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins."))
    span.set_status(StatusCode.ERROR, kind.__name__)


def _attributes(job: str, queue: str, operation: str, kind: str) -> dict[str, Any]:
    return {
        "messaging.system": "sqlqueue",
        "messaging.operation.name": operation,
        "messaging.operation.type": kind,
        "messaging.destination.name": queue,
        "sqlqueue.job.name": job,
    }


@contextmanager
def _context_of_push(headers: Mapping[str, str]) -> Iterator[None]:
    """
    Make the push's trace context current. Passing it to the run's span would only set the parent, and drop the baggage.
    """
    token = attach(propagate.extract(headers))
    try:
        yield
    finally:
        detach(token)
