"""
A Celery application with its default pool, for `sqlqueue work`. It writes to files in the current directory.
"""

from __future__ import annotations

import logging
import os
import signal
import time
from pathlib import Path

from celery import Celery, signals
from celery.exceptions import SoftTimeLimitExceeded
from celery.utils.log import get_task_logger

from sqlqueue import Queue
from sqlqueue.celery import attach

queue = Queue()
app = Celery("shop", fixups=[], set_as_current=False)
attach(app, queue)
app.conf.result_backend = f"file://{Path.cwd()}"


def note(name, value):
    with Path(f"{name}.notes").open("a") as file:
        file.write(f"{value}\n")


def note_signal(signal, **arguments):
    note("signals", f"{signal.name} {os.getpid()}")


if "SQLQUEUE_APP" in os.environ:  # in a worker
    for name in ("worker_init", "worker_process_init", "worker_process_shutdown", "worker_shutdown"):
        getattr(signals, name).connect(note_signal)


@app.task(name="pid", shared=False)
def pid():
    return os.getpid()


@app.task(name="sleep", shared=False)
def sleep():
    try:
        note("sleeping", os.getpid())
        time.sleep(600)
    except SoftTimeLimitExceeded:
        return "tidied"


@app.task(name="errback", shared=False)
def errback(request, error, trace):
    note("errors", type(error).__name__)


def tell(secret):
    task_log.info("a line of the task")
    raise KeyError


task_log = get_task_logger("shop.tasks")
for name in ("tell_in_child", "tell_in_thread"):
    app.task(name=name, shared=False)(tell)
queue.route("tell_in_thread", isolated=False)


def configure_logging(**arguments):
    logging.basicConfig(level="INFO", format="%(name)s says %(message)s")


if configured_on := os.environ.get("CONFIGURE_LOGGING_ON"):
    getattr(signals, configured_on).connect(configure_logging)


def crash(self):
    note(self.name, self.request.delivery_info["redelivered"])
    if not self.request.delivery_info["redelivered"]:
        os.kill(os.getpid(), signal.SIGKILL)


for name, options in {"early": {}, "late": {"acks_late": True}, "rejected": {"acks_late": True, "reject_on_worker_lost": True}}.items():
    app.task(name=name, bind=True, shared=False, **options)(crash)
queue.route("rejected", backoff=lambda attempt: 0)
