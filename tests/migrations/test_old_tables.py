"""
Tables below the current version are refused with the remedy, wherever they are met, and nothing in them changes.
"""

import sys
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
from starlette.testclient import TestClient

from sqlqueue import Queue, Worker
from sqlqueue.cli import main
from sqlqueue.web import dashboard
from tests.support.cli import done, run
from tests.support.installing import connect, run_script
from tests.support.table_versions import ask, create_version
from tests.support.workers import eventually, working

PROBLEM = "the tables have version 3, and this release needs 4: run «sqlqueue migrate»"
COMMANDS = [
    "batches list",
    "clear default --force",
    "failed list",
    "failed retry --all",
    "health",
    "jobs cancel 1",
    "jobs list",
    "pause default",
    "post key 1",
    "push job",
    "reencrypt",
    "restart",
    "resume default",
    "schedules list",
    "signal key",
    "signals",
    "status",
    "web --port 0",
    "work",
    "workers",
]


@pytest.fixture
def url(tmp_path):
    return create_version(f"sqlite:///{tmp_path}/old.db", 3)


@pytest.fixture
def old(url, monkeypatch):
    with Queue(url) as queue:
        queue.job(name="job")(lambda: None).enqueue_now()
        monkeypatch.setitem(sys.modules, "shop", SimpleNamespace(queue=queue))
        yield queue


@pytest.fixture
def sharded(url, tmp_path, monkeypatch):
    with Queue(shards={"old": url, "new": create_version(f"sqlite:///{tmp_path}/new.db", 4)}) as queue:
        monkeypatch.setitem(sys.modules, "shop", SimpleNamespace(queue=queue))
        yield queue


def dump(url):
    with connect(url).connect() as connection:
        return list(connection.connection.driver_connection.iterdump())


def client_of(queue):
    return TestClient(dashboard(queue, authorize=lambda request: "ann"))


def test_no_command_is_forgotten():
    tested_elsewhere = {"copy", "doctor", "hand-back", "take-over"}
    assert set(main.commands) - {line.split()[0] for line in COMMANDS} == tested_elsewhere | {"demo", "install", "migrate"}


@pytest.mark.parametrize("line", COMMANDS)
def test_a_command_refuses_them(old, url, line):
    """H5."""
    before = dump(url)
    result = run(*line.split(), "--app", "shop:queue")
    assert (result.exit_code, PROBLEM in result.stderr) == (1, True), result.output
    assert dump(url) == before


@pytest.mark.parametrize("line", ["pause default", "clear default --force"])
def test_a_command_names_the_old_shard_and_runs_on_the_others(sharded, url, line):
    before = dump(url)
    result = run(*line.split(), "--app", "shop:queue")
    assert result.exit_code == 1
    assert f"shard old: {PROBLEM}" in result.stderr
    assert "shard new:" not in result.stderr
    assert dump(url) == before


def test_the_sql_of_a_push_needs_no_tables(old):
    assert "INSERT INTO" in done("push", "job", "--sql", "--app", "shop:queue")


def test_the_tables_of_a_later_release_are_allowed(fresh_database):
    run_script(url := create_version(fresh_database.url, 5), "UPDATE sqlqueue_controls SET value = '6'")
    done("push", "job", "--url", url)
    with Queue(url) as queue:
        queue.job(name="job")(lambda: None)
        assert client_of(queue).get("/jobs").status_code == 200
        assert Worker(queue, stop_when_empty=True).run() == 0
        assert queue.size("default") == 0


def test_the_dashboard_refuses_them_until_they_are_migrated(old, url):
    client, before = client_of(old), dump(url)
    page = client.get("/jobs")
    assert (page.status_code, PROBLEM in page.text) == (503, True)
    answer = client.post("/jobs/1/cancel", data={"token": client.cookies["sqlqueue_token"]}, follow_redirects=False)
    assert "version%203" in answer.cookies["sqlqueue_note"]
    assert dump(url) == before
    done("migrate", "--url", url)
    assert client.get("/jobs").status_code == 200


def test_the_dashboard_names_the_old_shard(sharded):
    client = client_of(sharded)
    assert client.get("/").text.count(PROBLEM) == 1
    assert [client.get(f"/shards/{name}/jobs").status_code for name in ("old", "new")] == [503, 200]


def test_an_embedded_worker_waits_for_the_migration(old, url, caplog):
    before = dump(url)
    with working(old):
        eventually(lambda: PROBLEM in caplog.text)
        assert dump(url) == before
        done("migrate", "--url", url)
        eventually(lambda: ask(url, "SELECT count(*) FROM sqlqueue_jobs") == 0)


def test_a_worker_that_waits_for_its_tables_waits_for_the_migration(old):
    said = run("work", "--app", "shop:queue", "--wait-for-database", "0.1").stderr
    assert f"no statement has succeeded for 0.1 s: {PROBLEM}" in said


@pytest.mark.every_database
@pytest.mark.parametrize(
    "call",
    [
        lambda queue, session, job: job.options(fair_by="ann").push(session),
        lambda queue, session, job: [job.options(unique="k", on_conflict="replace").push(session) for _ in range(2)],
        lambda queue, session, job: queue.signal(session, "paid"),
        lambda queue, session, job: queue.schedules.set(session, "hourly", job.bind(), every=3600),
        lambda queue, session, job: job.options(fair_by="ann").enqueue_now(),
        lambda queue, session, job: queue.result(1),
    ],
    ids=["fair_by", "replace", "signal", "schedules.set", "enqueue_now", "result"],
)
def test_a_call_that_misses_a_table_or_a_column_names_the_migration_once(fresh_database, call):
    with Queue(create_version(fresh_database.url, 1)) as queue:
        job = queue.job(name="job")(lambda: None)
        with pytest.raises(sa.exc.DBAPIError) as raised, queue.begin() as session:
            call(queue, session, job)
        assert str(raised.value).count("run «sqlqueue migrate»") == 1
