"""
A proxy answers in the database's place during an outage, with a code that the queue may not know.
"""

import sys
from contextlib import ExitStack, contextmanager

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, UnusableDatabase
from tests.support.internals import own_database
from tests.support.rows import Trap, at_statement
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

UNKNOWN = 9999
CODES = [9001, 9002, 9501, UNKNOWN]


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr("sqlqueue._database.connections.transactions.RETRY_PAUSE", 0)


@contextmanager
def answering(queue, code, word=""):
    def answer(connection):
        raise sa.exc.OperationalError("SELECT", None, Exception(code, "no server is available"))

    with at_statement(own_database(queue).engine, Trap(answer, times=sys.maxsize), word) as trap:
        yield trap


def pass_time(worker, seconds):
    for _ in range(10):
        worker.now += seconds / 10
        worker.advance(0)


@pytest.mark.parametrize("code", CODES)
def test_an_outcome_outlasts_the_outage(queue, code):
    with SteppedWorker(queue, lease=5) as worker:
        with ExitStack() as outage:
            queue.job(name="charge")(lambda: outage.enter_context(answering(queue, code)))
            push(queue, "charge")
            pass_time(worker, 280)
            assert worker.counts == {}
        worker.advance(2)
        assert (worker.counts, len(queue.find())) == ({"done": 1}, 0)


def test_the_worker_stops_after_five_minutes(queue):
    """W5: a worker does not wait for its database for ever."""
    with SteppedWorker(queue) as worker, answering(queue, UNKNOWN), pytest.raises(UnusableDatabase, match="no statement has succeeded"):
        pass_time(worker, 400)


def test_an_unknown_error_at_the_start_stops_the_worker_at_once(queue):
    with answering(queue, UNKNOWN) as trap, pytest.raises(UnusableDatabase, match=r"^the database refused a statement"):
        SteppedWorker(queue).run()
    assert trap.sprung == 1


def test_an_outcome_that_alone_is_refused_is_tried_once_a_second_for_a_lease(queue):
    queue.job(name="bad", max_attempts=1)(lambda: 1 / 0)
    push(queue, "bad")
    with SteppedWorker(queue, lease=5) as worker, answering(queue, UNKNOWN, "INTO sqlqueue_failed") as trap:
        worker.advance(4.5)
        assert (worker.counts, trap.sprung) == ({}, 5)
        worker.advance(2)
        assert worker.counts == {"lost": 1}


def test_drain_does_not_wait_for_a_refused_outcome(queue):
    queue.job(name="bad", max_attempts=1)(lambda: 1 / 0)
    push(queue, "bad")
    with answering(queue, UNKNOWN, "INTO sqlqueue_failed"):
        assert queue.drain().counts == {"lost": 1}


# --- the record of a step


class Recording:
    """A job whose step runs into an error. Each pause between two tries takes ten seconds of the worker's clock."""

    def __init__(self, queue, monkeypatch):
        self.charges = 0
        self.pauses = 0
        self.outage = ExitStack()
        self.worker = SteppedWorker(queue, lease=60, concurrency=1, is_embedded=True)
        self._queue = queue
        monkeypatch.setattr("sqlqueue._execution.steps.history.time", self)
        monkeypatch.setattr("sqlqueue._execution.write_retries.time", self)

    def monotonic(self):
        return self.worker.now

    def sleep(self, seconds):
        self.pauses += 1
        assert self.pauses < 100, "it never gives up"
        self.worker.now += 10
        self._meanwhile()
        self.worker.step("renewer")

    def run(self, code, word="", meanwhile=lambda: None):
        def charge() -> None:
            self.charges += 1
            self.outage.enter_context(answering(self._queue, code, word))

        @self._queue.job(name="order", max_attempts=1)
        def order(context: JobContext):
            with self.outage:
                context.step("charge", charge)

        self._meanwhile = meanwhile
        push(self._queue, "order")
        with self.worker:
            self.worker.run_until(lambda: self.worker.counts)
        return self.worker.counts


@pytest.fixture
def recording(queue, monkeypatch):
    return Recording(queue, monkeypatch)


@pytest.mark.parametrize("code", [9001, UNKNOWN])
def test_the_record_of_a_step_outlasts_many_leases(recording, code):
    counts = recording.run(code, meanwhile=lambda: recording.pauses == 50 and recording.outage.close())
    assert (counts, recording.charges) == ({"done": 1}, 1)


@pytest.mark.parametrize("code", [2013, UNKNOWN])
def test_a_record_that_alone_is_refused_is_given_up_after_a_lease(recording, code):
    assert (recording.run(code, "INTO sqlqueue_steps"), recording.pauses) == ({"failed": 1}, 6)


def test_a_record_is_tried_again_after_it_has_hung_until_the_lease_was_renewed(queue, recording):
    def hang(connection):
        recording.worker.now += 120
        (held,) = recording.worker.services.in_flight.all()
        held.confirm(recording.worker.now)

    with at_statement(own_database(queue).engine, Trap(hang), "INTO sqlqueue_steps"):
        assert recording.run(2013, "INTO sqlqueue_steps", meanwhile=recording.outage.close) == {"done": 1}


def test_a_record_is_given_up_when_its_worker_has_stopped(recording):
    services = recording.worker.services
    recording.run(2013, meanwhile=lambda: services.hand_back("second signal", services.in_flight.running()))
    assert recording.pauses == 1


@pytest.mark.parametrize("reason", ["cancelled", "locked"])
def test_a_lease_that_is_not_renewed_for_another_reason_does_not_prolong_the_tries(queue, recording, reason):
    def stop_renewals():
        (held,) = recording.worker.services.in_flight.all()
        if reason == "cancelled":
            held.cancel()
        else:
            held.has_lock = lambda: True

    recording.run(2013, meanwhile=stop_renewals)
    assert recording.pauses == 6
