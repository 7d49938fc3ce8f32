"""
V1: each value is seen once and in order, from any position.
"""

import asyncio
import enum
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated

import pydantic
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, JobContext, JobNotFinished, OptionError, Sensitive, current_job
from sqlqueue._admin.output import reader
from sqlqueue._execution.output.writer import OutputWriter
from sqlqueue.events import JobAttempted
from tests.support.internals import tables_of
from tests.support.output import stored, told
from tests.support.steps import count, start, start_async
from tests.support.workers import PATIENCE, eventually, work_off, work_off_in_threads


class Token(pydantic.BaseModel):
    text: str
    day: date


@dataclass
class Login:
    password: Annotated[str, Sensitive]


class Mood(enum.Enum):
    GLAD = "glad"


def test_values_come_in_order_with_their_steps(shop):
    def flow(context):
        context.emit("thinking")
        context.step("ask", lambda: [context.emit(token) for token in ("Hel", "lo")])
        context.emit({"done": True})

    id = start(shop, flow)
    work_off_in_threads(shop)
    items = list(shop.follow(id))
    assert [(item.kind, item.step, item.value, item.since) for item in items] == [
        ("value", None, "thinking", None),
        ("value", "ask", "Hel", None),
        ("value", "ask", "lo", None),
        ("value", None, {"done": True}, None),
    ]
    assert abs(items[0].at - datetime.now(UTC)) < timedelta(minutes=5)
    for number, item in enumerate(items, 1):
        assert list(shop.follow(id, after=item.position)) == items[number:]


@pytest.mark.integration
def test_a_job_can_have_100_000_values_and_a_follower_can_resume_anywhere(shop):
    id = start(shop, lambda context: context.step("s" * 200, lambda: any(map(context.emit, range(100_000)))))
    work_off_in_threads(shop)
    assert told(shop.follow(id)) == list(range(100_000))
    assert told(shop.follow(id, after=96_999)) == list(range(96_999, 100_000))


@pytest.mark.parametrize(
    ("value", "seen"),
    [
        ('a "line"\nand \x00 ü 🙂 \ud83d %s :name \\', 'a "line"\nand \x00 ü 🙂 \ud83d %s :name \\'),
        (None, None),
        ({7: (1, 2.5)}, {"7": [1, 2.5]}),
        ({"price": Decimal("1.50"), "day": date(2027, 1, 2)}, {"price": "1.50", "day": "2027-01-02"}),
        (Token(text="hi", day=date(2027, 1, 2)), {"text": "hi", "day": "2027-01-02"}),
        (Mood.GLAD, "glad"),
    ],
    ids=["text", "none", "tuple", "typed", "model", "enum"],
)
def test_a_follower_gets_plain_json_values(shop, value, seen):
    id = start(shop, lambda context: context.emit(value))
    work_off(shop)
    assert told(shop.follow(id)) == [seen]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (object(), "not JSON serializable"),
        (float("nan"), "not JSON serializable"),
        ("x" * 300_000, "at most 262,144"),
        ([["x" * 1000] * 1000] * 1000, "262,144"),
        (Login("hunter2"), "Sensitive"),
    ],
    ids=["object", "nan", "large", "shared", "secret"],
)
def test_a_value_that_cannot_be_stored_is_refused_also_in_a_direct_call(value, message):
    context = JobContext(id=1, name="answer", queue="default", attempt=1, max_attempts=1)
    context.emit("fine")
    with pytest.raises(ArgumentError, match=message):
        context.emit(value)


@pytest.mark.integration
@pytest.mark.any_database
def test_a_job_that_emits_too_much_is_told_at_once_and_restarted_values_do_not_count(shop):
    emitted = []

    def flow(context):
        emitted.append(0)
        while True:
            context.emit("x" * 250_000)
            emitted[-1] += 1

    id = start(shop, flow, max_attempts=2)
    work_off(shop)
    assert emitted == [134, 134]
    assert "at most 32 MiB" in shop.failed.get(id).error_message
    assert sum(1 for _ in shop.follow(id)) == 2 * 134 + 1


def test_the_threads_of_a_step_emit_for_it(shop):
    def flow(context):
        with ThreadPoolExecutor(4) as pool:
            context.step("many", lambda: list(pool.map(context.emit, range(2000))))
            pool.submit(context.emit, "after").result()

    id = start(shop, flow)
    work_off_in_threads(shop)
    *of_step, last = shop.follow(id)
    assert sorted((item.value, item.step) for item in of_step) == [(number, "many") for number in range(2000)]
    assert (last.value, last.step) == ("after", None)


def test_steps_at_once_keep_their_values_apart(shop):
    async def flow(context):
        async def count_to_three():
            for number in range(3):
                await asyncio.to_thread(current_job().emit, number)

        await asyncio.gather(context.step_async("a", count_to_three), context.step_async("b", count_to_three))

    id = start_async(shop, flow)
    work_off_in_threads(shop)
    items = list(shop.follow(id))
    assert [[item.value for item in items if item.step == name] for name in "ab"] == [[0, 1, 2]] * 2


def test_transactional_handlers_and_steps_store_their_values(shop):
    @shop.job(name="plain", keep=60)
    def plain(context: JobContext, session: Session):
        context.emit(1)
        context.checkpoint("half")
        context.emit(2)

    @shop.job(name="awaited")
    async def awaited(context: JobContext, session: AsyncSession):
        context.emit(1)
        await context.checkpoint_async("half")
        context.emit(2)

    @shop.job(name="stepped")
    async def stepped(context: JobContext):
        async def write(session: AsyncSession) -> None:
            context.emit(2)

        context.emit(1)
        await context.step_async("write", write)

    ids = [job.enqueue_now().id for job in (plain, awaited, stepped)]
    assert work_off_in_threads(shop, concurrency=1).counts["done"] == 3
    assert [told(shop.follow(id)) for id in ids] == [[1, 2]] * 3


def test_a_job_without_output_touches_no_output(queue, observer):
    start(queue, lambda context: context.step("quiet", lambda: None))
    statements = []

    def note(connection, cursor, statement, *_):
        statements.append(statement)

    sa.event.listen(sa.Engine, "before_cursor_execute", note)
    try:
        queue.drain().assert_all_done()
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", note)
    assert statements
    assert not [statement for statement in statements if "sqlqueue_output" in statement]
    assert count(observer, queue, "output") == 0


def test_the_mark_of_output_is_hidden_and_is_not_passed_on(shop):
    seen = []

    @shop.job(name="clean_up")
    def clean_up(context: JobContext):
        seen.append(dict(context.headers))

    def flow(context):
        seen.append(dict(context.headers))
        context.emit("half")
        raise ConnectionError

    id = start(shop, flow, max_attempts=2, on_failure=clean_up, push={"headers": {"tenant": "a"}})
    work_off(shop)
    assert seen == [{"tenant": "a"}] * 3
    assert shop.lookup(id).headers == {"tenant": "a"}


def test_a_job_does_not_get_the_output_of_an_earlier_one_with_its_id(shop, observer):
    id = start(shop, lambda context: context.emit("new"))
    old = {"job_id": id, "is_sensitive": False}
    rows = [old | {"position": 0, "content": ""}, *(old | {"position": n, "content": '["value",null,1,"old"]'} for n in (1, 2))]
    with observer.begin() as connection:
        connection.execute(tables_of(shop).output.insert(), rows)
    assert stored(shop, id) == []
    work_off(shop)
    assert told(shop.follow(id)) == ["new"]


@pytest.mark.any_database
class TestMistakes:
    def test_a_run_that_has_ended_cannot_emit(self, shop):
        contexts = []
        start(shop, contexts.append)
        work_off(shop)
        with pytest.raises(RuntimeError, match="has ended"):
            contexts[0].emit("late")

    def test_a_chunk_has_no_output(self, shop):
        def count_views(context: JobContext, views: list[int]):
            context.emit("counted")

        with pytest.raises(OptionError, match="keep_log"):
            shop.chunked(name="views", keep_log=True)(count_views)
        id = shop.chunked(name="views", max_attempts=1)(count_views).enqueue_now(1).id
        work_off(shop)
        assert "chunked handler cannot have output" in shop.failed.get(id).error_message

    @pytest.mark.parametrize(("after", "left"), [(None, 2), ("", 2), (" 1\r\n", 1), ("0", 2), (10**15, 0)])
    def test_after_may_be_the_text_of_a_header(self, shop, after, left):
        id = start(shop, lambda context: [context.emit(1), context.emit(2)])
        work_off(shop)
        assert len(list(shop.follow(id, after=after))) == left

    @pytest.mark.parametrize("after", ["undefined", "1.5", -1, True, 1.0, "9" * 5000, 2**63], ids=range(7))
    def test_another_position_is_refused_at_the_call(self, shop, after):
        for follow in (shop.follow, shop.follow_async):
            with pytest.raises(OptionError, match="after must be"):
                follow(1, after=after)

    @pytest.mark.parametrize("id", [0, -1, 999_999_999, 2**70])
    def test_an_unknown_id_ends_at_once(self, shop, id):
        assert list(shop.follow(id)) == []

    def test_a_timeout_comes_after_all_that_is_stored(self, shop):
        id = start(shop, lambda context: (context.emit("asking"), context.wait_for("answer")))
        work_off_in_threads(shop)
        items = shop.follow(id, timeout=0.05)
        assert next(items).value == "asking"
        with pytest.raises(JobNotFinished):
            next(items)


def test_a_run_does_not_end_before_the_write_that_has_begun_for_it(shop, monkeypatch):
    """That write would use a connection after the worker has stopped and the queue is closed."""
    has_begun, is_ending, has_ended = (threading.Event() for _ in range(3))
    ended_first = []

    def late_write(self, runs, write=OutputWriter._write):
        has_begun.set()
        is_ending.wait(PATIENCE)
        ended_first.append(has_ended.wait(0.3))
        write(self, runs)

    monkeypatch.setattr(OutputWriter, "_write", late_write)
    monkeypatch.setattr("sqlqueue._execution.output.writer.RETRY_DELAY", PATIENCE)
    monkeypatch.setattr("sqlqueue._execution.output.writing.job_logs.discard", lambda run: is_ending.set())
    shop.on(JobAttempted)(lambda event: has_ended.set())
    start(shop, lambda context: (context.emit("a"), has_begun.wait(PATIENCE)))
    work_off_in_threads(shop)
    eventually(lambda: ended_first)
    assert ended_first == [False]


@pytest.mark.any_database
def test_a_queue_is_not_closed_before_the_read_of_a_follower_that_has_left(shop, monkeypatch):
    has_begun, is_closed = threading.Event(), threading.Event()
    closed_first = []

    def slow_read(*arguments, read=reader.read_answers):
        has_begun.set()
        closed_first.append(is_closed.wait(0.3))
        return read(*arguments)

    async def leave():
        following = asyncio.ensure_future(anext(shop.follow_async(start(shop, print))))
        await asyncio.to_thread(has_begun.wait, PATIENCE)
        following.cancel()

    monkeypatch.setattr(reader, "read_answers", slow_read)
    monkeypatch.setattr(reader, "CLOSE_SECONDS", PATIENCE)
    asyncio.run(leave())
    shop.close()
    is_closed.set()
    eventually(lambda: closed_first)
    assert not any(closed_first)
