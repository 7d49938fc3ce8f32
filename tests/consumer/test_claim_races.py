"""
Claiming from several places at once: no row to two claims, whatever the server can do.
"""

from __future__ import annotations

import json
import threading
import time
from collections import Counter
from typing import Any

import pymysql
import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine, create_engine, make_url

from sqlqueue import Queue
from tests.support.internals import consumer_of, own_database, renew_leases, tables_of
from tests.support.rows import (
    PATIENCE,
    before_each,
    can_lock_rows,
    held_after_its_snapshot,
    in_processes,
    in_threads,
    jobs_in,
    put,
    put_each,
)
from tests.support.servers import Database

CLAIM_ALL = """
found = []
while deliveries := queue.claim(limit=7):
    found += [[d.id, d.attempt] for d in deliveries]
print(json.dumps(found))
queue._database.close()
"""


def wait_for(barrier: threading.Barrier) -> None:
    barrier.wait(PATIENCE)


def drain(queue: Queue) -> list[int]:
    found: list[int] = []
    while deliveries := queue.claim(limit=3):
        found += [delivery.id for delivery in deliveries]
    return found


def test_threads_that_race_for_the_same_rows_never_get_one_twice(queue: Queue, observer: Engine) -> None:
    expected = put(observer, queue, 60)

    def hold_apart(connection: Connection) -> None:
        time.sleep(0.005)  # between the candidates and the UPDATE

    with before_each(own_database(queue).engine, "UPDATE", hold_apart):
        found = Counter(id for ids in in_threads(4, lambda number: drain(queue)) for id in ids)
    # Some claims may have come back empty, the row that they wanted being locked: what they left is found now.
    found.update(drain(queue))
    assert found == Counter(expected)
    assert {row["attempts"] for row in jobs_in(observer, queue).values()} == {1}


@pytest.mark.slow
def test_processes_that_race_for_the_same_rows_never_get_one_twice(queue: Queue, observer: Engine, database: Database) -> None:
    expected = put_each(observer, queue, [{"lease_in": -60}, {}] * 150)
    outputs = in_processes(3, database.url, CLAIM_ALL)
    found = Counter(id for output in outputs for id, attempt in json.loads(output))
    found.update(drain(queue))
    assert found == Counter(expected)


@pytest.mark.slow
def test_processes_share_a_sqlite_file_with_a_write_ahead_log(queue: Queue, observer: Engine, engine: Engine, database: Database) -> None:
    if can_lock_rows(engine):
        pytest.skip("there is no such mode here")
    with observer.connect() as connection:
        assert connection.exec_driver_sql("PRAGMA journal_mode = WAL").scalar_one() == "wal"
    expected = put(observer, queue, 300)
    found = Counter(id for output in in_processes(3, database.url, CLAIM_ALL) for id, attempt in json.loads(output))
    assert found == Counter(expected)


@pytest.mark.databases("mysql", "mariadb")
def test_a_driver_that_counts_changed_rows_instead_of_found_ones_does_no_harm(queue: Queue, observer: Engine, database: Database) -> None:
    url = make_url(database.url)
    arguments: dict[str, Any] = {
        "host": url.host,
        "port": url.port,
        "user": url.username,
        "password": url.password,
        "database": url.database,
    }
    theirs = create_engine(database.url, creator=lambda: pymysql.connect(**arguments))  # without SQLAlchemy's FOUND_ROWS
    own = Queue(theirs)
    expected = put(observer, own, 20)
    found = [delivery for _ in range(4) for delivery in own.claim(limit=5)]
    assert [delivery.id for delivery in found] == expected
    assert renew_leases(own_database(own), [(one.id, one.token) for one in found], 600)[0] == set(expected)
    for delivery in found:
        own.complete(delivery)
    own.close()
    theirs.dispose()


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("is_plain", [True, False])
def test_a_job_that_changes_while_a_claim_begins_is_claimed_as_it_is_then(
    queue: Queue, observer: Engine, engine: Engine, is_plain: bool
) -> None:
    """A push replaces its arguments after the claim's snapshot. It is passed over once, and neither lost nor run as it was."""
    ids = put(observer, queue, 3, payload='{"old": true}', **({} if is_plain else {"attempts": 1}))
    consumer_of(queue).source.due_in(("default",))
    found: list[Any] = []
    claiming = threading.Thread(target=lambda: found.extend(queue.claim(limit=3)))
    with held_after_its_snapshot(observer, engine, tables_of(queue).jobs.name, "UPDATE") as wait:
        claiming.start()
        wait()
        with observer.connect() as connection:
            connection.exec_driver_sql("SET session_replication_role = replica")  # its own change does not wait
            connection.execute(
                sa.update(tables_of(queue).jobs).where(tables_of(queue).jobs.c.id == ids[0]).values(payload='{"old": false}')
            )
            connection.exec_driver_sql("RESET session_replication_role")
    claiming.join(PATIENCE)
    found += queue.claim(limit=3, wait=PATIENCE) if len(found) < 3 else []
    assert sorted((one.id, one.payload["old"], one.attempt) for one in found) == [(id, id != ids[0], 1 if is_plain else 2) for id in ids]
