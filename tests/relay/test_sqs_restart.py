"""
SQS goes away in the middle of a backlog, and comes back. moto forgets its messages then, so this test uses ministack.
"""

import pytest

from sqlqueue import Fixed
from tests.support.brokers import PersistentSQS
from tests.support.relay import first_arrivals, push_steps
from tests.support.workers import eventually, failures, jobs, working

pytestmark = [pytest.mark.release_only, pytest.mark.skipif(PersistentSQS.find() is None, reason="`nox -s sqs` installs ministack")]


@pytest.mark.databases("sqlite")
def test_each_message_arrives_once_and_in_order_across_a_restart(queue, observer, tmp_path, caplog):
    broker = PersistentSQS(PersistentSQS.find(), tmp_path / "broker")
    events = queue.relay("events", broker.destination(), size=20, backoff=Fixed(0.2))
    with working(queue, None):
        with broker:
            topic = broker.new_topic()
            push_steps(queue, events, topic, "abc", range(50))
            eventually(lambda: len(jobs(observer, queue)) < 150)
        push_steps(queue, events, topic, "abc", range(50, 100))
        eventually(lambda: "messages wait in the database" in caplog.text)
        with broker:
            eventually(lambda: not jobs(observer, queue))
            received = broker.read(topic)
    assert first_arrivals(received) == {key: list(range(100)) for key in "abc"}
    assert len(received) == 300
    assert not failures(observer, queue)
