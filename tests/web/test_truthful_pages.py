"""
What the pages say after a refusal, in an outage, and when their jobs have gone.
"""

import pytest
from playwright.sync_api import expect
from starlette.testclient import TestClient

from sqlqueue import Queue, batch
from sqlqueue.web import dashboard
from tests.support.dashboard import five_seconds_pass, outage
from tests.support.internals import register_worker, report_stopping, tables_of
from tests.support.large_tables import fill

pytestmark = pytest.mark.any_database


@pytest.fixture
def job(queue):
    return queue.job(name="a")(lambda: None)


def test_a_change_in_an_outage_is_not_shown_as_a_success(page, queue, job, caplog):
    job.enqueue_now()
    page.goto("")
    with outage():
        page.get_by_role("button", name="Pause").click()
        expect(page.locator(".warning[role=alert]").first).to_have_text("The change is not confirmed: the database is unreachable.")
    expect(page.get_by_role("status")).to_have_count(0)
    assert ("db.internal" in page.content(), "db.internal" in caplog.text) == (False, True)


def test_a_note_goes_when_its_page_is_refreshed(page, queue, job):
    job.enqueue_now()
    page.clock.install()
    page.goto("")
    page.get_by_role("button", name="Pause").click()
    expect(page.get_by_role("status")).to_have_text(
        "Queue default paused. Its jobs may start for two more seconds, and running ones go on."
    )
    page.wait_for_load_state()
    page.mouse.move(0, 0)
    queue.resume("default")
    five_seconds_pass(page)
    expect(page.get_by_role("button", name="Pause")).to_be_visible()
    expect(page.get_by_role("status")).to_have_count(0)


@pytest.mark.parametrize("path", ["failed?queue=default", "jobs?state=failed"])
def test_deleting_the_last_page_leads_to_the_first(page, queue, engine, path):
    fill(engine, queue, "failed", 52)
    page.goto(path)
    page.get_by_role("link", name="Older").click()
    expect(page.get_by_label("Select job")).to_have_count(2)
    page.get_by_label("Select all").check()
    page.get_by_role("button", name="Delete selected").click()
    page.get_by_role("button", name="Delete 2 jobs").click()
    expect(page.get_by_role("status")).to_have_text("2 jobs deleted.")
    expect(page.get_by_label("Select job")).to_have_count(50)
    assert page.url.endswith(path)


@pytest.mark.parametrize("path", ["batches?before_id=1", "schedules?offset=50"])
def test_other_lists_have_no_empty_later_page_either(page, path):
    page.goto(path)
    assert page.url.endswith(path.partition("?")[0])


@pytest.mark.every_database
def test_missing_tables_are_named_and_logged(engine, caplog):
    with Queue(engine, prefix="missing_") as queue:
        client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
        for path in ("/", "/jobs", "/jobs/1", "/failed", "/performance", "/batches", "/schedules", "/workers"):
            caplog.clear()
            answer = client.get(path)
            assert (answer.status_code, "sqlqueue migrate" in answer.text, "unreachable" in answer.text) == (503, True, False), path
            assert ("dashboard: " in caplog.text, "sqlqueue migrate" in caplog.text) == (True, True), path


def test_a_job_that_is_run_and_not_kept_has_ended(page, queue, job):
    id = job.options(delay=600).enqueue_now().id
    page.clock.install()
    page.goto(f"jobs/{id}")
    watching = page.context.new_page()
    watching.goto(f"jobs/{id}")
    page.route("**/run", lambda route: (answer := route.fetch(max_redirects=0), queue.drain(), route.fulfill(response=answer)))
    page.get_by_role("button", name="Run now").click()
    expect(page.locator("h1")).to_have_text(f"Job {id} has ended")
    five_seconds_pass(watching)
    expect(watching.locator("main")).to_contain_text("It has not failed, so it has succeeded")
    page.goto(f"jobs/{id + 1}")
    expect(page.locator("h1")).to_have_text("Not found")


@pytest.mark.parametrize("button", ["Cancel", "Delete"])
def test_ending_a_running_job_says_that_its_handler_goes_on(page, queue, job, button):
    running, waiting = (job.enqueue_now().id for _ in range(2))
    queue.claim()
    for id in (running, waiting):
        page.goto(f"jobs/{id}")
        page.get_by_role("button", name=button).click()
        assert ("a plain one goes on" in page.get_by_role("status").inner_text()) == (id == running)


def test_a_cancelled_batch_says_why_its_members_are_still_queued(page, queue, job):
    with queue.begin() as session:
        id = batch([job.bind()]).push(session).id
    page.goto(f"batches/{id}")
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_role("status")).to_contain_text("skipped when a worker reaches them")
    page.reload()
    expect(page.locator("#skipping")).to_be_visible()
    queue.drain()
    page.reload()
    expect(page.locator("#skipping")).to_have_count(0)


def test_the_first_screen_of_a_phone_has_the_queues_in_trouble(page, queue, engine, job):
    for name in ("reports", "shared"):
        job.options(queue=name).enqueue_now()
    fill(engine, queue, "jobs", 1, queue="mail")
    queue.pause("billing")
    with engine.begin() as connection:
        register_worker(connection, tables_of(queue), "new", ["mail", "shared"])
        register_worker(connection, tables_of(queue), "old", ["reports", "shared"])
        report_stopping(connection, tables_of(queue), "old", "max memory")
    page.set_viewport_size({"width": 390, "height": 660})
    page.goto("")
    rows = page.get_by_label("Queues that need attention").get_by_role("listitem")
    expect(rows).to_have_text(["billing paused", "mail 5 min behind", "reports only stopping workers"])
    expect(rows.last).to_be_in_viewport(ratio=1)


@pytest.mark.parametrize("prefix", ["/aufträge", "/任务", "/my queue;1", "/a+b/100%"])
def test_any_prefix_works(page, queue, job):
    id = job.options(delay=600).enqueue_now().id
    page.goto("")
    page.get_by_role("link", name="Jobs", exact=True).click()
    expect(page.locator("header [aria-current]")).to_have_text("Jobs")
    page.get_by_role("link", name=f"#{id}").click()
    page.get_by_role("button", name="Run now").click()
    expect(page.get_by_role("status")).to_have_text(f"Job {id} is due now.")
    page.reload()
    expect(page.get_by_role("status")).to_have_count(0)
