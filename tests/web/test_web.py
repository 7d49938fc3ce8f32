"""
The dashboard, in a real browser on every database: each page, each change, and what must not be possible.
"""

from __future__ import annotations

import logging
import os
import re
import shutil
import socket
import threading
from collections.abc import Iterator
from typing import Any

import pytest
import uvicorn
from a2wsgi import ASGIMiddleware
from fastapi import FastAPI
from flask import Flask
from playwright.sync_api import Browser, Page, sync_playwright
from sqlalchemy import Engine
from starlette.testclient import TestClient
from werkzeug.middleware.dispatcher import DispatcherMiddleware

from sqlqueue import Fail, Key, OptionError, Queue, batch
from sqlqueue.web import dashboard
from tests.cli.test_cli import refused
from tests.support.internals import scheduler_of
from tests.support.rows import put
from tests.support.servers import Database
from tests.support.workers import Gate, eventually, push, working

ATTACK = "<script>document.title='attacked'</script>"
CHROMIUM = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    if CHROMIUM is None:
        if os.environ.get("SQLQUEUE_TEST_REQUIRE"):
            pytest.fail("these tests need Chromium")
        pytest.skip("there is no Chromium")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM)
        yield browser
        browser.close()


@pytest.fixture
def page(browser: Browser, queue: Queue) -> Iterator[Page]:
    """A page of the dashboard, which is a part of another application."""
    app = FastAPI()
    app.mount("/queue", dashboard(queue, authorize=lambda request: "ann"))
    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = uvicorn.Server(uvicorn.Config(app, log_level="warning"))
        thread = threading.Thread(target=server.run, kwargs={"sockets": [listening]})
        thread.start()
        context = browser.new_context(base_url=f"http://127.0.0.1:{listening.getsockname()[1]}/queue/")
        page, problems = context.new_page(), list[str]()
        page.on("console", lambda message: problems.append(message.text) if message.type == "error" else None)
        page.on("pageerror", lambda error: problems.append(str(error)))
        yield page
        context.close()
        server.should_exit = True
        thread.join()
    assert [one for one in problems if "404" not in one] == []


def text(page: Page, path: str) -> str:
    page.goto(path)
    return page.inner_text("body")


def test_the_overview_shows_queues_failures_batches_and_workers(page: Page, queue: Queue) -> None:
    assert "No jobs. Push one, and it shows here." in text(page, "")
    gate = Gate()
    queue.job(name="wait")(gate.pass_through)
    job = queue.job(name="fail", max_attempts=1)(lambda: 1 / 0)
    with queue.begin() as session:
        batch([job.bind(), job.options(delay=600).bind()], name="import").push(session)
    push(queue, "wait")
    with working(queue):
        gate.await_arrivals()
        eventually(lambda: "ZeroDivisionError" in text(page, ""))
        shown = text(page, "")
        assert "1\nfailed in the last hour" in shown
        assert "import" in shown
        assert "1\nworker" in shown
        page.get_by_role("button", name="Pause").click()
        assert "The queue default is paused." in page.inner_text("[role=status]")
        assert queue.paused() == ["default"]
        gate.open()
    page.get_by_role("button", name="Resume").click()
    assert queue.paused() == []
    assert page.locator("svg.chart rect").count() > 0


def test_a_page_refreshes_in_place(page: Page, queue: Queue) -> None:
    text(page, "")
    queue.job(name="a", queue="mail")(lambda: None)
    push(queue, "a")
    page.get_by_role("link", name="mail").wait_for(timeout=15_000)


def test_jobs_are_found_run_cancelled_and_deleted(page: Page, queue: Queue) -> None:
    job = queue.job(name="send")(lambda to: None)
    with queue.begin() as session:
        ids = [job.options(delay=600, headers={"tenant": "north"}, unique=Key(str(n))).push(session, f"ann{n}").id for n in range(3)]
    text(page, "jobs")
    page.get_by_label("Unique key").fill("1")
    page.get_by_label("Name").fill("send")
    page.get_by_role("button", name="Search").click()
    assert "No job that waits or runs fits" in page.inner_text("main")
    page.get_by_label("Unique key").fill("")
    page.get_by_role("button", name="Search").click()
    page.get_by_role("link", name=str(ids[0]), exact=True).click()
    shown = page.inner_text("main")
    assert '"to": "ann0"' in shown
    assert "north" in shown
    page.get_by_role("button", name="Run now").click()
    assert f"Job {ids[0]} is due now." in page.inner_text("[role=status]")
    page.get_by_role("button", name="Cancel").click()
    assert "cancelled" in page.inner_text("main")
    page.goto(f"jobs/{ids[1]}")
    page.get_by_role("button", name="Delete").click()
    assert f"No job {ids[1]} waits, runs or has failed" in page.inner_text("main")
    assert [one.id for one in queue.failed.list()] == [ids[0]]
    assert [one.id for one in queue.find()] == [ids[2]]


def test_failed_jobs_are_retried_and_deleted(page: Page, queue: Queue, observer: Engine) -> None:
    def fail(what: str) -> None:
        raise Fail(what)

    job = queue.job(name="fail")(fail)
    with queue.begin() as session:
        for number in range(6):
            job.push(session, f"reason {number}")
    queue.drain()
    put(observer, queue, name=ATTACK, payload="damaged")
    queue.drain()
    assert ATTACK in text(page, "failed")
    page.get_by_role("link", name="fail", exact=True).click()
    page.get_by_label(re.compile(r"Choose job")).first.check()
    page.get_by_role("button", name="Retry chosen").click()
    assert "1 failed jobs are put back on their queues." in page.inner_text("[role=status]")
    page.get_by_label(re.compile(r"Choose job")).first.check()
    page.get_by_role("button", name="Delete chosen").click()
    assert queue.failed.count(name="fail") == 4
    page.locator("#failed-change, [id^=retry-group]").first.click()
    assert queue.failed.count(name="fail") == 0
    damaged = queue.failed.list()[0]
    assert "damaged" in text(page, f"failed/{damaged.id}")
    assert page.title() != "attacked"


def test_batches_schedules_and_workers_have_pages(page: Page, queue: Queue) -> None:
    for path in ("batches", "schedules", "workers"):
        assert "No " in text(page, path)
    job = queue.job(name="a", schedule="0 3 * * *")(lambda: None)
    scheduler_of(queue).run()
    with queue.begin() as session:
        id = batch([job.options(delay=600).bind()], name="import").push(session).id
    text(page, "batches")
    page.get_by_role("link", name="import").click()
    page.get_by_role("button", name="Cancel").click()
    assert "cancelled" in page.inner_text("main")
    state = queue.batches.get(id)
    assert state is not None
    assert state.cancelled
    text(page, "schedules")
    page.get_by_role("button", name="Pause").click()
    assert queue.schedules.list()[0].paused
    page.get_by_role("button", name="Resume").click()
    page.get_by_role("button", name="Run now").click()
    assert "A is pushed as job" in page.inner_text("[role=status]")
    with working(queue) as worker:
        eventually(queue.workers)
        assert worker.name in text(page, "workers")


def test_retry_all_takes_only_the_group(page: Page, queue: Queue) -> None:
    class MyValueError(ValueError):
        pass

    def fail(kind: str) -> None:
        raise {"value": ValueError, "mine": MyValueError}[kind]("no")

    job = queue.job(name="fail", max_attempts=1)(fail)
    with queue.begin() as session:
        for kind, name in [("value", "mail"), ("value", "mail"), ("value", "other"), ("mine", "mail"), ("mine", "mail"), ("mine", "mail")]:
            job.options(queue=name).push(session, kind)
    queue.drain()
    text(page, "failed?queue=mail")
    page.locator("#retry-group-2").click()
    assert sorted((one.queue, str(one.error_class).rpartition(".")[2]) for one in queue.failed.list()) == [
        *[("mail", "MyValueError")] * 3,
        ("other", "ValueError"),
    ]


def test_odd_addresses_and_forms_get_an_answer(queue: Queue, observer: Engine) -> None:
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
    queue.job(name="a")(lambda: None)
    put(observer, queue, name="a", payload="damaged", headers="damaged")
    queue.drain()
    (damaged,) = queue.failed.list()
    assert "They are not shown" in client.get(f"/failed/{damaged.id}").text
    huge = 2**63
    for path, status in {
        f"/jobs/{huge}": (400, 404, 503),
        f"/batches/{huge}": (400, 404, 503),
        f"/jobs?id={huge}": (200,),
        "/jobs?name=a+b": (400,),
        "/jobs?key=x": (200,),
        "/jobs?state=x": (400,),
    }.items():
        assert client.get(path).status_code in status, path
    form = {"token": client.cookies["sqlqueue_token"], "id": str(damaged.id), "do": "retry", "rate": "abc"}
    assert "the number of jobs a second must be above 0" in client.post("/failed/change", data=form).text.lower()
    assert client.post(f"/jobs/{huge}/cancel", data=form).status_code in (200, 404)
    assert client.post("/failed/change", data=form, headers={"origin": "http://other.example"}).status_code == 403


def test_only_who_may_do_so_sees_and_changes_anything(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(OptionError, match="authorize=…, a function that says who may use it, or read_only=True"):
        dashboard(queue)
    queue.job(name="a")(lambda: None)
    (id,) = push(queue, "a", delay=600)
    users = {"ann": "ann"}

    async def authorize(request: Any) -> str | None:
        return users.get(request.headers.get("x-user", ""))

    client = TestClient(dashboard(queue, authorize=authorize))
    assert client.get("/").status_code == 403
    assert client.post(f"/jobs/{id}/cancel").status_code == 403
    client.headers["x-user"] = "ann"
    answer = client.get(f"/jobs/{id}")
    assert answer.status_code == 200
    assert "script-src 'self'" in answer.headers["content-security-policy"]
    token = re.search(r'name="token" value="([^"]+)"', answer.text)
    assert token is not None
    for forged in ({}, {"token": "other"}):
        assert client.post(f"/jobs/{id}/cancel", data=forged).status_code == 403
    assert client.post(f"/jobs/{id}/cancel", data={"token": token[1]}, headers={"sec-fetch-site": "cross-site"}).status_code == 403
    assert queue.get(id) is not None
    caplog.set_level(logging.INFO, "sqlqueue")
    changed = client.post(f"/jobs/{id}/cancel", data={"token": token[1], "back": "//elsewhere.example"}, follow_redirects=False)
    assert (changed.status_code, changed.headers["location"]) == (303, "/")
    assert f"dashboard: ann: job {id} is cancelled" in caplog.text


def test_a_dashboard_that_is_read_only_changes_nothing(queue: Queue) -> None:
    queue.job(name="a")(lambda: None)
    (id,) = push(queue, "a", delay=600)
    client = TestClient(dashboard(queue, read_only=True))
    page = client.get(f"/jobs/{id}")
    assert page.status_code == 200
    assert "<button" not in page.text
    assert client.post(f"/jobs/{id}/cancel", data={"token": client.cookies["sqlqueue_token"]}).status_code == 403


def test_a_database_that_does_not_answer_is_a_page(queue: Queue, engine: Engine) -> None:
    answer = TestClient(dashboard(Queue(engine, prefix="missing_"), read_only=True)).get("/")
    assert answer.status_code == 503
    assert "the database does not answer, or refuses to" in answer.text


def test_flask_serves_it_too(queue: Queue) -> None:
    app: Any = Flask("shop")
    mounted: Any = dashboard(queue, read_only=True)
    site: Any = ASGIMiddleware(mounted)
    app.wsgi_app = DispatcherMiddleware(app.wsgi_app, {"/queue": site})
    answer = app.test_client().get("/queue/jobs")
    assert answer.status_code == 200
    assert 'href="/queue/static/style.css"' in answer.text
    assert app.test_client().get("/queue/static/style.css").status_code == 200


def test_the_program_refuses_to_let_others_change_the_queue(database: Database) -> None:
    assert "add --read-only" in refused(2, "web", "--host", "0.0.0.0", "--url", database.url)
