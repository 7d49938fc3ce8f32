"""
What workers delete when its time is over, and what they count by job name.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import Fixed, OptionError, Queue
from sqlqueue.testing import Clock
from tests.support.internals import tables_of
from tests.support.large_tables import fill
from tests.support.rows import put, rows
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off


def test_workers_delete_what_has_expired_and_nothing_else(queue: Queue, engine: sa.Engine, observer: sa.Engine) -> None:
    def count(table: sa.Table) -> int:
        with observer.connect() as connection:
            return connection.execute(sa.select(sa.func.count()).select_from(table)).scalar_one()

    queue.job(name="a")(lambda: None)
    push(queue, "a")
    work_off(queue)
    fill(engine, queue, "failed", 3)
    Clock(queue).advance(days=3)
    fill(engine, queue, "finished", 4500, expires_at=datetime.now(UTC) - timedelta(hours=1))
    kept, recent, tables = fill(engine, queue, "finished", 2), fill(engine, queue, "failed", 2), tables_of(queue)
    assert count(tables.job_stats) == count(tables.history) == 1
    with SteppedWorker(queue) as worker:
        worker.maintain(60)
        worker.advance(0.1)  # in steps
    assert (count(tables.finished), count(tables.job_stats), count(tables.history), queue.failed.count()) == (2, 0, 0, 5)
    with Queue(engine, keep_failed=timedelta(days=2)) as forgetful, SteppedWorker(forgetful) as worker:
        worker.maintain(10)
    assert (sorted(rows(observer, tables.finished)), sorted(rows(observer, tables.failed))) == (list(kept), list(recent))


def test_a_retention_of_zero_for_failed_jobs_is_refused() -> None:
    with pytest.raises(OptionError, match="keep_failed"):
        Queue(keep_failed=0)


def test_runs_of_several_workers_add_up_by_name_without_keep(queue: Queue, observer: sa.Engine) -> None:
    queue.job(name="slow", queue="reports")(lambda: worker.advance(0.05))
    queue.job(name="bad", max_attempts=2, backoff=Fixed(0))(lambda: 1 / 0)
    for _ in range(2):
        push(queue, "slow")
        push(queue, "bad")
        put(observer, queue, name="damaged", payload="[]")
        with SteppedWorker(queue) as worker:
            worker.advance(0.2)
    stats = {row.name: row for row in queue.job_stats()}
    counts = {name: (row.done, row.retried, row.failed, row.failure_rate) for name, row in stats.items()}
    assert counts == {"slow": (2, 0, 0, 0), "bad": (0, 2, 2, 1), "damaged": (0, 0, 2, 1)}
    assert stats["slow"].run_median == pytest.approx(0.05, rel=0.1)
    assert stats["damaged"].run_median is None
    assert queue.job_stats(queue="reports") == [stats["slow"]]
    history = rows(observer, tables_of(queue).history).values()
    assert sum(row["failed"] for row in history) == 4
    assert len(history) == len({(row["ended_at"], row["queue"]) for row in history})
    Clock(queue).advance(hours=2)
    assert queue.job_stats() == []


@pytest.mark.databases("sqlite")
def test_sampling_keeps_counts_exact_and_percentiles_close(queue: Queue, engine: sa.Engine) -> None:
    queue.job(name="filler")(lambda number: None)
    for count, hours in ((1300, 100), (1700, 10)):  # the first runs, which are sampled most densely, are not the typical ones
        due = datetime.now(UTC) - timedelta(hours=hours)
        fill(engine, queue, "jobs", count, due_at=due, available_at=due)
    work_off(queue)
    (stats,) = queue.job_stats()
    assert stats.runs == 3000
    assert (stats.wait_median, stats.wait_p95) == pytest.approx((36_000, 360_000), rel=0.05)
