"""
A job that names a shard runs there or is refused, also if a worker pushes it.
"""

from __future__ import annotations

import pytest
from sqlalchemy.orm import Session

from sqlqueue import NotTransactional, OptionError, Worker, batch, chain
from sqlqueue.testing import Clock
from tests.support.apps import sharded_shop as shop
from tests.support.apps.sharded_shop import notes

pytestmark = pytest.mark.databases("sqlite")
HOURLY = {"every": 3600, "catch_up": True}


def run_schedules(queue):
    for _ in range(2):
        Worker(queue, stop_when_empty=True).run()
        for shard in map(queue.shard, queue.shards):
            for schedule in shard.schedules.list():
                shard.schedules.run(schedule.name)


@pytest.mark.integration
@pytest.mark.parametrize("decorated", [{}, {"shard": "us"}])
def test_the_schedule_of_a_decorator_follows_a_route(queue, engines, caplog, decorated):
    queue.job(name="write", schedule="0 0 1 1 *", **decorated)(shop.write)
    queue.route("write", shard="eu")
    run_schedules(queue)
    assert notes(engines) == {"eu": ["eu written"], "us": []}
    assert [record.message for record in caplog.records if record.levelname == "ERROR"] == []


def test_a_schedule_follows_a_route_that_comes_after_it(queue, write, engines):
    queue.schedule("yearly", "0 0 1 1 *", chain(write.bind("one"), write.bind("two")))
    queue.route(write, shard="eu")
    run_schedules(queue)
    assert notes(engines) == {"eu": ["eu one", "eu two"], "us": []}


@pytest.mark.parametrize(("named", "routed", "message"), [("us", "eu", "different shards"), (None, "ue", "does not have")])
def test_a_worker_does_not_start_with_a_route_that_a_schedule_cannot_follow(queue, write, named, routed, message):
    queue.schedule("hourly", write.bind(), shard=named, **HOURLY)
    queue.route(write, shard=routed)
    with pytest.raises(OptionError, match=f"schedule hourly .*{message}"):
        Worker(queue.shard("eu"), stop_when_empty=True).run()


def test_a_link_a_callback_or_a_stored_schedule_for_another_shard_is_refused(queue, write, engines):
    queue.route(far := queue.job(name="far")(shop.write), shard="us")
    with Session(engines["eu"]) as session:
        for call in (
            chain(write.bind(), far.bind()).push,
            batch([write.bind()], on_finish=far.bind()).push,
            lambda on: queue.schedules.set(on, "hourly", far.bind(), **HOURLY),
        ):
            with pytest.raises(NotTransactional, match="eu and us"):
                call(session)


def test_what_was_stored_before_a_route_stays_on_its_shard(queue, write, engines):
    with Session(engines["eu"]) as session, session.begin():
        batch([chain(write.bind("first"), write.bind("link"))], on_finish=write.bind("callback")).push(session)
        queue.schedules.set(session, "hourly", write.bind("schedule"), **HOURLY)
    queue.route(write, shard="us")
    queue.drain().assert_all_done()
    Clock(queue).advance(hours=1)
    queue.drain().assert_all_done()
    assert notes(engines) == {"eu": ["eu first", "eu link", "eu callback", "eu schedule"], "us": []}


def test_an_on_failure_job_names_a_shard_only_together_with_its_job(queue, write, engines):
    fail = queue.job(name="fail", max_attempts=1, on_failure=write)(lambda: 1 / 0)
    queue.route(write, shard="us")
    with pytest.raises(OptionError, match="fail: on_failure is write, which names shard us"):
        Worker(queue, stop_when_empty=True).run()
    queue.route(fail, shard="us")
    fail.enqueue_now()
    Worker(queue, stop_when_empty=True).run()
    assert notes(engines) == {"eu": [], "us": ["us written"]}
