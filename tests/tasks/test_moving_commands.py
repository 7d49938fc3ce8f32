"""
How `take-over` and `hand-back` find the application, and what they refuse.
"""

from __future__ import annotations

import json
import socket
import subprocess
import sys

import dramatiq
import pytest

from tests.support.brokers import PASSWORD
from tests.support.cli import directory, done, refused  # noqa: F401
from tests.support.cli_process import environment, program
from tests.support.table_versions import create_version

pytestmark = [pytest.mark.databases("sqlite"), pytest.mark.integration]
both_commands = pytest.mark.parametrize("command", ["take-over", "hand-back"])

IMPORTS = """
import dramatiq
from celery import Celery
from sqlqueue import Queue
from sqlqueue.celery import attach
from sqlqueue.dramatiq import SqlQueueBroker
"""
CELERY = "app = Celery('moving', fixups=[])\nattach(app, Queue(URL))"
DRAMATIQ = "dramatiq.set_broker(SqlQueueBroker(Queue(URL)))"
BOTH = "queue = Queue(URL)\nattach(Celery(fixups=[]), queue)\nSqlQueueBroker(queue)"


@pytest.fixture
def write(directory, queue, database, make_app, monkeypatch):  # noqa: F811
    monkeypatch.setattr(dramatiq.broker, "global_broker", None)
    (directory / "moving").mkdir()
    (directory / "moving/__init__.py").touch()
    return lambda code, module="__init__": (directory / f"moving/{module}.py").write_text(f"{IMPORTS}URL = {database.url!r}\n{code}")


@pytest.fixture
def url(redis):
    return f"{redis.url}/13"


@both_commands
@pytest.mark.parametrize(
    ("code", "module", "options"),
    [
        (CELERY, "celery", "moving"),
        (CELERY, "celery", "moving.celery:app"),
        (CELERY, "tasks", "moving.tasks"),
        (DRAMATIQ, "__init__", "moving"),
        (f"def set_up(): {DRAMATIQ}", "__init__", "moving:set_up()"),
        ("new = SqlQueueBroker(Queue(URL))", "__init__", "moving"),
        (f"{CELERY}\nnew = SqlQueueBroker(Queue(URL))", "__init__", "moving:new"),
        (BOTH, "__init__", "moving:queue --library celery"),
        (BOTH, "__init__", "moving --library dramatiq"),
    ],
)
def test_the_application_is_found(write, url, command, code, module, options):
    write(code, module)
    assert "Moved no tasks." in done(command, "env:OLD", "mail", "--app", *options.split(), env={"OLD": url})


@both_commands
def test_a_move_is_reported_as_json(write, url, queue, command):
    write(DRAMATIQ)
    report = json.loads(done(command, url, "mail", "--app", "moving", "--dry-run", "--json"))
    assert report | {"notes": []} == {"moved": {}, "dry_run": True, "ended": 0, "left": [], "notes": []}


def test_an_application_that_the_loader_attaches_is_found(write, url, database):
    write("app = Celery('moving')", "celery")
    settings = {"CELERY_LOADER": "sqlqueue.celery.loader:Loader", "CELERY_BROKER_URL": f"sqlqueue+{database.url}"}
    subprocess.run([*program(), "hand-back", url, "--app", "moving"], env=environment() | settings, check=True)


@pytest.mark.parametrize(
    ("code", "options", "words"),
    [
        ("", "", "no application"),
        ("", "--app moving", "neither an attached"),
        ("queue = Queue(URL)", "--app moving", "neither an attached"),
        ("app = Celery(fixups=[])", "--app moving:app", "also for hand-back"),
        (BOTH, "--app moving", "both libraries"),
        (f"{CELERY}\n{DRAMATIQ}", "--app moving", "several Queues"),
        (DRAMATIQ, "--app moving --library celery", "uses only dramatiq"),
        (DRAMATIQ, "--app moving --shard eu", "default_shard"),
        (DRAMATIQ, "--app moving --import moving.actors", "no module moving.actors"),
        (DRAMATIQ, "--app moving ,", "names no queue"),
        (DRAMATIQ, "--app moving redis://second", "one BROKER_URL first"),
    ],
)
def test_wrong_usage_is_refused(write, url, code, options, words):
    write(code)
    assert words in refused(2, "take-over", url, *options.split())


@both_commands
def test_missing_tables_are_found_by_a_dry_run(write, url, command):
    write(DRAMATIQ.replace("URL", "URL, prefix='other_'"))
    assert "migrate" in refused(1, command, url, "--app", "moving", "--dry-run")


@both_commands
def test_old_tables_are_found_by_a_dry_run(write, url, command, tmp_path):
    old = create_version(f"sqlite:///{tmp_path}/old.db", 3)
    write(DRAMATIQ.replace("URL", repr(old)))
    assert refused(1, command, url, "--app", "moving", "--dry-run").startswith("the tables have version 3")


@pytest.mark.parametrize(
    "form",
    [
        "env:NOT_SET",
        "mail",
        "postgresql://shop:{password}@{address}",
        "redis://:{password}/x@{address}",
        "amqp://{address}/{password}@{address}",
        "redis://:{password}@{address}x",
        "amqp://shop:{password}@{address}x",
        "redis://:{password}@{address}?unknown=1",
        "amqp://shop:{password}@{address}?unknown=1",
    ],
)
def test_a_bad_url_is_not_shown(write, redis, form):
    write(DRAMATIQ)
    line = refused(2, "hand-back", form.format(password=PASSWORD, address=f"127.0.0.1:{redis.port}"), "--app", "moving")
    assert "BROKER_URL" in line
    assert PASSWORD not in line


@pytest.mark.parametrize("kind", ["redis", "rabbitmq"])
@pytest.mark.filterwarnings("ignore:.*removed in Pika 2.0:DeprecationWarning")
def test_a_broker_that_cannot_be_used_is_one_line(write, request, kind):
    write(DRAMATIQ)
    server = request.getfixturevalue(kind)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for url in (server.url.replace(PASSWORD, f"{PASSWORD}x"), server.url.replace(str(server.port), str(closed.getsockname()[1]))):
            line = refused(1, "take-over", url, "--app", "moving")
            assert line.startswith("the broker cannot be used: ")
            assert PASSWORD not in line


def test_a_missing_client_is_named(write, rabbitmq):
    write(f"import sys\nsys.modules.update(pika=None)\n{DRAMATIQ}")
    command = [*program(), "hand-back", rabbitmq.url, "--app", "moving"]
    assert "dramatiq[rabbitmq]" in subprocess.run(command, env=environment(), check=False, capture_output=True, text=True).stderr


def test_a_sender_does_not_import_the_code_for_moves():
    code = f"{IMPORTS}import sys\nassert not [name for name in sys.modules if name.startswith('sqlqueue') and 'moving' in name]"
    subprocess.run([sys.executable, "-c", code], env=environment(), check=True)
