"""
Work that a job skips because of `context.lost` never counts as done. Work that it skips because of `context.stopping` gets a warning.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fixed, JobContext, Queue, Release, current_job
from tests.support.internals import run_of
from tests.support.steps import start, start_async, statuses

pytestmark = pytest.mark.any_database

STOPPING = "has seen context.stopping, and then its handler or a step has returned"


@pytest.fixture
def shop(queue, database):
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop


@pytest.fixture
def outage():
    """A block in which the lease is in doubt, the first time that it is entered. Afterwards it is renewed."""
    entered = []

    @contextmanager
    def block(context):
        held = run_of(context).held
        if not entered:
            held.mark_lost("its lease could not be confirmed in time")
        entered.append(context.id)
        try:
            yield
        finally:
            held.confirm(held.delivery.clock())

    return block


def in_pool(function):
    with ThreadPoolExecutor() as pool:
        return pool.submit(function).result()


ASKING = {
    "lost": lambda context: context.lost,
    "lost_because": lambda context: context.lost_because,
    "current_job": lambda context: current_job().lost,
    "thread pool": lambda context: in_pool(lambda: context.lost),
}
each_question = pytest.mark.parametrize("is_lost", ASKING.values(), ids=ASKING)


@each_question
@pytest.mark.parametrize("in_step", [False, True])
def test_the_job_runs_again_although_its_lease_is_renewed_afterwards(shop, outage, is_lost, in_step):
    """W11: the skipped work is done by a second run."""
    fetched = []

    def crawl(context: JobContext):
        with outage(context):
            skips = is_lost(context)
        assert context.renew()
        assert not context.lost
        if not skips:
            fetched.append("page")

    start(shop, lambda context: context.step("crawl", crawl) if in_step else crawl(context), max_attempts=1)
    assert statuses(shop.drain()) == ["released", "done"]
    assert fetched == ["page"]


def test_a_refused_renewal_counts_although_the_next_one_succeeds(shop):
    answers = []

    def body(context):
        with pytest.MonkeyPatch.context() as patch:
            if not answers:
                patch.setattr(run_of(context).host, "renew", lambda held: False)  # as when the database does not answer
            answers.append(context.renew())
        answers.append(context.renew())

    start(shop, body)
    assert statuses(shop.drain()) == ["released", "done"]
    assert answers == [False, True, True, True]


def test_a_job_that_never_asks_is_done(shop, outage):
    def body(context):
        with outage(context):
            pass

    start(shop, body, on_worker_lost="fail")
    assert statuses(shop.drain()) == ["done"]


def test_the_writes_of_a_step_that_has_stopped_are_rolled_back(shop, outage):
    def notify(context: JobContext, session: Session):
        with outage(context):
            follower.push(session, is_complete=not context.lost)

    followed = []
    follower = shop.job(name="follower")(lambda is_complete: followed.append(is_complete))
    start(shop, lambda context: context.step("notify", notify))
    assert sorted(statuses(shop.drain())) == ["done", "done", "released"]
    assert followed == [True]


@pytest.mark.parametrize("store", ["step", "checkpoint"])
def test_nothing_is_stored_after_the_handler_has_skipped_work(shop, outage, store):
    seen = []

    def body(context):
        with outage(context):
            pages = 1 if context.lost else 3
        if store == "step":
            seen.append(context.step("count", lambda: pages))
        else:
            seen.append(context.cursor)
            context.checkpoint(pages)

    start(shop, body)
    assert statuses(shop.drain()) == ["released", "done"]
    assert seen == ([3] if store == "step" else [None, None])


def test_a_step_that_stops_with_an_error_has_not_used_up_its_retries(shop, outage):
    def book(context: JobContext):
        with outage(context):
            if context.lost:
                raise ConnectionError

    start(shop, lambda context: context.retrying(max_attempts=1).step("book", book))
    assert statuses(shop.drain()) == ["released", "done"]


@pytest.mark.parametrize(("asker", "charges"), [("the other step", 1), ("the handler", 2), ("a task of a finished step", 2)])
def test_a_step_beside_it_is_recorded_only_if_another_running_step_has_asked(shop, outage, asker, charges):
    charged = []

    async def body(context):
        is_charging, has_asked = asyncio.Event(), asyncio.Event()
        tasks = []

        async def ask():
            if not charged:
                await is_charging.wait()
            with outage(context):
                _ = context.lost
            has_asked.set()

        async def charge():
            is_charging.set()
            await has_asked.wait()
            charged.append(1)

        def start_task():
            tasks.append(asyncio.create_task(ask()))

        if asker == "a task of a finished step":
            await context.step_async("start", start_task)
            if not tasks:  # the step was replayed
                has_asked.set()
            await context.step_async("charge", charge)
        else:
            asking = ask() if asker == "the handler" else context.step_async("ask", ask)
            await asyncio.gather(context.step_async("charge", charge), asking)

    start_async(shop, body)
    assert statuses(shop.drain()) == ["released", "done"]
    assert len(charged) == charges


def swallowing(context):
    with suppress(Exception):
        yield


def raising(error):
    def end():
        raise error

    return end


@pytest.mark.parametrize(("end", "middleware"), [(raising(Discard), []), (lambda: None, [swallowing])], ids=["Discard", "middleware"])
def test_neither_discard_nor_middleware_ends_the_job(shop, outage, end, middleware):
    def body(context):
        with outage(context):
            if context.lost:
                end()

    start(shop, body, middleware=middleware)
    assert statuses(shop.drain()) == ["released", "done"]


@pytest.mark.parametrize("end", [lambda: None, raising(Release), raising(ConnectionError)], ids=["return", "Release", "error"])
@pytest.mark.parametrize("in_step", [False, True])
def test_a_job_that_runs_at_most_once_fails(shop, outage, end, in_step):
    paid = []

    def pay(context: JobContext):
        paid.append("ann")
        with outage(context):
            if context.lost:
                return end()
        return paid.append("bob")

    start(shop, lambda context: context.step("pay", pay) if in_step else pay(context), on_worker_lost="fail")
    assert statuses(shop.drain()) == ["failed"]
    (failed,) = shop.failed.list()
    assert (paid, failed.reason) == (["ann"], "worker_lost")
    assert "its handler was told that its lease is lost" in failed.error_message


def test_a_chunk_that_runs_at_most_once_fails_without_being_split(shop, outage):
    paid = []

    @shop.chunked(name="pay", size=4, on_worker_lost="fail")
    def pay(context: JobContext, people: list[int]):
        paid.append(people[0])
        with outage(context):
            if context.lost:
                return

    for person in range(4):
        pay.enqueue_now(person)
    assert statuses(shop.drain()) == ["failed"] * 4
    assert paid == [0]


@pytest.mark.parametrize("in_step", [False, True])
def test_a_return_after_stopping_is_done_and_warned_of_once_for_each_name(shop, caplog, in_step):
    def send(context: JobContext):
        if context.stopping:
            return

    def handler(context: JobContext):
        if in_step:
            context.step("send", send)
        else:
            send(context)

    for name in ("first", "second"):
        job = shop.job(name=name)(handler)
        job.enqueue_now()
        job.enqueue_now()
    assert statuses(shop.drain(stopping=True)).count("done") == 4
    assert sorted(record.job_name for record in caplog.records if STOPPING in record.message) == ["first", "second"]


def test_a_release_after_stopping_and_a_return_without_it_get_no_warning(shop, caplog):
    def body(context):
        if context.stopping:
            raise Release

    start(shop, body)
    assert statuses(shop.drain(stopping=True, limit=1)) == ["released"]
    assert statuses(shop.drain()) == ["done"]
    assert STOPPING not in caplog.text


def test_a_handler_cannot_take_the_release_of_a_stopping_step_for_a_failure(shop):
    sent = []

    async def send(context: JobContext):
        if context.stopping:
            raise Release
        sent.append(1)

    async def body(context):
        await asyncio.gather(context.step_async("send", send), return_exceptions=True)

    start_async(shop, body)
    assert statuses(shop.drain(stopping=True, limit=1)) == ["released"]
    assert (statuses(shop.drain()), sent) == (["done"], [1])
