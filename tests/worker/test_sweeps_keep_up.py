"""
A sweep deletes all that is due, not one page a minute.
"""

from datetime import timedelta

import pytest
import sqlalchemy as sa

from tests.support.internals import own_database, tables_of
from tests.support.rows import holding, lock_of, moment_of, statements_of
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.integration


def insert(observer, table, rows):
    with observer.begin() as connection:
        connection.execute(sa.insert(table), rows)


def count(observer, table):
    with observer.connect() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(table))


def sweep_once(queue):
    with SteppedWorker(queue) as worker, statements_of(own_database(queue).engine) as statements:
        worker.stalled = {"claimer", "steering", "scheduling"}
        worker.maintain(65)
        worker.advance(3)
    return [text for text, _ in statements]


def test_old_batches_go_at_once_also_behind_many_that_have_finished_lately(queue, observer):
    today = moment_of(observer)
    long_ago = today - timedelta(days=31)
    batches = tables_of(queue).batches
    finished = {"name": "", "total": 0, "pending": 0, "failed": 0, "skipped": 0, "stop_on_failure": False}
    for number, created, ended in [(600, long_ago, today), (1700, long_ago, long_ago), (3000, today, today)]:
        insert(observer, batches, [{**finished, "created_at": created, "finished_at": ended}] * number)
    statements = sweep_once(queue)
    assert count(observer, batches) == 3600
    assert sum("is_old" in text for text in statements) == 5, "young batches are not read"


def test_old_controls_are_deleted_in_statements_of_bounded_size(queue, observer):
    controls = tables_of(queue).controls
    long_ago = moment_of(observer) - timedelta(days=31)
    before = count(observer, controls)
    insert(observer, controls, [{"name": f"cancel:{number}", "value": "", "created_at": long_ago} for number in range(1200)])
    statements = sweep_once(queue)
    assert count(observer, controls) == before
    assert sum(text.startswith("DELETE") and "sqlqueue_controls" in text for text in statements) >= 3


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_locked_key_does_not_end_the_sweep_of_expired_keys(queue, engine, observer):
    keys = tables_of(queue).keys
    long_ago = moment_of(observer) - timedelta(days=1)
    insert(observer, keys, [{"key": f"key{n}", "expires_at": long_ago + timedelta(seconds=n)} for n in range(550)])
    with holding(engine, lock_of(keys, keys.c.key == "key0")):
        sweep_once(queue)
    assert count(observer, keys) == 1
