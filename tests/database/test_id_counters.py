"""
After a move that has copied rows and no counters, `doctor` checks each counter against each column that holds its ids.
"""

import re
from datetime import UTC, datetime

import pytest
import sqlalchemy as sa

from sqlqueue import Queue, batch
from tests.support.cli import run
from tests.support.schedules import store
from tests.support.workers import work_off

TABLES = {name.removeprefix("sqlqueue_"): table for name, table in Queue().metadata.tables.items()}
COUNTED = [name for name, table in TABLES.items() if table.autoincrement_column is not None]
REFERENCES = {
    **dict.fromkeys([("failed_jobs", "id"), ("finished_jobs", "id")], "jobs"),
    **{(name, "job_id"): "jobs" for name in ("keys", "turns", "steps", "signals", "output")},
    **{(name, "last_job_id"): "jobs" for name in ("schedules", "stored_schedules")},
    **{(name, "batch_id"): "batches" for name in ("jobs", "failed_jobs", "finished_jobs", "batches", "batch_changes", "steps")},
}


@pytest.fixture
def connection(fresh_database):
    with sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT").connect() as connection:
        Queue().metadata.create_all(connection)
        yield connection


def insert(connection, name, **values):
    """Insert a row with placeholders in its other columns, and return its key."""
    table = TABLES[name]
    for column in table.c:
        if not column.nullable and column is not table.autoincrement_column:
            placeholder = datetime.now(UTC) if column.name.endswith("_at") else column.type.python_type(1)
            values.setdefault(column.name, placeholder)
    return connection.execute(sa.insert(table).values(values)).inserted_primary_key[0]


def fixes(database):
    output = run("doctor", "--url", database.url).output
    assert "found\n" in output
    return [statement for fix in re.findall(r"used before.*\n    run: (.*)", output) for statement in fix.split("; ")]


def test_each_bigint_of_the_schema_is_a_counter_a_known_reference_or_a_count():
    """If a new column holds ids, `_database/id_counters.py` has to know its name."""
    columns = {(name, column.name) for name, table in TABLES.items() for column in table.c if isinstance(column.type, sa.BigInteger)}
    others = columns - REFERENCES.keys() - {(name, "id") for name in COUNTED}
    assert {column for _, column in others} <= {"total", "pending", "failed", "skipped", "done", "retried", "ended", "position"}


def test_each_table_takes_new_rows_after_the_printed_statements(connection, fresh_database):
    for name in COUNTED:
        insert(connection, name, id=50, **({"job_id": 50} if name == "steps" else {}))
    statements = fixes(fresh_database)
    assert len(statements) == (len(COUNTED) if fresh_database.name == "postgresql" else 0)
    for statement in statements:
        connection.exec_driver_sql(statement)
    assert {name: insert(connection, name) for name in COUNTED} == dict.fromkeys(COUNTED, 51)
    assert fixes(fresh_database) == []


@pytest.mark.release_only
def test_each_reference_raises_its_counter(connection, fresh_database):
    for number, ((name, column), counted) in enumerate(REFERENCES.items(), 1):
        if (fresh_database.name, counted) == ("sqlite", "batches"):
            continue  # their counter is a row, which moves with the others
        insert(connection, name, **{column: 100 * number})
        for statement in fixes(fresh_database):
            connection.exec_driver_sql(statement)
        assert insert(connection, counted) == 100 * number + 1, (name, column)


@pytest.mark.any_database
@pytest.mark.parametrize(("name", "column"), [("signals", "job_id"), ("schedules", "last_job_id")])
def test_only_doctor_scans_the_columns_without_an_index(connection, fresh_database, caplog, name, column):
    insert(connection, name, **{column: 500})
    assert fixes(fresh_database)
    with Queue(fresh_database.url) as queue:
        work_off(queue)
    assert "used before" not in caplog.text


def test_the_deleted_batch_of_a_schedule_is_not_taken_for_a_job(connection, fresh_database):
    with Queue(fresh_database.url) as queue:
        work = queue.job(name="noop")(lambda: None).bind()
        for _ in range(3):
            batch([], on_failure=work).enqueue_now()
        store(queue, "nightly", batch([work]), every=86_400)
        id = queue.schedules.run("nightly").id
        queue.drain()
        for earlier in range(1, id + 1):
            assert queue.batches.forget(earlier)
    assert id > 1
    assert fixes(fresh_database) == []


@pytest.mark.databases("postgresql")
def test_a_statement_that_is_run_late_does_not_lower_the_sequence(connection, fresh_database):
    insert(connection, "history", id=50)
    [statement] = fixes(fresh_database)
    connection.exec_driver_sql(statement)
    id = insert(connection, "history")
    connection.exec_driver_sql(statement)
    assert insert(connection, "history") > id
