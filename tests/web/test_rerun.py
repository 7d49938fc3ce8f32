"""
F8, I8: the dashboard pushes again the finished jobs that it has counted, each once.
"""

import pytest
from playwright.sync_api import expect

from sqlqueue import Discard
from sqlqueue.web import bulk

pytestmark = pytest.mark.any_database


@pytest.fixture
def finish(queue):
    @queue.job(name="send", keep=600, sensitive=["token"])
    def send(user, token=None):
        if user == "gone":
            raise Discard

    def finish(*arguments):
        id = send.enqueue_now(*arguments).id
        queue.drain()
        return id

    return finish


def origins(queue):
    return sorted(job.rerun_of for job in queue.search(state="queued", limit=1000))


def test_a_job_is_pushed_again_from_its_page(page, queue, finish):
    id, secret = finish("ann"), finish("bob", "s3cret")
    page.on("dialog", lambda dialog: dialog.accept())
    page.goto(f"jobs/{id}")
    page.get_by_role("button", name="Rerun").click()
    expect(page.get_by_role("status")).to_contain_text(f"{id} pushed again as job")
    (new,) = queue.find()
    page.goto(f"jobs/{new.id}")
    expect(page.get_by_role("button", name="Rerun")).to_have_count(0)
    page.get_by_role("link", name=f"#{id}").click()
    expect(page.locator("h1")).to_contain_text(f"#{id} done")
    page.goto(f"jobs/{secret}")
    expect(page.locator("#no-rerun")).to_contain_text("its sensitive arguments were not kept")
    expect(page.get_by_role("button", name="Rerun")).to_have_count(0)


def test_one_ticked_job_is_asked_for_too(page, queue, finish):
    finish("ann")
    discarded = finish("gone")
    page.goto("jobs?state=finished")
    page.get_by_label(f"Select job {discarded}").check()
    page.get_by_role("button", name="Rerun selected").click()
    expect(page.locator("#shown")).to_have_text(f"send #{discarded}")
    assert origins(queue) == []
    page.get_by_role("button", name="Rerun 1 job").click()
    expect(page.get_by_role("status")).to_have_text("1 job pushed again.")
    assert origins(queue) == [discarded]


def test_a_filter_takes_the_done_jobs_that_it_has_counted(page, queue, finish):
    id, secret, _ = finish("ann"), finish("bob", "s3cret"), finish("gone")
    queue.finished.rerun(id)
    queue.drain()
    page.goto("jobs?state=finished&name=send")
    page.get_by_role("button", name="Rerun all matching").click()
    expect(page.locator("#repeats")).to_contain_text("1 earlier rerun")
    expect(page.locator(".chips")).to_contain_text("state: done")
    finish("late")
    page.get_by_role("button", name="Rerun 2 jobs").click()
    expect(page.get_by_role("status")).to_have_text(f"1 job pushed again; 1 job left out ({secret}): each one's page says why.")
    assert origins(queue) == [id]


def test_a_step_whose_answer_was_lost_is_not_pushed_twice(page, queue, finish, monkeypatch):
    def lose_second_answer(route):
        if "seen=1&" in route.request.post_data:
            route.fetch(max_redirects=0)
            route.abort("connectionrefused")
        else:
            route.continue_()

    monkeypatch.setattr(bulk, "STEP_SECONDS", 0)
    secret, *ids = finish("ann", "s3cret"), finish("bob"), finish("cat")
    page.route("**/jobs/change", lose_second_answer)
    page.goto("jobs?state=done")
    page.get_by_role("button", name="Rerun all matching").click()
    page.get_by_label("At most").fill("19")  # one job in each step
    page.get_by_role("button", name="Rerun 3 jobs").click()
    expect(page.get_by_role("alert")).to_contain_text("Interrupted")
    assert origins(queue) == ids[:1]
    page.unroute("**/jobs/change")
    page.get_by_role("button", name="Continue").click()
    expect(page.get_by_role("status")).to_contain_text(f"2 jobs pushed again; 1 job left out ({secret})")
    assert origins(queue) == ids
