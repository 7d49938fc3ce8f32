"""
Commands print true numbers, and delete no more than was confirmed.
"""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import click
import pytest

from sqlqueue import JobContext
from tests.support.cli import cut_short, done
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, eventually, held_at, push

pytestmark = pytest.mark.databases("sqlite")


def test_a_job_that_fails_while_forget_asks_is_not_deleted(queue, database, monkeypatch):
    queue.job(name="job")(lambda: None)
    late, counted = push(queue, "job", 2)
    queue.cancel(counted)

    def confirm(question, **options):
        assert question.startswith("Delete 1 failed or cancelled job ")
        asked_at = datetime.now(UTC)
        eventually(lambda: datetime.now(UTC) > asked_at + timedelta(milliseconds=2))  # SQLite's clock has to tick
        queue.cancel(late)

    monkeypatch.setattr(click, "confirm", confirm)
    assert done("failed", "forget", "--all", "--url", database.url) == "1 job deleted\n"
    assert [job.id for job in queue.failed.list()] == [late]


def test_status_says_when_workers_run_more_jobs_than_they_list(queue, database):
    gate = Gate()
    queue.job(name="job")(lambda: gate.pass_through())
    push(queue, "job", 101)
    with SteppedWorker(queue, concurrency=101) as worker, held_at(gate, worker, 101):
        worker.maintain(10)
        assert "1 worker with at least 100 running jobs" in done("status", "--url", database.url)
        assert len(json.loads(cut_short("workers", "--json", "--url", database.url))[0]["running"]) == 100


def test_progress_in_the_millions_is_not_rounded(queue, database):
    gate = Gate()

    @queue.job(name="job")
    def job(context: JobContext) -> None:
        context.progress(1_234_567, 2_000_000)
        gate.pass_through()

    (id,) = push(queue, "job")
    with SteppedWorker(queue) as worker, held_at(gate, worker):
        worker.step("renewer")
        assert "1234567 of 2000000" in done("jobs", "show", str(id), "--url", database.url)
