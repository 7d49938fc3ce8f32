"""
How long jobs run and why they wait, in the browser and on the command line.
"""

from __future__ import annotations

import re
import time
from typing import Annotated

import pytest
from playwright.sync_api import Page, expect
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fixed, JobContext, Queue, Release, Retry, Sensitive
from sqlqueue.events import JobAttempted
from sqlqueue.middleware import RateLimited
from tests.support.cli import done
from tests.support.large_tables import fill
from tests.support.servers import Database
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, eventually, expire, held_at, push, work_off_in_threads, working


def test_a_running_job_shows_its_start_and_runs_are_sorted_by_duration(queue: Queue, database: Database, page: Page) -> None:
    gate = Gate()
    queue.job(name="hangs")(gate.pass_through)
    queue.job(name="quick", keep=3600)(lambda: None)
    (id,), (quick,) = push(queue, "hangs"), push(queue, "quick")
    push(queue, "quick", delay=7300)
    with working(queue, lease=6):
        try:
            started = eventually(lambda: queue.lookup(id).started_at)
            eventually(lambda: queue.lookup(quick).state == "done")
            listed = done("jobs", "list", "--state", "all", "--sort", "duration", "--url", database.url)
            assert re.search(r"hangs +running .* [\d.]+ s +started \d+ s ago\n.*quick +done .*s +\d+ s ago\n$", listed)
            assert "in 2 h" in done("jobs", "list", "--url", database.url)
            assert f"started at  {started:%Y-%m-%d %H:%M}" in done("jobs", "show", str(id), "--url", database.url)
            page.goto("jobs")
            expect(page.locator("tbody tr").first).to_contain_text("in 2 h")
            page.click("#sort-duration")
            expect(page.locator("tbody tr")).to_have_text([re.compile(r"hangs[\s\S]*\d s[\s\S]*started \d+ s ago"), re.compile("quick")])
            page.click(f"#job-{id}")
            expect(page.locator(".timeline")).to_contain_text(re.compile(r"Attempt 1 is running\s+\d{4}-"))
            expect(page.locator("dl").first).to_contain_text("Running for")
        finally:
            gate.open()


def test_the_run_before_a_wait_counts(queue: Queue, database: Database, page: Page) -> None:
    @queue.job(name="flow", keep=86_400)
    def flow(context: JobContext) -> None:
        context.step("work", lambda: worker.advance(25))
        context.sleep("rest", 3600)

    queue.job(name="plain", keep=86_400)(lambda: worker.advance(5))
    with SteppedWorker(queue, lease=600) as worker:
        (id,) = push(queue, "flow")
        worker.advance(30)
        assert re.search(r"ran for +25 s\n", done("jobs", "show", str(id), "--url", database.url))
        queue.run_now(id, skip_wait=True)
        worker.advance(10)
        push(queue, "plain")
        worker.advance(10)
    assert queue.lookup(id).seconds == pytest.approx(25, abs=1)
    assert re.search(r"ran for +25 s in 2 runs", done("jobs", "show", str(id), "--url", database.url))
    assert re.search(r"flow +2 +0 % .* 2\d s\n", done("jobs", "stats", "--url", database.url))
    page.goto("jobs?sort=duration")
    expect(page.locator("tbody tr")).to_have_text([re.compile(r"flow[\s\S]*25 s"), re.compile("plain")])
    page.click(f"#job-{id}")
    expect(page.locator("dl").first).to_contain_text("25 s in 2 runs")
    expect(page.locator(".timeline")).to_contain_text("done after 25 s in 2 runs")
    page.goto("performance")
    page.click("#sort-run_total")
    expect(page.locator("[data-label='Run total']").first).to_have_text(re.compile(r"2\d s"))


@pytest.mark.parametrize("first_end", [Release, Retry])
@pytest.mark.parametrize("last_end", [None, Discard()])
def test_runs_count_however_they_end(queue: Queue, first_end: type[Exception], last_end: Discard | None) -> None:
    ends = [first_end(), first_end(), last_end]

    @queue.job(name="a", keep=3600, backoff=Fixed(0))
    def job() -> Exception | None:
        worker.advance(4)
        return ends.pop(0)

    (id,) = push(queue, "a")
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.advance(60)
    (stats,) = queue.job_stats()
    assert (stats.runs, stats.run_total) == (3, pytest.approx(12, rel=0.1))
    assert (queue.lookup(id).earlier_runs, queue.lookup(id).seconds) == (2, pytest.approx(12, rel=0.1))
    assert queue.lookup(id).headers == {}


def test_a_run_that_is_handed_back_counts_with_its_time_so_far(queue: Queue) -> None:
    gate = Gate()
    queue.job(name="a", keep=3600)(gate.pass_through)
    (id,) = push(queue, "a")
    with SteppedWorker(queue) as worker, held_at(gate, worker):
        worker.advance(20)
        queue.pause("default")
        worker.services.hand_back("second signal", worker.services.in_flight.running())
        worker.advance(15)
        assert queue.lookup(id).earlier_seconds == pytest.approx(20, abs=1)
        assert [(stats.runs, stats.run_total) for stats in queue.job_stats()] == [(1, pytest.approx(20, rel=0.1))]


def test_a_job_that_a_rate_limit_turns_away_has_not_run(queue: Queue) -> None:
    queue.job(name="a", keep=3600, middleware=[RateLimited(1, per=3600)])(lambda: None)
    ids = push(queue, "a", 3)
    with SteppedWorker(queue) as worker:
        worker.advance(15)
    assert [stats.runs for stats in queue.job_stats()] == [1]
    assert [queue.lookup(id).earlier_runs for id in ids] == [0, 0, 0]


@pytest.mark.databases("sqlite")
def test_discarded_runs_are_counted_exactly_when_durations_are_sampled(queue: Queue, engine: Engine) -> None:
    queue.job(name="filler")(lambda number: Discard())
    fill(engine, queue, "jobs", 1201)
    with SteppedWorker(queue) as worker:
        worker.advance(5)
    assert [(stats.runs, stats.other, stats.failure_rate) for stats in queue.job_stats()] == [(1201, 1201, 0)]


def test_the_workers_page_gives_each_jobs_id_and_duration(queue: Queue, page: Page) -> None:
    gate = Gate()
    queue.job(name="hangs")(gate.pass_through)
    (id,) = push(queue, "hangs")
    with SteppedWorker(queue) as worker, held_at(gate, worker):
        worker.advance(45)
        page.goto("workers")
        expect(page.locator("[data-label=Running]")).to_have_text(re.compile(rf"hangs #{id} for [34]\d s"))


def test_the_start_of_a_dead_workers_run_is_not_shown_for_the_next(queue: Queue, observer: Engine) -> None:
    gate = Gate()

    @queue.job(name="hangs")
    def hangs(context: JobContext) -> None:
        context.progress(1, 2)
        context.renew()
        gate.pass_through()

    (id,) = push(queue, "hangs")
    with SteppedWorker(queue, lease=3600) as worker, held_at(gate, worker):
        assert (queue.lookup(id).started_at is not None, queue.lookup(id).progress.done) == (True, 1)
        expire(observer, queue)
        assert queue.claim(lease=3600)
        assert queue.lookup(id).started_at is None


def test_a_kept_job_has_the_time_of_its_handler_and_its_last_progress(queue: Queue) -> None:
    @queue.job(name="plain", keep=3600)
    def plain(context: JobContext) -> None:
        context.progress(55, 100)
        context.renew()
        context.progress(100, 100)

    @queue.job(name="transactional", keep=3600)
    def transactional(context: JobContext, session: Session) -> None:
        context.progress(100, 100)

    took = {}

    @queue.on(JobAttempted)
    def delay_the_settlement(event: JobAttempted) -> None:
        took[event.id] = event.seconds
        time.sleep(0.05)

    ids = push(queue, "plain") + push(queue, "transactional")
    work_off_in_threads(queue, concurrency=1)
    assert [queue.lookup(id).progress.percent for id in ids] == [100, 100]
    assert queue.lookup(ids[0]).seconds <= took[ids[0]] + 0.002  # SQLite's clock has milliseconds


@pytest.mark.sampled
@pytest.mark.parametrize("is_secret", [False, True])
def test_a_limit_is_named_with_its_key_and_its_holders(queue: Queue, is_secret: bool) -> None:
    gate = Gate()

    def plain(tenant: str) -> None:
        gate.pass_through()

    def secret(tenant: Annotated[str, Sensitive]) -> None:
        gate.pass_through()

    job = queue.job(name="a", limit=2, limit_key=lambda context: context.arguments["tenant"])(secret if is_secret else plain)
    with queue.begin() as session:
        ids = [job.push(session, "north").id for _ in range(3)]
    with SteppedWorker(queue) as worker, held_at(gate, worker, 2):
        blocked = queue.lookup(ids[2])
    assert blocked.state == "blocked"
    key = "" if is_secret else " for the key north"
    assert blocked.why_waiting[-1] == f"its concurrency limit is reached: 2 at once{key}, held by jobs {ids[0]}, {ids[1]}"
    assert blocked.blocked_by == ids[0]


def test_a_search_shows_what_matched(queue: Queue, database: Database) -> None:
    with queue.begin() as session:
        queue.push_named(session, "a", {"order_id": 4711, "email": "ann@example.com"})
        queue.push_named(session, "a", {"orders": [{"id": "4711"}]})
        queue.push_named(session, "b4711", {})
    head, *rows = done("jobs", "list", "4711", "--url", database.url).splitlines()
    assert [row[head.index("matched") :] for row in rows] == ["name", "4711 in orders", "order_id=4711"]


def test_an_empty_queue_with_failures_is_on_the_overview_and_can_be_paused(queue: Queue, engine: Engine, page: Page) -> None:
    fill(engine, queue, "failed", 20, queue="mail")
    page.goto("")
    expect(page.locator("#failed-mail")).to_have_text("20")
    page.get_by_role("button", name="Pause").click()
    eventually(lambda: "mail" in queue.paused())
