"""
Mailboxes, retries from a step and cancelled children stay on their shard.
"""

from __future__ import annotations

import pytest
from sqlalchemy.orm import Session

from sqlqueue import JobContext, SqlQueueError
from tests.support.cli import done, refused


def test_each_shard_has_its_own_mailboxes_and_steps(deploy, engines):
    queue, got = deploy(), []
    child = queue.job(name="child")(lambda: None)

    @queue.job(name="flow")
    def flow(context: JobContext, shard: str) -> None:
        context.step("note", got.append, (shard, context.receive("answer", "chat")))
        context.join("all", [child.options(delay=60).bind()])

    ids = {name: flow.options(shard=name).enqueue_now(name).id for name in engines}
    queue.drain()
    with Session(engines["eu"]) as session, session.begin():
        queue.post(session, "chat", 1)
    assert "--shard" in refused(2, "post", "chat", "2")
    done("post", "chat", "2", "--shard", "us")
    assert done("signals").count("mailbox") == 2
    queue.drain()
    with pytest.raises(SqlQueueError, match="shard"):
        queue.failed.retry(id=ids["us"], from_step="answer")
    with pytest.raises(SqlQueueError, match="shard"):
        queue.cancel(ids["us"], children=True)
    for command in (("jobs", "cancel", "--children"), ("failed", "retry", "--from-step", "answer", "--yes")):
        assert "--shard" in refused(2, *command, str(ids["us"]))
        done(*command, str(ids["us"]), "--shard", "us")
    queue.drain()
    assert sorted(got) == [("eu", 1), ("us", 2), ("us", 2)]
    assert [queue.shard(name).failed.count() for name in ("eu", "us")] == [0, 1]
