"""
A run reports what it has produced, and leaves its delivery as the claim has made it.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Delivery, JobContext, Queue, batch
from sqlqueue.events import JobAttempted, JobProcessed, JobProcessing
from sqlqueue.middleware import RateLimited, WithoutOverlapping
from sqlqueue.testing import Clock, worker_dies


def test_no_run_assigns_a_field_of_its_delivery(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    running: set[int] = set()
    assigned: list[str] = []
    queue.on(JobProcessing)(lambda event: running.add(event.id))
    queue.on(JobAttempted)(lambda event: running.discard(event.id))

    def assign(delivery: Delivery, name: str, value: object) -> None:
        if hasattr(delivery, name) and delivery.id in running:  # the constructor sets fields that have no value yet
            assigned.append(name)
        object.__setattr__(delivery, name, value)

    layers = [WithoutOverlapping(release_after=5), RateLimited(1, per=3600)]

    @queue.job(name="busy", keep=60, unique=True, unique_until="started", middleware=layers)
    def busy(context: JobContext, number: int) -> int:
        context.progress(1)
        context.checkpoint(number)
        return number

    @queue.chunked(name="items", keep=60)
    def items(numbers: list[int]) -> None:
        if 2 in numbers:
            raise ValueError

    with queue.begin() as session:
        queue.push_many(session, [busy.bind(1), busy.bind(2)])
        batch([items.bind(1), items.bind(2)]).push(session)
    monkeypatch.setattr(Delivery, "__setattr__", assign)
    runs = [(run.status, run.result) for run in queue.drain()]
    assert runs == [("done", 1), ("released", None), ("done", None), ("retrying", None)]
    assert assigned == []


def test_events_show_the_attempt_that_a_checkpoint_has_given_back(queue: Queue) -> None:
    attempts: list[int] = []
    queue.on(JobProcessed)(lambda event: attempts.append(event.attempt))

    @queue.job(name="long")
    def long(context: JobContext) -> None:
        context.checkpoint(1)
        attempts.append(context.attempt)

    long.enqueue_now()
    with worker_dies(queue, at="before_run"):
        queue.drain()
    Clock(queue).advance(minutes=2)
    assert [run.attempt for run in queue.drain()] == [1]
    assert attempts == [2, 1]


class TakenAtStart(WithoutOverlapping):
    """A claim does not compute the key of a subclass."""


def test_a_slot_that_was_taken_at_the_start_is_handed_on_by_the_settlement(queue: Queue) -> None:
    states: list[str] = []

    def note_state() -> None:
        record = queue.lookup(second.id)
        assert record is not None
        states.append(record.state)

    @queue.job(name="alone", middleware=[TakenAtStart()])
    def alone() -> None:
        queue.drain(limit=1)  # the second job finds the slot taken, and is parked
        note_state()

    alone.enqueue_now()
    second = alone.enqueue_now()
    queue.drain(limit=1)
    note_state()
    assert states == ["blocked", "pending"]


def test_a_key_that_was_freed_at_the_start_is_not_read_again_by_the_settlement(queue: Queue) -> None:
    statements: list[str] = []
    queue.job(name="job", unique=True, unique_until="started")(lambda: statements.clear()).enqueue_now()

    def note(connection: object, cursor: object, statement: str, *rest: object) -> None:
        statements.append(statement)

    sa.event.listen(sa.Engine, "before_cursor_execute", note)
    try:
        queue.drain(limit=1).assert_all_done()
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", note)
    assert statements
    assert [statement for statement in statements if "unique_key" in statement] == []
