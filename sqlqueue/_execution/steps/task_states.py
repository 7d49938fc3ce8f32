"""
What the tasks of an async handler are doing between their steps. asyncio does not say, so this reads their stacks.

A wrong answer costs a delay or a warning, never a step's record.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from contextvars import Context
from typing import Any

from ..._jobs.context import JobContext, RetryingSteps, run_in
from ..._runs.handler_run import HandlerRun
from ..timeouts import frames_of_coroutine

__all__ = ["is_busy", "is_leaving_task_group", "tasks_with_context"]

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


def tasks_with_context(run: HandlerRun) -> Iterator[asyncio.Task[Any]]:
    """
    The other tasks of this run that could call a step. Those of libraries do not hold the job's context.
    """
    for task in asyncio.all_tasks() - {asyncio.current_task()}:
        # Task.get_context() needs Python 3.12.
        if any(type(part) is Context and run_in(part) is run for part in gc.get_referents(task)):
            frames = frames_of_coroutine(task.get_coro())
            if any(_holds_context(value) for frame in frames for value in frame.f_locals.values()):
                yield task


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
    # Among what a task refers to is the future that it awaits. Those of a task and a gather are subclasses.
    return not any(asyncio.isfuture(part) and type(part) is not asyncio.Future for part in gc.get_referents(task))


def is_leaving_task_group(task: asyncio.Task[Any] | None) -> bool:
    frames = () if task is None else frames_of_coroutine(task.get_coro())
    return any(frame.f_code.co_qualname == GROUP_EXIT for frame in frames)


def _holds_context(value: object) -> bool:
    """
    Whether this is a context, or an object that has one as an attribute.
    """
    return any(type(part) in (JobContext, RetryingSteps) for part in (value, *gc.get_referents(value)))
