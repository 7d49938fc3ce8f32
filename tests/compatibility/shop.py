"""
An application that runs on every release. The dumps have what `fill` has stored, so `finish` has to go on reading that.
"""

import os
import time
from collections import Counter
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import TypedDict
from uuid import UUID

import sqlalchemy as sa
from pydantic import BaseModel
from sqlalchemy.orm import Session

import sqlqueue
from sqlqueue import Fixed, Key, Queue, Worker
from sqlqueue.middleware import RateLimited, ThrottlesExceptions
from sqlqueue.testing import Clock

RELEASE = os.environ["RELEASE"]
queue = Queue(os.environ["SQLQUEUE_URL"])
runs = sa.Table(
    "runs",
    sa.MetaData(),
    sa.Column("label", sa.String(40)),
    sa.Column("worker", sa.String(10)),
    sa.Column("began", sa.Double()),
    sa.Column("ended", sa.Double()),
)


class Color(Enum):
    RED = "red"


@dataclass
class Price:
    amount: Decimal
    valid_for: timedelta | None


class Offer(BaseModel):
    amount: Decimal
    until: datetime
    pause: timedelta
    tags: set[int]


class Note(TypedDict):
    text: str


NOON = datetime(2026, 1, 1, 12, tzinfo=timezone(timedelta(hours=2)))
ARGUMENTS = {
    "duration": (timedelta, timedelta(seconds=90.5)),
    "negative": (timedelta | None, timedelta(microseconds=-1)),
    "decimal": (Decimal, Decimal("1.50")),
    "instant": (datetime, NOON),
    "date": (date, NOON.date()),
    "uuid": (UUID, UUID(int=7)),
    "enum": (Color, Color.RED),
    "float": (list[float], [1.0, 2.5]),
    "text": (Note, {"text": "grüße 🙂"}),
    "dataclass": (Price, Price(Decimal("10.0"), timedelta(days=1))),
    "model": (Offer, Offer(amount=Decimal("2.50"), until=NOON, pause=timedelta(hours=1), tags={10, 9})),
}
ONCE_KEYS = ["welcome", "/welcome", "/only-slash", "two words", "grüße", "sha256:x", *("x" * length for length in (184, 185, 186))]


def write(session, label, began=None):
    session.execute(runs.insert().values(label=label, worker=RELEASE, began=began or time.time(), ended=time.time()))


def note(label):
    with queue.begin() as session:
        write(session, label)


@queue.job(name="record", backoff=Fixed(3600))
def record(session: Session, label: str):
    write(session, label)


def typed_job(name, annotation, expected):
    @queue.job(name=name, unique=True, max_attempts=1)
    def job(session: Session, value: annotation, copy: bool = False):
        assert value == expected
        write(session, name)

    return job.bind(expected, copy=False)


@queue.job(name="breaker", middleware=[ThrottlesExceptions(1, per=3600)], max_attempts=1)
def breaker():
    raise ConnectionError


@queue.job(name="rated", middleware=[RateLimited(1, per=3600)])
def rated(): ...


@queue.job(name="slow")
def slow(label: str):
    began = time.time()
    time.sleep(0.005)
    with queue.begin() as session:
        write(session, label, began)


@queue.job(name="limited", limit=1)
def limited(label: str):
    if label == "holds limit":  # so that the others are stored as waiting for it
        queue.drain(queues="limited")
    slow(label)


UNIQUE = [typed_job(name, *rest) for name, rest in ARGUMENTS.items()]
UNIQUE += [record.options(unique=key).bind(f"unique {number}") for number, key in enumerate(["plain", "two words", Key("shared")])]
KEPT = record.options(unique="kept", unique_for=3600, queue="early").bind("kept")


def push(*jobs):
    with queue.begin() as session:
        return [job.push(session) for job in jobs]


def create_runs():
    with queue.begin() as session:
        runs.create(session.connection())


def fill():
    """Leave jobs in every state. Returns the labels that have to be written in the end, and the highest id."""
    create_runs()
    labels = [*ARGUMENTS, "unique 0", "unique 1", "unique 2", "kept", "waiting", "delayed", "leased", "retrying", "failed"]
    if hasattr(sqlqueue, "chain"):
        labels += fill_workflows()
    push(KEPT, breaker.options(queue="early").bind(), rated.options(queue="early").bind())
    queue.drain(queues="early")
    push(*UNIQUE, record.bind("waiting"), record.options(delay=3600, headers={"a": "b"}).bind("delayed"))
    push(*(record.options(queue="by-hand").bind(label) for label in ("leased", "retrying", "failed")))
    _, retrying, failed = queue.claim("by-hand", limit=3, lease=3600)
    queue.release(retrying, delay=3600, error="later")
    queue.fail(failed, ValueError("for good"))
    with queue.begin() as session:
        assert all(queue.once(session, key) for key in ONCE_KEYS)
    return {"labels": sorted(labels), "last_id": failed.id}


def fill_workflows():
    queue.schedule("hourly", record.bind("scheduled"), every=3600, catch_up=True)
    work_until(lambda: any(one.next_at for one in queue.schedules.list()) and stored_rows("schedules"))
    step, ordered = record.options(queue="flow").bind, record.options(queue="ordered", ordered_by="key")
    push(sqlqueue.batch([sqlqueue.chain(step("link 1"), step("link 2"), step("link 3")), step("member")], on_success=step("callback")))
    queue.drain(queues="flow", limit=2)
    push(*(ordered.bind(f"ordered {number}") for number in range(3)))
    assert len(queue.claim("ordered", limit=3, lease=3600)) == 1
    push(*map(limited.options(queue="limited").bind, ("holds limit", "limited 1", "limited 2")))
    queue.drain(queues="limited", limit=1)
    return [
        "scheduled",
        "member",
        "callback",
        "holds limit",
        "limited 1",
        "limited 2",
        "link 1",
        "link 2",
        "link 3",
        *(f"ordered {n}" for n in range(3)),
    ]


def probe():
    """What the stored keys and jobs say to this release."""
    with queue.begin() as session:
        first_times = [key for key in (*ONCE_KEYS, "only-slash") if queue.once(session, key)]
        duplicates = [job.name for job in (*UNIQUE, KEPT) if job.push(session).created]
        session.rollback()
    new = push(breaker.options(queue="probe").bind(), rated.options(queue="probe").bind())
    limits = [run.status for run in queue.drain(queues="probe")]
    queue.clear("probe")
    error = queue.failed.list(name="record")[0].error_message
    return {"first_times": first_times, "duplicates": duplicates, "limits": limits, "error": error, "new_id": new[0].id}


def finish():
    """Probe, and then run everything."""
    found = probe()
    queue.drain()
    found["too_early"] = [label for label in labels_written() if label in ("delayed", "leased", "retrying", "ordered 1")]
    queue.failed.retry(name="record")
    Clock(queue).advance(minutes=90)
    if has_schedule := stored_rows("schedules"):
        queue.schedule("hourly", record.bind("scheduled"), every=3600, catch_up=True)
    work_until(lambda: not queue.stats() and (not has_schedule or {"scheduled", "callback"} <= set(labels_written())))
    return found | {"labels": labels_written()}


def push_mixed():
    for number in range(20):
        name = f"{RELEASE} {number:02}"
        push(
            slow.options(ordered_by=RELEASE).bind(f"ordered {name}"),
            limited.bind(f"limited {name}"),
            record.options(unique=True, unique_for=3600).bind(f"unique {number}"),
            sqlqueue.batch([record.bind(f"member {name} {one}") for one in range(3)], on_success=record.bind(f"callback {name}")),
        )


def work_off():
    """Run the jobs that are due on a worker, and return the labels that they write."""
    before = len(labels_written())
    assert Worker(queue, stop_when_empty=True).run() == 0
    return sorted(labels_written()[before:])


def work_until(condition):
    worker, deadline = Worker(queue), time.monotonic() + 120
    worker.start()
    while not condition():
        assert time.monotonic() < deadline, (queue.stats(), Counter(labels_written()))
        time.sleep(0.05)
    worker.stop()


def stored_rows(table):
    with queue.begin() as session:
        return session.scalar(sa.select(sa.func.count()).select_from(sa.table(f"sqlqueue_{table}")))


def labels_written():
    with queue.begin() as session:
        return list(session.scalars(sa.select(runs.c.label).order_by(runs.c.began)))
