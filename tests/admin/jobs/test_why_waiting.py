"""
`lookup` says why a job is not running.
"""

from __future__ import annotations

from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import Fixed, Queue
from sqlqueue.middleware import RateLimited, WithoutOverlapping
from tests.support.workers import Gate, eventually, expire, push, working


def why(queue: Queue, id: int) -> str:
    job = queue.lookup(id)
    assert job is not None
    return f"{job.state}: {'; '.join(job.why_waiting)}"


def test_pauses_workers_delays_and_backoff_are_named(queue: Queue, observer: Engine) -> None:
    queue.job(name="a", queue="mail", backoff=Fixed(3600))(lambda: 1 / 0)
    (retrying,), (delayed,) = push(queue, "a"), push(queue, "a", delay=3600)
    queue.drain()
    assert "it backs off until 2" in why(queue, retrying)
    assert "it is delayed until 2" in why(queue, delayed)
    first, second = push(queue, "a", 2, ordered_by="customer")
    queue.claim(limit=2, lease=3600)
    assert why(queue, first) == "running: "
    assert f"it is behind job {first}," in why(queue, second)
    states = {"retrying": [retrying], "delayed": [delayed], "running": [first], "Blocked": [second], "pending": []}
    assert {state: [job.id for job in queue.find(state=state)] for state in states} == states
    expire(observer, queue)
    assert "stopped renewing the lease" in why(queue, first)
    (pending,) = push(queue, "a")
    queue.pause("mail")
    with working(queue, "other"):
        eventually(queue.workers)
        assert why(queue, pending) == "pending: the queue mail is paused; no live worker takes jobs from the queue mail"
    with working(queue, None):
        eventually(lambda: why(queue, pending) == "pending: the queue mail is paused")


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"limit": 1, "limit_key": "tenant"}, "blocked: its concurrency limit is reached"),
        ({"middleware": [WithoutOverlapping("tenant")]}, "blocked: a job that it must not overlap with"),
        ({"middleware": [RateLimited(1, per=3600)]}, "blocked: its rate limit is reached: one start every 3,600 s for a, the next at 2"),
    ],
)
def test_limits_are_named(queue: Queue, options: dict[str, Any], words: str) -> None:
    gate = Gate()
    queue.job(name="a", **options)(gate.pass_through)
    push(queue, "a")
    with working(queue):
        gate.await_arrivals()
        (id,) = push(queue, "a")
        try:
            eventually(lambda: why(queue, id).startswith(words))
        finally:
            gate.open()
