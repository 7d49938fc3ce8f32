"""
What monitoring reads: metrics for Prometheus, and logs as JSON.
"""

from __future__ import annotations

import json
import re
import signal
import socket
import subprocess
import urllib.request
from pathlib import Path
from typing import Annotated, Any

import pytest
from opentelemetry import baggage, context
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client import generate_latest
from sqlalchemy import Engine

from sqlqueue import Fixed, Queue, Sensitive
from sqlqueue.opentelemetry import instrument
from sqlqueue.prometheus import Metrics
from sqlqueue.testing import Clock
from tests.support.cli_process import environment, program
from tests.support.internals import report_cache
from tests.support.large_tables import fill
from tests.support.metrics import samples
from tests.support.relay import Scripted
from tests.support.servers import Database
from tests.support.workers import PATIENCE, eventually, push, work_off, work_off_in_threads

APP = """
from sqlqueue import Fixed, Queue

queue = Queue()

@queue.job(name="good")
def good(): ...

@queue.job(name="bad", max_attempts=2, backoff=Fixed(0))
def bad():
    raise ValueError("no")
"""


@pytest.mark.any_database
@pytest.mark.integration
def test_a_worker_serves_metrics_and_writes_its_log_as_json(queue: Queue, database: Database, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APP)
    for name in ("good", "bad"):
        queue.job(name=name)(lambda: None)
    push(queue, "good", 3)
    push(queue, "bad", max_attempts=2)
    push(queue, "good", delay=600)
    options = ["--app", "shop:queue", "--url", database.url, "--metrics-port", "0", "--log-format", "json", "--verbose"]
    worker = subprocess.Popen([*program(), "work", *options], cwd=tmp_path, env=environment(), stderr=subprocess.PIPE, text=True)
    assert worker.stderr is not None
    lines: list[dict[str, Any]] = []
    try:
        while not any(line["message"].startswith("failed ") for line in lines):
            lines.append(json.loads(worker.stderr.readline()))
        port = next(found[1] for line in lines if (found := re.search(r"metrics are served on port (\d+)", line["message"])))

        def scrape() -> dict[tuple[str, ...], float]:
            return samples(urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode())

        found = eventually(lambda: (now := scrape()).get(("sqlqueue_runs_total", "bad", "failed")) and now)
    finally:
        worker.send_signal(signal.SIGTERM)
        rest, _ = worker.communicate(timeout=30), worker.returncode
    assert worker.returncode == 0, rest
    assert found["sqlqueue_runs_total", "good", "done"] == 3
    assert found["sqlqueue_runs_total", "bad", "retrying"] == 1
    assert found["sqlqueue_run_seconds_count", "bad"] == 2
    assert found["sqlqueue_jobs", "default", "delayed"] == 1
    assert (found["sqlqueue_failed_jobs",], found["sqlqueue_database_up",], found["sqlqueue_workers", "alive"]) == (1, 1, 1)
    failure = next(line for line in lines if line["message"].startswith("failed "))
    assert {name: failure[name] for name in ("level", "logger", "job_name", "queue", "attempt", "error")} == {
        "level": "error",
        "logger": "sqlqueue.jobs",
        "job_name": "bad",
        "queue": "default",
        "attempt": 2,
        "error": "ValueError",
    }
    assert "in bad" in failure["traceback"]


def test_metrics_are_an_application_and_survive_a_database_that_is_away(queue: Queue, engine: Engine) -> None:
    def read(metrics: Metrics) -> dict[tuple[str, ...], float]:
        answers: list[str] = []
        body = b"".join(metrics.wsgi_app()({"PATH_INFO": "/", "REQUEST_METHOD": "GET"}, lambda status, headers: answers.append(status)))
        assert answers == ["200 OK"]
        return samples(body.decode())

    job = queue.job(name="a", backoff=Fixed(0))(lambda: None)
    metrics = Metrics(queue)
    with queue.begin() as session:
        job.push(session)
    assert read(metrics)["sqlqueue_oldest_due_seconds", "default"] < 60
    queue.drain()
    assert read(metrics)["sqlqueue_runs_total", "a", "done"] == 1
    without_tables = Queue(engine, prefix="missing_")
    assert read(Metrics(without_tables))["sqlqueue_database_up",] == 0


@pytest.mark.any_database
@pytest.mark.integration
def test_a_port_that_is_taken_is_told_in_one_line(queue: Queue, database: Database, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APP)
    with socket.create_server(("", 0)) as server:
        port = str(server.getsockname()[1])
        options = ["--app", "shop:queue", "--url", database.url, "--metrics-port", port]
        ran = subprocess.run([*program(), "work", *options], cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False)
    assert ran.returncode == 2
    assert ran.stderr.splitlines()[-1] == f"Error: --metrics-port {port}: Address already in use"


@pytest.mark.any_database
def test_pushes_and_runs_are_spans_of_one_trace(engine: Engine, queue: Queue) -> None:
    exported = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exported))
    traced = Queue(engine)
    instrument(traced, tracer_provider=provider)

    @traced.job(name="plain", max_attempts=1)
    def plain(token: Annotated[str, Sensitive]) -> None:
        raise ValueError(token)

    @traced.job(name="async")
    async def waits() -> None:
        provider.get_tracer("test").start_span("inside").end()

    with traced.begin() as session:
        plain.push(session, "secret-1")
        waits.push(session)
    traced.drain()
    spans = {span.name: span for span in exported.get_finished_spans()}
    assert set(spans) == {"push plain", "run plain", "push async", "run async", "inside"}
    for name in ("plain", "async"):
        parent = spans[f"run {name}"].parent
        assert parent is not None
        assert parent.span_id == spans[f"push {name}"].context.span_id
    assert spans["inside"].parent is not None
    assert spans["inside"].parent.span_id == spans["run async"].context.span_id
    assert (spans["run plain"].status.is_ok, spans["run async"].status.is_ok) == (False, True)
    assert (spans["run plain"].attributes or {})["error.type"] == "ValueError"
    assert "secret-1" not in "".join(span.to_json() for span in spans.values())


def scraped(metrics: Metrics) -> dict[tuple[str, ...], float]:
    return samples(generate_latest(metrics.registry).decode())


@pytest.mark.databases("sqlite")
def test_series_begin_at_zero_and_stay_when_a_queue_is_empty(queue: Queue) -> None:
    metrics = Metrics(queue)
    queue.job(name="a", queue="mail")(lambda: None)
    push(queue, "a", queue="tenant-7")
    first = scraped(metrics)
    assert first["sqlqueue_jobs", "mail", "pending"] == first["sqlqueue_oldest_due_seconds", "mail"] == 0
    assert first["sqlqueue_runs_total", "a", "failed"] == first["sqlqueue_run_seconds_count", "a"] == 0
    queue.drain()
    assert scraped(metrics)["sqlqueue_jobs", "tenant-7", "pending"] == 0


def test_jobs_behind_a_hung_ordered_job_have_an_age(queue: Queue) -> None:
    queue.job(name="a")(lambda: None)
    push(queue, "a", 5, ordered_by="customer")
    assert len(queue.claim(limit=5, lease=3600)) == 1
    Clock(queue).advance(minutes=10)
    found = scraped(Metrics(queue))
    assert found["sqlqueue_blocked_jobs", "default"] == 4
    assert found["sqlqueue_oldest_due_seconds", "default"] >= 599
    assert queue.stats() == queue.stats(limit=100)


@pytest.mark.databases("sqlite")
def test_settlements_that_the_database_refuses_are_counted(queue: Queue, observer: Engine) -> None:
    metrics = Metrics(queue)
    queue.job(name="a")(lambda: None)
    push(queue, "a")
    with observer.connect() as connection:
        connection.exec_driver_sql("CREATE TRIGGER refuse BEFORE DELETE ON sqlqueue_jobs BEGIN SELECT RAISE(ABORT, 'no'); END")
    assert scraped(metrics)["sqlqueue_settlement_errors_total",] == 0
    work_off(queue, lease=2)
    assert scraped(metrics)["sqlqueue_settlement_errors_total",] == 3  # it is repeated once a second for a lease


@pytest.mark.databases("sqlite")
def test_a_lost_settlement_logs_the_error_and_a_manual_retry_is_logged(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    @queue.job(name="a")
    def cancelled_meanwhile() -> None:
        queue.cancel(id)
        raise ValueError("the real cause")

    (id,) = push(queue, "a")
    work_off(queue)
    assert "ValueError: the real cause" in next(line for line in caplog.messages if line.startswith(f"the outcome of job {id}"))
    caplog.set_level("INFO", "sqlqueue")
    queue.failed.retry(id=id)
    assert f"manual retry of failed jobs: {id}" in caplog.text


@pytest.mark.databases("sqlite")
def test_baggage_reaches_handlers_and_spans_name_their_queue(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    exported, provider, seen = InMemorySpanExporter(), TracerProvider(), []
    provider.add_span_processor(SimpleSpanProcessor(exported))
    instrument(queue, tracer_provider=provider)
    queue.job(name="plain")(lambda: seen.append(baggage.get_baggage("tenant")))

    @queue.job(name="async")
    async def awaited() -> None:
        seen.append(baggage.get_baggage("tenant"))

    token = context.attach(baggage.set_baggage("tenant", "north"))
    push(queue, "plain", queue="mail")
    push(queue, "async", queue="mail")
    context.detach(token)
    push(queue, "plain", queue="mail")
    work_off_in_threads(queue, concurrency=1)
    assert sorted(seen, key=str) == [None, "north", "north"]
    assert "Failed to detach" not in caplog.text
    assert len(exported.get_finished_spans()) == 6
    for span in exported.get_finished_spans():
        names = ("messaging.operation.name", "sqlqueue.job.name", "messaging.destination.name")
        assert [(span.attributes or {})[name] for name in names] == [*span.name.split(), "mail"]


def test_gauges_count_large_tables_exactly(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlqueue.prometheus.COUNT_TIME_LIMIT", PATIENCE)
    fill(engine, queue, "jobs", 10_001)
    fill(engine, queue, "failed", 10_002)
    found = scraped(Metrics(queue))
    assert (found["sqlqueue_jobs", "default", "pending"], found["sqlqueue_failed_jobs",]) == (10_001, 10_002)
    assert found["sqlqueue_counts_exact",] == 1


@pytest.mark.databases("sqlite")
def test_a_count_that_takes_too_long_is_a_lower_bound_and_says_so(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlqueue._admin.jobs.failed_counts.FailedCounts.count", lambda self, seconds: {})  # only the queue is slow
    monkeypatch.setattr("sqlqueue.prometheus.COUNT_TIME_LIMIT", 0)
    metrics = Metrics(queue)
    assert scraped(metrics)["sqlqueue_counts_exact",] == 1
    fill(engine, queue, "jobs", 10_001)
    found = scraped(metrics)
    assert found["sqlqueue_jobs", "default", "pending"] == 10_000
    assert (found["sqlqueue_counts_exact",], found["sqlqueue_database_up",]) == (0, 1)


@pytest.mark.databases("sqlite")
def test_only_the_counts_of_large_queues_are_cached(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sqlqueue.prometheus.COUNT_TIME_LIMIT", PATIENCE)
    for name, value in {"CACHE_FROM": 0, "CACHE_FACTOR": 10**9, "MAX_CACHE_SECONDS": 3600}.items():
        monkeypatch.setattr(report_cache, name, value)
    metrics = Metrics(queue)
    fill(engine, queue, "jobs", 10_001, queue="large")
    scraped(metrics)
    for name in ("large", "small"):
        fill(engine, queue, "jobs", 1, queue=name)
    found = scraped(metrics)
    assert [found["sqlqueue_jobs", name, "pending"] for name in ("large", "small")] == [10_001, 1]


def test_the_lag_of_a_relay_grows_while_its_broker_is_down(queue: Queue) -> None:
    broker, metrics = Scripted(), Metrics(queue)
    broker.answer = broker.be_away
    events = queue.relay("events", broker, queue="out", backoff=Fixed(600))
    queue.relay("idle", Scripted(), queue="out")
    with queue.begin() as session:
        events.push(session, "orders", 1)
        events.options(delay=86_400, priority=1).push(session, "orders", 2)
    Clock(queue).advance(hours=1)
    assert queue.drain().counts == {"released": 1}
    found = scraped(metrics)
    assert found["sqlqueue_relay_lag_seconds", "events"] >= 3599
    assert found["sqlqueue_relay_lag_seconds", "idle"] == 0
    Clock(queue).advance(hours=1)
    (sending,) = queue.claim(lease=600)  # as while a frozen broker does not answer
    assert scraped(metrics)["sqlqueue_relay_lag_seconds", "events"] >= 7199
    queue.complete(sending)
    assert scraped(metrics)["sqlqueue_relay_lag_seconds", "events"] == 0
