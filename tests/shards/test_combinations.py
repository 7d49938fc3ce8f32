"""
The short forms of what the model test with shards has found.
"""

from __future__ import annotations

import pytest

from sqlqueue import JobContext, OptionError, batch

pytestmark = pytest.mark.databases("sqlite")


def test_a_member_cannot_add_to_the_batch_with_the_same_id_on_another_shard(queue, write):
    us = queue.shard("us")

    @queue.job(name="grow")
    def grow(context: JobContext) -> None:
        with us.begin() as session, pytest.raises(OptionError, match="only a running member"):
            us.batches.add(session, context.batch, [write.bind()])

    here, there = batch([grow.options(shard="eu").bind()]).enqueue_now(), batch([write.options(shard="us").bind()]).enqueue_now()
    assert here.id == there.id
    queue.shard("eu").drain().assert_all_done()
    assert us.batches.get(there.id).total == 1
