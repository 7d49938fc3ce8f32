"""
The step from version 1 to 2.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from alembic import command

from sqlqueue import Queue, Worker, migrations
from sqlqueue.install import InstallError, migrate, write_revision
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.installing import Project, autogenerate, connect, run_script, table_names
from tests.support.internals import migration_locking
from tests.support.table_versions import assert_refused, create_version_1, inferred_version
from tests.support.workers import eventually

pytestmark = pytest.mark.integration


@pytest.fixture
def url(fresh_database):
    return create_version_1(fresh_database.url)


def version_of(url):
    with connect(url).connect() as connection:
        return migrations.recorded_version(connection, "sqlqueue_", None), inferred_version(url) > 1


def assert_migrated(url):
    assert version_of(url) == (migrations.VERSION, True)
    made = sa.MetaData()
    made.reflect(connect(url), only=lambda name, _: name.startswith("sqlqueue_") and "two_phase" not in name)  # only on Citus
    assert shape_of(made) == shape_of(Queue().metadata)


def shape_of(metadata):
    return {name: (table.c.keys(), {index.name for index in table.indexes} - {f"{name}_task"}) for name, table in metadata.tables.items()}


@pytest.mark.sampled
@pytest.mark.parametrize("state", ["recorded", "not recorded", "after create_all"])
def test_version_1_is_refused_and_jobs_run_fail_and_are_retried_after_the_migration(url, state):
    if state == "not recorded":
        run_script(url, "DELETE FROM sqlqueue_controls")
    elif state == "after create_all":
        Queue().metadata.create_all(connect(url))
    with Queue(url) as queue:
        divide = queue.job(name="divide", max_attempts=2, backoff=lambda _: 600)(lambda by: 1 / by)

        assert_refused(url, 1)
        assert done("migrate", "--url", url) == "upgraded the tables: version 5\n"
        assert_migrated(url)
        with queue.begin() as session:
            divide.push(session, 1)
            for _ in range(2):
                id = str(divide.options(unique="k", on_conflict="replace").push(session, 0).id)
        assert Worker(queue, stop_when_empty=True).run() == 0
        assert "ZeroDivisionError" in done("jobs", "show", id, "--url", url)
        assert "divide" in done("jobs", "list", "--url", url)
        assert "default" in done("status", "--url", url)
        Clock(queue).advance(hours=1)
        assert queue.drain().counts == {"failed": 1}
        assert "ZeroDivisionError" in done("failed", "show", id, "--url", url)
        assert "divide" in done("failed", "list", "--url", url)
        done("failed", "retry", id, "--url", url)
        done("jobs", "cancel", id, "--url", url)
        done("failed", "forget", id, "--url", url)
        assert (queue.find(), queue.failed.count()) == ([], 0)


@pytest.mark.databases("sqlite")
def test_version_0_is_refused(url):
    run_script(url, "UPDATE sqlqueue_controls SET value = '0'")
    assert_refused(url, 0)


def test_the_printed_sql_upgrades_version_1(url):
    run_script(url, done("migrate", "--sql", "--url", url))
    assert_migrated(url)


def test_an_interrupted_migration_goes_on_and_is_never_taken_for_complete(url):
    engine, seen = connect(url), set()

    @sa.event.listens_for(engine, "before_cursor_execute")
    def interrupt(connection, cursor, statement, *_):
        if statement.split()[0] in ("CREATE", "ALTER") and statement not in seen:
            seen.add(statement)
            raise InterruptedError

    for _ in range(50):
        try:
            migrate(engine, Queue())
            break
        except InterruptedError:
            # On MySQL only the first statement of the next step commits the record of this one.
            is_between_steps = url.startswith(("mysql", "mariadb")) and sum("fair_key" in statement for statement in seen) == 1
            later = [(3, True)] if any("sqlqueue_steps" in statement for statement in seen) else []
            later += [(4, True)] if any("_task" in statement or "sqlqueue_output" in statement for statement in seen) else []
            assert version_of(url) in ([(1, True)] if is_between_steps else [(1, False), (2, True), *later])
    assert len(seen) > 10
    assert_migrated(url)


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_pushes_go_on_while_the_migration_waits_for_an_open_transaction(url, caplog, monkeypatch):
    with Queue(url) as queue, ThreadPoolExecutor() as pool:
        with queue.begin() as held:
            queue.push_named(held, "a", {})
            with monkeypatch.context() as patch:
                patch.setattr(migration_locking, "PATIENCE", 0)
                with pytest.raises(InstallError, match=r"an open transaction uses sqlqueue_jobs.*migrate again"):
                    migrate(connect(url).execution_options(isolation_level="AUTOCOMMIT"), queue)
            migration = pool.submit(migrate, connect(url), queue)
            eventually(lambda: "the migration keeps trying" in caplog.text)
            with queue.begin() as session:
                queue.push_named(session, "b", {})
            assert not migration.done()
        assert migration.result() == 1
        assert queue.size("default") == 2
    assert_migrated(url)


@pytest.mark.any_database
def test_install_writes_the_next_revision(fresh_database, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    config, first = project.config(url), write_revision(Queue(), project.directory).path
    first.write_text(first.read_text().replace("version=5", "version = 1"))
    assert "migrations.upgrade(op, version=5, after=1)" in write_revision(Queue(), project.directory).path.read_text()
    command.upgrade(config, "head")
    command.downgrade(config, "-1")
    assert version_of(url) == (1, False)
    command.upgrade(config, "head")
    assert_migrated(url)
    command.downgrade(config, "base")
    assert table_names(url) == {"alembic_version"}


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("versions", "as_batch"), [([1], False), ([2], False), ([1, 2], False), ([1, 2], True)])
def test_install_knows_the_version_of_autogenerated_revisions(fresh_database, tmp_path, versions, as_batch):
    url, project, old = fresh_database.url, Project(tmp_path / "shop"), sa.MetaData()
    old.reflect(connect(create_version_1(f"sqlite:///{tmp_path}/old.db")))
    for version in versions:
        config = project.config(url, old if version == 1 else Queue().metadata, render_as_batch=as_batch)
        autogenerate(project, config)
        command.upgrade(config, "head")
    assert f"version=5, after={versions[-1]}" in write_revision(Queue(), project.directory).path.read_text()
    command.upgrade(config, "head")
    assert_migrated(url)
