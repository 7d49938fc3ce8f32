"""
Pushes, records and drains chunked jobs.
"""

from __future__ import annotations

import pytest

from sqlqueue import Fixed
from sqlqueue.testing import Clock


def recorder(queue, *, bad=(), error=ValueError, **options):
    """A job of numbers. `calls` has the items of each call, `done` those of the calls that returned."""

    @queue.chunked(**{"name": "record", "backoff": Fixed(600)} | options)
    def record(numbers: list[int]):
        record.calls.append(numbers)
        if set(numbers) & set(bad):
            raise error()
        record.done += numbers

    record.calls, record.done = [], []
    return record


def push(queue, job, items, **options):
    with queue.begin() as session:
        queue.push_many(session, map(job.options(**options).bind, items))


def drain_all(queue, *, step=601, rounds=100):
    """Returns how many rounds it took."""
    for number in range(rounds):
        queue.drain()
        if not queue.find(limit=1):
            return number + 1
        Clock(queue).advance(step)
    pytest.fail("some jobs never end")
