"""
A job keeps its progress while it waits.
"""

from __future__ import annotations

import pytest

from sqlqueue import Fixed, Progress, Release, Retry
from tests.support.steps import failing, start, start_async
from tests.support.workers import eventually, working


@pytest.mark.parametrize("kind", ["sleep", "signal", "mailbox", "join", "backoff"])
def test_each_wait_keeps_the_progress(shop, kind):
    child = shop.job(name="child")(lambda: None)

    def flow(context):
        context.progress(2, 5, "hosts 🚀")
        {
            "sleep": lambda: context.sleep("nap", 600),
            "signal": lambda: context.wait_for("paid"),
            "mailbox": lambda: context.receive("answer", "chat"),
            "join": lambda: context.join("all", [child.options(delay=600).bind()]),
            "backoff": lambda: context.retrying(max_attempts=2, backoff=Fixed(600)).step("upload", failing(1)),
        }[kind]()

    id = start(shop, flow)
    shop.drain()
    assert shop.lookup(id).progress == shop.get(id).progress == Progress(2, 5, "hosts 🚀")


def test_a_worker_stores_the_progress_of_each_job(shop):
    async def flow(context):
        context.progress(context.id)
        await context.sleep_async("nap", 600)

    ids = [start_async(shop, flow, name=f"flow{number}") for number in range(3)]
    with working(shop):
        eventually(lambda: all(shop.lookup(id).waits for id in ids))
    assert [shop.lookup(id).progress.done for id in ids] == ids


@pytest.mark.parametrize("ending", [Release, Retry])
def test_progress_stays_until_the_next_report_or_until_the_job_starts_over(shop, clock, ending):
    def flow(context):
        context.step("one", lambda: context.progress(1))
        context.sleep("first", 600)
        context.sleep("second", 600)
        context.progress(2)
        context.sleep("third", 600)
        raise ending(600)

    id = start(shop, flow)
    for done in (1, 1, 2):
        shop.drain()
        assert shop.lookup(id).progress.done == done
        clock.advance(601)
    shop.drain()
    assert shop.lookup(id).progress is None
