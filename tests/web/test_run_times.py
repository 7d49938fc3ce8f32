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

from sqlqueue import JobContext, Queue, Sensitive
from sqlqueue.events import JobAttempted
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
