"""
A step's own retries come before the handler sees an error.
"""

from __future__ import annotations

from typing import Annotated
from unittest.mock import Mock

import pytest
from sqlalchemy.orm import Session

from sqlqueue import Fail, Fixed, JobContext, Retry, Sensitive
from sqlqueue._admin.jobs.display import timeline
from sqlqueue.testing import worker_dies
from tests.support.internals import tables_of
from tests.support.steps import failing, start, start_async, statuses, write

pytestmark = pytest.mark.any_database


@pytest.mark.every_database
def test_a_backoff_suspends_the_job_and_runs_no_step_in_finally(shop, clock):
    upload, cleaned = failing(2), []

    def flow(context):
        try:
            return context.retrying(backoff=lambda attempt: 60 * attempt).step("upload", upload)
        finally:
            context.step("clean up", cleaned.append, upload.calls)

    id = start(shop, flow, max_attempts=1, keep=600)
    for expected in (["released"], ["released"], [], ["done"]):
        assert statuses(shop.drain()) == expected
        clock.advance(61)
    assert (shop.result(id), cleaned) == ("at last", [3])


@pytest.mark.every_database
def test_the_count_survives_a_death_after_each_try(shop, clock):
    upload = failing(99)
    id = start(shop, lambda context: context.retrying(max_attempts=3, backoff=Fixed(10)).step("upload", upload), max_attempts=9)
    for _ in range(3):
        with worker_dies(shop):
            shop.drain()
        clock.advance(minutes=2)
    assert (statuses(shop.drain()), upload.calls) == (["failed"], 3)
    failed = shop.failed.get(id)
    assert failed.error_class.endswith("ConnectionError")
    assert "given up on the step 'upload' after attempt 3" in failed.error_message


@pytest.mark.parametrize(("retry_on", "calls"), [(ConnectionError, 3), ((KeyError,), 1)])
@pytest.mark.parametrize("stopping", [False, True])
def test_the_last_error_can_be_compensated_for(shop, retry_on, calls, stopping):
    upload, undone = failing(3), []

    async def flow(context):
        try:
            await context.retrying(max_attempts=3, backoff=Fixed(0), retry_on=retry_on).step_async("upload", upload)
        except ConnectionError:
            await context.step_async("undo", undone.append, True)

    start_async(shop, flow)
    assert (statuses(shop.drain(stopping=stopping))[-1], upload.calls, undone) == ("done", calls, [True])


@pytest.mark.every_database
def test_each_failed_try_is_rolled_back_and_each_name_has_its_own_count(shop, written):
    def bill(session: Session, name, card) -> None:
        write(session, name)
        card()

    cards = {name: failing(2) for name in ("A", "a", "a ")}

    def flow(context):
        retrying = context.retrying(max_attempts=3, backoff=Fixed(0))
        for name, card in cards.items():
            retrying.step(name, bill, name, card)

    id = start(shop, flow, keep=60)
    assert (statuses(shop.drain(stopping=True))[-1], written()) == ("done", [*cards])
    assert [step.kind for step in shop.lookup(id).steps] == ["backoff", "step"] * 3


def test_retry_sets_the_delay_and_fail_ends_the_job(shop, clock):
    call = Mock(side_effect=[Retry(600), Fail("no such file")])
    start(shop, lambda context: context.retrying(retry_on=KeyError).step("call", call))
    for expected in (["released"], [], ["failed"]):
        assert statuses(shop.drain()) == expected
        clock.advance(301)


def test_inline_and_a_direct_call_skip_the_backoff(shop):
    def flow(context):
        return context.retrying(backoff=Fixed(3600)).step("upload", failing(2))

    with shop.inline() as ran:
        start(shop, flow)
    assert statuses(ran) == ["done"]
    assert flow(JobContext(id=1, name="flow", queue="default", attempt=1, max_attempts=1)) == "at last"


def flaky(failures):
    return Mock(side_effect=[*(ConnectionError(f"down {number}") for number in range(1, failures + 1)), "up"])


def shown(shop, id):
    return "\n".join(f"{entry.title} {entry.error}" for entry in timeline(shop.lookup(id)))


@pytest.mark.every_database
@pytest.mark.parametrize(("failures", "kept"), [(2, [1, 2]), (30, [*range(1, 6), *range(16, 31)])])
def test_a_step_keeps_its_first_and_last_errors(shop, failures, kept):
    call = flaky(failures)
    id = start(shop, lambda context: context.retrying(max_attempts=99, backoff=Fixed(0)).step("call", call), keep=60)
    shop.drain(stopping=True)
    errors = shop.lookup(id).steps[0].errors
    assert [(one.attempt, one.error) for one in errors] == [(n, f"ConnectionError: down {n}") for n in kept]
    assert errors[0].failed_at < errors[-1].failed_at
    assert all(shown(shop, id).count(f"down {number}\n") == 1 for number in kept)


def test_the_last_error_that_release_1_0_has_stored_becomes_an_earlier_one(shop, clock):
    call = flaky(2)
    id = start(shop, lambda context: context.retrying(backoff=Fixed(60)).step("call", call))
    shop.drain()
    old = '{"classes":[["builtins","OSError"]],"message":"old","failures":2}'
    with shop.begin() as session:
        session.execute(tables_of(shop).steps.update().values(error=old))
    clock.advance(61)
    shop.drain()
    errors = shop.lookup(id).steps[0].errors
    assert [(one.attempt, one.error) for one in errors] == [(2, "OSError: old"), (3, "ConnectionError: down 2")]


def test_a_step_that_has_become_sensitive_drops_its_earlier_messages(shop, clock):
    def plain(card: str) -> None:
        raise ValueError(card)

    def marked(card: Annotated[str, Sensitive]) -> None:
        raise ValueError(card)

    deploys = iter([plain, marked, marked])
    id = start(shop, lambda context: context.retrying(backoff=Fixed(60)).step("charge", next(deploys), "hunter2"))
    for _ in range(3):
        shop.drain()
        clock.advance(61)
    assert (shown(shop, id).count("ValueError"), shown(shop, id).count("hunter2")) == (3, 0)


@pytest.mark.parametrize("is_sensitive", [False, True])
@pytest.mark.parametrize("errors", [[KeyError()], [ConnectionError(), KeyError()]])
def test_an_error_outside_retry_on_is_named_as_that(shop, errors, is_sensitive):
    call = Mock(side_effect=errors)

    @shop.job(name="flow", sensitive=("card",) if is_sensitive else ())
    def flow(context: JobContext, card: str) -> None:
        context.retrying(backoff=Fixed(0), retry_on=ConnectionError).step("call", call)

    id = flow.enqueue_now("1234").id
    assert statuses(shop.drain()) == ["failed"]
    assert "does not match retry_on" in shop.lookup(id).last_error
    assert "«call» is not retried, as its error does not match retry_on" in shown(shop, id)
