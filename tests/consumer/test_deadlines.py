"""
A job whose next attempt would come after its deadline fails at once: nobody waits for it, and its unique key is free again.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from sqlalchemy import Engine

from sqlqueue import Fixed, Queue, Release
from tests.support.rows import put
from tests.support.workers import failures, jobs, push, work_off

HOUR = 3600


def test_a_retry_behind_the_deadline_fails_the_job_and_frees_its_key(queue: Queue, observer: Engine) -> None:
    @queue.job(name="quote", max_attempts=5, backoff=Fixed(HOUR))
    def quote() -> None:
        raise ValueError("the market is closed")

    push(queue, "quote", deadline=60, unique="today")
    assert work_off(queue).counts == {"failed": 1}
    (failed,) = failures(observer, queue)
    assert (failed["reason"], failed["attempts"], failed["error_class"]) == ("deadline_exceeded", 1, "ValueError")
    assert failed["error_message"] == "the market is closed"
    assert "in quote" in failed["traceback"]
    with queue.begin() as session:
        assert quote.options(unique="today").push(session).created


def test_a_retry_before_the_deadline_is_waited_for(queue: Queue, observer: Engine) -> None:
    queue.job(name="quote", max_attempts=5, backoff=Fixed(60))(lambda: 1 / 0)
    push(queue, "quote", deadline=HOUR)
    assert work_off(queue).counts == {"retrying": 1}
    assert failures(observer, queue) == []


def test_a_job_that_is_put_off_until_after_its_deadline_fails_with_its_last_error(queue: Queue, observer: Engine) -> None:
    ends: list[Exception] = [ValueError("no answer"), Release(delay=HOUR)]

    @queue.job(name="quote", max_attempts=5, backoff=Fixed(0))
    def quote() -> None:
        raise ends.pop(0)

    push(queue, "quote", deadline=60)
    assert work_off(queue).counts == {"retrying": 1, "failed": 1}
    (failed,) = failures(observer, queue)
    assert failed["reason"] == "deadline_exceeded"
    assert "ValueError: no answer" in failed["error_message"]


@pytest.mark.parametrize("error", [None, "no answer"])
def test_the_same_holds_for_a_release_by_hand(queue: Queue, observer: Engine, error: str | None) -> None:
    put(observer, queue, deadline=datetime.now(UTC) + timedelta(minutes=1))
    queue.release(queue.claim()[0], delay=HOUR, error=error)
    assert jobs(observer, queue) == []
    assert failures(observer, queue)[0]["reason"] == "deadline_exceeded"
    assert error is None or error in failures(observer, queue)[0]["error_message"]
