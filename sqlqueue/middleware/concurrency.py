"""
How many jobs may run at once: `WithoutOverlapping`, and the option `limit` of a job.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta

from .._jobs.backoff import seconds
from .._jobs.context import JobContext, RunningJob, Store
from .._jobs.logs import log
from .._jobs.options import Key, check_key
from .._jobs.outcomes import Release
from .._waiting.limits import SUFFIX, Blocked, Holder, free_place, take_place
from .keys import LONGEST, AnyKey, SharedState, jittered, key_of, released_in_trouble

__all__ = ["ConcurrencyLimit", "WithoutOverlapping"]


class ConcurrencyLimit(SharedState):
    """
    The options `limit` and `limit_key`, as the outermost middleware of a job.
    """

    kind: str = "limit"
    of_job: bool = True
    """A text as a key belongs to this job only."""
    expire_after: float = LONGEST
    release_after: float | None = None

    def __init__(self, limit: int, key: AnyKey | None) -> None:
        self._limit = limit
        self._key = key

    @contextmanager
    def guard(self, context: JobContext, job: RunningJob, store: Store) -> Iterator[None]:
        base = key_of(self.kind, self._key, context, of_job=self.of_job, spare=SUFFIX)
        holder = Holder(context.id, job.delivery.token, self.expire_after)
        parks = self.release_after is None
        with released_in_trouble("its place cannot be asked for", context):
            place = store.write(lambda connection, tables: take_place(connection, tables, base, self._limit, holder, parks=parks))
        if isinstance(place, Blocked):
            raise Release(jittered(place.wait, 0.1) if self.release_after is None else jittered(self.release_after))
        job.has_place = True
        try:
            yield
        finally:
            try:
                store.write(lambda connection, tables: free_place(connection, tables, base, place, holder))
            except Exception as error:  # the place is free as soon as the job is settled
                log.warning("job %d (%s): its place is free when its lease ends: %s", context.id, context.name, type(error).__name__)


class WithoutOverlapping(ConcurrencyLimit):
    """
    Lets one job of a key run at a time, anywhere.

    The lock is held as long as the handler runs and its worker keeps the lease. So a handler may take as long as it likes, and the lock
    of a worker that has died is free when the lease ends. A worker that was stopped for longer than its lease has lost its
    lock with the job, as `context.lost` tells the handler.

    Args:
        key: a text, or a function of the context. Of the jobs that name the same key one runs at a time. Each job has its own if not given.
        expire_after: the lock is free after so long (seconds or a timedelta) even while its holder runs. 30 days if not given.
        release_after: a job that finds the lock taken is due again after so long, more or less a quarter. If not given, the jobs wait in
            line, and the job that gives up the lock makes the next one due. Should that fail they come back one after
            another, at most a second apart.

    Example:
        `@queue.job(middleware=[WithoutOverlapping(lambda context: f"account:{context.arguments['account_id']}")])`
    """

    kind = "overlap"
    of_job = False

    def __init__(
        self,
        key: str | Callable[[JobContext], str | int] | Key | None = None,
        expire_after: float | timedelta | None = None,
        release_after: float | timedelta | None = None,
    ) -> None:
        super().__init__(1, None if key is None else check_key("key", key))
        if expire_after is not None:
            self.expire_after: float = seconds(expire_after, "expire_after", minimum=0.001)
        if release_after is not None:
            self.release_after: float | None = seconds(release_after, "release_after", maximum=LONGEST)
