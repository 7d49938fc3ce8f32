"""
An application with Sentry.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import threading
import time
from typing import Annotated

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.integrations.sqlalchemy import SqlalchemyIntegration
from sqlalchemy import text
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, Release, Sensitive, Steps
from sqlqueue.sentry import SqlQueueIntegration
from tests.support.sentry_transport import Collecting

log = logging.getLogger("shop")
queue = Queue()


def init() -> None:
    sentry_sdk.init(
        "http://key@sentry.invalid/1",
        transport=Collecting,
        traces_sample_rate=1.0,
        auto_enabling_integrations=False,
        integrations=[
            SqlQueueIntegration(capture_retries="CAPTURE_RETRIES" in os.environ),
            SqlalchemyIntegration(),
            LoggingIntegration(event_level=logging.ERROR),
        ],
        before_send=(lambda event, hint: exit(3)) if "BROKEN_HOOK" in os.environ else None,  # noqa: PLR1722
    )
    sentry_sdk.set_tag("region", "north")


if "LATE_INIT" not in os.environ:
    init()


def introduce(user: str) -> None:
    if user == "ann":
        sentry_sdk.set_user({"id": user})
    sentry_sdk.set_tag(user, "was here")
    sentry_sdk.add_breadcrumb(category="shop", message=user)


def complain(user: str) -> None:
    log.error("about %s", user)
    raise ValueError(user)


@queue.job(name="plain", max_attempts=1)
def plain(user: str) -> None:
    introduce(user)
    complain(user)


@queue.job(name="async", max_attempts=1)
async def on_loop(user: str) -> None:
    introduce(user)
    await asyncio.sleep(0.01)
    complain(user)


@queue.job(name="isolated", max_attempts=1, isolated=True)
def isolated(user: str) -> None:
    plain(user)


@queue.job(name="transactional")
def transactional(session: Session) -> None:
    session.execute(text("SELECT 4711"))


@queue.job(name="secret", max_attempts=1)
def secret(session: Session, token: Annotated[str, Sensitive]) -> None:
    session.execute(text("SELECT :token"), {"token": token})
    try:
        raise KeyError(token)
    except KeyError as error:
        log.exception("no such key")
        raise ExceptionGroup(token, [ValueError(token)]) from error


@queue.job(name="flaky", max_attempts=2, backoff=Steps([0]))
def flaky(context: JobContext) -> None:
    raise ValueError(f"attempt {context.attempt}")


@queue.job(name="released")
def released() -> None:
    raise Release(600)


@queue.job(name="killed", max_attempts=1, isolated=True)
def killed() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@queue.job(name="slow", max_attempts=1, isolated=True, timeout=0.05)
def slow() -> None:
    while True:
        time.sleep(0.01)


reported_as_stuck = threading.Event()


def call_handlers(record: logging.LogRecord) -> None:
    """A filter or a handler would run before Sentry has the record, and the process could end without its event."""
    logging.Logger.callHandlers(logging.getLogger("sqlqueue"), record)
    if "is stuck" in str(record.msg):
        reported_as_stuck.set()


logging.getLogger("sqlqueue").callHandlers = call_handlers


@queue.job(name="stubborn", timeout=0.05)
def stubborn() -> None:
    while not reported_as_stuck.is_set():
        try:
            while not reported_as_stuck.is_set():
                time.sleep(0.01)
        except TimeoutError:
            continue


@queue.job(name="timed", timeout=600)
def timed() -> None:
    introduce("ann")


@queue.chunked(name="chunked", size=4, max_attempts=1)
def chunked(items: list[int]) -> None:
    if 2 in items:
        raise ValueError(f"{len(items)} items")
