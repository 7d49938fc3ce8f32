"""
The dashboard, in a real browser: each page, each change, and what must not be possible.
"""

from __future__ import annotations

import logging
import re
from typing import Any

import pytest
from a2wsgi import ASGIMiddleware
from flask import Flask
from playwright.sync_api import Page, expect
from sqlalchemy import Engine
from starlette.testclient import TestClient
from werkzeug.middleware.dispatcher import DispatcherMiddleware

from sqlqueue import Fail, Key, Queue, batch
from sqlqueue.web import dashboard
from tests.support.internals import scheduler_of
from tests.support.rows import put
from tests.support.workers import Gate, eventually, push, working

ATTACK = "<script>document.title='attacked'</script>"


def text(page: Page, path: str) -> str:
    page.goto(path)
    return page.inner_text("body")


def loaded(page: Page) -> Page:
    """Wait for the page that a click has opened. `expect` would also accept what a later refresh shows."""
    page.wait_for_load_state()
    return page


def test_the_overview_shows_queues_failures_batches_and_workers(page: Page, queue: Queue) -> None:
    assert "No jobs. Pushed jobs appear here." in text(page, "")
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
        assert "Queue default paused." in loaded(page).inner_text("[role=status]")
        assert queue.paused() == ["default"]
        gate.open()
    page.get_by_role("button", name="Resume").click()
    assert queue.paused() == []
    assert loaded(page).locator("svg.chart rect").count() > 0


@pytest.mark.databases("sqlite")
def test_a_page_refreshes_in_place_and_says_when_it_cannot(page: Page, queue: Queue) -> None:
    def after_refreshes(condition: Any) -> None:
        def step() -> Any:
            page.clock.run_for(5000)
            page.wait_for_timeout(200)
            return condition()

        eventually(step)

    page.clock.install()
    text(page, "")
    page.route("**/queue/", lambda route: route.abort("connectionrefused"))
    after_refreshes(page.get_by_text("This page is stale").is_visible)
    queue.job(name="a", queue="mail")(lambda: None)
    push(queue, "a")
    page.unroute("**/queue/")
    after_refreshes(lambda: page.get_by_role("link", name="mail").is_visible() and page.locator("#stale").is_hidden())


@pytest.mark.databases("sqlite")
def test_jobs_are_found_run_cancelled_and_deleted(page: Page, queue: Queue) -> None:
    job = queue.job(name="send")(lambda to: None)
    with queue.begin() as session:
        ids = [job.options(delay=600, headers={"tenant": "north"}, unique=Key(str(n))).push(session, f"ann{n}").id for n in range(3)]
    text(page, "jobs")
    page.get_by_label("Unique key").fill("1")
    page.get_by_label("Id, name, argument or key").fill("send")
    page.get_by_role("button", name="Search").click()
    expect(page.locator("tbody .id")).to_have_text([f"#{ids[1]}"])
    page.get_by_label("Unique key").fill("")
    page.get_by_role("button", name="Search").click()
    page.locator(f"#job-{ids[0]}").click()
    shown = loaded(page).inner_text("main")
    assert '"to": "ann0"' in shown
    assert "north" in shown
    page.get_by_role("button", name="Run now").click()
    assert f"Job {ids[0]} is due now." in loaded(page).inner_text("[role=status]")
    page.get_by_role("button", name="Cancel").click()
    assert "cancelled" in loaded(page).inner_text("main")
    page.goto(f"jobs/{ids[1]}")
    page.get_by_role("button", name="Delete").click()
    assert f"There is no job {ids[1]}." in loaded(page).inner_text("main")
    assert [job.id for job in queue.failed.list()] == [ids[0]]
    assert [job.id for job in queue.find()] == [ids[2]]


@pytest.mark.slow
@pytest.mark.databases("sqlite")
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
    page.get_by_label(re.compile(r"Select job")).first.check()
    page.get_by_role("button", name="Retry selected").click()
    assert "1 job retried." in loaded(page).inner_text("[role=status]")
    page.get_by_label(re.compile(r"Select job")).first.check()
    page.get_by_role("button", name="Delete selected").click()
    page.get_by_role("button", name="Delete 1 job").click()
    expect(page.get_by_role("status")).to_have_text("1 job deleted.")
    assert queue.failed.count(name="fail") == 4
    page.locator("#failed-change, [id^=retry-group]").first.click()
    page.get_by_role("button", name="Retry 4 jobs").click()
    expect(page.get_by_role("status")).to_contain_text("4 jobs retried.")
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
    assert "cancelled" in loaded(page).inner_text("main")
    state = queue.batches.get(id)
    assert state is not None
    assert state.cancelled
    text(page, "schedules")
    page.get_by_role("button", name="Pause").click()
    assert queue.schedules.list()[0].paused
    page.get_by_role("button", name="Resume").click()
    page.get_by_role("button", name="Run now").click()
    assert "Pushed a as job" in loaded(page).inner_text("[role=status]")
    with working(queue) as worker:
        eventually(queue.workers)
        assert worker.name in text(page, "workers")


@pytest.mark.databases("sqlite")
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
    page.get_by_role("button", name="Retry 2 jobs").click()
    expect(page.get_by_role("status")).to_contain_text("2 jobs retried.")
    assert sorted((job.queue, str(job.error_class).rpartition(".")[2]) for job in queue.failed.list()) == [
        *[("mail", "MyValueError")] * 3,
        ("other", "ValueError"),
    ]


@pytest.mark.integration
def test_odd_addresses_and_forms_get_an_answer(queue: Queue, observer: Engine) -> None:
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
    queue.job(name="a")(lambda: None)
    put(observer, queue, name="a", payload="damaged", headers="damaged")
    queue.drain()
    (damaged,) = queue.failed.list()
    assert "The arguments are not shown" in client.get(f"/failed/{damaged.id}").text
    huge = 10**30
    for path, status in {
        f"/jobs/{huge}": (404,),
        f"/batches/{huge}": (404,),
        f"/failed/{huge}": (404,),
        f"/jobs/{'9' * 5000}": (414,),
        f"/jobs?q={huge}&batch={huge}&before_id={huge}": (200,),
        "/failed?error=%00": (400,),
        "/jobs?q=%00": (400,),
        "/jobs?key=%00": (400,),
        "/jobs?q=grüße+😀+%25+%5C+%22+a=1e999&since=1h&state=PENDING": (200,),
        "/failed?name_part=ü&error=😀&since=0001-01-01": (200,),
        "/jobs?error=x&state=pending": (200,),
        "/jobs?since=soon": (400,),
        "/failed?before_id=1": (400,),
        "/?range=1y": (400,),
        "/performance?sort=x": (400,),
        f"/jobs?id={huge}": (200,),
        "/jobs?name=a+b": (400,),
        "/jobs?key=x": (200,),
        "/jobs?state=x": (400,),
    }.items():
        assert client.get(path).status_code in status, path
    form = {"token": client.cookies["sqlqueue_token"], "id": str(damaged.id), "do": "retry", "rate": "abc"}
    assert "the number of jobs a second must be between 0.1" in client.post("/failed/change", data=form).text.lower()
    assert client.post(f"/jobs/{huge}/cancel", data=form).status_code in (200, 404)
    assert client.post("/failed/change", data=form, headers={"origin": "http://other.example"}).status_code == 403


@pytest.mark.databases("sqlite")
def test_forms_work_behind_a_proxy_that_rewrites_the_host(queue: Queue) -> None:
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"), headers={"origin": "https://shop.example:8443"})
    form = {"token": client.get("/").cookies["sqlqueue_token"]}
    refusal = client.post("/queues/a/pause", data=form)
    assert (refusal.status_code, "X-Forwarded-Host" in refusal.text) == (403, True)
    client.post("/queues/b/pause", data=form, headers={"sec-fetch-site": "same-origin"})
    client.post("/queues/c/pause", data=form, headers={"x-forwarded-host": "shop.example:8443, inner"})
    client.post("/queues/d/pause", data={"token": "other"}, headers={"sec-fetch-site": "same-origin"})
    client.post("/queues/e/pause", data=form, headers={"sec-fetch-site": "same-site"})
    assert queue.paused() == ["b", "c"]


@pytest.mark.databases("sqlite")
def test_only_who_may_do_so_sees_and_changes_anything(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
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
    assert f"dashboard: ann: job {id} cancelled" in caplog.text


@pytest.mark.databases("sqlite")
def test_a_dashboard_that_is_read_only_changes_nothing(queue: Queue) -> None:
    queue.job(name="a")(lambda: None)
    (id,) = push(queue, "a", delay=600)
    client = TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True))
    page = client.get(f"/jobs/{id}")
    assert page.status_code == 200
    assert "<button" not in page.text
    assert client.post(f"/jobs/{id}/cancel", data={"token": client.cookies["sqlqueue_token"]}).status_code == 403


@pytest.mark.databases("sqlite")
def test_flask_serves_it_too(queue: Queue) -> None:
    app: Any = Flask("shop")
    mounted: Any = dashboard(queue, authorize=lambda request: "ann", read_only=True)
    site: Any = ASGIMiddleware(mounted)
    app.wsgi_app = DispatcherMiddleware(app.wsgi_app, {"/queue": site})
    answer = app.test_client().get("/queue/jobs")
    assert answer.status_code == 200
    assert 'href="/queue/static/style.css?' in answer.text
    # Read the whole response. Otherwise its task keeps the file open, and fails whichever test collects it.
    assert app.test_client().get("/queue/static/style.css", buffered=True).status_code == 200
