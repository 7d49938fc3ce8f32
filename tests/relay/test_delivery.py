"""
What a worker makes of a destination's answers.
"""

import random
import threading

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Fixed
from sqlqueue.events import JobReleased
from tests.support.relay import Scripted, first_arrivals, push_steps
from tests.support.workers import PATIENCE, Gate, eventually, failures, jobs, push, work_off, working

any_database = pytest.mark.databases("sqlite")


@pytest.fixture
def broker():
    return Scripted()


def deliver_all(queue, observer):
    with working(queue, None):
        eventually(lambda: not jobs(observer, queue))


def test_only_committed_messages_are_sent_and_they_stay_until_they_are_confirmed(queue, engine, observer, broker):
    events, gate = queue.relay("events", broker), Gate()
    broker.answer = lambda one, receipts: (gate.pass_through(), broker.accept(one, receipts))
    with Session(engine) as session:
        events.push(session, "orders", "rolled back")
        session.rollback()
        events.push(session, "orders", "committed")
        session.commit()
    assert not broker.opened
    with working(queue, None):
        gate.await_arrivals()
        assert len(jobs(observer, queue)) == 1
        gate.open()
    assert ([message.json() for message in broker.arrived], jobs(observer, queue)) == (["committed"], [])


@pytest.mark.any_database
@pytest.mark.slow
def test_connections_that_break_half_way_keep_ids_and_order(queue, observer, broker):
    chance = random.Random(1)

    def answer(one, receipts):
        if chance.random() < 0.05:
            raise ConnectionResetError
        broker.arrived.append(one)
        if chance.random() > 0.05:  # confirms come in any order, so some are lost with the connection
            receipts.confirm(one)

    broker.answer = answer
    events = queue.relay("events", broker, size=25, backoff=Fixed(0.01), max_attempts=2)
    push_steps(queue, events, "orders", "abcde", range(30))
    deliver_all(queue, observer)
    assert len(broker.arrived) > 150
    assert first_arrivals(broker.arrived) == {key: list(range(30)) for key in "abcde"}
    assert {message.key: message.json() for message in broker.arrived} == dict.fromkeys("abcde", 29)


def test_a_refused_message_keeps_its_id_for_a_retry(queue, observer, broker):
    broker.answer = lambda one, receipts: receipts.refuse(one, "no at x://a:s3cret@b") if one.json() == 1 else broker.accept(one, receipts)
    push_steps(queue, queue.relay("events", broker), "orders", "a", range(3))
    work_off(queue)
    [failed] = failures(observer, queue)
    assert failed["error_message"] == "no at x://***@b"
    broker.answer = broker.accept
    queue.failed.retry(id=failed["id"])
    work_off(queue)
    assert first_arrivals(broker.arrived) == {"a": [0, 2, 1]}
    assert broker.arrived[-1].id == broker.calls[0][1].id


@any_database
def test_a_postponed_message_waits_unless_it_was_overtaken(queue, observer, broker):
    events = queue.relay("events", broker, backoff=Fixed(600))
    broker.answer = lambda one, receipts: receipts.postpone(one, "full") if one.json() == 0 else broker.accept(one, receipts)
    push_steps(queue, events, "orders", ["a", "b", None], [0])
    push_steps(queue, events, "orders", ["a", None], [1])
    work_off(queue)
    assert [row["error_message"] for row in failures(observer, queue)] == ["full; a later message of its key has arrived"]
    assert [(row["ordered_by"], row["attempts"]) for row in jobs(observer, queue)] == [("relay:events/b", 0), (None, 0)]


@any_database
def test_an_outage_backs_off_probes_with_one_message_and_is_logged_once(queue, observer, broker, caplog):
    asked = []

    def backoff(count):
        asked.append(count)
        broker.answer = broker.accept if count == 4 else broker.be_away
        return 0.01

    broker.answer = broker.be_away
    push_steps(queue, queue.relay("events", broker, backoff=backoff), "orders", "a", range(10))
    deliver_all(queue, observer)
    assert asked == [1, 2, 3, 4]
    assert [len(call) for call in broker.calls[:5]] == [10, 1, 1, 1, 1]
    assert [line for line in caplog.messages if line.startswith("relay")] == [
        "relay events: messages wait in the database: ConnectionError: cannot reach broker://***@127.0.0.1",
        "relay events: the broker is back",
    ]


def test_an_outage_leaves_the_backlog_alone(queue, broker):
    broker.answer, released, ran = broker.be_away, [], []
    events = queue.relay("events", broker, backoff=Fixed(600))
    queue.on(JobReleased)(released.append)
    queue.job(name="other")(lambda: ran.append(1))
    push_steps(queue, events, "orders", [None], [0])
    work_off(queue)
    push_steps(queue, events, "orders", [None, "a"], range(50))
    push(queue, "other")
    work_off(queue)
    assert (len(released), len(broker.calls), ran) == (1, 1, [1])


@any_database
def test_an_outage_stops_neither_a_shared_queue_nor_the_same_key_elsewhere(queue, broker):
    broker.answer, healthy = broker.be_away, Scripted()
    push_steps(queue, queue.relay("events", broker, queue="out", backoff=Fixed(600)), "orders", "a", [0])
    work_off(queue)
    push_steps(queue, queue.relay("audit", healthy, queue="out"), "orders", "a", [1])
    work_off(queue)
    assert first_arrivals(healthy.arrived) == {"a": [1]}


@any_database
@pytest.mark.slow
def test_a_frozen_broker_keeps_only_as_many_slots_as_the_relay_has_connections(queue, observer, broker):
    gate, together = Gate(), threading.Barrier(3, timeout=PATIENCE)
    broker.answer = lambda one, receipts: (gate.pass_through(), broker.accept(one, receipts))
    queue.job(name="other")(lambda: together.wait())
    push_steps(queue, queue.relay("events", broker, size=5, connections=2), "orders", [None], range(200))
    with working(queue, ["events", "default"], concurrency=4):
        gate.await_arrivals(2)
        push(queue, "other", 2)
        together.wait()
        gate.open()
        eventually(lambda: not jobs(observer, queue))
    assert (len(broker.opened), len(broker.arrived)) == (2, 200)


@any_database
def test_connections_are_reused_and_end_with_the_worker_or_the_queue(queue, broker):
    events = queue.relay("events", broker, size=2)
    push_steps(queue, events, "orders", "a", range(6))
    work_off(queue)
    assert (len(broker.arrived), len(broker.opened), len(broker.closed)) == (6, 1, 1)
    push_steps(queue, events, "orders", "a", [6])
    queue.drain()
    queue.close()
    assert (len(broker.opened), len(broker.closed)) == (2, 2)


@any_database
def test_a_malformed_message_from_another_producer_never_reaches_the_destination(queue, observer, broker):
    queue.relay("events", broker, max_attempts=1)
    with queue.begin() as session:
        for fault in ({"id": "x" * 300}, {"topic": ""}, {"base64": True}, {}):
            queue.push_named(session, "events", {"item": {"id": "theirs", "topic": "orders", "body": 1, **fault}})
    work_off(queue)
    assert ([message.id for message in broker.arrived], len(failures(observer, queue))) == (["theirs"], 3)


@any_database
def test_a_message_says_that_it_waits_for_its_broker(queue, broker):
    broker.answer = broker.be_away
    push_steps(queue, queue.relay("events", broker, backoff=Fixed(600)), "orders", [None], range(2))
    queue.drain()
    assert ["a broker outage holds it back" in queue.lookup(job.id).why_waiting[-1] for job in queue.find()] == [True, True]
