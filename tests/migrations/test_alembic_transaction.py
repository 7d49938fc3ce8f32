"""
The concurrent index builds of version 3 commit Alembic's transaction. What env.py has locked or set must not get lost by that.
"""

import subprocess
import uuid
from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from sqlqueue.install import migrate, write_revision
from tests.support.installing import Project, connect, run_script
from tests.support.startup.preloaded import start_python
from tests.support.table_versions import ask, assert_migrated, create_version_2, upgrade, version_of
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.databases("postgresql")

ENV = """
import sys
import sqlalchemy as sa
from alembic import context

engine = sa.create_engine({url!r}, poolclass=sa.NullPool)
with engine.connect() as other, engine.begin() as connection:
    {holder}.exec_driver_sql({lock!r})
    sys.stdin.read()
    context.configure(connection=connection, version_table="revisions")
    context.run_migrations()
"""
COUNT_LOCKS = """
    SELECT count(*) FROM pg_locks JOIN pg_database ON database = pg_database.oid
    WHERE datname = current_database() AND mode = 'ExclusiveLock' AND (locktype = 'advisory' OR relation = to_regclass('revisions'))"""


@pytest.fixture
def url(fresh_database):
    return create_version_2(fresh_database.url)


@pytest.fixture
def role(url):
    name = f"role_{uuid.uuid4().hex}"
    if not ask(url, "SELECT rolsuper FROM pg_roles WHERE rolname = current_user"):
        pytest.skip("only a superuser can change the session's user")
    run_script(url, f"CREATE ROLE {name} LOGIN PASSWORD '{name}' NOINHERIT IN ROLE {ask(url, 'SELECT current_user')}")
    yield name
    run_script(url, f"DROP ROLE {name}")


def statements_of(engine):
    statements = []
    sa.event.listen(engine, "before_cursor_execute", lambda connection, cursor, statement, *_: statements.append(statement))
    return statements


def is_concurrent(statements):
    return any("CREATE INDEX CONCURRENTLY" in statement for statement in statements)


@pytest.mark.parametrize(
    ("holder", "lock"),
    [
        ("connection", "SELECT pg_advisory_lock(1)"),
        ("connection", "SELECT pg_advisory_xact_lock(1)"),
        ("connection", "LOCK TABLE revisions IN EXCLUSIVE MODE"),
        ("other", "SELECT pg_advisory_lock(1)"),
    ],
)
def test_replicas_take_turns_under_the_lock_of_env_py(url, tmp_path, holder, lock):
    project = Project(tmp_path / "shop")
    write_revision(Queue(), project.directory)
    project.add_orders()  # which fails if it runs twice
    (project.scripts / "env.py").write_text(ENV.format(url=url, holder=holder, lock=lock))
    run_script(url, "CREATE TABLE revisions (version_num varchar(32) PRIMARY KEY)")
    with ExitStack() as stack:
        replicas = [start_python("-m", "alembic", "upgrade", "head", cwd=project.directory, stdin=subprocess.PIPE) for _ in range(2)]
        for replica in replicas:
            stack.enter_context(replica)
            stack.callback(replica.kill)
        eventually(lambda: ask(url, COUNT_LOCKS) == 2)  # one holds it, and one waits
        for replica in replicas:
            replica.stdin.close()
        assert [replica.wait(PATIENCE) for replica in replicas] == [0, 0]
    assert_migrated(url)


@pytest.mark.parametrize(
    ("elsewhere", "is_stranger", "concurrently"),
    [("pg_advisory_lock(1)", False, False), ("pg_advisory_lock_shared(1)", False, True), ("pg_advisory_lock(1)", True, True)],
    ids=["nobody waits yet", "a worker's shared lock", "another role's lock"],
)
def test_a_lock_on_another_connection_counts_if_env_py_may_have_taken_it(url, role, caplog, elsewhere, is_stranger, concurrently):
    statements = statements_of(engine := connect(url))
    holder = engine.url.set(username=role, password=role) if is_stranger else url
    with connect(holder).connect() as other, engine.begin() as connection:
        other.exec_driver_sql(f"SELECT {elsewhere}")
        other.commit()
        upgrade(connection, 4)
    assert is_concurrent(statements) == concurrently
    assert ("«sqlqueue migrate»" in caplog.text) != concurrently


def test_reading_and_writing_the_revision_is_no_lock(url):
    run_script(url, "CREATE TABLE alembic_version (version_num text)")
    statements = statements_of(engine := connect(url))
    with engine.execution_options(isolation_level="SERIALIZABLE").begin() as connection:
        connection.exec_driver_sql("SELECT * FROM alembic_version; UPDATE alembic_version SET version_num = 'next'")
        upgrade(connection, 4)
    assert is_concurrent(statements)


def test_migrate_builds_concurrently_beside_an_advisory_lock(url):
    statements = statements_of(engine := connect(url))
    with connect(url).execution_options(isolation_level="AUTOCOMMIT").connect() as other:
        other.exec_driver_sql("SELECT pg_advisory_lock(1)")
        migrate(engine, Queue())
    assert is_concurrent(statements)


def test_a_resumed_build_in_the_transaction_does_not_queue_behind_a_push(url):
    with connect(url).connect() as connection:
        upgrade(connection, 4)
        connection.rollback()  # keeps the columns, so that no ALTER TABLE takes the lock
    run_script(url, "DROP INDEX sqlqueue_jobs_fair")
    engine = sa.create_engine(url, poolclass=sa.NullPool, connect_args={"options": f"-c statement_timeout={PATIENCE:g}s"})
    with connect(url).connect() as pushing, engine.begin() as connection:
        Queue().push_named(pushing, "job", {})
        sa.event.listen(engine, "handle_error", lambda _: pushing.commit())  # the migration has given way
        connection.exec_driver_sql("SELECT pg_advisory_xact_lock(1)")
        upgrade(connection, 5)
    assert_migrated(url)


def test_local_settings_hold_for_later_revisions_and_end_with_the_transaction(url):
    run_script(url, "CREATE SCHEMA tenant")
    tenant = create_version_2(f"{url}?options=-csearch_path%3Dtenant")
    settings = "SELECT current_setting('search_path'), current_setting('lock_timeout'), current_setting('statement_timeout')"
    statements = statements_of(engine := connect(url))
    with engine.connect() as connection:
        outside = connection.exec_driver_sql(settings).one()
        connection.exec_driver_sql("SET LOCAL search_path = tenant; SET LOCAL lock_timeout = '7s'; SET LOCAL statement_timeout = '1min'")
        upgrade(connection, 4)
        assert connection.exec_driver_sql(settings).one() == ("tenant", "7s", "1min")
        connection.commit()
        assert connection.exec_driver_sql(settings).one() == outside
    assert is_concurrent(statements)
    assert (version_of(url), version_of(tenant)) == (2, 4)
    assert ask(url, "SELECT array_agg(CAST(schemaname AS text)) FROM pg_indexes WHERE indexname = 'sqlqueue_jobs_fair'") == ["tenant"]


@pytest.mark.parametrize("scope", ["LOCAL", "SESSION"])
def test_the_indexes_are_built_in_the_role_that_env_py_has_set(url, role, scope):
    owner, statements = ask(url, "SELECT current_user"), statements_of(engine := connect(url))
    with engine.begin() as connection:
        connection.exec_driver_sql(f"SET SESSION AUTHORIZATION {role}; SET {scope} ROLE {owner}")
        upgrade(connection, 5)
        assert connection.exec_driver_sql("SELECT current_user").scalar() == owner
    assert is_concurrent(statements) == (scope == "SESSION")
    assert_migrated(url)
