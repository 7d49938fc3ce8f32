"""
`sqlqueue work --fork` with native jobs.
"""

import os
import signal
import textwrap
import urllib.request

import pytest

from tests.support.hosts import await_death, descendants_of
from tests.support.workers import eventually

pytestmark = pytest.mark.slow
on_sqlite = pytest.mark.databases("sqlite")

FORKED = "--isolated --fork --concurrency 1"
HEAD = """
import atexit, gc, logging.handlers, multiprocessing.util, os, socket, sqlalchemy as sa
from sqlqueue import Queue
from tests.support.apps.host_app import note

socket.setdefaulttimeout(30)
engine = sa.create_engine(os.environ.pop("SQLQUEUE_URL"))
queue = Queue(engine)
"""


def work_on(host, code, options=""):
    (host.folder / "shop.py").write_text(HEAD + textwrap.dedent(code))
    return host.work(f"--app shop:queue {FORKED} {options}")


@on_sqlite
def test_crashes_and_timeouts_name_their_cause_and_leave_no_process(host):
    ids = [host.push("segfault", max_attempts=1), host.push("die_once", {"how": "leaving a fork"}), host.push("convert_briefly")]
    worker = host.work(FORKED)
    segfault, exited, slow = map(host.await_failure, ids)
    assert "ctypes.string_at(0)" in segfault.traceback
    assert "was killed by SIGSEGV" in segfault.traceback
    assert "exited with code 3" in exited.traceback
    assert (slow.reason, "PyDLL" in slow.traceback) == ("timed_out", True)
    await_death(*host.notes("convert")[0].split())
    eventually(lambda: len(descendants_of(worker.process.pid)) == 1)  # the template, without zombies


def test_a_transaction_is_applied_once_if_the_child_is_killed_around_its_commit(host):
    for event in ("after_commit", "before_commit"):
        host.push("order", {"die_at": event}, ordered_by="key")
    host.push("order_async", ordered_by="key")
    worker = host.work(f"{FORKED} --queue default")
    host.notes("done", 3)
    assert worker.stop() == 0
    assert [(row.queue, row.total) for row in host.queue.stats()] == [("effects", 3)]
    assert host.notes("lifespan") == ["opened", "closed"]


@on_sqlite
def test_a_child_that_holds_the_gil_and_a_frozen_template_die_with_the_supervisor(host):
    host.push("convert", {"detach": False})
    supervisor = host.work(f"{FORKED} --processes 1")
    host.notes("convert")
    worker, template, *others = descendants_of(supervisor.process.pid)
    os.kill(template, signal.SIGSTOP)
    supervisor.stop(signal.SIGKILL)
    await_death(worker, template, *others)


@pytest.mark.databases("postgresql")
def test_children_share_neither_pooled_connections_nor_exit_handlers_with_the_worker(host):
    code = """
        @queue.job(name="look")
        def look():
            with engine.connect() as connection:
                note("backend", connection.scalar(sa.text("SELECT pg_backend_pid()")))
            atexit.register(note, "exit", os.getpid())
            multiprocessing.util.Finalize(None, note, ["finalized"], exitpriority=0)

        look.function()
        gc.freeze()
        logging.getLogger("shop").addHandler(logging.handlers.MemoryHandler(10, target=logging.FileHandler("log.notes")))
        logging.getLogger("shop").warning("imported")
    """
    host.push("look")
    worker = work_on(host, code, "--stop-when-empty")
    assert worker.wait() == 0
    assert len(set(host.notes("backend"))) == len(host.notes("backend")) == len(host.notes("exit")) == 2
    assert (host.notes("log"), len(host.notes("finalized"))) == (["imported"], 2)
    assert "--fork" not in worker.log


@on_sqlite
def test_the_metrics_of_children_are_served_and_what_forks_cannot_have_is_named(host):
    code = """
        import concurrent.futures, prometheus_client

        mails = prometheus_client.Counter("mails", "Sent mails.")
        queue.job(name="mail")(lambda: (mails.inc(), note("mail")))
        executor = concurrent.futures.ThreadPoolExecutor(thread_name_prefix="uploads")
        executor.submit(int).result()
        server = socket.create_server(("127.0.0.1", 0))
        client = socket.create_connection(server.getsockname())
        cache, cache_client = socket.create_server("cache.sock", family=socket.AF_UNIX), socket.socket(socket.AF_UNIX)
        cache_client.connect("cache.sock")
    """
    host.push("mail")
    worker = work_on(host, code, "--metrics-port 0")
    [port] = worker.await_log(r"served on port (\d+)")
    host.notes("mail")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}") as page:
        assert b"mails_total 1.0" in page.read()
    assert worker.stop() == 0
    assert "has started (uploads_0)" in worker.log
    [peers] = worker.await_log(r"has left open \((.*)\):")
    assert sorted(peer.partition(":")[0] for peer in peers.split(", ")) == ["127.0.0.1", "cache.sock"]
