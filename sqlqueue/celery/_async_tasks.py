"""
Tasks that are an `async def`. Celery's tracer stays in the run's thread, and the coroutine runs on the worker's loop.

The coroutine is awaited around the task's `__call__`, because a base class or a decorator may run it by itself.
"""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextvars import Context, ContextVar, copy_context
from functools import cache, partial, wraps
from typing import Any

from celery._state import _task_stack
from celery.app import trace
from celery.app.autoretry import add_autoretry_behaviour
from celery.app.task import Context as TaskContext
from celery.exceptions import SoftTimeLimitExceeded
from celery.utils import threads

from celery import Task
from sqlqueue._execution.async_handlers.adapters import await_on
from sqlqueue._model.runs.context import current_run
from sqlqueue.errors import NotConfigured

__all__ = ["await_calls", "has_own_call", "watch_tracers"]

HOOKS = ("after_return", "before_start", "on_failure", "on_retry", "on_success")
HAS_OWN_CALL = "_sqlqueue_has_own_call"
"""An attribute of an async task's class: whether the application had given it a `__call__`."""

_request: ContextVar[Any] = ContextVar("sqlqueue_awaited_request", default=None)
"""The request of the async task that this code is part of."""
_variables: ContextVar[list[Context]] = ContextVar("sqlqueue_variables_at_run")

SoftLimitCancellation = type(
    SoftTimeLimitExceeded.__name__,
    (SoftTimeLimitExceeded, asyncio.CancelledError),
    {"__module__": SoftTimeLimitExceeded.__module__},  # result backends store these two names
)
"""Tasks catch Celery's error, while task groups, locks and drivers clean up only after a cancellation."""


@cache
def watch_tracers(attached: str) -> None:
    """
    Patch `build_tracer`, so that `apply()` also runs the async tasks of applications that have this attribute.
    """
    build = trace.build_tracer

    @wraps(build)
    def build_tracer(name: str, task: Task, *args: Any, **kwargs: Any) -> Any:
        if hasattr(task.app, attached):
            await_calls(task)
        return build(name, task, *args, **kwargs)

    trace.build_tracer = build_tracer


def has_own_call(task: Task) -> bool:
    return bool(vars(task.__class__).get(HAS_OWN_CALL, trace.task_has_custom(task, "__call__")))


def await_calls(task: Task) -> None:
    """
    Await an async task or hook whenever Celery calls it. The application's own call still returns the coroutine.
    """
    for name in HOOKS:
        if inspect.iscoroutinefunction(hook := getattr(task, name)):
            setattr(task, name, partial(_call_hook, task, hook))
    kind = task.__class__
    call = kind.__call__
    if HAS_OWN_CALL in vars(kind) or not (_is_async(task.run) or _is_async(call)):
        return
    is_custom = has_own_call(task)
    setattr(kind, HAS_OWN_CALL, is_custom)
    if is_custom:
        task.run = _noting_variables(task.run)

    def call_and_await(self: Task, /, *args: Any, **kwargs: Any) -> Any:
        request = self.request
        if request is _request.get() or (request.called_directly and not _is_called_by_celery(args)):
            return call(self, *args, **kwargs)
        noted: list[Context] = []
        with _variables.set(noted):
            result = call(self, *args, **kwargs)
        if not inspect.iscoroutine(result):
            return result
        wait = partial((noted[0] if noted else copy_context()).run, _wait_for, self, request, result)
        return _dumped(self, _with_autoretry(self, wait))

    kind.__call__ = call_and_await


def _call_hook(task: Task, hook: Callable[..., Coroutine[Any, Any, Any]], /, *args: Any, **kwargs: Any) -> Any:
    return _wait_for(task, task.request, hook(*args, **kwargs))


def _is_called_by_celery(args: tuple[Any, ...]) -> bool:
    """
    Whether a call without a request is that of an errback, which gets the failed one, or of `map` or `chunks`.
    """
    is_errback = bool(args) and isinstance(args[0], TaskContext) and _request.get() is None
    return is_errback or getattr(_task_stack.top, "name", None) in ("celery.map", "celery.starmap")


def _is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(inspect.unwrap(function, stop=inspect.iscoroutinefunction))


def _noting_variables(run: Callable[..., Any]) -> Callable[..., Any]:
    """
    Keep the context variables for the coroutine. A plain `__call__`, such as Flask's, resets them before it starts.
    """

    @wraps(run)
    def note_and_run(*args: Any, **kwargs: Any) -> Any:
        _variables.get([]).append(copy_context())
        return run(*args, **kwargs)

    return inspect.markcoroutinefunction(note_and_run) if inspect.iscoroutinefunction(run) else note_and_run


def _with_autoretry(task: Task, wait: Callable[[], Any]) -> Any:
    """
    Call `wait` inside Celery's wrapper for `autoretry_for`. The task's own has only seen the coroutine being made.
    """
    twin = object.__new__(task.__class__)
    vars(twin).update(vars(task), run=lambda: wait())  # noqa: PLW0108  # Celery reads its name
    vars(twin).pop("_orig_run", None)
    add_autoretry_behaviour(twin)
    return twin.run()


def _dumped(task: Task, result: Any) -> Any:
    """
    Convert a model, as Celery does for the result of a plain task with `pydantic=True`.
    """
    if not (hasattr(result, "model_dump") and hasattr(wrapper := getattr(task, "__wrapped__", None), "dump_arguments")):
        return result
    return result.model_dump(**inspect.getclosurevars(wrapper).nonlocals["dump_kwargs"])  # type: ignore[arg-type]


def _wait_for(task: Task, request: Any, coroutine: Coroutine[Any, Any, Any]) -> Any:
    drive = partial(_as_current, task, request)
    run = current_run()
    if run is None or run.step_source is None or run.is_async:  # an eager call, which may be blocking the worker's loop
        return await_on(None, drive(coroutine))
    return run.step_source.await_returned(coroutine, drive)


async def _as_current(task: Task, request: Any, coroutine: Coroutine[Any, Any, Any]) -> Any:
    """
    Await a coroutine with its `self.request` and `current_task`. The asyncio tasks that it starts see them too.
    """
    if threads.USE_FAST_LOCALS:
        raise NotConfigured("async tasks would see each other's request: unset the variable USE_FAST_LOCALS")
    for stack in (_task_stack, task.request_stack):
        stack.__ident_func__ = _owner_of_stacks
    _request.set(request)
    _task_stack.push(task)
    task.request_stack.push(request)
    try:
        return await _WithSoftLimit(coroutine)
    finally:
        task.request_stack.pop()
        _task_stack.pop()


def _owner_of_stacks() -> object:
    return _request.get() or threads.get_ident()


class _WithSoftLimit(Awaitable[Any]):
    """
    Awaits a coroutine, and raises a soft time limit in it in place of the cancellation that brings that limit.
    """

    def __init__(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        self._coroutine = coroutine

    def __await__(self) -> Generator[Any, Any, Any]:
        step: Callable[[], object] = partial(self._coroutine.send, None)
        while True:
            try:
                awaited = step()
            except StopIteration as end:
                return end.value
            try:
                step = partial(self._coroutine.send, (yield awaited))
            except BaseException as error:
                step = partial(self._coroutine.throw, _as_soft_limit(error))


def _as_soft_limit(error: BaseException) -> BaseException:
    is_limit = type(error) is asyncio.CancelledError and any(type(arg) is SoftTimeLimitExceeded for arg in error.args)
    if not is_limit or (task := asyncio.current_task()) is None:
        return error
    task.uncancel()  # it may catch the limit and go on
    limit: BaseException = SoftLimitCancellation()
    return limit
