"""
Long jobs and batches: how far they are, in Python and on the command line.
"""

from __future__ import annotations

import json
import math
import re
from decimal import Decimal
from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import Fixed, JobContext, Progress, Queue, batch
from sqlqueue.events import JobProgressed
from tests.support.cli import done, refused
from tests.support.internals import own_database
from tests.support.rows import statements_of
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import push, work_off, working


def test_a_handler_says_how_far_it_is(queue: Queue, database: Database) -> None:
    heard: list[JobProgressed] = []
    seen: list[Any] = []
    queue.on(JobProgressed)(heard.append)

    @queue.job(name="read")
    def read(context: JobContext) -> None:
        for row in range(1, 1001):
            context.progress(row, 1000, "rows read")
        worker.advance(5)
        seen.append(queue.get(id))
        seen.extend(done("jobs", "show", str(id), *form, "--url", database.url) for form in ([], ["--json"]))

    (id,) = push(queue, "read")
    waiting = queue.get(id)
    assert waiting is not None
    assert (waiting.name, waiting.state, waiting.attempts, waiting.progress) == ("read", "waiting", 0, None)
    worker = SteppedWorker(queue, stop_when_empty=True, concurrency=1)
    with statements_of(own_database(queue).engine) as sent:
        assert worker.run() == {"done": 1}
    running, text, as_json = seen
    assert (running.state, running.progress) == ("running", Progress(1000, 1000, "rows read"))
    assert re.search(r"progress +1000 of 1000 \(100 %\), rows read\n", text)
    assert json.loads(as_json)["progress"]["total"] == 1000
    assert len([statement for statement, _ in sent if statement.startswith("UPDATE") and "progress=" in statement]) == 1
    assert [(event.done, event.total, event.note) for event in heard] == [(row, 1000, "rows read") for row in range(1, 1001)]
    assert queue.get(id) is None
    assert refused(1, "jobs", "show", str(id), "--url", database.url).startswith(f"there is no job {id}")


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    ("given", "stored"),
    [((Decimal("1.5"), Decimal(5)), Progress(1.5, 5)), ((math.nan, math.inf), Progress(0)), ((1, object()), Progress(1))],
)
def test_progress_that_json_cannot_carry_does_not_stop_the_worker(queue: Queue, given: Any, stored: Progress) -> None:
    @queue.job(name="read", keep=3600, max_attempts=1)
    def read(context: JobContext) -> None:
        context.progress(*given)
        context.renew()

    (id,) = push(queue, "read")
    work_off(queue)
    job = queue.lookup(id)
    assert job is not None
    assert (job.state, job.progress) == ("done", stored)


def test_progress_is_gone_when_the_job_is_tried_again(queue: Queue) -> None:
    @queue.job(name="read", backoff=Fixed(3600))
    def read(context: JobContext) -> None:
        context.progress(1)
        context.renew()
        raise ValueError("no")

    (id,) = push(queue, "read")
    queue.drain()
    job = queue.get(id)
    assert job is not None
    assert (job.state, job.attempts, job.progress) == ("waiting", 1, None)


def test_batches_are_listed_shown_and_cancelled(queue: Queue, engine: Engine, database: Database) -> None:
    url = ("--url", database.url)
    assert done("batches", "list", *url) == "no batches\n"
    queue.job(name="step")(lambda: None)
    step = queue.job(name="fail", max_attempts=1)(lambda: 1 / 0)
    with queue.begin() as session:
        first = batch([step.bind(), step.bind()], name="import").push(session).id
        second = batch([step.options(delay=60).bind()]).push(session).id
    queue.drain()
    assert [line.split() for line in done("batches", "list", *url).splitlines()] == [
        ["id", "name", "state", "ended", "members", "failed", "cancelled", "skipped"],
        [str(second), "-", "running", "0", "%", "1", "0", "0", "0"],
        [str(first), "import", "finished", "with", "failures", "100", "%", "2", "2", "0", "0"],
    ]
    assert len(done("batches", "list", "--unfinished", *url).splitlines()) == 2
    assert [one["name"] for one in json.loads(done("batches", "list", "--json", *url))] == ["", "import"]
    assert f"batch {second}: 0 % of 1 member\n" in done("status", *url)
    shown = done("batches", "show", str(first), *url)
    assert re.search(r"failed +2: (\d+), \d+ \(sqlqueue failed show \1\)\n", shown)
    assert "members that have not started are skipped" in done("batches", "cancel", str(second), *url)
    assert refused(1, "batches", "cancel", str(second), *url) == f"batch {second} is already cancelled"
    assert refused(1, "batches", "show", "99999", *url) == "there is no batch 99999"


def test_watching_a_batch_ends_with_it(queue: Queue, database: Database) -> None:
    step = queue.job(name="step")(lambda: None)
    with queue.begin() as session:
        id = batch([step.bind() for _ in range(20)]).push(session).id
    with working(queue):
        shown = done("batches", "show", str(id), "--watch", "--url", database.url)
    assert "20 of 20 members ended (100 %)" in shown
