"""
Jobs with steps keep the guarantees in the simulation, whatever happens to workers and whatever operators do. See README.md in this folder.
"""

from __future__ import annotations

import os
import secrets
from collections import Counter
from contextlib import suppress

import pytest

from sqlqueue.errors import StaleDelivery
from tests.model.simulation.steps.world import FlowWorld
from tests.support.internals import update_own_row

SEEDS = {"sqlite": 0, "postgresql": 100, "mysql": 200, "mariadb": 300}
"""The first one on each database."""
MAX_SEEDS, NIGHTLY_SEEDS = 40, 30
SITUATIONS = (
    *("accepted", "duplicate", "late", "rolled back", "signal: returned", "signal: timed out", "sleep: returned"),
    *("join: returned", "join: JoinFailed", "join: JoinTimeout", "write: raised", "call: raised", "replayed error", "repeated step"),
    *("failed as cancelled with steps", "failed as exception with steps", "resumed after a retry", "skipped"),
    *("removed by replace", "removed by clear", "delete of a job with steps", "death", "freeze", "cut-off", "lost answer"),
    *("cancelled in a step", "kill in a step", "freeze in a step"),
    *("future date", "past date", "future time left", "past time left"),
)


@pytest.mark.slow
@pytest.mark.any_database
def test_jobs_with_steps_keep_the_guarantees(simulate, server):
    assert simulate(SEEDS[server.name] + 1, FlowWorld).history.reached["done with steps"]


@pytest.mark.nightly
def test_jobs_with_steps_keep_the_guarantees_in_all_situations(simulate, server):
    reached = Counter()
    for seed in range(SEEDS[server.name], SEEDS[server.name] + MAX_SEEDS):
        reached += simulate(seed, FlowWorld).history.reached
        if not (missing := [situation for situation in SITUATIONS if not reached[situation]]):
            print(f"up to seed {seed}: {dict(reached)}")
            return
    pytest.fail(f"no seed has reached {missing}")


@pytest.mark.nightly
def test_jobs_with_steps_keep_the_guarantees_with_new_seeds(simulate):
    given, first = os.environ.get("SQLQUEUE_TEST_SEED"), secrets.randbits(32)
    for seed in [int(given, 10 if given.isdigit() else 16)] if given else range(first, first + NIGHTLY_SEEDS):
        simulate(seed, FlowWorld)


def all_still_wait(connection, tables, keys):
    return dict.fromkeys(keys, "waiting")


def insert_nothing(connection, tables, job_id, step, took=0.0):
    return step


def suppress_staleness(*arguments):
    with suppress(StaleDelivery):
        update_own_row(*arguments)


FAULTS = {
    "steps are not loaded": ("sqlqueue._execution.steps.history.load_steps", lambda *arguments: [], "D1"),
    "a step is not recorded": ("sqlqueue._execution.steps.history.insert_step", insert_nothing, "D1"),
    "a caught error is not stored": ("sqlqueue._execution.steps.errors.StepErrors.note_raised", lambda *arguments: None, "D1"),
    "a stale worker writes": ("sqlqueue._execution.steps.history.update_own_row", suppress_staleness, "(C7|D1)"),
    "a signal wakes no job": ("sqlqueue._producer.pusher.wake_receiver", lambda *arguments: None, "D2"),
    "a suspension misses a signal": ("sqlqueue._lifecycle.suspensions.lock_waits", all_still_wait, "D2"),
    "a join wakes no job": ("sqlqueue._lifecycle.batches.wake_parents", lambda *arguments: None, "D2"),
    "a timeout passes for a signal": ("sqlqueue._steps.signals.TIMED_OUT", "sent", "D2"),
    "clear removes started jobs": ("sqlqueue._lifecycle.cancelling.is_unstarted", lambda jobs: jobs.c.reserved_until.is_(None), "I1"),
    "steps outlive their job": ("sqlqueue._lifecycle.transition.delete_steps", lambda *arguments: None, "I6"),
    "steps outlive a forgotten job": ("sqlqueue._lifecycle.retries.delete_steps", lambda *arguments: None, "I6"),
    "a key stays waited for": ("sqlqueue._steps.records.forget_waits", lambda *arguments: None, "I6"),
}


@pytest.mark.nightly
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", FAULTS)
def test_the_checks_notice_faults_in_steps(simulate, monkeypatch, fault):
    target, replacement, promise = FAULTS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^{promise} "):  # noqa: PT012
        for seed in range(1, MAX_SEEDS):
            simulate(seed, FlowWorld)
