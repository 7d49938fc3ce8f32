"""
Steps under gather and TaskGroup: each effect happens once, whatever its neighbours do.
"""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import anyio
import pytest
from sqlalchemy.ext.asyncio import AsyncSession

from sqlqueue import Fixed, NotTransactional
from tests.support.steps import (
    collecting,
    each_group,
    each_way,
    failing,
    in_anyio_group,
    in_group,
    post,
    send,
    start,
    start_async,
    statuses,
    write,
)
from tests.support.workers import work_off_in_threads

pytestmark = pytest.mark.any_database


@pytest.fixture
def effects():
    return []


@pytest.fixture
def slow(effects):
    """Has its effect first, so that a cancellation would repeat it."""

    async def slow(name: str, seconds: float = 0.1) -> str:
        effects.append(name)
        await asyncio.sleep(seconds)
        return name

    return slow


@each_way
@pytest.mark.every_database
def test_steps_run_at_the_same_time_and_once(shop, effects, together):
    async def flow(context):
        barrier = asyncio.Barrier(3)

        async def fetch(number: int) -> int:
            effects.append(number)
            await barrier.wait()
            return number

        return await together(*(context.step_async(f"fetch {n}", fetch, n) for n in range(3)))

    id = start_async(shop, flow, keep=60, timeout=20)
    assert statuses(shop.drain(stopping=True)) == ["released", "done"]
    assert shop.result(id) == effects == [0, 1, 2]


@each_way
@pytest.mark.parametrize("failure", ["step", "plain code"])
def test_a_run_that_fails_records_the_steps_in_flight(shop, effects, slow, together, failure):
    flaky = failing(1)

    async def fail():
        while not effects:
            await asyncio.sleep(0.001)
        flaky()

    start_async(
        shop, lambda context: together(context.step_async("a", slow, "a"), context.step_async("b", fail) if failure == "step" else fail())
    )
    assert (statuses(shop.drain()), effects) == (["retrying", "done"], ["a"])


@each_way
def test_a_run_is_suspended_when_all_branches_wait_and_wakes_for_each(shop, clock, effects, slow, together):
    child = shop.job(name="child", queue="children")(lambda: 7)

    async def flow(context):
        async def after(name, wait):
            await wait()
            await context.step_async(f"after {name}", slow, name, 0)

        await together(
            after("sleep", lambda: context.sleep_async("nap", 60)),
            after("signal", lambda: context.wait_for_async("paid")),
            after("post", lambda: context.receive_async("message", "chat")),
            after("join", lambda: context.join_async("children", [child.bind()])),
            after("step", lambda: context.step_async("slow", asyncio.sleep, 0.3)),
        )

    start_async(shop, flow, max_attempts=1)
    for event in (
        lambda: shop.drain(queues="children"),
        lambda: post(shop, "chat", 1),
        lambda: clock.advance(61),
        lambda: send(shop, "paid"),
    ):
        assert statuses(shop.drain(queues="default")) == ["released"]
        event()
    assert (statuses(shop.drain()), effects) == (["done"], ["step", "join", "post", "sleep", "signal"])


@each_way
def test_a_compensation_comes_after_the_steps_in_flight_and_is_replayed(shop, clock, effects, together):
    async def hotel() -> None:
        await asyncio.sleep(0.1)
        effects.append("hotel")

    flight = failing(1)

    async def flow(context):
        try:
            await together(context.step_async("flight", flight), context.step_async("hotel", hotel))
        except* ConnectionError:
            await context.step_async("undo", effects.append, "undo")
        await context.sleep_async("nap", 60)

    start_async(shop, flow)
    shop.drain()
    clock.advance(61)
    assert (statuses(shop.drain()), flight.calls, effects) == (["done"], 1, ["hotel", "undo"])


@pytest.mark.parametrize("together", [asyncio.gather, in_group, in_anyio_group])
def test_the_next_step_of_another_branch_does_not_store_an_error_that_nobody_catches(shop, together):
    pages = [failing(1), *(failing(0) for _ in range(4))]

    async def flow(context):
        slots = asyncio.Semaphore(2)

        async def fetch(number):
            async with slots:
                await context.step_async(f"page {number}", pages[number])

        try:
            await together(*map(fetch, range(5)))
        finally:
            await asyncio.sleep(0.4)  # closes a client

    start_async(shop, flow)
    assert statuses(shop.drain()) == ["retrying", "done"]
    assert [page.calls for page in pages] == [2, 1, 1, 1, 1]


def test_a_replay_returns_steps_in_the_order_of_their_ends(shop, clock):
    orders = []

    async def flow(context):
        turns = {name: asyncio.Event() for name in "abc"}

        async def fetch(name: str) -> str:
            await turns[name].wait()
            return name

        tasks = [asyncio.create_task(context.step_async(name, fetch, name)) for name in "abc"]
        orders.append("")
        for name, next_result in zip("cab", asyncio.as_completed(tasks), strict=True):
            turns[name].set()
            orders[-1] += await next_result
        await context.sleep_async("nap", 60)

    start_async(shop, flow)
    shop.drain()
    clock.advance(61)
    assert (statuses(shop.drain()), orders) == (["done"], ["cab", "cab"])


def test_a_short_backoff_ends_beside_a_step_that_is_still_in_flight(shop):
    async def flow(context):
        uploaded = asyncio.Event()

        async def upload():
            await context.retrying(backoff=Fixed(0.05)).step_async("upload", failing(1))
            uploaded.set()

        await asyncio.gather(upload(), context.step_async("long", uploaded.wait))

    start_async(shop, flow, timeout=20)
    assert work_off_in_threads(shop).counts["done"] == 1


@pytest.mark.every_database
def test_transactional_steps_take_turns_and_keep_their_sessions_to_themselves(shop, written):
    mail = shop.job(name="mail")(lambda: None)
    inside = []

    async def flow(context):
        began, tried = asyncio.Event(), asyncio.Event()

        async def bill(session: AsyncSession, entry: str) -> None:
            inside.append(entry)
            began.set()
            await tried.wait()
            await session.run_sync(write, entry)
            assert inside == [entry]
            inside.clear()

        async def beside() -> None:
            await began.wait()
            try:
                with pytest.raises(NotTransactional):
                    await mail.enqueue_async()
            finally:
                tried.set()

        await asyncio.gather(context.step_async("beside", beside), *(context.step_async(n, bill, n) for n in "abcdef"))

    start_async(shop, flow)
    assert (statuses(shop.drain()), written()) == (["done"], [*"abcdef"])


@each_way
def test_the_timeout_of_the_job_ends_the_steps_in_flight(shop, slow, together, caplog):
    id = start_async(shop, lambda context: together(*(context.step_async(n, slow, n, 600) for n in "ab")), timeout=0.2, max_attempts=1)
    shop.drain(lease=3600)  # which the steps must not get to finish
    assert (shop.lookup(id).reason, shop.lookup(id).steps) == ("timed_out", ())
    assert "from outside" not in caplog.text


@pytest.mark.parametrize(("seconds", "failures", "ends"), [(0.1, 1, ["retrying", "done"]), (600, 0, ["retrying", "failed"])])
def test_a_job_is_not_done_before_a_step_that_nobody_awaits(shop, seconds, failures, ends):
    flaky, tasks = failing(failures), []

    async def late() -> None:
        await asyncio.sleep(seconds)
        flaky()

    async def flow(context):
        tasks.append(asyncio.create_task(context.step_async("late", late)))
        await asyncio.sleep(0)

    start_async(shop, flow, timeout=20 if failures else 0.2, max_attempts=2)
    assert statuses(shop.drain()) == ends


def test_a_race_of_two_waits_is_refused(shop, effects, monkeypatch):
    monkeypatch.setattr("sqlqueue._execution.steps.branches.BUSY_LIMIT", 0)

    async def flow(context):
        waits = [asyncio.create_task(context.wait_for_async(key)) for key in ("yes", "no")]
        _, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        await context.step_async("answer", effects.append, "answer")

    id = start_async(shop, flow)
    assert statuses(shop.drain()) == ["released"]
    send(shop, "yes")
    assert (statuses(shop.drain()), effects) == (["failed"], [])
    assert "receive() from one mailbox" in shop.failed.get(id).error_message


def test_steps_in_threads_are_refused_and_the_first_is_recorded(shop):
    began, refused = threading.Event(), threading.Event()

    def first() -> None:
        began.set()
        refused.wait(20)

    def flow(context):
        with ThreadPoolExecutor() as pool:
            pool.submit(context.step, "first", first)
            began.wait(20)
            pool.submit(context.step, "second", str).add_done_callback(lambda _: refused.set())

    id = start(shop, flow)
    assert statuses(shop.drain()) == ["failed"]
    assert "asyncio.gather()" in shop.failed.get(id).error_message
    assert [step.name for step in shop.lookup(id).steps] == ["first"]


async def in_asyncio_timeout(work):
    async with asyncio.timeout(3600):
        return await work


async def in_anyio_timeout(work):
    with anyio.fail_after(3600):
        return await work


async def in_anyio_scope(work):
    with anyio.move_on_after(3600):
        return await work


@pytest.mark.any_database
@pytest.mark.parametrize("limited", [in_asyncio_timeout, partial(asyncio.wait_for, timeout=3600), in_anyio_timeout, in_anyio_scope])
@pytest.mark.parametrize("around", ["a wait", "a gather", "a wait in a branch", "a gather in a branch"])
def test_a_timeout_around_a_wait_fails_the_job(shop, around, limited):
    async def flow(context):
        wait = context.wait_for_async("answer")
        work = limited(asyncio.gather(wait) if "gather" in around else wait)
        await (asyncio.gather(work) if "branch" in around else work)

    id = start_async(shop, flow)
    assert statuses(shop.drain()) == ["failed"]
    assert "pass timeout= to the wait" in shop.failed.get(id).error_message


def test_the_remedy_for_a_timeout_around_a_wait_ends_that_wait(shop, clock):
    versions = iter([lambda context: in_asyncio_timeout(context.wait_for_async("answer"))])
    id = start_async(shop, lambda context: next(versions, lambda context: context.wait_for_async("answer", timeout=60))(context))
    shop.drain()
    shop.failed.retry(id=id, from_step="answer")
    shop.drain()
    clock.advance(61)
    shop.drain()
    assert "did not come in time" in shop.failed.get(id).error_message


@pytest.mark.any_database
@pytest.mark.parametrize("beside_a_wait", [False, True])
def test_a_timeout_may_be_around_the_backoff_of_a_step(shop, beside_a_wait):
    async def flow(context):
        step = in_asyncio_timeout(context.retrying(backoff=Fixed(60)).step_async("ask", failing(1)))
        await (asyncio.gather(step, context.wait_for_async("answer")) if beside_a_wait else step)

    start_async(shop, flow)
    assert statuses(shop.drain()) == ["released"]


@pytest.mark.any_database
def test_the_timeout_of_middleware_does_not_count_in_a_variable_of_the_handler(shop):
    timeouts = []

    async def bounded(context, call_next):
        async with asyncio.timeout(60) as timeout:
            timeouts.append(timeout)
            return await asyncio.create_task(call_next())

    async def flow(context):
        timeout = timeouts.pop()
        await context.wait_for_async("answer")
        return timeout.when()

    start_async(shop, flow, middleware=[bounded])
    assert statuses(shop.drain()) == ["released"]


def test_timeouts_that_are_not_meant_for_a_wait_are_allowed(shop):
    async def bounded(context, call_next):
        async with asyncio.timeout(60):
            return await call_next()

    async def flow(context):
        async with asyncio.timeout(60) as ended:
            await context.step_async("ask", str)
        with anyio.move_on_after(60) as left:
            await context.step_async("ask again", str)
        async with asyncio.timeout(None):
            with anyio.CancelScope():
                await context.wait_for_async("answer")
        return ended.expired() or left.cancelled_caught

    start_async(shop, flow, timeout=60, middleware=[bounded])
    assert statuses(shop.drain()) == ["released"]


def test_a_gathered_error_is_stored_before_a_suspension(shop, clock):
    page = failing(1)
    start_async(
        shop, lambda context: asyncio.gather(context.step_async("page", page), context.sleep_async("nap", 60), return_exceptions=True)
    )
    shop.drain()
    clock.advance(61)
    assert (statuses(shop.drain()), page.calls) == (["done"], 1)


def test_a_step_is_not_blamed_for_the_open_enqueue_of_its_neighbour(shop):
    mail = shop.job(name="mail")(lambda: None)

    async def flow(context):
        enqueued, returning = asyncio.Event(), asyncio.Event()

        async def notify() -> None:
            async with shop.begin_async() as session:
                with shop.joining(session):
                    await mail.enqueue_async()
                enqueued.set()
                await returning.wait()

        async def other() -> None:
            await enqueued.wait()
            returning.set()

        await asyncio.gather(context.step_async("notify", notify), context.step_async("other", other))

    start_async(shop, flow)
    assert statuses(shop.drain()) == ["done", "done"]


def test_a_pool_of_consumers_reports_an_error_that_it_swallows_and_is_ended_with_its_run(shop, caplog):
    pages, consumers = {"a": failing(0), "b": failing(9)}, []

    def no_task_is_left(context):
        try:
            yield
        finally:
            left.extend(task for task in consumers if not (task.done() or task.cancelling()))

    async def flow(context):
        names = asyncio.Queue()

        async def consume():
            while name := await names.get():
                try:
                    await context.step_async(name, pages[name])
                finally:
                    names.task_done()

        consumers[:] = [asyncio.create_task(consume()) for _ in pages]
        for name in pages:
            names.put_nowait(name)
        await names.join()
        for task in consumers:
            task.cancel()
        await asyncio.gather(*consumers, return_exceptions=True)

    left = []
    start_async(shop, flow, middleware=[no_task_is_left])
    assert (statuses(shop.drain(stopping=True)), left) == (["released", "done"], [])
    assert "has a task in which the step 'b' raised ConnectionError" in caplog.text


@pytest.mark.integration
def test_a_race_of_two_steps_is_refused(shop, slow, effects, caplog):
    async def flow(context):
        steps = [asyncio.create_task(context.step_async(name, slow, name, seconds)) for name, seconds in (("a", 0), ("b", 600))]
        _, pending = await asyncio.wait(steps, return_when=asyncio.FIRST_COMPLETED)
        pending.pop().cancel()
        await context.step_async("answer", slow, "answer")

    id = start_async(shop, flow)
    assert (statuses(shop.drain(lease=2)), effects) == (["retrying", "failed"], ["a", "b"])
    assert "has cancelled the step 'b' from outside" in caplog.text
    assert "race calls inside one step" in shop.failed.get(id).error_message


def test_a_wait_that_the_handler_does_not_await_is_warned_of(shop, caplog):
    send(shop, "ann")
    start_async(shop, lambda context: next(asyncio.as_completed([context.wait_for_async(name) for name in ("ann", "bob")])))
    assert statuses(shop.drain()) == ["done"]
    assert "has left open the signal 'bob': its task was cancelled or not awaited" in caplog.text


@pytest.mark.parametrize("together", [asyncio.gather, in_group, in_anyio_group])
def test_a_backoff_that_can_outlast_a_compensation_is_warned_of(shop, caplog, together):
    async def flow(context):
        try:
            await together(context.retrying(backoff=Fixed(60)).step_async("a", failing(1)), context.step_async("b", failing(1)))
        except* ConnectionError:
            await context.step_async("undo", str)

    start_async(shop, flow)
    assert statuses(shop.drain()) == ["done"]
    assert ("use a TaskGroup to cancel them" in caplog.text) is (together is asyncio.gather)


def test_middleware_may_call_steps_in_other_tasks_around_the_handler(shop, effects, caplog):
    def in_task(context, name):
        return asyncio.create_task(context.step_async(name, effects.append, name))

    async def audit(context, call_next):
        await in_task(context, "before")
        await asyncio.create_task(call_next())
        await in_task(context, "after")

    start_async(shop, lambda context: in_task(context, "handler"), middleware=[audit])
    assert (statuses(shop.drain()), effects, caplog.text) == (["done"], ["before", "handler", "after"], "")


def test_stored_errors_are_replayed_in_their_place_and_together(shop, clock):
    runs = []

    async def flow(context):
        caught = asyncio.Event()
        runs.append([])

        async def first():
            try:
                await in_group(context.step_async("a", failing(1)), context.step_async("b", failing(1)))
            except* ConnectionError as group:
                runs[-1].append(len(group.exceptions))
            caught.set()

        async def second():
            if len(runs) == 1:
                await caught.wait()
            runs[-1].append(await context.step_async("c", failing(0)))

        await asyncio.gather(first(), second())
        await context.sleep_async("nap", 60)

    start_async(shop, flow)
    shop.drain()
    clock.advance(61)
    assert (statuses(shop.drain()), runs) == (["done"], [[2, "at last"]] * 2)


@pytest.mark.integration
def test_a_finished_step_that_waits_for_its_turn_is_recorded_in_spite_of_a_cancellation(shop):
    async def flow(context):
        began = asyncio.Event()

        async def hang(session: AsyncSession) -> None:
            began.set()
            await asyncio.sleep(600)

        async def charge() -> None:
            await began.wait()
            timeout.reschedule(0)

        async with asyncio.timeout(None) as timeout:
            await asyncio.gather(context.step_async("hang", hang), context.step_async("charge", charge))

    id = start_async(shop, flow, max_attempts=1)
    shop.drain(lease=2)
    assert [step.name for step in shop.lookup(id).steps] == ["charge"]


@pytest.mark.integration
def test_a_step_that_waits_for_a_failed_one_is_cancelled_in_the_end(shop, caplog, monkeypatch):
    monkeypatch.setattr("sqlqueue._execution.steps.branches.ERROR_LIMIT", 2.5)
    start_async(
        shop, lambda context: in_group(context.step_async("down", failing(1)), context.step_async("up", asyncio.Queue().get)), timeout=30
    )
    (run,) = shop.drain(limit=1, lease=2)
    assert run.error.subgroup(ConnectionError)
    assert caplog.text.count("holds back an error until its other steps end") == 1


@pytest.mark.integration
def test_a_step_beside_a_failed_one_may_wait_for_a_queue_for_longer_than_a_lease(shop, effects):
    flaky = failing(1)

    async def upload() -> None:
        effects.append("upload")
        pool = asyncio.Queue()
        asyncio.get_running_loop().call_later(3, pool.put_nowait, "connection")
        await pool.get()

    start_async(shop, lambda context: in_group(context.step_async("up", upload), context.step_async("down", flaky)))
    assert (statuses(shop.drain(lease=2)), effects) == (["retrying", "done"], ["upload"])


async def cancelling_by_hand(*calls):
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        await asyncio.gather(*tasks)
    finally:
        while pending := [task for task in tasks if task.cancel()]:
            await asyncio.wait(pending, timeout=0.02)


@pytest.mark.parametrize("together", [in_group, in_anyio_group, cancelling_by_hand])
def test_a_cancelled_task_keeps_its_block_open_until_its_step_is_recorded(shop, effects, together):
    flaky = failing(1)
    cancellations = []

    async def charge() -> None:
        effects.append("begun")
        await asyncio.sleep(0.2)
        effects.append("charged")

    async def pay(context):
        try:
            await context.step_async("charge", charge)
        finally:
            effects.append("closed")
            cancellations.append(asyncio.current_task().cancelling())

    async def fail():
        while not effects:
            await asyncio.sleep(0.001)
        flaky()

    start_async(shop, lambda context: together(together(pay(context)), fail()))
    assert (statuses(shop.drain()), effects) == (["retrying", "done"], ["begun", "charged", "closed", "closed"])
    assert together is cancelling_by_hand or cancellations[0] < 5  # anyio cancels in each turn of the loop, which would spin


@each_group
def test_a_stop_waits_for_the_steps_of_a_group(shop, effects, slow, together):
    start_async(shop, lambda context: together(context.step_async("a", slow, "a", 0), context.step_async("b", slow, "b")))
    assert (statuses(shop.drain(stopping=True)), effects) == (["released", "done"], ["a", "b"])


def test_a_step_that_a_group_cuts_off_in_its_own_block_is_warned_of(shop, effects, slow, caplog):
    async def fail():
        while not effects:
            await asyncio.sleep(0.001)
        raise ConnectionError

    async def flow(context):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())
            await context.step_async("charge", slow, "charge", 600)

    start_async(shop, flow)
    assert statuses(shop.drain(limit=1)) == ["retrying"]
    assert "has cancelled the step 'charge' from outside" in caplog.text


@pytest.mark.parametrize("together", [asyncio.gather, in_group, in_anyio_group])
def test_a_task_that_has_caught_an_error_may_wait_for_the_next_step_of_another(shop, together):
    async def flow(context):
        caught = asyncio.Event()
        finished = asyncio.Event()

        async def first():
            try:
                await context.step_async("flaky", failing(1))
            except ConnectionError:
                caught.set()
            await finished.wait()

        async def second():
            await caught.wait()
            await context.step_async("next", finished.set)

        await together(first(), second())

    start_async(shop, flow, timeout=4)  # the pause for a task that may be cleaning up takes half of it
    assert statuses(shop.drain()) == ["done"]


def test_gathered_receives_keep_the_order_of_their_mailbox(shop):
    async def flow(context):
        async def second():
            await context.step_async("post", post, shop, "chat", 1, 2)
            return await context.receive_async("second", "chat")

        async def later():
            await context.step_async("after the first has looked", str)
            return await second()

        return await asyncio.gather(context.receive_async("first", "chat"), later())

    id = start_async(shop, flow, keep=60)
    shop.drain()
    assert shop.result(id) == [1, 2]


def test_an_error_of_the_coordinator_ends_the_run(shop, monkeypatch):
    monkeypatch.setattr("sqlqueue._execution.steps.branches.find_busy", lambda *tasks: 1 / 0)
    start_async(shop, lambda context: collecting(context.sleep_async("nap", 60)), timeout=20)
    (run,) = shop.drain(limit=1)
    assert (run.status, type(run.error)) == ("retrying", ZeroDivisionError)
