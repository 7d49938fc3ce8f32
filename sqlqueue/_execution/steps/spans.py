"""
The tracing spans around one try of a step.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from sqlqueue._model.deliveries.outcomes import Discard, Release, cause_of
from sqlqueue._model.runs.halting import Halted
from sqlqueue._model.runs.handler_run import HandlerRun
from sqlqueue._model.telemetry import tracing

__all__ = ["step_spans"]


@contextmanager
def step_spans(run: HandlerRun, tracers: Sequence[tracing.StepTracer], name: str, attempt: int) -> Iterator[None]:
    """
    Give the block a span of each tracer. Nothing that a tracer raises reaches the step.
    """
    title = "step"
    attributes: dict[str, str | int] = {"sqlqueue.job.name": run.delivery.name, "sqlqueue.step.attempt": attempt}
    if not run.is_sensitive:  # a name may hold an argument
        title = f"step {name}"
        attributes["sqlqueue.step.name"] = name
    stack = ExitStack()
    markers = []
    for begin in tracers if tracing.tracer is None else (*tracers, tracing.tracer.step):
        with suppress(Exception):
            markers.append(stack.enter_context(begin(title, attributes)))
    try:
        yield
    except BaseException as raised:
        error = run.halted_by if type(raised) is Halted else raised
        if error is not None and not issubclass(type(error), Release | Discard):
            for mark_failed in markers:
                with suppress(Exception):
                    mark_failed(cause_of(error), run.is_sensitive)
        raise
    finally:
        with suppress(Exception):
            stack.close()
