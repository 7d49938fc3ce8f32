"""
Migrations through PgBouncer in transaction mode, where no setting can be made for a concurrent index build.
"""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.install import migrate
from tests.support.cli import done, refused
from tests.support.installing import connect, run_script
from tests.support.internals import migration_locking
from tests.support.servers import find_pgbouncer, needed, pooler_before
from tests.support.table_versions import ask, assert_migrated, create_version_2
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.databases("postgresql")

GAVE_UP = "an index cannot be built while an older transaction is open: let it end, and migrate again"
BUILDS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND state = 'active' AND query ~ 'INDEX [C]ONCURRENTLY'"


@pytest.fixture
def url(fresh_database):
    return create_version_2(fresh_database.url)


@pytest.fixture
def pooled(fresh_database, url):
    """The database through two sessions, which is the least that a migration needs. They take turns."""
    needed(find_pgbouncer(), "pgbouncer", "postgresql")
    settings = {"pool_mode": "transaction", "auth_type": "scram-sha-256", "server_round_robin": "1"}
    with pooler_before(fresh_database, settings) as pooler:
        yield pooler.pool_of(2).url


@contextmanager
def beside_transaction(url, statement="SELECT 1"):
    """Yields a function that starts a call in a thread. The transaction ends first, so a call that hangs fails the test."""
    with ThreadPoolExecutor() as pool, connect(url).execution_options(isolation_level="REPEATABLE READ").begin() as old:
        old.exec_driver_sql(statement)
        yield pool.submit


def lock_timeouts(pooled):
    engine = sa.create_engine(pooled, poolclass=sa.NullPool, connect_args={"prepare_threshold": None})
    with engine.begin() as one, engine.begin() as other:
        return {connection.exec_driver_sql("SHOW lock_timeout").scalar() for connection in (one, other)}


@pytest.mark.parametrize("repairs", [False, True])
def test_migrate_gives_up_beside_an_old_transaction(url, pooled, monkeypatch, repairs):
    if repairs:
        done("migrate", "--url", url)
        run_script(url, "DROP INDEX sqlqueue_jobs_fair")
    monkeypatch.setattr(migration_locking, "PATIENCE", 0.3)
    with beside_transaction(url) as start:
        assert start(refused, 1, "migrate", "--url", pooled).result(PATIENCE) == GAVE_UP
        assert ask(url, BUILDS) == 0
    assert lock_timeouts(pooled) == {"0"}
    done("migrate", "--url", pooled)
    assert_migrated(url)


def test_migrate_goes_on_when_the_transaction_ends_in_time(url, pooled):
    with beside_transaction(url) as start:
        migration = start(done, "migrate", "--url", pooled)
        eventually(lambda: ask(url, BUILDS))
    assert migration.result() == "upgraded the tables: version 5\n"
    assert lock_timeouts(pooled) == {"0"}
    assert_migrated(url)


def test_a_build_that_is_only_slow_is_not_given_up(url, pooled, monkeypatch):
    slow = "CREATE FUNCTION slow() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.6); END $$"
    with connect(url).begin() as connection:
        connection.exec_driver_sql(slow)
        connection.exec_driver_sql("CREATE EVENT TRIGGER slow ON ddl_command_start WHEN TAG IN ('DROP INDEX') EXECUTE FUNCTION slow()")
    monkeypatch.setattr(migration_locking, "PATIENCE", 0.3)
    assert done("migrate", "--url", pooled) == "upgraded the tables: version 5\n"


def test_the_lock_timeout_of_a_database_is_outlasted_and_never_changed_in_a_shared_session(fresh_database, url, request, monkeypatch):
    run_script(url, f"ALTER DATABASE {sa.make_url(url).database} SET lock_timeout = '50ms'")
    pooled = request.getfixturevalue("pooled")
    monkeypatch.setattr(migration_locking, "LOCK_RETRY_PAUSE", 0.05)
    engine = sa.create_engine(pooled, poolclass=sa.NullPool, connect_args={"prepare_threshold": None})
    statements, errors = [], []
    sa.event.listen(engine, "before_cursor_execute", lambda connection, cursor, statement, *_: statements.append(statement))
    sa.event.listen(engine, "handle_error", errors.append)
    with beside_transaction(url) as start:
        migration = start(migrate, engine, Queue())
        eventually(lambda: len(errors) > 1 or any(statement.startswith("SET lock") for statement in statements))
    assert migration.result() == 2
    assert [statement for statement in statements if statement.startswith("SET lock")] == []
    assert lock_timeouts(pooled) == {"50ms"}
    assert_migrated(url)


@pytest.fixture
def replace_first_check():
    """Gives the connection that watches the build another statement, once."""
    replacements = []

    def replace(connection, cursor, statement, parameters, *_):
        return (replacements.pop()() if replacements and "pg_stat_clear_snapshot" in statement else statement), parameters

    sa.event.listen(sa.Engine, "before_cursor_execute", replace, retval=True)
    yield replacements.append
    sa.event.remove(sa.Engine, "before_cursor_execute", replace)


def test_a_build_that_waits_for_the_snapshot_of_a_check_starts_again(url, pooled, monkeypatch, replace_first_check):
    def check_while_the_build_goes_on():
        eventually(lambda: ask(url, BUILDS))
        threading.Timer(0.1, writer.commit).start()
        return "SELECT pg_sleep(1)"

    done("migrate", "--url", url)
    run_script(url, "DROP INDEX sqlqueue_jobs_fair")
    monkeypatch.setattr(migration_locking, "PATIENCE", 2)
    replace_first_check(check_while_the_build_goes_on)
    with connect(url).connect() as writer:
        writer.exec_driver_sql("LOCK sqlqueue_jobs IN ROW EXCLUSIVE MODE")
        assert done("migrate", "--url", pooled).startswith("repaired")
    assert_migrated(url)


def test_a_check_that_is_refused_ends_neither_the_migration_nor_its_lock(url, pooled, monkeypatch, caplog, replace_first_check):
    monkeypatch.setattr(migration_locking, "PATIENCE", 2)
    replace_first_check(lambda: "SELECT 1 / 0")
    with beside_transaction(url) as start:
        migration = start(done, "migrate", "--url", pooled)
        eventually(lambda: "the index build cannot be watched" in caplog.text)
        locks = "SELECT count(*) FROM pg_locks JOIN pg_database ON oid = database WHERE datname = current_database()"
        assert ask(url, f"{locks} AND locktype = 'advisory'") == 1
    migration.result()
    assert_migrated(url)
