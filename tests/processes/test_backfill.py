"""
A long job through deploys and crashes.
"""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from itertools import cycle, islice
from signal import SIGKILL, SIGTERM

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.apps.host_app import USERS
from tests.support.hosts import Host, await_death
from tests.support.workers import expire, work_off

STOPS = [("--isolated", SIGTERM), ("", SIGKILL), ("", SIGTERM), ("--isolated", SIGKILL)]


@pytest.fixture
def users(queue: Queue, observer: Engine) -> Iterator[None]:
    USERS.create(observer)
    yield
    USERS.drop(observer)


@pytest.mark.any_database
@pytest.mark.usefixtures("users")
@pytest.mark.parametrize(
    ("rows", "stops"), [pytest.param(2000, 2, marks=pytest.mark.slow), pytest.param(100_000, 20, marks=pytest.mark.explore)]
)
def test_a_backfill_changes_each_row_once(host: Host, shop: Queue, engine: Engine, observer: Engine, rows: int, stops: int) -> None:
    with engine.begin() as connection:
        connection.execute(USERS.insert(), [{"id": id + 1, "changes": 0} for id in range(rows)])
    host.push("backfill", {"page": 100, "pages_per_run": rows // 100 // stops - 2}, max_attempts=2)
    for run, (options, number) in enumerate(islice(cycle(STOPS), stops), 1):
        worker = host.work(options)
        handler = host.notes("backfill", run)[-1]
        time.sleep(random.uniform(0, 0.05))  # to hit any step of a page, the COMMIT included
        assert worker.stop(number) == (0 if number == SIGTERM else -SIGKILL)
        await_death(handler)
        expire(observer, shop)
    (host.folder / "go").touch()
    assert work_off(shop).counts["done"] == 1
    with observer.connect() as connection:
        assert connection.execute(sa.select(USERS.c.changes, sa.func.count()).group_by(USERS.c.changes)).all() == [(1, rows)]
