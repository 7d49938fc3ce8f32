"""
Rates, locks and limits with worker processes, by the database's clock.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.features.waiting import limits_app
from tests.features.waiting.limits_app import BURST, LIMIT, RATE
from tests.support.internals import registry_of
from tests.support.paths import ROOT
from tests.support.rows import keys_in
from tests.support.servers import Database
from tests.support.sites import end_leases_and_grace, strike
from tests.support.skipping_clock import SkippingClock
from tests.support.startup import python_path
from tests.support.startup.preloaded import start_python
from tests.support.workers import eventually

pytestmark = pytest.mark.slow

PROCESSES = 4
LONG = 300.0


class Fleet:
    """Worker processes of `limits_app`, and what they have written down."""

    def __init__(self, queue: Queue, database: Database, observer: Engine, folder: Path) -> None:
        self.queue = queue
        self.observer = observer
        self.folder = folder
        self._url = database.url
        self._processes: list[subprocess.Popen[bytes]] = []
        if observer.dialect.name == "sqlite":
            with observer.connect() as connection:
                connection.exec_driver_sql("PRAGMA journal_mode = WAL")

    def start(self, clock: SkippingClock | None = None, **options: Any) -> subprocess.Popen[bytes]:
        told = {"LIMITS_URL": self._url, "LIMITS_FOLDER": str(self.folder), "LIMITS_OPTIONS": json.dumps(options)}
        told |= clock.environment if clock else {}
        process = start_python(ROOT / "tests/features/waiting/limits_app.py", env=os.environ | told | {"PYTHONPATH": python_path(ROOT)})
        self._processes.append(process)
        return process

    def push(self, name: str, count: int = 1, keys: int = 0, before_commit: Callable[[], object] = lambda: None) -> list[int]:
        job: Any = registry_of(limits_app.queue).find(name)
        with self.queue.begin() as session:
            arguments = [(f"{name} {number % keys}",) if keys else () for number in range(count)]
            ids = [job.push(session, *one).id for one in arguments]
            before_commit()
            return ids

    def await_jobs(self, seconds: float) -> None:
        assert self.queue.wait_empty(seconds), self.queue.stats()

    def stop(self) -> list[dict[str, Any]]:
        """End all workers in good order; what they have written down."""
        for process in self._processes:
            process.send_signal(signal.SIGTERM)
        assert [process.wait(LONG) for process in self._processes] == [0] * len(self._processes)
        return [record for file in self.folder.glob("records-*") for record in json.loads(file.read_text())]

    def close(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()


@pytest.fixture
def fleet(queue: Queue, database: Database, observer: Engine, tmp_path: Path) -> Iterator[Fleet]:
    fleet = Fleet(queue, database, observer, tmp_path)
    yield fleet
    fleet.close()


def test_jobs_keep_to_their_rate_their_locks_and_their_limits(fleet: Fleet) -> None:
    keep_to_their_limits(fleet, rated=400, others=60, keys=10)


@pytest.mark.any_database
def test_async_jobs_keep_to_them_too(fleet: Fleet) -> None:
    keep_to_their_limits(fleet, "_async", rated=400, others=100, keys=15, limited_keys=6)


@pytest.mark.chaos
def test_ten_thousand_jobs_keep_to_their_rate_their_locks_and_their_limits(fleet: Fleet) -> None:
    keep_to_their_limits(fleet, rated=10_000, others=2_000, keys=5)


def keep_to_their_limits(fleet: Fleet, kind: str = "", *, rated: int, others: int, keys: int, limited_keys: int = 3) -> None:
    ids = [
        *fleet.push(f"rated{kind}", rated),
        *fleet.push(f"alone{kind}", others, keys),
        *fleet.push(f"limited{kind}", others, limited_keys),
    ]
    for _ in range(PROCESSES):
        fleet.start(concurrency=8, async_concurrency=24)
    fleet.await_jobs(LONG + 6 * rated / RATE)
    records = fleet.stop()
    assert sorted(record["id"] for record in records) == ids
    assert {record["attempt"] for record in records} == {1}, "to be throttled cost an attempt"
    by_key: dict[str, list[dict[str, Any]]] = defaultdict(list)
    for record in records:
        by_key[record["key"]].append(record)
    started = by_key.pop("rated")
    check_rate(started)
    for key, runs in by_key.items():
        assert most_at_once(runs) <= (1 if key.startswith("alone") else LIMIT), key
    assert max(most_at_once(runs) for key, runs in by_key.items() if key.startswith("limited")) > 1, "nothing was tried"
    seconds = max(one["began"] for one in started) - min(one["began"] for one in started)
    print(f"{len(started) / seconds:.0f} a second of {RATE}, the last permit was used {latest(started):.3f} s late")


def check_rate(started: list[dict[str, Any]]) -> None:
    """No start before its permit, and in no interval more permits than the burst and the rate allow."""
    assert min(one["began"] - one["permit"] for one in started) >= -0.001, "SQLite counts milliseconds"
    permits = sorted(one["permit"] for one in started)
    # Of all intervals from one permit to another: number - burst <= length * RATE. The tightest end at the smallest margin.
    margins = [place - permit * RATE for place, permit in enumerate(permits)]
    lowest = margins[0]
    for margin in margins:
        lowest = min(lowest, margin)
        assert margin - lowest + 1 <= BURST + 0.01
    # And so the starts, but for how much later than its permit one of them may be.
    starts = sorted(one["began"] for one in started)
    slack = latest(started) * RATE
    lowest = -starts[0] * RATE
    for place, start in enumerate(starts):
        lowest = min(lowest, place - start * RATE)
        assert place - start * RATE - lowest + 1 <= BURST + slack + 0.5


def latest(started: list[dict[str, Any]]) -> float:
    return max(float(one["began"] - one["permit"]) for one in started)


def most_at_once(runs: list[dict[str, Any]]) -> int:
    # At one and the same moment an end comes first: SQLite counts milliseconds.
    steps = sorted([(run["began"], 1) for run in runs] + [(run["ended"], -1) for run in runs])
    most = running = 0
    for _, step in steps:
        running += step
        most = max(most, running)
    return most


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("blow", "job"),
    [
        (signal.SIGKILL, "hold_lock"),
        (signal.SIGKILL, "hold_place_async"),
        (signal.SIGSTOP, "hold_lock_async"),
        (signal.SIGSTOP, "hold_place"),
    ],
)
def test_what_a_dead_or_frozen_worker_has_taken_is_free_when_its_lease_ends(fleet: Fleet, blow: signal.Signals, job: str) -> None:
    struck = fleet.start()
    (first,) = fleet.push(job)
    eventually(lambda: (fleet.folder / f"came-{first}").exists(), "the first has started")
    # In our transaction it has none: a frozen process that had locked SQLite's file would stop everybody.
    (second,) = fleet.push(job, before_commit=lambda: strike(struck, blow))
    clock = SkippingClock(fleet.folder / "clock")
    other = fleet.start(clock)
    came = fleet.folder / f"came-{second}"
    eventually(lambda: came.exists() or fleet.queue.get(second).available_at is None, "the second is parked")
    (unlimited,) = fleet.push("noop")
    eventually(lambda: fleet.queue.get(unlimited) is None, "its first claim is over, so its grace has begun")
    assert not came.exists(), "the lease of the first has not ended"
    end_leases_and_grace(fleet.observer, fleet.queue, clock)
    eventually(came.exists, "the second has started")
    assert second in keys_in(fleet.observer, fleet.queue).values()
    if blow is signal.SIGSTOP:
        struck.send_signal(signal.SIGCONT)
        (fleet.folder / f"go-{first}").touch()
        struck.send_signal(signal.SIGTERM)
        assert struck.wait(LONG) == 0
        assert second in keys_in(fleet.observer, fleet.queue).values(), "who lost the place has given it up for somebody else"
    (fleet.folder / f"go-{second}").touch()
    fleet.await_jobs(LONG)
    other.send_signal(signal.SIGTERM)
    assert other.wait(LONG) == 0
    assert not [key for key in keys_in(fleet.observer, fleet.queue) if not key.endswith("/line")]
