"""
What a script needs of the commands: JSON, and a word when a list is cut.
"""

import json
import tempfile

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, Queue, batch
from tests.support.cli import directory, done, refused, run
from tests.support.internals import tables_of
from tests.support.servers import Database

__all__ = ["directory"]  # a fixture

LISTS = ("jobs list", "jobs keys", "failed list", "failed list --group", "batches list", "signals", "schedules list")


@pytest.fixture
def command(database):
    return lambda line, *more: run(*line.split(), *more, "--url", database.url)


@pytest.fixture
def two_of_each(queue):
    def fail(secret):
        raise Fail("no route")

    jobs = [queue.job(name=name)(fail) for name in "ab"]
    for job in jobs:
        job.enqueue_now("hunter2")
    queue.drain()
    with queue.begin() as session:
        for job in jobs:
            batch([job.options(fair_by=job.name).bind("")], name=job.name).push(session)
            queue.signal(session, job.name)
            queue.schedules.set(session, job.name, "@yearly", job.bind(""))


@pytest.mark.any_database
@pytest.mark.parametrize("form", ["", "--json"])
def test_each_list_says_on_stderr_that_it_is_cut(two_of_each, command, form):
    for line in LISTS:
        whole, cut = (command(f"{line} {form} --limit {limit}") for limit in (2, 1))
        assert (whole.exit_code, whole.stderr, cut.exit_code) == (0, "", 0), line
        assert cut.stderr.startswith("there are more"), line
        assert "there are more" not in cut.stdout
        assert not form or [len(json.loads(result.stdout)) for result in (whole, cut)] == [2, 1]


@pytest.mark.any_database
def test_a_batch_says_that_the_ids_of_its_failed_members_are_cut(queue, command, monkeypatch):
    with queue.begin() as session:
        id = batch([queue.job(name="a", max_attempts=1)(lambda: 1 / 0).bind()] * 11).push(session).id
    queue.drain()
    said = f"there are more: sqlqueue jobs list --batch {id} --state failed\n"
    assert [command(f"batches show {id} {form}").stderr for form in ("", "--json")] == [said, ""]
    for module in ("cli.batches", "_admin.batch_queries"):
        monkeypatch.setattr(f"sqlqueue.{module}.MAX_FAILED_IDS", 10)
    assert [command(f"batches {line} --json").stderr for line in (f"show {id}", "list")] == [said, said]


@pytest.mark.any_database
def test_status_says_that_its_batches_are_cut(two_of_each, command, monkeypatch):
    assert command("status --json").stderr == ""
    monkeypatch.setattr("sqlqueue.cli.status.MAX_SHOWN_BATCHES", 1)
    result = command("status --json")
    assert len(json.loads(result.stdout)["unfinished_batches"]) == 1
    assert result.stderr == command("status").stderr == "there are more: sqlqueue batches list --unfinished\n"


@pytest.mark.any_database
def test_a_failed_job_and_a_batch_are_shown_as_json(two_of_each, queue, command):
    listed = json.loads(command("failed list --json").stdout)[0]
    result = command(f"failed show {listed['id']} --json")
    assert listed.items() < json.loads(result.stdout).items()
    assert "in fail" in json.loads(result.stdout)["traceback"]
    assert "hunter2" not in result.stdout
    listed = json.loads(command("batches list --json").stdout)[0]
    assert json.loads(command(f"batches show {listed['id']} --json").stdout) == listed
    queue.drain()
    assert json.loads(command(f"batches show {listed['id']} --json --watch").stdout)["progress"] == 100


@pytest.mark.any_database
def test_a_push_reports_its_job_as_json(queue, command):
    first, second = (json.loads(command("push clean --unique nightly --json").stdout) for _ in range(2))
    assert (first, second) == ({"id": queue.find()[0].id, "created": True}, {"id": first["id"], "created": False})
    assert "--json and --sql" in command("push clean --json --sql").stderr


@pytest.mark.any_database
def test_doctor_reports_as_json_with_the_same_exit_code(two_of_each, command):
    result = command("doctor --json")
    found = {"problem": "jobs are pending on the queue default, and no live worker takes them", "remedy": "run: sqlqueue work"}
    assert result.exit_code == 1
    assert found in json.loads(result.stdout)["problems"]
    assert json.loads(result.stdout).keys() == {"problems", "notes"}


@pytest.mark.databases("postgresql")
def test_doctor_names_the_indexes_that_an_interrupted_reindex_has_left(fresh_database):
    done("migrate", "--url", fresh_database.url)
    engine = sa.create_engine(fresh_database.url, poolclass=sa.NullPool)
    with Queue(fresh_database.url) as queue:
        jobs = tables_of(queue).jobs.name
    with engine.connect() as writer, engine.connect().execution_options(isolation_level="AUTOCOMMIT") as operator:
        writer.exec_driver_sql(f"DELETE FROM {jobs}")
        operator.exec_driver_sql("SET lock_timeout = 100")
        with pytest.raises(sa.exc.OperationalError, match="lock timeout"):
            operator.exec_driver_sql(f"REINDEX TABLE CONCURRENTLY {jobs}")
        writer.rollback()
        problems = json.loads(run("doctor", "--json", "--url", fresh_database.url).stdout)["problems"]
        assert any(f"{jobs}_ready_ccnew" in found["problem"] for found in problems)
        for found in problems:
            operator.exec_driver_sql(found["remedy"].partition("run: ")[2])
    assert done("doctor", "--url", fresh_database.url) == "no problems found\n"


@pytest.mark.databases("postgresql")
def test_a_database_without_an_encoding_is_named_as_the_cause(server):
    name = f"{server.shared.name}_in_sql_ascii"
    with sa.create_engine(server.url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect() as connection:
        connection.exec_driver_sql(f"CREATE DATABASE {name} ENCODING 'SQL_ASCII' TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C'")
    url = sa.make_url(server.shared.url).set(database=name).render_as_string(hide_password=False)
    try:
        for line in ("migrate", "status", "doctor"):
            assert "the encoding SQL_ASCII" in refused(1, line, "--url", url)
    finally:
        server.drop_database(Database(server.name, url))


@pytest.mark.any_database
def test_metrics_of_several_processes_say_that_they_need_a_temporary_folder(directory, queue, database, monkeypatch):
    source = f"from sqlqueue import Queue\nqueue = Queue({database.url!r})\nqueue.job(name='a')(lambda: None)"
    (directory / "no_folder.py").write_text(source)
    monkeypatch.delenv("PROMETHEUS_MULTIPROC_DIR", raising=False)
    monkeypatch.setattr(tempfile, "tempdir", str(directory / "missing"))
    line = refused(2, "work", "--app", "no_folder:queue", "--processes", "2", "--metrics-port", "127.0.0.1:9464")
    assert "set TMPDIR or PROMETHEUS_MULTIPROC_DIR" in line
