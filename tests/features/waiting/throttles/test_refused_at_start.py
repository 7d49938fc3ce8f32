"""
Jobs whose limit the claim cannot know, and that find it full when they start.
"""

from contextlib import contextmanager

import pytest

from sqlqueue.middleware import WithoutOverlapping
from tests.support.internals import own_database, shorten_lock_waits, tables_of
from tests.support.rows import holding, lock_of, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, held_at, push


class AtStart(WithoutOverlapping):
    """A claim does not compute the key of a subclass."""


@contextmanager
def refused_job(queue, **options):
    """Yields a worker and the id of a job that it has yet to settle. No claim parks that job, and no repair wakes it."""
    gate = Gate()
    queue.job(name="job", middleware=[AtStart("key")])(gate.pass_through)
    push(queue, "job")
    (id,) = push(queue, "job", **options)
    with SteppedWorker(queue) as worker:
        with held_at(gate, worker):
            worker.stalled |= {"maintenance", "claimer"}
            assert worker.run_slot()
            yield worker, id
        worker.stalled.remove("claimer")
        worker.run_until(lambda: worker.counts["done"] == 2, within=10)


def test_a_refused_job_is_parked_and_its_turn_is_left_alone(queue):
    with refused_job(queue, ordered_by="a") as (worker, id):
        with statements_of(own_database(queue).engine) as sent:
            worker.advance(0.2)
        assert (queue.lookup(id).state, queue.lookup(id).attempts) == ("blocked", 0)
        assert not [statement for statement, _ in sent if tables_of(queue).turns.name in statement]


@pytest.mark.databases("postgresql")
def test_a_refused_job_is_settled_although_its_limit_is_locked(queue, engine, monkeypatch):
    shorten_lock_waits(monkeypatch)
    keys = tables_of(queue).keys
    with refused_job(queue) as (worker, id), holding(engine, lock_of(keys, keys.c.key.like("%/lock"))):
        worker.advance(0.2)
        assert queue.lookup(id).state == "pending"
