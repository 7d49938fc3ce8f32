"""
D3: a push that each run of a handler would repeat fails the job before there is a second run.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Fixed, batch, chain, current_job
from tests.support.steps import failing, post, send, start, start_async, statuses

pytestmark = pytest.mark.any_database

REMEDY = "move it into a step whose function takes a Session"


@dataclass
class Paid:
    order: int


PUSHES = {
    "push": lambda shop, session, mail: mail.push(session),
    "enqueue_now": lambda shop, session, mail: mail.enqueue_now(),
    "by name": lambda shop, session, mail: shop.push_named(session, "mail", {}),
    "unique": lambda shop, session, mail: mail.options(unique=True).push(session),
    "many": lambda shop, session, mail: shop.push_many(session, [mail.bind()]),
    "chain": lambda shop, session, mail: chain(mail.bind()).push(session),
    "batch": lambda shop, session, mail: batch([mail.bind()]).push(session),
}


@pytest.fixture
def mails():
    return []


@pytest.fixture
def mail(shop, mails):
    return shop.job(name="mail")(lambda: mails.append(1))


def to_the_end(shop, clock):
    """Run with a deploy after every step. Returns the messages of the failed jobs."""
    for _ in range(4):
        shop.drain(stopping=True)
        clock.advance(61)
    return [job.error_message for job in shop.failed.list()]


def around(action):
    def flow(context):
        context.step("first", str)
        action(context)
        context.sleep("nap", 60)
        context.sleep("second nap", 60)

    return flow


@pytest.mark.parametrize("how", PUSHES)
def test_a_push_before_a_wait_fails_the_job(shop, clock, mail, mails, how):
    def push(context):
        with shop.begin() as session:
            PUSHES[how](shop, session, mail)

    start(shop, around(push))
    (message,) = to_the_end(shop, clock)
    assert ("pushes mail outside of a step" in message, REMEDY in message, mails) == (True, True, [1])


def test_an_event_before_a_wait_fails_the_job(shop, clock, mails):
    @shop.subscribe(Paid, name="mail")
    def mail(event: Paid) -> None:
        mails.append(1)

    def publish(context):
        with shop.begin() as session:
            shop.publish(session, Paid(7))

    start(shop, around(publish))
    (message,) = to_the_end(shop, clock)
    assert (REMEDY in message, mails) == (True, [1])


def test_a_handler_without_a_context_parameter_fails_too(shop, clock, mail, mails):
    shop.job(name="flow")(lambda: (mail.enqueue_now(), current_job().sleep("nap", 60))).enqueue_now()
    (message,) = to_the_end(shop, clock)
    assert (REMEDY in message, mails) == (True, [1])


def test_a_post_before_a_wait_fails_the_job(shop, clock):
    start(shop, around(lambda context: post(shop, "chat", "hello")))
    (message,) = to_the_end(shop, clock)
    assert "posts to a mailbox outside of a step" in message


def test_a_push_before_a_step_fails_the_job_whatever_the_handler_catches(shop, clock, mail, mails):
    ship = failing(2)

    def flow(context):
        mail.enqueue_now()
        try:
            context.retrying(backoff=Fixed(60)).step("ship", ship)
        except Exception:
            context.step("refund", ship)

    start(shop, flow)
    assert (len(to_the_end(shop, clock)), mails, ship.calls) == (1, [1], 0)


@pytest.mark.parametrize("where", ["before the wait", "beside the wait"])
def test_a_push_of_an_async_handler_fails_the_job(shop, clock, mail, mails, where):
    async def push_after_step(context):
        await context.step_async("first", str)
        await mail.enqueue_now_async()

    async def flow(context):
        if where == "beside the wait":
            await asyncio.gather(context.sleep_async("nap", 60), push_after_step(context))
        else:
            await push_after_step(context)
            await context.sleep_async("nap", 60)

    id = start_async(shop, flow)
    shop.drain()
    assert (REMEDY in shop.failed.get(id).error_message, mails) == (True, [1])


def test_a_push_in_a_step_or_after_the_last_one_happens_once(shop, clock, mail, mails):
    def push(session: Session) -> None:
        mail.push(session)

    start(shop, lambda context: (around(lambda context: context.step("mail", push))(context), mail.enqueue_now()))
    assert (to_the_end(shop, clock), mails) == ([], [1, 1])


def test_a_push_whose_key_outlasts_its_job_happens_once(shop, clock, mail, mails):
    start(shop, around(lambda context: mail.options(unique=True, unique_for=3600).enqueue_now()))
    assert (to_the_end(shop, clock), mails) == ([], [1])


def test_a_repeated_signal_is_ignored(shop, clock):
    answers = []
    start(shop, around(lambda context: answers.append(send(shop, "paid"))))
    assert (to_the_end(shop, clock), answers[0], set(answers[1:])) == ([], "accepted", {"duplicate"})


def test_a_push_that_a_checkpoint_skips_happens_once(shop, clock, mail, mails):
    def flow(context):
        for page in range(context.cursor or 0, 2):
            mail.enqueue_now()
            context.checkpoint(page + 1)
            context.sleep(f"pause {page}", 60)

    start(shop, flow)
    for status in ("released", "released", "done"):
        assert statuses(shop.drain())[0] == status
        clock.advance(61)
    assert mails == [1, 1]


def test_middleware_may_push_for_each_run(shop, clock, mail, mails):
    def audited(context):
        mail.enqueue_now()
        try:
            yield
        finally:
            mail.enqueue_now()

    start(shop, lambda context: context.sleep("nap", 60), middleware=[audited])
    shop.drain()
    clock.advance(61)
    shop.drain()
    assert (shop.failed.list(), len(mails)) == ([], 4)


@pytest.mark.parametrize(("waits_again", "status"), [(False, "done"), (True, "failed")])
def test_a_job_that_is_past_the_push_may_finish_but_not_wait_again(shop, clock, mail, waits_again, status):
    is_deployed = False

    def flow(context):
        if is_deployed:
            mail.enqueue_now()
        context.sleep("nap", 60)
        context.step("ship", str)
        if waits_again:
            context.sleep("second nap", 60)

    start(shop, flow)
    shop.drain()
    is_deployed = True
    clock.advance(61)
    assert statuses(shop.drain())[0] == status
