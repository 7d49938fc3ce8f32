"""
`sqlqueue doctor`: each finding when it is provoked, and none on a healthy set-up.
"""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine

from sqlqueue import Queue
from sqlqueue.cli import doctor
from sqlqueue.testing import Clock
from tests.cli.test_cli import done, run
from tests.support.internals import tables_of
from tests.support.rows import put
from tests.support.servers import Database
from tests.support.workers import eventually, push, working


def findings(database: Database, *options: str) -> str:
    result = run("doctor", "--url", database.url, *options)
    assert result.exit_code == 1, result.output
    assert "found" in result.output
    return result.output


@pytest.fixture
def healthy(queue: Queue, engine: Engine) -> Iterator[None]:
    if engine.dialect.name == "sqlite":
        with engine.connect() as connection:
            connection.exec_driver_sql("PRAGMA journal_mode=WAL")
    queue.job(name="a")(lambda: None)
    with working(queue, None):
        eventually(queue.workers)
        yield


def test_nothing_is_found_on_a_healthy_set_up(healthy: None, queue: Queue, database: Database) -> None:
    push(queue, "a", delay=600)
    assert done("doctor", "--url", database.url) == "no problems found\n"


def test_missing_and_old_tables_are_found(fresh_database: Database) -> None:
    assert "there are no tables\n    run «sqlqueue migrate»" in findings(fresh_database)
    done("migrate", "--url", fresh_database.url)
    engine = sa.create_engine(fresh_database.url)
    with engine.begin() as connection:
        connection.exec_driver_sql("UPDATE sqlqueue_controls SET value = '0' WHERE name = 'schema_version'")
    engine.dispose()
    assert "the tables have version 0, and this release needs 2" in findings(fresh_database)


def test_a_missing_index_is_found_with_the_statement_that_creates_it(fresh_database: Database) -> None:
    done("migrate", "--url", fresh_database.url)
    engine = sa.create_engine(fresh_database.url)
    on = " ON sqlqueue_jobs" if engine.dialect.name in ("mysql", "mariadb") else ""
    with engine.begin() as connection:
        connection.exec_driver_sql(f"DROP INDEX sqlqueue_jobs_ready{on}")
    said = findings(fresh_database)
    assert "the index sqlqueue_jobs_ready is missing" in said
    statement = said.split("run: ")[1].splitlines()[0]
    with engine.begin() as connection:
        connection.exec_driver_sql(statement)
    engine.dispose()
    assert "is missing" not in run("doctor", "--url", fresh_database.url).output


def test_jobs_that_nobody_takes_are_found(
    queue: Queue, engine: Engine, observer: Engine, database: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "renamed.py").write_text("from sqlqueue import Queue\nqueue = Queue()\n@queue.job(name='new')\ndef new(): ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    with queue.begin() as session:
        queue.push_named(session, "old", {}, queue="mail")
    put(observer, queue, lease_in=1)
    Clock(queue).advance(minutes=10)
    said = findings(database, "--app", "renamed:queue")
    assert "jobs are due on the queue mail, and no live worker takes them\n    run: sqlqueue work\n" in said
    assert "jobs named old wait, and the application has no such job\n" in said
    assert "1 job of dead workers wait" in said


def test_a_paused_queue_and_an_application_without_its_jobs_are_found(
    queue: Queue, database: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "jobless.py").write_text("from sqlqueue import Queue\nqueue = Queue()\n")
    monkeypatch.syspath_prepend(tmp_path)
    queue.pause("mail")
    with queue.begin() as session:
        queue.push_named(session, "a", {}, queue="mail")
    said = findings(database, "--app", "jobless:queue")
    assert "jobs are due on the queue mail, and it is paused\n    run: sqlqueue resume mail\n" in said
    assert "jobs named a wait, and the application has no such job\n    import its module" in said


def test_a_clock_that_is_off_is_found(queue: Queue, database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(doctor, "MOST_SKEW", timedelta(days=-1))
    assert "the clock of this host is 0 s " in findings(database)


@contextmanager
def as_if(changes: dict[str, str]) -> Iterator[None]:
    """Change what is asked, where nobody can wait for ten minutes or change a server that other tests use."""

    @sa.event.listens_for(Engine, "before_cursor_execute", retval=True)
    def change(connection: object, cursor: object, statement: str, parameters: object, *rest: object) -> tuple[str, object]:
        for old, new in changes.items():
            statement = statement.replace(old, new)
        return statement, parameters

    try:
        yield
    finally:
        sa.event.remove(Engine, "before_cursor_execute", change)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_transaction_that_stays_open_is_found(queue: Queue, engine: Engine, database: Database) -> None:
    with as_if({"'10 minutes'": "'0 minutes'", "INTERVAL 10 MINUTE": "INTERVAL 0 MINUTE"}), engine.connect() as connection:
        connection.execute(tables_of(queue).controls.insert().values(name="open", created_at=datetime.now(UTC)))
        eventually(lambda: "a transaction has been open for 0 minutes" in run("doctor", "--url", database.url).output)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_strict_isolation_level_is_found(queue: Queue, database: Database) -> None:
    levels = {"SELECT reset_val FROM pg_settings WHERE name = 'default_transaction_isolation'": "SELECT 'serializable'"}
    levels |= {"@@GLOBAL.tx_isolation": "'SERIALIZABLE'", "@@GLOBAL.transaction_isolation": "'SERIALIZABLE'"}
    with as_if(levels):
        assert "transactions are serializable by default" in findings(database)


@pytest.mark.databases("postgresql")
def test_dead_rows_are_found(queue: Queue, engine: Engine, database: Database) -> None:
    queue.job(name="a")(lambda: None)
    push(queue, "a", 100)
    queue.clear("default")
    with as_if({"> 100000 + 10 * n_live_tup": "> 50"}):
        eventually(lambda: "dead rows slow down every claim\n    run: VACUUM sqlqueue_jobs" in run("doctor", "--url", database.url).output)


def test_an_engine_with_few_connections_is_found(queue: Queue, database: Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "small_pool.py").write_text(
        "from sqlalchemy import create_engine\nfrom sqlqueue import Queue\n"
        f"queue = Queue(create_engine({database.url!r}, pool_size=2, max_overflow=1))\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    said = run("doctor", "--app", "small_pool:queue").output
    assert "your engine gives 3 connections at once, and a worker runs 10 jobs: transactional ones wait" in said
    assert not [thread.name for thread in threading.enumerate() if "take" in thread.name], "it has given them all back"


@pytest.mark.databases("sqlite")
def test_a_file_without_a_log_is_found(queue: Queue, database: Database) -> None:
    assert re.search(r"run once: sqlite3 /.*\.db 'PRAGMA journal_mode=WAL'", findings(database))


@pytest.mark.databases("sqlite")
def test_a_slow_trial_claim_is_not_taken_for_a_wrong_clock(queue: Queue, database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def wait_a_day(*arguments: object) -> None:
        monkeypatch.setattr(doctor, "datetime", SimpleNamespace(now=lambda zone: datetime.now(zone) + timedelta(days=1)))

    monkeypatch.setattr(doctor, "MOST_SKEW", timedelta(hours=1))
    monkeypatch.setattr(doctor, "find_obstacle", wait_a_day)
    assert "the clock" not in run("doctor", "--url", database.url).output
