"""
The checker of the outage scenario finds each kind of harm, and allows what the promise allows.
"""

import math

import pytest

from tests.chaos.network_checker import Note
from tests.chaos.outage_checker import KILLED, KINDS, Evidence, Job, check_coverage, judge


def run(began, ended, worker="busy", attempt=1, last="end"):
    return [Note(began, "start", worker, attempt), Note(ended, last, worker, attempt)]


def job(kind, notes, id=1, gone=60, **facts):
    return Job(id, kind, notes=notes, gone=gone, **facts)


def outage(jobs, **facts):
    return Evidence(10, jobs, began=10, killed=12, returned=30, **facts)


ORPHANED = [Note(1, "start", KILLED, 1)]
RESUMED = run(1, 25, last="stop") + run(31, 32)
STEP = [Note(24, "long step", "busy", 1)]
ON_FAILURE = [Note(50, "on_failure", "idle", 1)]
CASES = {
    "kept": ([job("plain", run(1, 35))], []),
    "taken while running": ([job("watchful", run(1, 35, last="stop") + run(31, 36, "idle", 2))], ["twice"]),
    "taken after its end": ([job("watchful", run(1, 20) + run(31, 32, "idle", 2))], ["twice"]),
    "taken before its start": ([job("short-ordered", run(31, 32, "idle", 2))], ["taken"]),
    "interrupted": ([job("async", RESUMED)], ["twice"]),
    "succeeded and failed": ([job("single", run(1, 20), failure="worker_lost")], ["failed"]),
    "refunded": ([job("single", run(1, 20) + ON_FAILURE)], ["failed"]),
    "left": ([job("plain", run(1, 20), gone=math.inf)], ["left"]),
    "lost": ([job("watchful", run(1, 20, last="stop"))], ["lost"]),
    "resumed": ([job("steps", RESUMED + STEP, effects=1)], []),
    "repeated step": ([job("steps", RESUMED + STEP + STEP, effects=1)], ["steps"]),
    "failed commit": ([job("transactional", run(1, 20) + run(31, 32, attempt=2), effects=1)], []),
    "two commits": ([job("transactional", run(1, 20) + run(31, 32, attempt=2), effects=2)], ["effects"]),
    "back in time": ([job("plain", ORPHANED + run(100, 101, attempt=2), gone=102)], []),
    "back too late": ([job("plain", ORPHANED + run(101, 102, attempt=2), gone=103)], ["stuck"]),
    "failed with its worker": ([job("single", ORPHANED + ON_FAILURE, failure="worker_lost")], []),
    "repeated task": ([job("task", ORPHANED + run(50, 51, attempt=2))], ["twice"]),
    "overlap": ([job("limited", run(1, 35), key="a"), job("limited", run(31, 32), 2, key="a")], ["overlap"]),
    "overtaken": ([job("ordered", ORPHANED + run(50, 51), key="a"), job("ordered", run(31, 32), 2, key="a")], ["order"]),
}


@pytest.mark.parametrize(("jobs", "checks"), CASES.values(), ids=CASES)
def test_the_verdict(jobs, checks):
    assert [violation.check for violation in judge(outage(jobs))] == checks


def test_a_worker_must_survive():
    assert [violation.check for violation in judge(outage([], missing_workers=["idle"]))] == ["exit"]


def test_the_outage_must_meet_every_kind_of_job_and_a_series():
    jobs = [job(kind, notes) for kind in KINDS for notes in (run(1, 20), run(1, 35), ORPHANED)]
    assert not list(check_coverage(outage(jobs, series=2)))
    jobs[0].notes = run(1, 9)
    assert [violation.text for violation in check_coverage(outage(jobs, series=1))] == [
        "no plain job ended during the outage",
        "no series was open when the outage began",
    ]
