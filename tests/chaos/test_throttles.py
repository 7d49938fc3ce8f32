"""
Rate limits, a circuit breaker, a paused queue and replacing pushes, while workers, their children and the server are killed.
"""

from __future__ import annotations

import os
import random
import time
from collections import Counter
from contextlib import closing, suppress
from itertools import count
from signal import SIGKILL, SIGTERM

import pytest
import sqlalchemy as sa

from sqlqueue import Key, Queue
from tests.chaos.harness import arena_of
from tests.chaos.long_runs import MINUTES, SEED, children_of
from tests.chaos.throttled_jobs import BULK, CALLS, POLL, RATE, TENANT_RATE, WRITES, writes
from tests.support.hosts import Host
from tests.support.workers import eventually

pytestmark = pytest.mark.chaos

OPTIONS = "--app tests.chaos.throttled_jobs:queue --processes 2 --concurrency 4 --lease 3"
BACKLOG = 120
TENANTS = "aaabc"
BULK_TENANTS = "xy"
DOCUMENTS = 3
LATENESS = 0.5
"""A handler may start 0.25 s after its permit, and takes a moment to note the time."""


def check_rate(times, rate):
    earliest = times[0]  # of the next start, if all had been on time
    for start in times:
        assert start >= earliest - LATENESS, f"R2 more than {rate} starts a second"
        earliest = max(earliest, start) + 1 / rate


def check_rates(starts):
    check_rate([at for at, _, tenant in starts if tenant in TENANTS], RATE)
    for tenant in set(TENANTS + BULK_TENANTS):
        check_rate([at for at, _, own in starts if own == tenant], TENANT_RATE)


def check_versions(pushed, written):
    for document, last in pushed.items():
        history = [row.version for row in written if row.document == document]
        assert (history, history[-1]) == (sorted(set(history)), last)


def replace_poll(engine, *, is_last):
    with engine.begin() as connection:
        POLL.push(connection, is_last)


def test_rates_hold_no_job_is_stranded_and_the_last_version_is_written_last(server, tmp_path):
    dice, ids, blows, versions, pushed = random.Random(SEED), [], Counter(), count(1), {}
    journal = tmp_path / "starts"
    print(f"seed {SEED}")

    def push_calls(connection):
        for job in dice.choices(CALLS, k=BACKLOG - queue.size("default")):
            tenant = dice.choice(TENANTS)
            yield job.options(fair_by=tenant, priority=dice.choice((0, 0, 0, 1))).push(connection, tenant, str(journal)).id
        for _ in range(BACKLOG - queue.size("bulk")):
            yield BULK.push(connection, dice.choice(BULK_TENANTS), str(journal)).id

    def replace():
        document, version = dice.randrange(DOCUMENTS), next(versions)
        with engine.begin() as connection:
            dice.choice(WRITES).options(unique=Key(str(document)), on_conflict="replace").push(connection, document, version)
        pushed[document] = version

    with arena_of(server.name, None, tmp_path) as arena:
        url = arena.urls[0]
        engine = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"timeout": 60} if server.name == "sqlite" else {})
        with Queue(engine, prefix="chaos_") as queue, closing(Host(queue, url, tmp_path)) as host:
            queue.metadata.create_all(engine)
            writes.create(engine)
            group, until = host.work(OPTIONS), time.monotonic() + MINUTES * 60
            while time.monotonic() < until:
                group.await_workers()
                with engine.begin() as connection:
                    ids += push_calls(connection)
                replace_poll(engine, is_last=False)
                for _ in range(dice.randint(10, 40)):
                    replace()
                    time.sleep(0.1)
                dice.choice((queue.pause, queue.resume))("bulk")
                workers = children_of(group.process.pid)
                victims = {"worker": workers, "child": children_of(*workers)}
                (kind,) = dice.choices(("child", "worker", "server"), (2, 4, arena.strike is not None))
                if kind == "server":
                    arena.strike(dice)
                elif victims[kind]:
                    with suppress(ProcessLookupError):
                        os.kill(dice.choice(victims[kind]), dice.choice((SIGKILL, SIGTERM)))
                blows[kind] += 1
            replace_poll(engine, is_last=True)
            queue.resume("bulk")
            assert queue.wait_empty(180)
            assert queue.failed.count() == 0
            keys = queue.metadata.tables["chaos_keys"]
            with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
                eventually(lambda: all(key.startswith(("rate:", "exceptions:")) for key in connection.scalars(sa.select(keys.c.key))))
                written = connection.execute(writes.select().order_by(writes.c.id)).all()

    starts = sorted((float(at), int(id), tenant) for at, id, tenant in map(str.split, journal.read_text().splitlines()))
    assert {id for _, id, _ in starts} == set(ids)
    check_rates(starts)
    check_versions(pushed, written)
    print(f"{len(ids)} calls, {len(starts)} starts, {next(versions)} pushes, {len(written)} writes, {dict(blows)}")
