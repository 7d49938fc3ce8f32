"""
The reason of a `Release` or a `Retry`.
"""

from typing import Annotated

import pytest

from sqlqueue import JobContext, Release, Retry, Sensitive
from sqlqueue.testing import Clock
from tests.support.steps import start

pytestmark = pytest.mark.any_database


def waiting(queue, id):
    return queue.lookup(id).why_waiting[-1]


def raising(*errors):
    left = list(errors)

    def flow(context):
        assert dict(context.headers) == {}
        raise left.pop(0)

    return flow


@pytest.mark.every_database
@pytest.mark.parametrize("kind", [Release, Retry])
def test_it_is_shown_until_the_next_run_ends(queue, kind):
    id = start(queue, raising(kind(60, reason="the bank is closed \x1b[31m🙂\nsecond line"), kind(60, "it is Sunday"), kind(60)))
    reasons = []
    for _ in range(3):
        queue.drain()
        reasons.append(waiting(queue, id).partition(" UTC")[2])
        Clock(queue).advance(61)
    assert reasons == [": the bank is closed \\x1b[31m🙂", ": it is Sunday", "" if kind is Release else " after attempt 3"]
    assert queue.lookup(id).headers == {}


def test_a_release_with_a_reason_is_no_error(queue):
    id = start(queue, raising(Release(60, reason="not yet")))
    [run] = queue.drain()
    job = queue.lookup(id)
    assert (run.note, job.state, job.last_error, job.attempts) == ("due again in 60 s: not yet", "delayed", None, 0)


def test_that_of_a_retry_is_recorded_with_its_error(queue):
    def flow(context):
        if context.attempt == 1:
            raise Retry(0, reason="no stock")
        raise Retry(0, reason="the supplier is down") from ConnectionError("refused")

    id = start(queue, flow, max_attempts=2)
    queue.drain()
    first, second = (error.error for error in queue.lookup(id).errors)
    assert (first.partition(": ")[2], second) == ("no stock", "ConnectionError: refused (the supplier is down)")


@pytest.mark.parametrize("kind", [Release, Retry])
def test_a_sensitive_job_stores_none(queue, caplog, kind):
    """F3."""

    @queue.job(name="sign_in")
    def sign_in(password: Annotated[str, Sensitive]):
        raise kind(60, reason=f"{password} is locked")

    id = sign_in.enqueue_now("hunter2").id
    [run] = queue.drain()
    job = queue.lookup(id)
    assert "hunter2" not in f"{job.why_waiting} {job.last_error} {job.errors} {run.note} {caplog.text}"


def test_all_jobs_of_a_chunk_get_it(queue):
    @queue.chunked(name="count")
    def count(context: JobContext, views: list[int]):
        raise Release(60, reason="the warehouse is loading")

    ids = [count.enqueue_now(number).id for number in range(3)]
    queue.drain()
    assert all(waiting(queue, id).endswith("the warehouse is loading") for id in ids)
