"""
Bulk actions ask first and say how far they got. Pages say what they have left out.
"""

from __future__ import annotations

import html
import re
import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Annotated, Any

import pytest
import sqlalchemy as sa
from playwright.sync_api import Page, Route, expect
from starlette.testclient import TestClient

from sqlqueue import Queue, Sensitive, Worker
from sqlqueue._admin.failed import failed_jobs
from sqlqueue.testing import Clock
from sqlqueue.web import bulk, dashboard, pages, view
from sqlqueue.web.selections import pack_ids
from tests.support.cli import done
from tests.support.internals import register_worker, report_cache, tables_of
from tests.support.large_tables import fill
from tests.support.rows import put
from tests.support.workers import push

pytestmark = pytest.mark.integration


@pytest.fixture
def client(queue: Queue) -> TestClient:
    return TestClient(dashboard(queue, authorize=lambda request: "ann"))


def ask(client: TestClient, **form: Any) -> str:
    return str(client.post("/jobs/change", data={"token": client.get("/workers").cookies["sqlqueue_token"], **form}).text)


def submit(client, page, **more):
    form = {name: html.unescape(value) for name, value in re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', page)}
    return client.post("/jobs/change", data=form | more).text


def confirm(client: TestClient, page: str, **more: str) -> str:
    """Submit the form until the action has ended, as a browser without JavaScript."""
    while 'id="bulk"' in page:
        page, more = submit(client, page, **more), {}
    return page


def test_only_the_jobs_that_were_counted_are_changed(client: TestClient, queue: Queue, engine: sa.Engine) -> None:
    queue.job(name="filler")(lambda: None)
    (late,) = push(queue, "filler")
    ids = fill(engine, queue, "failed", 700)
    question = ask(client, do="forget", name="filler", since="1h")
    assert ("Delete 700 jobs?" in question, queue.failed.count()) == (True, 700)
    queue.cancel(late)
    queue.failed.forget(id=ids[5])
    assert "699 jobs deleted; 1 had changed meanwhile" in confirm(client, question)
    assert [job.id for job in queue.failed.list()] == [late]


@pytest.mark.parametrize("action", ["cancel", "run"])
def test_a_job_that_comes_to_match_does_not_replace_a_counted_one(client, queue, engine, action):
    """I8: only counted jobs are changed."""
    state, delay = ("pending", 0) if action == "cancel" else ("delayed", 600)
    queue.job(name="a")(lambda: None)
    (older,) = push(queue, "a", delay=600 - delay)
    counted = [id for _ in range(3) for id in push(queue, "a", delay=delay)]
    question = ask(client, do=action, state=state)
    if action == "cancel":
        queue.run_now(older)
    else:
        queue.release(queue.claim()[0], delay=600)
    assert "3 jobs" in confirm(client, question)
    assert [(job.id, job.state) for job in queue.search("", state=state)] == [(older, state)]
    assert {queue.lookup(id).state for id in counted} == {"failed" if action == "cancel" else "pending"}


def test_a_counted_job_that_has_started_is_not_cancelled(client, queue, engine):
    put(engine, queue, 3)
    question = ask(client, do="cancel", state="pending")
    (started,) = queue.claim()
    assert "2 jobs cancelled; 1 had changed meanwhile or were locked.<" in confirm(client, question)
    assert queue.lookup(started.id).state == "running"
    assert "1 job cancelled. A running async or isolated handler stops" in confirm(client, ask(client, do="cancel", state="running"))


def test_cancelling_all_that_match_leaves_the_jobs_of_on_cancel(client, queue):
    convert = queue.job(name="convert", on_cancel=queue.job(name="mark")(lambda: None))(lambda: None)
    queue.cancel(convert.enqueue_now().id)
    assert "Only jobs of on_cancel and on_failure match" in ask(client, do="cancel", state="pending")
    convert.enqueue_now()
    question = ask(client, do="cancel", state="pending")
    assert "This leaves 1 job of on_cancel" in question
    assert "1 job cancelled" in confirm(client, question)
    assert "2 jobs cancelled" in confirm(client, ask(client, do="cancel", state="pending", name="mark"))


def test_deleting_goes_on_past_a_job_whose_on_cancel_is_yet_to_be_pushed(client, queue, engine, database, monkeypatch):
    monkeypatch.setattr(failed_jobs, "NOTE_PATIENCE", 0)
    with Queue(database.url) as application:
        convert = application.job(name="convert", on_cancel=application.job(name="mark")(lambda: None))(lambda: None)
        Worker(application, stop_when_empty=True).run()
        ids = [convert.enqueue_now().id, *put(engine, queue, 2)]
    assert all(map(queue.cancel, ids))
    page = confirm(client, ask(client, do="forget", reason="cancelled"), rate="19")
    assert "2 jobs deleted; 1 left until on_cancel is pushed" in page
    assert [job.id for job in queue.failed.list()] == ids[:1]


def test_a_later_step_does_not_retry_the_next_copy_of_a_unique_job(client, queue, monkeypatch):
    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    runs = []
    unique, other = (queue.job(name=name, unique=name == "unique")(lambda name: runs.append(name)) for name in ("unique", "other"))
    for job in (unique, other, unique):
        queue.cancel(job.enqueue_now(job.name).id)
    page = submit(client, ask(client, reason="cancelled"), rate="19")
    queue.drain()
    assert "2 jobs retried. 1 job stays failed, because another job has its unique key" in confirm(client, page)
    queue.drain()
    assert runs == ["unique", "other"]


@pytest.mark.parametrize("action", ["retry", "forget", "cancel", "run"])
def test_a_confirmation_that_is_sent_again_to_another_server_changes_nothing(client, queue, engine, action):
    """I8: a form is applied once."""
    ids = put(engine, queue, 2)

    def restore():
        queue.failed.retry(id=ids)
        for delivery in queue.claim(limit=2):
            queue.fail(delivery, "no") if action in ("retry", "forget") else queue.release(delivery, delay=600)

    restore()
    question = ask(client, do=action, id=ids)
    assert "2 jobs " in confirm(client, question)
    restore()
    before = queue.search("")
    other = TestClient(dashboard(queue, authorize=lambda request: "ann"), cookies=client.cookies)
    assert "This form had already been sent" in confirm(other, question)
    assert queue.search("") == before


@pytest.mark.any_database
def test_an_action_takes_the_oldest_jobs_if_too_many_match(client, queue, engine, monkeypatch):
    monkeypatch.setattr(bulk, "MAX_SELECTED", 60)
    ids = fill(engine, queue, "failed", 61)
    question = ask(client, do="forget", all="yes")
    assert "This takes the oldest 60" in question
    assert "60 jobs deleted." in confirm(client, question)
    assert [job.id for job in queue.failed.list()] == [ids[-1]]


@pytest.mark.any_database
@pytest.mark.parametrize("jobs", ["x", "eJw=", "\u00e4", pack_ids([]), pack_ids([2**70]), pack_ids([-1])])
@pytest.mark.parametrize("action", ["retry", "run"])
def test_a_damaged_list_of_jobs_is_refused(client, action, jobs):
    assert "list of jobs is damaged" in ask(client, do=action, jobs=jobs)


@pytest.mark.parametrize("action", ["retry", "forget"])
def test_a_selected_job_that_has_failed_again_is_left(client: TestClient, queue: Queue, engine: sa.Engine, action: str) -> None:
    ids = put(engine, queue, 2)
    assert all(map(queue.cancel, ids))
    Clock(queue).advance(1)
    question = ask(client, do=action, id=ids)
    queue.failed.retry(id=ids[1])
    queue.cancel(ids[1])
    assert "1 had changed meanwhile" in confirm(client, question)
    assert [job.id for job in queue.failed.list()] == ids[1:]


@pytest.mark.databases("sqlite")
def test_the_rate_holds_across_steps(client: TestClient, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    fill(engine, queue, "failed", 5)
    question, began = ask(client, do="retry", all="yes"), time.monotonic()
    assert "5 jobs retried." in confirm(client, question, rate="10")
    assert time.monotonic() - began >= 0.4


@pytest.mark.databases("sqlite")
def test_an_interrupted_action_says_so_and_continues(page: Page, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    def stop_after_one_step(route: Route) -> None:
        route.abort("connectionrefused") if "seen=" in (route.request.post_data or "") else route.continue_()

    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    fill(engine, queue, "failed", 450)
    page.route("**/jobs/change", stop_after_one_step)
    page.goto("failed")
    page.get_by_role("button", name="Retry all…").click()
    page.wait_for_url("**/failed/change")
    page.get_by_role("button", name="Retry 450 jobs").click()
    expect(page.get_by_role("alert")).to_contain_text("Interrupted")
    expect(page.locator("#bulk")).to_contain_text("200 of 450 retried, 250 to go")
    assert queue.failed.count() == 250
    page.unroute("**/jobs/change")
    page.get_by_role("button", name="Continue").click()
    expect(page.get_by_role("status")).to_contain_text("450 jobs retried.")
    assert queue.pending() == 450


@pytest.mark.databases("sqlite")
def test_matching_jobs_are_run_now_and_selected_ones_cancelled(page: Page, queue: Queue) -> None:
    job = queue.job(name="a")(lambda city: None)
    with queue.begin() as session:
        queue.push_many(session, [job.options(delay=3600).bind(city) for city in ("New York", "York", "New York", "Oslo", "Oslo")])
    page.goto('jobs?state=delayed&q=city="New York"')
    page.get_by_role("button", name="Run all matching").click()
    page.get_by_role("button", name="Run 2 jobs").click()
    expect(page.get_by_role("status")).to_have_text("2 jobs made due.")
    page.goto("jobs?state=delayed")
    page.get_by_label("Select all").check()
    page.get_by_role("button", name="Cancel selected").click()
    page.get_by_role("button", name="Cancel 3 jobs").click()
    expect(page.get_by_role("status")).to_have_text("3 jobs cancelled.")
    assert [queue.arguments(job.id) for job in queue.find(state="pending")] == [{"city": "New York"}] * 2
    assert queue.failed.count(reason="cancelled") == 3


def fail_and_cancel(queue: Queue, engine: sa.Engine, failed: int) -> list[int]:
    """Returns the ids of failed jobs. The first and the last were cancelled."""
    counts = (("cancelled", 1), ("exception", failed), ("cancelled", 1))
    return [id for reason, count in counts for id in fill(engine, queue, "failed", count, reason=reason)]


@pytest.mark.databases("sqlite")
def test_a_retry_of_all_matching_jobs_skips_the_cancelled_ones(
    page: Page, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    fail_and_cancel(queue, engine, 450)
    page.goto("jobs?state=failed")
    page.get_by_role("button", name="Retry all matching").click()
    page.get_by_role("button", name="Retry 450 jobs").click()
    expect(page.get_by_role("status")).to_contain_text("450 jobs retried.")
    assert queue.failed.count() == queue.failed.count(reason="cancelled") == 2


def test_only_a_retry_that_mixes_in_cancelled_jobs_offers_to_skip_them(client: TestClient, queue: Queue, engine: sa.Engine) -> None:
    ids = fail_and_cancel(queue, engine, 3)
    for form in ({"do": "forget", "all": "yes"}, {"reason": "exception"}, {"reason": "cancelled"}, {"id": ids[1:3]}, {"id": ids[::4]}):
        assert "cancelled job" not in ask(client, **form)
    assert "Skip the 1 cancelled job " in ask(client, id=ids[:2])
    assert "1 job retried; 1 cancelled job skipped." in confirm(client, ask(client, id=ids[:2]), skip_cancelled="yes")
    assert "2 jobs retried." in confirm(client, ask(client, all="yes"))
    assert "1 job retried." in ask(client, id=ids[0])
    assert "1 job retried." in confirm(client, ask(client, state="cancelled"))


def test_paging_shows_each_job_once(client: TestClient, queue: Queue, engine: sa.Engine) -> None:
    def walk(path: str) -> list[int]:
        page = client.get(path).text
        older = re.search(r'rel="next" href="([^"]+)"', page)
        return [*map(int, re.findall(r'id="job-(\d+)"', page)), *(walk(html.unescape(older[1])) if older else ())]

    late, _, _ = (fill(engine, queue, kind, 60) for kind in ("failed", "jobs", "finished"))
    early = fill(engine, queue, "failed", 60, failed_at=datetime.now(UTC) - timedelta(days=1))
    assert walk("/jobs?q=fill") == list(range(240, 0, -1))
    assert walk("/failed") == [*reversed(late), *reversed(early)]


def test_the_database_stops_a_slow_query_and_the_page_says_so(
    client: TestClient, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def endless(connection: sa.Connection, tables: Any) -> None:
        connection.exec_driver_sql(
            f"SELECT max(a.id + b.id + c.id + d.id) FROM {', '.join(f'sqlqueue_jobs {alias}' for alias in 'abcd')}"
        ).all()

    fill(engine, queue, "jobs", 500)
    monkeypatch.setattr(view, "TIME_LIMIT", 0.1)
    with monkeypatch.context() as slowly:
        slowly.setattr(pages, "queue_stats", endless)
        page = client.get("/").text
    assert re.search(r"Left out.*exact counts", page)
    assert "<b>500+</b> pending" in page
    assert 'href="/?patient=yes"' in page
    assert "<b>500</b> pending" in client.get("/?patient=yes").text
    monkeypatch.setattr(view, "TIME_LIMIT", 0)
    page = client.get("/jobs?q=filler").text
    assert ("queued jobs, failed jobs, finished jobs" in page, "No jobs match" in page) == (True, False)


@pytest.mark.databases("sqlite")
def test_slow_counts_are_cached_until_something_is_changed(
    client: TestClient, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(report_cache, "CACHE_FROM", 0)
    monkeypatch.setattr(report_cache, "CACHE_FACTOR", 10**9)
    client.get("/")
    ids = fill(engine, queue, "jobs", 3)
    assert "<b>0</b> pending" in client.get("/").text
    assert "<b>2</b> pending" in ask(client, do="cancel", id=ids[0])


@pytest.mark.databases("sqlite")
def test_hidden_arguments_are_neither_listed_nor_searched(client: TestClient, queue: Queue) -> None:
    @queue.job(name="login")
    def login(user: str, pin: Annotated[str, Sensitive]) -> None: ...

    with queue.begin() as session:
        login.push(session, "ann", "secret-pin")
        queue.push_named(session, "unknown", {"pin": "secret-pin"})
    assert "secret-pin" not in client.get("/jobs").text
    assert "pin=&#34;(sensitive)" in client.get("/jobs?q=ann").text
    assert "No jobs match" in client.get("/jobs?q=pin=secret-pin").text


@pytest.mark.databases("sqlite")
def test_the_chart_has_round_ticks_in_every_range(client: TestClient, queue: Queue, engine: sa.Engine) -> None:
    with engine.begin() as connection:
        at = datetime.now(UTC) - timedelta(hours=3)
        connection.execute(tables_of(queue).history.insert().values(ended_at=at, queue="a", done=1234, failed=1, retried=0))
    assert "<b>0</b> done" in client.get("/").text
    for span in ("6h", "24H", "48h"):
        page = client.get(f"/?range={span}").text
        assert re.findall(r'<text class="y"[^>]*>([^<]+)', page) == ["0", "500", "1k", "1.5k"]
        assert set(re.findall(r'<text class="x"[^>]*>\d\d:(\d\d)', page)) == {"00"}


@pytest.mark.databases("sqlite")
def test_escape_characters_in_stored_names_do_not_reach_the_terminal(queue: Queue, engine: sa.Engine, observer: sa.Engine) -> None:
    (id,) = put(observer, queue, name="a\x1b[2J", queue="b\x1b[2J")
    fill(engine, queue, "failed", 1, name="a\x1b[2J")
    for command in ("status", "jobs list", f"jobs show {id}", "failed list", "failed list --group", "failed retry --name other"):
        assert "\\x1b[2J" in done(*command.split(), "--url", str(engine.url)), command


@pytest.mark.databases("sqlite")
def test_a_cached_chart_does_not_make_the_oldest_job_look_younger(
    client: TestClient, queue: Queue, engine: sa.Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(report_cache.Cache, "get", lambda self, key, compute: (compute(), 3600 * ("the chart" in key)))
    fill(engine, queue, "jobs", 1, available_at=datetime.now(UTC) - timedelta(hours=5, minutes=1))
    assert 'data-label="Oldest due">5 h' in client.get("/").text


@pytest.mark.any_database
def test_the_notes_of_a_retry_cover_all_its_steps(client: TestClient, queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    monkeypatch.setattr(bulk, "time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda seconds: None))
    with queue.begin() as session:
        register_worker(session.connection(), tables_of(queue), "worker", ["other"])
    job = queue.job(name="job", unique=True)(lambda: None)
    for name in ("old", "new", "new"):
        queue.cancel(job.options(queue=name).enqueue_now().id)
    page = confirm(client, ask(client, reason="cancelled"), rate="1")
    assert "1 job retried. 2 jobs stay failed, because other jobs have their unique keys: forget the copies" in page
    assert "No live worker takes jobs from the queue old." in page
