"""
`SkipIf` does not discard a job whose own work has made its condition true.
"""

from __future__ import annotations

import pytest

from sqlqueue import Release
from sqlqueue.middleware import SkipIf
from tests.support.steps import start, start_async, statuses

pytestmark = pytest.mark.any_database


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_with_a_stored_step_is_not_skipped(queue, is_async):
    done = []

    def plain(context):
        context.step("charge", done.append, "charged")
        context.step("ship", done.append, "shipped")

    async def awaiting(context):
        await context.step_async("charge", done.append, "charged")
        await context.step_async("ship", done.append, "shipped")

    async def is_charged(context):
        return bool(done)

    if is_async:
        start_async(queue, awaiting, middleware=[SkipIf(is_charged)])
    else:
        start(queue, plain, middleware=[SkipIf(lambda context: bool(done))])
    assert (statuses(queue.drain(stopping=True))[-1], done) == ("done", ["charged", "shipped"])
    queue.job(name="other", middleware=[SkipIf(is_charged)])(lambda: None).enqueue_now()
    assert statuses(queue.drain()) == ["discarded"]


@pytest.mark.parametrize(("has_checkpoint", "ending"), [(True, "done"), (False, "discarded")])
def test_a_job_with_a_checkpoint_is_not_skipped(queue, has_checkpoint, ending):
    pages = []

    def export(context):
        pages.append(1)
        if len(pages) == 1:
            if has_checkpoint:
                context.checkpoint(0)
            raise Release

    start(queue, export, middleware=[SkipIf(lambda context: bool(pages))])
    assert statuses(queue.drain()) == ["released", ending]
