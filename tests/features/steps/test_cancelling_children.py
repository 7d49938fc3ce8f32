"""
`queue.cancel(id, children=True)`.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, JoinTimeout, LockTimeout, batch
from tests.support.internals import tables_of
from tests.support.steps import SERVERS, start
from tests.support.workers import PATIENCE, Gate, eventually, working


@pytest.fixture
def node(shop):
    @shop.job(name="node")
    def node(context: JobContext, depth: int) -> None:
        context.join("below", [node.bind(depth - 1)] * 2) if depth else context.sleep("nap", 3600)

    return node


def queued(queue):
    return sorted(job.id for job in queue.find() if job.state != "failed")


@pytest.mark.parametrize("was_cancelled", [False, True])
def test_the_whole_tree_ends_and_can_be_retried(shop, clock, node, was_cancelled):
    stranger = node.enqueue_now(0).id
    id = start(shop, lambda context: context.join("all", [node.bind(2), node.options(delay=60).bind(0)]))
    shop.drain()
    if was_cancelled:
        shop.cancel(id)
    assert asyncio.run(shop.cancel_async(id, children=True))
    assert (queued(shop), shop.failed.count(reason="cancelled")) == ([stranger], 9)
    assert not shop.cancel(id, children=True)
    shop.failed.retry(reason="cancelled")
    shop.drain()
    clock.advance(hours=2)
    shop.drain()
    assert (queued(shop), shop.failed.count()) == ([], 0)


def test_the_children_of_a_join_that_timed_out_end(shop, clock, node):
    def flow(context):
        with suppress(JoinTimeout):
            context.join("all", [node.bind(1)], timeout=60)
        context.wait_for("more")

    id = start(shop, flow)
    shop.drain()
    clock.advance(61)
    shop.drain()
    assert shop.cancel(id, children=True)
    assert (queued(shop), shop.failed.count()) == ([], 4)


def test_jobs_that_a_child_has_added_to_its_batch_end(shop, node):
    @shop.job(name="grow")
    def grow(context: JobContext) -> None:
        with shop.begin() as session:
            shop.batches.add(session, context.batch, [batch([node.bind(0)])])

    id = start(shop, lambda context: context.join("all", [grow.bind()]))
    shop.drain()
    assert shop.cancel(id, children=True)
    assert (queued(shop), shop.failed.count(reason="cancelled")) == ([], 2)


def test_a_running_child_pushes_no_children_afterwards(shop, node):
    gate = Gate()

    @shop.job(name="child")
    def child(context: JobContext) -> None:
        gate.pass_through()
        context.join("below", [node.bind(0)])

    id = start(shop, lambda context: context.join("all", [child.bind()]))
    with working(shop):
        gate.await_arrivals()
        assert shop.cancel(id, children=True)
        gate.open()
    assert (queued(shop), shop.failed.count()) == ([], 2)


@pytest.mark.databases(*SERVERS)
def test_the_children_that_a_child_is_committing_end(shop, node):
    gate = Gate()

    def hold_join(connection, cursor, statement, *rest):
        if statement.startswith("INSERT INTO sqlqueue_batches"):
            gate.pass_through()

    children = [node.options(queue="children").bind(1), node.bind(0)]
    id = start(shop, lambda context: context.join("all", children))
    shop.drain(queues="default")
    sa.event.listen(sa.Engine, "after_cursor_execute", hold_join)
    try:
        with working(shop, "children"), ThreadPoolExecutor() as pool:
            gate.await_arrivals()
            cancelled = pool.submit(shop.cancel, id, children=True)
            eventually(lambda: shop.failed.count() == 2)
            gate.open()
            assert cancelled.result(PATIENCE)
    finally:
        sa.event.remove(sa.Engine, "after_cursor_execute", hold_join)
    assert (queued(shop), shop.failed.count()) == ([], 5)


@pytest.mark.databases("postgresql")
def test_a_child_that_stays_locked_is_named_and_sees_no_failed_children(shop, node, engine):
    id = node.enqueue_now(2).id
    shop.drain()
    jobs = tables_of(shop).jobs
    with engine.begin() as connection:
        connection.execute(sa.select(jobs.c.id).where(jobs.c.id == id + 1).with_for_update())
        with pytest.raises(LockTimeout, match=f"job {id + 1} .* again"):
            shop.cancel(id, children=True)
    assert len(queued(shop)) == 3
    assert shop.cancel(id, children=True)
    assert queued(shop) == []
