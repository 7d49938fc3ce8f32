"""
Steps together with encryption, schedules, tracing and Sentry.
"""

from __future__ import annotations

from typing import Annotated

import pytest

from sqlqueue import JobContext, Queue, Sensitive
from tests.support.encryption import key
from tests.support.hosts import host  # noqa: F401  # a fixture
from tests.support.internals import reencrypt_all
from tests.support.sentry import run
from tests.support.steps import send, start, statuses, write

pytestmark = pytest.mark.any_database


def echo(text: str) -> str:
    return text


def test_a_waiting_job_goes_on_after_its_arguments_were_reencrypted(queue, database, written):
    def flow(context: JobContext, token: Annotated[str, Sensitive]) -> None:
        context.step("before", write, "before")
        context.step("after", write, f"{token} {context.wait_for('go')}")

    for numbers, action in [((1,), "push"), ((2, 1), "reencrypt"), ((2,), "signal")]:
        with Queue(database.url, encryption_keys=[key(number) for number in numbers]) as shop:
            job = shop.job(name="flow")(flow)
            if action == "push":
                job.enqueue_now("secret")
            elif action == "reencrypt":
                assert reencrypt_all(shop).rewritten == 1
            else:
                assert send(shop, "go", 7) == "accepted"
            shop.drain()
    assert written() == ["before", "secret 7"]


def test_the_spans_of_a_job_that_waits_share_a_trace_and_show_no_error(shop, written):
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    from sqlqueue.opentelemetry import instrument

    provider, exporter = sdk.TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrument(shop, tracer_provider=provider)
    child = shop.job(name="child")(echo)
    start(shop, lambda context: (context.step("bill", write, "bill"), context.join("all", [child.bind("a")])))
    assert (statuses(shop.drain())[-1], written()) == ("done", ["bill"])
    spans = exporter.get_finished_spans()
    assert sum(span.attributes["messaging.operation.name"] == "run" for span in spans) == 3
    assert (len({span.context.trace_id for span in spans}), all(span.status.is_ok for span in spans)) == (1, True)


def test_a_schedule_without_overlap_skips_the_times_at_which_its_job_waits(shop, clock, written):
    @shop.job(name="nightly")
    def nightly(context: JobContext) -> None:
        context.step("begin", write, "begin")
        context.sleep("long", 60 * 3600)
        context.step("end", write, "end")

    with shop.begin() as session:
        shop.schedules.set(session, "nightly", "0 3 * * *", nightly.bind(), overlap=False, catch_up=True)
    for _ in range(3):
        clock.advance(days=1)
        shop.drain()
    assert written() == ["begin"]
    clock.advance(days=1)
    shop.drain()
    assert written().count("end") == 1


def test_sentry_does_not_get_the_sensitive_argument_of_a_step(host):  # noqa: F811
    program = """
        from typing import Annotated
        from sqlqueue import JobContext, Queue, Sensitive

        queue = Queue(os.environ["SQLQUEUE_URL"])

        def charge(card: Annotated[str, Sensitive]) -> None:
            raise ValueError("declined")

        @queue.job(name="flow", max_attempts=1)
        def flow(context: JobContext) -> None:
            context.step("charge", charge, "HUNTER2".lower())

        flow.enqueue_now()
        Worker(queue, stop_when_empty=True, concurrency=1).run()
    """
    sent = run(host, program)
    assert (len(sent.events), sent.text.count("hunter2")) == (1, 0)


def test_the_failure_of_a_step_with_a_sensitive_parameter_is_stored_without_its_message(shop):
    def charge(card: Annotated[str, Sensitive]) -> None:
        raise ValueError(card)

    id = start(shop, lambda context: context.step("charge", charge, "HUNTER2".lower()), max_attempts=1)
    shop.drain()
    assert shop.lookup(id).last_error.startswith("ValueError: the message is not recorded")
