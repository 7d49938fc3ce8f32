"""
Options that do not do what a job with steps may expect of them are warned of, once for each job name.
"""

from __future__ import annotations

import shutil

import pytest

from sqlqueue import JobContext, Queue
from sqlqueue.middleware import WithoutOverlapping
from tests.support.steps import start, statuses


@pytest.mark.any_database
def test_the_duplicate_of_another_job_is_dropped_in_silence(shop, caplog):
    mail = shop.job(name="mail", unique=True)(lambda: None)
    start(shop, lambda context: mail.enqueue_now(), unique=True)
    mail.enqueue_now()
    assert (statuses(shop.drain()), caplog.text) == (["done"] * 2, "")


@pytest.mark.any_database
@pytest.mark.parametrize(("steps", "options", "warnings"), [("ab", {}, 1), ("ab", {"ordered_by": "fleet"}, 0), ("", {}, 0)])
def test_a_lock_that_lasts_only_for_one_run(shop, caplog, steps, options, warnings):
    done = []

    @shop.job(name="rollout", middleware=[WithoutOverlapping()], **options)
    def rollout(context: JobContext, version: int) -> None:
        for name in steps:
            context.step(name, done.append, version)

    rollout.enqueue_now(1)
    rollout.enqueue_now(2)
    shop.drain(stopping=True)
    assert caplog.text.count("ordered_by") == warnings
    assert warnings or done == sorted(done)


def test_a_job_with_the_same_id_on_another_shard_is_not_the_pusher(file_with_tables, tmp_path, caplog):
    urls = {name: f"sqlite:///{shutil.copyfile(file_with_tables, tmp_path / name)}" for name in ("eu", "us")}
    with Queue(shards=urls) as queue:
        mail = queue.job(name="mail", unique=True)(lambda: None).options(shard="us", delay=60)
        flow = queue.job(name="flow", unique=True)(lambda: mail.enqueue_now().created)
        assert flow.options(shard="eu").enqueue_now().id == mail.enqueue_now().id
        assert (statuses(queue.drain()), caplog.text) == (["done"], "")
