"""
After a TRUNCATE of the jobs table ids start over, and new jobs get ids that jobs of the failed table have.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.internals import tables_of
from tests.support.rows import in_threads, put
from tests.support.workers import failures, jobs, push, work_off


@pytest.fixture
def old(queue: Queue, observer: Engine) -> list[int]:
    """Jobs of the failed table, whose ids new jobs get."""
    ids = put(observer, queue, 3, name="old", payload='{"old": 1}')
    for delivery in queue.claim(limit=3):
        queue.fail(delivery, "no")
    return ids


def put_again(observer: Engine, queue: Queue, ids: list[int], **values: object) -> None:
    for id in ids:
        put(observer, queue, id=id, name="new", payload="{}", **values)


@pytest.mark.parametrize("values", [{"max_attempts": 1}, {"attempts": 5}], ids=["when it runs", "at its claim"])
def test_a_job_that_fails_under_an_id_of_the_failed_table_gets_another_there(
    queue: Queue, observer: Engine, old: list[int], values: dict[str, int]
) -> None:
    queue.job(name="new")(lambda: 1 / 0)
    put_again(observer, queue, old, **values)
    assert work_off(queue).counts == {"failed": 3}
    assert jobs(observer, queue) == []
    found = {row["id"]: row["name"] for row in failures(observer, queue)}
    assert {id: found[id] for id in old} == dict.fromkeys(old, "old")
    assert sorted(found.values()) == ["new"] * 3 + ["old"] * 3


def test_workers_that_look_for_a_free_id_at_once_lose_no_job(queue: Queue, observer: Engine, old: list[int]) -> None:
    put_again(observer, queue, old)
    deliveries = queue.claim(limit=3)
    in_threads(3, lambda number: queue.fail(deliveries[number], "no"))
    assert jobs(observer, queue) == []
    assert len(failures(observer, queue)) == 6


def test_a_failed_job_whose_id_is_taken_comes_back_under_a_new_one(queue: Queue, observer: Engine, old: list[int]) -> None:
    put_again(observer, queue, old[:2])
    assert queue.failed.retry(all=True) == 3
    assert failures(observer, queue) == []
    found = {row["id"]: row["name"] for row in jobs(observer, queue)}
    assert [found[id] for id in old] == ["new", "new", "old"]
    assert sorted(found.values()) == ["new"] * 2 + ["old"] * 3


def test_it_holds_its_unique_key_again(queue: Queue, observer: Engine) -> None:
    job = queue.job(name="job")(lambda: None)
    (id,) = push(queue, "job", unique="one")
    queue.fail(queue.claim()[0], "no")
    put_again(observer, queue, [id])
    assert queue.failed.retry(id=id) == 1
    with queue.begin() as session:
        again = job.options(unique="one").push(session)
    assert not again.created
    assert again.id != id
    assert work_off(queue, queues="default").counts["done"] == 1
    keys = tables_of(queue).keys
    with observer.connect() as connection:
        assert connection.scalar(sa.select(sa.func.count()).select_from(keys)) == 0


def test_a_new_id_is_not_that_of_another_job_in_the_group(queue: Queue, observer: Engine, old: list[int]) -> None:
    ids = [*old, old[-1] + 1, old[-1] + 3]
    put_again(observer, queue, ids, attempts=5)
    assert queue.claim(limit=10) == []
    found = {row["id"]: row["name"] for row in failures(observer, queue)}
    assert sorted(found) == [*ids, ids[-1] + 1, ids[-1] + 2, ids[-1] + 3]
