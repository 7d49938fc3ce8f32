"""
The loop of periodic work.
"""

import logging

import pytest

from tests.support.internals import Environment, Periodic, Task


def times_of(runs, *, chance=0.5, until=30):
    """When each of some tasks of ten seconds has run."""
    now, times = 0.0, [[] for _ in runs]
    tasks = [Task(f"task {n}", 10, lambda n=n, run=run: times[n].append(now) or run()) for n, run in enumerate(runs)]
    loop = Periodic(Environment(lambda: now, lambda: chance), tasks)
    while now <= until:
        now = loop.step(now)
    return times


@pytest.mark.parametrize(("chance", "times"), [(0.0, [0, 7.5, 15, 22.5, 30]), (0.5, [5, 15, 25]), (1.0, [10, 22.5])])
def test_a_task_runs_at_its_interval_with_jitter(chance, times):
    assert times_of([lambda: None], chance=chance) == [times]


def test_a_task_that_names_its_own_pause_does_not_starve_the_others():
    assert times_of([lambda: 4, lambda: None], until=15) == [[5, 9, 13], [5, 15]]


def test_a_task_that_fails_goes_on_and_is_logged_once_a_minute(caplog):
    with caplog.at_level(logging.INFO, "sqlqueue"):
        assert times_of([lambda: 1 / 0], until=70) == [[5, 15, 25, 35, 45, 55, 65]]
    assert caplog.messages == ["maintenance: task 0: division by zero"] * 2
