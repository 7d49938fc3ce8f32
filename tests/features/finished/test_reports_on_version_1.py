"""
Reports and pages work before the tables are migrated, and those that cannot say so.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations
from starlette.testclient import TestClient

from sqlqueue import Fixed, Queue, UnusableDatabase, migrations
from sqlqueue.web import dashboard
from tests.support.cli import done, refused
from tests.support.servers import Database
from tests.support.workers import push, work_off


@pytest.mark.integration
@pytest.mark.databases("sqlite", "postgresql")
def test_only_finished_jobs_and_statistics_need_version_2(fresh_database: Database) -> None:
    engine = sa.create_engine(fresh_database.url, poolclass=sa.NullPool)
    with engine.begin() as connection:
        migrations.upgrade(Operations(MigrationContext.configure(connection)), version=1)
    with Queue(engine, keep=3600) as queue:
        queue.job(name="bad", backoff=Fixed(3600))(lambda: 1 / 0)
        (failed,) = push(queue, "bad", max_attempts=1)
        work_off(queue)
        (retrying,) = push(queue, "bad")
        queue.drain()
        client = TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True))
        for path in ("/", "/jobs?q=bad", "/failed", f"/jobs/{failed}", f"/jobs/{retrying}"):
            assert "ZeroDivisionError" in client.get(f"{path}{'&' if '?' in path else '?'}patient=yes").text, path
        assert "<b>1</b> failed</span>" in client.get("/?patient=yes").text
        assert "backs off" in done("jobs", "show", str(retrying), "--url", fresh_database.url)
        assert "needs version 2" in refused(1, "jobs", "stats", "--url", fresh_database.url)
        assert "needs version 2" in client.get("/jobs?state=finished").text
        for call in (queue.finished.list, lambda: queue.result(failed), lambda: list(queue.batches.results(1))):
            with pytest.raises(UnusableDatabase, match="needs version 2"):
                call()
