"""
A worker whose application has called gevent's `patch_all()`, which turns threads into greenlets.
"""

import pytest

pytestmark = pytest.mark.databases("sqlite")

APP = """
from gevent import monkey
monkey.patch_all()
import asyncio, time
from sqlalchemy.orm import Session
from sqlqueue import JobContext, Queue
from sqlqueue.events import JobPushed

queue = Queue()

@queue.job(name="sleeps", timeout=0.05)
def sleeps():
    time.sleep(3600)

@queue.job(name="transactional", timeout=0.05)
def transactional(session: Session):
    time.sleep(3600)

@queue.job(name="checkpoints", timeout=0.05)
def checkpoints(context: JobContext):
    while True:
        context.checkpoint(1)

@queue.on(JobPushed)
def slow_listener(event):
    time.sleep(0.3)
    print("the push has ended")

@queue.job(name="pushes", timeout=0.05)
def pushes():
    quick.enqueue_now()
    time.sleep(3600)

@queue.job(name="awaits", timeout=0.05)
async def awaits():
    await asyncio.sleep(3600)

@queue.job(name="computes", timeout=0.05, isolated=True)
def computes():
    while True:
        pass

@queue.job(name="quick", timeout=600)
def quick():
    time.sleep(0)
"""


def test_jobs_that_overrun_their_timeout_are_settled_and_the_worker_ends(host):
    (host.folder / "green.py").write_text(APP)
    overrunning = ["sleeps", "transactional", "checkpoints", "pushes", "awaits", "computes"]
    for name in (*overrunning, "quick"):
        host.push(name, max_attempts=1)
    worker = host.work("--app green:queue --concurrency 1 --stop-when-empty")
    assert worker.wait() == 0
    assert {job.name: job.reason for job in host.queue.failed.list()} == dict.fromkeys(overrunning, "timed_out")
    assert "2 done" in worker.log
    assert "the push has ended" in worker.log
    assert worker.log.count("gevent has patched") == 1


def test_doctor_says_what_does_not_work(host):
    (host.folder / "green.py").write_text(APP)
    doctor = host.python("-m", "sqlqueue", "doctor", "--app", "green:queue")
    doctor.wait()
    assert "note: gevent has patched" in doctor.log


CHECKOUTS = """
from gevent import monkey
monkey.patch_all()
import contextlib, contextvars, os, threading, time
import gevent
import sqlalchemy as sa
from sqlqueue import Queue

engine = sa.create_engine(os.environ.pop("SQLQUEUE_URL"))  # or the command would replace the engine
queue = Queue(engine, timeout=0.5)
in_checkout = contextvars.ContextVar("in_checkout", default=lambda: None)
sa.event.listen(engine, "checkout", lambda *_: in_checkout.get()())

def connect(meanwhile):
    in_checkout.set(meanwhile)
    engine.connect().close()

def swallow():
    with contextlib.suppress(OSError):
        time.sleep(3600)

@queue.job(name="swallows")
def swallows():
    connect(swallow)

@queue.job(name="cleans")
def cleans():
    swallow()
    engine.connect().close()

@queue.job(name="delegates")
def delegates():
    timed_out = threading.Event()
    helper = gevent.spawn(contextvars.copy_context().run, connect, timed_out.wait)
    swallow()
    timed_out.set()
    helper.get()

@queue.job(name="pushes")
def pushes():
    in_checkout.set(lambda: time.sleep(1))
    quick.enqueue_now()
    time.sleep(3600)

@queue.job(name="quick")
def quick():
    pass
"""


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(("name", "done", "failed"), [("swallows", 0, 1), ("cleans", 1, 0), ("delegates", 1, 0), ("pushes", 1, 1)])
def test_a_checkout_raises_only_a_timeout_that_it_has_swallowed(host, name, done, failed):
    (host.folder / "green.py").write_text(CHECKOUTS)
    host.push(name, max_attempts=1)
    worker = host.work("--app green:queue --concurrency 1 --stop-when-empty")
    assert worker.wait() == 0
    assert f"{done} done" in worker.log
    failures = list(host.queue.failed.list())
    assert [job.reason for job in failures] == ["timed_out"] * failed
    assert all("longer than its timeout of 0.5 s" in job.error_message for job in failures)
