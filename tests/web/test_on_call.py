"""
What somebody on call asks of a large queue, in the browser and on the command line.
"""

from __future__ import annotations

import json
import re
import time
from datetime import timedelta
from types import SimpleNamespace

import pytest
from playwright.sync_api import Page, expect
from sqlalchemy import Engine

from sqlqueue import Fixed, JobContext, Queue, batch
from tests.support.cli import done, run
from tests.support.large_tables import fill
from tests.support.servers import Database
from tests.support.workers import push, work_off, work_off_in_threads

MANY = 12_000


@pytest.fixture
def shop(queue: Queue, engine: Engine) -> SimpleNamespace:
    """The jobs of interest are the oldest in each table."""

    @queue.job(name="shop.send_receipt", keep=timedelta(days=1), backoff=Fixed(0))
    def send_receipt(context: JobContext, order_id: int) -> str:
        if context.attempt < 4:
            raise OSError(f"problem {context.attempt}")
        return "accepted"

    queue.job(name="shop.build_report")(lambda: time.sleep(0.2))
    queue.job(name="shop.sync")(lambda: None)
    with queue.begin() as session:
        mail = send_receipt.push(session, 4711).id
        send_receipt.push(session, 47110)
    push(queue, "shop.build_report")
    work_off_in_threads(queue)
    hung, behind = push(queue, "shop.sync", 2, ordered_by="customer")
    queue.claim(limit=2, lease=3600)
    fill(engine, queue, "failed", 50, name="shop.rare")
    fill(engine, queue, "failed", MANY)
    fill(engine, queue, "finished", MANY)
    return SimpleNamespace(mail=mail, hung=hung, behind=behind, backlog=fill(engine, queue, "jobs", MANY))


@pytest.mark.any_database
@pytest.mark.slow
def test_the_questions_get_true_answers_within_three_clicks(page: Page, queue: Queue, shop: SimpleNamespace, database: Database) -> None:
    # One test, because filling the tables takes most of its time.
    ask_in_the_browser(page, queue, shop)
    count_and_page_in_the_browser(page, shop)
    ask_on_the_command_line(database.url, shop)
    assert [(group.name, group.count) for group in queue.failed.groups()] == [("filler", MANY), ("shop.rare", 50)]
    assert [job.id for job in queue.find(queue="default", limit=600)] == list(shop.backlog[:-601:-1])


def ask_in_the_browser(page: Page, queue: Queue, shop: SimpleNamespace) -> None:
    page.goto("")  # Did the mail for order 4711 go out, and when?
    page.get_by_label("Find a job").fill("RECEIPT 4711")
    page.keyboard.press("Enter")
    when = queue.finished.list(arguments={"order_id": 4711})[0].finished_at
    expect(page.locator("tbody tr")).to_have_text([re.compile(r"order_id=4711\s+done.* ago", re.DOTALL)])
    expect(page.locator("tbody td").last).to_have_attribute("title", f"{when:%Y-%m-%d %H:%M:%S} UTC")

    page.get_by_role("link", name=f"#{shop.mail}").click()  # What did attempts 1 to 3 say?
    expect(page.locator(".timeline pre")).to_have_text([f"OSError: problem {attempt}" for attempt in (1, 2, 3)])
    expect(page.locator("#result")).to_have_text('"accepted"')

    page.get_by_role("link", name="Performance").click()  # Which job is slow?
    stats = sorted(queue.job_stats(), key=lambda one: -(one.run_p95 or 0))
    assert next(row.run_p95 or 0 for row in stats if row.name == "shop.build_report") > 0.19
    expect(page.locator("tbody th")).to_have_text([row.name for row in stats])
    expect(page.locator("tr", has_text="send_receipt")).to_contain_text("75 %")

    page.goto("")  # Why is this job not running?
    page.get_by_role("link", name="1 blocked").click()
    page.get_by_role("link", name=f"#{shop.behind}").click()
    expect(page.locator("#why")).to_contain_text(f"It is behind job {shop.hung},")


def count_and_page_in_the_browser(page: Page, shop: SimpleNamespace) -> None:
    page.goto("")
    expect(page.locator(".tiles b")).to_have_text(["12,000", "1", "0", "1", "12,050", "0"])
    expect(page.locator(".legend")).to_have_text("3 done 6 retried 0 failed")
    page.get_by_role("link", name="1 running").click()
    expect(page.locator("tbody .id")).to_have_text([f"#{shop.hung}"])
    page.get_by_role("link", name="Pending 12,000").click()
    page.get_by_role("link", name="Older").click()
    expect(page.locator("tbody .id")).to_have_text([f"#{id}" for id in shop.backlog[-51:-101:-1]])
    page.goto("failed?name_part=rar")
    expect(page.locator("h1")).to_have_text("Failed jobs 50")
    expect(page.locator(".jobs tbody tr")).to_have_count(50)


def ask_on_the_command_line(url: str, shop: SimpleNamespace) -> None:
    def ask(command: str) -> str:
        return done(*command.split(), "--url", url)

    (line,) = run("jobs", "list", "order_id=4711", "--since", "1h", "--url", url).stdout.splitlines()[1:]
    assert re.fullmatch(rf" *{shop.mail} +default +shop.send_receipt +done +4 of 5 +\S+ m?s +\d+ \w+ ago +order_id=4711", line)
    assert re.search(
        r'(?s)result +"accepted".*problem 1.*problem 2.*attempt 3 failed on .*problem 3.*4 done after .* in 4 runs',
        ask(f"jobs show {shop.mail}"),
    )
    assert re.search(r"shop.build_report +1 +0 % +[\d.]+ m?s", ask("jobs stats --since 6h"))
    assert f"it is behind job {shop.hung}," in ask(f"jobs show {shop.behind}")
    assert [job["id"] for job in json.loads(ask("jobs list --state Running --json"))] == [shop.hung]
    (blocked,) = json.loads(ask("jobs list --state blocked --json"))
    assert (blocked["state"], blocked["status"], "arguments" in blocked) == ("waiting", "blocked", False)
    assert run("jobs", "list", "--state", "pending", "--url", url).stderr == f"there are more: add --before-id {shop.backlog[-50]}\n"
    assert re.search(r"default +12000 +1 +0 +0 +1 +12002 .*\n12050 failed", ask("status"))
    assert re.search(r"12000 +filler.*\n +\d+\+ +no route\n +50 +shop.rare", ask("failed list --group"))
    assert re.search(r"of the 12050.*\nto retry: sqlqueue failed retry \d+", run("failed", "list", "--since", "1h", "--url", url).output)


@pytest.mark.databases("sqlite")
def test_nothing_is_clipped_on_a_phone(page: Page, queue: Queue) -> None:
    job = queue.job(name="n" * 190, queue="q" * 80, max_attempts=1)(lambda text: int(text))
    with queue.begin() as session:
        id = batch([job.bind("x" * 300)], name="b" * 150).push(session).id
    work_off(queue)
    with queue.begin() as session:
        waiting = job.options(headers={"h" * 50: "v" * 200}).push(session, "\N{GRINNING FACE}" * 300).id
    page.set_viewport_size({"width": 390, "height": 800})
    clipped = "[...document.querySelectorAll('html, .scroll, pre, .card')].filter(one => one.scrollWidth > one.clientWidth).length"
    for path in ("", "jobs", f"jobs/{waiting}", "failed", f"failed/{queue.failed.list()[0].id}", "performance", "batches", f"batches/{id}"):
        page.goto(path)
        assert page.evaluate(clipped) == 0, path
    expect(page.locator(".jobs .tag")).to_have_text(["failed"])
