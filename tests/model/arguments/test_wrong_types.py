"""
SQLite stores any value in any column. A row with a value of the wrong type stops neither a worker nor an operator.
"""

import logging

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue, batch
from tests.support.internals import tables_of
from tests.support.rows import put
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("sqlite")

COLUMNS = [column.name for column in tables_of(Queue()).jobs.c if column.name != "id"]
VALUES = ["'high'", "''", "1.5", "99999", "9e999", "x'ff'", "x''", "CAST(x'ff' AS TEXT)"]


def spoiled(queue, observer, column, value, **row):
    (id,) = put(observer, queue, payload="{}", **row)
    with observer.connect() as connection:
        connection.exec_driver_sql(f"UPDATE sqlqueue_jobs SET {column} = {value} WHERE id = {id}")
    return id


@pytest.mark.integration
@pytest.mark.parametrize("column", COLUMNS)
def test_a_worker_runs_the_other_jobs(queue, observer, caplog, column):
    ran = []

    @queue.job(name="job", backoff=Fixed(0))
    def job(context: JobContext, session: Session):
        ran.append(context.id)

    for value in VALUES:
        spoiled(queue, observer, column, value)
        spoiled(queue, observer, column, value, lease_in=-1)
    good = put(observer, queue, payload="{}", ordered_by="line")
    with queue.begin() as session:
        pushed = batch([job.bind()]).push(session)
    work_off(queue, concurrency=4)
    assert good[0] in ran
    assert queue.batches.get(pushed.id).pending == 0
    assert [record.getMessage() for record in caplog.records if record.name == "sqlqueue" and record.levelno >= logging.ERROR] == []
    assert "TypeError" not in caplog.text


@pytest.mark.integration
@pytest.mark.parametrize("column", COLUMNS)
def test_an_operator_can_see_and_remove_the_row(queue, observer, caplog, column):
    ids = [spoiled(queue, observer, column, value) for value in VALUES]
    queue.stats()
    for id in ids:
        assert queue.get(id).id == id
        assert queue.cancel(id)
    assert len(queue.failed.list()) == len(ids)
    assert queue.failed.retry(reason="cancelled") == len(ids)
    for id in ids:
        assert queue.cancel(id)
    assert queue.failed.forget(all=True) == len(ids)
    assert [text for text in caplog.messages if "no live worker" not in text and "unique key, which" not in text] == []


@pytest.mark.integration
@pytest.mark.parametrize(
    ("column", "value"),
    [
        *((column, value) for column in ("batch_id", "priority", "attempts", "max_attempts") for value in ("'high'", "1.5", "x'ff'")),
        *((column, "x''") for column in ("queue", "name", "payload", "headers", "unique_key", "ordered_by", "last_error", "reserved_by")),
        *(("deadline", value) for value in ("99999", "x'ff'")),
    ],
)
def test_the_row_fails_as_damaged(queue, observer, column, value):
    id = spoiled(queue, observer, column, value)
    assert work_off(queue).counts == {"failed": 1}
    assert [(job.id, job.reason) for job in queue.failed.list()] == [(id, "damaged")]
    with observer.connect() as connection:
        assert connection.execute(sa.select(tables_of(queue).batch_changes)).all() == []
