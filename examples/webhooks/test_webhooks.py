import socket
import time
from collections.abc import Iterable
from email.utils import formatdate

import pytest
from flask.testing import FlaskClient

from sqlqueue import Worker
from sqlqueue.testing import Clock

from . import sending
from .jobs import SLOTS_PER_CUSTOMER, queue
from .receiver import Receiver

ANN, BOB, CAT = 1, 2, 3


def add_endpoint(client: FlaskClient, customer: int, url: str) -> str:
    return str(client.post(f"/customers/{customer}/endpoints", data={"url": url}).get_json()["secret"])


def pay(client: FlaskClient, customer: int, invoices: Iterable[int]) -> None:
    for number in invoices:
        assert client.post(f"/customers/{customer}/invoices/{number}/payment").status_code == 201


def work_after(seconds: float) -> None:
    Clock(queue).advance(seconds)
    queue.drain()


def test_the_reference_library_accepts_the_signature(client: FlaskClient, receiver: Receiver) -> None:
    library = pytest.importorskip("standardwebhooks")
    secret, other = add_endpoint(client, ANN, f"{receiver.url}/ann?from=shop"), add_endpoint(client, BOB, f"{receiver.url}/bob")
    pay(client, ANN, [7])
    queue.drain().assert_all_done()
    [request] = receiver.requests
    event = library.Webhook(secret).verify(request.body, request.headers)
    assert (request.path, event["type"], event["data"]) == ("/ann?from=shop", "invoice.paid", {"invoice": 7})
    with pytest.raises(library.WebhookVerificationError):
        library.Webhook(other).verify(request.body, request.headers)


def test_an_endpoint_gets_its_events_in_order_and_a_retry_has_the_same_id(client: FlaskClient, receiver: Receiver) -> None:
    for path in ("/flaky", "/sound"):
        add_endpoint(client, ANN, receiver.url + path)
    receiver.answers["/flaky"] = [(200, {}), (302, {"location": f"{receiver.url}/elsewhere"})]
    pay(client, ANN, [1, 2, 3])
    queue.drain()
    assert (receiver.invoices("/flaky"), receiver.invoices("/sound")) == ([1, 2], [1, 2, 3])
    work_after(10)
    assert (receiver.invoices("/flaky"), receiver.invoices("/elsewhere")) == ([1, 2, 2, 3], [])
    assert len({request.headers["webhook-id"] for request in receiver.requests}) == 3


def test_a_customer_does_not_wait_for_the_backlog_of_another(client: FlaskClient, receiver: Receiver) -> None:
    for number in range(60):
        add_endpoint(client, ANN, f"{receiver.url}/ann/{number}")
    add_endpoint(client, BOB, f"{receiver.url}/bob")
    pay(client, ANN, [1])
    pay(client, BOB, [2])
    queue.drain(limit=3)
    assert receiver.invoices("/bob") == [2]


def test_retry_after_is_honoured_in_seconds_and_as_a_date(client: FlaskClient, receiver: Receiver) -> None:
    for path, status, header in (("/seconds", 429, "1800"), ("/date", 503, formatdate(time.time() + 1800, usegmt=True))):
        add_endpoint(client, ANN, receiver.url + path)
        receiver.answers[path] = [(status, {"retry-after": header})]
    pay(client, ANN, [1])
    queue.drain()
    work_after(1500)
    assert receiver.invoices() == [1] * 2
    work_after(301)
    assert receiver.invoices() == [1] * 4


def test_retry_after_is_bounded() -> None:
    for header in ("9" * 5000, "Fri, 31 Dec 9999 23:59:59 GMT", "Fri Dec 31 23:59:59 9999"):
        assert sending.retry_after(header) == sending.MAX_RETRY_AFTER
    for header in ("", "-5", "nan", "soon", "Mon, 01 Jan 2001 00:00:00 GMT", "Mon, 32 Jan 2001 00:00:00 GMT"):
        assert sending.retry_after(header) == 0


def test_dead_endpoints_delay_no_other_customer(client: FlaskClient, receiver: Receiver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sending, "TIMEOUT", 600)
    slots = SLOTS_PER_CUSTOMER + 1
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))  # it does not listen
        add_endpoint(client, CAT, f"http://127.0.0.1:{refusing.getsockname()[1]}")
        for number in range(2 * slots):
            add_endpoint(client, ANN, f"{receiver.url}/hanging/{number}")
        add_endpoint(client, BOB, f"{receiver.url}/bob")
        pay(client, CAT, [1, 2])
        pay(client, ANN, [1, 2])
        worker = Worker(queue, concurrency=slots)
        worker.start()
        try:
            receiver.wait_for(SLOTS_PER_CUSTOMER, "/hanging")
            pay(client, BOB, range(5))
            receiver.wait_for(5, "/bob")
            assert (receiver.invoices("/bob"), receiver.invoices("/hanging")) == ([0, 1, 2, 3, 4], [1] * SLOTS_PER_CUSTOMER)
        finally:
            receiver.wake.set()
            worker.stop()
    assert any("ConnectionRefusedError" in str(job.last_error) for job in queue.find())


def test_an_endpoint_that_never_answers_is_disabled(client: FlaskClient, receiver: Receiver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sending, "TIMEOUT", 0.01)
    add_endpoint(client, ANN, f"{receiver.url}/hanging")
    pay(client, ANN, [1])
    for _ in range(20):
        work_after(6 * 3600)
    assert [(job.attempts, job.error_class) for job in queue.failed.list()] == [(20, "TimeoutError")]
    pay(client, ANN, [2])
    assert queue.find() == []


def test_after_410_an_endpoint_gets_nothing_and_no_event_is_lost(client: FlaskClient, receiver: Receiver) -> None:
    add_endpoint(client, ANN, f"{receiver.url}/gone")
    receiver.answers["/gone"] = [(410, {})]
    pay(client, ANN, [1, 2])
    queue.drain()
    assert (receiver.invoices(), queue.failed.count()) == ([1], 2)


def test_only_public_addresses_are_called(client: FlaskClient, receiver: Receiver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ALLOW_LOOPBACK")
    assert client.post(f"/customers/{ANN}/endpoints", data={"url": receiver.url.replace("http", "ftp")}).status_code == 400
    add_endpoint(client, ANN, receiver.url)
    pay(client, ANN, [1])
    queue.drain()
    assert (receiver.requests, [job.error_message for job in queue.failed.list()]) == ([], ["127.0.0.1 has no public address"])


def test_an_ipv6_address_is_as_public_as_the_ipv4_address_in_it() -> None:
    mapped, nat64, six_to_four, isatap = "::ffff:{v4}", "64:ff9b::{v4}", "2002:{hex}::1", ["2a00::5efe:{v4}", "2a00::200:5efe:{v4}"]
    for form in ("{v4}", mapped, nat64, six_to_four, *isatap):
        assert not sending.is_public(form.format(v4="10.0.0.1", hex="a00:1"))
        assert sending.is_public(form.format(v4="11.0.0.1", hex="b00:1"))


def test_other_ipv6_addresses_have_to_be_global_unicast() -> None:
    compatible, translated, local_nat64, teredo = "::10.0.0.1", "::ffff:0:10.0.0.1", "64:ff9b:1::a00:1", "2001:0:b00:1::f5ff:fffe"
    addresses = [compatible, translated, local_nat64, teredo, "fec0::1", "fe80::1%1", "ff0e::1", "224.0.0.1", "::1", "2a00::1"]
    assert list(filter(sending.is_public, addresses)) == ["2a00::1"]
