"""
Keeps the tracing spans of a push open from when its headers are filled in until its rows are written.
"""

from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar

__all__ = ["end_with_push", "is_pushing", "with_spans"]

type Ending = Callable[[BaseException | None], object]
"""Ends a span. It gets the error of the push, if any."""


class _Push:
    def __init__(self) -> None:
        self.endings: list[Ending] = []
        self.is_open = True  # a task that a listener has started inherits it, and may outlive it


_current: ContextVar[_Push | None] = ContextVar("sqlqueue_push", default=None)


def is_pushing() -> bool:
    push = _current.get()
    return push is not None and push.is_open


def with_spans[**P, T](write: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """
    Call a function that pushes, and then end the tracing spans that it began.
    """
    push = _Push()
    token = _current.set(push)
    failure = None
    try:
        return write(*args, **kwargs)
    except BaseException as error:
        failure = error
        raise
    finally:
        push.is_open = False
        _current.reset(token)
        for end in push.endings:
            with suppress(Exception):  # telemetry must not stop a business transaction
                end(failure)
        del failure  # its traceback refers to this frame


def end_with_push(end: Ending) -> None:
    """
    End a span when the current push ends. If the job is only prepared now, and written later, end it at once.
    """
    push = _current.get()
    if push is not None and push.is_open:
        push.endings.append(end)
    else:
        end(None)
