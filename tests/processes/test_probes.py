"""
`--health-port`: what `/live` and `/ready` answer, and when.
"""

import re
import socket
from contextlib import ExitStack

import pytest

from tests.support.hosts import frozen
from tests.support.network import Network
from tests.support.probes import await_answer, probe
from tests.support.servers import free_port
from tests.support.workers import eventually

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

SHARDED = """
from sqlqueue import Queue
queue = Queue(shards={"eu": "sqlite:///eu.db", "us": "sqlite:///us.db"})
"""
alone_or_supervised = pytest.mark.parametrize("options", ["", "--processes 1"])


@pytest.fixture
def port():
    return free_port()


@pytest.mark.slow
@alone_or_supervised
def test_a_stopping_worker_is_live_and_not_ready(host, port, options):
    id = host.push("wait")
    worker = host.work(f"--health-port {port} {options}")
    host.notes("wait")
    assert await_answer(port, "/ready", 200) == "ok\n"
    assert [probe(port, "/live?from=kubelet"), probe(port, "/ready", "HEAD"), probe(port, "/")[0]] == [(200, "ok\n"), (200, ""), 404]
    worker.process.terminate()
    assert await_answer(port, "/ready", 503, "waits") == f"stopping (SIGTERM), waits for job {id} (wait)\n"
    assert probe(port, "/live")[0] == 200
    (host.folder / "go").touch()
    assert worker.wait() == 0
    assert "GET" not in worker.log


@pytest.mark.slow
def test_a_worker_that_has_passed_its_memory_limit_says_which_job_it_waits_for(host, port):
    id = host.push("wait")
    worker = host.work(f"--health-port {port} --max-memory 180 --shutdown-timeout 0")
    host.notes("wait")
    host.push("leak")
    words = f"stopping (max memory), waits for job {id} (wait)"
    await_answer(port, "/ready", 503, words)
    eventually(lambda: f"the worker is {words}" in worker.log)
    eventually(lambda: [(one.stopping, one.running) for one in host.queue.workers()] == [("max memory", {id: "wait"})])
    listing = host.python("-m", "sqlqueue", "workers")
    assert (listing.wait(), "stopping (max memory), waits for its running jobs" in listing.log) == (0, True)
    (host.folder / "go").touch()
    assert worker.wait() == 0
    assert host.notes("done") == ["leak", "wait"]


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("is_silent", [False, True])
def test_in_an_outage_a_worker_is_live_and_not_ready(host, database, port, is_silent):
    with Network(database.url) as network:
        worker = host.work(f"--url {network.url} --health-port {port}")
        await_answer(port, "/ready", 200)
        if is_silent:
            network.cut("both")
        else:
            network.refuse()
        reason = await_answer(port, "/ready", 503, ": the database ")
        assert re.fullmatch(r"it cannot (claim|listen): the database (cannot be reached|does not answer)\n", reason)
        assert probe(port, "/live") == (200, "ok\n")
        network.heal()
        await_answer(port, "/ready", 200)
        assert worker.stop() == 0


def test_slow_and_confused_clients_hold_up_nothing(host, port):
    worker = host.work(f"--health-port {port}")
    await_answer(port, "/ready", 200)
    with ExitStack() as clients:
        for request in [b"", b"GET /ready HTTP/1.1\r\n", b"\x16\x03\x01\xff\r\n\r\n"] * 10:
            clients.enter_context(socket.create_connection(("127.0.0.1", port))).sendall(request)
        assert probe(port, "/ready") == (200, "ok\n")
        assert worker.stop() == 0
    assert "Traceback" not in worker.log


@alone_or_supervised
def test_a_port_that_is_taken_is_refused(host, options):
    with socket.create_server(("", 0)) as taken:
        worker = host.work(f"--health-port {taken.getsockname()[1]} {options}")
        assert worker.wait() == 2
    assert "--health-port" in worker.log


@pytest.mark.slow
def test_a_supervisor_is_ready_while_one_process_is(host, port):
    group = host.work(f"--health-port {port} --processes 2")
    first, second = group.await_workers(2)
    with frozen(first):
        with frozen(second):
            await_answer(port, "/ready", 503, "frozen")
            assert probe(port, "/live")[0] == 200
        await_answer(port, "/ready", 200)
    assert group.stop() == 0


@pytest.mark.slow
@alone_or_supervised
def test_a_supervisor_is_ready_once_each_shard_is(host, port, options):
    def install(shard):
        assert host.python("-m", "sqlqueue", "migrate", "--url", f"sqlite:///{shard}.db").wait() == 0

    (host.folder / "sharded.py").write_text(SHARDED)
    install("eu")
    launch = "import os, sqlqueue.__main__ as program; del os.environ['SQLQUEUE_URL']; program.main()"
    group = host.python("-c", launch, "work", *f"--app sharded:queue --health-port {port} --wait-for-database 60 {options}".split())
    await_answer(port, "/ready", 503, "shard us: it cannot start: the tables are missing")
    assert probe(port, "/live")[0] == 200
    install("us")
    await_answer(port, "/ready", 200)
    assert group.stop() == 0


def test_the_command_of_celery_answers_probes(host, port, monkeypatch):
    monkeypatch.setenv("SQLQUEUE_WORKER_OPTIONS", f"--health-port 127.0.0.1:{port}")
    worker = host.python("-m", "celery", "-A", "tests.processes.celery_shop", "worker", "--without-mingle", "-c", "1")
    await_answer(port, "/ready", 200)
    assert worker.stop() == 0
