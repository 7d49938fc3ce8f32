"""
Idle workers that share a trickle of jobs, while all but one of them are killed, stopped or frozen.
"""

from __future__ import annotations

import random
import time
from collections import Counter
from contextlib import closing
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.chaos.fleet_jobs import note
from tests.chaos.harness import arena_of
from tests.chaos.long_runs import MINUTES, SEED
from tests.support.hosts import Host
from tests.support.misses import counted_as_miss

pytestmark = pytest.mark.chaos

OPTIONS = "--app tests.chaos.fleet_jobs:queue --lease 3"
WORKERS = 6
LONGEST_WAIT = 1.0
SLACK = 0.3
"""For the claim itself, on a machine that the server and all workers share."""
KINDS = ({}, {}, {"delay": 0.5}, {"unique": True}, {"ordered_by": True})


def test_each_job_starts_within_a_second_while_one_worker_is_left(server, tmp_path):
    dice = random.Random(SEED)
    journal = tmp_path / "starts"
    due_times = {}
    blows = Counter()
    print(f"seed {SEED}")

    def trickle(count):
        for _ in range(count):
            options = {name: f"key-{len(due_times)}" if value is True else value for name, value in dice.choice(KINDS).items()}
            with engine.begin() as connection:
                id = note.options(**options).push(connection, str(journal)).id
            due_times[id] = time.time() + options.get("delay", 0)
            time.sleep(dice.expovariate(10))

    with arena_of(server.name, None, tmp_path) as arena:
        url = arena.urls[0]
        engine = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"timeout": 60} if server.name == "sqlite" else {})
        with Queue(engine, prefix="chaos_") as queue, closing(Host(queue, url, tmp_path)) as host:
            queue.metadata.create_all(engine)
            workers = []
            until = time.monotonic() + MINUTES * 60
            while time.monotonic() < until:
                workers += [host.work(OPTIONS) for _ in range(WORKERS - len(workers))]
                for worker in workers:
                    worker.await_workers()
                time.sleep(2.5)  # until they take turns
                trickle(20)
                assert queue.wait_empty(30)  # a job that a victim holds would wait for its lease

                dice.shuffle(workers)
                # A frozen process may hold SQLite's only lock.
                signals = (SIGKILL, SIGTERM) if server.name == "sqlite" else (SIGKILL, SIGTERM, SIGSTOP)
                struck = {worker: dice.choice(signals) for worker in workers[1:]}
                for worker, number in struck.items():
                    worker.process.send_signal(number)
                    blows[number.name] += 1
                trickle(20)
                assert queue.wait_empty(30)
                workers = [worker for worker in workers if struck.get(worker, SIGSTOP) == SIGSTOP]
                for worker in workers:
                    worker.process.send_signal(SIGCONT)
            assert queue.failed.count() == 0

    starts = [line.split() for line in journal.read_text().splitlines()]
    assert Counter(int(id) for id, *_ in starts) == Counter(due_times.keys())
    waits = sorted(float(at) - due_times[int(id)] for id, at, _ in starts)
    run = f"seed {SEED} of the fleet on {server.name}"
    with counted_as_miss(run):
        assert waits[-1] < LONGEST_WAIT + SLACK, "W7 a job has waited although a worker was idle"
    with counted_as_miss(run):
        assert len({pid for *_, pid in starts}) >= WORKERS - 1, "C13 the jobs are not spread over the workers"
    print(f"{len(starts)} jobs waited {waits[len(waits) // 2]:.3f} s in the median and {waits[-1]:.3f} s at most, {dict(blows)}")
