"""
What pushes and retries do to the batches around a job.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, batch
from tests.support.internals import tables_of
from tests.support.workers import failures


@pytest.fixture
def seen():
    return []


@pytest.fixture
def step(queue, seen):
    @queue.job(name="step")
    def step(what: str):
        seen.append(what)
        if what == "fail":
            raise Fail(what)

    return step


def push(queue, workflow):
    with queue.begin() as session:
        return workflow.push(session).id


def test_empty_batches_call_back_in_the_order_in_which_they_were_given(queue, step, seen):
    push(queue, batch([batch([], on_success=step.bind(what)) for what in "abc"], on_success=step.bind("outer")))
    queue.drain()
    assert seen == ["a", "b", "c", "outer"]


def test_a_retry_reopens_all_batches_around_the_job_at_once(queue, step):
    outer = push(queue, batch([batch([batch([step.bind("fail")])])]))
    queue.drain()
    assert queue.batches.get(outer).finished
    queue.failed.retry(all=True)
    state = queue.batches.get(outer)
    assert (state.finished, state.pending, state.failed) == (False, 1, 0)


def test_a_retry_that_leaves_a_cancelled_batch_erases_the_callback_that_can_never_follow(queue, observer, step):
    outer = push(queue, batch([batch([step.bind("fail"), step.bind("skipped")])], on_success=step.bind("secret")))
    queue.drain(limit=1)
    queue.batches.cancel(failures(observer, queue)[0]["batch_id"])
    queue.drain()
    batches = tables_of(queue).batches.c
    callback = sa.select(batches.on_success).where(batches.id == outer)
    with observer.connect() as connection:
        assert "secret" in connection.scalar(callback)
        queue.failed.retry(all=True)
        assert connection.scalar(callback) is None
