"""
When a worker writes outcomes, and when it folds batches.
"""

import math

import pytest

from tests.support.internals import settle_policy

Settle, Fold, WaitToSettle, Settled = settle_policy.Settle, settle_policy.Fold, settle_policy.WaitToSettle, settle_policy.Settled
T = 1000.0
PLAIN, URGENT, MEMBERS = Settled(), Settled(has_successors=True), Settled(has_members=True)


def after(settled, policy=None, *, at=T, took=0.0):
    policy = policy or settle_policy.SettlePolicy()
    assert policy.decide(at - took, ended=500, held=500) == Settle(500)
    policy.observe(at, settled)
    return policy


@pytest.mark.parametrize(
    ("last", "later", "ended", "held", "expected"),
    [
        (PLAIN, 0.01, 0, 10, WaitToSettle(T + 0.02, 500)),
        (PLAIN, 0.01, 499, 600, WaitToSettle(T + 0.02, 500)),
        (PLAIN, 0.01, 10, 10, WaitToSettle(T + 0.02, 500)),
        (PLAIN, 0.01, 700, 900, Settle(500)),
        (PLAIN, 0.02, 3, 10, Settle(3)),
        (PLAIN, 0.02, 0, 10, WaitToSettle(math.inf, 1)),
        (URGENT, 0, 0, 10, WaitToSettle(math.inf, 1)),
        (URGENT, 0, 1, 1, Settle(1)),
        (URGENT, 0, 1, 0, Settle(1)),
        (URGENT, 0, 3, 10, WaitToSettle(T + 0.001, 10)),
        (URGENT, 0, 500, 900, Settle(500)),
        (Settled(blocked=2), 0.05, 0, 10, WaitToSettle(T + 0.1, 1)),
        (Settled(blocked=2), 0.05, 1, 10, Settle(1)),
        (Settled(blocked=2), 0.1, 0, 10, Settle(0)),
        (MEMBERS, 0.03, 0, 10, WaitToSettle(T + 0.05, 1)),
        (MEMBERS, 0.05, 0, 10, Fold()),
        (Settled(has_members=True, has_failures=True), 0, 3, 10, Fold()),
        (Settled(has_failures=True), 5, 0, 10, WaitToSettle(math.inf, 1)),
    ],
)
def test_what_follows_a_group(last, later, ended, held, expected):
    assert after(last).decide(T + later, ended=ended, held=held) == expected


@pytest.mark.parametrize(
    ("last", "ended", "expected"),
    [(PLAIN, 3, Settle(3)), (URGENT, 3, Settle(3)), (MEMBERS, 3, Settle(3)), (MEMBERS, 0, Fold()), (PLAIN, 0, WaitToSettle(math.inf, 1))],
)
def test_a_worker_that_closes_does_not_wait_for_more(last, ended, expected):
    assert after(last).decide(T, ended=ended, held=10, is_closing=True) == expected


def test_the_first_job_is_settled_at_once():
    assert settle_policy.SettlePolicy().decide(T, ended=1, held=10) == Settle(1)


def test_the_pace_counts_from_the_beginning_of_a_group():
    assert after(PLAIN, took=0.03).decide(T, ended=1, held=10) == Settle(1)


def test_jobs_with_steps_are_settled_in_larger_groups_unless_others_wait_for_them():
    assert after(PLAIN._replace(all_had_steps=True), took=0.03).decide(T, ended=1, held=1).until == pytest.approx(T + 0.05)
    assert after(URGENT._replace(all_had_steps=True), took=0.03).decide(T, ended=1, held=1) == Settle(1)


def test_jobs_with_successors_wait_a_millisecond_from_the_first_of_each_group():
    policy = after(URGENT)
    for began in (T + 1, T + 2):
        assert policy.decide(began, ended=1, held=10) == WaitToSettle(began + 0.001, 10)
        assert policy.decide(began + 0.0005, ended=2, held=10) == WaitToSettle(began + 0.001, 10)
        assert policy.decide(began + 0.001, ended=2, held=10) == Settle(2)
        policy.observe(began + 0.001, URGENT)


def test_a_group_that_got_through_ends_the_retries():
    assert after(PLAIN, after(Settled(blocked=1)), at=T + 1).decide(T + 5, ended=0, held=0) == WaitToSettle(math.inf, 1)


def test_batches_whose_members_end_all_the_time_are_folded_every_second():
    policy, folds = settle_policy.SettlePolicy(), []
    for number in range(70):
        now = T + number / 32
        if (action := policy.decide(now, ended=5, held=10)) == Fold():
            folds.append(now - T)
            action = policy.decide(now, ended=5, held=10)
        assert action == Settle(5)
        policy.observe(now, MEMBERS)
    assert folds == [1, 2]


@pytest.mark.parametrize(("seconds", "expected"), [(0, True), (0.49, True), (0.5, False)])
def test_successors_go_through_a_claim_again_after_half_a_second(seconds, expected):
    assert settle_policy.may_hand_over(T + seconds, T) is expected
