"""
PostgreSQL refuses to update or delete in a published table that has no replica identity, even if no row matches.
"""

import pytest

from sqlqueue import Queue
from tests.support.cli import done, run
from tests.support.installing import run_script
from tests.support.table_versions import ask

pytestmark = pytest.mark.databases("postgresql")

# What the migration asks of a coordinator without data nodes. The triggers that it then adds are the real ones.
CITUS_STAND_IN = """
    CREATE VIEW pg_dist_node AS SELECT 0 AS groupid;
    ALTER VIEW pg_dist_node SET SCHEMA pg_catalog;
    CREATE VIEW pg_dist_local_group AS SELECT 0 AS groupid;
    CREATE TABLE pg_dist_partition (logicalrelid regclass, partmethod text, repmodel text);
    CREATE FUNCTION citus_add_local_table_to_metadata(regclass) RETURNS void LANGUAGE sql
        AS $$ INSERT INTO pg_dist_partition VALUES ($1, 'n', 's') $$;
"""
WITHOUT_IDENTITY = """
    SELECT array_agg(CAST(relname AS text)) FROM pg_class WHERE relkind = 'r' AND starts_with(relname, 'sqlqueue_') AND relreplident <> 'f'
        AND NOT (relreplident = 'd' AND EXISTS (SELECT FROM pg_index WHERE indrelid = pg_class.oid AND indisprimary))"""


@pytest.fixture
def url(fresh_database):
    url = fresh_database.url
    if not ask(url, "SELECT rolsuper FROM pg_roles WHERE rolname = current_user"):
        pytest.skip("only a superuser can publish all tables")
    if not ask(url, "SELECT to_regclass('pg_dist_node')"):
        run_script(url, CITUS_STAND_IN + f"ALTER DATABASE {ask(url, 'SELECT current_database()')} SET citus.enable_ddl_propagation = on")
    run_script(url, "CREATE PUBLICATION everything FOR ALL TABLES")
    done("migrate", "--url", url)
    return url


def push(url):
    with Queue(url) as queue, queue.begin() as session:
        queue.push_named(session, "job", {})


def test_all_tables_have_a_replica_identity_also_on_citus(url):
    push(url)
    assert ask(url, "SELECT to_regclass('sqlqueue_two_phase_commit')")
    assert ask(url, WITHOUT_IDENTITY) is None


def test_doctor_names_a_missing_replica_identity_and_migrate_adds_it(url):
    run_script(url, "ALTER TABLE sqlqueue_two_phase_commit REPLICA IDENTITY DEFAULT")  # as release 0.4 made it
    said = run("doctor", "--url", url).output
    assert "sqlqueue_two_phase_commit has no replica identity" in said
    assert "«sqlqueue migrate»" in said

    assert "nothing to do" not in done("migrate", "--url", url)
    assert done("doctor", "--url", url) == "no problems found\n"
    assert "nothing to do" in done("migrate", "--url", url)
    push(url)
