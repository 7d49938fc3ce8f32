"""
Jobs, tasks and actors that fail with a sensitive argument. SETUP says how Sentry is set up.
"""

from __future__ import annotations

import logging
import os
import subprocess
import sys
from typing import Annotated

import dramatiq
import sentry_sdk
from celery import Celery
from dramatiq.middleware import AsyncIO
from sentry_sdk.integrations.dramatiq import DramatiqIntegration
from sentry_sdk.integrations.logging import LoggingIntegration

from sqlqueue import Fixed, JobContext, Queue, Sensitive, Worker
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from tests.support.sentry_transport import Collecting

SETUP = os.environ["SETUP"].split()
Secret = Annotated[str, Sensitive]

integrations = [DramatiqIntegration()]
if "ours" in SETUP:
    from sqlqueue.sentry import SqlQueueIntegration

    integrations.append(SqlQueueIntegration(capture_retries=True))
if "logs" in SETUP:
    logging.getLogger().setLevel(logging.DEBUG)
    logging.getLogger().addHandler(logging.NullHandler())
    integrations.append(LoggingIntegration(level=logging.DEBUG, event_level=logging.WARNING, breadcrumb_level=logging.DEBUG))
sentry_sdk.init("http://key@sentry.invalid/1", transport=Collecting, integrations=integrations, traces_sample_rate=1.0)

queue = Queue(os.environ["SQLQUEUE_URL"])
app = Celery("shop", fixups=[])
attach(app, queue)
broker = SqlQueueBroker(queue)
broker.add_middleware(AsyncIO())
dramatiq.set_broker(broker)
queue.route("thread", isolated=False)


def fail(card: Secret) -> None:
    subprocess.run([sys.executable, "-Sc", "", card], check=True)
    sentry_sdk.capture_message("about to fail")
    raise ValueError(card)


@app.task(name="child")
def child(card: Secret):
    fail(card)


@app.task(name="thread", autoretry_for=(ValueError,), max_retries=1, default_retry_delay=0)
def thread(card: Secret):
    fail(card)


@app.task(name="echo")
def echo(card: Secret):
    return card


@app.task(name="plain")
def plain(word):
    raise KeyError


@dramatiq.actor(max_retries=0)
def actor(card: Secret):
    fail(card)


@dramatiq.actor(max_retries=0)
async def async_actor(card: Secret):
    fail(card)


@queue.job(name="native", max_attempts=2, backoff=Fixed(0))
def native(card: Secret) -> None:
    fail(card)


@queue.job(name="on_loop", max_attempts=1)
async def on_loop(card: Secret) -> None:
    fail(card)


@queue.job(name="stepped", max_attempts=1)
def stepped(context: JobContext) -> None:
    context.step("charge", fail, secret())


@queue.job(name="last")
def last() -> None:
    sentry_sdk.capture_message("with the breadcrumbs of earlier runs")


def secret() -> str:
    return "s3c" + "ret"


def work() -> None:
    for send in (child.delay, thread.delay, echo.delay, actor.send, async_actor.send, native.enqueue_now, on_loop.enqueue_now):
        send(card=secret())
    if "ours" in SETUP:
        stepped.enqueue_now()
    plain.delay("harm" + "less")
    last.enqueue_now()
    sentry_sdk.capture_message("sent")
    Worker(queue, stop_when_empty=True, concurrency=1).run()


def send_in_vain() -> None:
    with queue.begin() as session:
        session.connection().exec_driver_sql("CREATE TRIGGER no BEFORE INSERT ON sqlqueue_jobs BEGIN SELECT RAISE(ABORT, 'no'); END")
    for send in (child.delay, actor.send, native.enqueue_now):
        try:
            send(secret())
        except Exception:
            sentry_sdk.capture_exception()
