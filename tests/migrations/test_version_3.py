"""
The step from version 2 to 3.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from alembic import command
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Queue, Worker
from sqlqueue.install import InstallError, migrate, write_revision
from tests.support.cli import done
from tests.support.installing import ENV, Project, connect, describe, run_script, table_names
from tests.support.internals import migration_locking
from tests.support.table_versions import ask, assert_migrated, assert_refused, create_version_2, upgrade, version_of
from tests.support.workers import eventually


@pytest.fixture
def url(fresh_database):
    return create_version_2(fresh_database.url)


@pytest.mark.integration
def test_version_2_is_refused_and_its_jobs_run_after_the_migration(url):
    with Queue(url) as queue:
        ran = []

        @queue.job(name="job", limit=2)
        def job(session: Session, number: int):
            ran.append(number)

        with queue.begin() as session:
            queue.push_many(session, [job.options(ordered_by="key").bind(number) for number in range(5)])
        assert_refused(url, 2)
        assert done("migrate", "--url", url) == "upgraded the tables: version 5\n"
        assert Worker(queue, stop_when_empty=True).run() == 0
        assert ran == list(range(5))
    assert_migrated(url)


@pytest.mark.databases("postgresql")
def test_version_2_is_recognized_without_a_record(url):
    run_script(url, "DELETE FROM sqlqueue_controls")
    assert_refused(url, 2)
    assert done("migrate", "--url", url) == "upgraded the tables: version 5\n"
    assert_migrated(url)


def test_the_printed_sql_upgrades_version_2(url):
    script = done("migrate", "--sql", "--url", url)
    assert url.startswith("postgresql") or "BEGIN" not in script
    assert not url.startswith("postgresql") or script.count("CREATE INDEX CONCURRENTLY") == 6
    run_script(url, script)
    assert_migrated(url)


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("begins", ["connect()", "begin()"], ids=["Alembic's transaction", "the project's transaction"])
def test_install_writes_a_revision_that_goes_up_and_down(fresh_database, tmp_path, begins):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    (project.scripts / "env.py").write_text(ENV.replace("connect()", begins))
    config, first = project.config(url), write_revision(Queue(), project.directory).path
    first.write_text(first.read_text().replace("version=5", "version = 2"))  # or the cached bytecode would count
    command.upgrade(config, "head")
    before = describe(url)
    assert "migrations.upgrade(op, version=5, after=2)" in write_revision(Queue(), project.directory).path.read_text()
    project.add_orders()
    command.upgrade(config, "head")
    command.downgrade(config, "-2")
    assert (version_of(url), describe(url)) == (2, before)
    command.upgrade(config, "head")
    assert_migrated(url)
    command.downgrade(config, "base")
    assert table_names(url) == {"alembic_version"}


@pytest.mark.databases("postgresql")
def test_new_tables_are_made_in_the_transaction_of_their_revision(fresh_database):
    with connect(fresh_database.url).connect() as connection:
        upgrade(connection, 2)
        upgrade(connection, 5)
        connection.rollback()
    assert table_names(fresh_database.url) == set()


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])
def test_an_async_project_migrates_and_is_in_a_transaction_again(url, driver):
    pytest.importorskip(driver)

    async def run():
        engine = create_async_engine(sa.make_url(url).set(drivername=f"postgresql+{driver}"), poolclass=sa.NullPool)
        async with engine.connect() as connection:
            await connection.run_sync(upgrade, 4)
            await connection.rollback()
            assert version_of(url) == 2
            await connection.run_sync(upgrade, 5)
            await connection.commit()

    asyncio.run(run())
    assert_migrated(url)


@pytest.mark.databases("postgresql")
def test_pushes_and_claims_go_on_while_the_index_waits_and_a_second_replica_waits_too(url, caplog):
    with Queue(url) as queue, ThreadPoolExecutor() as pool:
        with connect(url).execution_options(isolation_level="REPEATABLE READ").begin() as backup:
            backup.exec_driver_sql("SELECT 1")
            first = pool.submit(migrate, sa.create_engine(url, pool_size=1, max_overflow=0), queue)
            eventually(lambda: ask(url, "SELECT count(*) FROM pg_stat_progress_create_index WHERE phase LIKE 'waiting%'"))
            second = pool.submit(migrate, connect(url), queue)
            eventually(lambda: "waiting for another" in caplog.text)
            with queue.begin() as session:
                queue.push_named(session, "b", {})
            assert [delivery.name for delivery in queue.claim()] == ["b"]
        assert (first.result(), second.result()) == (2, 5)
    assert_migrated(url)


@pytest.mark.databases("postgresql")
def test_a_build_that_gave_up_is_made_again(url, monkeypatch):
    monkeypatch.setattr(migration_locking, "PATIENCE", 0.05)
    impatient = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"options": "-c lock_timeout=5s"})
    with connect(url).execution_options(isolation_level="REPEATABLE READ").begin() as backup:
        backup.exec_driver_sql("SELECT 1")
        with pytest.raises(InstallError, match=r"an older transaction is open.*migrate again"):
            migrate(impatient, Queue())
    assert not ask(url, "SELECT bool_and(indisvalid) FROM pg_index")
    assert migrate(connect(url), Queue()) == 2
    assert_migrated(url)


@pytest.mark.databases("postgresql")
def test_a_migration_goes_on_after_an_interruption_at_any_statement(url):
    engine, seen = connect(url), set()

    @sa.event.listens_for(engine, "after_cursor_execute")
    def interrupt(connection, cursor, statement, *_):
        if " INDEX " in statement and "sqlqueue_jobs_" in statement and statement not in seen:
            seen.add(statement)
            raise InterruptedError

    for _ in range(20):
        try:
            migrate(engine, Queue())
            break
        except InterruptedError:
            assert version_of(url) == (4 if any("sqlqueue_jobs_task" in statement for statement in seen) else 2)
            assert ask(url, "SELECT count(*) FROM pg_indexes WHERE indexdef LIKE '%(queue, priority, available_at, id)%'")
    assert len(seen) >= 6
    assert_migrated(url)
