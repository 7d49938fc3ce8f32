"""
Keys take turns among the due jobs of a queue and priority.
"""

import time
from collections import Counter
from datetime import UTC, datetime
from string import ascii_lowercase

import pytest
import sqlalchemy as sa

from sqlqueue import Fail, Fixed, OptionError, Queue, Worker, batch, chain
from sqlqueue.testing import Clock
from tests.support.clocks import ManualClock
from tests.support.internals import fairness, keys_remembered_by, own_database, tables_of
from tests.support.rows import Trap, at_commit, can_lock_rows, change, keys_in, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import work_off


@pytest.fixture
def ran():
    return []


@pytest.fixture
def job(queue, ran):
    @queue.job(name="job")
    def job(who: str, number: int = 0):
        ran.append(who)

    return job


def push(queue, job, backlogs, /, **options):
    """The key "-" stands for none. Each backlog is due later than the one before, although SQLite's clock only counts milliseconds."""
    with queue.begin() as session:
        for who, count in backlogs.items():
            keyed = job.options(fair_by=None if who == "-" else who, **options)
            queue.push_many(session, [keyed.bind(who, number) for number in range(count)])
            time.sleep(0.002)


def claim(queue, limit):
    return "".join(delivery.payload["who"] for delivery in queue.claim(limit=limit))


def test_keys_take_turns_and_each_keeps_its_order(queue, job):
    push(queue, job, {"c": 4, "a": 2, "-": 3, "b": 1})
    runs = queue.drain()
    assert "".join(run.arguments.who for run in runs) == "ca-bca-c-c"
    assert [run.arguments.number for run in runs if run.arguments.who == "c"] == [0, 1, 2, 3]


def test_keys_whose_jobs_are_due_at_the_same_time_take_turns_too(queue, job):
    push(queue, job, {"c": 4, "a": 2, "-": 3, "b": 1}, available_at=datetime(2020, 1, 1, tzinfo=UTC))
    assert "".join(run.arguments.who for run in queue.drain()) == "cab-ca-c-c"


@pytest.mark.parametrize(("backlog", "newcomer"), ["ab", "a-", "-b"])
def test_the_first_claim_has_the_newcomer_and_fills_all_slots(queue, job, backlog, newcomer):
    push(queue, job, {backlog: 50, newcomer: 1})
    deliveries = queue.claim(limit=10)
    assert "".join(one.payload["who"] for one in deliveries) == backlog + newcomer + backlog * 8
    assert {one.attempt for one in deliveries} == {1}
    assert [one.payload["number"] for one in deliveries if one.payload["who"] == backlog] == list(range(9))


@pytest.mark.integration
@pytest.mark.parametrize(("backlog", "newcomer"), ["ab", "a-", "-b"])
def test_a_busy_worker_starts_a_newcomer_soon(queue, backlog, newcomer):
    starts = {}

    @queue.job(name="job")
    def job(who: str, number: int):
        starts[who, number] = worker.now
        if (who, number) == (backlog, 40):
            push(queue, job, {newcomer: 1})
        worker.advance(0.01)

    push(queue, job, {backlog: 150})
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: (newcomer, 0) in starts)
    assert starts[newcomer, 0] - starts[backlog, 40] < 0.3


def test_priorities_and_queues_come_first(queue, job):
    push(queue, job, {"a": 2, "b": 2}, priority=-1)
    push(queue, job, {"c": 3, "a": 1}, priority=10)
    push(queue, job, {"d": 2}, priority=1)
    assert "".join(run.arguments.who for run in queue.drain()) == "caccddabab"


def test_keys_whose_jobs_are_delayed_take_no_slot(queue, job):
    push(queue, job, {"a": 5, "z": 5}, delay=60)
    push(queue, job, {"b": 6, "c": 6})
    assert claim(queue, 4) == "bcbc"
    Clock(queue).advance(61)  # which ends the leases too
    assert set(claim(queue, 4)) == set("abcz")


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("seconds", [0.01, 0.05, 0.3])
def test_slow_jobs_keep_half_of_the_slots_and_no_more(queue, seconds):
    @queue.job(name="job")
    def job(who: str, number: int):
        worker.now += seconds

    push(queue, job, {"slow": 20, "quick": 200})
    with SteppedWorker(queue, concurrency=4) as worker:
        slots, stuck = worker.services.slots, []
        worker.stalled = {"slots"}
        while worker.counts["done"] < 15:
            worker.advance(0.05)
            while waiting := slots.take():
                if waiting[0][0].delivery.payload["who"] == "quick":
                    slots.run(waiting)
                else:
                    stuck.append(waiting)
            assert len(stuck) == 2
        for waiting in stuck:
            slots.run(waiting)


@pytest.mark.databases("sqlite")
def test_a_slow_newcomer_is_not_prefetched_like_quick_jobs(queue, job):
    push(queue, job, {"quick": 2500})
    with SteppedWorker(queue, concurrency=4) as worker:
        worker.run_until(lambda: worker.counts["done"] > 100)
        push(queue, job, {"slow": 100})
        worker.now += 0.1
        held = worker.services.in_flight.running
        worker.run_until(lambda: any(one.delivery.payload["who"] == "slow" for one in held()))
        assert sum(one.delivery.payload["who"] == "slow" for one in held()) == 2


@pytest.mark.integration
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("keys", "count"), [(1, 30), (30, 1), (30, 10)])
def test_jobs_that_are_not_prefetched_get_their_turns(queue, keys, count):
    starts = []

    @queue.job(name="job")
    def job(who: str, number: int):
        if who == "once":
            starts.append(worker.now)
        worker.advance(0.005)

    push(queue, job, {f"key{number}": 1500 // keys for number in range(keys)})
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.run_until(lambda: worker.counts["done"] > 100)
        push(queue, job, {"once": count}, max_attempts=1)
        pushed = worker.now
        worker.run_until(lambda: len(starts) == count)
    assert starts[-1] - pushed < 2 + count * (keys + 1) * 0.005


@pytest.mark.databases("sqlite")
def test_more_keys_than_a_consumer_remembers_all_get_turns(queue, job, monkeypatch):
    monkeypatch.setattr(fairness, "MAX_KEYS_PER_SEARCH", 4)
    monkeypatch.setattr(fairness, "MAX_KEYS", 6)
    remembered, search = [], fairness.FairLane.search

    def searching(lane, *arguments, **options):
        search(lane, *arguments, **options)
        remembered.append(keys_remembered_by(lane))

    monkeypatch.setattr(fairness.FairLane, "search", searching)
    push(queue, job, dict.fromkeys(ascii_lowercase, 10))
    clock, served = ManualClock(queue), ""
    for _ in range(40):
        clock.now += 0.1
        served += claim(queue, 1)
    assert set(served) == set(ascii_lowercase)
    assert max(remembered) <= 6 + 4


@pytest.mark.databases("sqlite", "postgresql")
def test_many_keys_are_all_served_before_any_is_done(queue, job, ran):
    push(queue, job, {f"key {number}": 8 for number in range(210)})
    assert work_off(queue).counts == {"done": 1680}
    assert len(set(ran[:1100])) == 210


def test_two_workers_that_claim_at_once_are_both_fair(queue, job, engine):
    if not can_lock_rows(engine):
        pytest.skip("one transaction at a time writes here")
    push(queue, job, {"a": 20, "b": 20, "-": 20})
    with Queue(engine) as other:
        second = []
        with at_commit(own_database(queue).engine, Trap(lambda connection: second.append(claim(other, 6)))):
            assert claim(queue, 6) == "ab-ab-"
    assert sorted(second[0]) == sorted("ab-ab-")


def test_a_key_whose_jobs_are_parked_holds_nobody_up_and_keeps_its_order(queue, ran):
    job = queue.job(name="job")(lambda who, number: ran.append((who, number)))
    push(queue, job, {"a": 30}, ordered_by="line")
    push(queue, job, {"b": 30, "c": 1})
    assert work_off(queue, concurrency=3).counts == {"done": 61}
    assert ("c", 0) in ran[:3]
    assert [number for who, number in ran if who == "a"] == list(range(30))


def test_a_newcomer_passes_tenants_with_limits_of_their_own(queue, ran):
    job = queue.job(name="job", limit=2, limit_key=lambda context: context.arguments["who"])(lambda who, number: ran.append(who))
    push(queue, job, dict.fromkeys("abcde", 10) | {"z": 1})
    assert work_off(queue, concurrency=4).counts == {"done": 51}
    assert "z" in ran[:12]


@pytest.mark.integration
@pytest.mark.parametrize(("limit", "backlog", "newcomer"), [(1, "a", "b"), (1, "b", "a"), (2, "-", "a"), (3, "b", "a")])
def test_keys_take_turns_at_a_limit_that_they_share(queue, observer, ran, limit, backlog, newcomer):
    job = queue.job(name="job", limit=limit)(lambda who, number: ran.append((who, number)))
    push(queue, job, {backlog: 16})
    with SteppedWorker(queue, concurrency=5) as worker:
        worker.stalled = {"slots"}
        worker.advance(0.2)
        push(queue, job, {newcomer: 3})
        worker.advance(0.2)
        assert queue.stats()[0].blocked == 19 - limit
        worker.stalled = set()
        worker.run_until(lambda: len(ran) == 19)
    assert (newcomer, 2) in ran[: 6 + 2 * limit]
    assert [number for who, number in ran if who == backlog] == list(range(16))
    assert not keys_in(observer, queue)


def test_keys_share_chunks(queue):
    calls = []
    job = queue.chunked(name="job", size=6)(lambda items: calls.append("".join(sorted(items))))
    with queue.begin() as session:
        queue.push_many(session, [job.options(fair_by=who).bind(who) for who in "a" * 12 + "b" * 6])
    queue.drain()
    assert calls == ["aaabbb", "aaabbb", "aaaaaa"]


def test_retries_and_members_of_batches_take_turns(queue, ran):
    @queue.job(name="job", backoff=Fixed(10))
    def job(who: str):
        ran.append(who)
        assert len(ran) > 4

    with queue.begin() as session:
        batch([job.options(fair_by=who).bind(who) for who in "aaab"]).push(session)
    queue.drain()
    Clock(queue).advance(11)
    queue.drain()
    assert "".join(ran) == "abaa" * 2


def test_a_job_that_sql_has_moved_counts_as_without_a_key(queue, job, observer):
    push(queue, job, {"a": 5, "b": 5}, priority=1)
    with queue.begin() as session:
        moved = job.options(fair_by="c").push(session, "c").id
    change(observer, queue, [moved], priority=1)
    assert claim(queue, 3) == "abc"


@pytest.mark.parametrize("key", ["o'neil\\%s:x?", "Zoë & co", "x" * 190, "x" * 191, "a/0/b", "~"])
def test_any_text_is_a_key(queue, job, key):
    push(queue, job, {"a": 4, key: 2}, queue="q" * 80, priority=-100)
    assert [one.payload["who"] for one in queue.claim(limit=4)] == ["a", key, "a", key]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("key", ["", 7, b"a", "\ud800"])
def test_other_values_are_refused(job, key):
    with pytest.raises(OptionError, match="fair_by must be a non-empty string"):
        job.options(fair_by=key)


def test_a_lane_without_keys_is_claimed_as_before(queue, job):
    push(queue, job, {"a": 3, "b": 3}, queue="other")
    push(queue, job, {"-": 30})
    queue.claim("default")
    with statements_of(own_database(queue).engine) as sent:
        assert len(queue.claim("default", limit=10)) == 10
    assert len([statement for statement, _ in sent if "fair_key" in statement]) == 1


def test_the_key_stays_whichever_way_a_job_comes_in(queue):
    def key_of(id):
        return queue.lookup(id).fair_by

    seen = Counter()

    @queue.job(name="job", fair_by="decorator", keep=60)
    def job():
        pass

    @queue.job(name="broken", on_failure=queue.job(name="hook", fair_by="hook", keep=60)(lambda: None))
    def broken():
        raise Fail("no")

    routed = queue.job(name="routed", fair_by="decorator", keep=60)(lambda: None)
    queue.route("routed", fair_by="route")
    with queue.begin() as session:
        job.push(session)
        routed.push(session)
        queue.push_named(session, "job", {}, fair_by="named")
        queue.push_many(session, [job.options(fair_by="many").bind(), job.bind()])
        chain(job.bind(), job.options(fair_by="link").bind()).push(session)
        batch([job.options(fair_by="member").bind()], on_success=job.options(fair_by="callback").bind()).push(session)
        queue.schedules.set(session, "hourly", job.options(fair_by="schedule").bind(), every=3600)
        replaced = job.options(unique="one", fair_by="first").push(session).id
        job.options(unique="one", on_conflict="replace", fair_by="replaced").push(session)
        failing = broken.options(unique="two", fair_by="first").push(session).id
        broken.options(unique="two", on_conflict="replace").push(session)
        assert session.scalar(sa.select(tables_of(queue).jobs.c.fair_key).where(tables_of(queue).jobs.c.id == failing)) is None
        broken.options(unique="two", on_conflict="replace", fair_by="failed").push(session)
    queue.schedules.run("hourly")
    assert queue.get(replaced).fair_by == "replaced"
    seen.update(key_of(run.id) for run in queue.drain())
    once = ("route", "named", "many", "link", "member", "callback", "schedule", "replaced", "failed", "hook")
    assert seen == {"decorator": 3, **dict.fromkeys(once, 1)}
    queue.failed.retry(all=True)
    assert (queue.lookup(failing).state, key_of(failing)) == ("pending", "failed")


@pytest.mark.databases("sqlite")
def test_a_fake_records_the_key(queue, job):
    with queue.fake() as fake:
        job.options(fair_by="a").push(None, "a")
    assert [one.fair_by for one in fake] == ["a"]


@pytest.mark.databases("sqlite")
def test_a_worker_with_threads_runs_every_job_once(queue, job, ran):
    push(queue, job, dict.fromkeys("abc-", 200))
    assert Worker(queue, stop_when_empty=True).run() == 0
    assert Counter(ran) == dict.fromkeys("abc-", 200)
