"""
The examples: their applications on every database, their own tests, and their workers as processes.
"""

from __future__ import annotations

import importlib
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from fastapi.testclient import TestClient
from prometheus_client import REGISTRY

from sqlqueue.testing import Clock
from tests.support.cli_process import environment, program
from tests.support.manual import parse
from tests.support.nested_pytest import run_pytest
from tests.support.servers import ASYNC_DRIVERS, SYNC_DRIVERS, Database
from tests.support.workers import eventually

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples"
PACKAGES = {
    "agent": "AGENT_TEST_URL",
    "fastapi_orders": "ORDERS_TEST_URL",
    "flask_signups": "SIGNUPS_TEST_URL",
    "fulfilment": "FULFILMENT_TEST_URL",
    "workflows": "WORKFLOWS_TEST_URL",
    "webhooks": "WEBHOOKS_TEST_URL",
}


@pytest.fixture
def load(fresh_database: Database, driver: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], Any]]:
    """Import an example's application on an empty database, as a program that starts in its folder does."""
    loaded: list[str] = []
    register = Mock(wraps=REGISTRY.register)
    monkeypatch.setattr(REGISTRY, "register", register)

    def load(package: str) -> Any:
        monkeypatch.setenv("DATABASE_URL", fresh_database.url_with(driver))
        monkeypatch.syspath_prepend(EXAMPLES)
        loaded.append(package)
        return importlib.import_module(f"{package}.app")

    yield load
    for call in register.call_args_list:  # the next import registers the same metrics
        REGISTRY.unregister(*call.args)
    for package in loaded:
        sys.modules[f"{package}.jobs"].queue.close()
        for module in [name for name in sys.modules if name.split(".")[0] == package]:
            del sys.modules[module]


@pytest.fixture
def copied(tmp_path: Path) -> Path:
    """The folder of the examples, outside of the repository and its settings."""
    return Path(shutil.copytree(EXAMPLES, tmp_path / "examples", ignore=shutil.ignore_patterns(".*", "__pycache__", "*.db")))


def work(package: str, *arguments: str) -> str:
    """Let a worker process drain the queue of the loaded example. Returns its output."""
    ran = subprocess.run(
        [*program(), "work", "--app", f"{package}.jobs:queue", "--stop-when-empty", "--verbose", *arguments],
        cwd=EXAMPLES,
        env=environment() | {"DATABASE_URL": os.environ["DATABASE_URL"]},
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert ran.returncode == 0, ran.stderr
    return ran.stdout + ran.stderr


def order(client: TestClient, token: str = "tok_1") -> int:
    response = client.post("/orders", json={"email": "ann@example.com", "token": token}, headers={"X-Request-ID": "r-1"})
    assert response.status_code == 201
    return int(response.json()["id"])


@pytest.mark.drivers(ASYNC_DRIVERS)
def test_orders_are_worked_in_the_process_that_takes_them(load: Callable[[str], Any], fresh_database: Database) -> None:
    app = load("fastapi_orders")
    with TestClient(app.app) as client:
        paid, declined = order(client), order(client, "tok_declined")
        eventually(lambda: client.get(f"/orders/{paid}").json()["status"] == "paid")
        [failed] = eventually(lambda: client.get("/failed").json())
        assert "not recorded" in failed["error"], "the token is marked as sensitive, and a message might quote it"
        assert client.post(f"/failed/{failed['id']}/retry").status_code == 202
        eventually(lambda: [job for job in client.get("/failed").json() if job["id"] == failed["id"]])
        assert client.get(f"/orders/{declined}").json()["status"] == "placed"
        assert client.get("/orders/77").status_code == 404
        assert client.post("/failed/77/retry").status_code == 404
        eventually(lambda: shipments(fresh_database) == [paid])
        assert "orders_shipments_total 1.0" in client.get("/metrics/").text
    assert fresh_database.committed("SELECT id, status FROM orders ORDER BY id") == [(paid, "paid"), (declined, "placed")]


def shipments(database: Database) -> list[int]:
    return [order_id for (order_id,) in database.committed("SELECT order_id FROM shipments")]


@pytest.mark.any_database
@pytest.mark.drivers(ASYNC_DRIVERS)
def test_orders_are_worked_by_a_process_of_its_own(
    load: Callable[[str], Any], fresh_database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("WORKER", "no")
    app = load("fastapi_orders")
    with TestClient(app.app) as client:
        paid = order(client)
        said = work("fastapi_orders")
        assert client.get(f"/orders/{paid}").json()["status"] == "paid"
        assert shipments(fresh_database) == [paid]
        assert f"Order {paid} is paid. (request r-1)" in said  # of the request, through the event, to its subscriber
        assert "tok_1" not in said
        assert f'"order {paid} is ready to ship", "job_id": ' in said


@pytest.mark.any_database
@pytest.mark.drivers(SYNC_DRIVERS)
def test_people_sign_up_and_a_process_does_the_rest(load: Callable[[str], Any], fresh_database: Database) -> None:
    app = load("flask_signups")
    client = app.app.test_client()
    assert app.app.test_cli_runner().invoke(args=["create-tables"]).exit_code == 0
    assert client.post("/accounts", data={"email": "ann@example.com"}, headers={"X-Tenant": "north"}).status_code == 201
    assert client.post("/accounts", data={"email": "ann@example.com"}).status_code == 409
    assert client.post("/accounts", data={"email": "bob@example.com", "invited_by": "ann@example.com"}).status_code == 201
    assert client.put("/accounts/1", data={"name": "Ann"}).status_code == 204
    assert client.put("/accounts/77", data={"name": "Ann"}).status_code == 404
    assert [client.post("/passwords", data={"email": "ann@example.com"}).status_code for _ in range(2)] == [202, 429]
    with app.queue.begin() as session:
        app.give_bonus.options(max_attempts=1).push(session, "nobody@example.com")
    said = work("flask_signups", "--queue", "mail")
    assert "3 done" in said
    assert "mail to ann@example.com in the name of north" in said
    work("flask_signups")
    Clock(app.queue).advance(seconds=5)  # the accounts have been left alone
    work("flask_signups")
    accounts = fresh_database.committed("SELECT credit, found_as FROM accounts ORDER BY id")
    assert accounts == [(5, "Ann ann@example.com 5"), (0, "bob@example.com 0")]
    assert "give_bonus" in client.get("/failed").text
    [failed] = app.queue.failed.list()
    assert client.post(f"/failed/{failed.id}/retry").status_code == 302
    assert "None." in client.get("/failed").text
    assert {row.queue: row.total for row in app.queue.stats()} == {"default": 1}


@pytest.mark.any_database
@pytest.mark.drivers(SYNC_DRIVERS)
def test_an_import_and_webhooks_are_worked_by_a_process(fresh_database: Database, driver: str) -> None:
    settings: Any = {"cwd": EXAMPLES, "env": environment() | {"DATABASE_URL": fresh_database.url_with(driver)}, "text": True}
    started = subprocess.run([sys.executable, "-m", "workflows.app"], **settings, capture_output=True, timeout=60, check=True)
    assert started.stdout == "import 1 has started\n"
    options = ["--app", "workflows.app:queue"]
    subprocess.run([*program(), "work", *options, "--stop-when-empty"], **settings, capture_output=True, timeout=60, check=True)
    shown = subprocess.run([*program(), "batches", "show", "1", *options], **settings, capture_output=True, timeout=60, check=True)
    assert "300 of 300 members ended (100 %)" in shown.stdout
    assert fresh_database.committed("SELECT count(*) FROM items") == [(300,)]


@pytest.mark.any_database
def test_an_order_is_placed_and_paid_from_the_command_line(fresh_database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    def shop(*arguments: str) -> str:
        settings: Any = {"cwd": EXAMPLES, "env": environment() | {"DATABASE_URL": fresh_database.url}, "text": True, "timeout": 60}
        return subprocess.check_output([sys.executable, "-m", "fulfilment.app", *arguments], **settings)

    monkeypatch.setenv("DATABASE_URL", fresh_database.url)
    assert shop("order") == "order 1 has to be paid within a minute\n"
    assert shop("pay", "1") == "accepted\n"
    assert "please pay for order 1" in work("fulfilment")
    assert fresh_database.committed("SELECT event FROM ledger ORDER BY id") == [("reserved",), ("shipped",)]


@pytest.mark.any_database
@pytest.mark.drivers(SYNC_DRIVERS)
@pytest.mark.parametrize("package", ["flask_signups", "fulfilment", "workflows"])
def test_the_tests_of_the_examples_pass(package, fresh_database, driver, copied, monkeypatch):
    run_tests_of(package, fresh_database.url_with(driver), copied, monkeypatch)


@pytest.mark.any_database
@pytest.mark.drivers(ASYNC_DRIVERS)
@pytest.mark.parametrize("package", ["agent", "fastapi_orders"])
def test_the_tests_of_the_async_examples_pass(package, fresh_database, driver, copied, monkeypatch):
    run_tests_of(package, fresh_database.url_with(driver), copied, monkeypatch)


@pytest.mark.databases("sqlite", "postgresql")
def test_the_tests_of_the_webhook_service_pass(fresh_database, copied, monkeypatch):
    pytest.importorskip("standardwebhooks")
    run_tests_of("webhooks", fresh_database.url, copied, monkeypatch)


def run_tests_of(package, url, copied, monkeypatch):
    monkeypatch.setenv(PACKAGES[package], url)
    tests = "".join(path.read_text() for path in (EXAMPLES / package).glob("test_*.py"))
    printed = run_pytest(copied, package)
    assert f"{tests.count('def test_')} passed" in printed, printed


def test_the_tests_of_the_examples_pass_together_and_need_no_settings(copied: Path) -> None:
    printed = run_pytest(copied)
    assert re.search(r"\d\d passed", printed), printed
    assert "failed" not in printed


def test_the_repository_does_not_collect_them() -> None:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider", ".", "--ignore", "tests"]
    ran = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ran.returncode == pytest.ExitCode.NO_TESTS_COLLECTED, ran.stdout


def test_every_command_of_the_page_is_understood() -> None:
    text = (EXAMPLES / "README.md").read_text()
    lines = [line for block in re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL) for line in block.splitlines()]
    calls = [[word for word in shlex.split(line, comments=True) if not re.match(r"[A-Z_]+=", word)] for line in lines]
    found = [call[1:] for call in calls if call and call[0] == "sqlqueue"]
    assert len(found) >= 4
    for call in found:
        parse(call)
    for package in PACKAGES:
        assert any(package in " ".join(call) for call in found)


def test_the_page_lists_every_example() -> None:
    listed = re.findall(r"\[(\w+)\]\(\1\)", (EXAMPLES / "README.md").read_text())
    assert set(listed) == {path.parent.name for path in EXAMPLES.glob("*/__init__.py")}
