from __future__ import annotations

import inspect
import json
import os
import re
import signal
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NoReturn

import click
import pytest
from alembic import command
from alembic.config import Config
from click.testing import Result
from sqlalchemy import Engine, create_engine, make_url

import sqlqueue
from sqlqueue import Queue
from sqlqueue.cli.app import WrongUsage
from sqlqueue.cli.output import cut, first_line_of, printable, table
from sqlqueue.install import render_sql
from tests.support.cli import directory, done, refused, run
from tests.support.extras import hint_for
from tests.support.internals import OFFLINE_URLS, database_engines, format_age, tables_of
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, held_at, push

__all__ = ["directory"]  # a fixture

pytestmark = pytest.mark.any_database

SHOP = """
    from sqlqueue import Queue

    queue = Queue("sqlite:///shop.db")
    prefixed = Queue("sqlite:///shop.db", prefix="work queue")
    homeless = Queue()

    class App:
        def __init__(self, queue):
            self.queue = queue

    app = App(queue)
    wrong = App("no queue")

    def create():
        return app

    def fail():
        raise LookupError("no shop today")

    @queue.job(name="hello")
    def hello(name: str) -> None: ...
"""


@pytest.fixture
def shop(directory: Path) -> Path:
    write(directory, "shop.py", SHOP)
    return directory


@pytest.fixture
def engine_of_shop(shop: Path) -> Iterator[Engine]:
    engine = create_engine(f"sqlite:///{shop}/shop.db")
    Queue().metadata.create_all(engine)
    yield engine
    engine.dispose()


def write(directory: Path, name: str, text: str) -> None:
    path = directory / name
    path.parent.mkdir(exist_ok=True)
    path.write_text(textwrap.dedent(text).lstrip())


def fail_jobs(queue: Queue, engine: Engine, *errors: str, name: str = "send", queue_name: str = "default", **payload: Any) -> list[int]:
    """Jobs in the failed table, in order."""
    ids = []
    for error in errors:
        with engine.begin() as connection:
            ids.append(queue.push_named(connection, name, payload, queue=queue_name).id)
        (delivery,) = queue.claim(queue_name)
        queue.fail(delivery, error)
    return ids


# Which application


def test_the_version_is_printed() -> None:
    assert done("--version") == f"sqlqueue {sqlqueue.__version__}\n"


@pytest.mark.integration
@pytest.mark.parametrize("spec", ["shop:queue", "shop:app", "shop:app.queue", "shop:create()"])
def test_an_app_is_a_queue_or_has_one_or_makes_one(shop: Path, spec: str) -> None:
    done("migrate", "--app", spec)
    assert done("status", "--app", spec) == "no jobs\n0 failed\nno workers\n"


def test_the_app_comes_from_the_environment_or_from_pyproject(shop: Path) -> None:
    done("migrate", env={"SQLQUEUE_APP": "shop:queue"})
    write(shop, "pyproject.toml", '[tool.sqlqueue]\napp = "shop:nothing"\n')
    assert "shop has no attribute nothing" in refused(2, "status")
    done("status", env={"SQLQUEUE_APP": "shop:queue"})
    done("status", "--app", "shop:queue", env={"SQLQUEUE_APP": "shop:nothing"})


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ("shop", "the module shop has several queues; name one: shop:queue, shop:prefixed, shop:homeless"),
        ("shop:queue(1)", "must have the form MODULE or MODULE:NAME, as in shop.jobs:queue"),
        ("nowhere.jobs:queue", "there is no module nowhere"),
        ("shop.jobs:queue", "there is no module shop.jobs"),
        ("shop:nothing", "the module shop has no attribute nothing; its queues are: queue, prefixed, homeless"),
        ("shop:app.nothing", "--app shop:app.nothing: an object of the class shop.App has no attribute nothing"),
        (
            "shop:create",
            "neither a Queue nor an object with a .queue; if it is a function that returns one, write it with ()",
        ),
        ("shop:wrong", "this is a shop.App, neither a Queue nor an object with a .queue"),
    ],
)
def test_a_wrong_app_is_told_in_one_line(shop: Path, spec: str, message: str) -> None:
    assert message in refused(2, "status", "--app", spec)


@pytest.mark.parametrize(
    ("code", "line", "error"),
    [
        ("x = 1\n1 / 0", "line 2", "ZeroDivisionError: division by zero"),
        ("import nowhere", "line 1", "ModuleNotFoundError: No module named 'nowhere'"),
        ("import json\njson.loads('{')", "line 2", "json.decoder.JSONDecodeError: "),
        ("x = 1\ndef f(:", "line 2", "SyntaxError: "),
        ("raise SystemExit('bye')", "line 1", "SystemExit: bye"),
        ("from shop import queue\nqueue.job(lambda *names: None)", "line 2", "sqlqueue.errors.RegistrationError: "),
        ("from sqlalchemy import create_engine\ncreate_engine('postgresql+nothing://')", "line 2", "sqlalchemy.exc.NoSuchModuleError: "),
        ("class E(Exception):\n    def __str__(self): raise ValueError\nraise E", "line 3", "broken.E: "),
    ],
)
def test_an_error_inside_the_users_module_is_shown_with_its_traceback(shop: Path, code: str, line: str, error: str) -> None:
    write(shop, "broken.py", code)
    result = run("status", "--app", "broken:queue")
    assert result.exit_code == 2
    *traceback, last = result.stderr.splitlines()
    assert last == "Error: --app broken:queue: the error above comes from your code"
    assert f'broken.py", {line}' in next(text for text in traceback if "File" in text)
    assert traceback[-1].startswith(error)


def test_a_traceback_shows_no_password(directory: Path) -> None:
    write(directory, "broken.py", "from sqlqueue import Queue\nQueue('nothing://user:secret@host/shop')\n")
    result = run("status", "--app", "broken:queue")
    assert "nothing://user:***@host/shop" in result.stderr
    assert "secret" not in result.stderr


def test_a_missing_import_inside_a_package_is_not_a_missing_app(directory: Path) -> None:
    write(directory, "store/__init__.py", "import store.nothing\n")
    assert "ModuleNotFoundError: No module named 'store.nothing'" in run("status", "--app", "store.jobs:queue").stderr


def test_a_module_that_the_standard_library_hides_is_told_by_its_file(directory: Path) -> None:
    write(directory, "queue.py", "queue = 1\n")
    line = refused(2, "status", "--app", "queue:queue")
    assert f"the module queue has no attribute queue; it was loaded from {inspect.getfile(sys.modules['queue'])}" in line


@pytest.mark.parametrize("is_editable", [False, True])
def test_the_current_directory_comes_before_installed_packages(shop: Path, is_editable: bool) -> None:
    write(shop, "site-packages/shop.py", "raise ImportError('the installed copy')")
    sys.path += [str(shop / "site-packages"), *[str(shop)] * is_editable]
    done("migrate", "--app", "shop:queue")
    assert sys.path.count(str(shop)) == 1


def test_work_needs_an_app(directory: Path) -> None:
    assert refused(2, "work", "--url", "sqlite:///shop.db").startswith("no application: name your Queue, as in --app shop.jobs:queue")


# Which database


@pytest.mark.integration
def test_a_url_beats_the_environment_beats_pyproject_beats_the_queue(shop: Path) -> None:
    def used(*arguments: str, **options: Any) -> str:
        done("migrate", "--app", "shop:queue", *arguments, **options)
        (path,) = shop.glob("*.db")
        path.unlink()
        return path.name

    assert used() == "shop.db"
    write(shop, "pyproject.toml", '[tool.sqlqueue]\nurl = "sqlite:///file.db"\n')
    assert used() == "file.db"
    assert used(env={"SQLQUEUE_URL": "sqlite:///environment.db"}) == "environment.db"
    assert used("--url", "env:HERE", env={"HERE": "sqlite:///given.db", "SQLQUEUE_URL": "sqlite:///environment.db"}) == "given.db"


def test_tables_of_another_name_are_found_without_an_app(shop: Path) -> None:
    done("migrate", "--app", "shop:prefixed")
    assert done("status", "--url", "sqlite:///shop.db", "--prefix", "work queue").startswith("no jobs")
    assert "tables are missing" in refused(1, "status", "--url", "sqlite:///shop.db")
    assert "--prefix and --schema" in refused(2, "status", "--app", "shop:queue", "--prefix", "x")
    assert "prefix" in refused(2, "status", "--url", "sqlite:///shop.db", "--prefix", "a\nb")


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("foo://user:secret@host/db", "--url: foo is not supported; use postgresql, mysql, mariadb or sqlite"),
        ("postgresql//user:secret@host/db", "--url: this is not a database URL; use the form postgresql://user:password@host/database"),
        ("postgresql://user:secret@host:port/db", "--url: the port is not a number"),
        ("sqlite://", "--url: an in-memory SQLite database cannot be shared with a worker"),
        ("env:NOT_SET", "--url: the environment variable NOT_SET is not set"),
    ],
)
def test_a_wrong_url_is_told_without_its_password(directory: Path, url: str, message: str) -> None:
    line = refused(2, "status", "--url", url)
    assert line.startswith(message)
    assert "sec" not in line


def test_no_database_at_all_is_wrong_usage(shop: Path) -> None:
    assert refused(2, "status").startswith("no database: name it, as in --url")
    assert refused(1, "status", "--url", f"sqlite:///{shop}/shp.db").startswith(f"there is no database {shop}/shp.db; to create it")
    assert not (shop / "shp.db").exists()
    assert refused(2, "status", "--app", "shop:homeless").startswith("no database: name it, as in --url")


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("[tool", "pyproject.toml cannot be read: "),
        ("[tool.sqlqueue]\nurl = 1", "pyproject.toml: [tool.sqlqueue] accepts only app, url and env_file, and they must be strings"),
        ("[tool]\nsqlqueue = 1", "pyproject.toml: [tool.sqlqueue] accepts only app, url and env_file"),
        ('[tool.sqlqueue]\nap = "shop:queue"', "pyproject.toml: [tool.sqlqueue] accepts only app, url and env_file"),
        ('[tool.sqlqueue]\nurl = "env:NOT_SET"', "url in pyproject.toml: the environment variable NOT_SET is not set"),
    ],
)
def test_wrong_settings_are_told_in_one_line(directory: Path, content: str, message: str) -> None:
    write(directory, "pyproject.toml", content)
    assert refused(2, "status").startswith(message)


@pytest.mark.parametrize("name", ["postgresql", "mysql", "mariadb"])
def test_a_missing_driver_names_its_extra(directory: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setattr(database_engines, "find_spec", lambda package: None)
    driver, extra = ("psycopg", "postgresql") if name == "postgresql" else ("pymysql", "mysql")
    advice = f"the driver {driver}, which is not installed: {hint_for(extra)}"
    assert refused(1, "status", "--url", f"{name}://user:secret@host/db").endswith(advice)


@pytest.mark.parametrize(
    ("command", "module", "extra"), [("web --port 0", "uvicorn", "web"), ("work --metrics-port 9000", "sqlqueue.cli.metrics", "prometheus")]
)
def test_a_command_names_the_packages_that_it_lacks(directory, monkeypatch, command, module, extra):
    write(directory, "lacking.py", "import sqlqueue\nqueue = sqlqueue.Queue('sqlite:///jobs.db')")
    done("migrate", "--app", "lacking:queue")
    monkeypatch.setitem(sys.modules, module, None)
    result = run(*command.split(), "--app", "lacking:queue")
    assert (result.exit_code, hint_for(extra) in result.stderr) == (2, True)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_driver_that_cannot_be_imported_is_told_in_one_line(directory: Path, database: Database) -> None:
    package = make_url(database.url).get_driver_name()
    write(directory, f"broken/{package}.py", "raise ImportError('no wrapper available.\\nAttempts made:\\n- libpq not found')")
    environment = os.environ | {"PYTHONPATH": str(directory / "broken")}

    def error(*arguments: str) -> list[str]:
        result = subprocess.run([sys.executable, *arguments], env=environment, capture_output=True, text=True, check=False)
        assert result.returncode == 1
        return result.stderr.splitlines()

    message = f"the driver {package} is installed, but cannot be imported: no wrapper available. Attempts made: - libpq not found"
    assert error("-m", "sqlqueue", "status", "--url", database.url) == [f"Error: {message}"]
    for use in ("queue.stats()", "queue.begin().__enter__()"):
        code = f"from sqlqueue import Queue; queue = Queue({database.url!r}); {use}"
        assert error("-c", code)[-1] == f"sqlqueue.errors.NotConfigured: {message}"


@pytest.mark.integration
def test_the_garbage_collector_is_on_again_when_the_application_is_loaded(directory: Path) -> None:
    write(directory, "collecting.py", "import gc\nraise SystemExit(f'collects: {gc.isenabled()}')")
    for name in ("work", "status"):
        arguments = [sys.executable, "-m", "sqlqueue", name, "--app", "collecting:queue"]
        assert "collects: True" in subprocess.run(arguments, cwd=directory, capture_output=True, text=True, check=False).stderr


# Databases that fail


def test_missing_tables_name_the_command_that_creates_them(directory: Path, fresh_database: Database) -> None:
    line = refused(1, "status", "--url", fresh_database.url)
    assert "the tables are missing" in line
    assert "«sqlqueue migrate»" in line


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_an_unreachable_database_is_told_in_one_line(directory: Path, database: Database) -> None:
    url = make_url(database.url)
    line = refused(1, "status", "--url", url.set(port=1).render_as_string(hide_password=False))
    assert line.startswith("the database cannot be reached: ")
    assert not url.password or url.password not in line


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_wrong_password_is_told_in_one_line(directory: Path, database: Database) -> None:
    url = make_url(database.url).set(password="wr0ng-secret").render_as_string(hide_password=False)
    line = refused(1, "status", "--url", url)
    assert line.startswith("the database denied access: ")
    assert "wr0ng" not in line


@pytest.mark.databases("mysql", "mariadb")
def test_an_option_that_the_driver_does_not_know_is_wrong_usage(directory: Path, database: Database) -> None:
    url = make_url(database.url).update_query_dict({"colour": "blue"}).render_as_string(hide_password=False)
    assert "the driver does not take these options" in refused(2, "status", "--url", url)


# status and clear


def test_status_counts_what_each_queue_holds(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    assert done("status", "--url", database.url) == "no jobs\n0 failed\nno workers\n"
    fail_jobs(queue, engine, "it broke")
    long_ago = datetime.now(UTC) - timedelta(days=3)
    with engine.begin() as connection:
        for _ in range(3):
            queue.push_named(connection, "send", {}, queue="high")
        queue.push_named(connection, "send", {}, queue="default", delay=600)
        queue.push_named(connection, "send", {}, queue="default", available_at=long_ago)
    queue.claim("high", limit=2)
    lines = done("status", "--url", database.url).splitlines()
    assert lines[0].split() == ["queue", "pending", "running", "delayed", "retrying", "blocked", "total", "oldest", "due"]
    assert re.fullmatch(r"default +1 +0 +1 +0 +0 +2 +3 d", lines[1])
    assert re.fullmatch(r"high +1 +2 +0 +0 +0 +3 +\d+ s", lines[2])
    assert lines[3].split() == ["(total)", "2", "2", "1", "0", "0", "5"]
    assert lines[4:] == ["1 failed: sqlqueue failed list", "no workers"]
    report = json.loads(done("status", "--url", database.url, "--json"))
    assert report["failed"] == 1
    assert [row["queue"] for row in report["queues"]] == ["default", "high"]
    assert report["queues"][0]["oldest_due_seconds"] == pytest.approx(3 * 86_400, abs=60)
    assert datetime.fromisoformat(report["queues"][0]["oldest_due"]) == pytest.approx(long_ago, abs=timedelta(seconds=60))


def test_workers_shows_who_is_running_and_what(directory: Path, database: Database, queue: Queue) -> None:
    assert done("workers", "--url", database.url) == "no workers\n"
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    (id,) = push(queue, "wait")
    with SteppedWorker(queue, "default") as stepped, held_at(gate, stepped):
        stepped.maintain(10)
        worker = stepped.worker
        head, line = done("workers", "--url", database.url).splitlines()
        assert head.split() == ["worker", "queues", "version", "up", "heartbeat", "running"]
        assert re.fullmatch(rf"{worker.name} +default +{re.escape(sqlqueue.__version__)} +\d+ s +\d+ s ago +{id} wait \(\d+ s\)", line)
        (report,) = json.loads(done("workers", "--url", database.url, "--json"))
        assert (report["name"], report["running"]) == (worker.name, {str(id): "wait"})


def test_clear_deletes_waiting_jobs_and_no_held_ones(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    with engine.begin() as connection:
        for name in ("a", "a", "b", "c"):
            queue.push_named(connection, "send", {}, queue=name)
    queue.claim("a")
    assert "add --force" in refused(2, "clear", "a", "--url", database.url)
    assert "queues must not name b twice" in refused(2, "clear", "a", "b", "b", "--force", "--url", database.url)
    assert "queue must be a name" in refused(2, "clear", "a", "b!", "--force", "--url", database.url)
    assert queue.size("a") == queue.size("b") == 1
    assert done("clear", "a", "b", "--force", "--url", database.url) == "a: 1 job deleted\nb: 1 job deleted\n"
    assert {row.queue: row.total for row in queue.stats()} == {"a": 1, "c": 1}


# failed


def test_failed_jobs_are_listed_the_newest_first(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    assert done("failed", "list", "--url", database.url) == "no failed jobs\n"
    first, second = fail_jobs(queue, engine, "one\nmore", "two\x1b[31m red", secret="s3cret-value")
    (third,) = fail_jobs(queue, engine, "three", name="other", queue_name="slow", secret="s3cret-value")
    output = done("failed", "list", "--url", database.url)
    lines = output.splitlines()
    assert [int(line.split()[0]) for line in lines[1:-1:2]] == [third, second, first]
    assert re.fullmatch(rf" *{third}  20\d\d-\d\d-\d\d \d\d:\d\d:\d\dZ  slow +other +1 of 5 +failed_by_job", lines[1])
    assert [line.strip() for line in lines[2::2]] == ["three", r"two\x1b[31m red", "one"]
    assert "s3cret" not in output
    assert lines[-1].startswith(f"to retry: sqlqueue failed retry {third} ")
    assert run("failed", "list", "--url", database.url, "--limit", "2").stderr.startswith(
        "there are more: --limit shows further ones of the 3,"
    )
    assert "other" in done("failed", "list", "--url", database.url, "--queue", "slow")
    assert "other" not in done("failed", "list", "--url", database.url, "--name", "send")
    assert refused(2, "failed", "list", "--url", database.url, "--queue", "a b").startswith("queue must be ")


def test_failed_jobs_as_json_hold_no_argument_values(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    (id,) = fail_jobs(queue, engine, "broke\x1b", secret="s3cret-value")
    output = done("failed", "list", "--url", database.url, "--json")
    (job,) = json.loads(output)
    assert job["id"] == id
    assert job["error_message"] == "broke\x1b"
    assert datetime.fromisoformat(job["failed_at"]).utcoffset() == timedelta(0)
    assert "s3cret" not in output
    assert "\x1b" not in output


def test_show_tells_everything_but_argument_values(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    with engine.begin() as connection:
        payload = {"order_id": 1, "secret": "s3cret-value"}
        id = queue.push_named(connection, "send", payload, headers={"trace": "t-1"}, unique="k").id
    (delivery,) = queue.claim()
    try:
        raise ValueError("it broke" + chr(7) + " here")
    except ValueError as error:
        queue.fail(delivery, error)
    output = done("failed", "show", str(id), "--url", database.url)
    assert re.search(r"^arguments +order_id, secret \(\d\d bytes, shown with --arguments\)$", output, re.MULTILINE)
    assert re.search(r'^headers +\{"trace":"t-1"\}$', output.replace(": ", ":"), re.MULTILINE)
    assert "\n\nTraceback (most recent call last):\n  File " in output
    assert r"ValueError: it broke\x07 here" in output
    assert "s3cret" not in output
    assert refused(1, "failed", "show", "999999", "--url", database.url) == "there is no failed job 999999"


@pytest.mark.parametrize(("command", "did"), [("retry", "put back"), ("forget", "deleted")])
def test_the_id_option_is_repeatable_and_goes_with_positional_ids(directory, database, engine, queue, command, did):
    first, second, third, fourth, fifth = map(str, fail_jobs(queue, engine, *"abcde"))
    assert done("failed", command, "--id", first, "--url", database.url) == f"1 job {did}\n"
    assert done("failed", command, "--id", second, third, "--id", fourth, "--url", database.url) == f"3 jobs {did}\n"
    assert [job.id for job in queue.failed.list()] == [int(fifth)]
    assert refused(2, "failed", command, "--id", fifth, "--all").startswith("select jobs in exactly one way")


@pytest.mark.parametrize("spell", [str.lower, str.upper])
def test_a_reason_is_taken_in_either_case(directory, database, engine, queue, spell):
    fail_jobs(queue, engine, "a")
    assert done("failed", "retry", "--reason", spell("timed_out"), "--url", database.url) == "0 jobs put back\n"
    assert done("failed", "retry", "--reason", spell(queue.failed.list()[0].reason), "--url", database.url) == "1 job put back\n"


def test_retry_puts_back_what_is_there_and_names_what_is_not(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    first, second, third, fourth = fail_jobs(queue, engine, "a", "b", "c", "d")
    assert done("failed", "retry", str(first), "--url", database.url) == "1 job put back\n"
    result = run("failed", "retry", str(first), str(second), str(second), "999999", "--url", database.url)
    assert (result.exit_code, result.stdout) == (1, "1 job put back\n")
    assert result.stderr == f"Error: there is no failed job {first}, 999999\n"
    assert [job.id for job in queue.failed.list()] == [fourth, third]
    assert done("failed", "retry", "--all", "--url", database.url) == "2 jobs put back\n"
    assert done("failed", "retry", "--all", "--url", database.url) == "0 jobs put back\n"
    assert queue.pending() == 4
    queue.clear("default")
    fail_jobs(queue, engine, "e", "f", name="shop.send")
    told = done("failed", "retry", "--name", "send", "--url", database.url)
    assert told == "0 jobs put back\nthe failed jobs are named: shop.send\n"


@pytest.mark.parametrize(("command", "did"), [("retry", "put back"), ("forget", "deleted")])
def test_retry_and_forget_take_ids_and_the_filters_of_list(
    directory: Path, database: Database, engine: Engine, queue: Queue, command: str, did: str
) -> None:
    first, second, *_ = fail_jobs(queue, engine, "a", "b", "c", "d")
    fail_jobs(queue, engine, "e", name="other", queue_name="slow")
    fail_jobs(queue, engine, "f", name="other")
    url = ("--url", database.url)
    assert done("failed", command, str(first), str(second), *url) == f"2 jobs {did}\n"
    assert done("failed", command, "--name", "send", "--before", "2020-01-01", *url) == f"0 jobs {did}\n"
    assert done("failed", command, "--name", "other", "--queue", "slow", *url) == f"1 job {did}\n"
    assert done("failed", command, "--name", "send", "--before", "2999-01-01", *url) == f"2 jobs {did}\n"
    [left] = queue.failed.list()
    assert (left.name, left.queue) == ("other", "default")


def test_forget_deletes_and_asks_before_it_deletes_all(directory: Path, database: Database, engine: Engine, queue: Queue) -> None:
    first, *_ = fail_jobs(queue, engine, "a", "b", "c")
    assert done("failed", "forget", str(first), "--url", database.url) == "1 job deleted\n"
    assert refused(1, "failed", "forget", str(first), "--url", database.url) == f"there is no failed job {first}"
    assert done("failed", "forget", "--before", "2020-01-01", "--url", database.url) == "0 jobs deleted\n"
    for answer in ("", "n\n"):
        result = run("failed", "forget", "--all", "--url", database.url, input=answer)
        assert result.exit_code == 1
        assert result.stderr.endswith("Aborted!\n")
    assert queue.failed.count() == 2
    result = run("failed", "forget", "--all", "--url", database.url, input="y\n")
    assert result.exit_code == 0
    assert result.stdout.endswith("2 jobs deleted\n")
    assert "Delete 2 failed or cancelled jobs permanently?" in result.stderr
    fail_jobs(queue, engine, "d")
    assert done("failed", "forget", "--before", "2999-01-01T00:00:00+02:00", "--url", database.url) == "1 job deleted\n"
    fail_jobs(queue, engine, "e")
    assert done("failed", "forget", "--all", "--yes", "--url", database.url) == "1 job deleted\n"


@pytest.mark.parametrize(
    "arguments",
    [
        ("failed", "retry"),
        ("failed", "retry", "1", "--all"),
        ("failed", "retry", "1", "--queue", "slow"),
        ("failed", "forget", "--yes"),
        ("failed", "forget", "--all", "--before", "2020-01-01"),
        ("failed", "forget", "--before", "soon"),
    ],
)
def test_selectors_are_checked_before_anything_else(directory: Path, arguments: tuple[str, ...]) -> None:
    line = refused(2, *arguments)
    assert line.startswith(("select jobs in exactly one way: ", "--before must be a day"))


# push


def test_a_job_is_pushed_from_the_command_line_and_runs(shop: Path, database: Database, queue: Queue) -> None:
    where = ("--app", "shop:queue", "--url", database.url)
    assert re.fullmatch(r"pushed hello as job \d+\n", done("push", "hello", '{"name": "you"}', *where))
    assert run("work", *where, "--once").stderr.endswith("1 done\n")
    done("push", "hello", '{"name": "you"}', *where, "--queue", "slow", "--delay", "60")
    assert [(row.queue, row.delayed) for row in queue.stats()] == [("slow", 1)]


def test_a_key_keeps_cron_from_pushing_twice(directory: Path, database: Database, queue: Queue) -> None:
    arguments = ("push", "clean", "--unique", "nightly", "--url", database.url)
    first = done(*arguments).split()[-1]
    assert done(*arguments) == f"nothing pushed: job {first} has the same key\n"
    assert queue.pending() == 1


@pytest.mark.integration
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("helo",), "the application has no job helo; it has: hello"),
        (("hello",), "hello() is missing the argument 'name'"),
        (("hello", '{"name": 1}'), "hello(): name "),
        (("hello", "you"), """the arguments must be a JSON object, as in '{"order_id": 7}'"""),
        (("hello", "[1]"), "the arguments must be a JSON object"),
        (("hello", '{"name": "you"}', "--queue", "a b"), "queue must be "),
    ],
)
def test_what_the_application_could_not_run_is_not_pushed(
    shop: Path, engine_of_shop: Engine, arguments: tuple[str, ...], message: str
) -> None:
    assert refused(2, "push", "--app", "shop:queue", *arguments).startswith(message)
    assert done("status", "--app", "shop:queue") == "no jobs\n0 failed\nno workers\n"


# install


def alembic_project(directory: Path) -> Path:
    config = Config(str(directory / "alembic.ini"), stdout=open(os.devnull, "w"))  # noqa: SIM115  # closed below
    command.init(config, str(directory / "migrations"))
    config.stdout.close()
    return directory / "migrations" / "versions"


def test_migrate_creates_the_tables_without_alembic(directory: Path, fresh_database: Database) -> None:
    assert "CREATE TABLE sqlqueue_jobs" in done("migrate", "--sql", "--url", fresh_database.url)
    assert done("migrate", "--url", fresh_database.url) == "created the tables: version 5\n"
    assert done("migrate", "--url", fresh_database.url) == "nothing to do: the tables have version 5\n"
    assert done("migrate", "--sql", "--url", fresh_database.url).strip() == ""
    assert done("status", "--url", fresh_database.url) == "no jobs\n0 failed\nno workers\n"


def test_install_writes_a_revision_once(shop: Path) -> None:
    versions = alembic_project(shop)
    written, *_, advice = done("install", "--app", "shop:queue").splitlines()
    assert Path(written.removeprefix("written: ")).parent == versions
    assert advice == "to apply it, run: alembic upgrade head"
    again = done("install", "--app", "shop:queue")
    assert "the project has this revision already" in again
    assert len(list(versions.glob("*.py"))) == 1


FLASK_APP = """
    from flask import Flask
    from flask_sqlalchemy import SQLAlchemy
    from {extension}

    db = SQLAlchemy()

    def create_app():
        app = Flask(__name__)
        app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///shop.db"
        db.init_app(app)
        {start}
        return app
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("extension", "start", "init"),
    [
        ("flask_migrate import Migrate", "Migrate(app, db)", "init"),
        ("flask_alembic import Alembic", "Alembic(app)", "mkdir"),
    ],
    ids=["Flask-Migrate", "Flask-Alembic"],
)
def test_install_knows_the_folders_of_flask(directory: Path, extension: str, start: str, init: str) -> None:
    write(directory, "app.py", FLASK_APP.format(extension=extension, start=start))

    def flask(*arguments: str) -> str:
        command_line = [sys.executable, "-m", "flask", "db", *arguments]
        result = subprocess.run(command_line, cwd=directory, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    flask(init)
    assert done("install").splitlines()[-1] == "to apply it, run: flask db upgrade"
    flask("upgrade")
    flask("check")
    assert done("status", "--url", f"sqlite:///{directory}/instance/shop.db") == "no jobs\n0 failed\nno workers\n"
    assert done("install").endswith("to apply it, run: flask db upgrade\n")


def test_install_needs_no_database_and_no_app(directory: Path) -> None:
    versions = alembic_project(directory)
    done("install")
    done("install", "--prefix", "other_", "--url", "sqlite:////nowhere/at/all.db")
    assert len(list(versions.glob("*.py"))) == 2


def install_error(*options):
    result = run("install", *options)
    assert result.exit_code == 1
    return result.stderr.splitlines()[0].removeprefix("Error: ")


def test_install_asks_for_a_head_and_says_where(directory: Path) -> None:
    (directory / "project").mkdir()
    alembic_project(directory / "project")
    config = Config(str(directory / "project" / "alembic.ini"), stdout=open(os.devnull, "w"))  # noqa: SIM115
    one, two = (command.revision(config, name, head="base") for name in ("one", "two"))
    config.stdout.close()
    assert "choose one with --head" in install_error("--dir", "project")
    assert "identified by 'nothing'" in install_error("--dir", "project", "--head", "nothing")
    lines = done("install", "--dir", "project", "--head", one.revision).splitlines()  # type: ignore[union-attr]
    assert lines[-1] == "to apply it, run: cd project && alembic upgrade heads"
    assert two is not None


def test_install_without_an_alembic_project_says_what_else_there_is(directory: Path) -> None:
    line = install_error()
    assert line.startswith(f"no alembic.ini in {directory}")
    assert "sqlqueue migrate" in line


@pytest.mark.integration
@pytest.mark.parametrize("dialect", OFFLINE_URLS)
def test_migrate_prints_sql_without_a_connection(directory: Path, dialect: str) -> None:
    assert done("migrate", "--sql", "--dialect", dialect) == render_sql(tables_of(Queue()), dialect)


def test_a_dialect_goes_with_sql(directory: Path) -> None:
    assert "--dialect needs --sql" in refused(2, "migrate", "--dialect", "sqlite")


# work, before it begins; the rest is in test_cli_work.py


@pytest.mark.integration
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--queue", "a,b", "--queue", "a"), "queues must not name a twice"),
        (("--queue", ","), "--queue names no queue"),
        (("--queue", ""), "--queue names no queue"),
        (("--queue", "a b"), "--queue: 'a b' is not a queue name; separate names with commas"),
        (("--queue", "celery:mail"), "--queue: 'celery:mail' is not a queue name; a weight must be a whole number"),
        (("--lease", "0.5"), "lease must be between 1 and 86400 seconds"),
        (("--concurrency", "0"), "concurrency must be an integer"),
        (("--max-jobs", "0"), "max_jobs must be an integer"),
        (("--max-time", "-1"), "max_time must be between"),
        (("--poll-max", "0"), "poll_max must be between"),
        (("--once", "--max-jobs", "3"), "--once and --max-jobs"),
        (("--force-listen", "--no-notify"), "force_listen and notify=False contradict each other"),
        (("--import", "nowhere.jobs"), "imports: there is no module nowhere"),
    ],
)
def test_wrong_options_of_work_are_told_in_one_line(shop: Path, arguments: tuple[str, ...], message: str) -> None:
    write(shop, "broken.py", "1 / 0\n")
    assert refused(2, "work", "--app", "shop:queue", *arguments).startswith(message)


@pytest.mark.parametrize(
    ("given", "watched", "warns"),
    [
        (["high,low,"], "high, low", False),
        (["'high, ,low'"], "high, low", False),
        (["high:3,low"], "high=3, low=1", False),
        (["high,3"], "high, 3", True),
        (["high", "3"], "high, 3", False),
        (["1,2,high=3,4"], "1=1, 2=1, high=3, 4=1", False),
    ],
)
def test_queues_are_read_as_people_type_them(shop: Path, engine_of_shop: Engine, given: list[str], watched: str, warns: bool) -> None:
    result = run("work", "--app", "shop:queue", "--once", *(f"--queue={text}" for text in given))
    assert (result.exit_code, f"queues {watched}, 1 at once" in result.stderr) == (0, True)
    assert ("3 is the name of a queue here. For a weight write high=3" in result.stderr) == warns


def test_an_option_for_one_queue_names_the_comma(shop: Path) -> None:
    assert refused(2, "failed", "list", "--app", "shop:queue", "--queue", "a,b") == "--queue takes one queue here, not a list"


def test_work_waits_for_a_database_only_so_long(shop: Path) -> None:
    began = time.monotonic()
    result = run("work", "--app", "shop:queue", "--url", "sqlite:////nowhere/at/all.db", "--wait-for-database", "0.3")
    assert time.monotonic() - began < 5
    assert result.exit_code == 1
    assert result.stderr.splitlines()[-1] == (
        "Error: no statement has succeeded for 0.3 s: the database cannot be reached: unable to open database file"
    )


def test_work_without_tables_says_so_at_once(directory: Path, fresh_database: Database) -> None:
    write(directory, "shop.py", SHOP)
    result = run("work", "--app", "shop:queue", "--url", fresh_database.url)
    assert result.exit_code == 1
    (line,) = result.stderr.splitlines()
    assert "«sqlqueue migrate»" in line


@pytest.mark.integration
def test_limits_stop_a_worker(shop: Path, engine_of_shop: Engine) -> None:
    queue = Queue(engine_of_shop)
    with engine_of_shop.begin() as connection:
        for _ in range(6):
            queue.push_named(connection, "hello", {"name": "you"})

    def last_line(*arguments: str) -> str:
        result = run("work", "--app", "shop:queue", *arguments)
        assert (result.exit_code, result.stdout) == (0, "")
        return result.stderr.splitlines()[-1]

    assert last_line("--once").endswith("1 done")
    assert last_line("--max-jobs", "2").endswith("2 done")
    assert queue.pending() == 3
    assert "stopped (max memory)" in last_line("--max-memory", "1")
    assert "stopped (max time)" in last_line("--max-time", "0.3")
    assert last_line("--once").endswith("0 done")
    queue.close()


def test_queues_come_in_the_order_in_which_they_are_named_whatever_their_priorities(
    shop: Path, database: Database, engine: Engine, queue: Queue
) -> None:
    expected = {}
    with engine.begin() as connection:
        for name, priority in (("low", 10), ("other", 0), ("urgent", -5), ("low", 50), ("urgent", 0)):
            pushed = queue.push_named(connection, "hello", {"name": "you"}, queue=name, priority=priority)
            expected[name, priority] = pushed.id
    arguments = ("--queue", "urgent,low", "--queue", "other", "--concurrency", "1", "--stop-when-empty", "--verbose")
    result = run("work", "--app", "shop:queue", "--url", database.url, *arguments)
    assert result.exit_code == 0
    order = [("urgent", 0), ("urgent", -5), ("low", 50), ("low", 10), ("other", 0)]
    assert [int(id) for id in re.findall(r" done (\d+) hello", result.stderr)] == [expected[name] for name in order]


def test_work_does_without_what_only_unix_has(shop: Path, engine_of_shop: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    with engine_of_shop.begin() as connection:
        Queue().push_named(connection, "hello", {"name": "you"})
    for name in ("SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGCHLD", "SIGPIPE", "SIGTSTP"):
        monkeypatch.delattr(signal, name)
    for name in ("alarm", "setitimer", "pthread_kill", "pthread_sigmask", "sigwait", "set_wakeup_fd"):
        monkeypatch.delattr(signal, name)
    for name in ("fork", "getuid", "geteuid", "getppid", "sysconf", "register_at_fork", "uname"):
        monkeypatch.delattr(os, name)
    for name in ("fcntl", "pwd", "resource"):
        monkeypatch.setitem(sys.modules, name, None)
    monkeypatch.setattr("sqlqueue._worker.process.memory.open", _no_such_file, raising=False)  # there is no /proc
    result = run("work", "--app", "shop:queue", "--once", "--max-memory", "100000")
    assert (result.exit_code, result.stderr.splitlines()[-1][-6:]) == (0, "1 done")


def _no_such_file(path: str, *arguments: Any) -> NoReturn:
    raise FileNotFoundError(path)


def test_work_runs_outside_the_main_thread(shop: Path) -> None:
    done("migrate", "--app", "shop:queue")
    results: list[Result] = []
    thread = threading.Thread(target=lambda: results.append(run("work", "--app", "shop:queue", "--once")))
    thread.start()
    thread.join(PATIENCE)
    assert results[0].exit_code == 0


# Text for terminals


def test_what_a_terminal_would_obey_is_escaped() -> None:
    assert printable("a\x1b[2Jb\x9b\x7f\u202e\ud800\n\tü 日本") == "a\\x1b[2Jb\\x9b\\x7f\\u202e\\ud800\\n\\tü 日本"
    assert printable("a\n\tb\r", keep_newlines=True) == "a\n\tb\\r"
    assert first_line_of("\n  one\ntwo") == "one"


def test_lines_are_cut_to_the_columns_that_a_terminal_has() -> None:
    assert cut("abcdef", 6) == cut("abcdef", None) == "abcdef"
    assert cut("abcdef", 5) == "abcd…"


@pytest.mark.parametrize(
    ("seconds", "text"), [(-3, "0 s"), (0.4, "0 s"), (119, "119 s"), (192.5, "3 min"), (3600, "60 min"), (93_784, "26 h")]
)
def test_an_age_has_the_largest_unit_that_fits_twice(seconds: float, text: str) -> None:
    assert format_age(seconds) == text


def test_columns_of_a_table_are_aligned() -> None:
    assert list(table(("id", "name"), [(1, "a"), (100, "bb")], numbers=[0])) == [" id  name", "  1  a", "100  bb"]


def test_a_problem_is_one_line_without_a_password() -> None:
    problem = WrongUsage("cannot use\npostgresql://user:p@ss/w@host/db \x1b[0m")
    assert problem.message == "cannot use postgresql://user:***@host/db \\x1b[0m"
    assert isinstance(problem, click.ClickException)


def test_a_list_is_cut_to_the_terminal_and_keeps_room_for_the_error(
    directory: Path, database: Database, engine: Engine, queue: Queue, monkeypatch: pytest.MonkeyPatch
) -> None:
    fail_jobs(queue, engine, "no such address " + "x" * 500, name="shop.subscriptions.jobs.send_the_monthly_invoice")
    assert "x" * 500 in done("failed", "list", "--url", database.url)
    monkeypatch.setattr("sqlqueue.cli.failed.terminal_width", lambda: 80)
    lines = done("failed", "list", "--url", database.url).splitlines()
    assert max(map(len, lines)) == 80
    assert lines[2].startswith("    no such address xxx")
