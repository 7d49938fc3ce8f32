import json
from typing import Any
from unittest.mock import AsyncMock

import pytest
from fastapi.testclient import TestClient
from sqlalchemy import select

from sqlqueue.testing import Clock

from . import jobs, plans
from .jobs import TEST_ANSWER
from .models import Refund, queue

type Event = dict[str, Any]


def ask(client: TestClient, shop: str = "teapots") -> str:
    return f"/tickets/{client.post(f'/tickets?shop={shop}', json={'question': 'My teapot is broken.'}).json()['id']}"


def decide(client: TestClient, ticket: str, *, is_approved: bool) -> int:
    return client.post(f"{ticket}/approvals/0-0", json={"is_approved": is_approved}).status_code


def events(client: TestClient, ticket: str, last_event_id: str = "0") -> list[Event]:
    """The test client returns only when the stream has ended, so let the job end first."""
    blocks = client.get(f"{ticket}/events", headers={"Last-Event-ID": last_event_id}).text.strip().split("\n\n")
    found = [dict(line.split(": ", 1) for line in block.splitlines()) for block in blocks]
    return [{**event, "data": json.loads(event["data"])} for event in found]


def text_of(found: list[Event]) -> str:
    return "".join(event["data"]["value"].get("text", "") for event in found if event["event"] == "value")


def refunds() -> list[str]:
    with queue.begin() as session:
        return list(session.scalars(select(Refund.reason)))


def test_an_approved_refund_is_paid_once_wherever_the_worker_stops(client: TestClient, caplog: pytest.LogCaptureFixture) -> None:
    ticket = ask(client)
    queue.drain(stopping=True)
    assert refunds() == []
    assert [decide(client, ticket, is_approved=True), decide(client, ticket, is_approved=False)] == [200, 409]
    queue.drain(stopping=True)
    asked, decided, *words, end = events(client, ticket)
    assert [event["data"]["value"]["question"] for event in (asked, decided)] == ["Refund the order as damaged?", None]
    assert (text_of(words), end["data"], refunds()) == (TEST_ANSWER, "done", ["damaged"])
    assert caplog.text.count("asking the model") == 2
    assert "WARNING" not in caplog.text


def test_a_declined_refund_is_not_paid(client: TestClient) -> None:
    ticket = ask(client)
    queue.drain()
    decide(client, ticket, is_approved=False)
    queue.drain().assert_all_done()
    assert (text_of(events(client, ticket)), refunds()) == (TEST_ANSWER, [])


def test_an_approval_expires_after_a_day(client: TestClient) -> None:
    ticket = ask(client)
    queue.drain()
    Clock(queue).advance(days=1)
    queue.drain().assert_all_done()
    assert (decide(client, ticket, is_approved=True), refunds()) == (409, [])


def test_a_stream_resumes_after_the_last_event_of_its_client(client: TestClient) -> None:
    ticket = ask(client)
    decide(client, ticket, is_approved=True)
    queue.drain().assert_all_done()
    whole = events(client, ticket)
    assert events(client, ticket, last_event_id=whole[4]["id"]) == whole[5:]
    assert client.get(f"{ticket}/events", headers={"Last-Event-ID": "none"}).status_code == 422


def test_a_turn_that_fails_halfway_is_restarted(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(jobs, "pace", AsyncMock(side_effect=[None, ConnectionError(), *[None] * 100]))
    ticket = ask(client)
    decide(client, ticket, is_approved=True)
    assert queue.drain().counts == {"retrying": 1}
    Clock(queue).advance(minutes=1)
    queue.drain().assert_all_done()
    found = events(client, ticket)
    restart = [event["event"] for event in found].index("restart")
    assert (text_of(found[:restart]), text_of(found[restart:]), refunds()) == ("Thank you ", TEST_ANSWER, ["damaged"])


def test_a_shop_that_has_used_up_its_tokens_waits_until_it_upgrades(client: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(plans.PLANS, "free", plans.Plan(at_once=1, tokens_per_hour=10))
    free, paying = ask(client, "mugs"), ask(client, "teapots")
    for ticket in (free, paying):
        decide(client, ticket, is_approved=True)
    assert queue.drain().counts == {"released": 1, "done": 1}
    [waiting] = queue.search("", headers={"shop": "mugs"})
    assert (waiting.state, waiting.waits_for) == ("blocked", "its rate limit")
    monkeypatch.setitem(plans.subscriptions, "mugs", "pro")
    queue.drain()
    Clock(queue).advance(seconds=1)
    queue.drain()
    assert text_of(events(client, free)) == TEST_ANSWER


def test_a_cancel_ends_the_stream(client: TestClient) -> None:
    ticket = ask(client)
    queue.drain()
    assert [client.post(f"{ticket}/cancel").status_code for _ in range(2)] == [200, 409]
    assert events(client, ticket)[-1] == {"event": "end", "data": "cancelled"}


def test_the_endpoint_passes_on_what_a_fake_job_emits(client: TestClient) -> None:
    with queue.fake() as pushes:
        ticket = ask(client)
        pushes.output[pushes[0].id] = [{"text": "Hel"}, {"text": "lo"}]
        assert text_of(events(client, ticket)) == "Hello"


def test_an_unknown_ticket_is_not_found(client: TestClient) -> None:
    assert client.get("/tickets/1/events").status_code == 404
