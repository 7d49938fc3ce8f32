"""
Ends that do not wait for running jobs as long as those like.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, OptionError, Queue, Worker, batch
from sqlqueue._consumer.repairs import Repairs
from sqlqueue._model.stalled_logs import LOG_PATIENCE
from tests.support.internals import supervisor_of
from tests.support.servers import Database
from tests.support.sites import ROOT, Site, site_on
from tests.support.workers import PATIENCE, Gate, eventually, expire, failures, jobs, make_due, push, working

pytestmark = pytest.mark.any_database


@pytest.fixture
def site(queue: Queue, database: Database, observer: Engine, tmp_path: Path) -> Iterator[Site]:
    with site_on(queue, database, observer, tmp_path) as site:
        yield site


@pytest.mark.every_database
def test_jobs_that_take_longer_than_the_shutdown_may_are_handed_back(site: Site) -> None:
    site.push("wait", 3, {"folder": str(site.folder)}, max_attempts=1)
    process = site.start(concurrency=2, shutdown_timeout=0.3)
    eventually(lambda: len(list(site.folder.glob("began-*"))) == 2)
    process.send(signal.SIGTERM)
    assert process.wait() == 1
    assert "0.3 s to shut down are over: handing back 2 running jobs, due again in 5 s" in process.said
    rows = jobs(site.observer, site.queue)
    assert [(row["attempts"], row["reserved_until"], row["last_error"]) for row in rows] == [(0, None, None)] * 3
    assert failures(site.observer, site.queue) == []


@pytest.mark.every_database
def test_a_job_that_must_not_be_repeated_is_not_handed_back(queue: Queue, observer: Engine) -> None:
    """It is cut off in the middle, as by the death of its worker: nobody knows what it has done."""
    gate = Gate()
    queue.job(name="charge", max_attempts=5, on_worker_lost="fail")(gate.pass_through)
    queue.job(name="wait", max_attempts=5)(gate.pass_through)
    (once,), (again,) = push(queue, "charge"), push(queue, "wait")
    with working(queue, concurrency=2, shutdown_timeout=0.1):
        gate.await_arrivals(2)
    try:
        held = {row["id"]: (row["reserved_until"] is not None, row["attempts"]) for row in jobs(observer, queue)}
        assert held == {once: (True, 1), again: (False, 0)}
        expire(observer, queue)
        make_due(observer, queue)
        assert [delivery.id for delivery in queue.claim(limit=2)] == [again]
        assert [(row["id"], row["reason"]) for row in failures(observer, queue)] == [(once, "worker_lost")]
    finally:
        gate.open()


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite one transaction at a time writes
def test_a_job_that_has_ended_does_not_stay_because_a_duplicate_is_being_pushed(queue: Queue, engine: Engine, observer: Engine) -> None:
    gate = Gate()
    pay = queue.job(name="pay", unique="invoice")(gate.pass_through)
    push(queue, "pay")
    with working(queue, shutdown_timeout=0) as worker:
        gate.await_arrivals()
        (held,) = supervisor_of(worker).services.in_flight.all()
        with engine.connect() as connection, connection.begin():
            assert not pay.push(connection).created
            gate.open()
            eventually(lambda: held.outcome is not None, "the job has ended")
            worker.stop(PATIENCE)
            assert jobs(observer, queue) == []


def test_a_job_that_ends_in_time_is_settled(site: Site) -> None:
    site.push("wait", 1, {"folder": str(site.folder)})
    process = site.start(shutdown_timeout=60)
    eventually(lambda: list(site.folder.glob("began-*")))
    process.send(signal.SIGTERM)
    process.await_words("no more jobs are taken, 1 are running")
    (site.folder / "go").touch()
    assert process.wait() == 0
    assert jobs(site.observer, site.queue) == []


@pytest.mark.slow
def test_five_deploys_in_a_row_neither_fail_nor_lose_a_long_job(site: Site) -> None:
    (id,) = site.push("wait", 1, {"folder": str(site.folder)}, max_attempts=2)
    began = site.folder / f"began-{id}"
    for bounded in (True, False, True, False, True):
        process = site.start(**({"shutdown_timeout": 0.1} if bounded else {}))
        eventually(began.exists)
        began.unlink()
        process.send(signal.SIGTERM)
        if not bounded:
            process.await_words("no more jobs are taken")
            process.send(signal.SIGINT)
        assert process.wait() == 1
        (row,) = jobs(site.observer, site.queue)
        assert (row["id"], row["attempts"], row["reserved_until"]) == (id, 0, None)
        make_due(site.observer, site.queue)
    (site.folder / "go").touch()
    assert site.start(stop_when_empty=True).wait() == 0
    assert jobs(site.observer, site.queue) == failures(site.observer, site.queue) == []


def test_the_program_takes_the_time_as_an_option(site: Site, database: Database) -> None:
    site.push("wait", 1, {"folder": str(site.folder)})
    arguments = [sys.executable, "-m", "sqlqueue", "work", "--app", "tests.support.apps.site_app:queue", "--shutdown-timeout", "0"]
    process = subprocess.Popen(arguments, cwd=ROOT, env=os.environ | {"APP_URL": database.url}, stderr=subprocess.PIPE, text=True)
    eventually(lambda: list(site.folder.glob("began-*")))
    process.send_signal(signal.SIGTERM)
    _, said = process.communicate(timeout=PATIENCE)
    assert process.returncode == 1
    assert "0 s to shut down are over: handing back 1 running jobs" in said


def test_a_worker_in_a_thread_gives_up_its_running_jobs_too(queue: Queue, observer: Engine) -> None:
    gate = Gate()
    lost: list[bool] = []

    @queue.job(name="long")
    def long(context: JobContext) -> None:
        gate.pass_through()
        lost.append(context.lost)

    push(queue, "long")
    worker = Worker(queue, shutdown_timeout=0.1)
    worker.start()
    gate.await_arrivals()
    worker.stop(PATIENCE)
    (row,) = jobs(observer, queue)
    assert (row["attempts"], row["reserved_until"]) == (0, None)
    gate.open()
    eventually(lambda: lost)
    assert lost == [True]


def test_a_limit_leaves_running_jobs_their_time(queue: Queue, observer: Engine) -> None:
    @queue.job(name="long")
    def long() -> None:
        time.sleep(0.3)

    push(queue, "long", 2)
    worker = Worker(queue, concurrency=1, max_jobs=1, shutdown_timeout=0.1)
    assert worker.run() == 0
    assert len(jobs(observer, queue)) == 1


@pytest.mark.parametrize("wrong", [-1, float("nan"), True, "1"])
def test_a_time_that_is_none_is_refused(wrong: object) -> None:
    with pytest.raises(OptionError, match=r"^shutdown_timeout"):
        Worker(Queue(), shutdown_timeout=wrong)  # type: ignore[arg-type]


@pytest.mark.integration
def test_a_stop_waits_for_a_fold_that_waits_for_the_database(queue, monkeypatch):
    """A stop does not wait for a stalled log. If it took a slow fold for one, the callback of the batch would be delayed."""
    began, ended = threading.Event(), threading.Event()
    follow_up = Repairs.follow_up

    def follow_up_behind_a_lock(self, work):
        if threading.current_thread().name == "sqlqueue-settle" and work.batches:
            began.set()
            time.sleep(2 * LOG_PATIENCE)
            ended.set()
        return follow_up(self, work)

    monkeypatch.setattr(Repairs, "follow_up", follow_up_behind_a_lock)
    member = queue.job(name="member")(lambda: None)
    with queue.begin() as session:
        batch([member.bind()]).push(session)
    with working(queue):
        assert began.wait(PATIENCE)
    assert ended.is_set()
