"""
V3: a client that obeys restarts ends with each value once, whatever is repeated.
"""

import asyncio
import itertools
import random
from contextlib import suppress

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Release
from sqlqueue._execution import checkpoints
from sqlqueue._execution.output import writing
from sqlqueue._execution.steps import history
from sqlqueue.testing import Clock, worker_dies
from tests.support.output import shown, stored, told
from tests.support.steps import send, start, start_async
from tests.support.workers import work_off


def answering(context, failures):
    """A step that breaks off after its first token so many times."""

    def ask() -> None:
        context.emit("Hel")
        if failures and failures.pop():
            raise ConnectionError("the key is hunter2")
        context.emit("lo")

    return ask


def test_a_step_that_fails_is_restarted_with_the_class_of_its_error(shop):
    failures = [True]

    def flow(context):
        context.step("greet", context.emit, "Hi")
        context.step("ask", answering(context, failures))

    id = start(shop, flow)
    work_off(shop)
    assert told(shop.follow(id)) == ["Hi", "Hel", ("restart", "ask", "ConnectionError"), "Hel", "lo"]


@pytest.mark.parametrize("backoff", [0, 60])
def test_each_try_of_a_step_restarts_only_that_step(shop, backoff):
    failures = [True, True]

    def flow(context):
        context.emit("asking")
        context.retrying(backoff=Fixed(backoff)).step("ask", answering(context, failures))

    id = start(shop, flow)
    for _ in range(3):
        shop.drain()
        Clock(shop).advance(61)
    again = [("restart", "ask", "ConnectionError"), "Hel"]
    assert told(shop.follow(id)) == ["asking", "Hel", *again, *again, "lo"]


def test_a_run_that_emits_nothing_still_restarts_what_it_repeats(shop):
    def flow(context):
        if context.attempt == 1:
            context.emit("half")
            raise TimeoutError

    id = start(shop, flow)
    work_off(shop)
    assert told(shop.follow(id)) == ["half", ("restart", None, "TimeoutError")]


def test_a_restart_names_no_error_of_an_earlier_run(shop):
    endings = [None, Release(), KeyError()]

    def flow(context):
        context.emit("working")
        if error := endings.pop():
            raise error

    id = start(shop, flow)
    work_off(shop)
    assert [item.value for item in shop.follow(id) if item.kind == "restart"] == ["KeyError", None]


def test_a_dead_workers_values_are_restarted(shop):
    id = start(shop, lambda context: context.emit("all"))
    with worker_dies(shop):
        shop.drain()
    Clock(shop).advance(3600)
    shop.drain().assert_all_done()
    assert told(shop.follow(id)) == ["all", ("restart", None, None), "all"]


def test_what_a_handler_emits_before_its_waits_comes_once(shop):
    def flow(context):
        context.emit("begun")
        context.step("draft", lambda: None)
        context.emit("please approve")
        context.emit(context.wait_for("approval"))
        context.sleep("pause", 60)
        context.emit("sent")

    id = start(shop, flow)
    shop.drain()
    send(shop, "approval", "approved")
    shop.drain()
    Clock(shop).advance(61)
    shop.drain().assert_all_done()
    assert told(shop.follow(id)) == ["begun", "please approve", "approved", "sent"]


def test_what_is_emitted_for_a_caught_error_comes_once(shop):
    def flow(context):
        try:
            context.step("divide", lambda: 1 / 0)
        except ZeroDivisionError:
            context.emit("that has failed")
        context.wait_for("go on")

    id = start(shop, flow)
    shop.drain()
    send(shop, "go on")
    shop.drain().assert_all_done()
    assert told(shop.follow(id)) == ["that has failed"]


def test_a_branch_that_goes_on_beside_an_open_wait_loses_no_value(shop):
    async def flow(context):
        async def work():
            await context.step_async("a", lambda: None)
            context.emit("a is done")

        context.emit("begun")
        await asyncio.gather(context.wait_for_async("x"), work())
        context.emit("end")

    id = start_async(shop, flow)
    shop.drain()
    send(shop, "x")
    shop.drain().assert_all_done()
    assert shown(shop.follow(id)) == ["begun", "a is done", "end"]


def test_a_new_step_ends_the_replay(shop):
    def flow(context):
        if is_deployed:
            context.step("new", lambda: None)
            context.emit("from the new code")
        context.step("old", lambda: None)
        context.emit("waiting")
        context.wait_for("go on")

    is_deployed = False
    id = start(shop, flow)
    shop.drain()
    is_deployed = True
    send(shop, "go on")
    shop.drain().assert_all_done()
    assert "from the new code" in told(shop.follow(id))


@pytest.mark.parametrize("then", ["ends", "step", "checkpoint"])
@pytest.mark.parametrize("asks_again", [False, True])
def test_a_deploy_that_removes_a_wait_loses_no_value_and_doubles_none(shop, asks_again, then):
    def flow(context):
        context.emit("begun")
        context.step("draft", context.emit, "a draft")
        if asks_again or not is_deployed:
            context.emit("please approve")
        if not is_deployed:
            context.sleep("approval", 60)
        context.emit("the answer")
        if then == "step":
            context.step("save", lambda: None)
        elif then == "checkpoint":
            context.checkpoint(1)

    is_deployed = False
    id = start(shop, flow)
    shop.drain()
    is_deployed = True
    Clock(shop).advance(61)
    shop.drain().assert_all_done()
    assert shown(shop.follow(id)) == ["begun", "a draft", *["please approve"] * asks_again, "the answer"]


def test_a_retry_from_a_step_restarts_each_forgotten_step_and_the_handler_after_them(shop):
    def flow(context):
        for name in "abc":
            context.step(name, context.emit, name)
            context.emit(f"after {name}")
        context.step("end", lambda: None)
        if is_broken:
            raise KeyError

    is_broken = True
    id = start(shop, flow, max_attempts=1)
    shop.drain()
    first = list(shop.follow(id))
    is_broken = False
    shop.failed.retry(id=id, from_step="b")
    shop.drain().assert_all_done()
    assert {item.step for item in shop.follow(id, after=first[-1].position) if item.kind == "restart"} == {"b", "c", None}
    assert shown(shop.follow(id)) == shown(first) == ["a", "after a", "b", "after b", "c", "after c"]


@pytest.mark.parametrize("place", ["handler", "step", "transaction"])
def test_a_checkpoint_keeps_the_values_before_it(shop, place):
    failures = [3]

    def export(context: JobContext) -> None:
        for page in range(context.cursor or 0, 5):
            context.emit(page)
            if page in failures:
                failures.clear()
                raise ConnectionError
            context.checkpoint(page + 1)

    def transactional(context: JobContext, session: Session):
        export(context)

    if place == "transaction":
        id = shop.job(name="export")(transactional).enqueue_now().id
    else:
        id = start(shop, export if place == "handler" else lambda context: context.step("export", export))
    work_off(shop)
    step = "export" if place == "step" else None
    assert told(shop.follow(id)) == [0, 1, 2, 3, ("restart", step, "ConnectionError"), 3, 4]
    assert shown(shop.follow(id)) == [0, 1, 2, 3, 4]


@pytest.mark.any_database
def test_a_sleep_that_inline_skips_does_not_repeat_values(shop):
    def flow(context):
        context.sleep("nap", 60)
        context.emit("awake")
        context.wait_for("go on")

    with shop.inline():
        id = start(shop, flow)
        send(shop, "go on")
    assert told(shop.follow(id)) == ["awake"]


class Crash(BaseException):
    pass


@pytest.mark.any_database
@pytest.mark.integration
@pytest.mark.parametrize("seed", range(40))
def test_any_crash_leaves_a_client_with_the_values_of_an_undisturbed_run(shop, monkeypatch, seed):
    """A run dies at any point, also just before or after a write, with its latest lines stored or not."""
    chance = random.Random(seed)
    crashes = itertools.chain([chance.random() < 0.2 for _ in range(60)], itertools.repeat(False))
    kinds = ["emit", "emit", "step", "session", "sleep"]
    pages = [[chance.choice(kinds) for _ in range(5)] for _ in range(3)]
    has_checkpoints = seed % 2

    def maybe_crash(run):
        if next(crashes):
            if chance.random() < 0.5 and run.transaction is None:
                writing.flush_output(run)
            run.output = None
            raise Crash

    def crashing(function, run_of):
        def call(*args, **kwargs):
            maybe_crash(run_of(args[0]))
            result = function(*args, **kwargs)
            maybe_crash(run_of(args[0]))
            return result

        return call

    monkeypatch.setattr(history.StepHistory, "record", crashing(history.StepHistory.record, lambda own: own._run))
    monkeypatch.setattr(checkpoints, "write_when_connected", crashing(checkpoints.write_when_connected, lambda run: run))

    def flow(context):
        def emit_two(name) -> None:
            for half in (1, 2):
                context.emit(f"{name} {half}")
                maybe_crash(context._job)

        def in_session(session: Session, name) -> None:
            emit_two(name)

        for page in range(context.cursor or 0, len(pages)):
            for number, kind in enumerate(pages[page]):
                name = f"{page}.{number}"
                if kind == "emit":
                    emit_two(name)
                elif kind == "sleep":
                    context.sleep(name, 60)
                else:
                    context.step(name, emit_two if kind == "step" else in_session, name)
            if has_checkpoints:
                context.checkpoint(page + 1)

    id = start(shop, flow, max_attempts=100)
    while shop.get(id) is not None:
        with suppress(Crash):
            shop.drain()
        Clock(shop).advance(61)
    assert shop.failed.get(id) is None
    names = [f"{page}.{n}" for page, of_page in enumerate(pages) for n, kind in enumerate(of_page) if kind != "sleep"]
    assert shown(stored(shop, id)) == [f"{name} {half}" for name in names for half in (1, 2)]


@pytest.mark.parametrize("headers", [{}, {"tenant": "a"}])
def test_a_job_that_overwrites_a_retrying_one_restarts_its_values(shop, headers):
    @shop.job(name="render", unique="page", on_conflict="replace", backoff=Fixed(3600), headers=headers)
    def render(context: JobContext, text: str):
        context.emit([text, dict(context.headers)])
        if text == "old":
            raise ConnectionError

    id = render.enqueue_now("old").id
    shop.drain()
    [old] = stored(shop, id)
    assert render.enqueue_now("new").id == id
    shop.drain().assert_all_done()
    assert told(shop.follow(id, after=old.position)) == [("restart", None, "ConnectionError"), ["new", headers]]
