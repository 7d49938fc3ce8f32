"""
Steps together with encryption, schedules, tracing and Sentry.
"""

from __future__ import annotations

from typing import Annotated
from unittest.mock import Mock

import pytest

from sqlqueue import Discard, Fail, Fixed, JobContext, Queue, Release, Sensitive
from tests.support.encryption import key
from tests.support.hosts import host  # noqa: F401  # a fixture
from tests.support.internals import reencrypt_all
from tests.support.sentry import run
from tests.support.steps import failing, send, start, start_async, statuses, write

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


@pytest.fixture
def exporter(shop):
    sdk = pytest.importorskip("opentelemetry.sdk.trace")
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    from sqlqueue.opentelemetry import instrument

    provider, exporter = sdk.TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    instrument(shop, tracer_provider=provider)
    exporter.provider = provider
    return exporter


def step_spans(exporter):
    return [span for span in exporter.get_finished_spans() if span.name.startswith("step")]


def test_the_spans_of_a_job_that_waits_share_a_trace_and_show_no_error(shop, written, exporter):
    child = shop.job(name="child")(echo)
    start(shop, lambda context: (context.step("bill", write, "bill"), context.join("all", [child.bind("a")])))
    assert (statuses(shop.drain())[-1], written()) == ("done", ["bill"])
    spans = exporter.get_finished_spans()
    assert sum(span.name.startswith("run") for span in spans) == 3
    by_name = {span.name: span for span in spans}
    assert by_name["run child"].parent.span_id == by_name["push child"].context.span_id
    assert (len({span.context.trace_id for span in spans}), all(span.status.is_ok for span in spans)) == (1, True)


@pytest.mark.parametrize("is_async", [False, True])
def test_each_try_of_a_step_has_a_span_and_a_replay_has_none(shop, exporter, is_async):
    upload = failing(2)

    def call() -> str:
        exporter.provider.get_tracer("app").start_span("request").end()
        return upload()

    def flow(context):
        retrying = context.retrying(backoff=Fixed(0))
        return (retrying.step_async if is_async else retrying.step)("upload", call)

    (start_async if is_async else start)(shop, flow)
    assert statuses(shop.drain(stopping=True))[-1] == "done"
    tries = step_spans(exporter)
    found = [(span.name, span.attributes["sqlqueue.step.attempt"], span.attributes.get("error.type"), len(span.events)) for span in tries]
    assert found == [("step upload", 1, "ConnectionError", 1), ("step upload", 2, "ConnectionError", 1), ("step upload", 3, None, 0)]
    names = {span.context.span_id: span.name for span in exporter.get_finished_spans()}
    nesting = {(span.name, names[span.parent.span_id]) for span in exporter.get_finished_spans() if span.parent}
    assert nesting == {("request", "step upload"), ("step upload", "run flow"), ("run flow", "push flow")}


@pytest.mark.parametrize(("error", "is_ok"), [(Release(60), True), (Discard(), True), (Fail("no"), False)])
def test_a_step_that_releases_or_discards_its_job_has_no_error_in_its_span(shop, exporter, error, is_ok):
    start(shop, lambda context: context.step("call", Mock(side_effect=error)))
    shop.drain()
    assert [span.status.is_ok for span in step_spans(exporter)] == [is_ok]


def test_no_span_has_the_secret_of_a_step(shop, exporter):
    def charge(card: Annotated[str, Sensitive]) -> None:
        raise ValueError(card)

    card = "HUNTER2".lower()
    start(shop, lambda context: context.step(f"charge {card}", charge, card), max_attempts=1)
    shop.drain()
    assert [span.attributes["error.type"] for span in step_spans(exporter)] == ["ValueError"]
    assert not any(card in span.to_json() for span in exporter.get_finished_spans())


def test_a_broken_span_processor_does_not_fail_a_step(shop, exporter):
    from opentelemetry.sdk.trace import SpanProcessor

    class Broken(SpanProcessor):
        def on_start(self, span, parent_context=None):
            assert span.name != "step first"

        def on_end(self, span):
            assert span.name != "step second"

    exporter.provider.add_span_processor(Broken())
    start(shop, lambda context: [context.step(name, str) for name in ("first", "second")])
    assert statuses(shop.drain()) == ["done"]


def test_sentry_gets_a_span_for_each_try_of_a_step(host):  # noqa: F811
    program = """
        from sqlqueue import Fixed, JobContext, Queue
        from tests.support.steps import failing

        queue = Queue(os.environ["SQLQUEUE_URL"])

        @queue.job(name="flow")
        def flow(context: JobContext) -> None:
            context.retrying(backoff=Fixed(0)).step("upload", failing(1))

        flow.enqueue_now()
        Worker(queue, stop_when_empty=True, concurrency=1).run()
    """
    sent = run(host, program)
    (transaction,) = [span["span_id"] for span in sent.transactions if span["name"] == "flow"]
    found = [(span["status"], span["parent_span_id"]) for span in sent.spans if span["name"] == "step upload"]
    assert (found, sent.events) == ([("error", transaction), ("ok", transaction)], [])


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


WITH_TASKS = """
    import asyncio, gc, threading
    from typing import Annotated
    from sentry_sdk.integrations.asyncio import AsyncioIntegration, patch_asyncio
    from sqlqueue import JobContext, Queue, Sensitive

    queue = Queue(os.environ["SQLQUEUE_URL"])
    sentry_sdk.get_client().integrations["asyncio"] = AsyncioIntegration()
    tasks = []

    def refuse(value):
        try:
            raise KeyError(value)
        except KeyError as error:
            raise ValueError(value) from error

    async def charge(card: Annotated[str, Sensitive]) -> None:
        refuse(card)

    async def gathered(context, card):
        await asyncio.gather(context.step_async("other", str), context.step_async("charge", charge, card))

    async def grouped(context, card):
        async with asyncio.TaskGroup() as group:
            group.create_task(gathered(context, card))

    async def after_the_step(context, card):
        await asyncio.gather(gathered(context, card), return_exceptions=True)
        await asyncio.gather(charge(card))

    async def in_a_thread(context, card):
        def spawn(card: Annotated[str, Sensitive]) -> None:
            thread = threading.Thread(target=refuse, args=[card])
            thread.start()
            thread.join()
        await context.step_async("charge", spawn, card)

    async def after_a_step_in_a_thread(context, card):
        def accept(card: Annotated[str, Sensitive]) -> None: ...

        await asyncio.get_running_loop().run_in_executor(None, context.step, "accept", accept, card)
        refuse(card)

    async def never_awaited(context, card):
        tasks.append(asyncio.create_task(context.step_async("charge", charge, card)))
        await asyncio.wait(tasks)

    async def without_a_step(context, card):
        tasks.append(asyncio.create_task(charge(card)))
        await asyncio.wait(tasks)

    @queue.job(name="plain", max_attempts=1)
    async def plain(context: JobContext, body: str, patches: bool = True) -> None:
        if patches:
            patch_asyncio()
        await globals()[body](context, "HUNTER2".lower())

    @queue.job(name="secret", max_attempts=1)
    async def secret(context: JobContext, body: str, card: Annotated[str, Sensitive]) -> None:
        await plain(context, body)

    @queue.job(name="harmless", max_attempts=1)
    async def harmless() -> None:
        raise OSError("harmless")
"""
WORK = """
    Worker(queue, stop_when_empty=True, concurrency=1).run()
    tasks.clear()
    gc.collect()  # asyncio logs the errors that nobody has retrieved
    sentry_sdk.capture_message("with breadcrumbs")
"""


@pytest.mark.parametrize(
    "push",
    [
        *(f"plain.enqueue_now({body!r})" for body in ("gathered", "grouped", "after_the_step", "in_a_thread", "never_awaited")),
        "plain.enqueue_now('never_awaited', patches=False)",
        "plain.enqueue_now('after_a_step_in_a_thread')",
        *(f"secret.enqueue_now({body!r}, 'HUNTER2'.lower())" for body in ("grouped", "without_a_step")),
    ],
)
def test_sentry_gets_the_errors_of_tasks_without_sensitive_values(host, push):  # noqa: F811
    sent = run(host, WITH_TASKS, push, "harmless.enqueue_now()", WORK)
    errors = {error["type"]: error["value"] for event in sent.events for error in event.get("exception", {}).get("values", ())}
    assert sent.text.count("hunter2") == 0
    assert "not recorded" in errors["ValueError"]
    assert errors["OSError"] == "harmless"


def test_sentry_gets_no_error_for_a_suspension_in_a_task(host):  # noqa: F811
    program = """
        async def in_a_task(context, call_next):
            async def call():
                return await call_next()
            return await asyncio.create_task(call())

        async def waiting(context, card):
            await asyncio.gather(context.sleep_async("nap", 3600), context.wait_for_async("paid"))

        @queue.job(name="wrapped", middleware=[in_a_task])
        async def wrapped(context: JobContext) -> None:
            await context.sleep_async("nap", 3600)

        plain.enqueue_now("waiting")
        wrapped.enqueue_now()
        assert [run.status for run in queue.drain()] == ["released"] * 2
    """
    sent = run(host, WITH_TASKS, program)
    assert [event["exception"]["values"][-1]["type"] for event in sent.events] == []
    assert [span["status"] for span in sent.transactions if span["name"] in ("plain", "wrapped")] == ["ok"] * 2
