"""
Where new tables are granted to the roles of an HTTP API, as on Supabase, creating or migrating them takes that back.
"""

from __future__ import annotations

import asyncio
import logging
import re

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy.ext.asyncio import create_async_engine

from sqlqueue import Queue, migrations
from sqlqueue.install import migrate, render_sql, repair, write_revision
from tests.support.cli import done, refused, run
from tests.support.installing import Project, connect, run_script
from tests.support.table_versions import create_version_1

pytestmark = [pytest.mark.databases("postgresql"), pytest.mark.own_server]

ROLES = "anon, authenticated, service_role"
GRANT_ALL = f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {ROLES}; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO {ROLES}"


def execute(url, statements):
    with connect(url).begin() as connection:
        connection.connection.cursor().execute(statements)


@pytest.fixture
def url(fresh_database):
    url = fresh_database.url
    execute(url, "CREATE ROLE anon; CREATE ROLE authenticated; CREATE USER service_role PASSWORD 'plain'")
    execute(url, "; ".join(f"ALTER DEFAULT PRIVILEGES GRANT ALL ON {kind} TO {ROLES}" for kind in ("TABLES", "SEQUENCES", "SCHEMAS")))
    yield url
    execute(url, f"DROP OWNED BY {ROLES}; DROP ROLE {ROLES}")


@pytest.fixture
def installed(url):
    migrate(connect(url), Queue())
    return url


def open_to(url, role):
    """The tables and sequences on which the role can do anything."""
    query = """
        SELECT relname FROM pg_class WHERE oid >= 16384 AND relname <> 'alembic_version' AND CASE relkind
            WHEN 'S' THEN has_sequence_privilege(:role, oid, 'USAGE, SELECT, UPDATE')
            WHEN 'r' THEN has_any_column_privilege(:role, oid, 'SELECT, INSERT, UPDATE, REFERENCES')
                OR has_table_privilege(:role, oid, 'DELETE, TRUNCATE, TRIGGER') END"""
    with connect(url).connect() as connection:
        return set(connection.scalars(sa.text(query), {"role": role}))


def by_migrate(url, queue, directory):
    migrate(connect(url), queue)


def by_create_all(url, queue, directory):
    queue.metadata.create_all(connect(url))


def table_by_table(url, queue, directory):
    for table in queue.metadata.sorted_tables:
        table.create(connect(url))


def by_a_mock_engine(url, queue, directory):
    def dump(statement, *_):
        if not isinstance(statement, sa.Insert):
            execute(url, str(statement.compile(dialect=mock.dialect)))

    mock = sa.create_mock_engine(url, dump)
    queue.metadata.create_all(mock, checkfirst=False)


def by_a_script(url, queue, directory):
    run_script(url, render_sql(queue, "postgresql"))


def by_a_revision(url, queue, directory):
    write_revision(queue, (project := Project(directory)).directory)
    command.upgrade(project.config(url), "head")


def by_an_offline_revision(url, queue, directory):
    write_revision(queue, (project := Project(directory)).directory)
    command.upgrade(config := project.config(url), "head", sql=True)
    run_script(url, config.output_buffer.getvalue())


@pytest.mark.parametrize("names", [{}, {"prefix": "My queue-", "schema": "Some where"}], ids=["plain", "quoted"])
@pytest.mark.parametrize(
    "create", [by_migrate, by_create_all, table_by_table, by_a_mock_engine, by_a_script, by_a_revision, by_an_offline_revision]
)
def test_new_tables_are_closed_to_the_api_and_open_to_other_roles(url, create, names, tmp_path):
    execute(url, 'CREATE SCHEMA "Some where"')
    create(url, queue := Queue(**names), tmp_path)
    assert open_to(url, "anon") == open_to(url, "authenticated") == set()
    assert open_to(url, "service_role") > {table.name for table in queue.metadata.tables.values()}


@pytest.mark.parametrize("driver", ["psycopg2", "pg8000", "asyncpg"])
def test_other_drivers_revoke_too(url, driver):
    async def create():
        async with create_async_engine(other, poolclass=sa.NullPool).begin() as connection:
            await connection.run_sync(Queue().metadata.create_all)

    pytest.importorskip(driver)
    other = url.replace("+psycopg", f"+{driver}")
    if driver == "asyncpg":
        asyncio.run(create())
    else:
        Queue().metadata.create_all(connect(other))
    assert "sqlqueue_jobs" in open_to(url, "service_role")
    assert open_to(url, "anon") == set()


def test_a_translated_schema_may_have_any_name(url):
    schema = "it's $$ :a \\b;"
    execute(url, f'CREATE SCHEMA "{schema}"')
    Queue().metadata.create_all(connect(url).execution_options(schema_translate_map={None: schema}))
    assert open_to(url, "anon") == set()


def test_the_applications_own_tables_keep_their_grants(url, caplog):
    metadata = sa.MetaData()
    sa.Table("orders", metadata, sa.Column("id", sa.Integer, primary_key=True))
    Queue(metadata=metadata).metadata.create_all(connect(url))
    assert open_to(url, "anon") == {"orders", "orders_id_seq"}
    revoked, remedy = caplog.messages
    assert re.fullmatch("revoked .* sqlqueue_jobs, .* from anon, authenticated", revoked)
    assert "SECURITY DEFINER" in remedy


def test_a_table_with_the_name_of_a_later_version_keeps_its_grants(url):
    execute(url, "CREATE TABLE sqlqueue_steps ()")
    assert open_to(create_version_1(url), "anon") == {"sqlqueue_steps"}


def test_a_revision_reports_although_its_environment_has_disabled_our_logger(url, tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("sqlqueue"), "disabled", True)
    monkeypatch.setattr(logging.getLogger("alembic"), "disabled", False)
    by_a_revision(url, Queue(), tmp_path)
    assert "SECURITY DEFINER" in caplog.text


@pytest.mark.parametrize("as_script", [False, True])
@pytest.mark.parametrize("before", ["version 1", "granted", "granted on", "a column", "a sequence", "a lost table"])
def test_doctor_fails_until_migrate_has_revoked_the_grants(url, before, as_script):
    if before == "version 1":
        execute(create_version_1(url), GRANT_ALL)
    else:
        migrate(connect(url), Queue())
        statements = {
            "granted": GRANT_ALL,
            "granted on": "GRANT ALL ON sqlqueue_jobs TO anon WITH GRANT OPTION; SET ROLE anon; "
            "GRANT ALL ON sqlqueue_jobs TO authenticated",
            "a column": "GRANT SELECT (payload) ON sqlqueue_jobs TO anon",
            "a sequence": "GRANT UPDATE ON sqlqueue_jobs_id_seq TO anon",
            "a lost table": "DROP TABLE sqlqueue_signals",
        }
        execute(url, statements[before])
    assert run("doctor", "--url", url).exit_code == 1
    if as_script:
        run_script(url, done("migrate", "--sql", "--url", url))
    else:
        assert re.match("(?s)revoked .* from anon.*SECURITY DEFINER", output := done("migrate", "--url", url))
        assert "nothing to do" not in output
    assert open_to(url, "anon") == open_to(url, "authenticated") == set()
    assert done("doctor", "--url", url).endswith("no problems found\n")
    assert done("migrate", "--url", url).startswith("nothing to do")
    assert done("migrate", "--sql", "--url", url).strip() == ""


def test_a_table_that_a_revision_repairs_is_closed(installed):
    execute(installed, "DROP TABLE sqlqueue_steps")
    with connect(installed).begin() as connection:
        repair(Operations(MigrationContext.configure(connection)))
    assert open_to(installed, "anon") == set()


def test_an_upgrade_that_fails_after_a_commit_leaves_no_table_open(url):
    def fail(connection, cursor, statement, *rest):
        if "CREATE INDEX CONCURRENTLY" in statement:
            raise RuntimeError

    columns = "queue, name, payload, priority, attempts, max_attempts, due_at, available_at, created_at"
    job = f"INSERT INTO sqlqueue_jobs ({columns}) VALUES ('default', 'noop', '{{}}', 0, 0, 1, now(), now(), now())"
    execute(create_version_1(url), job)  # the indexes of an empty table are built without a commit
    sa.event.listen(engine := connect(url), "before_cursor_execute", fail)
    with pytest.raises(RuntimeError):
        migrate(engine, Queue())
    assert "sqlqueue_finished_jobs" in open_to(url, "service_role") - open_to(url, "anon")


def test_row_level_security_and_insert_alone_are_left_as_they_are(installed):
    execute(installed, f"{GRANT_ALL}; ALTER TABLE sqlqueue_batches ENABLE ROW LEVEL SECURITY")
    execute(installed, "REVOKE ALL ON sqlqueue_jobs FROM anon; GRANT INSERT ON sqlqueue_jobs TO anon")
    done("migrate", "--url", installed)
    secured = {"sqlqueue_batches", "sqlqueue_batches_id_seq"}
    assert open_to(installed, "authenticated") == secured
    assert open_to(installed, "anon") == secured | {"sqlqueue_jobs", "sqlqueue_jobs_id_seq"}
    assert done("doctor", "--url", installed) == "no problems found\n"


def test_a_user_who_cannot_revoke_the_grants_fails(installed):
    other = sa.make_url(installed).set(username="service_role", password="plain").render_as_string(hide_password=False)
    assert done("migrate", "--url", other).startswith("nothing to do")
    execute(installed, "GRANT SELECT ON sqlqueue_jobs TO anon")
    assert re.search("as the tables' owner.*on sqlqueue_jobs to anon", refused(1, "migrate", "--url", other))
    with pytest.raises(sa.exc.DBAPIError, match="cannot revoke"):
        run_script(other, done("migrate", "--sql", "--url", other))


def test_a_grant_by_another_role_is_not_reported_as_revoked(installed):
    execute(installed, "GRANT ALL ON sqlqueue_jobs TO service_role WITH GRANT OPTION")
    execute(installed, "SET ROLE service_role; GRANT SELECT ON sqlqueue_jobs TO anon")
    assert "the role that has granted them" in refused(1, "migrate", "--url", installed)


@pytest.mark.parametrize("privilege", ["SELECT", "INSERT"])
def test_a_grant_to_public_is_left_to_the_statement_that_doctor_prints(installed, privilege):
    execute(installed, f"GRANT {privilege} ON sqlqueue_jobs TO PUBLIC")
    assert done("migrate", "--url", installed) == f"nothing to do: the tables have version {migrations.VERSION}\n"
    execute(installed, re.search("REVOKE.*", run("doctor", "--url", installed).stdout)[0])
    assert open_to(installed, "anon") == set()
