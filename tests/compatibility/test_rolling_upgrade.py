"""
A worker of the last release and one of today drain backlogs together, before and after the tables are migrated under them.
"""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.releases import TODAY
from tests.support.workers import eventually

pytestmark = pytest.mark.compatibility

LIMITS = {"limited": 1, "pair": 2, "order-a": 1, "order-b": 1}


def push_backlog(queue, numbers):
    with queue.begin() as session:
        for number, kind in itertools.product(numbers, LIMITS):
            name, options = ("slow", {"ordered_by": kind}) if kind.startswith("order") else (kind, {})
            queue.push_named(session, name, {"label": f"{kind} {number:04}"}, **options)
        for _ in range(3):
            queue.push_named(session, "broken", {}, max_attempts=3)


def test_limits_order_and_schedules_hold_through_a_rolling_upgrade(fresh_database, last_release):
    url, old = fresh_database.url, last_release
    old.sqlqueue("migrate", url=url)
    old.call("shop", "create_runs", url)
    engine = sa.create_engine(url, connect_args={"timeout": 60} if fresh_database.name == "sqlite" else {})

    def runs(*kinds):
        with engine.connect() as connection:
            rows = connection.execute(sa.text("SELECT label, worker, began, ended FROM runs ORDER BY began"))
            return [row for row in rows if row.label.startswith(kinds)]

    def drain_together():
        """Until both have run some of these jobs: one worker can win a whole backlog."""
        before = count = len(runs(*LIMITS))
        while len({run.worker for run in runs(*LIMITS)[before:]}) < 2:
            assert count < 2000
            failed = queue.failed.count()
            push_backlog(queue, range(count, count + 15))
            count += 15 * len(LIMITS)
            eventually(lambda count=count, failed=failed: len(runs(*LIMITS)) >= count and queue.failed.count() == failed + 3)

    with Queue(url) as queue, ExitStack() as stack:
        command = ("-m", "sqlqueue", "work", "--app", "fleet:queue", "--concurrency", "3", "--poll-max", "0.02")
        workers, pool = [release.start(*command, url=url) for release in (old, TODAY)], stack.enter_context(ThreadPoolExecutor())
        logs = [pool.submit(worker.communicate) for worker in workers]
        for worker in workers:
            stack.callback(worker.terminate)
        eventually(lambda: len(queue.workers()) == 2)
        drain_together()
        TODAY.sqlqueue("migrate", url=url)
        with queue.begin() as session:
            queue.schedules.set(session, "stored", queue.job(name="tick")(lambda kind: None).bind("stored"), every=1)
        drain_together()
        eventually(lambda: len(runs("stored")) >= 2 and len(runs("declared")) >= 2)

    assert [worker.returncode for worker in workers] == [0, 0], [log.result() for log in logs]
    labels = [run.label for run in runs("")]
    assert len(labels) == len(set(labels))
    for kind, limit in LIMITS.items():
        done = runs(kind)
        assert max(sum(other.began <= run.began < other.ended for other in done) for run in done) <= limit
        assert not kind.startswith("order") or done == sorted(done)
    assert "every 1 s" in old.sqlqueue("schedules", "list", url=url)
    old.sqlqueue("failed", "retry", "--all", url=url)
