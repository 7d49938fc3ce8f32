"""
The commonest messages of failed jobs, and searching for an error as it is displayed.
"""

from __future__ import annotations

from typing import Annotated

import pytest
from playwright.sync_api import Page, expect
from sqlalchemy import Engine

from sqlqueue import Queue, Sensitive
from tests.support.cli import done, refused
from tests.support.large_tables import fill
from tests.support.servers import Database
from tests.support.workers import work_off

LONG = "größe 100 % " + "x" * 300
ERRORS = [
    ("KeyError", "'currency'"),
    ("sqlqueue._outcomes.Fail", "no such order in /a_b\\c"),
    ("shop.errors.Refused", "duplicate key\r\n\tDETAIL:   it exists\n"),
    ("ValueError", LONG),
    (None, "its worker has died"),
]


def fail(engine: Engine, queue: Queue, count: int, message: str | None, error_class: str | None = "KeyError") -> range:
    return fill(engine, queue, "failed", count, error_class=error_class, error_message=message)


def test_a_group_has_its_three_commonest_first_lines_and_each_selects_exactly_its_jobs(queue: Queue, engine: Engine) -> None:
    for count, message in [(3, "a\nrow 1"), (2, "\n a \r\nrow 2"), (4, "A"), (2, LONG), (1, LONG + "y"), (2, "a b"), (1, "")]:
        fail(engine, queue, count, message)
    fail(engine, queue, 2, "a", None)
    fail(engine, queue, 1, None, "OSError")
    groups = queue.failed.groups()
    assert [[*group.messages.items()] for group in groups] == [[("a", 5), ("A", 4), (LONG[:200], 3)], [("a", 2)], []]
    for group in groups:
        for message, count in group.messages.items():
            assert queue.failed.count(error_class=group.error_class or "", message=message) == count


def test_the_command_lists_messages_and_retries_by_them(queue: Queue, engine: Engine, database: Database) -> None:
    for count, message in [(20, "'currency'"), (10, "'sku'"), (2, LONG), (1, "'sku' again")]:
        fail(engine, queue, count, message)
    url = ("--url", database.url)
    lines = [line.strip() for line in done("failed", "list", "--group", *url).splitlines()]
    assert lines[2:5] == ["20  'currency'", "10  'sku'", f"2  {LONG[:200]}…"]
    assert done("failed", "retry", "--error-class", "KeyError", "--message", "'sku'", *url) == "10 jobs put back\n"
    assert done("failed", "forget", "--message", f"{LONG[:200]}…", *url) == "2 jobs deleted\n"
    for option in ("--message", "--error-class"):
        assert f"{option} is empty" in refused(2, "failed", "forget", option, "", *url)


def test_only_the_newest_messages_are_counted_but_a_link_finds_all(queue: Queue, engine: Engine, page: Page) -> None:
    fail(engine, queue, 30, "'sku'")
    fail(engine, queue, 9990, "'currency'")
    page.goto("failed")
    expect(page.locator("tr.message [data-label=Jobs]")).to_have_text(["9,990+", "10+"])
    page.get_by_role("link", name="'sku'", exact=True).click()
    expect(page.locator("table.jobs tbody tr")).to_have_count(30)


def test_the_page_offers_each_message(queue: Queue, engine: Engine, page: Page) -> None:
    fail(engine, queue, 20, "'currency'")
    ids = fail(engine, queue, 10, "'sku'")
    fail(engine, queue, 1, "'sku' <b>again</b>")
    page.goto("failed")
    expect(page.locator("tr.message a")).to_have_text(["'currency'", "'sku'", "'sku' <b>again</b>"])
    page.get_by_role("link", name="'sku'", exact=True).click()
    expect(page.locator("table.jobs tbody tr")).to_have_count(10)
    page.goto("failed")
    page.click("#retry-group-1-2")
    page.get_by_role("button", name="Retry 10 jobs").click()
    expect(page.locator("tr.message a")).to_have_count(2)
    assert sorted(job.id for job in queue.find()) == list(ids)


@pytest.mark.slow
def test_every_displayed_line_finds_its_job(queue: Queue, engine: Engine, database: Database, page: Page) -> None:
    ids = [fail(engine, queue, 1, message, error_class)[0] for error_class, message in ERRORS]
    page.goto("failed")
    on_page = page.locator("table.jobs .detail.bad").all_inner_texts()
    printed = done("failed", "list", "--url", database.url).splitlines()[2::2]
    for id, line, printed_line in zip(reversed(ids), on_page, printed, strict=True):
        for text in (line, f"  {line} \n", printed_line, f"{line[:12]}…"):
            assert [job.id for job in queue.failed.list(error=text)] == [id], text
        assert done("failed", "retry", "--error", printed_line, "--dry-run", "--url", database.url) == "1 job would be put back\n"
        page.goto("failed")
        page.get_by_label("Error contains").fill(f" {line} ")
        page.get_by_role("button", name="Search", exact=True).click()
        expect(page.locator("table.jobs tbody th")).to_contain_text([f"#{id}"])


@pytest.mark.parametrize(("text", "count"), [(" 42 ", 1), ("order failed", 0), ("…", 0), ("OSError: order", 0), ("r 1_2", 0)])
def test_a_search_matches_no_more_than_it_says(queue: Queue, engine: Engine, text: str, count: int) -> None:
    fail(engine, queue, 1, "order 42 failed")
    fail(engine, queue, 1, "order 142 failed")
    assert queue.failed.count(error=text) == count


def test_the_message_of_a_sensitive_job_is_neither_shown_nor_found(queue: Queue) -> None:
    @queue.job(name="log_in", max_attempts=1)
    def log_in(password: Annotated[str, Sensitive]) -> None:
        raise KeyError(password)

    log_in.enqueue_now("hunter2")
    work_off(queue)
    (group,) = queue.failed.groups()
    assert [*group.messages] == ["the message is not recorded, as the job has a Sensitive argument"]
    assert queue.failed.count(error="KeyError: 'hunter2'") == 0


def test_a_message_with_control_characters_is_found_as_the_command_prints_it(queue, engine, database):
    fail(engine, queue, 2, "\x1b[31mred\there\u202e")
    fail(engine, queue, 1, "other")
    url = ("--url", database.url)
    printed = done("failed", "list", "--group", *url).splitlines()[2].split()[1]
    assert printed == r"\x1b[31mred\there\u202e"
    for option in ("--message", "--error"):
        assert done("failed", "retry", option, printed, "--dry-run", *url) == "2 jobs would be put back\n"
    assert queue.failed.count(error=r"\x00") == 0
