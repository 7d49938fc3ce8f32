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
