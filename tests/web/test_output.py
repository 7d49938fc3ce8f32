"""
A job's page shows its output live.
"""

import asyncio
import html
import logging
import re
from typing import Annotated

import pytest
from playwright.sync_api import expect
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient

from sqlqueue import Fail, Fixed, JobContext, Queue, Sensitive
from sqlqueue.web import dashboard, job_output
from tests.support.dashboard import five_seconds_pass, outage
from tests.support.internals import own_database
from tests.support.producers import statements
from tests.support.steps import send, start
from tests.support.table_versions import create_version
from tests.support.workers import Gate, work_off, working

pytestmark = pytest.mark.any_database
log = logging.getLogger("shop")


def client_of(queue, **options):
    return TestClient(dashboard(queue, **{"authorize": lambda request: "ann"} | options))


def texts(response):
    """The headings and blocks of the output."""
    return [html.unescape(text) for text in re.findall(r"(?s)<(?:h3|samp)[^>]*>(.*?)<", response.text)]


def following(response):
    return html.unescape(re.search('data-next="(.*?)"', response.text)[1])


def relaying(context):
    """Emits each list of values that is sent to it, until an empty one."""
    for number in range(100):
        if not (values := context.wait_for(f"part {number}")):
            return
        for value in values:
            context.emit(value)


@pytest.fixture
def tell(queue):
    numbers = iter(range(100))
    return lambda *values: (send(queue, f"part {next(numbers)}", list(values)), work_off(queue))


def blocks(page):
    return page.locator("#output h3, #output samp")


@pytest.mark.parametrize("has_scripts", [False])
def test_stored_output_is_shown_without_scripts(page, queue):
    def flow(context):
        def ask():
            context.emit("Half" if context.attempt == 1 else "<b>The")
            log.warning("try %d", context.attempt)
            if context.attempt == 1:
                raise TimeoutError
            context.emit(" whole")
            context.emit(" answer")

        if context.attempt > 1:
            context.emit({"stage": 1})
            context.emit([2])
        context.step("<i>ask", ask)
        context.emit("Bye")

    id = start(queue, flow, keep=60, keep_log=True, backoff=Fixed(0))
    work_off(queue)
    page.goto(f"jobs/{id}")
    assert blocks(page).all_text_contents() == [
        *("Step <i>ask", "WARNING shop: try 1", "started over after TimeoutError"),
        *("Handler", '{"stage": 1}\n[2]'),
        *("Step <i>ask", "<b>The", "WARNING shop: try 2", " whole answer"),
        *("Handler", "Bye"),
    ]


@pytest.mark.parametrize("prefix", ["/admin/my queue"])
def test_the_page_follows_a_step_through_a_restart(page, queue):
    gates = [Gate() for _ in range(3)]

    def flow(context):
        def ask():
            if context.attempt == 1:
                context.emit("Half")
                gates[0].pass_through()
                context.emit(" an <b>")
                gates[1].pass_through()
                raise TimeoutError
            context.emit("All")
            gates[2].pass_through()
            context.emit(" of it")

        context.emit("Hello")
        context.step("prepare", lambda: None)
        context.step("ask", ask)
        context.emit({"cited": 3})

    id = start(queue, flow, backoff=Fixed(0))
    with working(queue):
        next(item for item in queue.follow(id) if item.step)
        page.goto(f"jobs/{id}")
        start_of_page = ["Handler", "Hello", "Step ask"]
        restart = "started over after TimeoutError"
        for gate, rest in zip(gates, (["Half"], ["Half an <b>"], [restart, "Step ask", "All"]), strict=True):
            expect(blocks(page)).to_have_text([*start_of_page, *rest])
            gate.open()
        whole = [*start_of_page, restart, "Step ask", "All of it", "Handler", '{"cited": 3}']
        expect(blocks(page)).to_have_text(whole)
    page.reload()
    expect(page.locator("h1")).to_have_text(f"Job {id} has ended")
    expect(blocks(page)).to_have_text(whole)


def test_refreshes_find_the_first_output_and_leave_it_in_place(page, queue, tell):
    id = start(queue, relaying)
    page.clock.install()
    page.goto(f"jobs/{id}")
    expect(page.locator("#output")).to_have_count(0)
    tell("line\n" * 200)
    five_seconds_pass(page)
    expect(blocks(page).last).to_contain_text("line")
    scroller = page.locator("#output-scroller")
    scroller.evaluate("element => element.scrollTop = -500")
    tell()
    page.clock.fast_forward(5000)
    expect(page.locator("h1")).to_have_text(f"Job {id} has ended")
    expect(blocks(page)).to_have_text(["Handler", "line\n" * 200])
    assert scroller.evaluate("element => element.scrollTop") == -500
    expect(page.locator("[data-live]")).to_have_count(0)


def test_the_page_goes_on_after_an_outage(page, queue, tell):
    id = start(queue, relaying)
    tell("one")
    page.goto(f"jobs/{id}")
    with outage(), page.expect_response(lambda response: "/output" in response.url and response.status == 503):
        pass
    tell(" two")
    expect(blocks(page)).to_have_text(["Handler", "one two"])


@pytest.mark.slow
@pytest.mark.parametrize("as_text", [True, False])
def test_a_page_copes_with_100_000_values(page, queue, as_text):
    def flow(context):
        for number in range(100_000):
            context.emit(f"{number} " if as_text else [number])
        relaying(context)

    id = start(queue, flow)
    work_off(queue)
    page.goto(f"jobs/{id}")
    assert len(blocks(page).last.text_content().split()) == 100_000
    send(queue, "part 0", [{"last": True}])
    work_off(queue)
    expect(blocks(page).last).to_have_text('{"last": true}')
    page.locator("#output").scroll_into_view_if_needed()
    expect(blocks(page).last).to_be_in_viewport()


@pytest.mark.every_database
def test_a_poll_has_only_what_is_new(queue, tell):
    client = client_of(queue, read_only=True)
    id = start(queue, relaying)
    tell("one")
    page = client.get(f"/jobs/{id}")
    assert texts(page) == ["Handler", "one"]
    assert texts(client.get(following(page))) == []
    tell("two")
    assert texts(client.get(following(page))) == ["Handler", "two"]
    assert texts(client.get(f"/jobs/{id}", headers={"X-Sqlqueue-Refresh": "1"})) == []
    tell()
    assert texts(client.get(f"/jobs/{id}")) == ["Handler", "onetwo"]


def test_long_output_is_cut_to_its_end_also_as_it_grows(queue, tell, monkeypatch):
    monkeypatch.setattr(job_output, "MAX_SIZE", 1000)
    client = client_of(queue)
    id = start(queue, relaying)
    tell("a" * 800, "b" * 800)
    answer = client.get(f"/jobs/{id}")
    assert (texts(answer), "Only the end is shown" in answer.text) == (["Handler", "b" * 800], True)
    for values, is_addition in ((["c" * 800], True), (["d" * 800], False), (["e" * 500, "f" * 500], False)):
        tell(*values)
        answer = client.get(following(answer))
        assert (texts(answer), "data-addition" in answer.text) == (["Handler", values[-1]], is_addition)


def test_steps_that_run_side_by_side_keep_their_texts_apart(queue):
    @queue.job(name="both", keep=60)
    async def both(context: JobContext):
        async def say(word: str):
            for letter in word:
                context.emit(letter)
                await asyncio.sleep(0)

        await asyncio.gather(context.step_async("one", say, "left"), context.step_async("two", say, "right"))

    id = both.enqueue_now().id
    queue.drain()
    assert texts(client_of(queue).get(f"/jobs/{id}")) == ["Step one", "left", "Step two", "right"]


def test_output_is_hidden_as_soon_as_the_values_of_steps_are(page, queue):
    def use(token: Annotated[str, Sensitive]): ...

    def flow(context):
        context.emit("s3cret")
        log.warning("s3cret")
        context.wait_for("go")
        context.step("use", use, "s3cret")
        context.wait_for("more")
        context.emit("s3cret")
        context.step("last", lambda: context.emit("s3cret"))

    id = start(queue, flow, keep_log=True)
    work_off(queue)
    page.goto(f"jobs/{id}")
    expect(blocks(page)).to_have_text(["Handler", "s3cret", "WARNING shop: s3cret"])
    send(queue, "go")
    work_off(queue)
    expect(blocks(page)).to_have_text(["Handler", "(sensitive)"])
    send(queue, "more")
    work_off(queue)
    expect(blocks(page)).to_have_text(["Handler", "(sensitive)", "Step last", "(sensitive)"])
    page.reload()
    assert "s3cret" not in page.content()


def test_without_the_code_the_output_of_an_unfinished_job_is_hidden(queue, database):
    def flow(context):
        context.emit("s3cret")
        raise Fail("no")

    id = start(queue, flow)
    work_off(queue)
    with Queue(database.url) as stranger:
        for path in (f"/jobs/{id}", f"/failed/{id}", f"/jobs/{id}/output"):
            assert texts(client_of(stranger).get(path)) == ["Handler", "(sensitive)"]


def test_a_poll_needs_authorization_and_has_the_policy_of_the_pages(queue, tell):
    id = start(queue, relaying)
    tell("one")
    assert client_of(queue, authorize=lambda request: None).get(f"/jobs/{id}/output").status_code == 403
    client = TestClient(Starlette(routes=[Mount("/admin", dashboard(queue, authorize=lambda request: "ann"))]))
    page = client.get(f"/admin/jobs/{id}")
    assert client.get(following(page)).headers["content-security-policy"] == page.headers["content-security-policy"]
    for path, status in ((f"{id}/output?after=x", 400), (f"{id}/output?after={'9' * 30}", 400), ("99/output", 404), ("9" * 30, 404)):
        assert client.get(f"/admin/jobs/{path}").status_code == status


def test_the_page_of_a_job_without_output_does_not_ask_for_any(queue):
    id = start(queue, relaying)
    client = client_of(queue)
    client.get(f"/jobs/{id}")
    with statements(own_database(queue).engine) as sent:
        assert 'id="output"' not in client.get(f"/jobs/{id}").text
    assert sent
    assert not [statement for statement in sent if "sqlqueue_output" in statement]


def test_on_tables_of_version_4_a_page_has_no_output(fresh_database):
    with Queue(create_version(fresh_database.url, 4)) as queue:
        id = start(queue, relaying)
        answers = [client_of(queue).get(f"/jobs/{path}") for path in (id, f"{id}/output", 99, "99/output")]
    assert [answer.status_code for answer in answers] == [200, 404, 404, 404]
