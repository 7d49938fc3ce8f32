"""
Stored schedules in the dashboard.
"""

import pytest
from playwright.sync_api import expect

from tests.support.internals import tables_of
from tests.support.schedules import look

pytestmark = pytest.mark.databases("sqlite")


@pytest.fixture(autouse=True)
def reports(queue):
    report = queue.job(name="shop.jobs.report")(lambda customer: None)
    with queue.begin() as session:
        for number in range(51):
            queue.schedules.set(
                session, f"report:{number:02}", "0 9 * * mon", report.bind("secret"), timezone="America/New_York", catch_up=False
            )
    look(queue)


def test_they_are_paged_searched_run_and_deleted(page, queue):
    page.goto("schedules")
    page.get_by_role("link", name="Next").click()
    expect(page.locator("tbody th")).to_contain_text(["report:50"])
    page.get_by_label("Name").fill("Report:07")
    page.get_by_role("button", name="Search").click()
    for text in ("report:07", "At 09:00 on Monday", "no worker was there in time"):
        expect(page.locator("tbody")).to_contain_text(text)
    assert "secret" not in page.content()
    for button, note in (("Run now", "Pushed report:07 as job"), ("Delete", "report:07 deleted")):
        page.get_by_role("button", name=button).click()
        expect(page.locator("body")).to_contain_text(note)
    assert (queue.size("default"), queue.schedules.get("report:07")) == (1, None)


def test_stored_text_stays_text(page, queue, engine):
    markup, table = '"><i class="injected">', tables_of(queue).stored_schedules
    values = dict.fromkeys(("name", "job", "rule", "error", "skip_reason"), markup)
    with engine.begin() as connection:
        connection.execute(table.update().where(table.c.name == "report:00").values(values))
    page.goto("schedules?failing=yes")
    assert (page.inner_text("tbody").count(markup), page.locator(".injected").count()) == (5, 0)
