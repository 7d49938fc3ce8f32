"""
How idle workers stagger their polls. Every worker here has ten slots, and the database's clock is the worker's.
"""

from collections import Counter
from itertools import pairwise

import pytest

from tests.support.internals import News, claim_policy, fleet_policy, poll_policy

ClaimJobs = claim_policy.ClaimJobs
Found = claim_policy.Found
Load = claim_policy.Load
Place = fleet_policy.Place
T = 1000.0
EMPTY = Found(0, poll_max=0.3)
NOTIFIED = Found(0, is_listening=True)


class IdleWorker:
    """A policy that has found nothing for so many seconds. Its last claim has ended at T."""

    def __init__(self, rank, size, found=EMPTY, *, idle_for=0.0, **options):
        self.load = Load(is_idle=True, place=Place(rank, size))
        self.policy = claim_policy.ClaimPolicy(10, **options)
        self.policy.decide(T - idle_for, self.load)
        for now in (T - idle_for, T):
            self.policy.observe(now, ClaimJobs(10, 0), found)

    def next_claim(self, now=T):
        while isinstance(action := self.policy.decide(now, self.load), claim_policy.WaitToClaim):
            now = action.until
        assert isinstance(action, ClaimJobs)
        return now

    def polls(self, found, seconds):
        now = T
        while (now := self.next_claim(now)) < T + seconds:
            yield now
            now += 0.0001
            self.policy.observe(now, ClaimJobs(10, 0), found)


def fleet(size, *arguments, **options):
    return [IdleWorker(rank, size, *arguments, **options) for rank in range(size)]


def longest_gap(times):
    return max(later - earlier for earlier, later in pairwise(sorted(times)))


@pytest.mark.parametrize("size", [1, 2, 30, 1000])
def test_it_is_one_workers_time_slice_at_any_time_however_their_clocks_differ(size):
    places = [Place(rank, size, clock_offset=-17.3 * rank) for rank in range(size)]
    for now in (T + 0.0001 + 0.037 * step for step in range(50)):
        own_times = [(place, now - place.clock_offset) for place in places]
        assert sum(place.earliest_poll(own, 0.02) == own for place, own in own_times) == 1


@pytest.mark.parametrize("interval", [1, 10, 60, 3600])
@pytest.mark.parametrize("time_slice", [poll_policy.SLICE, 1.0])
def test_jobs_at_regular_intervals_fall_into_the_time_slices_of_all_workers(interval, time_slice):
    places = [Place(rank, 5) for rank in range(5)]
    times = [T + 0.001 + interval * number for number in range(100)]
    time_slices = Counter(place.rank for place in places for now in times if place.earliest_poll(now, time_slice) == now)
    assert len(time_slices) == 5
    assert max(time_slices.values()) <= 30


@pytest.mark.parametrize("size", [2, 5, 30])
def test_soon_after_a_job_a_fleet_polls_every_20_ms_like_one_worker(size):
    polls = [now for worker in fleet(size) for now in worker.polls(EMPTY, 0.78)]
    assert 35 <= len(polls) <= 45
    assert longest_gap(polls) <= 0.041


@pytest.mark.parametrize(("size", "a_second"), [(1, 3.3), (2, 3.4), (30, 50), (200, 247)])
def test_without_notifications_each_worker_polls_within_a_second_and_not_much_more(size, a_second):
    polls = [list(worker.polls(EMPTY, 20)) for worker in fleet(size, idle_for=3600)]
    assert sum(map(len, polls)) / 20 == pytest.approx(a_second, rel=0.06)
    assert max(map(longest_gap, polls)) < 0.85


@pytest.mark.parametrize("size", [1, 2, 30])
@pytest.mark.parametrize(("options", "seconds"), [({}, 3), ({"poll_max": 0.5}, 0.5)])
def test_with_notifications_a_quiet_fleet_polls_as_often_as_one_worker(size, options, seconds):
    polls = [now for worker in fleet(size, NOTIFIED, idle_for=3600, **options) for now in worker.polls(NOTIFIED, 180)]
    assert len(polls) == pytest.approx(180 / seconds, abs=1)
    assert longest_gap(polls) == pytest.approx(seconds, abs=0.001)


def test_workers_that_have_just_started_to_listen_poll_for_pushes_that_began_before():
    assert min(worker.next_claim() for worker in fleet(5, NOTIFIED)) <= T + 0.021


def test_a_named_worker_claims_at_once():
    for worker in fleet(30, NOTIFIED, idle_for=3600):
        worker.policy.observe_news(T, News.FOR_US)
        assert worker.next_claim() == T


@pytest.mark.parametrize("size", [1, 2, 30, 1000])
@pytest.mark.parametrize(("news", "head_start"), [(News.FOR_ANOTHER, 0.1), (News.FOR_ANY, 0.0)])
def test_after_other_news_one_worker_polls_first_and_all_within_a_second(size, news, head_start):
    workers = fleet(size, NOTIFIED, idle_for=3600, poll_max=86_400)
    for worker in workers:
        worker.policy.observe_news(T + 0.00001, news)
    waits = sorted(worker.next_claim(T + 0.00001) - T - 0.00001 for worker in workers)
    assert waits[0] == pytest.approx(head_start)
    assert all(wait > head_start + 1e-6 for wait in waits[1:])
    assert waits[-1] < 0.92


def test_a_worker_that_is_going_to_poll_sleeps_through_more_of_the_same_news():
    worker = IdleWorker(0, 30, NOTIFIED, idle_for=3600)
    worker.policy.observe_news(T, News.FOR_ANOTHER)
    assert worker.policy.decide(T, worker.load).known is News.FOR_ANOTHER
    worker.policy.observe(T + 1, ClaimJobs(10, 0), NOTIFIED)
    assert worker.policy.decide(T + 1, worker.load).known is News.NONE


def test_one_worker_wakes_when_a_known_job_is_due():
    found = NOTIFIED._replace(due_in=5.01)
    waits = sorted(worker.next_claim() - T for worker in fleet(30, found, idle_for=3600, poll_max=86_400))
    assert waits[0] == pytest.approx(5.01)
    assert 5.011 < waits[1] < 5.031


def test_a_search_that_was_put_off_does_not_wait_for_a_time_slice():
    workers = fleet(30, NOTIFIED._replace(retry_in=0.01), idle_for=3600, poll_max=86_400)
    assert [worker.next_claim() - T for worker in workers] == pytest.approx([0.01] * 30)


def test_a_worker_whose_fleet_has_shrunk_does_not_wait_for_its_old_time_slice():
    worker = IdleWorker(29, 30, NOTIFIED, idle_for=3600)
    assert worker.next_claim() > T + 60
    worker.load = Load(is_idle=True, place=Place(0, 1))
    assert worker.next_claim(T + 1) == T + 1


def test_after_an_error_no_news_shortens_the_pause():
    worker = IdleWorker(0, 2, NOTIFIED)
    worker.policy.observe_error(T)
    for news in News:
        worker.policy.observe_news(T, news)
    assert worker.next_claim() == T + 0.5


def test_a_full_worker_leaves_its_fleet_and_wakes_others_before_it_prefetches():
    worker = IdleWorker(0, 30, NOTIFIED)
    policy = worker.policy
    quick = worker.load._replace(runs=100, run_seconds=1.0)
    policy.observe_wakeup()
    claim = policy.decide(T, quick)
    assert (claim.free, claim.prefetch) == (10, 0)

    policy.observe(T, claim, Found(10, is_listening=True))
    assert policy.decide(T, quick._replace(busy=10)) == claim_policy.StopIdling()
    full = Load(10, runs=100, run_seconds=1.0)
    assert policy.decide(T, full) == claim_policy.WakeOthers()
    assert isinstance(policy.decide(T, full), claim_policy.WaitToClaim)
    assert policy.decide(T + 0.01, Load(9, runs=101, run_seconds=1.01)).prefetch > 0


@pytest.mark.parametrize(("gap", "leaves"), [(0.03, True), (0.1, False)])
def test_a_worker_leaves_its_fleet_if_jobs_come_without_a_break(gap, leaves):
    worker = IdleWorker(0, 30, NOTIFIED)
    for number in range(1, 11):
        worker.policy.observe(T + number * gap, ClaimJobs(10, 0), Found(1, is_listening=True))
    assert (worker.policy.decide(T + 10 * gap, worker.load) == claim_policy.StopIdling()) is leaves


@pytest.mark.parametrize("size", [1, 3, 30])
def test_a_fleet_sweeps_as_often_as_one_worker(size):
    times = [T + 0.5 + 10 * number for number in range(61)]
    time_slices = [Place(rank, size).has_had_slice(since, now, 10) for rank in range(size) for since, now in pairwise(times)]
    assert sum(time_slices) == 60
