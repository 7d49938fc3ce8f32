"""
The guide to agents and live output does what it says.
"""

import pytest

from tests.docs.pages import calls_of_sqlqueue, execute, run
from tests.support.manual import blocks
from tests.support.output import stored
from tests.support.paths import ROOT

pytest.importorskip("pydantic_ai")
pytestmark = pytest.mark.integration

PAGE = "docs/guides/agents.md"


@pytest.fixture
def guide(shop):
    """The names that its code defines. Its last job waits for two children."""
    return execute("\n".join(blocks(PAGE, "python")), PAGE)


@pytest.fixture
def waiting(guide, shop):
    """The URL of a job that waits for an approval, and the id of its call."""
    id = guide["answer"].enqueue_now("My teapot is broken.").id
    shop.queue.drain()
    [asked] = stored(shop.queue, id)
    return f"/jobs/{id}", asked.value["call"]


@pytest.mark.parametrize("is_approved", [True, False])
def test_the_agent_asks_once_and_then_answers(guide, shop, waiting, capsys, is_approved):
    client, (job, call) = guide["client"], waiting
    assert client.post(f"{job}/approvals/{call}", params={"is_approved": is_approved}).json() == "accepted"
    shop.queue.drain(stopping=True)
    stream = client.get(f"{job}/events").text
    assert [stream.count(text) for text in ('"approve"', '"sorry."', "restart", '"done"')] == [1, 1, 0, 1]
    assert capsys.readouterr().out.count("refunded") == is_approved
    first = stream.partition("id: ")[2].split()[0]
    assert client.get(f"{job}/events", headers={"Last-Event-ID": first}).text == stream.partition("\n\n")[2]


def test_a_cancel_ends_the_stream(guide, waiting):
    client, (job, _) = guide["client"], waiting
    assert client.post(f"{job}/cancel").json() is True
    assert client.get(f"{job}/events").text.endswith('event: end\ndata: "failed"\n\n')


def test_its_tests_pass(guide):
    tests = [test for name, test in guide.items() if name.startswith("test_")]
    assert len(tests) == 3
    for test in tests:
        test()


def test_the_commands_show_the_log_and_the_jobs_of_the_request(guide):
    follow, search = calls_of_sqlqueue(PAGE)
    assert run(*search, "--app", "shop:queue").output.count("index") == 3
    assert "page 3 is empty" in run(*follow[:-1], str(guide["pushed"].id), "--app", "shop:queue").output


def test_the_script_is_the_one_that_the_browser_tests_run():
    [script] = blocks(PAGE, "js")
    assert script in (ROOT / "examples/agent/page.html").read_text()
