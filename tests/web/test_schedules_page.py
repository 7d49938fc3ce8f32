"""
Stored schedules in the dashboard.
"""

from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from sqlqueue import batch, chain
from tests.support.cli import done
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


def test_times_are_shown_in_the_zone_of_the_schedule(page, queue, database):
    page.goto("schedules?q=report:07")
    for text in (page.inner_text("tbody"), done("schedules", "list", "--search", "report:07", "--url", database.url)):
        assert text.count("09:00:00 America/New_York") == 2  # the next time, and the skipped one
    queue.schedules.run("report:07")
    last = f"{queue.schedules.get('report:07').last_at.astimezone(ZoneInfo('America/New_York')):%H:%M:%S} America/New_York"
    page.reload()
    expect(page.locator("tbody")).to_contain_text(last)
    assert last in done("schedules", "list", "--search", "report:07", "--url", database.url)


@pytest.mark.parametrize("is_stored", [True, False])
@pytest.mark.parametrize(
    ("build", "overlap", "kind"),
    [
        (lambda job: batch([job, job]), True, "batch"),
        (lambda job: chain(job, job), True, "job"),
        (lambda job: chain(job, job), False, "batch"),
        (lambda job: chain(batch([job]), job), True, "batch"),
    ],
)
def test_run_now_says_whether_it_has_pushed_a_job_or_a_batch(page, queue, database, build, overlap, kind, is_stored):
    work = build(queue.job(name="part")(lambda: None).bind())
    if is_stored:
        with queue.begin() as session:
            queue.schedules.set(session, "nightly", "0 3 1 1 *", work, overlap=overlap)
    else:
        queue.schedule("nightly", "0 3 1 1 *", work, overlap=overlap)
        look(queue)
    page.goto("schedules?q=nightly")
    page.get_by_role("button", name="Run now").click()
    expect(page.locator("body")).to_contain_text(f"Pushed nightly as {kind} ")
    id = queue.schedules.get("nightly").last_job_id
    assert (queue.batches.get(id) if kind == "batch" else queue.lookup(id)) is not None
    assert (f"batch {id}" in done("schedules", "list", "--search", "nightly", "--url", database.url)) == (kind == "batch")
    if is_stored and overlap:
        assert done("schedules", "run", "nightly", "--url", database.url).startswith(f"pushed nightly as {kind} ")


def test_stored_text_stays_text(page, queue, engine):
    markup, table = '"><i class="injected">', tables_of(queue).stored_schedules
    values = dict.fromkeys(("name", "job", "rule", "error", "skip_reason"), markup)
    with engine.begin() as connection:
        connection.execute(table.update().where(table.c.name == "report:00").values(values))
    page.goto("schedules?failing=yes")
    assert (page.inner_text("tbody").count(markup), page.locator(".injected").count()) == (5, 0)
