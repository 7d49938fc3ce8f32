"""
When a worker claims, and how many jobs. Every worker here has ten slots.
"""

import math

import pytest

from tests.support.internals import claim_policy

ClaimJobs, WaitToClaim, Load, Found, Mode = (
    claim_policy.ClaimJobs,
    claim_policy.WaitToClaim,
    claim_policy.Load,
    claim_policy.Found,
    claim_policy.Mode,
)
T = 1000.0
TINY = 1e-6


def after(found, *, asked=10, idle_for=0.0, **options):
    """A policy whose last claim, for so many free slots, has ended at T."""
    policy = claim_policy.ClaimPolicy(10, **options)
    policy.decide(T - idle_for, Load())
    policy.observe(T, ClaimJobs(asked, 0), found)
    return policy


def load(busy, seconds=None, **others):
    """After 100 jobs that took so many seconds each."""
    return Load(busy, runs=100 if seconds else 0, run_seconds=100 * (seconds or 0), **others)


def size(action):
    return (action.free, action.prefetch) if isinstance(action, ClaimJobs) else None


def next_claim(policy, now=T, busy=0, **others):
    """When it claims next if nothing wakes it."""
    while isinstance(action := policy.decide(now, Load(busy, **others)), WaitToClaim):
        assert action.until > now
        now = action.until
    assert isinstance(action, ClaimJobs)
    return now - T


# --- how many


def test_the_first_claim_is_at_once_and_for_the_free_slots():
    assert size(claim_policy.ClaimPolicy(10).decide(T, Load())) == (10, 0)


@pytest.mark.parametrize(
    ("busy", "seconds", "expected"),
    [
        (0, None, (10, 0)),  # no job has ended yet
        (7, None, (3, 0)),
        (10, None, None),
        (0, 2.0, (10, 0)),  # too slow to prefetch
        (0, 0.5, (10, 2)),
        (0, 0.0078125, (10, 128)),  # a tenth of a second of work
        (4, 0.0078125, (6, 128)),
        (74, 0.0078125, (0, 64)),  # half of the prefetched jobs are gone
        (75, 0.0078125, None),
        (0, 0.00001, (10, 989)),  # one statement
        (1510, 0.00001, (0, 999)),  # 3,000 at most
        (1511, 0.00001, None),
    ],
)
def test_a_claim_fills_the_free_slots_and_prefetches_a_tenth_of_a_second(busy, seconds, expected):
    assert size(after(Found(10)).decide(T, load(busy, seconds))) == expected


@pytest.mark.parametrize(
    ("found", "later", "others", "expected"),
    [
        (Found(10), 0.99, {}, (10, 989)),
        (Found(10), 1.0, {}, (10, 0)),  # a plain claim every second, for jobs that may not wait
        (Found(10, all_may_wait=False), 0, {}, (10, 0)),  # nothing overtakes them
        (Found(10, gated=5), 0, {"unwritten": 4}, (10, 989)),
        (Found(10, gated=6), 0, {}, (10, 300)),
        (Found(10, gated=6), 0, {"unwritten": 4}, (6, 300)),  # their successors are still blocked
        (Found(10), 0, {"unsettled": 2999}, (10, 989)),
        (Found(10), 0, {"unsettled": 3000}, None),
        (Found(10), 0, {"jobs_left": 12}, (10, 2)),
        (Found(10), 0, {"jobs_left": 3}, (3, 0)),
        (Found(10), 0, {"jobs_left": 0, "may_return_jobs": True}, None),
    ],
)
def test_what_limits_a_claim_of_quick_jobs(found, later, others, expected):
    assert size(after(found).decide(T + later, load(0, 0.00001, **others))) == expected


def test_jobs_that_take_no_time_on_a_coarse_clock_are_prefetched():
    assert size(after(Found(10)).decide(T, Load(runs=10, run_seconds=0.0))) == (10, 989)


def test_claims_that_only_prefetch_do_not_put_off_the_plain_claim():
    policy = after(Found(10))
    policy.observe(T + 0.9, ClaimJobs(0, 50), Found(50))
    assert size(policy.decide(T + 1, load(0, 0.00001))) == (10, 0)


def test_an_empty_claim_does_not_forget_that_jobs_are_gated():
    policy = after(Found(10, gated=10))
    policy.observe(T, ClaimJobs(10, 0), Found(0, may_have_more=True))
    assert size(policy.decide(T, load(0, 0.00001))) == (10, 300)


@pytest.mark.parametrize(("claimed", "slow_jobs", "prefetch"), [(10, 1, 14), (1, 1, 14), (10, 16, 1), (994, 1, 113), (994, 16, 42)])
def test_the_average_follows_about_as_many_jobs_as_the_last_claim_brought(claimed, slow_jobs, prefetch):
    policy = after(Found(claimed), asked=claimed)
    policy.decide(T, quick := load(0, 0.0078125))
    slow = Load(0, runs=quick.runs + slow_jobs, run_seconds=quick.run_seconds + slow_jobs)
    assert size(policy.decide(T, slow)) == (10, prefetch)


def test_jobs_that_wait_too_long_are_returned_and_the_prefetch_grows_back_slowly():
    policy, stuck = after(Found(10)), load(500, 0.00001, start_by=T + 0.05, unsettled=3000)
    assert policy.decide(T, stuck).until == T + 0.05
    assert policy.decide(T + 0.05, stuck) == claim_policy.ReturnWaiting()
    assert size(policy.decide(T + 0.05, load(10, 0.00001))) is None
    sizes = [size(policy.decide(T + 0.6, Load(9, runs=100 + more, run_seconds=0.001))) for more in (1, 20, 80)]
    assert sizes == [(1, 0), (1, 1), (1, 87)]


# --- when


@pytest.mark.parametrize(("jobs", "mode"), [(0, Mode.IDLE), (1, Mode.POLLING), (14, Mode.POLLING), (15, Mode.SATURATED)])
def test_the_mode_follows_from_the_last_claim(jobs, mode):
    policy = claim_policy.ClaimPolicy(10)
    policy.observe(T, ClaimJobs(10, 5), Found(jobs))
    assert policy.mode is mode


@pytest.mark.parametrize(
    ("found", "idle_for", "options", "seconds"),
    [
        (Found(3), 100, {}, 0.02),  # a job starts the interval over
        (Found(0), 0, {}, 0.02),
        (Found(0, jitter=0.0), 0, {}, 0.015),
        (Found(0, jitter=1.0), 0, {}, 0.025),
        (Found(0, poll_max=1.0), 10, {}, 0.25),
        (Found(0, poll_max=1.0), 100, {}, 1.0),
        (Found(0, poll_max=1.0), 100, {"poll_max": 2.0}, 2.0),
        (Found(0, poll_max=1.0, is_listening=True), 4, {}, 2.0),
        (Found(0, poll_max=1.0, is_listening=True), 100, {}, 3.0),
        (Found(0, poll_max=1.0, due_in=0.3), 100, {}, 0.3),
        (Found(0, poll_max=1.0, due_in=-5.0), 100, {}, 0.001),  # a due job that somebody has locked: no busy loop
        (Found(0, poll_max=1.0, retry_in=0.3), 100, {}, 0.3),
        (Found(0, may_have_more=True), 100, {}, 0),
        (Found(10, took=0.01), 0, {}, 0),
    ],
)
def test_polls_back_off_while_nothing_comes(found, idle_for, options, seconds):
    assert next_claim(after(found, idle_for=idle_for, **options)) == pytest.approx(seconds, abs=TINY)


@pytest.mark.parametrize(("listening_for", "jobs", "seconds"), [(0.0, 0, 0.02), (0.2, 0, 0.1), (60, 0, 0.25), (60, 1, 0.02)])
def test_a_worker_that_pushes_notify_soon_stops_polling_often(listening_for, jobs, seconds):
    policy = claim_policy.ClaimPolicy(10)
    policy.decide(T - 100, Load())
    policy.observe(T - listening_for, ClaimJobs(10, 0), Found(0, is_listening=True))
    policy.observe(T, ClaimJobs(10, 0), Found(1, is_listening=True))
    policy.observe(T, ClaimJobs(10, 0), Found(jobs, is_listening=True))
    assert next_claim(policy) == pytest.approx(seconds, abs=TINY)


@pytest.mark.parametrize(("took", "seconds"), [(0.01, 0.01), (3.0, 0.05)])
def test_slots_that_become_free_soon_after_a_full_claim_share_the_next(took, seconds):
    policy = after(Found(10, took=took))
    policy.observe_wakeup()
    assert next_claim(policy, busy=9) == pytest.approx(seconds)


def test_a_saturated_worker_that_prefetches_refills_without_a_pause():
    assert size(after(Found(10, took=0.01)).decide(T, load(9, 0.5))) == (1, 2)


@pytest.mark.parametrize("found", [Found(0, took=0.01), Found(3, took=0.01)])
def test_a_wakeup_ends_the_interval(found):
    policy = after(found, idle_for=100)
    policy.observe_wakeup()
    assert next_claim(policy) == 0


@pytest.mark.parametrize(("idle_for", "seconds"), [(0.2, 0.01), (100, 0.05)])
def test_wakeups_for_nothing_back_off(idle_for, seconds):
    policy = after(Found(0), idle_for=idle_for)
    policy.observe_wakeup()
    policy.observe(T, ClaimJobs(10, 0), Found(0))
    policy.observe_wakeup()
    assert next_claim(policy) == pytest.approx(seconds)


def test_a_wakeup_never_puts_a_claim_off():
    policy = after(Found(10, took=0.01, may_have_more=True))
    policy.observe_wakeup()
    assert next_claim(policy, busy=5) == 0


def test_a_worker_that_no_push_notifies_keeps_polling_often_after_a_job():
    policy = after(Found(1))
    policy.observe(T + 0.4, ClaimJobs(10, 0), Found(0))
    assert next_claim(policy, T + 0.4) == pytest.approx(0.42)
    policy.observe(T + 5, ClaimJobs(10, 0), Found(1))
    policy.observe(T + 5, ClaimJobs(10, 0), Found(0, is_listening=True))
    assert next_claim(policy, T + 5) == pytest.approx(5.02)


def test_an_empty_poll_ends_the_backoff_of_wakeups():
    policy = after(Found(0), idle_for=100)
    policy.observe_wakeup()
    for _ in range(2):
        policy.observe(T, ClaimJobs(10, 0), Found(0))
    policy.observe_wakeup()
    assert next_claim(policy) == 0


def test_after_an_error_no_wakeup_shortens_the_pause():
    policy = after(Found(10))
    policy.observe_error(T)
    policy.observe_wakeup()
    assert (policy.mode, next_claim(policy)) == (Mode.BACKING_OFF, 0.5)


@pytest.mark.parametrize(
    ("found", "now", "expected"),
    [
        (Found(0), load(0), WaitToClaim(T + 1.0, -1, for_pushes=True)),  # limits are checked every second
        (Found(3), load(3), WaitToClaim(T + 0.02, -1, for_pushes=True)),
        (Found(3), load(10), WaitToClaim(T + 0.1, 9)),
        (Found(3), load(10, 0.5), WaitToClaim(T + 0.02, 9, for_pushes=True)),
        (Found(10, took=0.01), load(10), WaitToClaim(T + 0.1, 9)),
        (Found(10, took=0.01), load(5), WaitToClaim(T + 0.01, 0)),
        (Found(10), load(138, 0.0078125), WaitToClaim(T + 0.1, 74)),
    ],
)
def test_what_ends_a_wait(found, now, expected):
    assert after(found, idle_for=100).decide(T, now) == expected


# --- notifications


def test_a_worker_stops_listening_when_no_claim_has_been_empty_for_a_while():
    policy, listening = after(Found(1, is_listening=True)), Load(10, is_idle=True)
    policy.observe(T + 0.2, ClaimJobs(9, 0), Found(1, is_listening=True))
    assert policy.decide(T + 0.2, listening).until == T + 0.25
    assert policy.decide(T + 0.25, listening) == claim_policy.StopIdling()
    assert isinstance(policy.decide(T + 0.25, Load(10)), WaitToClaim)


def test_a_worker_that_stops_listening_does_not_keep_its_interval():
    policy = after(Found(1, is_listening=True))
    policy.observe(T + 0.24, ClaimJobs(9, 0), Found(1, is_listening=True))
    assert policy.decide(T + 0.25, Load(is_idle=True)) == claim_policy.StopIdling()
    assert isinstance(policy.decide(T + 0.25, Load()), ClaimJobs)


def test_an_empty_claim_keeps_a_worker_listening():
    policy = after(Found(1, is_listening=True))
    policy.observe(T + 0.2, ClaimJobs(9, 0), Found(0, is_listening=True))
    assert isinstance(policy.decide(T + 5, Load(is_idle=True)), ClaimJobs)


@pytest.mark.parametrize(("found", "announced"), [(Found(0), True), (Found(3), True), (Found(10), False)])
def test_announced_jobs_do_not_overtake_a_backlog(found, announced):
    assert after(found).decide(T + 1, Load()).announced is announced


def test_a_search_follows_a_time_without_a_free_slot():
    policy = after(Found(3))
    policy.decide(T + 1, Load(busy=10))
    assert not policy.decide(T + 5, Load()).announced


def test_a_search_follows_claims_of_announced_jobs_however_many_there_are():
    policy = after(Found(1, was_announced=True))
    policy.observe_wakeup()
    assert policy.decide(T + 0.01, Load()).announced
    policy.observe(T + 0.01, ClaimJobs(10, 0), Found(1, was_announced=True))
    assert next_claim(policy, T + 0.01) == pytest.approx(0.02)
    assert not policy.decide(T + 0.02, Load()).announced
    policy.observe(T + 0.02, ClaimJobs(10, 0), Found(0))
    assert policy.decide(T + 1, Load()).announced


def test_only_a_claim_that_nothing_has_asked_for_is_a_poll():
    policy = after(Found(0))
    assert policy.decide(T + 1, Load()).is_poll
    policy.observe_wakeup()
    assert not policy.decide(T + 1, Load()).is_poll
    assert not after(Found(10)).decide(T + 1, Load()).is_poll


# --- limits


@pytest.mark.parametrize(
    ("options", "seconds", "now", "reason"),
    [
        ({}, math.pi * 1e7, Load(memory=1e6), None),
        ({"max_time": 60}, 59.9, Load(), None),
        ({"max_time": 60}, 60, Load(), "max time"),
        ({"max_time": 0}, 0, Load(), "max time"),
        ({"max_memory": 100}, 0, Load(memory=100), None),
        ({"max_memory": 100}, 0, Load(memory=100.5), "max memory"),
        ({}, 0, Load(jobs_left=1), None),
        ({}, 0, Load(jobs_left=0, may_return_jobs=True), None),
        ({}, 0, Load(jobs_left=0), "max jobs"),
    ],
)
def test_limits_stop_a_worker(options, seconds, now, reason):
    assert getattr(after(Found(0), **options).decide(T + seconds, now), "reason", None) == reason
