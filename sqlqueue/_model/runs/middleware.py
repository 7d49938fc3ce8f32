"""
How middleware runs around a handler.

Sync middleware wraps sync handlers, and async middleware wraps async handlers. `Around` serves both. Mixed pairs go
through `_execution/async_handlers/adapters.py`.
"""

import asyncio
import contextlib
import inspect
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from functools import partial
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any

from sqlqueue._model.deliveries.outcomes import Discard, Fail, Release, Retry

from .context import run_of
lazy from .context import CallNext, JobContext, Layer

__all__ = [
    "Around",
    "call_layer",
    "call_layer_async",
    "is_async_layer",
    "raise_grouped_outcome",
    "raise_outcome",
    "wrap",
]

OUTCOMES = (Release, Retry, Fail, Discard)
UNFINISHED = (CoroutineType, GeneratorType, AsyncGeneratorType)

_is_awaited: ContextVar[bool] = ContextVar("sqlqueue_async_middleware", default=False)
"""Whether the running middleware is async. An `Around` that it calls must behave the same way."""


class Around:
    """
    A middleware for handlers of both kinds, made of a generator function that yields once: where the handler runs.

    If it yields a number, the handler runs after that many seconds. If it yields an awaitable, that is awaited first.

    Args:
        blocks: it waits for the database. Around an async handler it runs in a thread.
    """

    blocks: bool = False

    def __init__(self, function: Callable[[JobContext], Iterator[float | None]], *, blocks: bool = False) -> None:
        self._function = function
        self.blocks = blocks

    def around(self, context: JobContext) -> AbstractContextManager[float | Awaitable[None] | None]:
        """
        Return a context manager to run the handler in.
        """
        return contextmanager(self._function)(context)

    def __call__(self, context: JobContext, call_next: CallNext) -> Any:
        run = run_of(context)
        if run is not None and _is_awaited.get():
            call = run.in_thread if self.blocks else _call_here
            return self._call_async(context, call_next, call)
        with self.around(context) as pause:
            if inspect.isawaitable(pause):
                run_coroutine = asyncio.run if run is None or run.await_on_loop is None else run.await_on_loop
                run_coroutine(asyncio.wait_for(pause, None))
            elif pause:
                time.sleep(pause)
            return call_next()

    async def _call_async(
        self, context: JobContext, call_next: CallNext, run: Callable[[Callable[[], Any]], Awaitable[Any]]
    ) -> Any:
        manager = self.around(context)
        pause = await run(manager.__enter__)
        try:
            if pause:
                await (pause if inspect.isawaitable(pause) else asyncio.sleep(pause))
            result = await call_next()
        except BaseException as error:
            if not await run(partial(manager.__exit__, type(error), error, error.__traceback__)):
                raise
            return None
        await run(partial(manager.__exit__, None, None, None))
        return result


async def _call_here(call: Callable[[], Any]) -> Any:
    return call()


def is_async_layer(layer: Layer) -> bool | None:
    """
    Whether a middleware has to be awaited. None if it serves handlers of both kinds.
    """
    if isinstance(layer, Around):
        return None
    return inspect.iscoroutinefunction(layer) or inspect.iscoroutinefunction(type(layer).__call__)


def wrap(handler: CallNext, layers: Sequence[Layer], context: JobContext, *, is_async: bool) -> CallNext:
    """
    Return a function that calls a handler inside its middleware, the first outermost.
    """
    call = call_layer_async if is_async else call_layer
    for layer in reversed(layers):
        handler = partial(call, layer, context, handler)
    return handler


def call_layer(layer: Layer, context: JobContext, handler: CallNext) -> Any:
    """
    Call one middleware, with `handler` as its `call_next`.
    """
    _is_awaited.set(False)
    try:
        return raise_outcome(layer(context, _CallNext(handler)))
    except BaseExceptionGroup as group:
        raise_grouped_outcome(group)
        raise


async def call_layer_async(layer: Layer, context: JobContext, handler: CallNext) -> Any:
    """
    Await one middleware, with `handler` as its `call_next`.
    """
    _is_awaited.set(True)
    has_ended = False

    async def call_handler() -> Any:
        nonlocal has_ended
        try:
            return await handler()
        finally:
            has_ended = True

    call_next = _CallNext(call_handler)
    try:
        result = raise_outcome(await layer(context, call_next))
    except BaseExceptionGroup as group:
        raise_grouped_outcome(group)
        raise
    if call_next.called and not has_ended:  # a job that has not run must not count as done
        raise RuntimeError("the middleware returned before call_next() finished: it must await call_next()")
    return result


class _CallNext:
    """
    The `call_next` of a middleware, which may be called once.
    """

    def __init__(self, call: CallNext) -> None:
        self._call = call
        self.called = False

    def __call__(self) -> Any:
        if self.called:
            raise RuntimeError("call_next() may be called only once: raise Retry to run the job again")
        self.called = True
        return self._call()


def raise_outcome(result: Any) -> Any:
    """
    Return a handler's or middleware's result, or raise it if it is an outcome like `Release()`.

    Raises:
        TypeError: it is a coroutine or a generator, whose work would never be done.
    """
    if result is None:
        return None
    kind = type(result)  # not isinstance: an object may lie about its class
    if issubclass(kind, OUTCOMES) or (kind is type and issubclass(result, OUTCOMES)):
        raise result
    if issubclass(kind, UNFINISHED):
        with contextlib.suppress(BaseException):
            result.close()
        raise TypeError(f"the job returned a {kind.__name__} that is never run: its work has not been done")
    return result


def raise_grouped_outcome(error: BaseException) -> None:
    """
    Raise the `Release`, `Retry`, `Fail` or `Discard` in an exception group, unless it holds anything else.

    Of several of one class, the longest delay wins.
    """
    if (outcome := _sole_outcome(error)) is not None:
        context = outcome.__context__
        try:
            raise outcome
        finally:
            outcome.__context__ = context  # the error that a Retry records, which raising has replaced by the group


def _sole_outcome(error: BaseException) -> BaseException | None:
    if issubclass(type(error), BaseExceptionGroup):
        with contextlib.suppress(BaseException):  # an application's exception may override any attribute
            members = list(_leaves(error))
            if any(all(issubclass(type(member), kind) for member in members) for kind in OUTCOMES):
                return max(members, key=lambda member: getattr(member, "delay", None) or 0)
    return None


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for member in error.exceptions:
            yield from _leaves(member)
    else:
        yield error
