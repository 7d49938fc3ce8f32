"""
Expired keys that no job holds are swept by the workers.
"""

from __future__ import annotations

from datetime import timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from tests.support.internals import LONGEST_AGO, own_database, sweep_keys, tables_of
from tests.support.internals import unique_keys as driver
from tests.support.producers import key_names
from tests.support.rows import Trap, at_statement, holding, lock_of, moment_of, put, raising, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import push


def write_keys(observer: Engine, queue: Queue, names: list[str], *, expired_for: float | None, job_id: int | None = None) -> None:
    """The first of them has expired first."""
    moment = moment_of(observer)
    rows = [
        {
            "key": name,
            "job_id": job_id,
            "expires_at": None if expired_for is None else moment - timedelta(seconds=expired_for) + timedelta(milliseconds=place),
        }
        for place, name in enumerate(names)
    ]
    with observer.connect() as connection:
        connection.execute(sa.insert(tables_of(queue).keys), rows)


def test_all_expired_keys_are_swept_a_hundred_at_a_time(observer: Engine, queue: Queue) -> None:
    write_keys(observer, queue, [f"once:{number:03}" for number in range(250)], expired_for=60)
    with statements_of(own_database(queue).engine) as sent:
        assert sweep_keys(queue) == LONGEST_AGO
    assert key_names(observer, queue) == []
    assert sum(statement.startswith("DELETE") for statement, _ in sent) == 3


def test_what_has_not_expired_or_never_will_stays(observer: Engine, queue: Queue) -> None:
    write_keys(observer, queue, ["once:ahead"], expired_for=-60)
    write_keys(observer, queue, ["once:never"], expired_for=None)
    sweep_keys(queue)
    assert key_names(observer, queue) == ["once:ahead", "once:never"]


def test_a_key_that_a_job_holds_stays(observer: Engine, queue: Queue) -> None:
    held, other = put(observer, queue, 1, unique_key="unique:job/held") + put(observer, queue, 1)
    write_keys(observer, queue, ["unique:job/held"], expired_for=60, job_id=held)
    write_keys(observer, queue, ["unique:job/let-go"], expired_for=60, job_id=other)
    write_keys(observer, queue, ["unique:job/gone"], expired_for=60, job_id=10**12)
    sweep_keys(queue)
    assert key_names(observer, queue) == ["unique:job/held"]


def test_many_keys_that_jobs_hold_hide_the_others_only_for_a_while(observer: Engine, queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver, "MAX_SCANNED", 10)
    for number, id in enumerate(put(observer, queue, 25)):
        with observer.connect() as connection:
            connection.execute(
                tables_of(queue).jobs.update().where(tables_of(queue).jobs.c.id == id).values(unique_key=f"unique:job/{number}")
            )
        write_keys(observer, queue, [f"unique:job/{number}"], expired_for=100 - number, job_id=id)
    write_keys(observer, queue, ["once:a"], expired_for=10)
    since = sweep_keys(queue)
    since = sweep_keys(queue, since)
    assert len(key_names(observer, queue)) == 26
    assert sweep_keys(queue, since) == LONGEST_AGO
    assert len(key_names(observer, queue)) == 25


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_key_that_somebody_has_locked_is_left_for_the_next_time(engine: Engine, observer: Engine, queue: Queue) -> None:
    write_keys(observer, queue, ["once:a", "once:b", "once:c"], expired_for=60)
    keys = tables_of(queue).keys
    with holding(engine, lock_of(keys, keys.c.key == "once:b")):
        sweep_keys(queue)
        assert key_names(observer, queue) == ["once:b"]
    sweep_keys(queue)
    assert key_names(observer, queue) == []


def test_a_key_that_is_taken_again_after_the_look_stays(engine: Engine, observer: Engine, queue: Queue) -> None:
    write_keys(observer, queue, ["once:/a", "once:/b", "unique:job/a"], expired_for=60, job_id=10**12)
    tables, database = tables_of(queue), own_database(queue)
    found, _ = database.read(lambda connection: driver.expired_keys(connection, tables, LONGEST_AGO))
    assert len(found) == 3
    with engine.begin() as caller:
        assert queue.once(caller, "a", expire_after=60)
        assert queue.push_named(caller, "job", {}, unique="a").created
    assert database.write(lambda connection: driver.delete_expired(connection, tables, found)) == 1
    assert key_names(observer, queue) == ["once:/a", "unique:job/a"]


def test_a_look_that_finds_nothing_is_one_statement_that_writes_nothing(observer: Engine, queue: Queue) -> None:
    write_keys(observer, queue, ["once:ahead"], expired_for=-60)
    with statements_of(own_database(queue).engine) as seen:
        sweep_keys(queue)
    assert [statement.split()[0] for statement, _ in seen] == ["SELECT"]


# --- the worker ---------------------------------------------------------------------------------------------------------


def test_a_worker_deletes_expired_keys_while_all_of_its_slots_are_busy(observer: Engine, queue: Queue) -> None:
    @queue.job(name="long")
    def long() -> None:
        write_keys(observer, queue, [f"once:{number}" for number in range(150)], expired_for=60)
        write_keys(observer, queue, ["once:ahead"], expired_for=-600)
        worker.run_until(lambda: key_names(observer, queue) == ["once:ahead"], within=61)

    push(queue, "long")
    worker = SteppedWorker(queue, concurrency=1, stop_when_empty=True)
    worker.stalled = {"steering", "scheduling"}
    assert worker.run() == {"done": 1}


@pytest.mark.any_database
def test_trouble_with_expired_keys_is_not_the_workers(observer: Engine, queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    write_keys(observer, queue, ["once:a"], expired_for=60)
    trouble = Trap(raising(lambda: sa.exc.TimeoutError("made up")))
    caplog.set_level("INFO", "sqlqueue")
    with SteppedWorker(queue) as worker, at_statement(own_database(queue).engine, trouble, "AS held"):
        worker.stalled = {"claimer", "steering", "scheduling"}
        worker.run_until(lambda: key_names(observer, queue) == [], within=140)
        assert worker.services.is_claiming
    assert "maintenance: expired keys: made up" in caplog.text
