"""
Steps: each function runs until it has finished once, and later runs get its stored result.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import re
import time
import uuid
import weakref
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated
from unittest.mock import Mock

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, Fixed, JobContext, OptionError, Queue, RegistrationError, Release, Sensitive, StepError
from sqlqueue.testing import worker_dies
from tests.support.internals import own_database, tables_of
from tests.support.rows import Trap, apply_and_lose, at_commit, statements_of
from tests.support.steps import ENTRIES, SERVERS, count, failing, start, start_async, statuses, write
from tests.support.workers import change, expire, jobs, work_off_in_threads

any_database = pytest.mark.any_database


@dataclass
class Invoice:
    amount: Decimal
    due: date


def test_a_finished_step_does_not_run_again(shop, observer):
    first, second, results = failing(0), failing(2), []
    start(shop, lambda context: results.append((context.step("first", first), context.step("second", second))))
    assert statuses(shop.drain()) == ["retrying", "retrying", "done"]
    assert (first.calls, second.calls, results) == (1, 3, [("at last", "at last")])
    assert count(observer, shop, "steps") == 0


@pytest.mark.parametrize("kind", ["session", "connection", "async session", "async connection"])
def test_the_writes_of_a_step_commit_once_and_are_rolled_back_when_it_raises(shop, written, kind):
    trouble, insert = failing(1), ENTRIES.insert()

    def in_session(session: Session, entry):
        session.execute(insert.values(entry=entry))
        return entry == "b" and trouble()

    def on_connection(connection: Connection, entry):
        return in_session(connection, entry)

    async def in_async_session(session: AsyncSession, entry):
        return await session.run_sync(in_session, entry)

    async def on_async_connection(connection: AsyncConnection, entry):
        return await connection.run_sync(in_session, entry)

    def plain(context: JobContext):
        for entry in "abc":
            context.step(entry, in_session if kind == "session" else on_connection, entry)

    async def awaiting(context: JobContext):
        for entry in "abc":
            await context.step_async(entry, in_async_session if kind == "async session" else on_async_connection, entry)

    shop.job(name="flow")(awaiting if "async" in kind else plain).enqueue_now()
    assert statuses(shop.drain(stopping=True)) == ["released", "retrying", "released", "released", "done"]
    assert written() == ["a", "b", "c"]


@any_database
def test_enqueue_in_a_step_uses_its_session(shop):
    mail, trouble = shop.job(name="mail")(lambda: None), failing(1)

    def notify(context: JobContext, session: Session) -> None:
        assert context.name == "flow"
        mail.enqueue()
        trouble()

    start(shop, lambda context: context.step("notify", notify))
    assert [run.name for run in shop.drain()].count("mail") == 1


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_steps_work_at_the_isolation_level_of_the_application(queue, database, written, level):
    engine = sa.create_engine(database.url, isolation_level=level)
    with Queue(engine) as shop:
        start(shop, lambda context: [context.step(entry, write, entry) for entry in "abc"])
        assert work_off_in_threads(shop).counts["done"] == 1
    engine.dispose()
    assert written() == ["a", "b", "c"]


def test_a_step_whose_commit_got_no_answer_is_neither_repeated_nor_compensated(queue, engine, written):
    trap = Trap(apply_and_lose)

    def flow(context):
        try:
            with at_commit(engine, trap) if context.attempt == 1 else contextlib.nullcontext():
                context.step("bill", write, "bill")
        except Exception:
            context.step("undo", write, "undo")

    start(queue, flow, backoff=Fixed(0))
    assert (statuses(queue.drain()), trap.sprung, written()) == (["done"], 1, ["bill"])


@pytest.mark.databases("postgresql")
def test_a_conflict_in_a_step_costs_no_attempt_and_cannot_be_caught(shop, written):
    conflicts = iter([True, False])

    def bill(session: Session) -> None:
        write(session, "bill")
        if next(conflicts):
            session.execute(sa.text("DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '40001'; END $$"))

    def flow(context):
        try:
            context.step("bill", bill)
        except Exception:
            context.step("undo", write, "undo")

    start(shop, flow, max_attempts=2)
    assert [(run.status, run.attempt) for run in shop.drain()] == [("retrying", 1), ("done", 1)]
    assert written() == ["bill"]


@pytest.mark.parametrize("takes_session", [True, False])
def test_a_stale_worker_writes_nothing(shop, observer, written, takes_session):
    went_on = []

    def flow(context):
        context.step("first", write, "first")
        change(observer, shop, {"reserved_token": "another"})
        with contextlib.suppress(Exception):
            context.step("second", write if takes_session else str, "second")
        went_on.append(True)

    id = start(shop, flow)
    shop.drain()
    assert (written(), went_on) == (["first"], [])
    assert [step.name for step in shop.lookup(id).steps] == ["first"]


@any_database
def test_a_job_that_is_lost_starts_no_new_step(shop):
    effect = failing(0)

    def flow(context):
        context.lost = True
        context.step("effect", effect)

    start(shop, flow)
    shop.drain(limit=1)
    assert effect.calls == 0


@any_database
def test_the_steps_of_a_dead_worker_stay(shop, observer, written):
    start(shop, lambda context: context.step("bill", write, "bill"))
    with worker_dies(shop):
        shop.drain()
    expire(observer, shop)
    shop.drain().assert_all_done()
    assert written() == ["bill"]


@any_database
def test_only_a_newly_finished_step_gives_the_attempts_back(shop):
    flaky = [failing(2), failing(2), failing(2), failing(100)]
    start(shop, lambda context: [context.step(f"step {n}", function) for n, function in enumerate(flaky)], max_attempts=3)
    assert statuses(shop.drain())[-1] == "failed"
    assert [function.calls for function in flaky] == [3, 3, 3, 3]


@any_database
def test_a_wait_and_a_caught_error_give_no_attempt_back(shop):
    runs = []

    def flow(context):
        runs.append(context.attempt)
        with contextlib.suppress(ConnectionError):
            context.step(f"caught {len(runs)}", failing(1))
        context.sleep(f"nap {len(runs)}", 0)
        raise ValueError

    start(shop, flow, max_attempts=3)
    assert statuses(shop.drain(limit=10)) == ["retrying", "retrying", "failed"]


@any_database
def test_a_checkpoint_does_not_take_back_the_attempts_that_a_step_has_given(shop, observer):
    trouble = failing(2)

    def flow(context):
        trouble()
        context.checkpoint(1)
        context.step("step", str)
        context.checkpoint(2)
        raise Release(60)

    start(shop, flow)
    shop.drain()
    assert jobs(observer, shop)[0]["attempts"] == 0


@any_database
def test_a_checkpoint_inside_a_step_with_a_session_is_refused(shop):
    def page(context: JobContext, session: Session) -> None:
        context.checkpoint(1)

    id = start(shop, lambda context: context.step("page", page), max_attempts=1)
    shop.drain()
    assert "inside a step" in shop.failed.get(id).error_message


@any_database
def test_a_result_follows_its_annotation_in_the_first_run_too(shop):
    seen = []

    def bill() -> Invoice:
        return Invoice(Decimal("9.90"), date(2027, 1, 31))

    def numbers() -> list[int]:
        return type("Numbers", (list,), {})([1, 2])

    def flow(context):
        seen.append((context.step("bill", bill), context.step("numbers", numbers), context.step("id", uuid.uuid4)))
        seen.append(context.step("now", time.time))
        if len(seen) == 2:
            raise Release

    start(shop, flow)
    shop.drain()
    assert seen[:2] == seen[2:]
    assert seen[0][:2] == (bill(), [1, 2])
    assert [type(value) for value in seen[0]] == [Invoice, list, uuid.UUID]


@any_database
def test_a_job_can_be_the_function_of_a_step(shop, written):
    @shop.job(name="note")
    def note(context: JobContext, session: Session, entry: str) -> None:
        write(session, f"{entry} of {context.name}")

    start(shop, lambda context: context.step("note", note, entry="a"))
    shop.drain().assert_all_done()
    assert written() == ["a of flow"]


@any_database
@pytest.mark.parametrize("result", [object(), "x" * (1024 * 1024)], ids=["object", "large"])
def test_a_result_that_cannot_be_stored_fails_the_job_at_once_and_rolls_back(shop, written, result):
    def bill(session: Session):
        write(session, "bill")
        return result

    def flow(context):
        with contextlib.suppress(Exception):
            context.step("bill", bill)

    id = start(shop, flow)
    assert statuses(shop.drain()) == ["failed"]
    assert "'bill' has a result that cannot be stored" in shop.failed.get(id).error_message
    assert written() == []


@any_database
def test_a_sensitive_result_is_refused_before_the_step_runs(shop):
    calls = []

    def token() -> Annotated[str, Sensitive]:
        calls.append(1)
        return "secret"

    id = start(shop, lambda context: context.step("token", token))
    assert (statuses(shop.drain()), calls) == (["failed"], [])
    assert "'token' returns a Sensitive value" in shop.failed.get(id).error_message


@any_database
def test_the_arguments_of_a_step_are_not_stored_and_may_be_of_any_type(shop, observer):
    def use(lock: asyncio.Lock, password: str) -> None: ...

    start(shop, lambda context: (context.step("use", use, asyncio.Lock(), password="hunter2"), context.sleep("nap", 60)))
    shop.drain()
    with observer.connect() as connection:
        rows = connection.execute(tables_of(shop).steps.select()).all()
    assert len(rows) == 2
    assert "hunter2" not in str(rows)


@any_database
def test_changed_code_runs_new_steps_and_ignores_removed_ones(shop):
    calls, versions = [], iter([["kept", "removed"], ["new", "kept"]])

    def flow(context):
        for name in (names := next(versions)):
            context.step(name, calls.append, name)
        if "removed" in names:
            raise Release

    start(shop, flow)
    assert statuses(shop.drain()) == ["released", "done"]
    assert calls == ["kept", "removed", "new"]


@any_database
def test_a_stored_result_that_no_longer_fits_fails_even_a_sensitive_job_with_the_name_of_the_step(shop):
    def old() -> str:
        return "7 euros"

    def new() -> Invoice: ...

    versions = iter([old, new])

    @shop.job(name="flow")
    def flow(context: JobContext, card: Annotated[str, Sensitive]):
        with contextlib.suppress(Exception):
            context.step("bill", next(versions))
        raise Release

    id = flow.enqueue_now("4111").id
    assert statuses(shop.drain()) == ["released", "failed"]
    assert "'bill' has a stored result that does not fit" in shop.failed.get(id).error_message


def test_names_match_exactly_in_any_script(shop):
    names, calls = ["a", "a ", "A", "ä", "\\xe4", "🙂", "'; --"], []
    id = start(shop, lambda context: ([context.step(name, calls.append, name) for name in names], context.sleep("nap", 60)))
    shop.drain(stopping=True)
    assert calls == names
    assert [step.name for step in shop.lookup(id).steps] == [*names, "nap"]


@any_database
@pytest.mark.parametrize(
    ("misuse", "error", "text"),
    [
        (lambda context: [context.step("twice", str) for _ in range(2)], StepError, "'twice' before"),
        (lambda context: (context.step("twice", str), context.sleep("twice", 0)), StepError, "'twice' before"),
        (lambda context: context.step("outer", lambda: context.step("inner", str)), StepError, "'inner' began while"),
        (lambda context: context.step("", str), OptionError, "1 to 200"),
        (lambda context: context.step("a\nb", str), OptionError, "printable"),
        (lambda context: context.wait_for(7), OptionError, "key must be"),
        (lambda context: context.sleep("nap", None), OptionError, "duration"),
        (lambda context: context.wait_for("key", timeout="soon"), OptionError, "timeout"),
        (lambda context: context.step("called", str()), TypeError, "takes a function"),  # noqa: UP018
        (lambda context: context.step("async", asyncio.sleep, 0), TypeError, "step_async"),
        (lambda context: asyncio.run(context.sleep_async("nap", 0)), RuntimeError, "without _async"),
        (lambda context: context.step("lambda", lambda: asyncio.sleep(0)), TypeError, "coroutine that is never run"),
        (lambda context: context.step("session", write, Session(), "a"), TypeError, "do not pass them"),
        (lambda context: context.step("no session", lambda session: None), TypeError, "annotate the first parameter"),
        (lambda context: context.sleep(60), TypeError, "call it as sleep(name, duration)"),
        (lambda context: context.step("pages", lambda: (yield)), RegistrationError, "return a list"),
        (lambda context: context.receive("message", 7), OptionError, "key must be"),
        (lambda context: context.retrying(max_attempts=0), OptionError, "max_attempts"),
        (lambda context: context.retrying(backoff=5), OptionError, "backoff"),
        (lambda context: context.retrying(retry_on=ValueError()), OptionError, "retry_on"),
    ],
)
def test_a_misuse_is_named_and_can_be_neither_caught_nor_retried(shop, misuse, error, text):
    def swallowing(context, call_next):
        with contextlib.suppress(Exception):
            call_next()

    start(shop, lambda context: swallowing(context, lambda: misuse(context)), middleware=[swallowing])
    (run,) = shop.drain()
    assert (run.status, type(run.error)) == ("failed", error)
    assert text in str(run.error)


@any_database
@pytest.mark.parametrize(
    ("misuse", "text"),
    [
        (lambda context: context.sleep("nap", 0), "sleep_async"),
        (lambda context: context.receive_async("chat"), "receive_async(name, key, timeout=None)"),
        (lambda context: context.step_async("write", write, "a"), "AsyncSession"),
        (lambda context: context.step_async("outer", lambda: context.step_async("inner", str)), "'inner' began while"),
        (lambda context: asyncio.gather(*(context.step_async("twice", str) for _ in "ab")), "'twice' before"),
    ],
)
def test_a_misuse_in_an_async_handler_cannot_be_gathered_away(shop, misuse, text):
    async def branch(context):
        await misuse(context)

    start_async(shop, lambda context: asyncio.gather(branch(context), return_exceptions=True))
    (run,) = shop.drain()
    assert run.status == "failed"
    assert text in str(run.error)


@any_database
def test_transactional_and_chunked_handlers_are_told_to_move_their_session(shop):
    @shop.job(name="transactional", max_attempts=1)
    def transactional(context: JobContext, session: Session):
        context.step("step", str)

    @shop.chunked(name="chunked", max_attempts=1)
    def chunked(context: JobContext, items: list[int]):
        context.sleep("nap", 1)

    transactional.enqueue_now(), chunked.enqueue_now(1)
    for run in (runs := shop.drain()):
        assert f"a {run.name} handler cannot have steps" in str(run.error)
        assert "move its session into a step" in str(run.error)
    assert len(runs) == 2


@any_database
def test_a_step_may_return_an_outcome(shop, written, observer):
    def check(session: Session):
        write(session, "check")
        return Discard()

    start(shop, lambda context: (context.step("first", str), context.step("check", check)))
    assert statuses(shop.drain()) == ["discarded"]
    assert (written(), count(observer, shop, "steps")) == ([], 0)


@pytest.mark.parametrize("swallows", [False, True])
def test_a_timeout_rolls_a_step_back_and_ends_a_handler_that_goes_on(shop, written, swallows):
    def slow(session: Session) -> None:
        write(session, "slow")
        with contextlib.suppress(TimeoutError) if swallows else contextlib.nullcontext():
            while True:
                time.sleep(0.01)

    def flow(context):
        with contextlib.suppress(Exception):
            context.step("slow", slow)
        context.step("next", lambda: None)

    id = start(shop, flow, timeout=0.5, max_attempts=1)
    shop.drain()
    assert (shop.lookup(id).reason, shop.lookup(id).steps, written()) == ("timed_out", (), [])


@any_database
def test_step_1000_writes_no_more_than_step_10(shop, engine):
    sizes = {}

    def flow(context):
        for number in range(1000, 2001):
            with statements_of(own_database(shop).engine) if number in (1010, 2000) else contextlib.nullcontext() as sent:
                context.step(f"step {number}", str, number)
            if sent:
                sizes[number] = [(re.sub(r"/\*.*?\*/", "", text), len(values)) for text, values in sent]  # comments change with the time

    start(shop, flow)
    shop.drain().assert_all_done()
    assert sizes[1010] == sizes[2000]
    assert sum("sqlqueue_" in text for text, _ in sizes[2000]) == (1 if engine.dialect.name == "postgresql" else 2)


@pytest.mark.parametrize("headers", [None, {"tenant": "acme"}])
@pytest.mark.parametrize("takes_session", [True, False])
def test_the_first_step_is_found_again_and_leaves_the_headers_of_the_job(shop, headers, takes_session):
    calls, seen, flaky = [], [], failing(1)

    def plain(text: str) -> None:
        calls.append(text)

    def in_session(session: Session, text: str) -> None:
        calls.append(text)

    def flow(context):
        context.step("first", in_session if takes_session else plain, "first")
        seen.append(context.headers.get("tenant"))
        context.step("second", flaky)

    start(shop, flow, push={"headers": headers} if headers else {})
    assert statuses(shop.drain())[-1] == "done"
    assert (calls, seen) == (["first"], [headers and "acme"] * 2)


@any_database
def test_a_method_and_its_function_are_told_apart_and_no_object_is_kept_alive(shop, written):
    class Till:
        def bill(self, session: Session, text: str) -> Decimal:
            write(session, text)
            return Decimal(1)

    tills, results = weakref.WeakSet(), []

    def flow(context):
        tills.add(till := Till())
        results.append(context.step("method", till.bill, "method"))
        context.step("closure", lambda: repr(till))
        results.append(context.step("function", Till.bill, till, Mock(), "function"))

    start(shop, flow)
    shop.drain().assert_all_done()
    gc.collect()
    assert (results, written(), list(tills)) == ([Decimal(1)] * 2, ["method"], [])


def test_a_job_without_steps_reads_no_new_table(shop):
    start(shop, lambda context: None, keep=60, push={"unique": "key"})
    with statements_of(own_database(shop).engine) as sent:
        shop.drain().assert_all_done()
    assert sent
    assert not [text for text, _ in sent if "sqlqueue_steps" in text or "sqlqueue_signals" in text]


@any_database
@pytest.mark.parametrize("then", ["sleeps", "returns"])
def test_a_job_that_a_step_has_enqueued_without_a_commit_is_not_lost_silently(queue, engine, then):
    db, sent = scoped_session(sessionmaker(engine)), []
    with Queue(engine, current_session=db, backoff=Fixed(0)) as shop:
        mail = shop.job(name="mail")(lambda: sent.append("mail"))

        def notify() -> None:
            mail.enqueue()

        def flow(context):
            context.step("notify", notify)
            if then == "sleeps":
                context.sleep("nap", 60)

        id = start(shop, flow)
        shop.drain()
        assert "'notify' has left an enqueue() uncommitted" in shop.failed.get(id).error_message
        assert (sent, shop.lookup(id).steps) == ([], ())


@any_database
@pytest.mark.parametrize("kind", [Session, Connection, AsyncSession, AsyncConnection])
def test_a_step_cannot_commit_its_writes_without_its_record(shop, written, kind):
    def bill(session):
        session.execute(ENTRIES.insert().values(entry="bill"))
        session.commit()

    async def bill_async(session):
        await session.execute(ENTRIES.insert().values(entry="bill"))
        await session.commit()

    def plain(context: JobContext):
        context.step("bill", bill)

    async def awaiting(context: JobContext):
        await context.step_async("bill", bill_async)

    bill.__annotations__ = bill_async.__annotations__ = {"session": kind}
    shop.job(name="flow", max_attempts=1)(plain if kind in (Session, Connection) else awaiting).enqueue_now()
    (run,) = shop.drain()
    assert ("a step must not commit" in str(run.error), written()) == (True, [])
