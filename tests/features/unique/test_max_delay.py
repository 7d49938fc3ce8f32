"""
`max_delay` caps the wait of a job that steady pushes keep replacing.
"""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from sqlqueue import OptionError
from sqlqueue.testing import Clock


def runs_under_steady_pushes(queue, **options):
    """Push every 40 s for 400 s. Returns the second of each run, with the number of the push that it got."""
    job, clock, runs = (
        queue.job(name="index", unique="all", on_conflict="replace", delay=60, **options)(lambda push: None),
        Clock(queue),
        [],
    )
    for push in range(10):
        job.enqueue_now(push)
        for half in (20, 40):
            clock.advance(20.01)
            runs += [(push * 40 + half, run.arguments.push) for run in queue.drain()]
    return runs


def test_the_job_runs_at_most_that_long_after_its_first_push_with_the_latest_arguments(queue):
    assert runs_under_steady_pushes(queue, max_delay=140) == [(140, 3), (300, 7)]


@pytest.mark.any_database
def test_without_it_the_job_never_runs(queue):
    assert runs_under_steady_pushes(queue) == []


def test_a_quiet_job_runs_after_its_delay(queue):
    job, clock = queue.job(name="index")(lambda: None).options(unique=True, on_conflict="replace", delay=60, max_delay=600), Clock(queue)
    for _ in range(2):
        job.enqueue_now()
        clock.advance(50)
        assert len(queue.drain()) == 0
    clock.advance(11)
    assert len(queue.drain()) == 1


@pytest.mark.any_database
@pytest.mark.parametrize(
    "options",
    [{"delay": 5}, {"on_conflict": "replace", "delay": 61}, {"on_conflict": "replace", "available_at": datetime(2030, 1, 1, tzinfo=UTC)}],
)
def test_it_is_refused_where_it_would_have_no_effect(queue, options):
    with pytest.raises(OptionError, match="max_delay needs"):
        queue.job(name="index")(lambda: None).options(unique=True, max_delay=60, **options).enqueue_now()
