"""
A browser, and a page of the dashboard in it.
"""

from __future__ import annotations

import os
import re
import shutil
import socket
import threading
from collections.abc import Iterator
from urllib.parse import quote

import pytest
import uvicorn
from fastapi import FastAPI
from playwright.sync_api import Browser, Page, expect, sync_playwright

from sqlqueue import Queue
from sqlqueue.web import dashboard
from tests.support.internals import report_cache
from tests.support.workers import PATIENCE

PROGRAMS = ("chromium-headless-shell", "chromium", "chromium-browser", "google-chrome")  # the first one starts fastest
CHROMIUM = next(filter(None, map(shutil.which, PROGRAMS)), None)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    if CHROMIUM is None:
        if os.environ.get("SQLQUEUE_TEST_REQUIRE"):
            pytest.fail("these tests need Chromium")
        pytest.skip("there is no Chromium")
    expect.set_options(timeout=PATIENCE * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM)
        yield browser
        browser.close()


@pytest.fixture
def prefix():
    return "/queue"


@pytest.fixture
def has_scripts():
    return True


@pytest.fixture
def page(browser: Browser, queue: Queue, prefix: str, has_scripts: bool) -> Iterator[Page]:
    """A page of the dashboard, which is a part of another application."""
    app = FastAPI()
    app.mount(prefix, dashboard(queue, authorize=lambda request: "ann"))
    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = uvicorn.Server(uvicorn.Config(app, log_level="warning"))
        thread = threading.Thread(target=server.run, kwargs={"sockets": [listening]})
        thread.start()
        base_url = f"http://127.0.0.1:{listening.getsockname()[1]}{quote(prefix)}/"
        context = browser.new_context(base_url=base_url, java_script_enabled=has_scripts)
        page, problems = context.new_page(), list[str]()
        page.on("console", lambda message: problems.append(message.text) if message.type == "error" else None)
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("dialog", lambda dialog: dialog.accept())
        yield page
        context.close()
        server.should_exit = True
        thread.join()
    assert [problem for problem in problems if not re.search("404|503|ERR_CONNECTION_REFUSED", problem)] == []


@pytest.fixture(autouse=True)
def independent_of_speed(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine any query may be slow enough to be cached or cut off."""
    monkeypatch.setattr(report_cache, "CACHE_FROM", PATIENCE)
    monkeypatch.setattr("sqlqueue.web.view.TIME_LIMIT", PATIENCE)
