"""
`queue.drain()`: run due jobs in the test's own thread.
"""

from collections import Counter
from contextlib import closing
from datetime import timedelta
from itertools import cycle
from typing import Any

from sqlqueue._consumer.deliveries import Queues
from sqlqueue._model.deliveries.outcomes import Status
from sqlqueue._model.jobs.options import check_integer
from sqlqueue._model.session_types import AnyAsyncSession, AsyncEngine
from sqlqueue._queue import Queue, parts_of

from ._records import JobRun, Recorded
from ._stepped_worker import DIED, MAX_DELIVERIES, SteppedWorker
from ._transactions import Target, call_async, database_on, shards_on

__all__ = ["Drained", "drain", "drain_async"]


class Drained(Recorded[JobRun]):
    """
    The runs of a drain in order, and the jobs that failed without being run.
    """

    def __repr__(self) -> str:
        counts = ", ".join(f"{number} {status}" for status, number in self.counts.items()) or "nothing was due"
        return f"<Drained: {counts}>"

    @property
    def counts(self) -> Counter[str]:
        """
        How many runs ended with each status: `drained.counts["done"]`.
        """
        return Counter(str(run.status) for run in self._records)

    def assert_all_done(self) -> None:
        """
        Check that at least one job ran and that all of them are done.

        A job may have waited or been released before that, but no attempt may have failed.
        The first error of a handler is the cause of the AssertionError.
        """
        __tracebackhide__ = True
        last_runs = {(run.shard, run.id): run for run in self._records}
        judged = [run for run in self._records if run.status != Status.RELEASED or run is last_runs[run.shard, run.id]]
        others = [run for run in judged if run.status != Status.DONE]
        if others:
            error = next((run.error for run in others if run.error is not None), None)
            raise AssertionError("not all jobs were done:" + "".join(f"\n  {run}" for run in others)) from error
        if not self._records:
            raise AssertionError("no job was done: nothing was due")


def drain(
    queue: Queue,
    on: Target = None,
    /,
    *,
    queues: Queues = None,
    limit: int | None = None,
    lease: float | timedelta | None = None,
    stopping: bool = False,
) -> Drained:
    """
    See `Queue.drain`.
    """
    if limit is not None:
        check_integer(limit, "limit")
    parts_of(queue).registry.load()
    shards = shards_on(queue, on, "drain")
    runs: list[JobRun] = []
    idle = 0
    for shard in cycle(shards):  # until all are idle, as a job may push on another shard
        left = None if limit is None else limit - sum(run.reason is None for run in runs)
        with (
            database_on(shard, on, "drain") as database,
            closing(SteppedWorker(shard, database, queues, lease)) as worker,
        ):
            worker.host.stops_at_checkpoints = stopping
            worker.services.scheduler.run_stored_once()
            more = worker.drain(left)
            runs += more
            worker.services.chores.write_history()
        idle = 1 if more else idle + 1
        if idle == len(shards) or (more and more[-1].status == DIED) or sum(run.reason is None for run in more) == left:
            break
        if len(runs) > MAX_DELIVERIES + (limit or 0):
            raise RuntimeError(
                f"after {MAX_DELIVERIES:,} deliveries a job is still due: "
                "check for jobs that push each other from shard to shard"
            )
    return Drained(runs)


async def drain_async(queue: Queue, on: AsyncEngine | AnyAsyncSession | None = None, /, **options: Any) -> Drained:
    """
    See `Queue.drain_async`.
    """
    return await call_async(on, "drain", lambda sync: drain(queue, sync, **options))
