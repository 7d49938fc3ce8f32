import confluent_kafka
import pytest
from confluent_kafka import KafkaError

from sqlqueue import OptionError
from tests.relay.support import first_arrivals, message, send
from tests.support.workers import PATIENCE

pytestmark = pytest.mark.integration


def test_a_large_message_fails_alone_and_a_full_buffer_is_waited_for(kafka):
    topic, config = kafka.new_topic(), {"message.max.bytes": 2000, "queue.buffering.max.messages": 2}
    messages = [message(topic, bytes(3000) if step == 2 else b"%d" % step, "a") for step in range(6)]
    receipts = send(kafka.destination(config=config, timeout=PATIENCE), *messages)
    assert "MSG_SIZE_TOO_LARGE" in receipts.refused[messages[2]]
    assert first_arrivals(kafka.read(topic)) == {"a": [0, 1, 3, 4, 5]}


def test_errors_of_the_client_show_no_secret(kafka):
    with pytest.raises(OptionError, match=r'"\*\*\*".*security\.protocol'):
        kafka.destination(config={"sasl.password": "dummy-s3cret", "security.protocol": "dummy-s3cret"}).connect()


class BatchesOfThree(list):
    """In place of the producer, since Python cannot make the mock cluster answer with errors. A body names the error of its batch."""

    def __init__(self, config): ...
    def purge(self, blocking): ...

    def produce(self, topic, value, key, headers, on_delivery):
        self.append((getattr(KafkaError, value.decode(), None), on_delivery))

    def flush(self, timeout):
        batch, self[:3] = self[:3], []
        for _, report in batch:
            report(next((KafkaError(code) for code, _ in batch if code), None), None)
        return len(self)


def test_the_rest_of_a_refused_record_batch_is_sent_again_unless_it_was_overtaken(kafka, monkeypatch):
    monkeypatch.setattr(confluent_kafka, "Producer", BatchesOfThree)
    bad, innocent, early, late = message("t", b"INVALID_RECORD"), message("t", key="a"), message("t", key="b"), message("t", key="b")
    receipts = send(kafka.destination(), bad, innocent, early, late)
    assert (receipts.confirmed, set(receipts.refused)) == ({innocent, late}, {bad, early})


@pytest.mark.parametrize(
    ("error", "answer"),
    [("UNKNOWN_TOPIC_OR_PART", "refused"), ("TOPIC_AUTHORIZATION_FAILED", "refused"), ("NOT_ENOUGH_REPLICAS", "postponed")],
)
def test_only_permanent_errors_refuse_a_message(kafka, monkeypatch, error, answer):
    monkeypatch.setattr(confluent_kafka, "Producer", BatchesOfThree)
    one = message("t", error.encode())
    assert error in getattr(send(kafka.destination(), one), answer)[one]
