"""
The page of examples/agent in a browser, with a server and a worker as processes. Each test strikes in the middle of an answer.
"""

import os
import signal
from contextlib import closing

import pytest
from playwright.sync_api import expect

from tests.support.hosts import Host
from tests.support.paths import ROOT
from tests.support.servers import free_port
from tests.support.startup import python_path

pytest.importorskip("pydantic_ai")
pytestmark = [pytest.mark.slow, pytest.mark.databases("sqlite", "postgresql")]  # followers poll, or are notified

DRIVERS = {"sqlite": "aiosqlite", "postgresql": "psycopg"}
BEGINNING = "Thank you for "
WHOLE = "Thank you for writing to us. I have looked into your order, and you will get our decision by mail today."


class Shop:
    def __init__(self, host, url):
        self.port = free_port()
        self._host = host
        self._env = os.environ | {"PYTHONPATH": python_path(ROOT, ROOT / "examples"), "DATABASE_URL": url, "MODEL": ""}

    def start_server(self):
        self.server = self._host.python("-m", "uvicorn", "agent.app:app", "--port", str(self.port), env=self._env)
        self.server.await_log("Uvicorn running")

    def start_worker(self):
        self.worker = self._host.work("--app agent.jobs:queue --import tests.support.apps.agent_gate --lease 3", env=self._env)
        self.worker.await_workers()

    def open_gate(self):
        (self._host.folder / "open").touch()


@pytest.fixture
def shop(fresh_database, server, tmp_path):
    with closing(Host(None, fresh_database.url, tmp_path)) as host:
        shop = Shop(host, fresh_database.url_with(DRIVERS[server.name]))
        shop.start_server()
        shop.start_worker()
        yield shop


@pytest.fixture
def page(browser, shop):
    """The refund is approved, and the answer has stopped at the gate."""
    with closing(browser.new_context()) as context:
        page, errors = context.new_page(), []
        page.on("pageerror", errors.append)
        page.goto(f"http://127.0.0.1:{shop.port}/")
        page.get_by_role("button", name="Ask").click()
        page.get_by_role("button", name="Approve").click()
        expect(page.locator("#answer")).to_have_text(BEGINNING)
        yield page
    assert errors == []


def expect_the_whole_answer(page, database):
    expect(page.locator("#state")).to_have_text("done")
    assert page.locator("#answer").text_content() == WHOLE
    assert database.committed("SELECT reason FROM refunds") == [("damaged",)]


def test_a_reloaded_page_ends_with_the_whole_text_once(page, shop, fresh_database):
    page.reload()
    expect(page.locator("#answer")).to_have_text(BEGINNING)
    expect(page.locator("#approval")).to_be_hidden()
    shop.open_gate()
    expect_the_whole_answer(page, fresh_database)


def test_a_page_whose_worker_is_killed_ends_with_the_whole_text_once(page, shop, fresh_database):
    shop.worker.stop(signal.SIGKILL)
    shop.open_gate()
    shop.start_worker()
    expect_the_whole_answer(page, fresh_database)


@pytest.mark.databases("sqlite")
def test_a_page_whose_server_is_killed_resumes_after_its_last_event(page, shop, fresh_database):
    shop.server.stop(signal.SIGKILL)
    shop.open_gate()
    shop.start_server()
    expect_the_whole_answer(page, fresh_database)


@pytest.mark.databases("sqlite")
def test_a_cancel_ends_the_answer_where_it_is(page):
    page.get_by_role("button", name="Cancel").click()
    expect(page.locator("#state")).to_have_text("cancelled")
    assert page.locator("#answer").text_content() == BEGINNING
