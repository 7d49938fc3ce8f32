"""
F2, D1: a retry resumes a job together with the children that it waits for.
"""

import pytest

from sqlqueue import Fail, JobContext, JoinFailed, batch
from tests.support.steps import start


@pytest.fixture
def broken():
    return set()


@pytest.fixture
def ran():
    return []


@pytest.fixture
def leaf(shop, ran, broken):
    @shop.job(name="leaf", queue="leaves")
    def leaf(number: int) -> int:
        if number in broken:
            raise Fail("not yet")
        ran.append(number)
        return number * 10

    return leaf


def start_tree(shop, leaf, numbers=(1, 2, 3), collect=list):
    id = start(shop, lambda context: context.join("all", collect(leaf.bind(number) for number in numbers)), keep=60)
    shop.drain(queues="default")
    return id


def id_of(shop, number):
    [job] = shop.search(f"number={number}")
    return job.id


def test_the_children_that_its_cancel_has_ended_and_the_failed_ones_come_back(shop, leaf, ran, broken):
    broken.add(2)
    id = start_tree(shop, leaf)
    shop.drain(limit=2)
    assert shop.cancel(id, children=True)
    broken.clear()
    assert shop.failed.retry(id=id) == 1
    shop.drain()
    assert (shop.result(id), ran, shop.failed.count()) == ([10, 20, 30], [1, 2, 3], 0)


def test_a_job_that_has_failed_for_its_children_needs_one_retry(shop, leaf, broken):
    broken.add(2)
    id = start_tree(shop, leaf)
    shop.drain()
    broken.clear()
    shop.failed.retry(id=id)
    shop.drain()
    assert shop.result(id) == [10, 20, 30]


@pytest.mark.parametrize("when", ["before", "after", "after a retry"])
def test_a_child_that_was_cancelled_alone_stays_cancelled(shop, leaf, ran, when):
    id = start_tree(shop, leaf)
    alone = id_of(shop, 2)
    if when == "after a retry":
        shop.cancel(id, children=True)
        shop.failed.retry(id=id)
    elif when == "after":
        shop.cancel(id)
    shop.cancel(alone)
    shop.cancel(id, children=True)
    shop.failed.retry(id=id)
    shop.drain()
    assert ran == [1, 3]
    assert (shop.failed.get(alone).reason, shop.failed.get(id).error_class) == ("cancelled", "sqlqueue.errors.JoinFailed")


def test_a_deep_tree_comes_back_with_what_its_children_have_added(shop, leaf, ran):
    @shop.job(name="branch")
    def branch(context: JobContext, number: int) -> list[int]:
        return context.join("below", [leaf.bind(number), leaf.bind(number + 1)])

    @shop.job(name="grow")
    def grow(context: JobContext) -> None:
        with shop.begin() as session:
            shop.batches.add(session, context.batch, [leaf.bind(5), batch([leaf.bind(6)])])

    id = start(shop, lambda context: context.join("all", [branch.bind(1), branch.bind(3), grow.bind()]), keep=60)
    shop.drain(queues="default")
    shop.cancel(id, children=True)
    shop.failed.retry(id=id)
    shop.drain()
    assert (shop.result(id), sorted(ran)) == ([[10, 20], [30, 40], None], [1, 2, 3, 4, 5, 6])


@pytest.mark.parametrize("collect", [list, iter])
def test_the_replay_pushes_skipped_children_again(shop, leaf, ran, collect):
    id = start_tree(shop, leaf, collect=collect)
    shop.drain(limit=1)
    for _ in range(2):
        shop.cancel(id)
        shop.drain()
        assert (ran, shop.size("leaves")) == ([1], 0)
        shop.failed.retry(id=id)
        shop.drain(queues="default")
    shop.drain()
    assert (shop.result(id), ran) == ([10, 20, 30], [1, 2, 3])
    [info] = shop.batches.list()
    assert (info.total, info.failed, info.skipped, info.pending) == (3, 0, 0, 0)


def test_skipped_children_and_those_that_still_wait_each_run_once(shop, leaf, ran):
    id = start(shop, lambda context: context.join("all", [leaf.bind(1), leaf.options(queue="late").bind(2)]), keep=60)
    shop.drain(queues="default")
    shop.cancel(id)
    shop.drain(queues="leaves")
    shop.failed.retry(id=id)
    shop.drain()
    assert (shop.result(id), sorted(ran)) == ([10, 20], [1, 2])


@pytest.mark.parametrize("removal", ["clear", "batch", "batch afterwards", "set"])
def test_children_are_not_pushed_against_an_operator_or_by_a_guess(shop, leaf, ran, removal):
    id = start_tree(shop, leaf, collect=set if removal == "set" else list)
    [joined] = shop.batches.list()
    if removal == "clear":
        shop.clear("leaves")
    elif removal == "batch":
        shop.batches.cancel(joined.id)
    else:
        shop.cancel(id)
        if removal == "batch afterwards":
            shop.drain(limit=1)
            shop.batches.forget(joined.id)
    shop.drain()
    shop.failed.retry(id=id)
    shop.drain()
    assert (ran, shop.failed.get(id).error_class) == ([], "sqlqueue.errors.JoinFailed")


def test_a_failed_child_of_a_cancelled_batch_stays_failed(shop, leaf, broken):
    broken.add(1)
    id = start_tree(shop, leaf)
    shop.drain(limit=1)
    shop.batches.cancel(shop.batches.list()[0].id)
    shop.drain()
    shop.failed.retry(id=id)
    assert [job.name for job in shop.failed.list()] == ["leaf"]


def test_the_failed_children_of_a_join_whose_error_was_handled_stay_failed(shop, leaf, broken):
    def flow(context):
        try:
            context.join("all", [leaf.bind(1)])
        except JoinFailed:
            context.wait_for("decision")

    broken.add(1)
    id = start(shop, flow)
    shop.drain()
    shop.cancel(id, children=True)
    shop.failed.retry(id=id)
    assert [job.name for job in shop.failed.list()] == ["leaf"]


def test_children_that_are_selected_too_count_once(shop, leaf):
    id = start_tree(shop, leaf)
    shop.cancel(id, children=True)
    assert shop.failed.retry(id=[id, id_of(shop, 1)], rate=1000) == 2
    assert (shop.size("leaves"), shop.failed.count()) == (3, 0)
