"""
How many waiters of a fast rate a tick wakes, and when the next tick follows.
"""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.internals import ListInfo, Throttle, wake_policy

MOMENT = datetime(2030, 1, 1, tzinfo=UTC)
INFO = ListInfo(Throttle("rate:/a", timedelta(milliseconds=10)), "queue", "key")


def at(seconds):
    return MOMENT + timedelta(seconds=seconds)


def plan(next_free, *, now=0.0, woken="ENDED", last=None, tick=0.0):
    last = last or wake_policy.LastTick()
    return wake_policy.plan_tick(
        INFO, at(next_free), at(now), wake_policy.Woken[woken], last=last, now=now, timing=wake_policy.Timing(tick)
    )


@pytest.mark.parametrize(("tick", "permits", "lead"), [(0.001, 11, 0.05), (0.06, 22, 0.12), (10, 36, 0.2)])
def test_a_worker_with_slow_ticks_wakes_jobs_earlier(tick, permits, lead):
    assert plan(0, tick=tick).permits == pytest.approx(permits, abs=1)
    assert plan(1, tick=tick) == wake_policy.TickPlan(0, pytest.approx(1 - lead))


def test_the_timing_follows_the_ticks_but_not_a_single_slow_one():
    timing = wake_policy.Timing()
    assert timing.after(30).tick == pytest.approx(0.05)
    for _ in range(20):
        timing = timing.after(0.04)
    assert timing.tick == pytest.approx(0.04, abs=0.001)


@pytest.mark.parametrize(("woken", "permits"), [("UNDER_WAY", 5), ("ENDED", 11)])
def test_no_job_is_woken_for_the_permit_of_one_that_is_on_its_way(woken, permits):
    first = plan(0)
    last = wake_policy.LastTick(0.0, first.permits, at(0), first.expected)
    assert plan(0.01, now=0.05, woken=woken, last=last).permits == permits


@pytest.mark.parametrize(("waited", "permits"), [(0.4, 0), (0.6, 44)])
def test_woken_jobs_have_half_a_second_to_take_their_permits(waited, permits):
    assert plan(0, now=waited, woken="UNDER_WAY", last=wake_policy.LastTick(0.0, 11, at(0))).permits == permits


def test_more_and_more_jobs_are_woken_while_none_takes_a_permit():
    counts = [11]
    for _ in range(4):
        counts.append(plan(0, now=1, last=wake_policy.LastTick(0.9, counts[-1], at(0))).permits)
    assert counts == [11, 44, 176, 500, 500]


@pytest.mark.parametrize(("waited", "is_stuck"), [(1.9, False), (2.1, True)])
def test_a_list_is_stuck_once_its_woken_job_is_unclaimed_for_two_seconds(waited, is_stuck):
    assert plan(0, now=waited, woken="UNCLAIMED", last=wake_policy.LastTick(0.0, 11, at(0))).is_stuck == is_stuck
