"""
The next permit of a rate limit goes to the job that would be next anyway, and none goes unused while a job waits.

The rates are slow, so that only the time which a test lets pass counts. The simulation has fast ones.
"""

from __future__ import annotations

from collections import Counter
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sqlqueue import Delivery, Fixed, JobContext, Queue, Release
from sqlqueue.middleware import RateLimited, SkipIf, ThrottlesExceptions
from sqlqueue.testing import Clock
from tests.features.waiting.deploys import HOUR, hourly, labels
from tests.support.internals import RateOfEachWorker, Repairs, Throttle, asking, list_of, own_database, tables_of, take_permits
from tests.support.old_snapshot import look, old_snapshot
from tests.support.rows import jobs_in, keys_in, statements_of
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.sampled


# --- whose turn it is


def test_waiters_start_in_order_one_for_each_permit_and_leave_nothing_behind(fleet, observer):
    fleet.deploy(hourly())
    ids = fleet.push(*"abcd")
    assert fleet.work() == ["a"]
    assert [fleet.state(id) for id in ids[1:]] == [("blocked", 0)] * 3
    assert fleet.wait(HOUR / 2) == []
    assert [fleet.wait(HOUR / 2), fleet.wait(), fleet.wait()] == [["b"], ["c"], ["d"]]
    assert list(keys_in(observer, fleet.queue)) == ["rate:job/"]
    assert fleet.workers[0].counts["released"] == 3, "each waiter is refused once"


def test_a_burst_is_woken_at_once(fleet):
    fleet.deploy(hourly(burst=3))
    fleet.push(*"abcdefgh")
    assert [fleet.work(), fleet.wait(), fleet.wait(5 * HOUR)] == [["a", "b", "c"], ["d"], ["e", "f", "g"]]


def test_a_higher_priority_gets_the_next_permit(fleet):
    fleet.deploy(hourly())
    fleet.push(*labels("low", 30))
    fleet.work()
    fleet.push("urgent", priority=100)
    fleet.push("soon", priority=1, queue="other")
    assert fleet.work(4) == []
    assert [fleet.wait(), fleet.wait(), fleet.wait()] == [["urgent"], ["soon"], ["low1"]]


@pytest.mark.parametrize("key", [None, "shared", lambda context: "same"], ids=["no key", "string", "function"])
def test_fair_keys_take_turns(fleet, key):
    fleet.deploy(hourly(key=key))
    fleet.push(*labels("a", 30), fair_by="a")
    fleet.work()
    fleet.push("b0", "b1", fair_by="b")
    fleet.push("c0", fair_by="c")
    fleet.work(4)
    assert [label for _ in range(7) for label in fleet.wait()] == ["a1", "b0", "c0", "a2", "b1", "a3", "a4"]


@pytest.mark.parametrize(("backlog", "newcomer"), [("tenant", None), (None, "tenant")])
def test_jobs_without_a_fair_key_count_as_one_more_key(fleet, observer, backlog, newcomer):
    fleet.deploy(hourly())
    fleet.push(*"aaaaaa", fair_by=backlog)
    fleet.work()
    fleet.push(*"bb", fair_by=newcomer)
    fleet.work(4)
    started = "".join(label for _ in range(7) for label in fleet.wait())
    assert started in ("ababaaa", "babaaaa")
    assert list(keys_in(observer, fleet.queue)) == ["rate:job/"]


def test_a_job_that_waited_before_any_fair_key_gets_its_turn_once_it_is_the_oldest(fleet):
    fleet.deploy(hourly())
    fleet.push(*["older"] * 3, fair_by="tenant", delay=60)
    fleet.push("first", "waiter")
    assert fleet.work() == ["first"]
    fleet.wait(61)
    fleet.push(*["newer"] * 5, fair_by="tenant")
    fleet.work(4)
    started = [label for _ in range(4) for label in fleet.wait()]
    assert sorted(started) == ["older", "older", "older", "waiter"]


def test_the_rows_of_jobs_without_a_fair_key_end_with_their_list(fleet, observer):
    fleet.deploy(hourly())
    fleet.push(*"aa", fair_by="tenant")
    fleet.push(*"bb")
    fleet.work()
    assert fleet.queue.clear("default") == 3
    assert list(keys_in(observer, fleet.queue)) == ["rate:job/"]


def test_an_urgent_job_does_not_restart_the_turns_of_fair_keys(fleet):
    fleet.deploy(hourly())
    for key in "abc":
        fleet.push(*key * 5, fair_by=key)
    started = fleet.work(4)
    for _ in range(3):
        started += fleet.wait()
        fleet.push("urgent", priority=1, fair_by="a")
        started += fleet.work(4) + fleet.wait()
    assert sorted(started[1::2]) == ["a", "b", "c"]


def test_queues_come_in_the_order_of_the_worker(fleet):
    fleet.deploy(hourly(), queues=["first", "second", "last"])
    fleet.push(*labels("last", 30), queue="last", priority=5)
    fleet.work()
    fleet.push("second", queue="second")
    fleet.push("first", queue="first")
    fleet.push("urgent", queue="first", priority=1)
    fleet.work(4)
    assert [label for _ in range(4) for label in fleet.wait()] == ["urgent", "first", "second", "last1"]


def test_weighted_queues_share_the_permits(fleet):
    fleet.deploy(hourly(), queues={"heavy": 3, "light": 1})
    fleet.push(*["heavy"] * 30, queue="heavy")
    fleet.work()
    for _ in range(4):
        fleet.wait()
    fleet.push(*["light"] * 30, queue="light")
    fleet.work(4)
    assert Counter(label for _ in range(12) for label in fleet.wait()) == {"heavy": 9, "light": 3}


@pytest.mark.parametrize(("priority", "is_granted"), [(0, False), (1, True)])
def test_a_new_job_reserves_a_permit_only_if_it_comes_before_all_waiters(fleet, monkeypatch, priority, is_granted):
    fleet.deploy(hourly())
    fleet.push("a", "b")
    fleet.work()
    for name in ("AHEAD", "AHEAD_OF_WAITERS"):  # as if the permit came in a moment
        monkeypatch.setattr(f"sqlqueue._features.waiting.throttles.permits.{name}", timedelta(hours=1))
    monkeypatch.setattr("sqlqueue._model.runs.middleware.time", SimpleNamespace(sleep=lambda seconds: None))
    fleet.push("new", priority=priority)
    assert fleet.work(4) == ["new"] * is_granted


def test_each_key_has_its_own_waiters(fleet):
    fleet.deploy(hourly(key=lambda context: context.arguments["label"][0]))
    fleet.push("a0", "a1", "a2", "b0", "b1")
    assert [sorted(fleet.work()), sorted(fleet.wait()), fleet.wait()] == [["a0", "b0"], ["a1", "b1"], ["a2"]]


@pytest.mark.parametrize("key", ["x" * 150, "x" * 184, "ä" * 500, "a/lock", "a/wait/1", "%"])
def test_any_key_will_do(fleet, observer, key):
    fleet.deploy(hourly(key=key))
    _, waiting, _ = fleet.push("a", "b", "c")
    assert fleet.work() == ["a"]
    assert fleet.repair() == []
    assert fleet.queue.lookup(waiting).why_waiting[0].startswith("its rate limit is reached")
    assert fleet.queue.cancel(waiting)
    assert fleet.wait() == ["c"]
    assert len(keys_in(observer, fleet.queue).keys() - {f"cancelled:{waiting}"}) == 1  # the fleet's queue lacks the job's code


# --- permits that would go unused


@pytest.mark.parametrize("way", ["clear", "cancel", "delete", "by hand"])
def test_jobs_that_are_gone_hold_up_nobody(fleet, observer, way):
    queue = fleet.queue
    fleet.deploy(hourly())
    _, *ids = fleet.push(*labels("old", 20))
    fleet.work()
    if way == "clear":
        assert queue.clear("default") == 19
        assert list(keys_in(observer, queue)) == ["rate:job/"]
    elif way == "cancel":
        assert all(queue.cancel(id) for id in ids)
    with queue.begin() as session:
        if way == "delete":
            assert all(queue.delete(session, id) for id in ids)
        elif way == "by hand":
            session.execute(sa.delete(tables_of(queue).jobs))
    fleet.push("a", "b")
    fleet.work(4)
    assert [fleet.wait(), fleet.wait()] == [["a"], ["b"]]
    notes = {f"cancelled:{id}" for id in ids} if way == "cancel" else set()  # the fleet's queue lacks the job's code
    assert keys_in(observer, queue).keys() - notes == {"rate:job/"}


def test_jobs_that_outer_middleware_skips_need_no_permit(fleet):
    obsolete = set()
    fleet.deploy(SkipIf(lambda context: context.arguments["label"] in obsolete), hourly())
    obsolete.add("never")
    fleet.push("first", "never", *labels("later", 100), "last")
    assert fleet.work() == ["first"]
    assert fleet.workers[0].counts["discarded"] == 1
    obsolete.update(labels("later", 100))
    assert fleet.wait() + fleet.work(1) == ["last"]


def test_waiters_whose_deadline_has_passed_fail_and_hold_up_nobody(fleet):
    fleet.deploy(hourly())
    fleet.push("first", "second")
    (hopeless,) = fleet.push("hopeless", deadline=HOUR / 2)
    fleet.push(*labels("late", 10), deadline=1.5 * HOUR)
    fleet.push("last")
    fleet.work()
    assert fleet.state(hopeless)[0] == "failed", "the next permit comes too late for it"
    assert [fleet.wait(), fleet.wait() + fleet.work(1)] == [["second"], ["last"]]
    assert fleet.queue.failed.count(reason="deadline_exceeded") == 11


def test_the_waiters_of_a_paused_queue_hold_up_nobody(fleet):
    fleet.deploy(hourly())
    fleet.push(*labels("paused", 20), queue="bulk")
    fleet.push("other")
    fleet.work()
    fleet.queue.pause("bulk")
    fleet.work(2)
    assert fleet.wait() + fleet.work(3) == ["other"]


def test_waiters_stay_parked_while_no_slot_is_free(fleet):
    worker = fleet.deploy(hourly())
    fleet.push(*labels("a", 20))
    fleet.work()
    fleet.queue.pause("default")
    fleet.work(2)
    fleet.wait()
    fleet.repair()
    assert len(fleet.queue.find(state="blocked")) == 18
    fleet.queue.resume("default")
    assert fleet.work(4) == ["a1"]
    assert worker.counts["released"] == 19


@pytest.mark.parametrize("heir", ["the repair", "a worker that parks a job"])
def test_another_worker_takes_over_the_timer(fleet, heir):
    first = fleet.deploy(hourly())
    fleet.push(*"abcd")
    fleet.work()
    fleet.stop(first)
    fleet.deploy(hourly()).stalled.add("maintenance")
    if heir == "the repair":
        assert [fleet.wait(), fleet.repair()] == [[], ["b"]]
    else:
        fleet.push("e")
        fleet.work(1)
        assert fleet.wait() == ["b"]
    assert fleet.wait() == ["c"]


def test_a_worker_takes_over_the_timer_although_new_jobs_take_every_permit(fleet):
    first = fleet.deploy(hourly())
    fleet.push("first", "waiter")
    fleet.work()
    fleet.stop(first)
    fleet.deploy(hourly()).stalled.add("maintenance")
    fleet.push("new")
    fleet.work(1)
    for _ in range(3):
        Clock(fleet.queue).advance(HOUR)
        fleet.push("new")
        assert fleet.work(4) == ["new"]
        fleet.workers[0].now += HOUR + 1
        fleet.work()
    assert not fleet.workers[0].services.consumer.timer_set.timer_of("rate:job/").is_standby
    assert fleet.wait(HOUR) == ["waiter"]


def test_a_timer_fires_again_a_second_after_its_tick_has_failed(fleet, monkeypatch):
    def fail(*arguments):
        raise sa.exc.OperationalError("", {}, ConnectionError("the connection is lost"))

    fleet.deploy(hourly())
    fleet.push("a", "b")
    fleet.work()
    with monkeypatch.context() as patch:
        patch.setattr(Repairs, "tick", fail)
        assert fleet.wait() == []
    assert fleet.work(1.2) == ["b"]


def test_one_worker_wakes_the_waiters_for_all(fleet):
    for _ in range(3):
        worker = fleet.deploy(hourly())
        fleet.push(*labels("a", 4))
        worker.advance(0.5)
    for _ in range(3):
        assert len(fleet.wait()) == 1
    assert sum(worker.services.consumer.timer_set.timer_of("rate:job/") is not None for worker in fleet.workers) == 1
    assert sum(worker.counts["released"] for worker in fleet.workers) == 11


def test_a_woken_job_is_claimed_at_once_although_searches_are_slow(fleet, monkeypatch):
    """The job is back at its old position, which a claim without a search would not read."""
    fleet.deploy(hourly())
    fleet.push(*"abc")
    fleet.work()
    monkeypatch.setattr("sqlqueue._consumer.search_budget.Budget.pause", lambda *arguments, **options: 5.0)
    assert fleet.wait() == ["b"]


def wake_a_job_of_a_second_queue(fleet, monkeypatch, first, second):
    """The worker with the `first` queues has the timer, and no worker may search. Returns the jobs that start."""
    fleet.deploy(hourly(), queues=first)
    fleet.push(*"ab", queue="low")
    assert fleet.work() == ["a"]
    fleet.deploy(hourly(), queues=second)
    fleet.push(*"cd", queue="high")
    fleet.work(1)
    assert fleet.wait() == ["b"]
    with monkeypatch.context() as patch:
        patch.setattr("sqlqueue._consumer.search_budget.Budget.pause", lambda *arguments, **options: 5.0)
        return fleet.wait()


def test_workers_that_take_all_queues_of_a_key_need_no_search_for_a_woken_job(fleet, monkeypatch):
    assert wake_a_job_of_a_second_queue(fleet, monkeypatch, ["low", "high"], ["high", "low"]) == ["c"]


def test_a_job_that_a_worker_of_another_queue_has_woken_is_found_within_seconds(fleet, monkeypatch):
    assert wake_a_job_of_a_second_queue(fleet, monkeypatch, ["low"], ["high"]) + fleet.work(5) == ["c"]


def test_one_refusal_answers_the_jobs_behind_it_but_none_that_could_come_first(fleet, monkeypatch):
    asked, take_permits = [], asking.take_permits
    monkeypatch.setattr(asking, "MAX_REMEMBERED", HOUR)
    monkeypatch.setattr(asking, "take_permits", lambda *args, **options: asked.append(1) or take_permits(*args, **options))
    fleet.deploy(hourly())
    fleet.push(*labels("a", 30))
    assert (fleet.work(), len(asked)) == (["a0"], 2)
    fleet.push("urgent", priority=1)
    assert (fleet.work(4), len(asked)) == ([], 3)
    assert [fleet.wait(), fleet.wait()] == [["urgent"], ["a1"]]


def test_a_permit_costs_no_more_statements_behind_a_longer_backlog(fleet):
    worker = fleet.deploy(hourly())
    counts = []
    for count in (10, 600):
        fleet.push(*labels("a", count))
        fleet.work(4)
        fleet.wait()
        with statements_of(own_database(worker.worker.queue).engine) as sent:
            assert len(fleet.wait()) == 1
        counts.append(len([statement for statement, _ in sent if tables_of(fleet.queue).keys.name in statement]))
    assert counts[0] == counts[1] > 0


# --- deploys


@pytest.mark.parametrize("key", [None, "shared", lambda context: "same"], ids=["no key", "string", "function"])
def test_a_raised_limit_applies_within_seconds(fleet, key):
    old = fleet.deploy(RateLimited(1, per=24 * HOUR, key=key))
    fleet.push(*"abcd")
    fleet.work()
    fleet.stop(old)
    fleet.deploy(RateLimited(1, per=60, key=key))
    assert fleet.repair() == []
    assert [fleet.wait(61), fleet.wait(60)] == [["b"], ["c"]]


def test_a_raised_limit_applies_to_the_waiters_of_several_queues(fleet):
    old = fleet.deploy(RateLimited(1, per=24 * HOUR))
    fleet.push("a", "b")
    fleet.work()
    fleet.push("c", queue="other")
    fleet.work(4)
    fleet.stop(old)
    fleet.deploy(RateLimited(1, per=60), queues=["default", "other"])
    assert [fleet.repair(), fleet.wait(61), fleet.wait(60)] == [[], ["b"], ["c"]]


def test_a_raised_limit_applies_to_a_job_that_is_pushed_after_the_deploy(fleet):
    old = fleet.deploy(RateLimited(1, per=24 * HOUR))
    fleet.push("a")
    fleet.work()
    fleet.stop(old)
    fleet.deploy(RateLimited(1, per=60))
    fleet.push("b")
    assert fleet.repair() == []
    assert fleet.wait(61) == ["b"]


def test_a_lowered_limit_applies_from_the_next_permit_on(fleet):
    old = fleet.deploy(RateLimited(1, per=60))
    fleet.push(*"abcd")
    fleet.work()
    fleet.stop(old)
    fleet.deploy(hourly())
    assert fleet.wait(60) + fleet.repair() == ["b"]
    assert [fleet.wait(60), fleet.wait()] == [[], ["c"]]


def test_a_removed_limit_lets_its_waiters_go(fleet, observer):
    old = fleet.deploy(hourly(), others={"other": [hourly()]})
    fleet.push(*labels("a", 100))
    fleet.work()
    fleet.stop(old)
    fleet.deploy(others={"other": [hourly()]})
    assert fleet.repair() == labels("a", 100)[1:]
    assert list(keys_in(observer, fleet.queue)) == ["rate:job/"]


def test_jobs_that_share_a_key_at_different_rates_each_take_their_own_time(fleet):
    worker = fleet.deploy(RateLimited(1, per=60, key="api"), others={"costly": [hourly(key="api")]})
    fleet.push("costly", name="costly")
    fleet.push("a", "b")
    assert fleet.work() == ["costly"]
    assert [fleet.repair(), fleet.wait(120), fleet.wait(), fleet.wait(60)] == [[], [], ["a"], ["b"]]
    assert worker.counts["released"] == 2


def test_a_limit_that_middleware_creates_is_not_taken_for_a_changed_one(fleet):
    def limited(context, call_next):
        return hourly(key="made")(context, call_next)

    others = {"other": [RateLimited(1, per=1, key=lambda context: "any")]}
    first = fleet.deploy(limited, others=others)
    fleet.push(*"abc")
    assert fleet.work() + fleet.repair() == ["a"]
    assert first.counts["released"] == 2
    fleet.stop(first)
    second = fleet.deploy(limited, others=others)
    assert fleet.repair() + fleet.work(40) + fleet.wait(HOUR / 2) == []
    assert second.counts["released"] == 1, "it has to meet the limit once"
    assert fleet.wait(HOUR / 2) == ["b"]


def test_a_worker_of_another_application_wakes_no_job_before_its_permit(fleet, database):
    first = fleet.deploy(hourly())
    fleet.push(*"abc")
    fleet.work()
    with Queue(database.url) as other, SteppedWorker(other, "theirs") as stranger:
        stranger.advance(10)
    assert fleet.work() == []
    assert first.counts["released"] == 2


# --- together with other middleware


@pytest.mark.parametrize("keys", [(None, None), ("a", "b")], ids=["one key", "two keys"])
@pytest.mark.parametrize("order", [1, -1])
def test_two_limits_on_one_job_both_hold_and_waste_no_permit(fleet, keys, order):
    fleet.deploy(*[RateLimited(1, per=2 * HOUR, key=keys[0], burst=2), RateLimited(1, per=HOUR, key=keys[1])][::order])
    fleet.push(*labels("a", 10))
    starts = [len(fleet.work())] + [len(fleet.wait() + fleet.work(2)) for _ in range(8)]
    assert starts == [1, 1, 1, 0, 1, 0, 1, 0, 1]


@pytest.mark.parametrize("between", [[], [SkipIf(False)]], ids=["adjacent", "apart"])
def test_the_same_limit_twice_on_one_job_counts_once(fleet, between):
    fleet.deploy(hourly(), *between, hourly())
    fleet.push(*"abc")
    assert [fleet.work(), fleet.wait(), fleet.wait()] == [["a"], ["b"], ["c"]]


def test_each_call_of_a_limit_by_other_code_takes_a_permit(fleet):
    limiter = hourly(burst=3)

    def twice_more(context, call_next):
        return limiter(context, lambda: limiter(context, call_next))

    fleet.deploy(limiter, twice_more)
    fleet.push("a", "b")
    assert fleet.work() == ["a"]


def test_a_tenant_at_its_own_limit_uses_up_no_permit_of_the_shared_one(fleet):
    fleet.deploy(hourly(burst=2, key="all"), RateLimited(1, per=24 * HOUR, key=lambda context: context.arguments["label"][0]))
    fleet.push(*labels("a", 20), "b0")
    assert fleet.work() == ["a0", "b0"]


def test_a_job_that_needs_two_busy_limits_is_not_starved(fleet):
    left, right = hourly(key="left"), hourly(key="right")
    fleet.deploy(left, right, others={"left": [left], "right": [right]})
    fleet.push("left", name="left")
    fleet.work()
    fleet.wait(HOUR / 2)
    fleet.push("right", name="right")
    fleet.push("both")
    fleet.push(*labels("left", 10), name="left")
    fleet.push(*labels("right", 10), name="right")
    fleet.work(4)
    assert "both" in [label for _ in range(6) for label in fleet.wait(HOUR / 2) + fleet.work(1)]


def test_two_busy_limits_go_on_beside_a_newer_job_of_a_preferred_queue_that_needs_both(fleet):
    left, right = hourly(key="left"), hourly(key="right")
    fleet.deploy(left, right, queues=["high", "default"], others={"left": [left], "right": [right]})
    fleet.push(*labels("left", 3), name="left")
    fleet.work()
    fleet.wait(HOUR / 2)
    fleet.push(*labels("right", 3), name="right")
    assert fleet.work(4) == ["right0"]
    fleet.push("both", queue="high")
    fleet.work(4)
    starts = [fleet.wait(HOUR / 2) + fleet.work(4) for _ in range(6)]
    assert starts[:2] == [["left1"], ["right1"]], "no permit is kept for a job that could not take it"
    assert sorted(fleet.started) == ["both", *labels("left", 3), *labels("right", 3)]


def test_a_lone_job_that_one_limit_has_woken_takes_the_permit_that_the_other_has_kept(queue):
    """That permit is later than a new job may reserve it. On a fast database the two limits would refuse the job in turn, for ever."""
    tables = tables_of(queue)
    kept, waking = (Throttle(key, timedelta(hours=1), 1) for key in ("rate:/kept", "rate:/waking"))
    job = Delivery(1, "job", "default", {}, 1, 1, "token", datetime.now(UTC), {})
    job.woken_for = list_of(waking.key)

    def ask(connection):
        (first,) = take_permits(connection, tables, [kept], [job])
        planned = first.at + timedelta(milliseconds=195)
        connection.execute(sa.update(tables.keys).where(tables.keys.c.key == kept.key).values(expires_at=planned))
        return take_permits(connection, tables, [kept, waking], [job])

    (permit,) = own_database(queue).write(ask)
    assert permit.refused_by is None


def test_a_job_waits_for_the_delay_that_outer_middleware_gives_it(fleet):
    def patient(context):
        try:
            yield
        except Release as release:
            raise Release(release.delay + HOUR) from None

    fleet.deploy(patient, hourly())
    _, waiting = fleet.push("a", "b")
    fleet.work()
    assert fleet.state(waiting) == ("delayed", 0)
    assert [fleet.wait(), fleet.wait() + fleet.work(4)] == [[], ["b"]]


def test_waiters_keep_their_turn_and_hold_no_slot(fleet):
    fleet.deploy(hourly(), limit=1, limit_key=lambda context: "one")
    fleet.push("a0", "a1", "a2", ordered_by="a")
    fleet.push("b0", "b1")
    assert [fleet.work(1)] + [fleet.wait() + fleet.work(1) for _ in range(4)] == [["a0"], ["a1"], ["a2"], ["b0"], ["b1"]]


def test_a_chunk_takes_one_permit_and_is_woken_whole(fleet, database, observer):
    calls, queue = [], fleet.stack.enter_context(Queue(database.url, queue_middleware={"default": [hourly()]}))

    @queue.chunked(name="index", size=4)
    def index(numbers: list[int]):
        calls.append(numbers)

    for number in range(10):  # each is refused alone
        with queue.begin() as session:
            index.push(session, number)
        queue.drain()
    for _ in range(3):
        Clock(queue).advance(HOUR)
        queue.drain().assert_all_done()
    assert calls == [[0], [1, 2, 3, 4], [5, 6, 7, 8], [9]]
    assert jobs_in(observer, queue) == {}


# --- a rate for each worker


def test_each_worker_uses_its_own_rate_also_one_that_comes_later(fleet):
    first = fleet.deploy(RateOfEachWorker(1, per=HOUR))
    fleet.push(*labels("a", 20))
    assert fleet.work() == ["a0"]
    second = fleet.deploy(RateOfEachWorker(1, per=HOUR))
    assert fleet.repair() == ["a1"]
    assert [fleet.wait(), fleet.wait()] == [["a2", "a3"], ["a4", "a5"]]
    assert [dict(+worker.counts) for worker in (first, second)] == [{"done": 3, "released": 19}, {"done": 3}]


def test_a_worker_has_one_rate_for_all_its_queues_and_wakes_no_job_of_another_queue(fleet):
    mail = fleet.deploy(RateOfEachWorker(1, per=HOUR), queues=["mail", "bulk"])
    fleet.deploy(RateOfEachWorker(1, per=HOUR), queues=["idle"])
    fleet.push("mail0", "mail1", queue="mail")
    fleet.push("bulk0", queue="bulk")
    assert fleet.work() + fleet.repair() == ["mail0"]
    assert mail.counts["released"] == 2
    assert sorted(len(fleet.wait() + fleet.work(1)) for _ in range(2)) == [1, 1]


# --- circuit breakers


def breaker(pause=HOUR):
    return ThrottlesExceptions(1, per=60, pause=pause)


def test_after_a_pause_the_jobs_start_in_their_order(fleet, observer):
    fleet.deploy(breaker(), max_attempts=1)
    fleet.push("broken", max_attempts=1)
    ids = fleet.push(*labels("a", 30))
    assert fleet.work() == ["broken"]
    assert fleet.state(ids[0]) == ("blocked", 0)
    assert fleet.queue.lookup(ids[0]).why_waiting[0].startswith("its circuit breaker has paused it: a pause of 3,600 s for job, until 2")
    fleet.push("urgent", priority=1)
    assert fleet.work(4) + fleet.wait(HOUR / 2) == []
    assert fleet.wait(HOUR / 2) == ["urgent", *labels("a", 30)]
    assert list(keys_in(observer, fleet.queue)) == ["exceptions:job/"]


@pytest.mark.parametrize(("counted", "calls"), [(ConnectionError, 2), (KeyError, 5)])
def test_the_errors_of_a_step_with_its_own_retries_count(queue, counted, calls):
    called = []

    def call():
        called.append(1)
        raise ConnectionError

    @queue.job(name="job", middleware=[ThrottlesExceptions(2, per=60, on=counted)])
    def job(context: JobContext):
        context.retrying(max_attempts=4, backoff=Fixed(HOUR)).step("call", call)

    with queue.begin() as session:
        queue.push_many(session, [job.bind()] * 5)
    queue.drain()
    assert len(called) == calls


@pytest.mark.parametrize("after", [[breaker(60)], []], ids=["shortened", "removed"])
def test_a_deploy_ends_a_long_pause(fleet, after):
    old = fleet.deploy(breaker())
    fleet.push("broken", max_attempts=1)
    fleet.push(*"abc")
    fleet.work()
    fleet.stop(old)
    fleet.deploy(*after)
    assert [fleet.repair(), fleet.wait(60)] == ([[], ["a", "b", "c"]] if after else [["a", "b", "c"], []])


# --- what operators see


@pytest.mark.parametrize(
    ("limiter", "words"),
    [
        (RateLimited(100, per=24 * HOUR, key="mail"), "one start every 864 s for the key mail, the next at 2"),
        (RateOfEachWorker(1, per=HOUR), "one start every 3,600 s on each worker"),
    ],
)
def test_why_it_is_waiting_names_the_limit(fleet, limiter, words):
    worker = fleet.deploy(limiter)
    _, waiting = fleet.push("a", "b")
    fleet.work()
    job = worker.worker.queue.lookup(waiting)
    assert job.why_waiting[0].startswith(f"its rate limit is reached: {words}")
    assert (job.state, job.worker, job.available_at) == ("blocked", None, None)


# --- an old snapshot


@pytest.mark.databases("postgresql")
def test_under_an_old_snapshot_no_row_is_rewritten_for_each_permit(fleet, observer, database):
    def places():
        keys = tables_of(fleet.queue).keys
        query = sa.select(keys.c.key, sa.literal_column("CAST(ctid AS text)")).where(keys.c.key.in_(["pace:job/", "behind:rate:job//lock"]))
        with observer.connect() as connection:
            return dict(connection.execute(query).all())

    def next_permit():
        keys = tables_of(fleet.queue).keys
        with observer.connect() as connection:  # the clock of tests would rewrite all rows
            connection.execute(keys.update().where(keys.c.key.like("rate:%")).values(expires_at=sa.func.now(), owner=None))
        worker.now += 20
        return fleet.work()

    worker = fleet.deploy(RateLimited(1, per=20))
    worker.stalled.add("maintenance")
    with old_snapshot(database.url):
        for _ in range(3):
            look(worker.worker.queue, worker)
        fleet.push(*labels("a", 20))
        fleet.work()
        assert [next_permit() for _ in range(5)] == [["a1"], ["a2"], ["a3"], ["a4"], ["a5"]]
        before = places()
        assert [next_permit(), next_permit()] == [["a6"], ["a7"]]
        fleet.push("urgent", priority=1)
        fleet.work(1)
        assert [next_permit(), next_permit()] == [["urgent"], ["a8"]]
        assert places() == before
        assert len(before) == 2
