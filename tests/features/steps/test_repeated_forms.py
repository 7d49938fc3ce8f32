"""
A form that ends a wait is sent from two tabs. It must not end the next wait too.
"""

from __future__ import annotations

import asyncio
import html
import re
import secrets

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fixed, Queue
from sqlqueue.web import dashboard
from tests.support.steps import failing, start, start_async, statuses


@pytest.fixture
def client(shop):
    return TestClient(dashboard(shop, authorize=lambda request: "ann"))


def form_in(page, text):
    """The hidden fields of the form that has this text."""
    (form,) = (form for form in re.findall(r"<form.*?</form>", page.text, re.DOTALL) if text in form)
    fields = {name: html.unescape(value) for name, value in re.findall(r'type="hidden" name="(.*?)" value="(.*?)"', form)}
    return fields | {"confirmed": "yes"}


def in_another_tab(form):
    return form | {"token": form["token"] + secrets.token_hex()}


def waits(queue, id):
    queue.drain()
    return [wait.name for wait in queue.lookup(id).waits]


def sleep_twice(context):
    context.sleep("first", 600)
    context.sleep("second", 600)


async def sleep_beside_a_signal(context):
    async def sleep():
        await context.sleep_async("first", 600)
        await context.sleep_async("second", 600)

    await asyncio.gather(context.wait_for_async("paid"), sleep())


@pytest.mark.parametrize(("first", "second"), [("day 1", "day 2"), ("nap ", "nap"), ('<"Nap"> 😴', '<"nap"> 😴')])
def test_the_button_ends_only_the_sleep_that_its_page_has_shown(shop, client, first, second):
    id = start(shop, lambda context: (context.sleep(first, 600), context.sleep(second, 600)))
    shop.drain()
    form = form_in(client.get(f"/jobs/{id}"), "End its sleep")
    for answer in ("is due now", "is not in this sleep any more"):
        page = client.post(f"/jobs/{id}/run", data=in_another_tab(form))
        assert waits(shop, id) == [second]
        assert answer in page.text


def test_the_button_ends_all_sleeps_at_once_but_no_later_backoff(shop, client):
    async def upload():
        raise ConnectionError

    async def flow(context):
        await asyncio.gather(context.sleep_async("a", 600), context.sleep_async("b", 900))
        await context.retrying(max_attempts=2, backoff=Fixed(600)).step_async("upload", upload)

    id = start_async(shop, flow)
    shop.drain()
    form = form_in(client.get(f"/jobs/{id}"), "End its sleep")
    for _ in range(2):
        client.post(f"/jobs/{id}/run", data=in_another_tab(form))
        assert waits(shop, id) == ["upload"]


def test_a_bulk_form_ends_only_the_sleeps_that_it_has_counted(shop, client):
    upload = failing(1)
    start(shop, lambda context: context.retrying(max_attempts=2, backoff=Fixed(600)).step("upload", upload))
    ids = [start(shop, sleep_twice, name="plain"), start_async(shop, sleep_beside_a_signal, name="both")]
    shop.drain()
    client.get("/")
    question = client.post("/jobs/change", data={"token": client.cookies["sqlqueue_token"], "do": "run", "all": "yes"})
    form = form_in(question, "End the sleep") | {"skip_wait": "yes"}
    for _ in range(2):
        client.post("/jobs/change", data=in_another_tab(form))
        assert [waits(shop, id) for id in ids] == [["second"], ["paid", "second"]]
    assert upload.calls == 2


@pytest.mark.parametrize("has_resumed", [False, True])
def test_two_requests_at_once_post_one_value(shop, client, monkeypatch, has_resumed):
    id = start(shop, lambda context: (context.receive("first", "chat"), context.receive("second", "chat")))
    shop.drain()
    form = form_in(client.get(f"/jobs/{id}"), "Post the value") | {"value": "yes"}
    before = shop.lookup(id)
    with monkeypatch.context() as patch:  # both requests look at the job before either writes
        patch.setattr(Queue, "lookup", lambda self, id: before)
        client.post(f"/jobs/{id}/signal", data=in_another_tab(form))
        if has_resumed:
            assert statuses(shop.drain()) == ["released"]
        assert "Nothing was sent" in client.post(f"/jobs/{id}/signal", data=in_another_tab(form)).text
    assert waits(shop, id) == ["second"]
