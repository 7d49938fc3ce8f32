import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import boto3
import pytest
from botocore.stub import Stubber

from sqlqueue.errors import OptionError
from sqlqueue.relay import SQS
from tests.support.relay import closed_port, first_arrivals, message, send
from tests.support.workers import PATIENCE, eventually, working

pytestmark = pytest.mark.slow


def test_requests_stay_within_ten_entries_and_one_mebibyte(sqs, monkeypatch):
    topic, sizes, send_batch = sqs.new_topic(fifo=False), [], sqs.client.send_message_batch
    monkeypatch.setattr(boto3.Session, "client", lambda *_, **__: sqs.client)
    monkeypatch.setattr(sqs.client, "send_message_batch", lambda **request: sizes.append(len(request["Entries"])) or send_batch(**request))
    messages = [message(topic) for _ in range(10)] + [message(topic, b"x" * 250_000) for _ in range(5)]
    assert send(sqs.destination(), *messages).confirmed == set(messages)
    assert sizes == [10, 4, 1]


def test_a_fifo_queue_groups_by_key_and_drops_a_redelivery(sqs):
    topic = sqs.new_topic()
    messages = [message(topic, key=key) for key in ("order:7", None, "no group id")]
    for _ in range(2):
        assert send(sqs.destination(timeout=PATIENCE), *messages).confirmed == set(messages)
    url = sqs.client.get_queue_url(QueueName=topic)["QueueUrl"]
    found = sqs.client.receive_message(QueueUrl=url, MaxNumberOfMessages=10, MessageSystemAttributeNames=["All"])["Messages"]
    keyed, keyless, hashed = (message["Attributes"]["MessageGroupId"] for message in found)
    assert (keyed, keyless, len(hashed)) == ("order:7", messages[1].id, 64)


def test_a_message_that_spoils_its_request_fails_alone(sqs):
    topic = sqs.new_topic(MaximumMessageSize="1024")
    bad = [message(topic, b"x" * 2000), message(topic, b""), message("not a queue")]
    assert set(send(sqs.destination(timeout=PATIENCE), message(topic, key="a"), *bad, message(topic, key="b")).refused) == set(bad)
    assert first_arrivals(sqs.read(topic)) == {"a": [1], "b": [1]}


class SmallRequestsOnly(BaseHTTPRequestHandler):
    def do_POST(self):
        request = self.rfile.read(int(self.headers["content-length"]))
        answer = json.dumps({"Successful": [{"Id": entry["Id"]} for entry in json.loads(request)["Entries"]]}).encode()
        status, answer = (200, answer) if len(request) < 5000 else (413, self.server.refusal)
        self.send_response(status)
        self.send_header("content-length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


@pytest.mark.parametrize("refusal", [b"", b"<html><body>Request Entity Too Large</body></html>"])
def test_a_message_that_gets_a_bare_413_fails_alone(sqs, refusal):
    with HTTPServer(("127.0.0.1", 0), SmallRequestsOnly) as server:
        server.refusal, topic = refusal, f"http://127.0.0.1:{server.server_port}/1/orders"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        first, large, last = (message(topic, b"x" * size) for size in (3000, 6000, 3000))
        try:
            receipts = send(sqs.destination(server.server_port, timeout=PATIENCE), first, large, last)
        finally:
            server.shutdown()
    assert (receipts.confirmed, receipts.refused) == ({first, last}, {large: "SQS refused the message of 6000 bytes: HTTP 413, too large"})


def test_a_missing_queue_waits_for_the_stated_time_and_the_others_go_on(sqs):
    topic = sqs.new_topic()
    missing, behind, other = [message("missing", key="a") for _ in range(15)], message(topic, key="a"), message(topic, key="b")
    receipts = send(sqs.destination(topic_wait=7, timeout=PATIENCE), *missing, behind, other)
    assert (receipts.confirmed, receipts.refused, receipts.fail_after) == ({other}, {}, dict.fromkeys(missing, 7))
    assert "sqs:GetQueueUrl" in receipts.postponed[missing[0]]


def test_a_queue_url_needs_no_lookup_and_its_host_is_never_contacted(sqs, monkeypatch):
    topic, asked = sqs.new_topic(), []
    with closed_port() as port:
        url = sqs.client.get_queue_url(QueueName=topic)["QueueUrl"].replace(f":{sqs.port}", f":{port}")
        monkeypatch.setattr(boto3.Session, "client", lambda *_, **__: sqs.client)
        with monkeypatch.context() as patched:
            patched.setattr(sqs.client, "get_queue_url", lambda **request: asked.append(request))
            send(sqs.destination(queue_urls={"orders.paid": url}), message(url, b"1", "a"), message("orders.paid", b"2", "a"))
    assert (first_arrivals(sqs.read(topic)), asked) == ({"a": [1, 2]}, [])


@pytest.mark.parametrize("urls", [["x"], {"orders": "orders"}, {"orders": None}, {1: "https://127.0.0.1/1/orders"}])
def test_queue_urls_are_checked_at_once(urls):
    with pytest.raises(OptionError, match="queue_urls"):
        SQS(queue_urls=urls)


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("source", ["aws_session_token", "aws_access_key_id", "AWS_SESSION_TOKEN"])
def test_a_credential_that_ends_in_a_line_break_is_not_logged(queue, sqs, caplog, monkeypatch, source):
    access = sqs.access(sqs.port)
    if source.isupper():
        for name in ("aws_access_key_id", "aws_secret_access_key"):
            monkeypatch.setenv(name.upper(), access.pop(name))
        monkeypatch.setenv(source, "dummy-t0ken\n")
    else:
        access[source] = "dummy-t0ken\n"
    queue.relay("events", SQS(**access)).enqueue_now("orders", 1)
    with working(queue, None):
        eventually(lambda: "messages wait" in caplog.text)
    assert "t0ken" not in caplog.text
    assert "line break" in caplog.text


@pytest.fixture
def answers(sqs, monkeypatch):
    """For the errors that moto never gives."""
    monkeypatch.setattr(boto3.Session, "client", lambda *_, **__: sqs.client)
    with Stubber(sqs.client) as stubber:
        asked = {"QueueName": "t.fifo", "QueueOwnerAWSAccountId": "1" * 12}
        stubber.add_response("get_queue_url", {"QueueUrl": f"http://127.0.0.1:{sqs.port}/t.fifo"}, asked)
        yield stubber
        stubber.assert_no_pending_responses()


def test_nothing_overtakes_an_entry_that_has_to_be_sent_again(sqs, answers):
    a1, a2, b1, b2, c1 = messages = [message("t.fifo", key=key) for key in "aabbc"]
    errors = [("0", False, "InternalError"), ("1", True, "InvalidMessageContents"), ("2", True, "ThrottlingException")]
    failed = [{"Id": id, "SenderFault": fault, "Code": code} for id, fault, code in errors]
    answers.add_response("send_message_batch", {"Successful": [], "Failed": failed})
    answers.add_response("send_message_batch", {"Successful": [{"Id": "0", "MessageId": "1", "MD5OfMessageBody": "1"}], "Failed": []})
    receipts = send(sqs.destination(account="1" * 12), *messages)
    assert (list(receipts.postponed), list(receipts.refused), receipts.confirmed) == ([a1, c1], [b1], {b2})
    assert a2 not in receipts


@pytest.mark.parametrize("code", ["AccessDenied", "RequestThrottled", "KmsDisabled", "KMS.ThrottlingException"])
def test_a_queue_that_takes_nothing_now_costs_one_request_and_fails_nothing(sqs, answers, code):
    answers.add_client_error("send_message_batch", code)
    receipts = send(sqs.destination(account="1" * 12), *(message("t.fifo") for _ in range(25)))
    assert (len(receipts.postponed), receipts.fail_after) == (25, {})


def test_an_unknown_code_that_blames_the_sender_fails_the_message_only_after_the_stated_time(sqs, answers):
    answers.add_response("send_message_batch", {"Successful": [], "Failed": [{"Id": "0", "SenderFault": True, "Code": "Novel"}]})
    one = message("t.fifo")
    assert send(sqs.destination(account="1" * 12, topic_wait=7), one).fail_after == {one: 7}


def test_bad_credentials_are_an_outage_and_are_not_quoted(sqs, answers):
    answers.add_client_error("send_message_batch", "SignatureDoesNotMatch", "x-amz-security-token:dummy")
    with pytest.raises(ConnectionError, match=r"^SQS answered: SignatureDoesNotMatch$"):
        send(sqs.destination(account="1" * 12), message("t.fifo"))
