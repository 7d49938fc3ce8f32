"""
Waiters of a rate limit that cannot run hold up no others, cost next to nothing, and all end once they can.
"""

from __future__ import annotations

import pytest

from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.features.waiting.deploys import HOUR, hourly, labels
from tests.support.internals import RateOfEachWorker, journal, own_database
from tests.support.old_snapshot import look, old_snapshot
from tests.support.rows import keys_in, statements_of

pytestmark = pytest.mark.sampled

BOTH_RATES = pytest.mark.parametrize("rate", [RateLimited, RateOfEachWorker])


def by_tenant():
    return hourly(key=lambda context: context.arguments["label"])


def park_tenants(fleet, count):
    """Each tenant gets two waiters in the queue "bulk". Returns the worker that has parked them."""
    worker = fleet.deploy(by_tenant(), queues=["bulk"])
    fleet.push(*labels("tenant", count) * 3, queue="bulk")
    assert len(fleet.work(1)) == count
    return worker


def statements_a_second(worker, seconds=60):
    with statements_of(own_database(worker.worker.queue).engine) as sent:
        worker.advance(seconds)
    return len(sent) / seconds


def take_no_jobs(worker, monkeypatch):
    """As if its slots always went to other jobs."""
    monkeypatch.setattr(worker.services.consumer.finder, "backed_off_queues", lambda: {"bulk"})


def poll_as_with_many_stuck_lists(monkeypatch):
    monkeypatch.setattr("sqlqueue._features.waiting.throttles.timers.TimerSet.stuck_interval", lambda timer_set: 2 * HOUR)


def pass_an_hour(fleet):
    return fleet.wait() + fleet.repair()


# --- many keys


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["paused", "no worker"])
def test_many_stuck_keys_hold_up_no_other_queue_after_a_restart(fleet, observer, cause):
    fleet.stop(park_tenants(fleet, 510))
    old = fleet.deploy(by_tenant())
    fleet.push(*["zoe"] * 4)
    assert fleet.work() == ["zoe"]
    fleet.stop(old)
    if cause == "paused":
        fleet.queue.pause("bulk")
    for _ in range(2):
        fleet.deploy(by_tenant(), queues=None if cause == "paused" else ["default"])
    assert [pass_an_hour(fleet), fleet.wait(), fleet.wait()] == [["zoe"]] * 3

    if cause == "paused":
        fleet.queue.resume("bulk")
    else:
        fleet.deploy(by_tenant())
    for started in (fleet.repair(), pass_an_hour(fleet)):
        assert sorted(started) == sorted(labels("tenant", 510))
    assert all(key.startswith("rate:") for key in keys_in(observer, fleet.queue))


@pytest.mark.slow
@pytest.mark.parametrize("worker_is", ["the same", "restarted", "of another queue"])
def test_the_keys_of_a_paused_queue_cost_less_than_three_statements_a_second(fleet, worker_is):
    fleet.queue.pause("bulk")
    fleet.push("unclaimed", queue="bulk")  # on MySQL and MariaDB any paused job makes each poll a statement longer
    idle = fleet.deploy(by_tenant())
    when_idle = statements_a_second(idle)
    fleet.stop(idle)
    fleet.queue.clear("bulk")
    fleet.queue.resume("bulk")
    worker = park_tenants(fleet, 100)
    fleet.queue.pause("bulk")
    fleet.work(2)
    assert pass_an_hour(fleet) == []
    if worker_is != "the same":
        fleet.stop(worker)
        worker = fleet.deploy(by_tenant(), queues=None if worker_is == "restarted" else ["default"])
    assert statements_a_second(worker) < when_idle + 3


def test_keys_that_wait_for_a_slot_cost_no_more_than_one(fleet, monkeypatch):
    costs = []
    for count in (1, 100):
        worker = park_tenants(fleet, count)
        take_no_jobs(worker, monkeypatch)
        assert pass_an_hour(fleet) == []
        costs.append(statements_a_second(worker))
        fleet.stop(worker)
        fleet.queue.clear("bulk")
    assert costs[1] <= costs[0]


def test_the_long_waits_of_another_application_cost_no_repairs(fleet):
    fleet.stop(park_tenants(fleet, 3))
    stranger = fleet.deploy(name="theirs", queues=["theirs"])
    assert stranger.services.consumer.repairs.find_stalls() == {}


def test_a_repair_locks_at_most_fifty_keys_at_a_time(fleet):
    fleet.stop(park_tenants(fleet, 51))
    Clock(fleet.queue).advance(HOUR)
    worker = fleet.deploy(by_tenant())
    with statements_of(own_database(worker.worker.queue).engine) as sent:
        worker.services.consumer.repairs.repair()
    assert sum("sqlqueue_jobs SET available_at" in statement for statement, _ in sent) == 2


def test_a_long_repair_lets_other_maintenance_in(fleet, monkeypatch):
    monkeypatch.setattr("sqlqueue._worker.upkeep.repairer.MAX_PER_RUN", 2)
    fleet.stop(park_tenants(fleet, 5))
    Clock(fleet.queue).advance(HOUR)
    worker = fleet.deploy(by_tenant())
    worker.stalled.add("claimer")
    worker.run_until(lambda: fleet.queue.find(state="pending"))
    assert len(fleet.queue.find(state="pending")) == 2
    worker.advance(0)
    assert len(fleet.queue.find(state="pending")) == 5


# --- stuck lists that move again


@BOTH_RATES
def test_waiters_go_on_within_seconds_after_a_long_pause(fleet, rate):
    fleet.deploy(rate(1, per=HOUR))
    fleet.push(*"abcd")
    fleet.work()
    fleet.queue.pause("default")
    fleet.work(2)
    assert pass_an_hour(fleet) + fleet.work(35) == []
    fleet.queue.resume("default")
    assert [fleet.repair(), pass_an_hour(fleet), fleet.wait()] == [["b"], ["c"], ["d"]]


@pytest.mark.databases("postgresql")
def test_a_list_also_gets_stuck_while_the_journal_keeps_it(fleet, database, observer):
    worker = fleet.deploy(RateLimited(1, per=20))
    worker.stalled.add("maintenance")
    with old_snapshot(database.url):
        for _ in range(3):
            look(worker.worker.queue, worker)
        fleet.push(*"abcd")
        fleet.work()
        fleet.queue.pause("default")
        assert fleet.work(2) + fleet.wait(20) + fleet.work(5) == []
        assert keys_in(observer, fleet.queue)["pace:job/"] == journal.FORWARDED
        assert worker.services.consumer.repairs.find_stalls() == {}


@BOTH_RATES
def test_a_list_needs_no_repair_after_a_long_wait_for_a_slot(fleet, monkeypatch, rate):
    """That holds for the only list that is stuck, and for any rate of each worker."""
    if rate is RateOfEachWorker:
        poll_as_with_many_stuck_lists(monkeypatch)
    worker = fleet.deploy(rate(1, per=HOUR))
    fleet.push(*"abc", queue="bulk")
    fleet.work()
    with monkeypatch.context() as patch:
        take_no_jobs(worker, patch)
        assert fleet.wait() + fleet.work(30) == []
    fleet.queue.cancel(fleet.queue.find(state="pending")[0].id)
    assert fleet.work(0.6) == ["c"]


def test_lists_that_move_again_do_not_prolong_the_interval_of_stuck_ones(fleet, monkeypatch):
    worker = park_tenants(fleet, 4)
    timer_set = worker.services.consumer.timer_set
    with monkeypatch.context() as patch:
        take_no_jobs(worker, patch)
        assert pass_an_hour(fleet) == []
    assert timer_set.stuck_interval() == 2
    assert len(fleet.work(6)) == 4
    assert timer_set.stuck_interval() == 0.5


def test_a_worker_looks_at_a_stuck_list_if_its_own_timer_is_outdated(fleet, monkeypatch):
    first = park_tenants(fleet, 1)
    Clock(fleet.queue).advance(HOUR)
    second = fleet.deploy(by_tenant())
    take_no_jobs(second, monkeypatch)
    second.advance(6)
    assert [len(worker.services.consumer.repairs.find_stalls()) for worker in (first, second)] == [1, 0]


@pytest.mark.parametrize("restarts", [False, True])
def test_an_urgent_waiter_does_not_rest_behind_a_job_that_gets_no_slot(fleet, monkeypatch, restarts):
    def take_only_urgent_jobs(worker):
        monkeypatch.setattr(worker.services.consumer.finder, "open", lambda lanes: [lane for lane in lanes if lane.priority])

    worker = park_tenants(fleet, 1)
    take_only_urgent_jobs(worker)
    poll_as_with_many_stuck_lists(monkeypatch)
    assert fleet.wait() + fleet.work(5) == []
    fleet.push("tenant0", "tenant0", queue="bulk", priority=1)
    assert fleet.work(4) == ["tenant0"]
    if restarts:
        fleet.stop(worker)
        take_only_urgent_jobs(fleet.deploy(by_tenant()))
    assert pass_an_hour(fleet) == ["tenant0"]


def test_a_woken_job_that_moves_to_a_paused_queue_holds_up_nobody(fleet):
    fleet.deploy(hourly())
    fleet.push("a")
    fleet.push("b", unique="b")
    fleet.push("c")
    fleet.work()
    for name in ("default", "bulk"):
        fleet.queue.pause(name)
    fleet.work(2)
    assert pass_an_hour(fleet) == []
    fleet.push("b", unique="b", on_conflict="replace", queue="bulk")
    fleet.queue.resume("default")
    assert fleet.repair() == ["c"]


# --- workers that know no such job, or do not stay


@pytest.mark.slow
@BOTH_RATES
def test_the_waiters_of_a_renamed_job_fail_like_other_unknown_jobs(fleet, observer, rate):
    old = fleet.deploy(rate(1, per=HOUR))
    fleet.push(*labels("a", 30), max_attempts=1)
    fleet.work()
    fleet.stop(old)
    for _ in range(2):
        fleet.deploy(rate(1, per=HOUR), name="renamed")
    assert pass_an_hour(fleet) == []
    assert fleet.queue.find(state="blocked") == []
    for _ in range(10):  # their free retries
        assert fleet.wait() + fleet.work(3) == []
    assert fleet.queue.failed.count() == 29
    assert all(key.startswith("rate:") for key in keys_in(observer, fleet.queue))


@BOTH_RATES
@pytest.mark.parametrize("settings", [{"max_jobs": 1}, {"stop_when_empty": True}], ids=str)
def test_short_lived_workers_run_waiters_before_a_later_backlog(fleet, rate, settings):
    old = fleet.deploy(rate(1, per=HOUR))
    fleet.push(*"abc")
    fleet.work()
    fleet.stop(old)
    for waiter in "bc":
        fleet.push("plain", "plain", name="plain")
        Clock(fleet.queue).advance(HOUR)
        worker = fleet.deploy(rate(1, per=HOUR), others={"plain": []}, settings=settings)
        assert fleet.work()[0] == waiter
        fleet.stop(worker)


def test_short_lived_workers_reach_more_keys_than_each_repairs(fleet, monkeypatch):
    monkeypatch.setattr("sqlqueue._worker.upkeep.repairer.MAX_PER_RUN", 1)
    fleet.stop(park_tenants(fleet, 3))
    started = []
    for _ in range(3):
        Clock(fleet.queue).advance(HOUR)
        worker = fleet.deploy(by_tenant(), settings={"max_jobs": 1})
        started += fleet.work()
        fleet.stop(worker)
    assert sorted(started) == labels("tenant", 3)
