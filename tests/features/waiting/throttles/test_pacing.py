"""
How many waiters of a fast rate a round wakes, and when the next round follows.
"""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.internals import Pace, Throttle, pacing

MOMENT = datetime(2030, 1, 1, tzinfo=UTC)
PACE = Pace(Throttle("rate:/a", timedelta(milliseconds=10)), "queue", "key")


def at(seconds):
    return MOMENT + timedelta(seconds=seconds)


def step(planned, *, now=0.0, woken="ENDED", last=None, round=0.0):
    last = last or pacing.LastRound()
    return pacing.next_step(PACE, at(planned), at(now), pacing.Woken[woken], last=last, now=now, timing=pacing.Timing(round))


@pytest.mark.parametrize(("round", "permits", "lead"), [(0.001, 11, 0.05), (0.06, 22, 0.12), (10, 36, 0.2)])
def test_a_worker_with_slow_rounds_wakes_jobs_earlier(round, permits, lead):
    assert step(0, round=round).permits == pytest.approx(permits, abs=1)
    assert step(1, round=round) == pacing.Step(0, pytest.approx(1 - lead))


def test_the_timing_follows_the_rounds_but_not_a_single_stall():
    timing = pacing.Timing()
    assert timing.after(30).round == pytest.approx(0.05)
    for _ in range(20):
        timing = timing.after(0.04)
    assert timing.round == pytest.approx(0.04, abs=0.001)


@pytest.mark.parametrize(("woken", "permits"), [("UNDER_WAY", 5), ("ENDED", 11)])
def test_no_job_is_woken_for_the_permit_of_one_that_is_on_its_way(woken, permits):
    first = step(0)
    last = pacing.LastRound(0.0, first.permits, at(0), first.covered)
    assert step(0.01, now=0.05, woken=woken, last=last).permits == permits


@pytest.mark.parametrize(("waited", "permits"), [(0.4, 0), (0.6, 44)])
def test_woken_jobs_have_half_a_second_to_take_their_permits(waited, permits):
    assert step(0, now=waited, woken="UNDER_WAY", last=pacing.LastRound(0.0, 11, at(0))).permits == permits


def test_more_and_more_jobs_are_woken_while_none_takes_a_permit():
    counts = [11]
    for _ in range(4):
        counts.append(step(0, now=1, last=pacing.LastRound(0.9, counts[-1], at(0))).permits)
    assert counts == [11, 44, 176, 500, 500]


@pytest.mark.parametrize(("waited", "rests"), [(1.9, False), (2.1, True)])
def test_a_list_rests_once_its_woken_job_is_unclaimed_for_two_seconds(waited, rests):
    assert step(0, now=waited, woken="UNCLAIMED", last=pacing.LastRound(0.0, 11, at(0))).rests == rests
