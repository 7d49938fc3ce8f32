"""
How many jobs may run at once: `WithoutOverlapping`, and the option `limit` of a job.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial

from sqlqueue._features.waiting.limits.limits import Limits
from sqlqueue._features.waiting.old_snapshots import SnapshotWatch
from sqlqueue._model.deliveries.backoff import MAX_DELAY, seconds
from sqlqueue._model.deliveries.delivery import Limit
from sqlqueue._model.deliveries.outcomes import Release
from sqlqueue._model.jobs.options import MIN_DURATION, AnyKey, Key, Number, check_key
from sqlqueue._model.key_kinds import SUFFIX_LENGTH, KeyKind
from sqlqueue._model.runs.context import JobContext
from sqlqueue._model.runs.handler_run import HandlerRun, Store

from .keys import SharedState, jittered, key_of, released_in_trouble

__all__ = ["ConcurrencyLimit", "WithoutOverlapping"]


class ConcurrencyLimit(SharedState):
    """
    The options `limit` and `limit_key`, as the outermost middleware of a job.
    """

    kind: KeyKind = KeyKind.LIMIT
    of_job: bool = True
    """Whether a string key is scoped to the job's name."""
    expire_after: float = MAX_DELAY
    release_after: float | None = None
    is_known_at_claim: bool = True
    """False if the key depends on what outer middleware does, or blocked jobs are not parked."""

    def __init__(self, limit: int | Number, key: AnyKey | None) -> None:
        self._limit = limit
        self._key = key

    def limit_of(self, context: JobContext) -> Limit:
        key = key_of(self.kind, self._key, context, of_job=self.of_job, spare=SUFFIX_LENGTH)
        size = self._limit if isinstance(self._limit, int) else self._limit(context)
        return Limit(key, size, self.expire_after, not callable(self._key), may_change=callable(self._limit))

    @contextmanager
    def guard(self, context: JobContext, job: HandlerRun, store: Store) -> Iterator[None]:
        """
        Take a slot of the limit, unless the claim has done so, as it usually has. The settlement frees it.
        """
        delivery = job.delivery
        # `KeyKind.matches` would cost each job a call.
        held = {limit.key for limit in delivery.limits if limit.key.startswith(f"{self.kind}:")}
        limit = None if held and self.of_job else self.limit_of(context)
        if limit is not None and limit.key not in held:
            self.is_known_at_claim &= not held  # the claim has computed another key
            limits = partial(Limits, watch=job.host.watch or SnapshotWatch(), grace=job.host.grace)
            with released_in_trouble("its slot could not be acquired", context):
                has_slot = store.write(lambda connection, tables: limits(connection, tables).acquire(delivery, limit))
            if not has_slot:
                job.held.note(blocked_by=limit)
                raise Release(jittered(self.release_after or 0))
            job.held.note(limits=(*delivery.limits, limit))
        job.held.has_slot = True
        yield


class WithoutOverlapping(ConcurrencyLimit):
    """
    Runs at most one job of a key at a time, across all workers.

    The lock is held as long as the handler runs and its worker keeps the lease. So a handler may take as long as it
    likes, and the lock of a worker that has died is free when the lease ends. A worker that was stopped for longer than
    its lease has lost its lock with the job, as `context.lost` tells the handler.

    The lock is free between two runs of a job. So a job without `ordered_by` fails at its first step or wait.

    Args:
        key: a string, or a function of the context. Jobs with the same key run one at a time. By default each job name
            has its own.
        expire_after: seconds or a timedelta after which the lock expires, even while its holder runs. The default is 30
            days.
        release_after: a job that finds the lock taken is due again after this time, ± 25 %. By default such jobs are
            parked in the database, and each job that ends wakes the next.

    Example:
        `@queue.job(middleware=[WithoutOverlapping(lambda context: f"account:{context.arguments['account_id']}")])`
    """

    kind = KeyKind.OVERLAP
    of_job = False

    def __init__(
        self,
        key: str | Callable[[JobContext], str | int | Key] | Key | None = None,
        expire_after: float | timedelta | None = None,
        release_after: float | timedelta | None = None,
    ) -> None:
        super().__init__(1, None if key is None else check_key(key, "key"))
        if expire_after is not None:
            self.expire_after: float = seconds(expire_after, "expire_after", minimum=MIN_DURATION)
        if release_after is not None:
            self.release_after: float | None = seconds(release_after, "release_after", maximum=MAX_DELAY)
            self.is_known_at_claim = False
