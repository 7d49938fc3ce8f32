"""
The step from version 4 to 5, and this release on version 4.
"""

import io
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations
from starlette.testclient import TestClient

from sqlqueue import JobContext, Queue, Worker, migrations
from sqlqueue.install import InstallError, migrate
from sqlqueue.testing import Clock
from sqlqueue.web import dashboard
from tests.support.cli import done, run
from tests.support.installing import connect, describe, difference, run_script, tables_of
from tests.support.internals import migration_locking
from tests.support.large_tables import fill
from tests.support.table_versions import ask, assert_migrated, create_version, create_version_2, inferred_version, version_of
from tests.support.workers import eventually

pytestmark = pytest.mark.integration

NOTE = "note: the tables have version 4, and a job's output needs 5\n    run «sqlqueue migrate»"
TASK = '{"$sqlqueue":{"task":'
ID = "4c8aea37-bd43-458c-ac0d-000000000007"


@pytest.fixture
def url(fresh_database):
    """With a job, as the indexes of an empty table are built at once, and with what version 3 leaves."""
    return create_version(create_version_2(fresh_database.url), 4)


@pytest.mark.parametrize("state", ["recorded", "not recorded", "after create_all"])
def test_this_release_runs_on_version_4(url, state, caplog):
    if state == "not recorded":
        run_script(url, "DELETE FROM sqlqueue_controls")
    elif state == "after create_all":
        Queue().metadata.create_all(connect(url))
    with Queue(url) as queue:

        @queue.job(name="divide", keep=86400, max_attempts=1)
        def divide(context: JobContext, by: int):
            return context.step("divide", lambda: 1 / by)

        queue.job(name="later")(lambda: None)
        good, bad = (divide.enqueue_now(by).id for by in (2, 0))
        assert Worker(queue, stop_when_empty=True).run() == 0
        assert queue.result(good) == 0.5
        Clock(queue).advance(hours=2)
        assert queue.drain().counts == {"done": 1}
        for command in ("status", f"jobs show {bad}", f"jobs list {ID}", f"failed forget {bad}"):
            done(*command.split(), "--url", url)
        client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
        assert {client.get(path).status_code for path in ("/", "/jobs", f"/jobs/{good}", "/workers")} == {200}
    assert "sqlqueue migrate" not in caplog.text
    said = done("doctor", "--url", url)
    assert (said.startswith(NOTE), said.count("sqlqueue migrate")) == (True, 1)
    assert done("migrate", "--url", url) == "upgraded the tables: version 5\n"
    assert "sqlqueue migrate" not in done("doctor", "--url", url)
    assert_migrated(url)


@pytest.mark.parametrize("way", ["call", "script"])
def test_a_downgrade_restores_version_4_and_keeps_the_jobs(url, way):
    before, script = [line for line in describe(url) if "jobs_lanes" not in line], io.StringIO()
    migrate(connect(url), Queue())
    if way == "call":
        with connect(url).begin() as connection:
            migrations.downgrade(Operations(MigrationContext.configure(connection)), 5, after=4)
    else:
        options = {"as_sql": True, "literal_binds": True, "output_buffer": script}
        migrations.downgrade(Operations(MigrationContext.configure(url=url, opts=options)), 5, after=4)
        run_script(url, script.getvalue())
    assert (version_of(url), describe(url), ask(url, "SELECT count(*) FROM sqlqueue_jobs")) == (4, before, 1)


def test_an_interrupted_migration_goes_on_and_is_never_recorded_early(url):
    engine, seen = connect(url), set()

    @sa.event.listens_for(engine, "before_cursor_execute")
    def interrupt(connection, cursor, statement, *_):
        if statement.split()[0] in ("CREATE", "DROP") and statement not in seen:
            seen.add(statement)
            raise InterruptedError

    for _ in range(20):
        try:
            assert migrate(engine, Queue()) == 4
            break
        except InterruptedError:
            assert version_of(url) == 4
    assert_migrated(url)


@pytest.mark.databases("postgresql")
def test_pushes_and_claims_go_on_while_the_indexes_wait(url):
    with Queue(url) as queue, ThreadPoolExecutor() as pool:
        with queue.begin() as held:
            queue.push_named(held, "a", {})
            migration = pool.submit(migrate, connect(url), queue)
            eventually(lambda: ask(url, "SELECT count(*) FROM pg_stat_progress_create_index WHERE phase LIKE 'waiting%'"))
            with queue.begin() as session:
                queue.push_named(session, "b", {})
            assert [delivery.name for delivery in queue.claim()] == ["b"]
        assert migration.result() == 4
    assert_migrated(url)


@pytest.mark.databases("mysql", "mariadb")
def test_the_migration_does_not_wait_for_a_transaction_that_has_pushed(url, monkeypatch):
    monkeypatch.setattr(migration_locking, "PATIENCE", 0)
    with Queue(url) as queue, queue.begin() as held:
        queue.push_named(held, "a", {})
        assert migrate(connect(url), queue) == 4


@pytest.mark.any_database
def test_a_table_of_the_application_with_the_same_name_is_left_alone(url):
    run_script(url, "CREATE TABLE sqlqueue_output (content text)")
    assert inferred_version(url) == 4
    assert done("doctor", "--url", url).startswith(NOTE)
    with pytest.raises(InstallError, match=r"sqlqueue_output exists.*another prefix"):
        migrate(connect(url), Queue())
    assert version_of(url) == 4


@pytest.mark.databases("postgresql", "sqlite")
def test_no_payload_fails_the_migration_or_an_insert(url):
    noise = "".join(map(chr, random.Random(0).choices(range(0x1F300, 0x1F600), k=5000)))
    payloads = ["", "{", "not JSON", TASK, f"{TASK}{noise}", f'{TASK}{{"library":"celery","id":"{noise}"}}}}}}']
    payloads.append(f'{TASK}{{"library":"celery","id":"{ID}",')
    with Queue(url) as queue:
        for _ in ("before", "after"):
            for payload in payloads:
                for kind in ("jobs", "failed", "finished"):
                    fill(connect(url), queue, kind, 1, payload=payload)
            migrate(connect(url), queue)
        assert queue.search(ID) == []


@pytest.mark.databases("postgresql", "sqlite")
@pytest.mark.parametrize("way", ["migrate", "script"])
def test_a_lost_index_of_tasks_is_repaired(url, way):
    migrate(connect(url), Queue())
    run_script(url, "DROP INDEX sqlqueue_failed_jobs_task")
    assert "the index sqlqueue_failed_jobs_task is missing" in run("doctor", "--url", url).output
    if way == "migrate":
        assert done("migrate", "--url", url).startswith("repaired: the index sqlqueue_failed_jobs_task")
    else:
        run_script(url, done("migrate", "--sql", "--url", url))
    assert_migrated(url)


@pytest.mark.databases("postgresql", "sqlite")
def test_tables_that_autogenerate_manages_may_have_or_lack_the_indexes_of_tasks(url):
    migrate(connect(url), Queue())
    run_script(url, "DELETE FROM sqlqueue_controls;\nDROP INDEX sqlqueue_jobs_task")
    assert difference(url, tables_of()) == []
    assert "sqlqueue_jobs_task" not in done("doctor", "--url", url)
    migrate(connect(url), Queue())
    assert_migrated(url)
