"""
OpenTelemetry's instrumentation sees the application's statements and none of the worker's, and forks lose no telemetry.
"""

import threading
from contextlib import nullcontext

import pytest
import sqlalchemy as sa
from opentelemetry.instrumentation.sqlalchemy import SQLAlchemyInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sqlalchemy.orm import Session

from sqlqueue import Queue, chain
from sqlqueue.events import JobProcessed
from sqlqueue.opentelemetry import instrument
from tests.support.internals import hurry_periodic_work, own_database
from tests.support.workers import eventually, push, working

APP = "tests.support.apps.opentelemetry_app"


@pytest.fixture
def spans():
    return InMemorySpanExporter()


@pytest.fixture(params=["globally", "globally, with ours", "one engine"])
def traced(request, queue, database, spans):
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    engine = sa.create_engine(database.url, poolclass=sa.NullPool) if request.param == "one engine" else None
    SQLAlchemyInstrumentor().instrument(tracer_provider=provider, engine=engine)
    with Queue(engine or database.url) as made:
        if "ours" in request.param:
            instrument(made, tracer_provider=provider)
        yield made
    SQLAlchemyInstrumentor().uninstrument()


def statements(spans):
    return [span.attributes.get("db.statement", span.name) for span in spans.get_finished_spans()]


def test_an_idle_worker_makes_no_span_although_it_reconnects(traced, spans, monkeypatch):
    traced.schedule("yearly", "@yearly", traced.job(name="report")(lambda: None).bind())
    runs = hurry_periodic_work(monkeypatch)
    sa.event.listen(own_database(traced).engine, "checkout", lambda connection, record, proxy: record.invalidate(soft=True))
    with working(traced):
        eventually(lambda: min(runs.values(), default=0) >= 2)
    assert statements(spans) == []


def test_handlers_listeners_and_pushes_are_traced(traced, spans):
    later = traced.job(name="later", queue="later")(lambda: None)
    processed = threading.Semaphore(0)

    def query(text):
        with traced.begin() as session:
            session.execute(sa.text(text))

    @traced.job(name="plain")
    def plain():
        query("SELECT 'plain'")
        later.enqueue_now()

    @traced.job(name="transactional")
    def transactional(session: Session):
        session.execute(sa.text("SELECT 'transactional'"))

    @traced.on(JobProcessed)
    def listener(event):
        query("SELECT 'listener'")
        later.enqueue_now()
        processed.release()

    with working(traced):
        for name in ("plain", "transactional"):
            push(traced, name)
            eventually(lambda: processed.acquire(blocking=False))
    assert {"SELECT 'plain'", "SELECT 'transactional'", "SELECT 'listener'"} <= set(statements(spans))
    assert sum("INSERT INTO sqlqueue_jobs" in statement for statement in statements(spans)) == 5


@pytest.mark.slow
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    "command",
    [f"sqlqueue work --app {APP}:queue --isolated --fork --concurrency 1", f"celery -A {APP} worker -c 1 --max-tasks-per-child 2"],
    ids=["fork", "recycled prefork"],
)
def test_forked_children_send_their_last_spans_metrics_and_logs(host, command):
    assert host.python("-m", APP).wait() == 0
    worker = host.python("-m", *command.split())
    children = host.notes("ran", 3)
    assert worker.stop() == 0
    assert host.notes("runs").count("run mail") == 3
    assert host.notes("spans") == ["mail"] * 3
    assert host.notes("logs") == children
    assert set(host.notes("metrics")) >= set(children)


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_a_worker_that_is_cut_short_flushes_but_does_not_wait_for_a_stuck_exporter(host):
    host.push("hang")
    worker = host.work(f"--app {APP}:queue --shutdown-timeout 0.1")
    host.notes("ran")
    assert worker.stop() == 1
    assert host.notes("spans") == ["mail"]


PUSHES = {
    "push": lambda queue, job, session: job.push(session, "s3cret"),
    "many": lambda queue, job, session: queue.push_many(session, [job.bind("s3cret")] * 2),
    "chain": lambda queue, job, session: chain(job.bind("s3cret")).push(session),
    "now": lambda queue, job, session: job.enqueue_now("s3cret"),
}


@pytest.mark.any_database
@pytest.mark.parametrize("way", PUSHES)
@pytest.mark.parametrize("has_tables", [True, False])
def test_the_span_of_a_push_shows_whether_its_insert_has_failed(queue, engine, spans, way, has_tables):
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    with Queue(engine, prefix="sqlqueue_" if has_tables else "missing_") as own, Session(engine) as session:
        instrument(own, tracer_provider=provider)
        job = own.job(name="job")(lambda secret: None)
        with nullcontext() if has_tables else pytest.raises(sa.exc.DBAPIError):
            PUSHES[way](own, job, session)
        session.commit()
    assert {(span.name, span.status.is_ok, "error.type" in span.attributes) for span in spans.get_finished_spans()} == {
        ("push job", has_tables, not has_tables)
    }
    assert not any("s3cret" in span.to_json() for span in spans.get_finished_spans())


@pytest.mark.any_database
@pytest.mark.parametrize("inject", [lambda carrier: 1 / 0, lambda carrier: carrier.update(baggage="x" * 9_000)], ids=["raises", "too long"])
def test_tracing_stops_no_push_and_displaces_no_header(queue, monkeypatch, inject):
    instrument(queue, tracer_provider=TracerProvider(shutdown_on_exit=False))
    monkeypatch.setattr("opentelemetry.propagate.inject", inject)
    queue.headers.fill(lambda name: {"tenant": "y" * 9_000})
    queue.job(name="a")(lambda: None).enqueue_now()
    assert list(queue.claim()[0].headers) == ["tenant"]
