"""
With the loader, a broker URL attaches a program that never names sqlqueue.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import kombu
import pytest
from celery import Celery

from sqlqueue import ArgumentError, NotConfigured, OptionError, Queue, RegistrationError
from sqlqueue.celery import attach, queue_of
from sqlqueue.testing import Clock
from tests.support.cli import done
from tests.support.cli_process import environment
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.any_database

SHOP = """
from celery import Celery

app = Celery("shop", broker="memory://")
app.conf.timezone

@app.task
def add(a, b):
    return a + b
"""


@pytest.fixture
def url(queue, database, monkeypatch):
    monkeypatch.setenv("CELERY_LOADER", "sqlqueue.celery.loader:Loader")
    monkeypatch.setattr("sqlqueue.celery._settings._queues", queues := {})
    yield f"sqlqueue+{database.url}"
    for made in queues.values():
        made.close()


def new_app(**settings):
    # The transport keeps an application that is not attached away from Celery's default broker.
    return Celery("shop", set_as_current=False, fixups=[], broker_transport="memory", **settings)


@pytest.mark.every_database
def test_applications_with_one_url_share_a_queue_which_can_join_a_transaction(url, queue, database):
    app = new_app(broker=url)
    plain = new_app(broker=f"sqlqueue+{url.split('+')[1].split(':')[0]}://{url.partition('://')[2]}")
    app.send_task("kept")
    assert queue_of(app) is queue_of(plain)
    with queue_of(app).begin() as session, queue_of(app).joining(session):
        plain.send_task("dropped")
        session.rollback()
    assert [job.name for job in queue.find()] == ["kept"]
    assert "kept" in done("jobs", "list", "--url", url)


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("way", ["attribute", "update", "object", "namespace", "old", "variable"])
def test_the_url_can_be_set_in_any_way(url, queue, monkeypatch, way, is_late):
    app = new_app()
    if is_late:
        assert app.control
    {
        "attribute": lambda: setattr(app.conf, "broker_url", url),
        "update": lambda: app.conf.update(broker_url=url),
        "object": lambda: app.config_from_object({"broker_url": url}),
        "namespace": lambda: app.config_from_object(SimpleNamespace(CELERY_BROKER_URL=url), namespace="CELERY"),
        "old": lambda: app.config_from_object({"BROKER_URL": url}),
        "variable": lambda: monkeypatch.setenv("CELERY_BROKER_URL", url),
    }[way]()
    app.send_task("any", countdown=is_late)
    assert len(queue.find()) == 1


def test_control_can_be_the_first_use_in_a_process(url):
    code = "import celery, sys; app = celery.Celery(broker=sys.argv[1]); print(app.control.ping(), app.control.purge())"
    assert subprocess.check_output([sys.executable, "-c", code, url], env=environment(), text=True) == "[] 0\n"


def test_any_use_can_be_the_first(url, queue):
    app = new_app(broker=url)
    with ThreadPoolExecutor(4) as threads:
        assert app.conf.broker_url
        list(threads.map(app.send_task, "abcd"))
    assert new_app(broker=url).connection().channel().queue_declare("celery", passive=True).message_count == 4
    assert new_app(broker=url).control.purge() == 4


def test_another_broker_is_left_alone_until_the_url_changes(url, queue):
    app = new_app(broker="memory://", task_default_queue="left-alone")
    app.send_task("any")
    assert app.control.purge() == 1
    with pytest.raises(NotConfigured, match="not attached"):
        queue_of(app)
    app.conf.broker_url = url
    app.send_task("any")
    with app.pool.acquire() as connection:
        assert connection.channel().queue_declare("left-alone", passive=True).message_count == 1


def test_another_loader_is_left_alone(url):
    with pytest.raises(NotConfigured, match="CELERY_LOADER"):
        new_app(broker=url, loader="app").send_task("any")


def test_attach_wins_unless_it_comes_after_the_first_use(url, queue):
    app = new_app(broker=url)
    assert app.conf.broker_url
    attach(app, queue)
    assert queue_of(app) is queue
    (late := new_app(broker=url)).send_task("any")
    with pytest.raises(RegistrationError, match="before its first use"):
        attach(late, queue)


def test_options_come_from_settings_or_variables(url, tmp_path, monkeypatch):
    url = f"sqlqueue+sqlite:///{tmp_path}/other.db"
    done("migrate", "--url", url, "--prefix", "q_")
    monkeypatch.setenv("CELERY_SQLQUEUE_FIRST_PRIORITY", "lowest")
    app = new_app(broker=url)
    app.config_from_object({"CELERY_SQLQUEUE_PREFIX": "q_"}, namespace="CELERY")
    app.send_task("any", priority=3)
    with Queue(url, prefix="q_") as queue:
        assert queue.find()[0].priority == -3


def test_a_priority_warns_that_its_direction_is_not_known(url):
    app = Celery("shop", set_as_current=False, fixups=[], broker=url)
    with pytest.warns(Warning, match="CELERY_SQLQUEUE_FIRST_PRIORITY"):
        app.send_task("any", priority=3)


def test_separate_urls_for_reading_and_writing_are_refused(url):
    with pytest.raises(NotConfigured, match="broker_read_url"):
        new_app(broker=url, broker_read_url="memory://").send_task("any")


def test_the_report_hides_the_password(url):
    report = new_app(broker="sqlqueue+postgresql://ann:secret@db.invalid/shop?password=secret").bugreport()
    assert "db.invalid" in report
    assert "secret" not in report


@pytest.mark.every_database
def test_kombu_alone_counts_a_queue_but_carries_no_message(url):
    app = new_app(broker=url)
    for name in ("mail", "mail", "other"):
        app.send_task("any", queue=name)
    with kombu.Connection(url) as connection, connection.SimpleQueue("mail") as mail:
        assert mail.qsize() == 2
        with pytest.raises(NotConfigured, match="no broker"):
            mail.put({})
        with pytest.raises(NotConfigured, match="no broker"):
            mail.get_nowait()


@pytest.mark.parametrize(("names", "moved"), [("mail", ["mail"]), (" mail, pdf ,", ["mail", "pdf"]), ("", []), (None, ["mail", "pdf"])])
def test_variables_move_some_queues_and_leave_the_brokers_url(url, queue, database, monkeypatch, *, names, moved):
    monkeypatch.setenv("CELERY_SQLQUEUE_URL", database.url)
    if names is not None:
        monkeypatch.setenv("CELERY_SQLQUEUE_QUEUES", names)
    app = new_app(broker="memory://")
    control = app.control  # from before the application is attached
    for name in ("mail", "pdf"):
        app.send_task("any", queue=name)
    assert sorted(job.queue for job in queue.find()) == moved
    assert control.ping(timeout=0.01) == []
    with kombu.Connection("memory://") as connection:
        assert sum(map(connection.default_channel.queue_purge, ("mail", "pdf"))) == 2 - len(moved)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"broker_url": "memory://", "sqlqueue_queues": ["mail"]}, "needs CELERY_SQLQUEUE_URL"),
        ({"sqlqueue_queues": ["mail"]}, "has to name the broker of the others"),
        ({"sqlqueue_queue": "mail"}, "use CELERY_SQLQUEUE_QUEUES"),
        ({"sqlqueue_queues": "[mail]"}, "each part of CELERY_SQLQUEUE_QUEUES"),
        ({"sqlqueue_url": "sqlite:///other.db"}, "different databases"),
        ({"sqlqueue_max_payload": "large"}, "CELERY_SQLQUEUE_MAX_PAYLOAD must be a size"),
        ({"sqlqueue_keep_failed": "long"}, "CELERY_SQLQUEUE_KEEP_FAILED must be"),
    ],
)
def test_settings_that_cannot_work_are_refused(url, settings, problem):
    app = new_app()
    app.conf.update({"broker_url": url, **settings})
    with pytest.raises((NotConfigured, OptionError), match=problem):
        app.send_task("any")


def test_the_error_for_a_large_message_names_the_variable_that_admits_it(url, queue, monkeypatch):
    large = ["x" * 1_200_000]
    with pytest.raises(ArgumentError, match="more than CELERY_SQLQUEUE_MAX_PAYLOAD=1048576"):
        new_app(broker=url).send_task("any", large)
    monkeypatch.setenv("CELERY_SQLQUEUE_MAX_PAYLOAD", "2M")
    new_app(broker=url).send_task("any", large)
    assert len(queue.find()) == 1


def test_a_variable_lets_workers_delete_old_failed_tasks(url, queue, make_app, monkeypatch):
    monkeypatch.setenv("CELERY_SQLQUEUE_KEEP_FAILED", "7d")
    app = make_app(broker_url=url)
    app.task(name="fail")(lambda: 1 / 0).delay()
    queue_of(app).drain()
    for days, left in ((6, 1), (2, 0)):
        Clock(queue).advance(days=days)
        with SteppedWorker(queue_of(app)) as worker:
            worker.maintain(61)
        assert len(queue.failed.list()) == left


@pytest.mark.slow
def test_purge_is_refused_if_its_command_line_names_another_broker(url, queue, database, tmp_path, monkeypatch):
    def purge(*flags, action="purge -f"):
        command = [sys.executable, "-m", "celery", "-A", "shop", *flags, *action.split()]
        variables = environment() | {"SQLQUEUE_WORKER_OPTIONS": "--stop-when-empty"}
        return subprocess.run(command, cwd=tmp_path, env=variables, text=True, capture_output=True, timeout=PATIENCE, check=False)

    (tmp_path / "shop.py").write_text(SHOP)
    monkeypatch.setenv("CELERY_SQLQUEUE_URL", database.url)
    monkeypatch.setenv("CELERY_BROKER_URL", "memory://")
    app = new_app()
    app.send_task("any")
    refused = purge("-b", "memory://")
    assert (refused.returncode, len(queue.find())) == (2, 1)
    assert "leave out -b" in refused.stderr
    assert "Purged 1 " in purge("-b", url).stdout
    app.send_task("any")
    assert "Purged 1 " in purge().stdout
    app.send_task("any")
    (tmp_path / "shop.py").write_text(f"{SHOP}import sqlqueue.celery\nsqlqueue.celery.attach(app, sqlqueue.Queue({url!r}))")
    assert "leave out -b" in purge("-b", "sqlqueue+sqlite:///other.db").stderr
    assert (purge("-b", "memory://", action="worker -P solo --purge").returncode, queue.find()) == (0, [])


def test_without_an_application_celeryconfig_is_still_read(url, tmp_path):
    (tmp_path / "celeryconfig.py").write_text("broker_url = 'memory://'")
    code = "import celery; print(celery.current_app.conf.broker_url)"
    assert subprocess.check_output([sys.executable, "-c", code], env=environment(), cwd=tmp_path, text=True) == "memory://\n"


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_celerys_commands_run_and_see_a_killed_worker_at_once(url, queue, tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    celery = [sys.executable, "-m", "celery", "-A", "shop", "-b", url]
    options = {"cwd": tmp_path, "env": environment(), "text": True, "stdout": subprocess.PIPE}
    app = new_app(broker=url)
    app.send_task("shop.add", (1, 2))
    with subprocess.Popen([*celery, "worker", "-P", "solo", "-n", "one@here"], **options) as worker:
        try:
            eventually(lambda: not queue.find())
            asked = subprocess.run([*celery, "inspect", "registered", "-d", "one@here", "--json"], timeout=PATIENCE, check=True, **options)
        finally:
            worker.kill()
        os.waitid(os.P_PID, worker.pid, os.WEXITED | os.WNOWAIT)
        assert app.control.ping() == []
    assert json.loads(asked.stdout) == {"one@here": ["shop.add"]}
    assert subprocess.run([*celery, "status"], timeout=PATIENCE, check=False, **options).returncode == os.EX_UNAVAILABLE
