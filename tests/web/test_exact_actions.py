"""
An action changes what the person saw, once: after Back, on a double click, and in a list that moves.
"""

import pytest
from playwright.sync_api import expect

from sqlqueue import batch
from tests.support.dashboard import five_seconds_pass
from tests.support.internals import scheduler_of
from tests.support.steps import start
from tests.support.workers import push

pytestmark = pytest.mark.any_database
with_and_without_scripts = pytest.mark.parametrize("has_scripts", [True, False], ids=["scripts", "no-scripts"])
# The guard against a double click lasts for a time. The tests stop it at its start, however slow the machine is.
STOP_ANIMATIONS = ("Animation.setPlaybackRate", {"playbackRate": 0})


@pytest.fixture
def fail(queue):
    job = queue.job(name="fail", max_attempts=1)(lambda: 1 / 0)

    def fail():
        id = job.enqueue_now().id
        queue.drain()
        return id

    return fail


def centre(element):
    box = element.bounding_box()
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def stop_time(page):
    session = page.context.new_cdp_session(page)
    session.send("Animation.enable")
    session.send(*STOP_ANIMATIONS)


def posts(page):
    sent = []
    page.on("request", lambda request: sent.append(request.url) if request.method == "POST" else None)
    return sent


def double_click(page, button):
    """The second click lands on the page that answers the first. Returns the forms that were sent."""
    sent, place = posts(page), centre(button)
    stop_time(page)
    with page.expect_navigation():
        page.mouse.click(*place)
    page.mouse.click(*place)
    assert centre(button) == pytest.approx(place, abs=12)
    page.goto("workers")
    return sent


@pytest.mark.slow
@with_and_without_scripts
def test_back_restores_no_tick_in_a_list_that_has_moved(page, queue, fail):
    seen = fail()
    page.goto("failed")
    page.get_by_label(f"Select job {seen}").check()
    page.get_by_role("link", name=f"#{seen}").click()
    expect(page.locator("h1")).to_contain_text(f"#{seen}")
    later = fail()
    page.go_back()
    expect(page.get_by_label(f"Select job {later}")).not_to_be_checked()
    page.get_by_label(f"Select job {seen}").check()
    page.get_by_role("button", name="Delete selected").click()
    expect(page.locator("#shown")).to_have_text(f"fail #{seen}")
    assert queue.failed.count() == 2
    page.get_by_role("button", name="Delete 1 job").click()
    expect(page.get_by_role("status")).to_have_text("1 job deleted.")
    assert [job.id for job in queue.failed.list()] == [later]


@with_and_without_scripts
def test_a_double_click_runs_one_schedule_once(page, queue):
    for name in ("a", "b"):
        queue.job(name=name, schedule="0 3 * * *")(lambda: None)
    scheduler_of(queue).run()
    page.goto("schedules")
    assert len(double_click(page, page.get_by_role("button", name="Run now").last)) == 1
    assert [job.name for job in queue.search("")] == ["b"]


@with_and_without_scripts
def test_a_double_click_on_pause_does_not_resume(page, queue):
    queue.job(name="a")(lambda: None)
    push(queue, "a")
    page.goto("")
    assert len(double_click(page, page.locator("td button"))) == 1
    assert queue.paused() == ["default"]


@with_and_without_scripts
def test_a_double_click_on_retry_does_not_cancel(page, queue, fail):
    id = fail()
    page.goto(f"jobs/{id}")
    sent, place = posts(page), centre(page.get_by_role("button", name="Retry"))
    stop_time(page)
    with page.expect_navigation():
        page.mouse.click(*place)
    page.mouse.click(*centre(page.get_by_role("button", name="Cancel")))
    page.goto("workers")
    assert (len(sent), queue.lookup(id).state) == (1, "pending")


@with_and_without_scripts
def test_a_form_that_arrives_twice_is_applied_once(page, queue):
    queue.job(name="a", schedule="0 3 * * *")(lambda: None)
    scheduler_of(queue).run()
    page.goto("schedules")
    page.route("**/run", lambda route: (route.fetch(max_redirects=0), route.continue_()), times=1)
    page.get_by_role("button", name="Run now").click()
    expect(page.get_by_role("alert")).to_have_text("This form had already been sent, so its repeat was ignored.")
    assert len(queue.search("")) == 1
    queue.drain()
    page.get_by_role("button", name="Run now").click()
    expect(page.get_by_role("status")).to_contain_text("Pushed a")


def test_a_bulk_action_continues_after_the_answer_to_a_step_was_lost(page, queue, fail):
    fail(), fail()
    page.goto("failed")
    page.get_by_role("button", name="Retry all matching").click()
    expect(page.locator("h1")).to_have_text("Retry 2 jobs?")
    page.route("**/change", lambda route: (route.fetch(max_redirects=0), route.abort("connectionrefused")), times=1)
    page.get_by_role("button", name="Retry 2 jobs").click()
    expect(page.get_by_role("alert")).to_contain_text("Interrupted")
    queue.drain()
    page.locator("#proceed").click()
    expect(page.locator("#note")).to_contain_text("0 jobs retried; 2 had changed meanwhile")


def test_a_click_is_ignored_when_a_refresh_has_just_moved_the_rows(page, queue):
    queue.job(name="a")(lambda: None)
    push(queue, "a", queue="mail")
    page.clock.install()
    page.goto("")
    place = centre(page.get_by_role("button", name="Pause"))
    stop_time(page)
    push(queue, "a", queue="billing")
    five_seconds_pass(page)
    expect(page.get_by_role("button", name="Pause")).to_have_count(2)
    sent = posts(page)
    page.mouse.click(*place)
    page.goto("workers")
    assert (sent, queue.paused()) == ([], [])


@pytest.mark.parametrize(("path", "button"), [("failed", "Retry selected"), ("jobs?state=failed", "Retry selected"), ("jobs/1", "Delete")])
def test_a_job_that_has_failed_again_since_the_page_was_shown_is_left(page, queue, fail, path, button):
    id = fail()
    page.goto(path)
    for box in page.get_by_label("Select job").all():
        box.check()
    queue.failed.retry(id=id)
    queue.drain()
    page.get_by_role("button", name=button).click()
    expect(page.get_by_role("alert")).to_contain_text("1 had changed meanwhile")
    assert queue.lookup(id).state == "failed"


def test_deleting_a_queued_job_leaves_a_failure_that_nobody_has_seen(page, queue):
    id = queue.job(name="fail", max_attempts=1)(lambda: 1 / 0).enqueue_now().id
    page.goto(f"jobs/{id}")
    page.route(f"**/jobs/{id}", lambda route: route.continue_() if route.request.is_navigation_request() else None)  # no refresh
    queue.drain()
    page.get_by_role("button", name="Delete").click()
    expect(page.get_by_role("alert")).to_contain_text("has already ended, so it was not deleted")
    assert queue.failed.count() == 1


@pytest.mark.slow
@pytest.mark.parametrize("has_scripts", [False])
def test_whatever_cannot_be_undone_asks_first_also_without_scripts(page, queue, fail):
    failed = fail()
    sleeping = start(queue, lambda context: context.sleep("nap", 600), name="sleeping")
    waiting = start(queue, lambda context: context.wait_for("paid"), name="waiting")
    later = queue.job(name="later", delay=600)(lambda: None)
    parent = start(queue, lambda context: context.join("all", [later.bind()]), name="parent")
    queue.drain()
    with queue.begin() as session:
        group = batch([later.bind()]).push(session).id
        queue.schedules.set(session, "nightly", "0 3 * * *", later.bind())

    def state():
        return [(job.id, job.state) for job in queue.search("")], queue.batches.get(group).cancelled, len(queue.schedules.list())

    for path, button in (
        (f"jobs/{failed}", "Delete"),
        (f"jobs/{sleeping}", "End its sleep"),
        (f"jobs/{sleeping}", "Delete"),
        (f"jobs/{waiting}", "Send the signal"),
        (f"jobs/{parent}", "Cancel with children"),
        (f"batches/{group}", "Cancel"),
        ("schedules", "Delete"),
    ):
        before = state()
        page.goto(path)
        page.get_by_role("button", name=button).click()
        expect(page.locator("h1")).to_have_text("Are you sure?")
        assert state() == before
        page.get_by_role("button", name="Confirm").click()
        expect(page.get_by_role("status")).to_be_visible()
        assert state() != before


def test_a_question_that_is_declined_sends_nothing(browser, page, queue, fail):
    id = fail()
    declining = page.context.new_page()  # without a listener, dialogs are dismissed
    sent = posts(declining)
    declining.goto(f"jobs/{id}")
    declining.get_by_role("button", name="Delete").click()
    declining.goto("workers")
    assert (sent, queue.failed.count()) == ([], 1)
