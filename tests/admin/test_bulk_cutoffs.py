"""
A bulk command takes only the jobs that matched at its start.
"""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from sqlqueue import batch
from sqlqueue.testing import Clock
from tests.support.cli import directory, done  # noqa: F401  # a fixture
from tests.support.internals import own_database, tables_of
from tests.support.rows import before_each, put

pytestmark = pytest.mark.usefixtures("directory")


@pytest.fixture
def ids(queue, observer):
    """Three failed jobs, and one that is due in 30 days."""
    ids = put(observer, queue, 4, due_in=30 * 86_400)
    assert all(map(queue.cancel, ids[:3]))
    Clock(queue).advance(1)
    return ids


def failed_ids(queue):
    return sorted(job.id for job in queue.failed.list())


@pytest.mark.parametrize("how", ["filter", "ids", "command"])
def test_a_slow_retry_leaves_the_jobs_that_are_cancelled_meanwhile(queue, database, ids, monkeypatch, how):
    def meanwhile(seconds):
        queue.failed.retry(id=ids[2])  # it has been selected already
        queue.cancel(ids[2])
        queue.cancel(ids[3])

    monkeypatch.setattr("sqlqueue._admin.failed.failed_jobs.time", SimpleNamespace(sleep=meanwhile))
    if how == "command":
        assert done("failed", "retry", "--reason", "cancelled", "--rate", "1", "--url", database.url).startswith("2 jobs put back\n")
    else:
        selection = {"filter": {"reason": "cancelled"}, "ids": {"id": ids}}[how]
        assert queue.failed.retry(rate=1, **selection) == 2
    assert failed_ids(queue) == ids[2:]


def test_a_slow_retry_does_not_wait_for_the_jobs_that_it_leaves(queue, ids, monkeypatch):
    pauses = []
    monkeypatch.setattr(
        "sqlqueue._admin.failed.failed_jobs.time", SimpleNamespace(sleep=lambda seconds: pauses.append(queue.cancel(ids[3])))
    )
    assert (queue.failed.retry(reason="cancelled", rate=1), len(pauses)) == (3, 2)


def test_forget_leaves_a_job_that_fails_meanwhile(queue, ids):
    late = ids[3:]
    with before_each(own_database(queue).engine, "failed_jobs.id >", lambda connection: late and queue.cancel(late.pop())):
        assert queue.failed.forget(all=True) == 3
    assert failed_ids(queue) == ids[3:]


def test_a_confirmation_does_not_cover_a_job_that_fails_meanwhile(queue, database, ids, monkeypatch):
    monkeypatch.setattr("click.confirm", lambda *_, **__: queue.cancel(ids[3]))
    assert done("failed", "forget", "--all", "--url", database.url) == "3 jobs deleted\n"


def test_a_failure_that_is_dated_ahead_is_taken_and_does_not_move_the_cutoff(queue, database, observer, ids, monkeypatch):
    failed = tables_of(queue).failed
    with observer.connect() as connection:
        connection.execute(failed.update().where(failed.c.id == ids[0]).values(failed_at=datetime(2999, 1, 1, tzinfo=UTC)))
    monkeypatch.setattr("click.confirm", lambda *_, **__: queue.cancel(ids[3]))
    done("failed", "forget", "--all", "--url", database.url)
    assert failed_ids(queue) == ids[3:]


@pytest.mark.databases("sqlite")
def test_jobs_with_a_damaged_time_of_failure_can_be_forgotten(queue, observer, ids):
    with observer.connect() as connection:
        connection.exec_driver_sql("UPDATE sqlqueue_failed_jobs SET failed_at = 99")
    assert queue.failed.forget(all=True) == 3


def test_clearing_two_queues_leaves_the_callback_that_the_first_has_caused(queue, database):
    job = queue.job(name="job")(lambda: None)
    with queue.begin() as session:
        batch([job.bind()], on_finish=job.options(queue="mail").bind()).push(session)
    done("clear", "default", "mail", "--force", "--url", database.url)
    assert (queue.size("default"), queue.size("mail")) == (0, 1)
