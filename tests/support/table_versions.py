"""
Creates, fills and checks each version of the tables.
"""

from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

from sqlqueue import Queue, UnusableDatabase, Worker, migrations
from tests.support.cli import refused, run
from tests.support.installing import connect, describe, tables_of
from tests.support.internals import table_version

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
NEW_TABLES = {"sqlqueue_steps", "sqlqueue_signals"}


def create_version_1(url):
    with connect(url).begin() as connection:
        migrations.upgrade(Operations(MigrationContext.configure(connection)), 1)
    return url


def upgrade(connection, version):
    migrations.upgrade(Operations(MigrationContext.configure(connection)), version)


def create_version_2(url):
    with connect(url).begin() as connection:
        upgrade(connection, 2)
        Queue().push_named(connection, "later", {}, delay=3600)  # the indexes of an empty table are built at once
    return url


def version_of(url):
    with connect(url).connect() as connection:
        return migrations.recorded_version(connection, "sqlqueue_", None)


def inferred_version(url):
    """What the catalog shows, whatever is recorded."""
    with connect(url).connect() as connection, patch.object(migrations, "find_version", return_value=None):
        return table_version(connection, tables_of())


def assert_refused(url, version):
    """A worker, a command and `doctor` all name the migration."""
    problem = f"the tables have version {version}, and this release needs 4"
    with Queue(url) as queue, pytest.raises(UnusableDatabase, match=f"{problem}: run «sqlqueue migrate»"):
        Worker(queue, stop_when_empty=True).run()
    assert refused(1, "status", "--url", url).startswith(f"{problem}: run «sqlqueue migrate»")
    doctor = run("doctor", "--url", url)
    assert doctor.exit_code == 1
    assert doctor.output.startswith(f"{problem}\n    run «sqlqueue migrate»")


def ask(url, query):
    with connect(url).connect() as connection:
        return connection.scalar(sa.text(query))


def assert_migrated(url):
    """Drops the jobs."""
    assert version_of(url) == migrations.VERSION
    assert inferred_version(url) == migrations.VERSION
    assert not url.startswith("postgresql") or ask(url, "SELECT bool_and(indisvalid) FROM pg_index")
    indexes = [line for line in describe(url) if " INDEX " in line]
    Queue().metadata.drop_all(connect(url))
    Queue().metadata.create_all(connect(url))
    assert indexes == [line for line in describe(url) if " INDEX " in line]


def create_version(url, version):
    with connect(url).begin() as connection:
        upgrade(connection, version)
    return url


def store_step_and_signal(url, *, job_id=1, awaited_by=None, batch_id=None):
    """Returns the id of the step."""
    tables = tables_of()
    step = {"job_id": job_id, "kind": "step", "name": "Größe", "state": "done", "result": '"100 €"', "batch_id": batch_id}
    signal = {"key": f"paid:{job_id}", "name": "bezahlt 🙂", "state": "sent", "value": "7", "job_id": awaited_by}
    with connect(url).begin() as connection:
        connection.execute(sa.insert(tables.signals).values(**signal, sent_at=NOON, expires_at=NOON + timedelta(days=36500)))
        return connection.execute(sa.insert(tables.steps).values(**step, started_at=NOON, ended_at=NOON)).inserted_primary_key.id
