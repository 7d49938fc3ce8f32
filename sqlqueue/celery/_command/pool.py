"""
Replaces Celery's pool. It runs nothing: our worker's threads and child processes do.
"""

from collections.abc import Callable
from typing import Any, NoReturn

from celery.concurrency.base import BasePool

from sqlqueue.errors import NotConfigured

__all__ = ["pool_like"]


def pool_like(chosen: Any, prepare: Callable[[], None]) -> type:
    """
    A stub of the Celery pool class `chosen` that calls `prepare` when started.
    """

    class TaskPool(BasePool):  # type: ignore[misc]  # Celery has no types
        __module__ = chosen.__module__  # the banner, beat and Django's fix-up tell pools apart by it
        Timer = chosen.Timer
        is_green = chosen.is_green
        task_join_will_block = chosen.task_join_will_block

        def on_start(self) -> None:
            prepare()

        def on_apply(self, *arguments: object, **options: object) -> NoReturn:
            raise NotConfigured("on sqlqueue the worker's pool takes no calls: send a task instead")

    return TaskPool
