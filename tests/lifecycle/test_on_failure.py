"""
`on_failure`: a job that is pushed in the transaction that fails another.
"""

from typing import Annotated
from uuid import UUID, uuid4

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, Fixed, JobContext, OptionError, Queue, RegistrationError, Sensitive, batch, chain
from sqlqueue.testing import Clock, worker_dies
from tests.support.internals import own_database
from tests.support.rows import before_each, change
from tests.support.stepped import SteppedWorker
from tests.support.workers import failures, jobs, work_off


@pytest.fixture
def marked():
    return []


@pytest.fixture
def mark_failed(queue, marked):
    @queue.job(name="mark_failed", queue="cleanup")
    def mark_failed(context: JobContext, order):
        marked.append((order, context.failure_of, dict(context.headers)))

    return mark_failed


@pytest.fixture
def pay(queue, mark_failed):
    @queue.job(name="pay", max_attempts=2, backoff=Fixed(0), on_failure=mark_failed)
    def pay(context: JobContext, session: Session, order):
        assert context.failure_of is None
        context.checkpoint(1)
        if order != "fine":
            raise Discard if order == "discard" else ConnectionError

    return pay


def test_it_is_pushed_once_after_the_last_attempt_with_the_arguments_and_headers(queue, pay, marked):
    order = (uuid4(), 2)
    id = pay.options(headers={"tenant": "north"}, timeout=600).enqueue_now(order).id
    pay.enqueue_now("fine")
    pay.enqueue_now("discard")
    assert work_off(queue).counts == {"retrying": 1, "failed": 1, "done": 2, "discarded": 1}
    assert marked == [(order, id, {"tenant": "north"})]
    queue.failed.retry(id=id)
    queue.drain()
    assert marked == [(order, id, {"tenant": "north"})] * 2, "once for each failure"


def test_deadlines_lost_workers_and_failing_by_hand_count(queue, pay, marked):
    by_hand = pay.enqueue_now("by hand").id
    queue.fail(*queue.claim(), "no")
    lost = pay.options(max_attempts=1).enqueue_now("lost").id
    with worker_dies(queue, at="before_run"):
        queue.drain(queues="default")
    late = pay.options(deadline=60).enqueue_now("late").id
    Clock(queue).advance(minutes=2)
    assert work_off(queue).counts["done"] == 3
    assert sorted(marked) == [("by hand", by_hand, {}), ("late", late, {}), ("lost", lost, {})]


def test_cancelled_damaged_and_deleted_jobs_do_not_count(queue, observer, pay):
    cancelled, damaged, late_and_damaged, deleted = (pay.options(deadline=time).enqueue_now(1).id for time in (600, 600, 60, 600))
    queue.cancel(cancelled)
    change(observer, queue, [damaged, late_and_damaged], payload="[")
    with queue.begin() as session:
        queue.delete(session, deleted)
    Clock(queue).advance(minutes=2)
    assert queue.drain().counts == {"failed": 2}
    assert (len(failures(observer, queue)), jobs(observer, queue)) == (3, [])


def test_the_failure_and_the_push_are_one_transaction(queue, observer, pay):
    """F4: neither is written without the other."""

    def refuse(connection):
        raise RuntimeError("the worker dies here")

    id = pay.enqueue_now(1).id
    [delivery] = queue.claim()
    with before_each(own_database(queue).engine, "DELETE", refuse), pytest.raises(RuntimeError):
        queue.fail(delivery, "no")
    assert ([row.id for row in jobs(observer, queue)], failures(observer, queue)) == ([id], [])
    queue.fail(delivery, "no")
    assert [(row.name, row.queue) for row in jobs(observer, queue)] == [("mark_failed", "cleanup")]


def test_it_is_no_member_of_the_batch_and_no_link_of_the_chain(queue, pay, marked):
    pushed = batch([chain(pay.bind(1), pay.bind(2))], on_failure=pay.bind(3)).enqueue_now()
    queue.drain()
    info = queue.batches.get(pushed.id)
    assert (info.total, info.failed, [order for order, *_ in marked]) == (1, 1, [1, 3])


def test_a_running_worker_takes_it(queue, pay, marked):
    with SteppedWorker(queue) as worker:
        pay.enqueue_now(1)
        worker.run_until(lambda: marked, within=1)


@pytest.mark.databases("sqlite")
def test_routes_former_names_options_and_chunks_have_it_too(queue, observer):
    mark = queue.job(name="mark")(lambda item: None)

    @queue.chunked(name="book", aliases=["former"])
    def book(items):
        raise Fail

    queue.route(book, on_failure=mark.options(delay=600, priority=7))
    with queue.begin() as session:
        book.push(session, 1)
        queue.push_named(session, "former", {"item": 2})
    queue.drain()
    assert [(row.name, row.payload, row.priority) for row in jobs(observer, queue)] == [("mark", f'{{"item":{n}}}', 7) for n in (1, 2)]


def test_inline_runs_it_without_tables():
    queue, marked = Queue(), []

    @queue.job(name="mark")
    def mark(context: JobContext, order):
        marked.append((order, context.failure_of))

    pay = queue.job(name="pay", on_failure=mark)(lambda order: Fail())
    with queue.inline(raise_errors=False), sa.create_engine("sqlite://").begin() as connection:
        id = pay.push(connection, 7).id
    assert marked == [(7, id)]


def source(order: UUID, card: Annotated[str, Sensitive]): ...
def fits(session: Session, order: UUID, card: Annotated[str, Sensitive], note: str = ""): ...
def lacks_one(order: UUID): ...
def needs_more(order: UUID, card: Annotated[str, Sensitive], note: str): ...
def has_another_type(order: int, card: Annotated[str, Sensitive]): ...
def drops_sensitive(order: UUID, card: str): ...
def is_defined_later(order: Later, card: Annotated[str, Sensitive]): ...  # noqa: F821


@pytest.mark.parametrize(
    ("target", "options", "why"),
    [
        (lacks_one, {}, "'card'"),
        (needs_more, {}, "'note' needs a default"),
        (has_another_type, {}, "'order' must be annotated"),
        (drops_sensitive, {}, "'card' must be Sensitive"),
        (fits, {"unique": True}, "which is unique"),
    ],
)
def test_a_target_that_could_not_take_the_failure_is_refused(target, options, why):
    queue = Queue()
    with pytest.raises(RegistrationError, match=why):
        queue.job(name="pay", on_failure=queue.job(name="mark", **options)(target))(source)


def test_a_default_must_be_the_same_as_it_is_not_stored():
    queue = Queue()
    mark = queue.job(name="mark")(lambda copies=0: None)
    queue.job(name="same", on_failure=mark)(lambda copies=0: None)
    with pytest.raises(RegistrationError, match="'copies' needs the same default"):
        queue.job(name="other", on_failure=mark)(lambda copies=7: None)


def test_a_route_cannot_make_it_unique_or_endless():
    queue = Queue()
    mark = queue.job(name="mark")(source)
    pay = queue.job(name="pay", on_failure=mark)(source)
    with pytest.raises(RegistrationError, match="which is unique"):
        queue.route(mark, unique="one")
    with pytest.raises(RegistrationError, match="would never end"):
        queue.route(mark, on_failure=pay)


def test_only_a_job_of_the_same_queue_will_do():
    queue = Queue()
    with pytest.raises(RegistrationError, match="another queue"):
        queue.job(name="pay", on_failure=Queue().job(name="mark")(fits))(source)
    for wrong in (fits, "mark", queue.job(name="mark")(lambda: None).bind()):
        with pytest.raises(OptionError, match="on_failure must be a job"):
            queue.job(on_failure=wrong)


@pytest.mark.databases("sqlite")
def test_an_annotation_that_is_defined_later_is_checked_at_the_workers_start(queue, monkeypatch):
    queue.job(name="pay", on_failure=queue.job(name="mark")(is_defined_later))(source)
    monkeypatch.setitem(globals(), "Later", int)
    with pytest.raises(RegistrationError, match="'order' must be annotated"):
        work_off(queue)
