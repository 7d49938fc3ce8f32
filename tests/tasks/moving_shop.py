"""
A Celery application that never names sqlqueue. As a program it sends steadily until SIGTERM, and notes what has to run.
"""

import itertools
import os
import signal
import threading
import time

import kombu
from celery import Celery, chord

QUEUES = ("mail", "pdf")
TOMORROW = 86_400

app = Celery("moving", broker=os.environ["SHOP_BROKER"], backend=os.environ["SHOP_BACKEND"], fixups=[])
app.conf.update(task_default_queue="pdf", task_acks_late=True, worker_concurrency=1, broker_transport_options={"confirm_publish": True})
if os.environ["SHOP_QUORUM"]:
    exchange = kombu.Exchange("tasks", type="topic")
    app.conf.task_queues = [kombu.Queue(name, exchange, name, queue_arguments={"x-queue-type": "quorum"}) for name in QUEUES]


def note(file, label, moment):
    with open(f"{file}.notes", "a") as notes:
        notes.write(f"{label} {moment}\n")


@app.task(name="work", bind=True)
def work(self, label, retry_in=None):
    if retry_in and not self.request.retries:
        raise self.retry(queue=retry_in, countdown=1)
    note("ran", label, time.time())


def planned(kind, queue, countdown=0, **arguments):
    label = f"{kind}-{queue}-{time.monotonic_ns()}"
    note("sent", label, time.time() + countdown)
    return work.si(label, **arguments).set(queue=queue, countdown=countdown, task_id=label)


@app.task(name="backlog")
def backlog(label):
    note("ran", label, time.time())


def send_backlog():
    for queue in QUEUES * 200:
        call = planned("tomorrow", queue, TOMORROW)
        backlog.apply_async(call.args, **call.options)
    work.apply_async(["revoked"], queue="mail", countdown=20).revoke()


def send_until_stopped():
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *details: stopped.set())
    for number in itertools.count():
        here, there = QUEUES if number % 2 else reversed(QUEUES)
        planned("soon", here, countdown=2 + number % 12).delay()
        planned("tomorrow", here, countdown=TOMORROW).delay()
        planned("retried", here, retry_in=there).apply_async(link=planned("link", here))
        chord([planned("member", here), planned("member", there, countdown=7)], planned("body", here)).delay()
        print("sending", flush=True)
        if stopped.wait(0.3):
            return


if __name__ == "__main__":
    send_until_stopped()
