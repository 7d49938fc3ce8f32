"""
The start of a command that changes many jobs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import click

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._queue import Queue, parts_of

from .app import open_whole_queue
from .shards import FIRST_ANSWER, HasShards

__all__ = ["open_with_cutoff"]

T = TypeVar("T")


def open_with_cutoff(read_cutoff: Callable[[QueueDatabase], T], *, needs_app: bool = False) -> tuple[Queue, T]:
    """
    `open_queue`, and the cutoff of its database. Those of all shards are read before the first shard is changed.
    """
    queue = open_whole_queue(needs_app=needs_app)
    if queue.shards:
        raise HasShards(queue, one_is_enough=False, ask_first=read_cutoff)
    cutoff: T | None = click.get_current_context().meta.get(FIRST_ANSWER)
    return queue, read_cutoff(parts_of(queue).database) if cutoff is None else cutoff
