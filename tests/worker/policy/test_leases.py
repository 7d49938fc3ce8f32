"""
Which leases are renewed, and which are given up.
"""

from types import SimpleNamespace

import pytest

from tests.support.internals import lease_policy

T = 1000.0


def job(confirmed_ago, runs_for=None, *, locked=False, **others):
    started = None if runs_for is None else T - runs_for
    fields = {"outcome": None, "progress": None, "written_progress": None, "is_start_written": False} | others
    return SimpleNamespace(confirmed=T - confirmed_ago, started=started, has_lock=lambda: locked, **fields)


@pytest.mark.parametrize(("lease", "usually", "after_failure"), [(3, 1, 0.25), (15, 5, 1.25), (300, 5, 1.25)])
def test_how_often_leases_are_checked(lease, usually, after_failure):
    assert (lease_policy.interval(lease), lease_policy.interval(lease, after_failure=True)) == (usually, after_failure)


@pytest.mark.parametrize(
    ("held", "is_due"),
    [
        (job(15), False),
        (job(16), True),
        (job(15, 1), False),
        (job(16, 1), True),  # the next check would be too late
        (job(15, 1, outcome="done"), False),
        (job(16, 1, outcome="done"), True),
        (job(1, 1, progress="new"), True),
        (job(1, 1, progress="old", written_progress="old"), False),
        (job(1, 1, progress="new", outcome="done"), False),
        (job(1, 15), False),
        (job(1, 16), True),  # operators see since when it runs
        (job(1, 16, is_start_written=True), False),
        (job(1, 16, locked=True), False),
    ],
)
def test_which_leases_of_a_minute_are_due(held, is_due):
    assert lease_policy.due(T, [held], 60) == [held] * is_due


@pytest.mark.parametrize(
    ("held", "has_expired"),
    [(job(60, 1), False), (job(61, 1), True), (job(61), True), (job(61, 1, locked=True), False), (job(61, 1, outcome="done"), False)],
)
def test_which_leases_of_a_minute_are_given_up(held, has_expired):
    assert lease_policy.expired(T, [held], 60) == [held] * has_expired
