"""
The patterns of the guide do what it says. Their code is read from the guide.
"""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, Queue, SignalTimeout
from tests.support.paths import ROOT
from tests.support.steps import SERVERS, count, send, statuses


def from_guide(queue, job):
    """The names that the example with this job defines."""
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guides/steps.md").read_text(), re.DOTALL)
    (code,) = [example for example in examples if f"def {job}(" in example]
    names = {"queue": queue, "JobContext": JobContext, "Session": Session, "SignalTimeout": SignalTimeout, "timedelta": timedelta}
    names["__name__"] = "guide"
    exec(code, names)
    return names


def test_a_poll_ends_when_the_export_is_ready(shop, clock):
    names = from_guide(shop, "await_export")
    answers = iter([False, True])
    names["is_ready"] = lambda export_id: next(answers)
    names["await_export"].enqueue_now(1)
    assert statuses(shop.drain()) == ["released"]
    clock.advance(minutes=1)
    assert statuses(shop.drain()) == ["done"]


def test_a_trip_cancels_its_flight_after_five_attempts_at_the_hotel(shop, clock):
    calls = []

    def book(part: str, trip_id: int) -> str:
        calls.append(part)
        if part == "hotel":
            raise ConnectionError
        return part

    names = from_guide(shop, "book_trip")
    names.update(book=book, cancel=lambda booking: calls.append(f"cancel {booking}"))
    names["book_trip"].enqueue_now(1)
    for _ in range(4):
        shop.drain()
        clock.advance(days=1)
    assert statuses(shop.drain()) == ["failed"]
    assert calls == ["flight", *["hotel"] * 5, "cancel flight"]


@pytest.mark.parametrize(("job", "printed"), [("compare", "[7, 12]"), ("crawl", "['page 0', 'page 1', 'page 2']")])
def test_children_and_steps_at_once_return_their_results_in_order(shop, capsys, job, printed):
    async def fetch(number: int) -> str:
        return f"page {number}"

    names = from_guide(shop, job)
    names["fetch"] = fetch
    names[job].enqueue_now()
    shop.drain()
    assert capsys.readouterr().out == f"{printed}\n"


class Chat:
    def __init__(self, queue):
        self.replies = []
        self.names = from_guide(queue, "chat")
        self.names["reply"] = lambda chat_id, message: self.replies.append(message)
        self._queue = queue

    def say(self, messages):
        for message in messages:
            with self._queue.begin() as session:
                self.names["say"](session, 7, message)


def test_a_chat_gets_a_value_that_is_posted_as_its_job_ends(queue, database, observer, clock):
    late = ["b"]

    def posting_at_the_end(context, call_next):
        call_next()
        chat.say(late)
        late.clear()

    with Queue(database.url, middleware=[posting_at_the_end]) as shop:
        chat = Chat(shop)
        chat.say("a")
        for _ in range(3):
            shop.drain()
            clock.advance(minutes=31)
    assert (chat.replies, count(observer, queue, "jobs")) == (["a", "b"], 0)


def test_a_chat_goes_on_in_its_successors_and_has_two_jobs_at_most(shop, observer, caplog):
    chat = Chat(shop)
    chat.names["MAX_MESSAGES"] = 2
    chat.say("a")
    shop.drain()
    chat.say("bcdefg")
    assert count(observer, shop, "jobs") == 2
    assert statuses(shop.drain()) == ["done", "done", "done", "released"]
    assert (chat.replies, caplog.text) == ([*"abcdefg"], "")


@pytest.mark.integration
@pytest.mark.databases(*SERVERS)
def test_chat_jobs_that_keep_ending_strand_no_value_of_a_busy_sender(shop, observer):
    chat = Chat(shop)
    chat.names.update(MAX_MESSAGES=3, timedelta=lambda minutes: 0)
    messages = [str(number) for number in range(40)]
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(chat.say, messages)
        while not sending.done() or count(observer, shop, "jobs"):
            assert "failed" not in statuses(shop.drain())
        sending.result()
    assert chat.replies == messages


@pytest.mark.any_database
def test_a_job_that_is_suspended_during_a_deploy_stays_on_its_path(shop, database, caplog):
    events = []

    def notify(event: str, order_id: int) -> None:
        events.append((order_id, event))

    @shop.job(name="deliver")
    def deliver(context: JobContext, order_id: int) -> None:
        context.step("pack", notify, "packed", order_id)
        context.wait_for(f"collected:{order_id}")
        context.step("track", notify, "on its way", order_id)

    deliver.enqueue_now(1)
    shop.drain()
    with Queue(database.url) as deployed:
        names = from_guide(deployed, "deliver")
        names["notify"] = notify
        send(deployed, "collected:1")
        deployed.drain().assert_all_done()
        names["deliver"].enqueue_now(2, version=2)
        deployed.drain()
    assert (events, caplog.text) == ([(1, "packed"), (1, "on its way"), (2, "checked"), (2, "packed")], "")
