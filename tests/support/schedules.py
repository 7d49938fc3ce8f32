"""
Stores and fires schedules at chosen times, and reads the jobs that they push.
"""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.internals import scheduler_of
from tests.support.rows import jobs_in

START = datetime(2040, 1, 2, tzinfo=UTC)
"""A Monday. Ahead of the database's clock, so that nothing falls due by itself."""


def at(**offset: float) -> datetime:
    return START + timedelta(**offset)


def look(queue: Queue, **offset: float) -> None:
    """What a worker does when it starts at this time."""
    scheduler_of(queue).run(at(**offset))


def pushed_times(queue: Queue, observer: Engine) -> list[datetime]:
    return [datetime.fromisoformat(json.loads(row["headers"])["scheduled_at"]) for row in jobs_in(observer, queue).values()]


def waiting(queue: Queue, observer: Engine) -> list[str]:
    return [row["name"] for row in jobs_in(observer, queue).values()]


def store(queue, *arguments, **options):
    with queue.begin() as session:
        queue.schedules.set(session, *arguments, **options)
