"""
The children of a join run for the same request and tenant as their parent, whose progress counts them.
"""

from __future__ import annotations

import asyncio

import pytest

from sqlqueue import JobContext, Progress
from sqlqueue.events import JobPushing
from tests.support.steps import start, start_async, statuses

any_database = pytest.mark.any_database
REQUEST = {"headers": {"request": "r1", "tenant": "eu"}, "fair_by": "eu", "priority": 7}


def pushed(shop, *children, **push):
    """The headers, fair key and priority of each child that a parent with these options joins."""
    start(shop, lambda context: context.join("all", children), push={"queue": "parents", **(push or REQUEST)})
    shop.drain(queues="parents")
    jobs = sorted((job for job in shop.find() if job.name != "flow"), key=lambda job: job.id)
    return [(job.headers, job.fair_by, job.priority) for job in jobs]


@pytest.fixture
def child(shop):
    return shop.job(name="child")(lambda: None)


@pytest.mark.parametrize("tenant", ["eu", "Müller & Söhne", "sha256:abc", "a/b"])
def test_children_and_grandchildren_inherit_also_in_another_queue(shop, tenant):
    @shop.job(name="node", queue="nodes")
    def node(context: JobContext, below: int) -> None:
        context.join("below", [node.bind(below - 1)]) if below else context.sleep("nap", 600)

    root = node.options(**REQUEST | {"queue": "roots", "fair_by": tenant}).enqueue_now(2).id
    shop.drain()
    found = [(job.headers, job.fair_by, job.priority) for job in shop.find(queue="nodes")]
    assert found == [(REQUEST["headers"], shop.get(root).fair_by, 7)] * 2


@any_database
def test_what_a_child_sets_itself_wins_even_if_it_is_the_default(shop, child):
    own = {"headers": {"tenant": "us"}, "fair_by": "us", "priority": 0}
    decorated = shop.job(name="decorated", **own)(lambda: None)
    routed = shop.job(name="routed")(lambda: None)
    shop.route("routed", **own)
    found = pushed(shop, child.options(**own).bind(), decorated.bind(), routed.bind(), child.options(delay=5).bind())
    assert found == [({"request": "r1", "tenant": "us"}, "us", 0)] * 3 + [tuple(REQUEST.values())]


@any_database
def test_a_parent_without_a_fair_key_passes_none_on_although_its_lane_has_some(shop, child):
    shop.job(name="other", queue="parents", fair_by="eu")(lambda: None).enqueue_now()
    assert pushed(shop, child.bind(), max_attempts=1) == [({}, None, 0)]


@any_database
def test_a_header_function_wins_and_listeners_see_all_headers(shop, child):
    events, calls = [], []
    shop.headers.fill(lambda name: calls.append(name) or {"tenant": f"for {name}"})
    shop.on(JobPushing)(events.append)
    found = [headers for headers, _, _ in pushed(shop, child.bind(), child.bind())]
    assert found == [event.headers for event in events[1:]] == [{"request": "r1", "tenant": "for child"}] * 2
    assert calls == ["flow", "child"]


@any_database
def test_only_the_child_itself_can_empty_a_header(shop, child):
    shop.headers.fill(lambda name: {"request": ""})
    assert pushed(shop, child.options(headers={"tenant": ""}).bind())[0][0] == {"request": "r1", "tenant": ""}


@any_database
def test_headers_that_describe_only_the_parent_stay_with_it(shop, clock):
    seen = []

    @shop.job(name="child")
    def child(context: JobContext) -> None:
        seen.append(dict(context.headers))

    @shop.job(name="parent", headers={"tenant": "eu"})
    def parent(context: JobContext) -> None:
        context.checkpoint("begun")
        context.sleep("nap", 1)
        context.join("all", [child.bind()])

    with shop.begin() as session:
        shop.schedules.set(session, "nightly", "0 3 * * *", parent.bind())
    for seconds in (86_400, 2):
        clock.advance(seconds)
        shop.drain()
    assert seen[0] == {"tenant": "eu"}


@any_database
def test_the_headers_of_a_parent_do_not_reach_a_broker(shop):
    from sqlqueue.relay import Destination

    class Nowhere(Destination):
        def send(self, messages): ...

    relay = shop.relay("events", Nowhere())
    assert pushed(shop, relay.bind("orders", "placed")) == [({}, None, 0)]


@any_database
def test_too_many_headers_together_fail_the_parent_with_the_cause(shop, child):
    large = child.options(headers={"own": "x" * 9000}).bind()
    id = start(shop, lambda context: context.join("all", [large]), push={"headers": {"inherited": "x" * 9000}})
    assert statuses(shop.drain()) == ["failed"]
    assert "child inherits" in shop.lookup(id).last_error


def test_the_progress_of_a_waiting_parent_counts_the_children_of_its_open_joins(shop, clock, child):
    async def flow(context):
        await context.join_async("earlier", [child.bind()])
        joins = [context.join_async(name, [child.options(delay=delay).bind() for delay in (0, 60, 600)]) for name in "ab"]
        await asyncio.gather(*joins)
        await context.sleep_async("nap", 3600)

    id = start_async(shop, flow)
    for expected in (Progress(2, 6, "children ended"), Progress(4, 6, "children ended"), None):
        shop.drain()
        assert shop.get(id).progress == shop.lookup(id).progress == expected
        clock.advance(310)
