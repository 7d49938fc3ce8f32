"""
Tasks of Celery and Dramatiq with Sentry. INTEGRATIONS says whose integrations are on.
"""

from __future__ import annotations

import os
import time

import dramatiq
import sentry_sdk
from celery import Celery
from sentry_sdk.integrations.celery import CeleryIntegration
from sentry_sdk.integrations.dramatiq import DramatiqIntegration
from sentry_sdk.integrations.logging import LoggingIntegration

from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
from sqlqueue.sentry import SqlQueueIntegration
from tests.support.sentry_transport import Collecting

KINDS = {"ours": [SqlQueueIntegration], "theirs": [CeleryIntegration, DramatiqIntegration]}
integrations = [kind() for whose in os.environ["INTEGRATIONS"].split() for kind in KINDS[whose]]
integrations.append(LoggingIntegration(event_level=None if "NO_LOG_EVENTS" in os.environ else 40))
sentry_sdk.init("http://key@sentry.invalid/1", transport=Collecting, auto_enabling_integrations=False, integrations=integrations)

queue = Queue(os.environ["SQLQUEUE_URL"])
app = Celery("shop", fixups=[])
attach(app, queue)
dramatiq.set_broker(SqlQueueBroker(queue))
queue.route("thread", isolated=False)


@app.task(name="child")
def child():
    raise KeyError


@app.task(name="thread")
def thread():
    raise IndexError


@app.task(name="slow", time_limit=0.1)
def slow():
    time.sleep(600)


@dramatiq.actor(max_retries=0)
def actor():
    raise ValueError
