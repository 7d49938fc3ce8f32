"""
Headers: filled in at the push, and read by middleware at the run.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextvars import ContextVar
from datetime import timedelta
from typing import Any

import pytest
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, Job, JobContext, NotConfigured, OptionError, Queue, RegistrationError, batch, chain
from sqlqueue.events import JobProcessing, JobPushing
from sqlqueue.relay import RedisStreams
from tests.support.cli import run
from tests.support.internals import from_json, registry_of, scheduler_of
from tests.support.schedules import store
from tests.support.workers import jobs, push, work_off

pytestmark = pytest.mark.any_database

tenant: ContextVar[str] = ContextVar("tenant", default="nobody")
trace: ContextVar[str] = ContextVar("trace", default="none")


@pytest.fixture
def seen(queue: Queue) -> list[dict[str, Any]]:
    """What the job `look` has seen at its runs."""
    runs: list[dict[str, Any]] = []

    @queue.job(name="look")
    def look(context: JobContext) -> None:
        runs.append({"headers": dict(context.headers), "tenant": tenant.get(), "trace": trace.get()})
        tenant.set("of the handler")

    return runs


def headers_of(observer: Engine, queue: Queue) -> list[dict[str, Any]]:
    return [from_json(row["headers"] or "{}") for row in jobs(observer, queue)]


def test_a_tenant_travels_from_the_push_to_the_run(queue: Queue, seen: list[dict[str, Any]]) -> None:
    @queue.headers.fill
    def add_tenant(name: str) -> dict[str, str]:
        return {"tenant": tenant.get(), "job": name}

    def as_tenant(context: JobContext) -> Iterator[None]:
        token = tenant.set(context.headers["tenant"])
        yield
        tenant.reset(token)

    queue.route("look", middleware=[as_tenant])
    for name in ("ann", "bob"):
        token = tenant.set(name)
        push(queue, "look")
        tenant.reset(token)
    work_off(queue, concurrency=1)
    assert seen == [{"headers": {"tenant": name, "job": "look"}, "tenant": name, "trace": "none"} for name in ("ann", "bob")]


def test_the_call_site_beats_the_functions_and_a_later_one_an_earlier(queue: Queue, observer: Engine, seen: list[dict[str, Any]]) -> None:
    queue.headers.fill(lambda name: {"a": "first", "b": "first", "c": "first"})
    queue.headers.fill(lambda name: {"b": "second", "c": "second"})
    queue.headers.fill(lambda name: None)
    push(queue, "look", headers={"c": "own", "d": "own"})
    assert headers_of(observer, queue) == [{"a": "first", "b": "second", "c": "own", "d": "own"}]


def test_every_way_to_push_fills(queue: Queue, engine: Engine, observer: Engine, seen: list[dict[str, Any]]) -> None:
    calls: list[str] = []

    @queue.headers.fill
    def fill(name: str) -> dict[str, str]:
        calls.append(name)
        return {"trace": "t1"}

    look: Job[[], None] = registry_of(queue).find("look")
    with Session(engine) as session, session.begin():
        look.push(session)
        look.options(unique="a", headers={"own": "1"}).push(session)
        queue.push_named(session, "look", {})
        queue.push_many(session, [look.bind() for _ in range(10)])
    found = headers_of(observer, queue)
    assert len(found) == 13
    assert all(headers["trace"] == "t1" for headers in found)
    assert [headers for headers in found if "own" in headers] == [{"trace": "t1", "own": "1"}]
    assert calls == ["look"] * 4  # many with the same options are one call


BROKEN = pytest.mark.parametrize(
    ("broken", "error"),
    [
        (lambda: 1 / 0, ZeroDivisionError),
        (lambda: exec("raise SystemExit(3)"), OptionError),
        (lambda: 5, OptionError),
        (lambda: {"a": 1}, OptionError),
        (lambda: {"a": "x" * 20_000}, OptionError),
        (lambda: {"a": "half \ud800"}, OptionError),
    ],
    ids=["raises", "leaves", "no mapping", "no text", "too long", "no unicode"],
)


@BROKEN
def test_a_push_raises_if_a_header_function_fails(queue: Queue, broken: Any, error: type[Exception]) -> None:
    job = queue.job(name="a")(lambda: None)

    @queue.headers.fill
    def add_tenant(name: str) -> Any:
        return broken()

    with queue.begin() as session:
        for write in (job.push, chain(job.bind(), job.bind()).push, lambda session: queue.push_many(session, [job.bind()])):
            with pytest.raises(error, match=r"header function .*add_tenant"):
                write(session)
    assert queue.find() == []


def test_a_push_raises_if_its_headers_are_too_long_together(queue: Queue, seen: list[dict[str, Any]]) -> None:
    queue.headers.fill(lambda name: {"a": "x" * 9_000})
    with pytest.raises(OptionError, match="at most 16384"):
        push(queue, "look", headers={"own": "y" * 9_000})


@BROKEN
@pytest.mark.parametrize("is_stored", [False, True], ids=["declared", "stored"])
def test_a_schedule_keeps_its_due_time_while_a_header_function_fails(queue, database, caplog, *, broken, error, is_stored):
    """S1, A3."""
    failing = set()
    queue.headers.fill(lambda name: {"tenant": "a"})

    @queue.headers.fill
    def add_region(name):
        return broken() if name in failing else None

    for name in ("bad", "good"):
        job = queue.job(name=name)(lambda: None).bind()
        store(queue, name, "@monthly", job) if is_stored else queue.schedule(name, "@monthly", job)
    scheduler = scheduler_of(queue)
    scheduler.run()
    due = queue.schedules.get("bad").next_at
    failing.add("bad")
    scheduler.run(due)
    assert [job.name for job in queue.find()] == ["good"]
    assert queue.schedules.get("bad").next_at == due
    assert "add_region" in caplog.text
    assert "add_region" in run("doctor", "--url", database.url).output
    failing.clear()
    scheduler.run(due + timedelta(hours=1))
    assert [job.name for job in queue.find()] == ["bad", "good"]


def test_links_callbacks_and_on_failure_jobs_need_no_header_function_in_the_worker(queue: Queue, seen: list[dict[str, Any]]) -> None:
    request: ContextVar[str] = ContextVar("request")
    queue.headers.fill(lambda name: {"tenant": request.get()})
    look = registry_of(queue).find("look")
    fails = queue.job(name="fails", max_attempts=1, on_failure=look)(lambda: 1 / 0)
    token = request.set("north")
    batch([chain(look.bind(), look.bind()), fails.bind()], on_finish=look.bind()).enqueue_now()
    request.reset(token)
    work_off(queue)
    assert [one["headers"]["tenant"] for one in seen] == ["north"] * 4


def test_events_and_the_testing_kit_show_filled_headers(queue: Queue, seen: list[dict[str, Any]]) -> None:
    told: list[Any] = []
    queue.on(JobPushing, JobProcessing)(told.append)
    queue.headers.fill(lambda name: {"tenant": "a"})
    push(queue, "look")
    queue.drain()
    assert [event.headers for event in told] == [{"tenant": "a"}] * 2
    with queue.fake() as pushed, queue.begin() as session:
        queue.push_named(session, "look", {})
    assert pushed[0].headers == {"tenant": "a"}
    with queue.inline(), queue.begin() as session:
        queue.push_named(session, "look", {})
    assert [run["headers"] for run in seen] == [{"tenant": "a"}] * 2


def test_only_plain_functions_fill() -> None:
    queue = Queue()

    async def later(anything: Any) -> Any: ...
    async def generate(anything: Any) -> Any:
        yield

    for function in (later, generate, 5):
        with pytest.raises(RegistrationError):
            queue.headers.fill(function)  # type: ignore[type-var]


def test_a_push_that_is_refused_has_asked_nobody_twice() -> None:
    queue = Queue()
    calls: list[str] = []
    queue.headers.fill(lambda name: calls.append(name) or {})  # type: ignore[func-returns-value]
    with pytest.raises(ArgumentError):
        queue.push_named(Session(), "look", {"a": object()})
    with pytest.raises(NotConfigured), queue.begin():
        pass
    assert calls == []


HIDDEN = {"sqlqueue-timeout": "0.05", "sqlqueue-faults": "{}", "sqlqueue-callback-of": "1", "sqlqueue-failure-of": "1"}
OTHERS = {"tenant": "north", "sqlqueue-tenant": "north", "Sqlqueue-Timeout": "0.05"}


@pytest.mark.parametrize("way", ["options", "name", "bulk", "link", "schedule", "decorator", "route", "fill", "relay"])
def test_hidden_headers_are_dropped_from_those_of_a_caller(queue: Queue, observer: Engine, way: str) -> None:
    forwarded = HIDDEN | OTHERS
    job = queue.job(name="a", headers=forwarded if way == "decorator" else None)(lambda: None)
    bound = job.options(headers=forwarded).bind()
    with queue.begin() as session:
        if way == "route":
            queue.route("a", headers=forwarded)
        elif way == "fill":
            queue.headers.fill(lambda name: forwarded)
        {
            "options": lambda: bound.push(session),
            "name": lambda: queue.push_named(session, "a", {}, headers=forwarded),
            "bulk": lambda: queue.push_many(session, [bound, bound]),
            "link": lambda: chain(job.bind(), bound).push(session),
            "schedule": lambda: queue.schedules.set(session, "often", bound, every=60),
            "relay": lambda: queue.relay("out", RedisStreams("redis://broker.invalid")).push(session, "topic", 1, headers=forwarded),
        }.get(way, lambda: job.push(session))()
    if way == "link":
        queue.complete(queue.claim()[0])
    elif way == "schedule":
        queue.schedules.run("often")
    stored = headers_of(observer, queue)[0]
    assert {name: value for name, value in stored.items() if not name.startswith("schedule")} == OTHERS


def test_the_timeout_of_a_push_is_stored_beside_forwarded_and_filled_headers(queue: Queue, observer: Engine) -> None:
    queue.headers.fill(lambda name: HIDDEN | OTHERS)
    queue.job(name="a")(lambda: None)
    push(queue, "a", headers=HIDDEN, timeout=30)
    assert headers_of(observer, queue) == [OTHERS | {"sqlqueue-timeout": "30.000000"}]
