"""
Isolated jobs and checkpoints under `--processes`, while supervisors, workers, their children and the server are killed or frozen.
"""

from __future__ import annotations

import os
import random
import time
from collections import Counter
from contextlib import closing, suppress
from pathlib import Path
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.chaos.harness import arena_of
from tests.chaos.long_jobs import JOBS, PAGES, pages
from tests.chaos.long_runs import MINUTES, SEED, children_of
from tests.support.hosts import Host, await_death
from tests.support.servers import Server

pytestmark = pytest.mark.chaos

OPTIONS = "--app tests.chaos.long_jobs:queue --processes 2 --concurrency 2 --lease 3"
BACKLOG = 15


def test_every_page_is_written_once_and_no_process_is_left(server: Server, tmp_path: Path) -> None:
    dice, ids, blows = random.Random(SEED), list[int](), Counter[str]()
    print(f"seed {SEED}")
    with arena_of(server.name, None, tmp_path) as arena:
        url = arena.urls[0]
        engine = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"timeout": 60} if server.name == "sqlite" else {})
        with Queue(engine, prefix="chaos_") as queue, closing(Host(queue, url, tmp_path)) as host:
            queue.metadata.create_all(engine)
            pages.create(engine)
            group, until = host.work(OPTIONS), time.monotonic() + MINUTES * 60
            while time.monotonic() < until:
                group.await_workers()
                missing = BACKLOG - queue.size("default")
                with engine.begin() as connection:
                    ids += [job.push(connection).id for job in dice.choices(JOBS, k=missing)]
                time.sleep(dice.uniform(1, 4))
                workers = children_of(group.process.pid)
                children = children_of(*workers)
                # A worker that is stopped while it imports the application sends no heartbeats yet, so none would be missed.
                victims = {"worker": sorted({*workers} & {*group.await_workers()}), "child": children}
                (kind,) = dice.choices(("child", "worker", "supervisor", "server"), (4, 4, 2, arena.strike is not None))
                number = dice.choice((SIGKILL, SIGTERM, SIGSTOP if kind == "worker" else SIGKILL))
                if kind == "server":
                    arena.strike(dice)
                elif kind == "supervisor":
                    group.stop(number)
                    await_death(*workers, *children)
                    group = host.work(OPTIONS)
                elif victims[kind]:
                    with suppress(ProcessLookupError):
                        os.kill(dice.choice(victims[kind]), number)
                blows[kind] += 1
            assert queue.wait_empty(180)
            assert queue.failed.count() == 0
        with engine.connect() as connection:
            assert sorted(connection.execute(pages.select())) == [(id, page) for id in ids for page in range(PAGES)]
    print(f"{len(ids)} jobs, {dict(blows)}")
