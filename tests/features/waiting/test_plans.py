"""
R2, I3: numbers that functions give. The newest answer holds, also for jobs that are parked.
"""

import pytest

from sqlqueue import Fixed, JobContext, OptionError, Queue
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.features.waiting.deploys import HOUR, hourly, labels
from tests.support.stepped import SteppedWorker
from tests.support.steps import start, statuses
from tests.support.workers import Gate, eventually, working


def tenant(context):
    return context.arguments["label"][0]


def by_plan(plans, **options):
    return RateLimited(lambda context: plans[tenant(context)], per=HOUR, key=tenant, **options)


@pytest.fixture
def shop(queue, database):
    with Queue(database.url, backoff=Fixed(0)) as shop:
        yield shop


def test_each_tenant_has_the_rate_and_burst_of_its_plan(fleet):
    plans = {"a": 1, "b": 4}
    fleet.deploy(by_plan(plans, burst=lambda context: plans[tenant(context)]))
    fleet.push(*labels("a", 9), *labels("b", 9))
    assert sorted(fleet.work()) == ["a0", *labels("b", 4)]
    assert sorted(fleet.wait()) == ["a1", "b4", "b5", "b6", "b7"]


def test_a_raised_rate_reaches_parked_jobs_and_an_unchanged_one_wakes_none(fleet):
    plans = {"a": 1, "b": 1}
    worker = fleet.deploy(by_plan(plans))
    fleet.push(*labels("a", 3), *labels("b", 3))
    assert sorted(fleet.work() + fleet.repair() + fleet.repair()) == ["a0", "b0"]
    assert worker.counts["released"] == 4
    plans["a"] = 60
    assert [fleet.repair(), fleet.wait(61), fleet.wait(61)] == [[], ["a1"], ["a2"]]


def test_a_lowered_rate_holds_from_the_next_start(fleet):
    plans = {"a": 60}
    fleet.deploy(by_plan(plans))
    fleet.push(*labels("a", 3))
    fleet.work()
    plans["a"] = 1
    assert [fleet.repair(), fleet.wait(120), fleet.wait()] == [[], [], ["a1"]]


@pytest.mark.parametrize("is_deploy", [False, True])
def test_a_debt_is_converted_and_not_forgiven(fleet, is_deploy):
    plans = {"a": 1}
    old = fleet.deploy(hourly(cost=101) if is_deploy else by_plan(plans, cost=101))
    fleet.push("a0", "a1")
    assert fleet.work() + fleet.repair() + fleet.repair() == ["a0"]
    plans["a"] = 100
    if is_deploy:
        fleet.stop(old)
        fleet.deploy(hourly(100))
    assert [fleet.repair(), fleet.wait(), fleet.wait(40)] == [[], [], ["a1"]]


def test_a_lower_burst_makes_no_debt_of_permits_that_were_saved_up(fleet):
    plans = {"a": 50}
    fleet.deploy(by_plan(plans, burst=lambda context: plans["a"]))
    fleet.push(*labels("a", 51))
    assert len(fleet.work()) == 50
    plans["a"] = 1
    assert [fleet.repair(), fleet.wait()] == [[], ["a50"]]


def test_a_debt_of_a_rate_that_no_job_declares_outlasts_a_restart(shop):
    def flow(context):
        tokens = RateLimited(1, per=HOUR, key="made in the handler")
        context.step("ask", context.spend, tokens, 100)
        context.acquire("more", tokens)

    id = start(shop, flow)
    for _ in range(2):
        with SteppedWorker(shop) as worker:
            worker.advance(20)
        assert worker.counts["released"] == 1
    assert "with a debt of 98" in shop.lookup(id).why_waiting[-1]


@pytest.mark.parametrize("has_worker", [False, True])
def test_a_raised_rate_reaches_a_job_that_waits_between_steps(shop, has_worker):
    plans = {"flow": 1}
    tokens = RateLimited(lambda context: plans[context.name], per=HOUR, key=lambda context: context.name)
    id = start(shop, lambda context: (context.step("ask", context.spend, tokens, 100), context.acquire("more", tokens)))
    assert statuses(shop.drain()) == ["released"]
    assert not shop.drain()
    plans["flow"] = 10**9
    if has_worker:
        with working(shop):
            eventually(lambda: shop.get(id) is None)
    else:
        shop.drain().assert_all_done()


def test_a_raised_limit_wakes_parked_jobs_and_a_lowered_one_cuts_none_short(shop):
    plans = {"a": 1, "b": 2}
    gates = {label: Gate() for label in (*labels("a", 5), *labels("b", 3))}
    running = []

    @shop.job(name="export", limit=lambda context: plans[tenant(context)], limit_key=tenant)
    def export(label: str):
        running.append(label)
        gates[label].pass_through()

    ids = {label: export.enqueue_now(label).id for label in gates}

    def are_blocked(*labels):
        return all(shop.lookup(ids[label]).state == "blocked" for label in labels)

    def end(label):
        gates[label].open()
        eventually(lambda: shop.get(ids[label]) is None)

    with working(shop, concurrency=10):
        try:
            eventually(lambda: len(running) == 3 and are_blocked("a1", "a2", "a3", "a4", "b2"))
            plans["a"] = 3
            eventually(lambda: len(running) == 5 and are_blocked("a3", "a4"))
            plans["a"] = 1
            end("a0")
            end("a1")
            eventually(lambda: are_blocked("a3", "a4"))
            assert sorted(running) == ["a0", "a1", "a2", "b0", "b1"]
            end("a2")
            eventually(lambda: len(running) == 6 and are_blocked("a4"))
        finally:
            for gate in gates.values():
                gate.open()


def test_no_series_runs_on_under_a_limit_that_may_change(shop):
    leads = []

    @shop.job(name="export", limit=lambda context: 2)
    def export(context: JobContext):
        leads.append(context._job.delivery.lead)

    with shop.begin() as session:
        shop.push_many(session, [export.bind()] * 200)
    with working(shop):
        eventually(lambda: len(leads) == 200)
    assert set(leads) == {None}


@pytest.mark.any_database
@pytest.mark.parametrize("option", ["limit", "rate", "burst", "cost"])
@pytest.mark.parametrize(
    ("function", "message"), [(lambda context: {}["plan"], "plan"), (lambda context: None, "function returns must be")]
)
def test_an_error_of_a_function_is_the_jobs_own(shop, option, function, message):
    numbers = {"limit": 1, "per": 1, "limit" if option == "rate" else option: function}
    options = {"limit": function} if option == "limit" else {"middleware": [RateLimited(**numbers)]}
    id = start(shop, print, max_attempts=2, **options)
    assert statuses(shop.drain()) == ["retrying", "failed"]
    assert message in shop.failed.get(id).error_message


def test_a_function_that_fails_for_a_parked_job_holds_up_no_other(fleet):
    plans = {"a": 1, "b": 1}
    fleet.deploy(by_plan(plans))
    fleet.push("a0", "a1", "b0", "b1")
    fleet.work()
    del plans["a"]
    plans["b"] = 10**9
    assert fleet.repair() == ["b1"]


@pytest.mark.any_database
def test_an_async_function_is_refused_at_once(shop):
    async def plan(context):
        return 1

    with pytest.raises(OptionError, match="plain function"):
        RateLimited(plan, per=1)
    with pytest.raises(OptionError, match="plain function"):
        start(shop, print, limit=plan)


@pytest.mark.any_database
def test_two_rates_with_functions_may_not_share_a_key(shop):
    requests = RateLimited(lambda context: 10, per=60, key="acme")
    tokens = RateLimited(lambda context: 10, per=60, key="acme")
    id = start(shop, print, middleware=[requests, tokens], max_attempts=1)
    shop.drain()
    Clock(shop).advance(1)
    assert "give each its own" in shop.failed.get(id).error_message
