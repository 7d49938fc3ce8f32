"""
Rows written by hand, with something in them that no push would write: a text that is none, a moment that no datetime can hold, a
text where a number belongs.

One such row must not keep a claim, and so every worker, from the others.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Fixed, Queue, batch
from sqlqueue.events import Event
from tests.support.cli import run
from tests.support.internals import tables_of
from tests.support.rows import jobs_in, put, put_key
from tests.support.workers import push, work_off

NO_TEXT = b'{"n": "\\\xff"}'
"""No UTF-8; would be JSON if the last byte were left out, replaced or escaped."""

TEXTS = ("payload", "name", "headers", "chain", "unique_key", "ordered_by", "reserved_by", "reserved_token", "last_error")
MOMENTS = ("due_at", "available_at", "deadline", "reserved_until", "created_at")
UNREADABLE = {
    "sqlite": ["'some day'", "'2020-13-32 00:00:00.000000'", "''", "2020", "x'ff'"],
    "postgresql": ["'infinity'", "'-infinity'", "'0044-03-15 BC'", "'20000-01-01'"],
    "mysql": ["'0000-00-00'", "'2020-00-00'"],
    "mariadb": ["'0000-00-00'", "'2020-00-00'"],
}


@pytest.fixture
def spoil(observer: Engine, queue: Queue) -> Callable[[int, str, str], None]:
    """Write a value, as SQL, that no driver would send."""

    def spoil(id: int, column: str, value: str) -> None:
        table = observer.dialect.identifier_preparer.format_table(tables_of(queue).jobs)
        with observer.connect() as connection:
            if observer.dialect.name in ("mysql", "mariadb"):
                connection.exec_driver_sql("SET SESSION sql_mode = ''")
            connection.exec_driver_sql(f"UPDATE {table} SET {column} = {value} WHERE id = {id}")
            connection.invalidate()

    return spoil


# --- texts ------------------------------------------------------------------------------------------------------------


def bytes_of(engine: Engine, table: sa.Table, column: str) -> bytes:
    """Only SQLite tells them so easily."""
    with engine.connect() as connection:
        found: bytes = connection.exec_driver_sql(f"SELECT CAST({column} AS BLOB) FROM {table.name}").scalar_one()
    return found


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("lease", [{}, {"lease_in": -1}], ids=["fresh", "reclaimed"])
@pytest.mark.parametrize("column", TEXTS)
def test_a_text_that_is_none_stops_nobody(queue: Queue, observer: Engine, spoil: Any, column: str, lease: dict[str, float]) -> None:
    (bad,) = put(observer, queue, due_in=-5, **lease)
    good = put(observer, queue)
    spoil(bad, column, f"CAST(x'{NO_TEXT.hex()}' AS TEXT)")
    assert good[0] in [delivery.id for delivery in queue.claim(limit=5)]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("column", ["payload", "name", "headers", "unique_key"])
def test_a_job_whose_text_is_none_is_moved_byte_for_byte_and_back(queue: Queue, observer: Engine, spoil: Any, column: str) -> None:
    (bad,) = put(observer, queue)
    put_key(observer, queue, bad, "unique:job/a")
    spoil(bad, column, f"CAST(x'{NO_TEXT.hex()}' AS TEXT)")
    assert queue.claim() == []
    (failed,) = queue.failed.list()
    assert (failed.id, failed.reason) == (bad, "damaged")
    assert bytes_of(observer, tables_of(queue).failed, column) == NO_TEXT
    if column != "unique_key":  # taken again only if it is free
        assert queue.failed.retry(id=bad) == 1
        assert bytes_of(observer, tables_of(queue).jobs, column) == NO_TEXT


@pytest.mark.databases("sqlite")
def test_a_worker_goes_on_past_a_text_that_is_none(queue: Queue, observer: Engine, spoil: Any) -> None:
    ran: list[int] = []
    queue.job(name="noop")(lambda: ran.append(1))
    ids = push(queue, "noop", 2)
    spoil(ids[0], "payload", f"CAST(x'{NO_TEXT.hex()}' AS TEXT)")
    assert work_off(queue).counts == {"done": 1, "failed": 1}
    assert (jobs_in(observer, queue), ran) == ({}, [1])


# --- moments ----------------------------------------------------------------------------------------------------------


@pytest.mark.integration
@pytest.mark.parametrize("lease", [{}, {"lease_in": -1}], ids=["fresh", "reclaimed"])
@pytest.mark.parametrize("column", MOMENTS)
def test_a_moment_that_no_datetime_can_hold_stops_nobody(
    queue: Queue, observer: Engine, spoil: Any, column: str, lease: dict[str, float]
) -> None:
    unreadable = UNREADABLE[observer.dialect.name]
    spoiled = put(observer, queue, len(unreadable), due_in=-5, **lease)
    alone = put(observer, queue, len(unreadable), due_in=-5, priority=7, **lease)
    for ids in (spoiled, alone):
        for id, value in zip(ids, unreadable, strict=True):
            spoil(id, column, value)
    good = put(observer, queue)
    ids = []
    while found := queue.claim(limit=50):
        ids += [delivery.id for delivery in found]
        for delivery in found:
            queue.renew(delivery)
            queue.fail(delivery, "it has had its day")
    assert good[0] in ids
    assert len(ids) == len(set(ids))
    waiting = sum(stats.total for stats in queue.stats())
    failed = queue.failed.list()
    assert waiting + len(failed) == 2 * len(unreadable) + 1
    assert queue.failed.retry(all=True) == len(failed)


# --- values of another type -------------------------------------------------------------------------------------------


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("lease", [{}, {"lease_in": -1}], ids=["fresh", "reclaimed"])
@pytest.mark.parametrize("value", ["'high'", "1.5", "x'ff'", "9000000000000000000"])
def test_values_of_another_type_stop_nobody(queue: Queue, observer: Engine, spoil: Any, value: str, lease: dict[str, float]) -> None:
    """One in each column, each in a row of its own."""
    columns = ["priority", "attempts", "max_attempts", *TEXTS, "queue"]
    ran: list[int] = []
    queue.job(name="noop", max_attempts=1)(lambda: ran.append(1))
    bad = put(observer, queue, len(columns), due_in=-5, name="noop", payload="{}", **lease)
    good = put(observer, queue, 2, name="noop", payload="{}")
    for id, column in zip(bad, columns, strict=True):
        spoil(id, column, value)
    assert work_off(queue).counts["done"] >= len(good)
    assert jobs_in(observer, queue).keys() <= set(bad)
    queue.stats(), queue.stats(limit=5), queue.failed.list()


ODD_VALUES = ["date('now', '-1 day')", "'2020-01-01T00:00:00Z'", "'0001-01-01 00:00:00+14:00'", "''", "'[]'", "-1", "9e999", "x'ff00'"]


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("column", [column.name for column in tables_of(Queue()).jobs.c if column.name != "id"])
def test_no_value_ends_a_worker_or_a_report(queue: Queue, observer: Engine, database: Any, spoil: Any, column: str) -> None:
    """C6."""
    ran: list[int] = []
    queue.on(Event)(lambda event: None)
    queue.job(name="good")(lambda: ran.append(1))
    queue.job(name="kept", keep=60)(lambda: None)
    queue.job(name="raises", max_attempts=2, backoff=Fixed(0))(lambda: 1 / 0)
    for value in ODD_VALUES:
        for id in push(queue, "kept") + push(queue, "raises"):
            spoil(id, column, value)
    push(queue, "good")
    for _ in range(2):
        for command in (["status"], ["jobs", "list"], ["failed", "list"]):
            assert run(*command, "--url", database.url).exit_code == 0
        assert "Traceback" not in run("doctor", "--url", database.url).output
        work_off(queue)
    assert ran == [1]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("table", ["batches", "batch_changes"])
def test_a_batch_id_that_is_no_number_ends_no_worker(queue: Queue, observer: Engine, table: str) -> None:
    """A3."""
    job = queue.job(name="noop")(lambda: None).bind()
    for size in (2, 1):
        batch([job] * size, on_finish=job).enqueue_now()
        with queue.begin() as session:
            assert queue.delete(session, queue.find()[0].id)
    with observer.begin() as connection:
        name = getattr(tables_of(queue), table).name
        assert connection.exec_driver_sql(f"UPDATE {name} SET batch_id = 'abc' WHERE id = 1").rowcount == 1
    assert work_off(queue).counts["done"] == {"batches": 3, "batch_changes": 2}[table]


@pytest.mark.databases("sqlite")
def test_a_job_whose_due_time_is_a_bare_date_runs(queue: Queue, spoil: Any) -> None:
    """P6, C6."""
    queue.job(name="noop")(lambda: None)
    (id,) = push(queue, "noop")
    for column in ("due_at", "available_at"):
        spoil(id, column, "date('now')")
    assert work_off(queue).counts == {"done": 1}


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("column", ["priority", "attempts", "max_attempts"])
def test_a_job_with_a_text_for_a_number_fails_as_damaged(queue: Queue, observer: Engine, spoil: Any, column: str) -> None:
    (bad,) = put(observer, queue)
    spoil(bad, column, "'high'")
    assert queue.claim() == []
    (failed,) = queue.failed.list()
    assert (failed.id, failed.reason) == (bad, "damaged")
    assert "high" not in str(failed.error_message)


@pytest.mark.parametrize("queues", [None, "default", ["other", "default"]])
def test_a_space_behind_the_name_of_a_queue_stops_nobody(queue: Queue, observer: Engine, queues: Any) -> None:
    """On MySQL and MariaDB the two names are one."""
    queue.job(name="noop")(lambda: None)
    bad = put(observer, queue, due_in=-5, name="noop", payload="{}", queue="default ")
    put(observer, queue, name="noop", payload="{}")
    work_off(queue, queues=queues)
    assert jobs_in(observer, queue).keys() <= set(bad)
    assert queue.failed.count() == 0
    assert sum(stats.total for stats in queue.stats(limit=5)) == len(jobs_in(observer, queue))


@pytest.mark.databases("sqlite")
def test_a_job_can_be_cancelled_although_its_worker_is_no_text(queue: Queue, observer: Engine, spoil: Any) -> None:
    (bad,) = put(observer, queue)
    queue.claim()
    spoil(bad, "reserved_by", "x'ff'")
    assert queue.cancel(bad)
    assert jobs_in(observer, queue) == {}
