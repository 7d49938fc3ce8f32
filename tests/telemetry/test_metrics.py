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

from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client.parser import text_string_to_metric_families
from sqlalchemy import Engine

from sqlqueue import Fixed, Queue, Sensitive
from sqlqueue.opentelemetry import instrument
from sqlqueue.prometheus import Metrics
from tests.cli.test_cli_work import environment, program
from tests.support.servers import Database
from tests.support.workers import eventually, push

APP = """
from sqlqueue import Fixed, Queue

queue = Queue()

@queue.job(name="good")
def good(): ...

@queue.job(name="bad", max_attempts=2, backoff=Fixed(0))
def bad():
    raise ValueError("no")
"""


def samples(text: str) -> dict[tuple[str, ...], float]:
    """By the name of the metric and the values of its labels."""
    families = text_string_to_metric_families(text)
    return {(one.name, *one.labels.values()): one.value for family in families for one in family.samples}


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


def test_a_port_that_is_taken_is_told_in_one_line(queue: Queue, database: Database, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APP)
    with socket.create_server(("", 0)) as server:
        port = str(server.getsockname()[1])
        options = ["--app", "shop:queue", "--url", database.url, "--metrics-port", port]
        ran = subprocess.run([*program(), "work", *options], cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False)
    assert ran.returncode == 2
    assert ran.stderr.splitlines()[-1] == f"Error: --metrics-port {port}: Address already in use"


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
    assert "secret-1" not in "".join(span.to_json() for span in spans.values())
