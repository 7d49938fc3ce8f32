"""
The application's log handlers and listeners hold up a worker's threads.
"""

import logging
from datetime import UTC, datetime

import pytest

from sqlqueue.events import JobProcessed
from tests.support.internals import outage_clock, supervisor_of
from tests.support.workers import Gate, change, eventually, jobs, push, working

pytestmark = pytest.mark.any_database

FAR = datetime(2100, 1, 1, tzinfo=UTC)


def test_a_worker_whose_listener_hangs_is_neither_ready_nor_live_nor_healthy(queue, monkeypatch):
    skipped = outage_clock(monkeypatch)
    gate = Gate()
    queue.job(name="mail")(lambda: None)
    queue.on(JobProcessed)(lambda event: gate.pass_through())
    push(queue, "mail")
    with working(queue) as worker:
        gate.await_arrivals()
        supervisor = supervisor_of(worker)
        skipped.append(6)
        eventually(lambda: "it cannot settle" in str(supervisor.health.not_ready))
        assert supervisor.health.not_live is None
        skipped.append(40)
        eventually(lambda: "a log handler or a listener" in str(supervisor.health.not_live))
        eventually(lambda: "it cannot settle" in worker.status)
        gate.open()
        eventually(lambda: supervisor.health == (None, None))


def test_a_line_that_cannot_be_written_does_not_stop_the_renewal_of_other_leases(queue, observer):
    class Stalling(logging.Handler):
        def emit(self, record):
            if "may run elsewhere" in record.getMessage():
                try:
                    log_gate.pass_through()
                finally:  # the gate raises when its patience is over
                    written.append(record)

    written = []
    log_gate, job_gate = Gate(), Gate()
    queue.job(name="report")(job_gate.pass_through)
    push(queue, "report")
    logger, handler = logging.getLogger("sqlqueue"), Stalling()
    logger.addHandler(handler)
    try:
        with working(queue, concurrency=2, lease=3):
            job_gate.await_arrivals()
            change(observer, queue, {"reserved_token": "another worker", "reserved_until": FAR})
            log_gate.await_arrivals()
            (id,) = push(queue, "report")
            job_gate.await_arrivals()

            def lease_end():
                return next(row["reserved_until"] for row in jobs(observer, queue) if row["id"] == id)

            first = lease_end()
            eventually(lambda: lease_end() > first)
            assert written == []
            log_gate.open()
            job_gate.open()
    finally:
        log_gate.open()
        logger.removeHandler(handler)


def test_a_worker_whose_supervising_thread_hangs_is_not_live(queue, monkeypatch):
    gate = Gate()
    monkeypatch.setattr("sqlqueue._worker.process.main_thread.UNHEALTHY_AFTER", 0.1)
    monkeypatch.setattr("sqlqueue._worker.database_file.DatabaseFile.problem", property(lambda file: gate.pass_through() and None))
    with working(queue, lease=3) as worker:
        gate.await_arrivals()
        eventually(lambda: supervisor_of(worker).health.not_live == "the supervising thread is held up")
        gate.open()


def test_a_forced_stop_writes_the_outcomes_that_wait_for_a_listener(queue, observer, caplog):
    listener, job = Gate(), Gate()
    queue.job(name="mail")(lambda: None)
    queue.job(name="report")(job.pass_through)
    queue.on(JobProcessed)(lambda event: listener.pass_through())
    push(queue, "mail")
    push(queue, "report")
    with working(queue, shutdown_timeout=0) as worker:
        job.await_arrivals()
        listener.await_arrivals()
        job.open()
        eventually(lambda: not supervisor_of(worker).services.in_flight.running())
    listener.open()
    assert jobs(observer, queue) == []
    assert "2 outcomes are written" in caplog.text
    assert "left behind" not in caplog.text


def test_an_error_in_reading_the_stacks_costs_no_job(queue, monkeypatch, caplog):
    gate = Gate()
    monkeypatch.setattr("sqlqueue._worker.pipeline.host.find_job_stacks", lambda tasks: 1 / 0)
    queue.job(name="report")(gate.pass_through)
    push(queue, "report")
    with working(queue) as worker:
        gate.await_arrivals()
        supervisor_of(worker).show_stacks()
        eventually(lambda: "division by zero" in caplog.text)
        assert worker.status == "running"
        gate.open()
    assert worker.summary.counts["done"] == 1
