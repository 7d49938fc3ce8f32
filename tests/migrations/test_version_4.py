"""
The step from version 3 to 4.
"""

import io
from datetime import timedelta

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.migration import MigrationContext
from alembic.operations import Operations

from sqlqueue import Queue, UnusableDatabase, Worker, migrations
from sqlqueue.install import InstallError, migrate, write_revision
from sqlqueue.testing import Clock
from tests.support.cli import done, run
from tests.support.installing import Project, connect, describe, difference, run_script, table_names, tables_of
from tests.support.internals import migration_locking
from tests.support.table_versions import (
    NEW_TABLES,
    NOON,
    ask,
    assert_migrated,
    assert_refused,
    create_version,
    store_step_and_signal,
    version_of,
)

pytestmark = pytest.mark.integration


def doctor(url):
    return run("doctor", "--url", url).output


@pytest.fixture
def url(fresh_database):
    return create_version(fresh_database.url, 3)


@pytest.mark.sampled
@pytest.mark.parametrize("state", ["recorded", "not recorded", "after create_all"])
def test_version_3_is_refused_and_its_jobs_run_after_the_migration(url, state, caplog):
    if state == "not recorded":
        run_script(url, "DELETE FROM sqlqueue_controls")
    elif state == "after create_all":
        Queue().metadata.create_all(connect(url))
    with Queue(url) as queue:
        divide = queue.job(name="divide", keep=86400, fair_by="tenant", max_attempts=2, backoff=lambda _: 600)(lambda by: 1 / by)

        good, bad = (divide.enqueue_now(by).id for by in (2, 0))
        assert_refused(url, 3)
        assert done("migrate", "--url", url) == "upgraded the tables: version 5\n"
        assert Worker(queue, stop_when_empty=True).run() == 0
        assert queue.result(good) == 0.5
        assert "ZeroDivisionError" in done("jobs", "show", str(bad), "--url", url)
        assert "default" in done("status", "--url", url)
        Clock(queue).advance(hours=1)
        assert queue.drain().counts == {"failed": 1}
        done("failed", "retry", str(bad), "--url", url)
        done("jobs", "cancel", str(bad), "--url", url)
        done("failed", "forget", str(bad), "--url", url)
        assert (queue.find(), queue.failed.count()) == ([], 0)
        assert "the tables have version" not in doctor(url) + caplog.text
    assert_migrated(url)


def test_version_3_is_repaired_by_its_migration(url):
    run_script(url, "ALTER TABLE sqlqueue_failed_jobs DROP COLUMN errors")
    assert_refused(url, 3)
    assert "repaired: the column sqlqueue_failed_jobs.errors is missing" in done("migrate", "--url", url)
    assert_migrated(url)


@pytest.mark.parametrize("version", [1, 2, 3, 4])
@pytest.mark.parametrize("way", ["migrate", "script"])
def test_each_earlier_version_is_upgraded_to_what_the_schema_says(fresh_database, version, way):
    url = create_version(fresh_database.url, version)
    if way == "migrate":
        assert migrate(connect(url), Queue()) == version
    else:
        run_script(url, done("migrate", "--sql", "--url", url))
    assert difference(url, tables_of()) == []
    assert_migrated(url)


@pytest.mark.sampled
@pytest.mark.parametrize("version", [1, 2])
def test_the_tables_that_create_all_adds_do_not_make_older_versions_pass_for_version_4(fresh_database, version):
    url = create_version(fresh_database.url, version)
    Queue().metadata.create_all(connect(url))
    run_script(url, "DELETE FROM sqlqueue_controls")
    assert_refused(url, version)
    done("migrate", "--url", url)
    assert_migrated(url)


def test_an_interrupted_migration_goes_on_and_is_never_recorded_early(url):
    engine, seen = connect(url), set()

    @sa.event.listens_for(engine, "after_cursor_execute")
    def interrupt(connection, cursor, statement, *_):
        if statement.split()[0] == "CREATE" and any(name in statement for name in NEW_TABLES) and statement not in seen:
            seen.add(statement)
            raise InterruptedError

    for _ in range(6):
        with pytest.raises(InterruptedError):
            migrate(engine, Queue())
        assert_refused(url, 3)
    assert migrate(engine, Queue()) == 3
    assert_migrated(url)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_the_migration_does_not_wait_for_a_transaction_that_has_pushed(url, monkeypatch):
    monkeypatch.setattr(migration_locking, "PATIENCE", 0)
    with Queue(url) as queue, queue.begin() as held:
        queue.push_named(held, "a", {}, unique="k")
        create_version(url, 4)
    assert version_of(url) == 4


def test_a_table_of_the_application_with_the_same_name_is_left_alone(url):
    run_script(url, "CREATE TABLE sqlqueue_steps (id integer PRIMARY KEY)")
    with pytest.raises(InstallError, match=r"sqlqueue_steps exists.*another prefix"):
        migrate(connect(url), Queue())
    assert version_of(url) == 3


def test_install_writes_a_revision_that_goes_up_and_down(fresh_database, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    config, first = project.config(url), write_revision(Queue(), project.directory).path
    first.write_text(first.read_text().replace("version=5", "version = 3"))  # or the cached bytecode would count
    command.upgrade(config, "head")
    before = describe(url)
    assert "migrations.upgrade(op, version=5, after=3)" in write_revision(Queue(), project.directory).path.read_text()
    command.upgrade(config, "head")
    store_step_and_signal(url)
    command.downgrade(config, "-1")
    assert (version_of(url), describe(url)) == (3, before)
    command.upgrade(config, "head")
    assert_migrated(url)
    command.downgrade(config, "base")
    assert table_names(url) == {"alembic_version"}


def test_the_script_of_a_downgrade_drops_only_the_new_tables(url):
    before, script = describe(url), io.StringIO()
    migrate(connect(url), Queue())
    options = {"as_sql": True, "literal_binds": True, "output_buffer": script}
    migrations.downgrade(Operations(MigrationContext.configure(url=url, opts=options)), 5, after=3)
    run_script(url, script.getvalue())
    assert (version_of(url), describe(url)) == (3, before)


@pytest.mark.databases("postgresql")
def test_a_downgrade_to_version_2_that_gives_up_keeps_steps_and_signals(url, monkeypatch):
    monkeypatch.setattr(migration_locking, "PATIENCE", 0.05)
    migrate(connect(url), Queue())
    store_step_and_signal(url)
    impatient = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"options": "-c lock_timeout=5s"})
    with connect(url).execution_options(isolation_level="REPEATABLE READ").begin() as backup:
        Queue().push_named(backup, "a", {})
        with pytest.raises(UnusableDatabase, match="migrate again"), impatient.begin() as connection:
            migrations.downgrade(Operations(MigrationContext.configure(connection)), 5, after=2)
    assert version_of(url) == 5
    assert [ask(url, f"SELECT count(*) FROM {name}") for name in NEW_TABLES] == [1, 1]


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("way", ["migrate", "script"])
def test_version_4_that_was_recorded_without_its_tables_is_repaired(url, way):
    run_script(url, "UPDATE sqlqueue_controls SET value = '4'")
    assert all(f"the table {name} is missing" in doctor(url) for name in NEW_TABLES)
    with Queue(url) as queue, pytest.raises(UnusableDatabase, match="sqlqueue migrate"):
        Worker(queue, stop_when_empty=True).run()
    if way == "migrate":
        assert "repaired: the table sqlqueue_steps is missing" in done("migrate", "--url", url)
    else:
        script = done("migrate", "--sql", "--url", url)
        assert "ALTER TABLE" not in script
        run_script(url, script)
    assert_migrated(url)


def test_the_partial_index_of_steps_is_repaired(url):
    done("migrate", "--url", url)
    run_script(url, "DROP INDEX sqlqueue_steps_member" + (" ON sqlqueue_steps" if url.startswith(("mysql", "mariadb")) else ""))
    assert "repaired: the index sqlqueue_steps_member is missing" in done("migrate", "--url", url)
    assert_migrated(url)


def test_the_clock_moves_steps_and_signals(url):
    done("migrate", "--url", url)
    store_step_and_signal(url)
    with Queue(url) as queue:
        Clock(queue).advance(hours=1)
    with connect(url).connect() as connection:
        moved = [connection.scalar(sa.select(column)) for column in (tables_of().steps.c.started_at, tables_of().signals.c.sent_at)]
    assert moved == [NOON - timedelta(hours=1)] * 2
