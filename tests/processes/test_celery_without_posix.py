"""
`celery worker` without the signals that Windows lacks.
"""

import pytest

pytestmark = [pytest.mark.integration, pytest.mark.databases("sqlite")]

WORKER = """
import os, signal, sys, time
import asyncio, billiard.pool  # these ask for the platform, and not for the names

for name in dir(signal):
    is_missing = name.startswith("SIG") and name[3:] not in "ABRT FPE ILL INT SEGV TERM _DFL _IGN".split()
    if is_missing or name.startswith(("pthread_", "sigwait", "alarm", "setitimer")):
        delattr(signal, name)

from celery import Celery
from celery.bin.celery import celery
from celery.exceptions import SoftTimeLimitExceeded
from sqlqueue import Queue
from sqlqueue.celery import attach

app = Celery("shop")
attach(app, Queue(sys.argv[1]))

@app.task(name="slow", soft_time_limit=0.1, time_limit=60)
def slow():
    try:
        while True:
            time.sleep(0.01)
    except SoftTimeLimitExceeded:
        print("the soft limit was raised")

slow.delay()
os.environ["SQLQUEUE_WORKER_OPTIONS"] = "--stop-when-empty"
celery(["-A", "__main__:app", "worker", "--pool", sys.argv[2]])
"""


@pytest.mark.parametrize("pool", ["solo", "threads"])
def test_a_soft_limit_needs_no_signal(host, database, pool):
    worker = host.python("-c", WORKER, database.url, pool)
    assert worker.wait() == 0, worker.log
    assert "the soft limit was raised" in worker.log
