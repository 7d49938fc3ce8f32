"""
Runs one delivery of a job without a database.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from sqlqueue import Delivery, Queue
from tests.support.internals import Outcome, Status, run_one


def run(queue: Queue, function: Any, payload: dict[str, Any] | None = None, *, attempt: int = 1, **options: Any) -> Outcome:
    """Register a function, and run one delivery of it."""
    job = queue.job(name="tested", **options)(function)
    return run_named(queue, job.name, payload, attempt=attempt)


def run_named(queue: Queue, name: str, payload: dict[str, Any] | None = None, *, attempt: int = 1, place: str = "default") -> Outcome:
    delivery = Delivery(
        id=7,
        name=name,
        queue=place,
        payload=payload or {},
        attempt=attempt,
        max_attempts=3,
        token="token",
        lease_until=datetime.now(UTC),
        headers={"tenant": "a"},
    )
    return run_one(queue, delivery)


def error_of(ended: Outcome) -> str:
    assert ended.status is Status.RETRYING
    assert ended.failure is not None
    return ended.failure.last_error
