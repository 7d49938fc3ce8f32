"""
Steering workers through the database: pauses, restarts, cancelled jobs.
"""

from __future__ import annotations

import asyncio
import re
import signal
import subprocess
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import JobContext, Key, LockTimeout, OptionError, Queue, Reason, Worker, batch
from tests.support.cli import done, refused
from tests.support.cli_process import environment, program
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, eventually, held_at, push, run_beside, working

SOON = 2.0


@pytest.mark.integration
def test_a_paused_queue_waits_on_every_worker(queue: Queue, engine: Engine, database: Database) -> None:
    ran: list[str] = []
    for other in (queue, second := Queue(engine)):
        other.job(name="note", queue="mail")(lambda: ran.append("mail"))
        other.job(name="other")(lambda: ran.append("other"))
    queue.pause("mail")
    with SteppedWorker(queue) as one, SteppedWorker(second) as another:

        def wait() -> None:
            one.advance(SOON)
            another.advance(SOON)

        push(queue, "note", 3)
        push(queue, "other")
        wait()
        assert queue.paused() == ["mail"]
        assert "mail is paused: sqlqueue resume mail\n" in done("status", "--url", database.url)
        assert ran == ["other"]
        assert done("resume", "mail", "slow", "--url", database.url) == "mail resumed\nslow is not paused\n"
        another.advance(SOON)
        assert len(ran) == 4
        assert done("pause", "mail", "--url", database.url) == "mail is paused: sqlqueue resume mail\n"
        wait()
        push(queue, "note")
        wait()
        assert len(ran) == 4


def test_a_single_run_obeys_a_pause(queue: Queue) -> None:
    queue.job(name="a")(lambda: None)
    push(queue, "a")
    queue.pause("default")
    assert not Worker(queue).run_once()
    queue.resume("default")
    assert Worker(queue).run_once()


def test_workers_end_for_a_restart_and_those_in_other_programs_go_on(
    queue: Queue, engine: Engine, database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    push(queue, "wait")
    queue.restart_workers()  # before these workers: it is not for them
    other = Queue(engine)
    other.job(name="hello", queue="other")(lambda: None)
    with working(other, "other") as embedded:
        push(other, "hello")
        eventually(lambda: not queue.find(queue="other"))  # it has started
        worker = Worker(queue, "default")
        ended = run_beside(worker)
        gate.await_arrivals()
        assert done("restart", "--url", database.url) == "all workers will stop when their running jobs have finished\n"
        eventually(lambda: worker.status == "stopping")
        assert not ended.done()
        gate.open()
        assert ended.result(PATIENCE) == 0
        assert worker.summary is not None
        assert worker.summary.reason == "restart"
        eventually(lambda: "restart the program that this worker runs in" in caplog.text)
        assert embedded.status == "running"


def test_a_running_job_learns_that_it_is_cancelled(queue: Queue, database: Database) -> None:
    seen: list[str | None] = []
    gate = Gate()

    @queue.job(name="plain")
    def plain(context: JobContext) -> None:
        gate.pass_through()
        seen.append(context.lost_because)

    @queue.job(name="async")
    async def waits(context: JobContext) -> None:
        try:
            await asyncio.to_thread(gate.pass_through)
        except asyncio.CancelledError:
            seen.append("stopped")
            raise

    ids = [*push(queue, "plain"), *push(queue, "async")]
    with SteppedWorker(queue) as worker, held_at(gate, worker, 2):
        assert done("jobs", "cancel", *map(str, ids), "--url", database.url) == "2 jobs cancelled\n"
        worker.advance(SOON)
        eventually(lambda: seen)
    assert sorted(map(str, seen)) == ["it was cancelled", "stopped"]
    assert [(job.id, job.reason) for job in queue.failed.list()] == [(id, Reason.CANCELLED) for id in reversed(ids)]
    assert queue.failed.retry(id=ids[1]) == 1
    assert [job.id for job in queue.claim()] == [ids[1]], "the old cancellation is not for the new run"


def test_a_waiting_job_is_cancelled_hurried_and_found(queue: Queue, database: Database) -> None:
    url = ("--url", database.url)
    job = queue.job(name="a")(lambda: None)
    with queue.begin() as session:
        later = job.options(delay=3600, unique="x").push(session).id
        member = batch([job.options(queue="mail", unique=Key("y")).bind(), job.bind()]).push(session).id
    assert [job.id for job in queue.find(key="x", name="a")] == [later]
    assert [job.queue for job in queue.find(queue="mail")] == ["mail"]
    assert [job.queue for job in queue.find(key=Key("y"))] == ["mail"]
    assert len(queue.find(name="a", state="waiting")) == 3
    assert queue.find(state="running") == queue.find(name="b") == []
    with pytest.raises(OptionError, match=r"state must be one of pending, running, .*, got 'done'"):
        queue.find(state="done")
    assert len(done("jobs", "list", "--queue", "mail", *url).splitlines()) == 2
    assert done("jobs", "list", "--state", "running", *url) == "no jobs\n"
    assert done("jobs", "run", str(later), *url) == "1 job due now\n"
    assert len(queue.drain()) == 3
    assert refused(1, "jobs", "run", str(later), *url) == f"there is no job {later}"
    assert refused(1, "jobs", "cancel", "99999", *url) == "no queued job has the id 99999"
    with queue.begin() as session:
        member = batch([job.bind()]).push(session).id
    (waiting,) = queue.find()
    assert queue.cancel(waiting.id)
    state = queue.batches.get(member)
    assert state is not None
    assert (state.failed, state.failed_ids) == (1, (waiting.id,))


def test_health_tells_whether_a_worker_of_this_host_is_alive(queue: Queue, database: Database) -> None:
    assert "is alive" in refused(1, "health", "--url", database.url)
    with SteppedWorker(queue):
        assert done("health", "--url", database.url) == "healthy\n"


@pytest.mark.any_database
def test_arguments_are_shown_when_asked_and_sensitive_ones_never(queue: Queue, database: Database, tmp_path: Any, monkeypatch: Any) -> None:
    (tmp_path / "mailer.py").write_text(
        "from typing import Annotated\nfrom sqlqueue import Queue, Sensitive\nqueue = Queue()\n"
        "@queue.job(name='send')\ndef send(to: str, password: Annotated[str, Sensitive]): ...\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    with queue.begin() as session:
        id = str(queue.push_named(session, "send", {"to": "ann", "password": "secret-1"}).id)
    options = ("--app", "mailer:queue", "--url", database.url)
    assert '{"to": "ann", "password": "(sensitive)"}' in done("jobs", "show", id, "--arguments", *options)
    assert "ann" not in done("jobs", "show", id, *options)
    with queue.begin() as session:  # pushed before a deploy that has renamed the argument
        renamed = str(queue.push_named(session, "send", {"to": "ann", "token": "secret-2"}, delay=600).id)
    assert '{"to": "ann", "token": "(sensitive)"}' in done("jobs", "show", renamed, "--arguments", *options)
    queue.fail(queue.claim()[0], "no")
    assert '{"to": "ann", "password": "(sensitive)"}' in done("failed", "show", id, "--arguments", *options)


@pytest.mark.any_database
@pytest.mark.integration
def test_the_status_can_be_watched(queue: Queue, database: Database) -> None:
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    push(queue, "wait", 30)
    command = [*program(), "status", "--watch", "--url", database.url]
    with working(queue, concurrency=25):
        gate.await_arrivals(25)
        # In the background of a shell, as in CI, Ctrl-C is ignored unless somebody says otherwise.
        heed: Any = {"preexec_fn": lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)}
        with subprocess.Popen(command, env=environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **heed) as watching:
            assert watching.stdout is not None
            shown = ""
            while "runs per second" not in shown:
                shown += watching.stdout.readline()
            gate.open()
            watching.send_signal(signal.SIGINT)
            try:
                _, errors = watching.communicate(timeout=30)
            finally:
                watching.kill()
    assert (watching.returncode, errors) == (0, "")
    first, second, *_ = re.split(r"\x1b\[\d+F\x1b\[J", shown)
    assert "1 worker with" in first
    assert "runs per second" in second


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("children", [False, True])
def test_a_cancel_beside_the_write_lock_of_sqlite_raises_a_lock_timeout(queue, engine, children):
    id = queue.job(name="a")(lambda: None).enqueue_now().id

    def give_up_soon(connection):
        connection.connection.dbapi_connection.execute("PRAGMA busy_timeout = 1")

    with engine.connect() as writer:
        writer.exec_driver_sql("BEGIN IMMEDIATE")
        sa.event.listen(sa.Engine, "engine_connect", give_up_soon)
        try:
            with pytest.raises(LockTimeout, match=f"job {id} cannot be cancelled"):
                queue.cancel(id, children=children)
        finally:
            sa.event.remove(sa.Engine, "engine_connect", give_up_soon)
    assert queue.cancel(id)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_cancel_waits_for_a_claim_that_has_locked_the_row(queue, engine):
    id = queue.job(name="a")(lambda: None).enqueue_now().id
    jobs = queue.metadata.tables["sqlqueue_jobs"]
    with engine.connect() as claim:
        claim.execute(sa.select(jobs.c.id).where(jobs.c.id == id).with_for_update())

        def end_claim(connection):  # the first try of the cancel has found the row locked
            if connection is not claim:
                claim.rollback()

        sa.event.listen(sa.Engine, "rollback", end_claim)
        try:
            assert queue.cancel(id)
        finally:
            sa.event.remove(sa.Engine, "rollback", end_claim)
    assert queue.failed.get(id).reason == Reason.CANCELLED


def test_the_time_of_the_last_restart_is_kept(queue, database):
    assert queue.last_restart() is None
    assert "restart" not in done("workers", "--url", database.url)
    queue.restart_workers()
    first = queue.last_restart()
    assert abs(first - datetime.now(UTC)) < timedelta(minutes=1)
    eventually(lambda: done("restart", "--url", database.url) and queue.last_restart() > first)
    assert f"the last restart was asked for at {queue.last_restart():%Y-%m-%d %H:%M:%S}Z" in done("workers", "--url", database.url)
