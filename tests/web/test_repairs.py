"""
The five needs of somebody on call for tasks and waiting jobs, in the browser.

With SQLQUEUE_TEST_SCREENSHOTS set to a folder, each page is saved there at both widths.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Annotated

import pytest
from celery import Celery, _state
from playwright.sync_api import expect
from starlette.testclient import TestClient

from sqlqueue import Fail, Fixed, JobContext, Sensitive
from sqlqueue.celery import attach
from sqlqueue.web import dashboard
from tests.support.dashboard import outage
from tests.support.internals import register_worker, tables_of
from tests.support.steps import failing, send, start, statuses

pytestmark = pytest.mark.any_database
WIDTHS = (390, 1280)
CLIPPED = "[...document.querySelectorAll('html, .scroll, pre, .card')].filter(one => one.scrollWidth > one.clientWidth).length"


def look_at(page, name):
    """The page fits a phone and a desktop, without scrolling sideways."""
    page.wait_for_load_state()
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate(CLIPPED) == 0
        if folder := os.environ.get("SQLQUEUE_TEST_SCREENSHOTS"):
            page.screenshot(path=Path(folder, f"{name}-{width}.png"), full_page=True)


def find(page, text):
    page.goto("")
    page.get_by_label("Find a job").fill(text)
    page.keyboard.press("Enter")


def buttons(page):
    return page.locator("main button, main a.button")


@pytest.fixture
def celery(queue):
    app = Celery("shop", backend="cache+memory://", broker="amqp://unused", fixups=[], set_as_current=False)
    app.conf.worker_pool = "threads"
    before = _state._tls.current_app
    attach(app, queue)
    yield app
    _state._tls.current_app = before
    app.close()


def test_a_task_is_found_by_the_id_in_a_log(page, queue, celery):
    def divide(number):
        return 1 / number

    task = celery.task(name="shop.divide", shared=False, lazy=False)(divide)
    queue.route("shop.divide", keep=3600)
    ids = {"failed": task.delay(0).id, "delayed": task.apply_async((2,), countdown=600).id, "done": task.delay(1).id}
    queue.drain()
    for state, id in ids.items():
        find(page, id)
        expect(page.locator("tbody tr")).to_have_text([re.compile(rf"{id}.*{state}", re.DOTALL)])
        look_at(page, "task-found")
        page.get_by_role("link", name="shop.divide #").click()
        expect(page.locator("dl")).to_contain_text(f"Task id{id}")
        expect(page.locator("#result")).to_contain_text("In Celery's result backend (cache+memory)")
    look_at(page, "task")


@pytest.fixture
def parcel(queue):
    """A failed job that has a step, a signal and a secret. Returns its id and the calls of its steps."""
    calls = []

    @queue.job(name="shop.ship")
    def ship(context: JobContext, order: int, parts: int, token: Annotated[str, Sensitive], address: dict, note: str = "") -> None:
        context.step("reserve", calls.append, "reserve")
        paid = context.wait_for("paid:7")
        if not parts:
            raise Fail("a parcel needs at least one part")
        context.step("ship", calls.append, (order, parts, token, address["street"], note, paid))

    id = ship.enqueue_now(7, 0, "hunter1", {"name": "</textarea><b>Ann", "street": "Storgata 1", "city": "Oslo", "zip": "0155"}).id
    send(queue, "paid:7", 99)
    queue.drain()
    return id, calls


def test_a_wrong_argument_is_changed_in_a_form(page, queue, parcel, caplog):
    id, calls = parcel
    caplog.set_level("INFO")
    find(page, f"#{id}")
    page.get_by_role("link", name=f"#{id}").click()
    page.get_by_role("link", name="Change and retry").click()
    page.wait_for_load_state()  # half a page would hide the secret too
    assert "hunter" not in page.content()
    look_at(page, "change")
    before = queue.lookup(id)
    page.get_by_role("textbox", name="parts").fill("two")
    page.get_by_role("textbox", name="note").fill("handle with care")
    page.locator("[name='value:token']").fill("hunter2")
    page.get_by_role("button", name="Retry", exact=True).click()
    expect(page.locator("#problem")).to_contain_text("parts is of type str, not int")
    expect(page.get_by_role("textbox", name="note")).to_have_value("handle with care")
    assert (queue.lookup(id), "hunter" in page.content()) == (before, False)
    look_at(page, "change-refused")
    page.get_by_role("textbox", name="parts").fill("2")
    expect(page.locator("label", has=page.locator(":invalid"))).to_have_text("token")  # the new secret is not dropped silently
    page.locator("[name='value:token']").fill("hunter2")
    page.get_by_role("button", name="Retry", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text(f"Job {id} retried with a new value for 'parts', 'token', 'note'.")
    queue.drain().assert_all_done()
    assert calls == ["reserve", (7, 2, "hunter2", "Storgata 1", "handle with care", 99)]
    assert (f"dashboard: ann: job {id} retried" in caplog.text, "care" in caplog.text) == (True, False)


def test_the_form_sets_a_secret_and_removes_an_argument(page, queue, parcel):
    id, calls = parcel
    queue.failed.retry(id=id, arguments={"note": "old"})
    queue.drain()
    page.goto(f"failed/{id}/retry")
    page.get_by_role("textbox", name="parts").fill("2")
    page.locator("[name='value:token']").fill(" hunter2")
    page.get_by_label("Remove note").check()
    page.locator("#proceed").click()
    expect(page.get_by_role("status")).to_contain_text("and without 'note'")
    queue.drain()
    assert calls[1] == (7, 2, " hunter2", "Storgata 1", "", 99)


def test_a_field_that_is_emptied_becomes_an_empty_string(page, queue, parcel):
    id, _ = parcel
    queue.failed.retry(id=id, arguments={"note": "old"})
    queue.drain()
    page.goto(f"failed/{id}/retry")
    page.locator("[name='value:note']").clear()
    page.locator("#proceed").click()
    expect(page.get_by_role("status")).to_contain_text(f"Job {id} retried with a new value for 'note'.")
    assert queue.arguments(id)["note"] == ""


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        (' "handle with care" ', "handle with care"),
        ('\n"handle with care"\n', "handle with care"),
        ('\u00a0"handle with care"', "handle with care"),
        ('"handle\nwith care"', "handle\nwith care"),
        ("handle\nwith care\n", "handle\nwith care"),
        ('a "fragile" parcel', 'a "fragile" parcel'),
    ],
)
def test_a_string_is_stored_without_its_quotes_and_carriage_returns(page, queue, parcel, typed, stored):
    id, _ = parcel
    queue.failed.retry(id=id, arguments={"note": "long " * 20})
    queue.drain()
    page.goto(f"failed/{id}/retry")
    page.locator("textarea[name='value:note']").fill(typed)
    page.locator("#proceed").click()
    expect(page.get_by_role("status")).to_contain_text("retried with a new value for 'note'.")
    assert queue.arguments(id)["note"] == stored


def test_curly_quotes_around_a_string_are_refused(page, queue, parcel):
    page.goto(f"failed/{parcel[0]}/retry")
    page.locator("[name='value:note']").fill("\u201cfragile\u201d")
    page.locator("#proceed").click()
    expect(page.get_by_role("alert")).to_contain_text('write "fragile" for the JSON value')


def test_what_was_typed_outlasts_an_outage_but_a_secret_is_asked_for_again(page, queue, parcel):
    id, calls = parcel
    page.goto(f"failed/{id}/retry")
    page.get_by_role("textbox", name="parts").fill("2")
    page.locator("[name='value:token']").fill("hunter2")
    with outage():
        page.locator("#proceed").click()
        expect(page.get_by_role("alert")).to_contain_text("The change is not confirmed")
    look_at(page, "outage")
    assert "hunter" not in page.content()
    page.locator("[name='value:token']").fill("hunter3")
    page.get_by_role("button", name="Try again").click()
    expect(page.get_by_role("status")).to_contain_text("retried with a new value for 'parts', 'token'.")
    queue.drain()
    assert calls[1] == (7, 2, "hunter3", "Storgata 1", "", 99)


def test_a_form_about_an_earlier_failure_changes_nothing(page, queue, parcel):
    id, _ = parcel
    page.goto(f"failed/{id}/retry")
    queue.failed.retry(id=id, arguments={"order": 8})
    queue.drain()
    page.get_by_role("textbox", name="parts").fill("2")
    page.locator("#proceed").click()
    expect(page.get_by_role("alert")).to_contain_text("has changed since it was shown")
    assert (queue.lookup(id).state, queue.arguments(id)["order"]) == ("failed", 8)


def test_the_steps_of_a_job_are_read_and_it_is_retried_from_one(page, queue):
    quote = queue.job(name="shop.quote", keep=60)(lambda carrier: {"post": 7, "courier": 12}[carrier])
    upload = failing(1)

    def flow(context):
        context.step("reserve", lambda: {"shelf": "<b>A7", "items": 2})
        context.wait_for("paid:7")
        context.join("quotes", [quote.bind(carrier) for carrier in ("post", "courier")])
        try:
            context.step(" upload label", upload)
        finally:
            context.step("clean up", lambda: "cleaned")

    id = start(queue, flow, name="shop.fulfil", max_attempts=1)
    send(queue, "paid:7", {"payment": 99})
    queue.drain()
    page.goto(f"jobs/{id}")
    expect(page.locator(".value")).to_have_text(['{"shelf": "<b>A7", "items": 2}', '{"payment": 99}', "[7, 12]", '"cleaned"'])
    look_at(page, "steps")
    page.locator("#child-jobs a").first.click()
    expect(page.locator("#result")).to_have_text("12")
    page.locator("dl").get_by_role("link", name=f"#{id}", exact=True).first.click()
    page.get_by_role("link", name="children in batch").click()
    page.locator("#parent").click()
    page.get_by_label("Retry from reserve").click()
    expect(page.locator("#consequences")).to_contain_text("2 jobs named shop.quote (done): may repeat")
    look_at(page, "from-step")
    page.get_by_role("link", name="Go back").click()
    page.get_by_role("link", name="Retry from its step").click()
    expect(page.locator("#consequences")).not_to_contain_text("reserve")
    page.get_by_role("button", name="Forget these steps and retry").click()
    expect(page.get_by_role("status")).to_contain_text(f"Job {id} retried from its step ' upload label'.")
    assert (statuses(queue.drain()), upload.calls) == (["done"], 2)


def test_the_page_of_a_sensitive_job_has_no_values(page, parcel):
    page.goto(f"jobs/{parcel[0]}")
    expect(page.locator(".value")).to_have_text(["(sensitive)"])


def test_a_waiting_job_is_found_by_its_key_and_gets_its_signal(page, queue, caplog):
    got = []

    def flow(context):
        got[:] = [context.wait_for("approved:7"), context.receive("answer", "chat:7", timeout=7300)]

    id = start(queue, flow, name="shop.approve")
    queue.drain()
    caplog.set_level("INFO")
    page.clock.install()
    find(page, "approved:7")
    expect(page.locator("tbody tr")).to_have_text([re.compile(r"waits for the signal «approved:7».*no timeout", re.DOTALL)])
    look_at(page, "waiting")
    page.get_by_role("link", name=f"#{id}").click()
    expect(buttons(page)).to_have_text(["Cancel", "Delete", "Send the signal"])
    look_at(page, "signal")
    page.get_by_label("Value for «approved:7»").fill("False")
    page.clock.run_for(6000)
    expect(page.locator("#stale")).to_contain_text("while a value is being typed")
    page.get_by_role("button", name="Send the signal").click()
    expect(page.get_by_role("alert")).to_contain_text('is nearly JSON: write false for the JSON value, or "False" for the string.')
    expect(page.get_by_label("Value for «approved:7»")).to_have_value("False")
    page.get_by_label("Value for «approved:7»").fill("false")
    page.get_by_role("button", name="Send the signal").click()
    expect(page.get_by_role("status")).to_have_text(f"Signal sent to job {id}.")
    expect(buttons(page)).to_have_text(["Cancel", "Delete"])
    queue.drain()
    page.reload()
    page.get_by_label("Value for «chat:7»").fill("no, thanks")
    page.get_by_role("button", name="Post the value").click()
    expect(page.get_by_role("status")).to_have_text(f"Value posted to the mailbox of job {id}.")
    assert (statuses(queue.drain()), got) == (["done"], [False, "no, thanks"])
    assert (f"dashboard: ann: signal sent to job {id}" in caplog.text, "thanks" in caplog.text) == (True, False)


def test_a_sleep_is_ended_and_no_button_does_nothing(page, queue):
    upload = failing(1)
    sleeping = start(queue, lambda context: context.sleep("cool off", 7300), name="shop.remind")
    backing_off = start(queue, lambda context: context.retrying(max_attempts=2, backoff=Fixed(7300)).step("upload", upload), name="shop.up")
    queue.drain()
    page.goto(f"jobs/{backing_off}")
    expect(buttons(page)).to_have_text(["Run now", "Cancel", "Delete"])
    page.get_by_role("button", name="Run now").click()
    expect(page.get_by_role("status")).to_have_text(f"Job {backing_off} is due now.")
    page.goto(f"jobs/{sleeping}")
    expect(buttons(page)).to_have_text(["End its sleep", "Cancel", "Delete"])
    look_at(page, "sleep")
    page.get_by_role("button", name="End its sleep").click()
    expect(page.get_by_role("status")).to_have_text(f"Job {sleeping} is due now.")
    assert statuses(queue.drain()) == ["done", "done"]


def test_running_many_jobs_says_which_of_them_wait(page, queue):
    waiting = [start(queue, lambda context: context.wait_for(context.name), name=name) for name in ("paid", "packed")]
    queue.drain()
    page.goto("jobs?state=delayed")
    expect(page.get_by_role("button", name="Run")).to_have_count(0)
    start(queue, lambda context: context.sleep("nap", 600), name="sleeping")
    start(queue, lambda context: None, name="delayed", push={"delay": 600})
    queue.drain()
    page.reload()
    page.get_by_role("button", name="Run all matching").click()
    expect(page.locator("#waiting")).to_contain_text("3 of them wait")
    look_at(page, "run-many")
    page.locator("#proceed").click()
    expect(page.get_by_role("status")).to_have_text("1 job made due; 3 jobs left waiting for a signal, children or the end of a sleep.")
    for id in waiting:
        page.get_by_label(f"Select job {id}").check()
    page.get_by_role("button", name="Run selected").click()
    expect(page.get_by_role("alert")).to_contain_text("Nothing was changed, because these jobs wait")
    page.get_by_role("button", name="Run all matching").click()
    page.get_by_label("End the sleep of the 1 sleeping job").check()
    page.locator("#proceed").click()
    expect(page.get_by_role("status")).to_contain_text("1 job made due; 2 jobs left waiting")
    assert statuses(queue.drain()) == ["done", "done"]


def test_the_new_forms_have_the_protections_of_the_others(queue, parcel):
    waiting = start(queue, lambda context: (context.receive("answer", "chat"), context.sleep("nap", 60)))
    queue.drain()
    failed_at = queue.lookup(parcel[0]).finished_at.isoformat()
    forms = {
        f"/jobs/{waiting}/signal": {"kind": "receive", "name": "answer", "value": "1"},
        f"/failed/{parcel[0]}/retry": {"failed_at": failed_at, "value:parts": "2"},
    }
    before = queue.search("")
    for options, headers, has_token in (
        ({"authorize": lambda request: "ann", "read_only": True}, {}, True),
        ({"authorize": lambda request: request.method == "GET"}, {}, True),
        ({"authorize": lambda request: "ann"}, {}, False),
        ({"authorize": lambda request: "ann"}, {"sec-fetch-site": "cross-site"}, True),
    ):
        client = TestClient(dashboard(queue, **options))
        pages = client.get(f"/jobs/{waiting}").text + client.get(f"/jobs/{parcel[0]}").text + client.get(f"/failed/{parcel[0]}/retry").text
        assert ("<button" in pages, "Retry from" in pages) == ("read_only" not in options,) * 2
        token = {"token": client.cookies["sqlqueue_token"]} if has_token else {}
        assert [client.post(path, data=form | token, headers=headers).status_code for path, form in forms.items()] == [403, 403]
    assert (queue.search(""), queue.untaken_signals()) == (before, [])


def test_a_value_goes_only_to_a_wait_that_is_still_open(queue):
    id = start(queue, lambda context: (context.receive("answer", "chat"), context.sleep("nap", 60)))
    queue.drain()
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
    client.get("/")

    def submit(kind, name):
        return client.post(f"/jobs/{id}/signal", data={"token": client.cookies["sqlqueue_token"], "kind": kind, "name": name}).text

    assert "Nothing was sent" in submit("signal", "another key")
    assert "Value posted" in submit("receive", "answer")
    assert "Nothing was sent" in submit("receive", "answer")
    queue.drain()
    assert "Nothing was sent" in submit("sleep", "nap")
    assert queue.untaken_signals() == []


def test_an_id_or_a_key_is_found_in_a_table_that_takes_too_long(queue, monkeypatch):
    id = start(queue, lambda context: context.wait_for("paid:7"))
    queue.drain()
    monkeypatch.setattr("sqlqueue.web.view.TIME_LIMIT", 0)
    client = TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True))
    for text in ("paid:7", f"#{id}"):
        answer = client.get("/jobs", params={"q": text}).text
        assert (f'id="job-{id}"' in answer, "Left out" in answer) == (True, True)


@pytest.mark.parametrize(("ticked", "expected"), [({}, "10117"), ({"unset:postcode": "yes"}, 10117)])
def test_a_string_without_an_annotation_changes_its_type_only_on_request(queue, ticked, expected):
    def ship(postcode, city: str): ...

    with queue.begin() as session:
        register_worker(session.connection(), tables_of(queue), "worker", ["other"])
    id = queue.job(name="ship")(ship).enqueue_now("01067", "Dresden").id
    queue.cancel(id)
    client = TestClient(dashboard(queue, authorize=lambda request: "ann"))
    form = client.get(f"/failed/{id}/retry").text
    assert re.findall(r'name="unset:(\w+)"', form) == ["postcode"]
    hidden = dict(re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form))
    answer = client.post(f"/failed/{id}/retry", data=hidden | ticked | {"value:postcode": "10117"})
    assert ". No live worker takes jobs from the queue default." in answer.text
    assert queue.arguments(id)["postcode"] == expected
