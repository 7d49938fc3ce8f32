"""
Options that do not do what a job with steps may expect of them are refused or warned of.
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


def deposits(shop, balance, **options):
    @shop.job(name="deposit", middleware=[WithoutOverlapping()], **options)
    def deposit(context: JobContext, amount: int) -> None:
        before = context.step("read", lambda: balance[-1])
        context.step("write", balance.append, before + amount)

    deposit.enqueue_now(1)
    deposit.enqueue_now(2)
    return statuses(shop.drain(stopping=True))


@pytest.mark.any_database
def test_a_lock_that_lasts_only_for_one_run_fails_the_job_before_its_first_step(shop):
    balance = [0]
    assert (deposits(shop, balance), balance) == (["failed"] * 2, [0])
    for job in shop.failed.list():
        assert ("ordered_by" in job.error_message, shop.lookup(job.id).steps) == (True, ())


@pytest.mark.any_database
def test_an_order_key_keeps_the_steps_of_such_jobs_apart(shop):
    balance = [0]
    deposits(shop, balance, ordered_by="account")
    assert balance == [0, 1, 3]


@pytest.mark.any_database
def test_a_job_that_was_suspended_before_it_had_that_lock_may_finish(shop, database, clock):
    def flow(context):
        context.sleep("nap", 60)
        context.step("ship", str)

    start(shop, flow)
    shop.drain()
    clock.advance(61)
    with Queue(database.url, middleware=[WithoutOverlapping()]) as deployed:
        start(deployed, flow)
        assert sorted(statuses(deployed.drain())) == ["done", "failed"]


def test_a_job_with_the_same_id_on_another_shard_is_not_the_pusher(file_with_tables, tmp_path, caplog):
    urls = {name: f"sqlite:///{shutil.copyfile(file_with_tables, tmp_path / name)}" for name in ("eu", "us")}
    with Queue(shards=urls) as queue:
        mail = queue.job(name="mail", unique=True)(lambda: None).options(shard="us", delay=60)
        flow = queue.job(name="flow", unique=True)(lambda: mail.enqueue_now().created)
        assert flow.options(shard="eu").enqueue_now().id == mail.enqueue_now().id
        assert (statuses(queue.drain()), caplog.text) == (["done"], "")
