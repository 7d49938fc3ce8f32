"""
Several worker processes on one database.
"""

from __future__ import annotations

import signal
import time
from datetime import timedelta

import pytest
import sqlalchemy as sa

from tests.support.apps.site_app import ROWS
from tests.support.internals import GROUP, after, database_of, own_database, tables_of
from tests.support.rows import moment_of
from tests.support.servers import find_faketime, needed
from tests.support.sites import EXIT_PATIENCE, Process, Site, end_leases_and_grace, strike
from tests.support.skipping_clock import SkippingClock
from tests.support.workers import eventually, failures, jobs

JOBS = 5000
BATCHES = 40


def nothing_is_left(site: Site) -> None:
    assert jobs(site.observer, site.queue) == []
    assert failures(site.observer, site.queue) == []


def no_complaints(processes: list[Process]) -> None:
    assert [process.complaints for process in processes] == [[]] * len(processes)


def test_four_workers_run_every_job_once(site: Site) -> None:
    site.use_write_ahead_log()
    ids = site.push("effect", JOBS)
    processes = [site.start(stop_when_empty=True, concurrency=4) for _ in range(4)]
    assert [process.wait() for process in processes] == [0] * 4
    assert site.effects() == [(id, 1) for id in ids]
    nothing_is_left(site)
    no_complaints(processes)


@pytest.mark.parametrize("count", [4000, pytest.param(JOBS, marks=pytest.mark.chaos)])
def test_a_killed_worker_costs_one_attempt_of_what_it_ran(site: Site, count: int) -> None:
    site.use_write_ahead_log()
    (running,) = site.push("effect_and_wait", 1, {"folder": str(site.folder)})  # so that the kill cannot come too late
    ids = [running, *site.push("effect", count)]
    victim = site.start(concurrency=4)  # alone, or the others may empty the queue while it starts
    eventually(lambda: (site.folder / f"began-{running}").exists() and site.count_effects() > 1)
    victim.kill()
    (site.folder / "go").touch()
    clock = SkippingClock(site.folder / "clock")
    others = [site.start(clock, concurrency=4) for _ in range(3)]
    for process in others:
        process.await_words("4 at once")
    table = tables_of(site.queue).jobs
    with site.observer.connect() as connection:
        not_the_victims = sa.select(table.c.id).where(table.c.reserved_by.is_distinct_from(victim.name)).limit(1)
        eventually(lambda: connection.scalar(not_the_victims) is None)
    end_leases_and_grace(site.observer, site.queue, clock)
    assert site.queue.wait_empty(EXIT_PATIENCE)
    for process in others:
        process.send(signal.SIGTERM)
    assert [process.wait() for process in others] == [0] * 3
    runs: dict[int, list[int]] = {}
    for id, attempt in site.effects():
        runs.setdefault(id, []).append(attempt)
    assert list(runs) == ids
    assert runs[running] == [1, 2]
    # What it ran, or had run and not settled yet, is run again. What only waited in its memory has lost an attempt.
    assert all(attempts in ([1], [2], [1, 2]) for attempts in runs.values())
    assert sum(attempts == [1, 2] for attempts in runs.values()) <= 4 + GROUP
    nothing_is_left(site)
    told = [line for process in others for line in process.complaints]
    assert [line for line in told if f" was held by {victim.name} until " not in line] == []


def test_a_frozen_worker_goes_on_with_what_it_ran(site: Site) -> None:
    """A second run, or a failure as if it had died, would be told by the failed table: these jobs have one attempt."""
    site.use_write_ahead_log()  # or a worker that is frozen in a commit would lock out readers
    names = ["wait", "wait_async"]
    ids = [site.push(name, 1, {"folder": str(site.folder)}, max_attempts=1)[0] for name in names]
    clock = SkippingClock(site.folder / "clock")
    worker = site.start(clock, concurrency=4, lease=60)
    eventually(lambda: all((site.folder / f"began-{id}").exists() for id in ids))
    with site.engine.begin() as connection:  # while we hold the locks, it cannot be frozen with them
        connection.execute(sa.update(tables_of(site.queue).jobs).values(reserved_until=after(-1_000_000), available_at=after(-1_000_000)))
        strike(worker.popen, signal.SIGSTOP)
    clock.skip(61)
    worker.send(signal.SIGCONT)
    eventually(lambda: all(row["available_at"] > moment_of(site.observer) for row in jobs(site.observer, site.queue)))
    (site.folder / "go").touch()
    assert site.queue.wait_empty(EXIT_PATIENCE)
    worker.send(signal.SIGTERM)
    assert worker.wait() == 0
    assert worker.said.endswith(": 2 done\n")
    nothing_is_left(site)


@pytest.mark.databases("sqlite")
@pytest.mark.integration  # libfaketime
def test_a_worker_whose_host_s_clock_jumps_goes_on_with_what_it_ran(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file has no clock but that one."""
    clock = site.folder / "clock"
    clock.write_text("+0")
    faked = {"LD_PRELOAD": needed(find_faketime(), "libfaketime", "sqlite"), "FAKETIME_TIMESTAMP_FILE": clock}
    for name, value in (faked | {"FAKETIME_NO_CACHE": 1, "FAKETIME_DONT_FAKE_MONOTONIC": 1, "NO_FAKE_STAT": 1}).items():
        monkeypatch.setenv(name, str(value))
    (id,) = site.push("wait_async", 1, {"folder": str(site.folder)}, max_attempts=1)  # time.sleep() fails under a faked clock
    worker = site.start(concurrency=4, lease=60)
    eventually(lambda: (site.folder / f"began-{id}").exists())
    clock.with_suffix(".new").write_text("+3600")
    clock.with_suffix(".new").replace(clock)  # at once: it may be read at any moment
    eventually(lambda: jobs(site.observer, site.queue)[0]["available_at"] > moment_of(site.observer) + timedelta(minutes=59))
    (site.folder / "go").touch()
    assert site.queue.wait_empty(EXIT_PATIENCE)
    worker.send(signal.SIGTERM)
    assert worker.wait() == 0
    assert worker.said.endswith(": 1 done\n")
    nothing_is_left(site)


def test_a_handler_always_sees_the_row_that_was_written_beside_its_job(site: Site) -> None:
    processes = [site.start(concurrency=2) for _ in range(4)]
    for process in processes:
        process.await_words("2 at once")
    whole = not database_of(own_database(site.queue).engine.dialect).locks_rows
    for row in range(BATCHES):
        with site.engine.connect() as connection, connection.begin():
            connection.execute(ROWS.insert().values(id=row))
            site.queue.push_named(connection, "see", {"row": row})
            time.sleep(0.01 if whole else 0.05)  # the commit comes late
    assert site.queue.wait_empty(EXIT_PATIENCE)
    assert [attempt for _, attempt in site.effects()] == [1] * BATCHES
    nothing_is_left(site)
    no_complaints(processes)
