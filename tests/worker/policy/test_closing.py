"""
When a worker stops waiting for its jobs.
"""

import pytest

from tests.support.internals import shutdown_policy

Situation, KeepRunning, Close, HandBack = (
    shutdown_policy.Situation,
    shutdown_policy.KeepRunning,
    shutdown_policy.Close,
    shutdown_policy.HandBack,
)
T = 1000.0


@pytest.mark.parametrize(
    ("worker", "timeout", "expected"),
    [
        (Situation(True, 0), 30, KeepRunning(1.0)),
        (Situation(True, 3, has_failed=True), None, Close()),
        (Situation(False, 3), 0, KeepRunning(0.02)),  # a limit leaves running jobs their time
        (Situation(False, 0), None, Close()),
        (Situation(True, 0, T - 4.9), None, KeepRunning(0.02)),  # a claim may be under way
        (Situation(True, 0, T - 5), None, Close()),  # it gets no answer
        (Situation(False, 3, T - 86_400), None, KeepRunning(0.02)),
        (Situation(False, 3, T - 29), 30, KeepRunning(0.02)),
        (Situation(False, 3, T - 30), 30, HandBack("30 s to shut down are over")),
        (Situation(False, 0, T - 30), 30, Close()),
        (Situation(False, 3, T, "second signal"), 30, HandBack("second signal")),
    ],
)
def test_how_a_worker_ends(worker, timeout, expected):
    assert shutdown_policy.decide(T, worker, lease=60, timeout=timeout) == expected


def test_a_short_lease_is_watched_more_often():
    assert shutdown_policy.decide(T, Situation(True, 0), lease=3, timeout=None) == KeepRunning(0.25)
