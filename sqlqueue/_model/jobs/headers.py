"""
`queue.headers`: functions that fill in the headers of each job at its push.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from typing import TypeVar

from sqlqueue._deprecated import HeadersNames
from sqlqueue._model.runs.context import Layer
from sqlqueue._model.telemetry import tracing
from sqlqueue._model.telemetry.event_bus import complain, plain_function

from .options import PushOptions

__all__ = ["Headers", "destination"]

Fill = Callable[[str], Mapping[str, str] | None]
F = TypeVar("F", bound=Fill)

destination: ContextVar[str] = ContextVar("sqlqueue_destination", default="")
"""The queue of the push whose headers are being filled. For tracing, as fill functions get only the job's name."""


class Headers(HeadersNames):
    """
    Headers are named strings that are stored with each job, such as a trace context or a tenant.

    Middleware reads them when the job runs.

    Example:
        ```python
        tenant = ContextVar("tenant", default="")

        def as_tenant(context: JobContext) -> Iterator[None]:
            tenant.set(context.headers.get("tenant", ""))
            yield

        queue = Queue(middleware=[as_tenant])

        @queue.headers.fill
        def add_tenant(name: str) -> dict[str, str]:
            return {"tenant": tenant.get()}
        ```
    """

    def __init__(self, readers: list[Layer]) -> None:
        self._readers = readers
        self.functions: tuple[Fill, ...] = ()

    def fill(self, function: F) -> F:
        """
        Register a function that is called at each push with the job's name.

        `push_many` and `publish` call it once for all jobs that have the name and the options in common.

        It returns headers, or None. Those of a later function win over those of an earlier one. Those of the push
        itself win over all. If the function raises, or does not return headers, that is logged and the push goes on
        without them.
        """
        self.functions = (*self.functions, plain_function(function, "headers.fill"))
        return function

    def filled(self, name: str, given: Mapping[str, str] | None, queue: str = "") -> Mapping[str, str]:
        """
        The headers of a push: those of the registered functions and the tracer, merged with `given`.
        """
        destination.set(queue)
        own = given or {}
        headers = own
        for fill in self.functions:
            try:
                more = fill(name)
                if more is not None:
                    headers = _checked({**headers, **_checked(more), **own})
            except BaseException as error:  # telemetry must not stop a business transaction
                complain("headers.fill", fill, error)
        if tracing.tracer is not None:
            with contextlib.suppress(Exception):  # there may be too many headers already
                headers = _checked(tracing.tracer.add_trace(headers))
        return headers


def _checked(headers: object) -> Mapping[str, str]:
    return PushOptions.of({"headers": headers}).headers or {}
