"""
A replay that gives a step another function is warned of, and one that gives a join other children fails.
"""

from __future__ import annotations

from contextlib import suppress
from decimal import Decimal
from functools import cache, partial
from types import MethodType
from typing import Annotated
from unittest.mock import Mock, create_autospec

import pytest
import sqlalchemy as sa
from pydantic import BaseModel

from sqlqueue import JobContext, JoinTimeout, Queue, Sensitive
from tests.support.encryption import key
from tests.support.internals import tables_of
from tests.support.steps import failing, start, start_async, statuses, wake, write

pytestmark = pytest.mark.any_database

OTHER_FUNCTION = "passes another function to the step"
OTHER_JOBS = "and this run passes it other jobs, or another order of them"


def reserve(): ...
def charge(): ...
def log_in(token: Annotated[str, Sensitive]): ...


class Stage:
    def __call__(self): ...
    def run(self): ...
    @classmethod
    def build(cls): ...


class Charge(Stage): ...


class Mail(BaseModel):
    to: set[int]


def bill(customer=0, mail: Mail | None = None, token: Annotated[str, Sensitive] = ""): ...


def moved_charge():
    def charge():
        return None

    charge.__module__ = "__main__"
    return charge


def replay(shop, call, first, second, ending="released"):
    """Run `call(context, first)`, and then `call(context, second)` in the same job. Children do not run."""
    versions = iter([first, second])
    id = start(shop, lambda context: (call(context, next(versions)), context.sleep("last", 60)))
    assert statuses(shop.drain(queues="default")) == ["released"]
    wake(shop, id)
    assert statuses(shop.drain(queues="default")) == [ending]
    return id


def stage(context, function):
    with suppress(ConnectionError):
        context.step("stage", function)


def join(context, jobs):
    context.join("all", jobs)


@pytest.fixture
def child(shop):
    return shop.job(name="bill", queue="children")(bill)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (charge, reserve),
        (partial(charge), partial(reserve)),
        (cache(charge), cache(reserve)),
        (Charge(), Stage()),
        (Charge().run, Stage().run),
        (Charge.build, Stage.build),
        (failing(100), reserve),
    ],
)
def test_another_function_is_warned_of(shop, caplog, first, second):
    replay(shop, stage, first, second)
    assert caplog.text.count(f"{OTHER_FUNCTION} 'stage'") == 1


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (charge, moved_charge()),
        (charge, partial(charge)),
        (charge, cache(charge)),
        (lambda: None, charge),
        (charge, lambda: None),
        (Charge(), Charge()),
        (MethodType(partial(id), 1), MethodType(partial(id), 1)),  # a method without a name
        (Charge().run, Charge().run),
        (Mock(return_value=None), charge),
        (charge, create_autospec(charge)),
    ],
)
def test_another_form_of_a_function_is_not_warned_of(shop, caplog, first, second):
    replay(shop, stage, first, second)
    assert caplog.text == ""


@pytest.mark.every_database
def test_an_inserted_stage_is_warned_of_in_a_sensitive_async_job(shop, clock, caplog):
    stages = [charge]

    @shop.job(name="deploy")
    async def deploy(context: JobContext, token: Annotated[str, Sensitive]) -> None:
        for number, function in enumerate(stages):
            await context.step_async(f"{token} {number}", function)
        await context.sleep_async("last", 60)

    deploy.enqueue_now("hunter2")
    shop.drain()
    stages.insert(0, reserve)
    clock.advance(seconds=61)
    assert statuses(shop.drain()) == ["done"]
    assert OTHER_FUNCTION in caplog.text
    assert "hunter2" not in caplog.text


@pytest.mark.every_database
def test_a_step_with_a_session_knows_its_function(shop, written, caplog):
    replay(shop, lambda context, function: context.step("stage", function, "entry"), write, str)
    assert OTHER_FUNCTION in caplog.text


def test_the_stored_checksums_are_the_same_in_every_process_and_version(shop, child, observer):
    start(shop, lambda context: (stage(context, charge), context.now("now"), join(context, [child.bind(1)])))
    shop.drain(queues="default")
    with observer.connect() as connection:
        stored = dict(connection.execute(sa.select(*tables_of(shop).steps.c["name", "result"])).all())
    assert stored["stage"] == 'typed:{"called":42037,"value":null}'
    assert stored["all"] == 'typed:{"called":23662,"value":null}'
    assert "called" not in stored["now"]


def test_a_result_that_was_lost_does_not_become_none(shop):
    def annotated() -> int | None: ...

    versions = iter([object, annotated])
    id = start(shop, lambda context: context.step("stage", next(versions)))
    shop.drain()
    shop.failed.retry(id=id)
    assert statuses(shop.drain()) == ["failed"]


@pytest.mark.parametrize("later", [[2, 3], [2, 1], [1, Decimal(3)]])
def test_other_children_of_a_waiting_join_fail_the_job(shop, child, later):
    id = replay(shop, join, [child.bind(1), child.bind(2)], {number: child.bind(number) for number in later}.values(), "failed")
    assert OTHER_JOBS in shop.failed.get(id).error_message
    assert shop.lookup(id).steps[0].result is None


@pytest.mark.every_database
@pytest.mark.parametrize("timeout", [None, 0])
def test_other_children_of_an_ended_join_fail_the_job(shop, clock, child, caplog, timeout):
    customers = list(range(30))

    async def flow(context):
        with suppress(JoinTimeout):
            await context.join_async("all", [child.bind(customer) for customer in customers], timeout=timeout)
        await context.sleep_async("last", 60)

    start_async(shop, flow)
    shop.drain()
    assert OTHER_JOBS not in caplog.text
    customers[-1] = 77
    clock.advance(seconds=61)
    assert statuses(shop.drain()) == ["failed"]
    assert OTHER_JOBS in caplog.text


def test_a_set_of_children_has_no_order(shop, child, caplog):
    jobs = [child.bind(1), child.bind(2)]
    replay(shop, join, dict.fromkeys(jobs).keys(), dict.fromkeys(reversed(jobs)).keys())
    assert caplog.text == ""


def test_children_of_another_name_fail_the_job(shop, child, caplog):
    other = shop.job(name="refund")(lambda customer: None)
    replay(shop, join, [child.bind(1)], [other.bind(1)], "failed")
    assert OTHER_JOBS in caplog.text


def test_a_renamed_child_is_the_same(shop, database, child, caplog):
    id = start(shop, lambda context: join(context, [child.bind(1)]))
    shop.drain(queues="default")
    with Queue(database.url) as deployed:
        renamed = deployed.job(name="invoice", aliases=["bill"])(bill)
        start(deployed, lambda context: join(context, [renamed.bind(1)]))
        deployed.drain()
    assert (shop.lookup(id), caplog.text) == (None, "")


def test_equal_children_pass_and_secrets_are_not_compared(queue, database, caplog):
    with Queue(database.url, encryption_keys=[key(1)]) as shop:
        child = shop.job(name="bill", queue="children")(bill)
        first = child.bind({"a": 1, "b": {0, 8}}, Mail(to=[0, 8]), "one")  # 0 and 8 collide, so the sets' orders differ
        second = child.options(delay=5).bind(token="two", mail=Mail(to=[8, 0]), customer={"b": {8, 0}, "a": 1})
        replay(shop, join, [first], [second])
    assert caplog.text == ""


def test_a_sensitive_run_stores_no_checksum_of_its_childrens_arguments(shop, child, caplog):
    replay(shop, lambda context, pin: (context.step("log in", log_in, pin), join(context, [child.bind(pin)])), "1234", "5678")
    assert caplog.text == ""


@pytest.mark.parametrize("form", [list, iter])
def test_a_shorter_list_fails_the_job_before_items_get_the_results_of_others(shop, form):
    """D3: the remedy is a retry that passes the first list again."""
    unpriced, prices = [1, 2, 3], {}
    quote = shop.job(name="quote")(lambda item: item * 10)

    def flow(context):
        prices.update(zip(unpriced, context.join("all", form([quote.bind(item) for item in unpriced])), strict=False))

    id = start(shop, flow)
    shop.drain(limit=1)
    del unpriced[0]
    assert (statuses(shop.drain())[-1], prices) == ("failed", {})
    for text in ("has pushed a list of 3, and this run passes it a list of 2", f"--id {id} --from-step all"):
        assert text in shop.failed.get(id).error_message
    unpriced.insert(0, 1)
    shop.failed.retry(id=id)
    assert (statuses(shop.drain()), prices) == (["done"], {1: 10, 2: 20, 3: 30})


def test_the_failure_of_a_sensitive_run_does_not_name_its_join(shop, child, caplog):
    def call(context, jobs):
        context.step("log in", log_in, "hunter2")
        context.join("hunter" + "2", jobs)

    id = replay(shop, call, [child.bind(1)], [], "failed")
    message = shop.failed.get(id).error_message
    assert ("read the items in a step" in message, "hunter2" in message + caplog.text) == (True, False)


def test_a_replay_with_something_else_than_jobs_fails_the_job(shop, child, caplog):
    replay(shop, join, [child.bind(1)], [None], "failed")
    assert OTHER_JOBS in caplog.text


def test_a_retry_from_a_step_forgets_the_function_and_the_children(shop, child, caplog):
    def flow(context):
        stage(context, function)
        join(context, [child.bind(function.__name__)])
        context.wait_for("paid", timeout=0)

    function = charge
    id = start(shop, flow)
    shop.drain()
    function = reserve
    assert shop.failed.retry(id=id, from_step="stage") == 1
    assert statuses(shop.drain())[-1] == "failed"
    assert "differs between runs" not in caplog.text
