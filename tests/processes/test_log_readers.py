"""
A worker whose log is read by another program, which stalls or goes away. And a job that configures the log.
"""

import os
import signal
import time
from contextlib import closing, suppress
from importlib.resources import files

import pytest

from tests.support.probes import await_answer, probe
from tests.support.servers import free_port
from tests.support.workers import eventually

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]


class Pipe:
    def __init__(self):
        self._reader, self._writer = os.pipe()
        os.set_blocking(self._reader, False)
        self.streams = {"stdout": self._writer, "stderr": self._writer}

    def fill(self):
        """Through a description of its own, so that the worker's writes still block."""
        filler = os.open(f"/proc/self/fd/{self._writer}", os.O_WRONLY | os.O_NONBLOCK)
        with suppress(BlockingIOError):
            while True:
                os.write(filler, b"\n")
        os.close(filler)

    def read(self):
        with suppress(BlockingIOError):
            return os.read(self._reader, 2**20).decode()
        return ""

    def hang_up(self):
        os.close(self._reader)
        self._reader = None

    def close(self):
        os.close(self._writer)
        if self._reader is not None:
            self.hang_up()


@pytest.fixture
def pipe():
    with closing(Pipe()) as pipe:
        yield pipe


def stall_on_a_failure(host, pipe, options):
    """Start a worker with a running job, whose settler then waits for the log."""
    host.push("wait")
    worker = host.work(options, **pipe.streams)
    host.notes("wait")
    pipe.fill()
    host.await_failure(host.push("end", {"how": "fail"}))
    return worker


def test_while_the_log_stalls_a_worker_claims_nothing_and_is_not_ready(host, pipe):
    port = free_port()
    worker = stall_on_a_failure(host, pipe, f"--health-port {port}")
    assert "log handler" in await_answer(port, "/ready", 503, "it cannot settle")
    assert probe(port, "/live")[0] == 200
    for _ in range(20):
        host.push("mail")
    time.sleep(1.5)
    assert host.notes("mail", 0) == []
    eventually(lambda: "no use" in pipe.read())
    host.notes("mail", 20)
    await_answer(port, "/ready", 200)
    (host.folder / "go").touch()
    assert worker.stop() == 0
    assert host.queue.find() == []


@pytest.mark.slow
@pytest.mark.parametrize("options", ["", "--processes 1"])
def test_the_shutdown_timeout_does_not_wait_for_the_log(host, pipe, options):
    worker = stall_on_a_failure(host, pipe, f"--shutdown-timeout 0.5 {options}")
    assert worker.stop() == 1
    (job,) = host.queue.find()
    assert (job.state, job.attempts) == ("waiting", 0)


def test_outcomes_are_written_while_the_log_stalls(host, pipe):
    worker = stall_on_a_failure(host, pipe, "--shutdown-timeout 0")
    (host.folder / "go").touch()
    eventually(lambda: not host.queue.find())
    assert worker.stop() == 1


@pytest.mark.slow
def test_a_long_queue_of_short_jobs_leaves_nothing_to_repeat(host, pipe):
    with host.queue.begin() as session:
        for _ in range(12_000):
            host.queue.push_named(session, "mail", {})
    port = free_port()
    host.work(f"--verbose --health-port {port}", **pipe.streams)
    await_answer(port, "/ready", 503, "it cannot settle")
    left = host.queue.size("default")
    assert (left > 0, len(host.notes("mail"))) == (True, 12_000 - left)


def test_a_worker_whose_slots_wait_for_the_log_is_not_ready(host, pipe):
    port = free_port()
    host.work(f"--verbose --queue default --health-port {port}", **pipe.streams)
    await_answer(port, "/ready", 200)
    pipe.fill()
    host.push("order", {"die_at": "after_soft_rollback"})
    await_answer(port, "/ready", 503, "a log handler")


def test_an_idle_worker_exits_although_its_last_line_cannot_be_written(host, pipe):
    host.push("mail")
    worker = host.work(**pipe.streams)
    host.notes("done")
    pipe.fill()
    assert worker.stop() == 0


@pytest.mark.slow
def test_a_stopping_worker_renews_its_leases_while_the_log_stalls(host, pipe):
    host.push("wait")
    worker = host.work("--processes 1 --lease 2", **pipe.streams)
    host.notes("wait")
    pipe.fill()
    worker.process.terminate()
    time.sleep(4)
    assert host.queue.claim() == []
    (host.folder / "go").touch()
    assert worker.wait() == 0
    assert host.queue.find() == []


@pytest.mark.slow
@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("options", ["", "--isolated", "--processes 1"])
def test_a_reader_that_has_gone_fails_no_job(host, pipe, monkeypatch, options, unbuffered):
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    host.push("speak")
    worker = host.python("-B", "-m", "sqlqueue", "work", *options.split(), **pipe.streams)
    host.notes("done")
    pipe.hang_up()
    for _ in range(5):
        host.push("speak")
    eventually(lambda: not host.queue.find())
    assert (host.queue.failed.count(), len(host.notes("speak"))) == (0, 6)
    assert worker.stop(signal.SIGTERM) == 0


@pytest.mark.slow
@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("options", ["", "--isolated", "--processes 1"])
def test_a_full_disk_under_the_log_fails_no_job(host, monkeypatch, options, unbuffered):
    """W3."""
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    for _ in range(5):
        host.push("print")
    with open("/dev/full", "wb") as full:
        worker = host.python("-B", "-m", "sqlqueue", "work", "--verbose", *options.split(), stdout=full, stderr=full)
    eventually(lambda: not host.queue.find())
    assert (host.queue.failed.count(), len(host.notes("print", 0))) == (0, 5)
    assert worker.stop(signal.SIGTERM) == 0


def test_a_full_pipe_that_does_not_block_fails_no_job(host, pipe, monkeypatch):
    monkeypatch.setenv("PYTHONUNBUFFERED", "")
    os.set_blocking(pipe.streams["stdout"], False)
    pipe.fill()
    host.push("print")
    worker = host.python("-B", "-m", "sqlqueue", "work", **pipe.streams)
    eventually(lambda: not host.queue.find())
    assert (host.queue.failed.count(), len(host.notes("print", 0))) == (0, 1)
    assert worker.stop(signal.SIGTERM) == 0


@pytest.mark.parametrize("options", ["", "--log-format json", "--processes 1"])
def test_failures_are_logged_after_a_job_has_run_alembic(host, options):
    host.push("migrate", {"settings": str(files("alembic") / "templates/generic/alembic.ini.mako")})
    worker = host.work(options)
    host.notes("migrate")
    id = host.push("end", {"how": "fail"})
    worker.await_log(f"failed {id} end")
    assert worker.stop() == 0
