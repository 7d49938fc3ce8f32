"""
Work that a job skips because of `context.lost` or `context.stopping` never counts as done.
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


def in_a_pool(context, send):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(send, context).result()


PLACES = {
    "handler": lambda context, send: send(context),
    "pool": in_a_pool,
    "step": lambda context, send: context.step("send", send),
    "pool of a step": lambda context, send: context.step("send", lambda: in_a_pool(context, send)),
    "before a step": lambda context, send: (send(context), context.step("count", lambda: 0)),
}


def newsletter(sent):
    def send(context: JobContext):
        for letter in range(3):
            if letter not in sent:
                sent.append(letter)
                if context.stopping:
                    return

    return send


@pytest.mark.parametrize("place", PLACES.values(), ids=PLACES)
def test_a_job_that_returns_after_stopping_runs_again_without_using_an_attempt(shop, place):
    """W11"""
    sent = []
    id = start(shop, lambda context: place(context, newsletter(sent)), max_attempts=1)
    assert statuses(shop.drain(stopping=True, limit=1)) == ["released"]
    assert (sent, list(shop.lookup(id).steps)) == ([0], [])
    assert (statuses(shop.drain()), sent) == (["done"], [0, 1, 2])


@pytest.mark.parametrize("place", [place for name, place in PLACES.items() if name != "before a step"])
def test_it_fails_if_it_runs_at_most_once(shop, place):
    sent = []
    id = start(shop, lambda context: place(context, newsletter(sent)), on_worker_lost="fail")
    assert (statuses(shop.drain(stopping=True)), sent) == (["failed"], [0])
    assert shop.failed.get(id).reason == "worker_lost"


def test_a_job_that_sees_stopping_after_its_last_item_costs_one_empty_run(shop):
    sent = [0, 1]
    start(shop, newsletter(sent))
    assert (statuses(shop.drain(stopping=True)), sent) == (["released", "done"], [0, 1, 2])


def test_a_job_may_store_a_checkpoint_because_it_is_stopping(shop):
    sent = []

    def body(context):
        for letter in range(context.cursor or 0, 3):
            sent.append(letter)
            if context.stopping:
                context.checkpoint(letter + 1)

    start(shop, body)
    assert (statuses(shop.drain(stopping=True)), sent) == (["released"] * 3 + ["done"], [0, 1, 2])


def test_a_job_that_has_pushed_its_continuation_ends_with_discard(shop):
    def body(context):
        if context.stopping:
            raise Discard

    start(shop, body)
    assert statuses(shop.drain(stopping=True)) == ["discarded"]


def test_a_transactional_handler_that_returns_after_stopping_is_rolled_back(shop):
    mail = shop.job(name="mail")(lambda: None)

    @shop.job(name="send")
    def send(context: JobContext, session: Session):
        mail.push(session)
        return context.stopping

    send.enqueue_now()
    assert [(run.name, run.status) for run in shop.drain(stopping=True)] == [("send", "released"), ("send", "done"), ("mail", "done")]


@pytest.mark.parametrize(("when", "runs"), [("instead", ["released", "done"]), ("around", ["released", "done"]), ("after", ["done"])])
def test_middleware_completes_no_job_that_has_stopped(shop, when, runs):
    sent = []

    def instead(context, call_next):
        return None if context.stopping else call_next()

    def around(context, call_next):
        with suppress(Exception):
            call_next()

    def after(context, call_next):
        call_next()
        return context.stopping

    def body(context):
        if when == "around" and context.stopping:
            raise Release
        sent.append(1)

    start(shop, body, middleware=[locals()[when]])
    assert (statuses(shop.drain(stopping=True)), sent) == (runs, [1])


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
