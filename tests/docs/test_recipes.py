"""
The recipes, followed as written: in a folder with the files of the page, with processes and real servers.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.support.manual import blocks, uses_an_adapter
from tests.support.servers import ASYNC_DRIVERS, SYNC_DRIVERS, Database, free_port
from tests.support.startup import python_path
from tests.support.startup.preloaded import run_python, start_python
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]


class Recipe:
    """Types the lines of a page in a folder that has its files."""

    def __init__(self, folder: Path, page: str, url: str, processes: ExitStack) -> None:
        self.folder = folder
        self.text = (ROOT / "docs/recipes" / page).read_text()
        self.processes = processes
        kept = {name: value for name, value in os.environ.items() if not name.startswith("SQLQUEUE_")}
        self.environment = kept | {"DATABASE_URL": url, "PYTHONPATH": python_path(ROOT)}
        self.save(self.text)

    def save(self, text: str) -> None:
        for name, code in re.findall(r"^```python\n# (\S+\.py)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            self.write(name, code)

    def write(self, name: str, code: str) -> None:
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(code)

    def add_the_shop(self) -> None:
        """The shop of the tutorial, with its tables."""
        tutorial = (ROOT / "docs/tutorial.md").read_text()
        self.save(tutorial.split("## Push it")[0])
        self.run("from shop import Base, engine, queue; Base.metadata.create_all(engine); queue.metadata.create_all(engine)")

    def lines(self) -> list[list[str]]:
        """The lines of each shell block."""
        return [block.splitlines() for block in re.findall(r"^```sh\n(.*?)^```$", self.text, re.MULTILINE | re.DOTALL)]

    def command(self, line: str) -> list[str]:
        """The arguments for Python."""
        program, *arguments = shlex.split(line)
        return [*([] if program == "python" else ["-m", program]), *arguments]

    def type(self, line: str) -> str:
        if line.startswith("export "):
            self.environment.update(re.findall(r'(\w+)="?([^" ]+)"?', line))
            return ""
        done = run_python(*self.command(line), cwd=self.folder, env=self.environment)
        assert done.returncode == 0, f"{line}\n{done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def run(self, code: str) -> str:
        self.write("typed.py", code)
        return self.type("python typed.py")

    def start(self, line: str) -> None:
        """Run a command until the end of the test."""
        process = start_python(*self.command(line), cwd=self.folder, env=self.environment)
        self.processes.callback(process.wait, timeout=30)
        self.processes.callback(process.terminate)


@pytest.fixture
def follow(tmp_path: Path, fresh_database: Database) -> Iterator[Callable[..., Recipe]]:
    with ExitStack() as processes:
        yield lambda page, driver=None: Recipe(tmp_path, page, fresh_database.url_with(driver) if driver else fresh_database.url, processes)


ORDER = "from shop import create_app; create_app().test_client().post('/orders', data={'email': 'ann@example.com'})"


@pytest.mark.any_database
@pytest.mark.drivers(SYNC_DRIVERS)
def test_a_flask_application_adopts_the_queue(follow, fresh_database, driver):
    flask = follow("flask.md", driver)
    [setup, running] = flask.lines()
    printed = [flask.type(line) for line in setup]
    assert "to apply it, run: flask db upgrade" in printed[2]
    assert "No new upgrade operations detected" in flask.type("flask db check")
    assert running == ["flask --app shop run", 'sqlqueue work --app "shop:create_app()" --verbose']
    flask.run(ORDER)
    assert "1 done" in flask.type(f"{running[1]} --stop-when-empty")
    assert fresh_database.committed("SELECT receipts FROM orders") == [(1,)]


@pytest.mark.databases("sqlite")  # the page says so
def test_the_tests_of_the_flask_application_pass(follow: Callable[[str], Recipe]) -> None:
    assert "1 passed" in follow("flask.md").type("pytest test_orders.py")


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_flask_test_that_is_rolled_back_leaves_nothing_behind(follow, fresh_database):
    assert "1 passed" in follow("flask.md").type("pytest test_rolled_back.py")
    assert fresh_database.committed("SELECT id FROM orders UNION SELECT id FROM sqlqueue_jobs") == []


@pytest.mark.drivers(SYNC_DRIVERS)
def test_a_sqlmodel_session_pushes_and_handles_a_job(follow, fresh_database, driver):
    page = follow("sqlmodel.md", driver)
    [code] = re.findall(r"^```python\n(.*?)^```$", page.text, re.MULTILINE | re.DOTALL)
    assert page.run(code.replace("sqlite:///shop.db", fresh_database.url_with(driver))) == "Good morning, ann@example.com\n"
    assert fresh_database.committed("SELECT email, greeted FROM customer") == [("ann@example.com", True)]


@pytest.mark.any_database
@pytest.mark.drivers(ASYNC_DRIVERS)
def test_an_application_with_fastapi_answers_and_runs_its_jobs(follow, fresh_database, driver):
    fastapi = follow("fastapi.md", driver)
    [_, serve], [order, show], [work] = fastapi.lines()
    port = free_port()
    fastapi.start(f"{serve} --port {port}")

    def curl(line: str) -> Any:
        *options, address = shlex.split(line)[1:]
        request = urllib.request.Request(f"http://{address.replace('8000', str(port))}", method="POST" if "POST" in options else "GET")
        with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
            return json.load(answer)

    eventually(lambda: answers(lambda: curl("curl localhost:8000/openapi.json")))
    assert curl(order) == {"id": 1, "job": 1}
    eventually(lambda: curl(show) == {"state": "done", "result": "receipt 1-1"})

    def place_orders():
        with ThreadPoolExecutor(4) as customers:
            return [answer["id"] for answer in customers.map(curl, [order] * 30)]

    acknowledged = [1, *place_orders()]
    fastapi.start(work)
    eventually(lambda: fresh_database.committed("SELECT count(*) FROM sqlqueue_workers") == [(2,)])
    acknowledged += place_orders()
    eventually(lambda: not fresh_database.committed("SELECT id FROM sqlqueue_jobs"))
    assert fresh_database.committed("SELECT id, receipts FROM orders ORDER BY id") == [(id, 1) for id in sorted(acknowledged)]


def answers(ask: Callable[[], object]) -> bool:
    try:
        return bool(ask())
    except OSError:
        return False


DJANGO = {
    "shop/models.py": """
from django.db import models

class Order(models.Model):
    email = models.CharField(max_length=200)
    receipts = models.IntegerField(default=0)
""",
    "settings.py": """
import os
import pymysql
from sqlalchemy import make_url

pymysql.install_as_MySQLdb()
url = make_url(os.environ["DATABASE_URL"])
backend = {"sqlite": "sqlite3"}.get(url.get_backend_name(), url.get_backend_name())
access = {"NAME": url.database, "USER": url.username, "PASSWORD": url.password, "HOST": url.host, "PORT": url.port}
DATABASES = {"default": {"ENGINE": f"django.db.backends.{backend}", **{name: value or "" for name, value in access.items()}}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["shop"]
""",
    "orders.py": """
import worker
from django.db import connection, transaction
from shop.jobs import send_receipt
from shop.models import Order
from shop.orders import place_order
from shop.queue import django_engine, queue
from sqlqueue import NotTransactional

with connection.schema_editor() as editor:
    editor.create_model(Order)
place_order("ann@example.com")
try:
    with transaction.atomic():
        place_order("dave@example.com")
        raise InterruptedError
except InterruptedError:
    print(Order.objects.count(), "order and", queue.size("default"), "job")
try:
    with django_engine.connect() as session:
        send_receipt.push(session, 1)
except NotTransactional:
    print("refused")
""",
}


def test_django_and_the_queue_share_a_transaction(follow: Callable[[str], Recipe], fresh_database: Database) -> None:
    django = follow("django.md")
    for name, code in DJANGO.items():
        django.write(name, code)
    [[migrate, work]] = django.lines()
    django.type(migrate)
    assert django.type("python orders.py") == "1 order and 1 job\nrefused\n"
    assert "1 done" in django.type(f"{work} --stop-when-empty")
    assert fresh_database.committed("SELECT receipts FROM shop_order") == [(1,)]


@pytest.mark.databases("sqlite")
def test_sentry_gets_the_failed_job_with_its_name(follow: Callable[[str], Recipe]) -> None:
    sentry = follow("sentry.md")
    sentry.add_the_shop()
    sentry.run("from shop import *\nwith queue.begin() as session: place_order(session, 'nowhere')")
    [[work]] = sentry.lines()
    setup = (sentry.folder / "monitoring.py").read_text()
    collecting = "from tests.support.sentry_transport import Collecting\n"
    sentry.write("monitoring.py", collecting + setup.replace("integrations=", "transport=Collecting, integrations="))
    sentry.environment["SENTRY_DSN"] = "http://key@sentry.invalid/1"
    sentry.type(f"{work} --max-jobs 2")
    [sent] = sentry.folder.glob("*.sentry")
    [event] = [item for item in map(json.loads, sent.read_text().splitlines()) if item["kind"] == "event"]
    assert event["exception"]["values"][-1]["value"] == "the address has no @"
    assert event["tags"] == {"job": "send_receipt", "queue": "default"}


@pytest.fixture
def celery(follow: Callable[[str], Recipe], fresh_database: Database) -> Recipe:
    page = follow("celery.md")
    page.environment["SHOP_URL"] = fresh_database.url
    page.add_the_shop()
    return page


@pytest.mark.databases("sqlite")
def test_a_celery_task_runs_without_a_broker(celery: Recipe) -> None:
    [[send, work]] = celery.lines()
    celery.type(send)
    celery.type("export SQLQUEUE_WORKER_OPTIONS=--stop-when-empty")
    assert "invoice for order 1" in celery.type(work)


@pytest.mark.databases("sqlite")
def test_a_dramatiq_actor_runs_without_a_broker(follow: Callable[[str], Recipe]) -> None:
    dramatiq = follow("dramatiq-rq-arq.md")
    dramatiq.add_the_shop()
    [[send, work]] = dramatiq.lines()
    dramatiq.type(send)
    dramatiq.environment["SQLQUEUE_WORKER_OPTIONS"] = "--max-jobs 1"
    assert "3 words" in dramatiq.type(work)


BEFORE_THE_README = """
import celery
from shop import Order, Session, engine, queue

app, session, order = celery.Celery(), Session(engine), Order(id=7)

@app.task
def send_invoice(user_id):
    print("invoice for", user_id)
"""


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("ending", "printed"), [("commit", "invoice for 7\n"), ("rollback", "")])
def test_the_celery_task_of_the_readme_joins_the_transaction(celery: Recipe, ending: str, printed: str) -> None:
    [code] = filter(uses_an_adapter, blocks("README.md", "python"))
    assert celery.run(f"{BEFORE_THE_README}{code.replace('session.commit', f'session.{ending}')}queue.drain()") == printed


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("ending", "tasks"), [("commit", 2), ("rollback", 1)])
def test_a_send_joins_until_the_transaction_ends(celery: Recipe, fresh_database: Database, ending: str, tasks: int) -> None:
    celery.save((ROOT / "docs/guides/pushing.md").read_text().replace("session.commit", f"session.{ending}"))
    celery.type("python checkout.py")
    assert fresh_database.committed("SELECT name FROM sqlqueue_jobs") == [("billing.send_invoice",)] * tasks


A_TASK = """
from celery import Celery
from sqlqueue.celery import attach

attach(tasks := Celery(broker="amqp://unused"), queue)

@tasks.task
def task(ending): ...
"""
ENDINGS = ("commit", "rollback", "nothing", "abort", "error")
FASTAPI_REQUESTS = f"""
from fastapi import BackgroundTasks, HTTPException
from fastapi.testclient import TestClient
from dependencies import joined
from shop_api import app, queue
{A_TASK}
@app.post("/{{ending}}")
async def send(ending: str, later: BackgroundTasks, session=joined):
    later.add_task(lambda: 1 / 0)
    task.apply_async((ending,), countdown=3600)
    if ending in ("commit", "rollback"):
        await getattr(session, ending)()
    elif ending != "nothing":
        raise HTTPException(409) if ending == "abort" else KeyError

with TestClient(app, raise_server_exceptions=False) as client:
    assert [client.post(f"/{{ending}}").status_code for ending in {ENDINGS}] == [200, 200, 200, 409, 500]
"""
FLASK_REQUESTS = f"""
from flask import abort
from hooks import join_each_request
from shop import create_app, db, queue
{A_TASK}
join_each_request(app := create_app())

@app.post("/<ending>")
def send(ending):
    task.delay(ending)
    if ending in ("commit", "rollback"):
        getattr(db.session, ending)()
    elif ending != "nothing":
        raise abort(409) if ending == "abort" else KeyError
    return ""

with app.app_context():
    db.create_all()
assert [app.test_client().post(f"/{{ending}}").status_code for ending in {ENDINGS}] == [200, 200, 200, 409, 500]
"""


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    ("page", "driver", "requests"),
    [("fastapi.md", "aiosqlite", FASTAPI_REQUESTS), ("flask.md", None, FLASK_REQUESTS)],
    ids=["fastapi", "flask"],
)
def test_a_request_sends_its_task_unless_it_rolls_back_or_fails(follow, fresh_database, page, driver, requests):
    application = follow(page, driver)
    application.save((ROOT / "docs/guides/pushing.md").read_text())
    application.run(requests)
    rows = fresh_database.committed("SELECT payload FROM sqlqueue_jobs ORDER BY id")
    assert [json.loads(payload)["ending"] for (payload,) in rows] == ["commit", "nothing"]


@pytest.mark.databases("sqlite")
def test_the_stored_format_of_a_task_is_as_the_reference_shows(celery: Recipe, fresh_database: Database) -> None:
    celery.run("from billing import send_invoice; send_invoice.delay(7)")
    [shown], [(payload,)] = (
        map(json.loads, blocks("docs/reference/tasks.md", "json")),
        fresh_database.committed("SELECT payload FROM sqlqueue_jobs"),
    )
    stored = json.loads(payload)
    stored["$sqlqueue"]["task"] |= {"id": "…", "revoked_by": ["…"]}
    stored["$message"] |= {"embed": {}, "headers": {}, "properties": {}}
    assert stored == shown


UPLOAD = """
from tasks import db, resize

resize.enqueue(3)
db.rollback()
resize.enqueue(1)
db.commit()
resize.enqueue_now(2, width=400)
"""


@pytest.mark.databases("sqlite")
def test_jobs_are_enqueued_with_and_without_a_commit(celery: Recipe) -> None:
    celery.run(UPLOAD)
    printed = celery.type("sqlqueue work --app tasks:queue --stop-when-empty --concurrency 1")
    assert re.findall(r"picture (\d) is (\d+) wide", printed) == [("1", "800"), ("2", "400")]


@pytest.mark.databases("sqlite")
def test_the_middleware_for_a_base_class_commits_what_a_handler_enqueues(celery: Recipe) -> None:
    celery.run("from base import resize_all; resize_all.enqueue_now(1, 2)")
    printed = celery.type("sqlqueue work --app base:queue --stop-when-empty --concurrency 1")
    assert "starting base.resize_all" in printed
    assert re.findall(r"picture (\d) is 800 wide", printed) == ["1", "2"]


EXPORTS = """
from exports import export_orders, export_status, queue

other = queue.job(name="other", keep=60)(lambda user_id: "secret").enqueue_now(7).id
own = export_orders.enqueue_now(7).id
assert export_status(own, 7)["file"] is None
assert export_status(own, 8) is None
queue.drain().assert_all_done()
assert export_status(own, 8) is export_status(other, 7) is export_status(own + 1, 7) is None
print(export_status(own, 7))
"""


@pytest.mark.databases("sqlite")
def test_only_its_owner_sees_an_export(celery: Recipe) -> None:
    celery.save((ROOT / "docs/guides/results.md").read_text())
    assert celery.run(EXPORTS) == "{'state': 'done', 'file': 'orders-7.csv'}\n"


TO_CELERY = """
from uuid import UUID
from bridge import queue, send_task

with queue.begin() as session:
    send_task.push(session, "pictures.crop", [UUID(int=1)], {"width": 400}, countdown=0)
print(dict(queue.drain().counts))
"""
PICTURES = """
from pathlib import Path
from celery import Celery

app = Celery("pictures")

@app.task(name="pictures.crop")
def crop(picture_id, width):
    Path(f"{picture_id.int}-{width}.png").touch()
"""


@pytest.fixture
def dead_redis() -> Iterator[str]:
    """The URL of a port that refuses connections, and that nobody else can take."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"redis://127.0.0.1:{reserved.getsockname()[1]}"


@pytest.fixture
def bridge(celery: Recipe) -> Recipe:
    celery.save((ROOT / "docs/guides/relay.md").read_text())
    return celery


@pytest.mark.databases("sqlite")
def test_the_bridge_sends_a_task_to_a_worker_of_celery(bridge: Recipe, dead_redis: str) -> None:
    bridge.environment |= {"CELERY_BROKER_URL": "sqla+sqlite:///broker.db", "CELERY_RESULT_BACKEND": dead_redis}
    assert "{'done': 1}" in bridge.run(TO_CELERY)
    del bridge.environment["CELERY_RESULT_BACKEND"]
    bridge.write("pictures.py", PICTURES)
    bridge.start("celery -A pictures worker --pool solo")
    eventually((bridge.folder / "1-400.png").exists)


@pytest.mark.databases("sqlite")
def test_the_bridge_uses_no_attempt_while_redis_is_down(bridge: Recipe, dead_redis: str) -> None:
    bridge.environment |= {"CELERY_BROKER_URL": dead_redis, "CELERY_RESULT_BACKEND": dead_redis}
    assert "{'released': 1}" in bridge.run(TO_CELERY)


PYRAMID_ORDERS = """
from pyramid.request import Request
from sqlalchemy import engine_from_config
from shop import views
from shop.models import Base
from worker import app

def place_order(email):
    return Request.blank("/orders", POST={"email": email}).get_response(app)

def enqueue_and_fail(order_id, enqueue=views.send_receipt.enqueue):
    enqueue(order_id)
    raise InterruptedError

Base.metadata.create_all(engine_from_config(app.registry.settings))
print(place_order("ann@example.com").json)
views.send_receipt.enqueue = enqueue_and_fail
try:
    place_order("dave@example.com")
except InterruptedError:
    print("aborted")
"""


@pytest.mark.any_database
def test_the_transaction_manager_of_pyramid_commits_jobs(follow: Callable[[str], Recipe], fresh_database: Database) -> None:
    pyramid = follow("pyramid.md")
    pyramid.write("production.ini", f"[app:main]\nuse = call:shop:main\nsqlalchemy.url = {fresh_database.url.replace('%', '%%')}\n")
    [[migrate, work]] = pyramid.lines()
    pyramid.type(migrate)
    assert pyramid.run(PYRAMID_ORDERS).startswith("{'id': 1}\naborted\n")
    printed = pyramid.type(f"{work} --stop-when-empty")
    assert "pack order 1" in printed
    assert "2 done" in printed
    assert fresh_database.committed("SELECT email, receipts FROM orders") == [("ann@example.com", 1)]
    assert not fresh_database.committed("SELECT id FROM sqlqueue_jobs")


JOINING_IN_DJANGO = """
from contextlib import suppress
import django
from celery import Celery
from django.db import transaction
from sqlqueue.celery import attach

django.setup()
queue.metadata.create_all(create_engine(url))
app = Celery("shop", broker="memory://")
attach(app, queue)

@app.task
def note(value): ...

with django_engine.connect() as session, queue.joining(session):
    with transaction.atomic():
        note.delay_on_commit("first")
    with transaction.atomic():
        note.delay_on_commit("hook")
        note.delay("joined")
    with suppress(InterruptedError), transaction.atomic():
        note.delay("dropped")
        note.delay_on_commit("dropped")
        raise InterruptedError
    note.delay("outside")
print(*(queue.arguments(id)["value"] for id in sorted(job.id for job in queue.find())))
"""


@pytest.mark.integration
@pytest.mark.databases("sqlite", "postgresql", "mysql")
def test_a_send_commits_by_itself_while_django_has_no_transaction(fresh_database, tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/jobs.py").touch()
    (tmp_path / "settings.py").write_text(DJANGO["settings.py"])
    recipe = blocks("docs/recipes/django.md", "python")[0]
    environment = os.environ | {"DATABASE_URL": fresh_database.url, "DJANGO_SETTINGS_MODULE": "settings"}
    command = [sys.executable, "-c", recipe + JOINING_IN_DJANGO]
    output = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True, timeout=60)
    assert output == "first joined hook outside\n"
