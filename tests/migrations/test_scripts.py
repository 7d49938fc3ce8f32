"""
The printed SQL in psql, which goes on after errors, beside a backup. And the repair of what the scripts of earlier releases have left.
"""

import io
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.migration import MigrationContext
from alembic.operations import Operations
from click.testing import CliRunner

from sqlqueue import Queue, migrations
from sqlqueue.cli import main
from sqlqueue.install import InstallError, migrate, render_sql, write_revision
from tests.support.cli import done
from tests.support.installing import Project, connect, describe, run_script
from tests.support.servers import needed
from tests.support.table_versions import ask, assert_migrated, assert_refused, create_version_2, upgrade, version_of
from tests.support.workers import eventually

pytestmark = pytest.mark.databases("postgresql")

SNAPSHOT, DUMP = "SELECT 1", "LOCK TABLE sqlqueue_jobs IN ACCESS SHARE MODE"
SCRIPT_OF_0_4 = """
SET lock_timeout = '250ms';
ALTER TABLE sqlqueue_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";
ALTER TABLE sqlqueue_failed_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";
ALTER TABLE sqlqueue_finished_jobs ADD COLUMN fair_key VARCHAR(276) COLLATE "C";
SET lock_timeout = DEFAULT;
DROP INDEX CONCURRENTLY IF EXISTS sqlqueue_jobs_fair;
CREATE INDEX CONCURRENTLY sqlqueue_jobs_fair ON sqlqueue_jobs (fair_key, available_at, id) WHERE fair_key IS NOT NULL;
DROP INDEX CONCURRENTLY IF EXISTS sqlqueue_jobs_lanes;
CREATE INDEX CONCURRENTLY sqlqueue_jobs_lanes ON sqlqueue_jobs (queue, priority, GREATEST(available_at), (id + 0)) WITH (fillfactor = 80);
DROP INDEX CONCURRENTLY IF EXISTS sqlqueue_jobs_ready_new;
CREATE INDEX CONCURRENTLY sqlqueue_jobs_ready_new ON sqlqueue_jobs (queue, priority, available_at, id) WHERE queue IS NOT NULL;
DROP INDEX CONCURRENTLY IF EXISTS sqlqueue_jobs_ready;
ALTER INDEX sqlqueue_jobs_ready_new RENAME TO sqlqueue_jobs_ready;
UPDATE sqlqueue_controls SET value='3' WHERE sqlqueue_controls.name = 'schema_version';
"""


@pytest.fixture
def url(fresh_database):
    return create_version_2(fresh_database.url)


def psql(url, script, *options, lock_timeout="0"):
    """Returns the errors."""
    program = needed(shutil.which("psql"), "psql", "postgresql")
    arguments = [program, "-X", *options, "-f", "-", url.replace("+psycopg", "")]
    environment = os.environ | {"PGOPTIONS": f"-c lock_timeout={lock_timeout}"}
    ended = subprocess.run(arguments, input=script, env=environment, capture_output=True, text=True, check=True, timeout=60)
    return [line for line in ended.stderr.splitlines() if "ERROR" in line or "WARNING" in line]


@contextmanager
def backup(url, statement, isolation="REPEATABLE READ"):
    with connect(url).execution_options(isolation_level=isolation).begin() as connection:
        connection.exec_driver_sql(statement)
        connection.exec_driver_sql(SNAPSHOT)
        yield


def fail(url, script, statement, *options, isolation="REPEATABLE READ"):
    with backup(url, statement, isolation):
        assert "lock timeout" in psql(url, script, *options, lock_timeout="20ms")[0]


def claim_index(url):
    return ask(url, "SELECT indexrelid FROM pg_index WHERE indexrelid = to_regclass('sqlqueue_jobs_ready') AND indisvalid")


def columns(url):
    return [line for line in describe(url) if " INDEX " not in line]


def downgrade_script(version, after):
    script = io.StringIO()
    context = MigrationContext.configure(dialect_name="postgresql", opts={"as_sql": True, "literal_binds": True, "output_buffer": script})
    with context.begin_transaction():
        migrations.downgrade(Operations(context), version, after=after)
    return script.getvalue()


def doctor(url):
    return CliRunner().invoke(main, ["doctor", "--url", url]).output


# The scripts


@pytest.mark.parametrize(
    ("statement", "isolation", "options"),
    [
        (SNAPSHOT, "REPEATABLE READ", ()),
        (DUMP, "REPEATABLE READ", ()),
        (DUMP.replace("jobs", "failed_jobs"), "READ COMMITTED", ("-v", "ON_ERROR_ROLLBACK=on")),
    ],
    ids=["no index is built", "no column is added", "all but one column"],
)
def test_a_failed_script_keeps_the_claim_index_and_the_version_and_can_be_run_again(url, statement, isolation, options):
    script, before = done("migrate", "--sql", "--url", url), claim_index(url)
    fail(url, script, statement, *options, isolation=isolation)
    assert (version_of(url), claim_index(url)) == (2, before)
    assert psql(url, script) == []
    fair = ask(url, "SELECT CAST(to_regclass('sqlqueue_jobs_fair') AS oid)")
    assert psql(url, script) == []
    assert ask(url, "SELECT CAST(to_regclass('sqlqueue_jobs_fair') AS oid)") == fair
    assert_migrated(url)


def test_a_script_does_not_adopt_the_index_of_an_interrupted_downgrade(url):
    psql(url, "CREATE INDEX sqlqueue_jobs_ready_new ON sqlqueue_jobs (queue, priority, available_at, id)")
    assert psql(url, done("migrate", "--sql", "--url", url)) == []
    assert_migrated(url)


def test_migrate_finishes_a_script_that_could_not_drop_the_old_index(url):
    script = done("migrate", "--sql", "--url", url)
    fail(url, script, SNAPSHOT)
    assert psql(url, script[: script.index("CREATE INDEX CONCURRENTLY IF NOT EXISTS sqlqueue_jobs_ready_new")]) == []
    fail(url, script, DUMP, isolation="READ COMMITTED")
    assert version_of(url) == 2
    assert claim_index(url)
    assert "repaired: the index sqlqueue_jobs_ready_old is left over" in done("migrate", "--url", url)
    assert_migrated(url)


def test_a_failed_script_leaves_version_1_as_it_was(fresh_database):
    url, queue = fresh_database.url, Queue(prefix="My queue", schema="Some where")
    run_script(url, 'CREATE SCHEMA "Some where"')
    with connect(url).begin() as connection:
        migrations.upgrade(Operations(MigrationContext.configure(connection)), 1, prefix="My queue", schema="Some where")
    names = ("--url", url, "--prefix", "My queue", "--schema", "Some where")
    script, count = done("migrate", "--sql", *names), "SELECT count(*) FROM information_schema.columns WHERE table_schema = 'Some where'"
    before = ask(url, count)
    fail(url, script, 'SELECT FROM "Some where"."My queuefailed_jobs"')
    assert (ask(url, count), ask(url, 'SELECT value FROM "Some where"."My queuecontrols"')) == (before, "1")
    queue.metadata.create_all(connect(url))  # adds the tables of version 2, but no columns
    assert psql(url, script) == []
    assert done("doctor", *names).endswith("no problems found\n")


def test_a_script_takes_no_other_table_for_its_own(fresh_database):
    with connect(url := fresh_database.url).begin() as connection:
        upgrade(connection, 1)
        connection.exec_driver_sql("CREATE TABLE sqlqueue_job_stats (ended_at date)")
    assert psql(url, done("migrate", "--sql", "--url", url))
    assert version_of(url) == 1


def test_a_script_for_another_version_records_none(fresh_database):
    with connect(url := fresh_database.url).begin() as connection:
        upgrade(connection, 1)
    Queue().metadata.create_all(connect(url))
    assert psql(url, render_sql(Queue(), "postgresql", after=2))
    assert version_of(url) == 1


def test_a_failed_script_leaves_the_tables_of_the_first_release_as_they_were(fresh_database):
    with connect(url := fresh_database.url).begin() as connection:
        upgrade(connection, 1)
        migrations.downgrade(Operations(MigrationContext.configure(connection)), 1, unversioned=True)
        connection.exec_driver_sql("INSERT INTO sqlqueue_keys (key) VALUES ('once:a')")
    script, before = done("migrate", "--sql", "--url", url), describe(url)
    fail(url, script, DUMP)
    assert (version_of(url), describe(url)) == (None, before)
    assert psql(url, script) == []
    assert psql(url, script)
    assert ask(url, "SELECT key FROM sqlqueue_keys") == "once:/a"
    assert_migrated(url)


def test_a_failed_downgrade_keeps_the_tables_whole_and_can_be_run_again(url):
    version_2 = describe(url)
    migrate(connect(url), Queue())
    run_script(url, "INSERT INTO sqlqueue_keys (key) VALUES ('journal:1')")
    script, before = downgrade_script(5, 2), (5, claim_index(url), columns(url))
    fail(url, script, SNAPSHOT)
    assert (version_of(url), claim_index(url), columns(url)) == before
    assert ask(url, "SELECT EXISTS (SELECT FROM sqlqueue_keys)")
    assert psql(url, script) == []
    assert (version_of(url), describe(url)) == (2, version_2)


def test_alembic_does_not_record_the_revision_of_a_failed_script(fresh_database, tmp_path):
    url, project = fresh_database.url, Project(tmp_path / "shop")
    config, first = project.config(url), write_revision(Queue(), project.directory).path
    first.write_text(first.read_text().replace("version=5", "version = 2"))
    command.upgrade(config, "head")
    before = ask(url, "SELECT version_num FROM alembic_version")
    write_revision(Queue(), project.directory)
    command.upgrade(config, f"{before}:head", sql=True)
    fail(url, config.output_buffer.getvalue(), SNAPSHOT)
    assert (version_of(url), ask(url, "SELECT version_num FROM alembic_version")) == (2, before)
    assert psql(url, config.output_buffer.getvalue()) == []
    assert_migrated(url)


# The repair


@pytest.mark.parametrize("way", ["migrate", "script", "install"])
@pytest.mark.parametrize("statement", [SNAPSHOT, DUMP], ids=["invalid indexes", "a missing column"])
def test_what_the_script_of_0_4_has_left_is_named_and_repaired(url, statement, way, tmp_path):
    fail(url, SCRIPT_OF_0_4, statement)
    assert (version_of(url), claim_index(url)) == (3, None)
    problem = "the index sqlqueue_jobs_ready is invalid" if statement == SNAPSHOT else "the column sqlqueue_jobs.fair_key is missing"
    assert_refused(url, 3)
    if way == "migrate":
        assert f"repaired: {problem}" in done("migrate", "--url", url)
    elif way == "script":
        script = done("migrate", "--sql", "--url", url)
        fail(url, script, statement)
        assert psql(url, script) == []
    else:
        project = Project(tmp_path / "shop")
        install = ("install", "--dir", str(project.directory), "--url", url)
        done(*install)
        (first,) = project.versions.glob("*.py")
        first.write_text(first.read_text().replace("version=5", "version = 3"))
        command.stamp(project.config(url), "head")
        done(*install)  # the revision of version 5
        assert problem in done(*install)
        done(*install)
        command.upgrade(project.config(url), "head", sql=True)
        command.upgrade(project.config(url), "head")
        project.add("later")
        done(*install)
        assert len(project.files()) == 4
    assert done("doctor", "--url", url).endswith("no problems found\n")
    assert done("migrate", "--url", url).startswith("nothing to do")
    assert ask(url, "SELECT count(*) FROM sqlqueue_jobs") == 1
    assert_migrated(url)


def test_a_repair_makes_the_claim_index_partial_and_adds_no_other(url):
    psql(url, "\n".join(line for line in SCRIPT_OF_0_4.splitlines() if "_lanes" not in line and "_ready" not in line))
    assert "repaired: the index sqlqueue_jobs_ready is from an older version" in done("migrate", "--url", url)
    assert ask(url, "SELECT to_regclass('sqlqueue_jobs_lanes') IS NULL")
    assert_migrated(url)


@pytest.mark.parametrize("version", [2, 3, 4, 5])
def test_a_version_that_was_recorded_without_its_tables_is_repaired(fresh_database, version):
    with connect(url := fresh_database.url).begin() as connection:
        upgrade(connection, 1)
    psql(url, f"UPDATE sqlqueue_controls SET value = '{version}'")
    problem = "the table sqlqueue_finished_jobs is missing"
    assert (problem if version >= 4 else f"the tables have version {version}") in doctor(url)
    assert f"repaired: {problem}" in done("migrate", "--url", url)
    assert done("doctor", "--url", url).endswith("no problems found\n")
    assert_migrated(url)


def test_a_script_does_not_upgrade_what_it_could_not_repair(url):
    psql(url, "DROP INDEX sqlqueue_history_ended_at")
    fail(url, done("migrate", "--sql", "--url", url), "DELETE FROM sqlqueue_history", isolation="READ COMMITTED")
    assert version_of(url) == 2


def test_a_failed_repair_keeps_a_leftover_that_is_the_only_claim_index(url):
    migrate(connect(url), Queue())
    psql(url, "DROP INDEX sqlqueue_jobs_fair; ALTER INDEX sqlqueue_jobs_ready RENAME TO sqlqueue_jobs_ready_new")
    fail(url, script := done("migrate", "--sql", "--url", url), SNAPSHOT)
    assert ask(url, "SELECT to_regclass('sqlqueue_jobs_ready_new') IS NOT NULL")
    assert psql(url, script) == []
    assert_migrated(url)


@pytest.mark.parametrize("version", [2, None])
def test_indexes_that_a_naming_convention_has_renamed_are_no_defects(fresh_database, version):
    metadata, engine = sa.MetaData(naming_convention={"ix": "ix_%(constraint_name)s"}), connect(fresh_database.url)
    queue = Queue(metadata=metadata)
    with engine.begin() as connection:
        if version is None:
            metadata.create_all(connection)
        else:
            migrations.upgrade(Operations(MigrationContext.configure(connection, opts={"target_metadata": metadata})), version)
    migrate(engine, queue)
    assert version_of(fresh_database.url) == 5
    assert ask(fresh_database.url, "SELECT to_regclass('sqlqueue_jobs_lanes') IS NULL")


def test_a_column_that_needs_values_is_not_added(url):
    psql(url, "ALTER TABLE sqlqueue_jobs DROP COLUMN payload")
    with pytest.raises(InstallError, match=r"sqlqueue_jobs\.payload is missing.*backup"):
        migrate(connect(url), Queue())


def test_install_still_needs_no_database(tmp_path):
    project = Project(tmp_path / "shop")
    write_revision(Queue(), project.directory)
    (tmp_path / "broken.db").write_text("not a database")
    for name in ("broken.db", "absent.db"):
        assert "has this revision already" in done("install", "--dir", str(project.directory), "--url", f"sqlite:///{tmp_path / name}")
    assert not (tmp_path / "absent.db").exists()


def test_the_tables_of_a_later_release_are_left_alone(url):
    psql(url, "UPDATE sqlqueue_controls SET value = '6'; DROP INDEX sqlqueue_jobs_ordered")
    assert done("migrate", "--url", url).startswith("nothing to do")


def test_an_index_that_is_being_built_is_no_fault(url):
    migrate(connect(url), Queue())
    build = "CREATE INDEX CONCURRENTLY sqlqueue_history_ended_at ON sqlqueue_history (ended_at)"
    psql(url, "DROP INDEX sqlqueue_history_ended_at")
    # A role without privileges, which cannot see what the sessions of others are building.
    other = sa.make_url(url).update_query_dict({"options": "-c role=pg_read_all_data"}).render_as_string(hide_password=False)
    with ThreadPoolExecutor() as pool, backup(url, SNAPSHOT):
        built = pool.submit(psql, url, build)
        waiting = "SELECT count(*) FROM pg_stat_progress_create_index WHERE phase LIKE 'waiting for old%' AND datname = current_database()"
        eventually(lambda: ask(url, waiting))
        assert "history" not in doctor(url)
        assert "history_ended_at" not in doctor(other)
        assert done("migrate", "--url", url).startswith("nothing to do")
    assert built.result() == []
