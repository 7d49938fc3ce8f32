"""
A join pushes children once, and returns their results when all have ended.
"""

from __future__ import annotations

import contextlib
from datetime import timedelta
from decimal import Decimal
from typing import Annotated

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, JobContext, JoinFailed, JoinTimeout, OptionError, Retry, Sensitive, chain
from sqlqueue.events import JobCommitted, JobPushed, JobPushing
from tests.support.internals import shorten_lock_waits, tables_of
from tests.support.rows import lock_of
from tests.support.stepped import SteppedWorker
from tests.support.steps import count, send, start, statuses
from tests.support.workers import work_off_in_threads

any_database = pytest.mark.any_database


@pytest.fixture
def quote(shop):
    @shop.job(name="quote", queue="quotes")
    def quote(context: JobContext, price: str) -> Decimal:
        if price == "waits":
            price = context.wait_for("price")
        if price in ("fails", "discards") and price not in quote.repaired:
            raise Fail("no route") if price == "fails" else Discard
        return Decimal(quote.repaired.get(price, price))

    quote.repaired = {}
    return quote


@pytest.fixture
def joining(shop, quote):
    """Pushes a parent. Returns its id, and the list of what its join has returned or raised."""

    def push(*prices, catches=True, **options):
        seen = []

        def flow(context):
            try:
                seen.append(context.join("quotes", [quote.bind(price) for price in prices], **options))
            except JoinFailed as error:
                seen.append(error)
                if not catches:
                    raise
            context.sleep("nap", 60)

        return start(shop, flow, max_attempts=1), seen

    return push


def test_results_come_in_the_order_given_and_need_no_keep(shop, clock, observer, joining):
    _, seen = joining("waits", "2.50", "1")
    assert statuses(shop.drain()) == ["released", "released", "done", "done"]
    send(shop, "price", "9")
    assert [run.name for run in shop.drain()] == ["quote", "flow"]
    clock.advance(60)
    assert statuses(shop.drain()) == ["done"]
    assert seen == [[Decimal(9), Decimal("2.50"), Decimal(1)]] * 2
    assert [count(observer, shop, table) for table in ("jobs", "steps", "finished", "batches")] == [0, 0, 0, 1]


def test_children_of_any_kind_and_number(shop):
    @shop.job(name="transactional")
    def transactional(session: Session, number: int) -> int:
        return number

    @shop.chunked(name="chunked")
    def chunked(numbers: list[int]) -> None: ...

    plain, seen = shop.job(name="plain")(lambda number: number), []
    children = [transactional.bind(-1), chunked.bind(1), chunked.bind(2), *(plain.bind(number) for number in range(600))]
    start(shop, lambda context: seen.extend([context.join("none", []), context.join("many", children)]))
    work_off_in_threads(shop)
    assert seen[-2:] == [[], [-1, None, None, *range(600)]]


def test_children_that_end_before_their_parent_is_settled_wake_it(shop, quote):
    seen = []

    def flow(context):
        try:
            seen.append(context.join("quotes", [quote.bind("1")]))
        finally:
            shop.drain(queues="quotes")

    start(shop, flow)
    assert statuses(shop.drain(queues="default")) == ["released", "done"]
    assert seen == [[1]]


def test_join_failed_names_each_child_without_a_result_after_all_have_ended(shop, joining):
    _, seen = joining("0", "0", "fails", "discards", "waits")
    shop.drain(queues="default")
    deleted, cancelled, failed, discarded, _ = sorted(job.id for job in shop.find(queue="quotes"))
    with shop.begin() as session:
        assert shop.delete(session, deleted)
    shop.cancel(cancelled)
    shop.drain()
    assert seen == []
    send(shop, "price", "9")
    shop.drain()
    (error,) = seen
    assert error.results == [None, None, None, None, 9]
    assert error.failures[0].startswith("quote was deleted")
    assert error.failures[1] == f"job {cancelled} (quote) has failed: it was cancelled"
    assert error.failures[2].startswith(f"job {failed} (quote) has failed")
    assert error.failures[3] == f"job {discarded} (quote) was discarded"
    assert all(text in str(error) for text in (*error.failures.values(), "'quotes'", "no route"))


@any_database
def test_a_cleared_child_and_a_sensitive_result_count_as_failures(shop, quote):
    @shop.job(name="token")
    def token() -> Annotated[str, Sensitive]:
        return "secret"

    id = start(shop, lambda context: context.join("both", [quote.bind("1"), token.bind()]), max_attempts=1)
    shop.drain(queues="default")
    shop.clear("quotes")
    shop.drain()
    assert "(quote) was skipped" in (message := shop.failed.get(id).error_message)
    assert "its annotation is marked Sensitive" in message


def test_a_caught_failure_stays_although_the_child_is_retried(shop, clock, quote, joining):
    _, seen = joining("fails", "1")
    shop.drain()
    quote.repaired["fails"] = "5"
    shop.failed.retry(name="quote")
    assert statuses(shop.drain()) == ["done"]
    clock.advance(60)
    shop.drain()
    assert [(error.results, error.failures) for error in seen] == [([None, 1], seen[0].failures)] * 2


@pytest.mark.parametrize("first", ["parent", "child"])
def test_a_parent_that_has_failed_for_its_child_can_be_retried_with_it(shop, quote, joining, first):
    id, seen = joining("fails", "1", catches=False)
    shop.drain()
    assert shop.lookup(id).state == "failed"
    quote.repaired["fails"] = "5"
    assert shop.failed.retry(name="quote") + shop.failed.retry(name="flow") == 2
    shop.drain(queues="default" if first == "parent" else "quotes")
    shop.drain()
    assert seen[-1] == [5, 1]


def test_a_timeout_skips_the_children_that_have_not_started(shop, clock, joining):
    _, seen = joining("1", "waits", "2", timeout=timedelta(hours=1))
    shop.drain(limit=3)
    clock.advance(hours=1)
    shop.drain(queues="default")
    send(shop, "price", "9")
    assert [run.arguments.price for run in shop.drain(queues="quotes")] == ["waits"]
    clock.advance(60)
    shop.drain()
    assert [(type(error), error.results) for error in seen] == [(JoinTimeout, [1, None, None])] * 2
    assert seen[0].failures == {1: "quote had not ended", 2: "quote had not ended"}


def test_a_cancellation_skips_the_children_that_have_not_started(shop, joining):
    id, seen = joining("waits", "2")
    shop.drain(limit=2)
    shop.cancel(id)
    send(shop, "price", "9")
    assert [run.arguments.price for run in shop.drain()] == ["waits"]
    shop.failed.retry(id=id)
    shop.drain()
    assert seen[0] == [9, 2], "D1 the replay pushes the skipped child again"


def test_a_retry_right_after_a_cancellation_lets_the_children_run(shop, joining):
    id, seen = joining("1", "2")
    shop.drain(limit=1)
    shop.cancel(id)
    shop.failed.retry(id=id)
    shop.drain()
    assert seen == [[1, 2]]


@any_database
def test_a_cancelled_or_forgotten_batch_ends_the_join(shop, joining):
    id, seen = joining("1")
    shop.drain(limit=1)
    shop.batches.cancel(batch := shop.lookup(id).steps[0].batch)
    shop.drain(queues="quotes")
    assert shop.batches.forget(batch)
    shop.drain()
    assert seen[0].failures[0].endswith("was skipped")


def test_workers_wake_a_parent_whose_batch_an_earlier_release_has_finished(shop, observer, joining):
    _, seen = joining("1")
    shop.drain(limit=1)
    tables = tables_of(shop)
    with observer.connect() as connection:
        connection.execute(sa.delete(tables.jobs).where(tables.jobs.c.name == "quote"))
        connection.execute(sa.update(tables.batches).values(pending=0, finished_at=tables.batches.c.created_at))
    with SteppedWorker(shop) as worker:
        worker.maintain(61)
    shop.drain()
    assert "earlier release" in str(seen[0])


@any_database
@pytest.mark.parametrize("depth", [1, 2])
def test_a_child_with_the_order_key_of_an_ancestor_is_refused(shop, depth):
    @shop.job(name="node", max_attempts=1)
    def node(context: JobContext, below: int) -> None:
        context.join("below", [node.options(ordered_by="the key" if below == 1 else "another").bind(below - 1)])

    node.options(ordered_by="the key").enqueue_now(depth)
    error = next(run.error for run in shop.drain() if run.error)
    assert type(error) is OptionError
    assert "ordered_by: node" in str(error)


@any_database
def test_other_unfit_children_are_refused_before_anything_is_pushed(shop, observer, quote):
    unfit = [[quote.options(unique="key").bind("1")], [chain(quote.bind("1"))], [quote], [quote.bind("1")] * 10_000]

    for number, (children, text) in enumerate(zip(unfit, ["unique: quote", "chain", "bind", "10,000 children"], strict=True)):
        start(shop, lambda context, children=children: context.join("join", [quote.bind("1"), *children]), name=f"flow{number}")
        (run,) = shop.drain()
        assert run.status == "failed"
        assert text in str(run.error)
    assert count(observer, shop, "batches") == 0


@any_database
def test_children_are_pushed_with_headers_and_events(shop, joining):
    events = []
    shop.headers.fill(lambda job: {"tenant": "eu"})
    shop.on(JobPushing, JobPushed, JobCommitted)(events.append)
    joining("1")
    shop.drain()
    assert [(type(event), event.headers) for event in events if event.name == "quote"] == [
        (kind, {"tenant": "eu"}) for kind in (JobPushing, JobPushed, JobCommitted)
    ]


@any_database
@pytest.mark.parametrize("ending", ["timeout", "cancel"])
def test_the_retry_of_one_child_does_not_start_its_skipped_siblings(shop, clock, ending):
    ran = []

    @shop.job(name="child", max_attempts=1)
    def child(number: int) -> None:
        if number == 0:
            raise Fail("no route")
        ran.append(number)

    def flow(context):
        with contextlib.suppress(JoinTimeout):
            context.join("all", [child.bind(0), child.options(delay=600).bind(1)], timeout=60)

    id = start(shop, flow)
    shop.drain()
    shop.cancel(id) if ending == "cancel" else clock.advance(60)
    shop.drain()
    assert shop.failed.retry(name="child") == 1
    clock.advance(600)
    shop.drain()
    assert (ran, shop.failed.count(name="child")) == ([], 1)


@pytest.mark.databases("mysql", "mariadb")
def test_a_refused_delete_of_a_parent_does_not_hold_up_the_worker_of_its_child(shop, engine):
    child = shop.job(name="child", queue="children")(lambda: None)
    id = start(shop, lambda context: context.join("all", [child.bind()]))
    with engine.connect() as connection:
        connection.execute(tables_of(shop).jobs.select()).all()
        shop.drain(queues="default")
        assert not shop.delete(connection, id)
        assert statuses(shop.drain()) == ["done", "done"]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_the_last_child_waits_for_the_lock_on_its_parent_and_wakes_it(shop, engine, joining, monkeypatch):
    """The parent's own settlement holds that lock after it has seen the batch unfinished. Skipping the row would lose the wakeup."""
    shorten_lock_waits(monkeypatch)
    id, seen = joining("1")
    shop.drain(queues="default")
    jobs = tables_of(shop).jobs
    with engine.connect() as holder:
        holder.execute(lock_of(jobs, jobs.c.id == id))

        def unlock_at_the_lock_timeout(_):
            holder.rollback()

        sa.event.listen(sa.Engine, "handle_error", unlock_at_the_lock_timeout)
        try:
            assert statuses(shop.drain(queues="quotes")) == ["done"]
        finally:
            sa.event.remove(sa.Engine, "handle_error", unlock_at_the_lock_timeout)
    assert shop.lookup(id).state == "pending"
    shop.drain()
    assert seen == [[1]]


@pytest.fixture
def doomed(shop, quote):
    """Pushes a parent with five attempts, whose child fails. `handle` gets its context and the error."""

    def push(handle):
        def flow(context):
            try:
                return context.join("quotes", [quote.bind("fails")])
            except JoinFailed as error:
                handle(context, error)
                raise

        return start(shop, flow, keep=60)

    return push


def wrap(context, error):
    raise RuntimeError("no quote") from error


@any_database
@pytest.mark.parametrize("handle", [lambda context, error: None, wrap])
def test_a_parent_fails_at_once_for_its_child_and_is_retried_after_it(shop, quote, doomed, handle):
    id = doomed(handle)
    assert statuses(shop.drain()) == ["released", "failed", "failed"]
    assert "retry this job, which also retries its failed children" in shop.lookup(id).last_error
    quote.repaired["fails"] = "5"
    for name in ("quote", "flow"):
        shop.failed.retry(name=name)
        assert statuses(shop.drain()) == ["done"]


@any_database
def test_a_parent_that_has_compensated_for_its_child_is_told_to_retry_from_the_join(shop, doomed):
    id = doomed(lambda context, error: context.step("undo", str))
    assert statuses(shop.drain()) == ["released", "failed", "failed"]
    assert "--from-step quotes" in shop.lookup(id).last_error


@any_database
def test_a_parent_may_retry_its_children_and_ask_for_another_attempt(shop, quote, doomed):
    def repair(context, error):
        quote.repaired["fails"] = "5"
        shop.failed.retry(name="quote")
        raise Retry(0) from error

    id = doomed(repair)
    shop.drain()
    assert shop.lookup(id).state == "done"
