"""
Steps and signals on the command line and in the dashboard.
"""

from __future__ import annotations

import contextlib
import html
import json
import re
from datetime import timedelta

import pytest
from starlette.testclient import TestClient

from sqlqueue import Release
from sqlqueue.web import dashboard
from tests.support.cli import cut_short, directory, done, refused  # noqa: F401  # a fixture
from tests.support.steps import failing, send, start

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("directory")]


@pytest.fixture
def command(database):
    return lambda *arguments: done(*arguments, "--url", database.url)


def timeline_of(command, id):
    lines = command("jobs", "show", str(id)).partition("\n\n")[2].splitlines()
    return [re.sub(r"( after .*| until .*| on .*)", "", line[22:].strip()) for line in lines]


def page(queue, path):
    return TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True)).get(path).text


@pytest.mark.every_database
def test_the_timeline_has_each_step_and_says_what_the_job_waits_for(shop, command):
    child, first, second = shop.job(name="child")(lambda: None), failing(1), failing(1)

    def flow(context):
        context.step("reserve", first)
        context.step("bill", second)
        with contextlib.suppress(ConnectionError):
            context.step("<b>mail", failing(1))
        with contextlib.suppress(TimeoutError):
            context.wait_for("coupon", timeout=0)
        context.join("quotes", [child.bind()])
        context.wait_for("paid:7", timeout=timedelta(days=3))

    id = start(shop, flow)
    shop.drain()
    assert timeline_of(command, id) == [
        "pushed",
        *("attempt 1 failed", "ConnectionError: in the step 'reserve': it is down", "the step «reserve» ended"),
        *("attempt 1 failed", "ConnectionError: in the step 'bill': it is down", "the step «bill» ended"),
        *("the step «<b>mail» failed", "ConnectionError: it is down"),
        *("the signal «coupon» timed out", "the children of «quotes» ended", "waits for the signal «paid:7»"),
    ]
    *_, join, wait = shop.lookup(id).steps
    assert abs(wait.due_at - wait.started_at - timedelta(days=3)) < timedelta(seconds=1)
    reason = f"waits for the signal «paid:7» until {wait.due_at:%Y-%m-%d %H:%M:%S} UTC"
    assert f"it {reason}" in command("jobs", "show", str(id))
    assert json.loads(command("jobs", "show", str(id), "--json"))["steps"][-1]["state"] == "waiting"
    text = page(shop, f"/jobs/{id}")
    assert f"It {reason}." in html.unescape(text)
    assert ("&lt;b&gt;mail" in text, "<b>mail" in text, f'href="/batches/{join.batch}"' in text) == (True, False, True)
    shop.cancel(id)
    assert timeline_of(command, id)[-2:] == ["was waiting for the signal «paid:7»", "cancelled"]


def test_the_pages_name_the_step_that_has_failed_the_job(shop):
    id = start(shop, lambda context: context.step("<b>page 2", failing(1)), max_attempts=1)
    shop.drain()
    for path in (f"/jobs/{id}", "/jobs?state=failed", f"/failed/{id}/retry"):
        assert "in the step &#39;&lt;b&gt;page 2&#39;: it is down" in page(shop, path)


def test_a_released_job_with_a_checkpoint_does_not_look_new(shop, command):
    id = start(shop, lambda context: (context.checkpoint(7), Release(60))[1])
    assert timeline_of(command, id) == ["pushed"]
    shop.drain()
    assert timeline_of(command, id) == ["pushed", "has saved a checkpoint, from which it resumes"]
    assert "Has saved a checkpoint" in page(shop, f"/jobs/{id}")


@pytest.mark.parametrize(
    ("typed", "value"), [((), None), (("7",), 7), (('{"id": "a"}',), {"id": "a"}), (("pay_1",), "pay_1"), (("NaN",), "NaN")]
)
def test_the_command_sends_a_signal(shop, command, database, typed, value):
    got = []
    start(shop, lambda context: got.append(context.wait_for("paid:7")))
    shop.drain()
    assert command("signal", "paid:7", *typed) == "accepted\n"
    shop.drain()
    assert got == [value]
    assert refused(1, "signal", "paid:7", "--url", database.url).startswith("duplicate: ")


def test_the_command_refuses_a_late_signal_and_a_bad_key(shop, database):
    start(shop, lambda context: context.wait_for("paid", timeout=0), max_attempts=1)
    shop.drain()
    assert refused(1, "signal", "paid", "--url", database.url).startswith("late: ")
    assert "key must be" in refused(2, "signal", "", "--url", database.url)


def test_reports_list_the_signals_that_nobody_has_taken(shop, clock, command, database):
    assert (command("signals"), "untaken" in page(shop, "/")) == ("no untaken signals\n", False)
    id = start(shop, lambda context: context.wait_for("<b>"))
    shop.drain()
    shop.cancel(id)
    send(shop, "<b>", "secret")
    clock.advance(60)
    command("signal", "typo", "--expire-after", "1h")
    assert [line.split()[-2:] for line in command("signals").splitlines()[1:]] == [[str(id), "<b>"], ["-", "typo"]]
    assert len(cut_short("signals", "--limit", "1", "--url", database.url).splitlines()) == 2
    text = page(shop, "/")
    assert (f'&lt;b&gt; <a class="detail" href="/jobs/{id}">' in text, "secret" in text) == (True, False)
    clock.advance(hours=1, seconds=1)
    assert [(signal["key"], signal["job"]) for signal in json.loads(command("signals", "--json"))] == [("<b>", id)]
