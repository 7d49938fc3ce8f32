"""
Jobs that end in the transaction of their handler: its writes are committed with their removal, or not at all.
"""

from __future__ import annotations

import pytest
from sqlalchemy.orm import Session

from sqlqueue import chain
from tests.support.workers import change, failures, jobs, work_off


@pytest.fixture
def written(queue):
    """A job for a queue that nobody works on. That it is pending shows that a handler's transaction was committed."""
    return queue.job(name="written", queue="elsewhere")(lambda: None)


def test_a_chunk_is_removed_with_the_writes_of_its_handler(queue, observer, written):
    @queue.chunked(name="job")
    def job(session: Session, numbers: list[int]):
        written.push(session)

    with queue.begin() as session:
        queue.push_many(session, [job.bind(number) for number in range(3)])
    work_off(queue, queues="default")
    assert [row["name"] for row in jobs(observer, queue)] == ["written"]


def test_a_link_whose_chain_is_damaged_commits_nothing(queue, observer, written):
    @queue.job(name="job", max_attempts=1)
    def job(session: Session):
        written.push(session)

    with queue.begin() as session:
        chain(job.bind(), job.bind()).push(session)
    change(observer, queue, {"chain": '{"chain": [7]}'})
    work_off(queue, queues="default")
    assert jobs(observer, queue) == []
    (failed,) = failures(observer, queue)
    assert "chain is damaged" in failed["error_message"]
