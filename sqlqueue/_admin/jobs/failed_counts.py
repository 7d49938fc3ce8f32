"""
Counts of the failed table, with cancelled jobs apart from failed ones.

No index has the reason, so telling them apart reads the rows. With their tracebacks, that takes five to twenty times as
long as counting an index.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime
from functools import partial
from itertools import batched, pairwise

import sqlalchemy as sa

from sqlqueue._admin.batch_queries import BatchInfo
from sqlqueue._database import in_groups
from sqlqueue._database.connections.reporting import reporting
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._model.text.failure import Reason

from .states import is_cancelled

__all__ = ["FailedCounts", "count_apart", "count_cancelled_members"]

type Counts = Counter[tuple[str, str]]
"""By queue, and by "failed" or "cancelled"."""
type Bound = datetime | None

PERIOD_ROWS = 25_000
PERIODS_PER_STATEMENT = 100


def count_apart(
    connection: sa.Connection, tables: Tables, where: Sequence[sa.ColumnElement[bool]] = ()
) -> Counter[str]:
    """
    How many matching jobs are "failed" and "cancelled". One pass over the rows, without the cost of grouping them.
    """
    query = sa.select(sa.func.count(), sa.func.count(sa.case((is_cancelled(tables.failed), 1)))).where(*where)
    total, cancelled = connection.execute(query).one()
    return Counter(failed=total - cancelled, cancelled=cancelled)


def count_cancelled_members(connection: sa.Connection, tables: Tables, batches: Iterable[BatchInfo]) -> Counter[int]:
    """
    By batch, how many of its `failed` members were cancelled. It reads their rows, so `BatchInfo` does without it.
    """
    failed = {batch.id: batch.failed for batch in batches if batch.failed}
    batch_id = tables.failed.c.batch_id
    query = sa.select(batch_id, sa.func.count()).where(is_cancelled(tables.failed)).group_by(batch_id)
    rows = (row for ids in in_groups(list(failed)) for row in connection.execute(query.where(batch_id.in_(ids))))
    return Counter({id: min(count, failed[id]) for id, count in rows})  # some may be newer than the batch's counts


class FailedCounts:
    """
    Counts for those who ask again and again: scrapes and the dashboard's overview.

    It splits the table into periods of `failed_at`. Jobs enter the last one, and only leave the others. So the rows of
    an earlier period are read again only when the index has another number of them.
    """

    def __init__(self, database: QueueDatabase) -> None:
        self._database = database
        self._failed = database.tables.failed.c
        self._periods: dict[datetime, Counts] = {}
        """By their ends. Threads need no lock, because each use of an entry checks it."""

    def count(self, seconds: float) -> Counts:
        """
        Count the whole table.

        Raises:
            OutOfTime: it took more than `seconds`. The next call builds on the periods that this one has read.
        """
        read = reporting(self._database.read, seconds)
        total: Counts = Counter()
        known = self._periods.copy()
        for periods in batched(pairwise([None, *sorted(known)]), PERIODS_PER_STATEMENT, strict=False):
            for (start, end), size in zip(periods, read(partial(self._count_index, periods)), strict=True):
                assert end is not None
                is_same = size == known[end].total()
                total += known[end] if is_same else read(partial(self._read_rows, start, end))
        start = max(known, default=None)
        while (end := read(partial(self._find_end, start))) is not None:
            total += read(partial(self._read_rows, start, end))
            start = end
        return total + read(partial(self._read_rows, start, None))

    def _between(self, start: Bound, end: Bound) -> list[sa.ColumnElement[bool]]:
        where = [] if start is None else [self._failed.failed_at > start]
        return where if end is None else [*where, self._failed.failed_at <= end]

    def _count_index(self, periods: Sequence[tuple[Bound, Bound]], connection: sa.Connection) -> Sequence[int]:
        sizes = (sa.select(sa.func.count()).where(*self._between(*period)).scalar_subquery() for period in periods)
        return connection.execute(sa.select(*sizes)).one()

    def _find_end(self, start: Bound, connection: sa.Connection) -> Bound:
        times = sa.select(self._failed.failed_at).where(*self._between(start, None)).order_by(self._failed.failed_at)
        end: Bound = connection.scalar(times.offset(PERIOD_ROWS).limit(1))
        return end

    def _read_rows(self, start: Bound, end: Bound, connection: sa.Connection) -> Counts:
        same = (self._failed.reason, self._failed.queue)  # in this order, no planner walks the index on the queue
        query = sa.select(*same, sa.func.count()).where(*self._between(start, end)).group_by(*same)
        counts: Counts = Counter()
        for reason, queue, count in connection.execute(query):
            counts[str(queue), "cancelled" if reason == Reason.CANCELLED else "failed"] += count
        if end is not None:
            self._periods[end] = counts
            if not counts:
                self._periods.pop(end, None)
        return counts
