"""
What the tasks of an async handler are doing between their steps. asyncio does not say, so this reads their stacks.

The answers decide how long a run waits, and whether a cancelled step may finish.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from contextvars import Context
from types import MethodType
from typing import Any

from ..._jobs.context import run_in
from ..._runs.handler_run import HandlerRun
from ..timeouts import frames_of_coroutine

__all__ = ["is_busy", "is_inside_timeout", "is_leaving_task_group", "possible_branches", "waits_for_partner"]

STEP_METHODS = frozenset(f"{name}_async" for name in ("step", "now", "sleep", "wait_for", "receive", "join"))
AROUND_HANDLER = ("sqlqueue._execution.runner", "sqlqueue._jobs.middleware")
CALLING_HANDLER = ("sqlqueue._execution.handler_call", "sqlqueue._execution.timeouts")
GROUP_EXIT = "TaskGroup.__aexit__"
WAITS_FOR_TASKS = (
    GROUP_EXIT,
    "Semaphore.acquire",
    "Lock.acquire",
    "Barrier.wait",
    "Queue.get",
    "Queue.put",
    "Queue.join",
    "wait",
)
"""The functions of asyncio that only another task can end. Events are missing: sockets use them."""


def possible_branches(run: HandlerRun) -> Iterator[asyncio.Task[Any]]:
    """
    The tasks of a handler that may call a step: the members of a gather or a TaskGroup, and those whose code names one.

    That leaves out heartbeats, the tasks of libraries, and those of middleware around the handler.
    """
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        parts = gc.get_referents(task)  # its callbacks, and its variables: Task.get_context() needs Python 3.12
        if not any(type(part) is Context and run_in(part) is run for part in parts):
            continue
        frames = list(frames_of_coroutine(task.get_coro()))
        is_member = any(getattr(part, "__qualname__", "").startswith(("gather.", "TaskGroup.")) for part in parts)
        names_step = any(not STEP_METHODS.isdisjoint(frame.f_code.co_names) for frame in frames)
        is_around = any(frame.f_globals.get("__name__") in AROUND_HANDLER for frame in frames)
        if (is_member or names_step) and not is_around:
            yield task


def waits_for_partner(task: asyncio.Task[Any]) -> bool:
    """
    Whether a task waits for another one through a queue, a barrier or an event.
    """
    frames = list(frames_of_coroutine(task.get_coro()))
    is_socket = any(str(frame.f_globals.get("__name__")).startswith("anyio.") for frame in frames)
    return not is_socket and any(
        frame.f_code.co_qualname.startswith(("Queue.", "Barrier.", "Event.")) for frame in frames
    )


def is_busy(task: asyncio.Task[Any]) -> bool:
    """
    Whether a task will go on by itself, because it waits for time or I/O rather than for other tasks.
    """
    if task.done():
        return False
    for frame in frames_of_coroutine(task.get_coro()):
        name = frame.f_code.co_qualname
        is_asyncio = str(frame.f_globals.get("__name__")).startswith("asyncio.")
        if is_asyncio and name in WAITS_FOR_TASKS:
            return False
    awaited = task._fut_waiter  # type: ignore[attr-defined]  # noqa: SLF001  # it has no accessor
    return awaited is None or type(awaited) is asyncio.Future  # those of a task and of a gather are subclasses


def is_inside_timeout(task: asyncio.Task[Any]) -> bool:
    """
    Whether the handler's code in a task is inside `asyncio.timeout()`. Python shows that only while the task waits.
    """
    is_inside = False
    coroutine: Any = task.get_coro()
    for frame in frames_of_coroutine(coroutine):
        if frame.f_globals.get("__name__") in CALLING_HANDLER:
            is_inside = False  # the timeouts so far are those of middleware and of the job, which limit one run
        else:
            is_inside = is_inside or any(map(_is_open_timeout, gc.get_referents(coroutine)))
        coroutine = coroutine.cr_await
    return is_inside


def _is_open_timeout(part: object) -> bool:
    """
    An open `async with` block refers to its manager. Before Python 3.14 it does so through the bound `__aexit__`.
    """
    manager = part.__self__ if type(part) is MethodType else part
    return type(manager) is asyncio.Timeout and manager.when() is not None and "[active]" in repr(manager)


def is_leaving_task_group(task: asyncio.Task[Any] | None) -> bool:
    frames = () if task is None else frames_of_coroutine(task.get_coro())
    return any(frame.f_code.co_qualname == GROUP_EXIT for frame in frames)
