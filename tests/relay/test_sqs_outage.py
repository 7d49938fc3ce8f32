"""
SQS goes away in the middle of a backlog, and comes back. moto would forget its messages at a restart, so a proxy refuses the connections.
"""

import pytest

from sqlqueue import Fixed
from tests.support.network import Network
from tests.support.relay import first_arrivals, push_steps
from tests.support.workers import eventually, failures, jobs, working

pytestmark = pytest.mark.release_only

KEYS = "abcdefghijklmno"  # a request has one message for each key, and moto is slow


@pytest.mark.databases("sqlite")
def test_each_message_arrives_once_and_in_order_across_an_outage(queue, observer, sqs, caplog):
    topic = sqs.new_topic()
    with Network(f"http://127.0.0.1:{sqs.port}") as network:
        events = queue.relay("events", sqs.destination(network.port), size=20, backoff=Fixed(0.2))
        with working(queue, None):
            push_steps(queue, events, topic, KEYS, range(10))
            eventually(lambda: len(jobs(observer, queue)) < 150)
            network.refuse()
            push_steps(queue, events, topic, KEYS, range(10, 20))
            eventually(lambda: "messages wait in the database" in caplog.text)
            network.heal()
            eventually(lambda: not jobs(observer, queue))
    received = sqs.read(topic)
    assert first_arrivals(received) == {key: list(range(20)) for key in KEYS}
    assert len(received) == 300
    assert not failures(observer, queue)
