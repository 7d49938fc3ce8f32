"""
What a job with steps has done and waits for, and how an operator ends its wait, in the library and on the command line.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
from contextlib import suppress
from datetime import date
from types import ModuleType
from typing import Annotated
from unittest.mock import Mock

import pytest
from starlette.testclient import TestClient

from sqlqueue import Fixed, JobContext, Release, Sensitive
from sqlqueue.middleware import RateLimited
from sqlqueue.web import dashboard
from tests.support.cli import directory, done, refused  # noqa: F401  # a fixture
from tests.support.steps import failing, post, send, start, start_async, statuses
from tests.support.workers import Gate, eventually, working

pytestmark = [pytest.mark.any_database, pytest.mark.usefixtures("application")]


@pytest.fixture
def application(directory, shop, monkeypatch):  # noqa: F811
    module = ModuleType("waiting_shop")
    module.queue = shop
    monkeypatch.setitem(sys.modules, "waiting_shop", module)
    monkeypatch.setenv("SQLQUEUE_APP", "waiting_shop:queue")


def results(queue, id):
    return {step.name: step.result for step in queue.lookup(id).steps}


@pytest.mark.every_database
def test_steps_show_their_results_and_the_values_that_they_have_received(shop):
    child = shop.job(name="child", keep=60)(lambda number: number * 2)

    def flow(context):
        context.step("reserve", lambda: {"until": date(2026, 1, 31), "note": "\x1b[2J"})
        context.step("long", lambda: "x" * 9000)
        context.step("nothing", lambda: None)
        context.wait_for("paid")
        context.receive("answer", "chat")
        context.join("doubles", [child.bind(number) for number in (3, 4)])
        context.sleep("nap", 60)

    id = start(shop, flow)
    send(shop, "paid", False)
    post(shop, "chat", "yes")
    shop.drain()
    reserved = {"until": "2026-01-31", "note": "\x1b[2J"}
    expected = {"reserve": reserved, "long": "x" * 9000, "nothing": None, "paid": False, "answer": "yes", "doubles": [6, 8], "nap": None}
    assert results(shop, id) == expected
    assert {step["name"]: step["result"] for step in json.loads(done("jobs", "show", str(id), "--json"))["steps"]} == expected
    values = [line.strip() for line in done("jobs", "show", str(id)).splitlines() if line.startswith(" " * 24)]
    assert values[0] == json.dumps(reserved)
    assert values[1].endswith("x… (9,002 characters; «sqlqueue jobs show --json» has all)")
    assert values[2:] == ["false", '"yes"', "[6, 8]"]


def test_children_and_their_parent_name_each_other(shop):
    child = shop.job(name="child", keep=60)(lambda: None)
    id = start(shop, lambda context: context.join("all", [child.bind()] * 2), keep=60)
    shop.drain()
    (join,) = shop.lookup(id).steps
    children = shop.search("", batch=join.batch)
    assert [shop.lookup(job.id).parent for job in children] == [id, id]
    assert shop.lookup(id).parent is None
    assert f"parent      job {id}\n" in done("jobs", "show", str(children[0].id))
    assert f"(sqlqueue jobs list --batch {join.batch})" in done("jobs", "show", str(id))


def with_secret(token: Annotated[str, Sensitive]) -> str:
    return token.upper()


@pytest.mark.parametrize("secret", ["argument", "default", "step"])
@pytest.mark.parametrize("state", ["delayed", "done"])
def test_a_sensitive_job_shows_no_values(shop, queue, clock, secret, state):
    def flow(context: JobContext, token: str = "hunter2"):
        context.wait_for("code")
        context.step("shout", with_secret if secret == "step" else str.upper, token)
        context.sleep("nap", 60)

    job = shop.job(name="flow", keep=60, sensitive=None if secret == "step" else ("token",))(flow)
    id = job.enqueue_now(*["hunter2"] * (secret == "argument")).id
    send(shop, "code", "hunter3")
    shop.drain()
    if state == "done":
        clock.advance(60)
        shop.drain()
    assert results(shop, id) == results(queue, id) == {"code": "(sensitive)", "shout": "(sensitive)", "nap": None}
    assert "hunter" not in (done("jobs", "show", str(id)) + done("jobs", "show", str(id), "--json")).lower()


def test_a_sensitive_job_that_has_only_waited_shows_no_values(shop):
    def flow(context: JobContext, token: Annotated[str, Sensitive] = ""):
        context.wait_for("code")
        context.sleep("nap", 60)

    id = shop.job(name="flow")(flow).enqueue_now().id
    send(shop, "code", "hunter2")
    shop.drain()
    assert results(shop, id)["code"] == "(sensitive)"


@pytest.mark.parametrize("is_caught", [False, True])
def test_a_step_with_a_secret_that_raises_hides_the_values_too(shop, is_caught):
    def use(token: Annotated[str, Sensitive]) -> None:
        raise ConnectionError

    def flow(context):
        with suppress(ConnectionError if is_caught else ()):
            context.step("use", use, context.step("fetch", lambda: "hunter2"))
        context.sleep("nap", 60)

    id = start(shop, flow, max_attempts=1)
    shop.drain()
    assert results(shop, id)["fetch"] == "(sensitive)"


@pytest.mark.parametrize("value", ["dGVzdA==", 'say "hi" now'])
def test_the_command_finds_a_value_with_equals_signs_or_quotes(shop, value):
    shop.job(name="note")(lambda text: None).enqueue_now(value)
    for word in (value, f"text={value}"):
        assert len(done("jobs", "list", word).splitlines()) == 2


def test_without_the_code_no_values_are_shown(shop, queue, database, monkeypatch):
    id = start(shop, lambda context: (context.step("shout", lambda: "hunter2"), context.sleep("nap", 60)))
    shop.drain()
    monkeypatch.delenv("SQLQUEUE_APP")
    shown = done("jobs", "show", str(id), "--url", database.url)
    assert (results(queue, id)["shout"], "hunter2" in shown, "add --app" in shown) == ("(sensitive)", False, True)


@pytest.fixture
def waiting(shop):
    """A job in each kind of wait, by what lists call that."""
    child = shop.job(name="child")(lambda: None)
    flows = {
        "the signal «paid: 7»": lambda context: context.wait_for("paid: 7"),
        "the value «answer» from the mailbox «chat=7»": lambda context: context.receive("answer", "chat=7", timeout=7300),
        "the sleep «nap»": lambda context: context.sleep("nap", 7300),
        "the children of «all»": lambda context: context.join("all", [child.options(delay=7300).bind()]),
        "the retries of «upload»": lambda context: context.retrying(max_attempts=2, backoff=Fixed(7300)).step("upload", upload),
    }
    upload = failing(1)
    ids = {text: start(shop, flow, name=f"flow{number}") for number, (text, flow) in enumerate(flows.items())}
    shop.drain()
    return ids


@pytest.mark.every_database
def test_lists_name_the_wait(shop, waiting):
    assert {job.waits_for: job.id for job in shop.find() if job.name != "child"} == waiting
    lines = {int(line.split()[0]): line for line in done("jobs", "list").splitlines()[1:]}
    for text, id in waiting.items():
        assert lines[id].endswith(text)
        assert ("no timeout" if "signal" in text or "children" in text else "in 2 h") in lines[id]
    assert "due at" not in done("jobs", "show", str(waiting["the signal «paid: 7»"]))


def test_lists_name_what_a_blocked_job_waits_for(shop):
    shop.job(name="first")(lambda: Release(60)).options(ordered_by="customer:7").enqueue_now()
    ordered = shop.job(name="ordered")(lambda: None).options(ordered_by="customer:7").enqueue_now().id
    paced = shop.job(name="paced", middleware=[RateLimited(1, per=3600)])(lambda: None)
    _, late = (paced.enqueue_now().id for _ in range(2))
    shop.drain()
    gate = Gate()
    limited = shop.job(name="limited", limit=1)(lambda: gate.pass_through())
    _, behind = (limited.enqueue_now().id for _ in range(2))
    with working(shop):
        eventually(lambda: shop.lookup(behind).state == "blocked")
        blocked = {job.id: job.waits_for for job in shop.search("", state="blocked")}
        gate.open()
    assert blocked == {ordered: "its turn in ordered_by", late: "its rate limit", behind: "a slot of its limit"}
    assert refused(1, "jobs", "run", str(late)) == f"job {late} is blocked, and waits for its rate limit"
    assert [job.name for job in shop.search("customer:7")] == ["ordered", "first"]


@pytest.mark.every_database
def test_the_search_takes_a_key_and_an_id_as_pages_print_it(shop, waiting):
    signal, mailbox, *_ = waiting.values()
    for text, id in (('"paid: 7"', signal), ("chat=7", mailbox), (f"#{signal}", signal), ('flow "paid: 7"', signal)):
        assert [job.id for job in shop.search(text)] == [id]
    assert shop.search("paid:") == shop.search('chat=7 "paid: 7"') == []
    shop.cancel(signal)
    (line,) = done("jobs", "list", "paid: 7").splitlines()[1:]
    assert re.fullmatch(rf" *{signal} .* cancelled .* key", line)


@pytest.mark.every_database
def test_run_now_leaves_a_wait_and_says_what_ends_it(shop, waiting):
    signal, mailbox, sleep, join, backoff = waiting.values()
    before = shop.search("")
    assert [shop.run_now(id) for id in (signal, mailbox, sleep, join)] == [False] * 4
    assert [shop.run_now(id, skip_wait=True) for id in (signal, mailbox, join)] == [False] * 3
    assert refused(1, "jobs", "run", str(sleep)).endswith("UTC: to end its sleep, add --skip-wait")
    assert refused(1, "jobs", "run", str(signal), "--skip-wait").endswith("«sqlqueue signal 'paid: 7' VALUE»")
    assert refused(1, "jobs", "run", str(mailbox)).endswith("«sqlqueue post chat=7 VALUE»")
    assert "sqlqueue jobs list --batch" in refused(1, "jobs", "run", str(join))
    assert shop.search("") == before
    assert done("jobs", "run", str(backoff)) == done("jobs", "run", str(sleep), "--skip-wait") == "1 job due now\n"
    assert refused(1, "jobs", "run", str(sleep), "--skip-wait") == f"job {sleep} is due already"
    assert statuses(shop.drain()) == ["done", "done"]


def test_only_the_sleeps_that_a_job_is_in_are_skipped(shop):
    async def flow(context):
        await asyncio.gather(context.sleep_async("a", 60), context.sleep_async("b", 90), context.wait_for_async("paid", timeout=60))
        await context.sleep_async("later", 60)

    id = start_async(shop, flow)
    shop.drain()
    assert shop.lookup(id).waits_for.endswith("and 2 more")
    assert shop.run_now(id, skip_wait=True)
    shop.drain()
    assert [wait.name for wait in shop.lookup(id).waits] == ["paid"]
    assert (shop.run_now(id, skip_wait=True), send(shop, "paid")) == (False, "accepted")
    shop.drain()
    assert [wait.name for wait in shop.lookup(id).waits] == ["later"]


@pytest.mark.parametrize("command", ["signal", "post"])
@pytest.mark.parametrize(
    ("typed", "spellings"),
    [
        ("False", """write false for the JSON value, or '"False"' for the string"""),
        ("None", "write null for"),
        ("TRUE ", "write true for"),
        ("false,", "write false for"),
        ("\ufefffalse", "write false for"),
        ("{'approved': False}", """write '{"approved": false}' for"""),
        ('{"approved": false,}', """write '{"approved": false}' for"""),
        ("{\u201capproved\u201d: false}", """write '{"approved": false}' for"""),
        ("'approved'", """write '"approved"' for"""),
        ("(1, 2)", "write '[1, 2]' for"),
        (".5", "write 0.5 for"),
        ("1,5", """Correct it, or write '"1,5"' for the string"""),
        ("{approved: false}", "double quotes at line 1, column 2. Correct it, or write"),
        (r'"C:\Users"', r"""or write '"C:\\Users"' for the string"""),
        ("[NaN]", "Correct it, or write"),
        ("[1, 2", "at line 1, column 6"),
        ("[" * 100_000, "Correct it, or write a string in double quotes"),
    ],
    ids=lambda text: ascii(text[:20]),
)
def test_what_is_nearly_json_is_refused_with_both_spellings(shop, command, typed, spellings):
    assert spellings in refused(2, command, "paid", typed)
    assert shop.untaken_signals() == []


@pytest.mark.parametrize(
    "typed", ["approved", "no", "False alarm", "007", "+4930123", "1.2.3", "2026-01-31", "it's (nearly) done", "(x)", ""]
)
def test_plain_words_stay_a_string(shop, typed):
    got = []
    start(shop, lambda context: got.append(context.wait_for("paid")))
    done("signal", "paid", typed)
    shop.drain()
    assert got == [typed]


def test_the_command_and_the_page_show_earlier_tries_and_count_children(shop):
    child = shop.job(name="child")(lambda: None)
    call = Mock(side_effect=[OSError("first error"), OSError("second error"), None])

    def flow(context):
        context.retrying(backoff=Fixed(0)).step("call", call)
        context.join("all", [child.bind(), child.options(delay=600).bind()])

    id = start(shop, flow)
    shop.drain()
    page = TestClient(dashboard(shop, authorize=lambda request: "ann")).get(f"/jobs/{id}").text
    for shown in (done("jobs", "show", str(id)), page):
        assert re.search("1 of 2.* children ended.*1 of the step «call» failed.*first error.*was retried.*second error", shown, re.DOTALL)


def test_the_command_and_the_page_give_a_reason_and_a_debt(shop):
    tokens = RateLimited(1, per=3600, key="tokens")
    released = start(shop, lambda context: Release(60, reason="the <b>bank</b> is closed"), name="released")
    indebted = start(shop, lambda context: (context.spend(tokens, 5000), context.acquire("budget", tokens, cost=3)))
    shop.drain()
    client = TestClient(dashboard(shop, authorize=lambda request: "ann"))
    assert "the <b>bank</b> is closed" in done("jobs", "show", str(released))
    assert "the &lt;b&gt;bank&lt;/b&gt; is closed" in client.get(f"/jobs/{released}").text
    for shown in (done("jobs", "show", str(indebted)), client.get(f"/jobs/{indebted}").text):
        assert "of which it needs 3, with a debt of 4,998" in shown
        assert "for the permits of «budget»" in shown
