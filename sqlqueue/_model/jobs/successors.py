"""
A unique job that pushes itself again with a delay, as to poll, pushes its successor and not a duplicate.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

from sqlqueue._model.runs.context import current_run

from .options import PushOptions

__all__ = ["NOT_RUNNING", "RunningKeys", "may_be_successor", "running_keys"]

RunningKeys: TypeAlias = Mapping[str, int]
"""The ids of the jobs whose run is pushing, by their stored unique keys. The run of a chunk has several."""
NOT_RUNNING: RunningKeys = {}


def running_keys(shard: str | None) -> RunningKeys:
    """
    The unique jobs of this shard that the calling code runs in.
    """
    run = current_run()
    if run is None or run.host.shard != shard:
        return NOT_RUNNING
    deliveries = (held.delivery for held in run.members or [run.held])
    return {job.unique_key: job.id for job in deliveries if job.unique_key is not None}


def may_be_successor(options: PushOptions) -> bool:
    """
    Whether a push with these options takes over the key of the job that makes it. Without a delay it could loop.
    """
    is_delayed = bool(options.delay) or options.available_at is not None
    return is_delayed and not options.unique_for and options.on_conflict != "replace"
