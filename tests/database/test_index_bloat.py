"""
`doctor` prints the command that rebuilds the indexes that a backlog has left large.
"""

import re

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.accounts import USER, Administrator
from tests.support.cli import run

# Long keys make large indexes from few rows.
BACKLOG = """
    INSERT INTO sqlqueue_jobs (queue, ordered_by, fair_key, name, payload, priority, attempts, max_attempts,
        due_at, available_at, created_at)
    SELECT repeat('q', 80), repeat('o', 190), repeat('f', 270), 'noop', '{}', 0, 0, 1, now(), now(), now() FROM generate_series(1, 30000)"""


@pytest.mark.databases("postgresql")
def test_large_indexes_are_named_only_when_their_rows_are_gone(fresh_database, request):
    engine = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    Queue().metadata.create_all(engine)
    owner = Administrator(engine, Queue())
    owner.create_user()
    request.addfinalizer(owner.drop_user)
    url = engine.url.set(username=USER, password="plain").render_as_string(hide_password=False)

    def commands():
        output = run("doctor", "--url", url).output
        assert "found\n" in output
        return re.findall("REINDEX.*", output)

    owner.run("ALTER TABLE sqlqueue_jobs SET (autovacuum_enabled = off)")
    owner.run("ANALYZE sqlqueue_jobs")
    owner.run(BACKLOG)
    assert commands() == [], "the statistics say that it is empty"
    owner.run("ALTER TABLE sqlqueue_jobs ENABLE ROW LEVEL SECURITY")
    assert commands() == [], "the user sees no rows"
    owner.run("ALTER TABLE sqlqueue_jobs DISABLE ROW LEVEL SECURITY")
    owner.run("DELETE FROM sqlqueue_jobs WHERE id > 10")
    [command] = commands()
    assert command == "REINDEX TABLE CONCURRENTLY sqlqueue_jobs"
    owner.run(command)
    assert commands() == []
