"""
Jobs with steps keep the guarantees in the simulation, whatever happens to workers and whatever operators do. See README.md in this folder.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import suppress

import pytest
import sqlalchemy as sa

from sqlqueue._features.steps.tries import Tries
from sqlqueue.errors import StaleDelivery
from tests.simulation.seeds import new_seeds
from tests.support.internals import end_waits_now, now, suspend, update_own_row
from tests.support.simulation.steps.world import FlowWorld

SEEDS = {"sqlite": 0, "postgresql": 100, "mysql": 200, "mariadb": 300}
"""The first one on each database."""
MAX_SEEDS, NEW_SEEDS = 40, 30
KINDS = ("write", "call", "sleep", "signal", "receive", "join")
MAIN_SITUATIONS = ("done with steps", "try after a backoff", "steps at once", "receive: returned", "forgotten write")
MAIN_SITUATIONS += ("short sleep", "run with a changed argument")
SITUATIONS = (
    *("accepted", "duplicate", "late", "rolled back", "signal: returned", "signal: timed out", "sleep: returned"),
    *("join: returned", "join: JoinFailed", "join: JoinTimeout", "write: raised", "call: raised", "replayed error", "repeated step"),
    *("failed as cancelled with steps", "failed as exception with steps", "resumed after a retry", "skipped"),
    *("removed by replace", "removed by clear", "delete of a job with steps", "death", "freeze", "cut-off", "lost answer"),
    *("cancelled in a step", "kill in a step", "freeze in a step"),
    *("future date", "past date", "future time left", "past time left"),
    *("try after a backoff", "try after a death", "last try", "finally during a backoff"),
    *("gather", "TaskGroup", "anyio", "return_exceptions", "steps at once", "error beside a step in flight", "branch waits for a pool"),
    *(f"{kind} in a branch" for kind in KINDS),
    *("receive: timed out", "post rolled back", "several values", "value after a timeout", "value for a later job"),
    *("returned value", "timeout of a signal kept", "refused to forget a join"),
    *(f"forgotten {kind}" for kind in KINDS),
    *("short sleep", "early try", "run_now beside another wait", "run_now of a held job", "run_now after a lost answer"),
    *(f"run_now leaves a {kind}" for kind in ("sleep", "signal", "receive", "join")),
    *("changed argument", "changed argument from a step", "run with a changed argument", "refused argument"),
)


def simulate_until(situations, simulate, first_seed, stride=1):
    reached = Counter()
    for seed in range(first_seed, first_seed + stride * MAX_SEEDS, stride):
        reached += simulate(seed, FlowWorld).history.reached
        if not (missing := [situation for situation in situations if not reached[situation]]):
            print(f"up to seed {seed}: {dict(reached)}")
            return
    pytest.fail(f"no seed has reached {missing}")


@pytest.mark.slow
@pytest.mark.any_database
def test_jobs_with_steps_keep_the_guarantees(simulate, server):
    simulate_until(MAIN_SITUATIONS, simulate, SEEDS[server.name] + 1, stride=4)  # each of these seeds has operators


@pytest.mark.release_only
def test_jobs_with_steps_keep_the_guarantees_in_all_situations(simulate, server):
    simulate_until(SITUATIONS, simulate, SEEDS[server.name])


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
def test_a_seed_with_async_handlers_replays_exactly(simulate):
    first = simulate(5, FlowWorld)
    assert any(flow.is_async and flow.has_steps for flow in first.plans.flows.values())
    assert simulate(5, FlowWorld).scheduler.trace == first.scheduler.trace


@pytest.mark.explore
def test_jobs_with_steps_keep_the_guarantees_with_new_seeds(simulate):
    for seed in new_seeds(NEW_SEEDS):
        simulate(seed, FlowWorld)


def all_still_wait(connection, tables, keys):
    return {(row.key, row.job_id): "waiting" for row in connection.execute(tables.signals.select())}


def insert_nothing(connection, tables, job_id, step):
    return step


def suppress_staleness(*arguments):
    with suppress(StaleDelivery):
        update_own_row(*arguments)


def load_nothing(connection, tables, job_id):
    return [], connection.scalar(sa.select(now()))


def suspend_for_one_wait(run, waits):
    suspend(run, waits[:1])


async def fly_unseen(self, work):
    """In a task of its own, or anyio would cancel a blocking call in each turn of the loop, and no simulated time would pass."""
    flight = asyncio.create_task(work)
    try:
        return await asyncio.shield(flight)
    finally:
        flight.cancel()


def swap_neighbours(head_key, number):
    return f"{head_key} {number ^ 1 if number > 1 else number:018d}"


def count_waits_only(connection, *arguments):
    with connection.begin_nested() as savepoint:
        count = end_waits_now(connection, *arguments)
        savepoint.rollback()
    return count


def end_signals_too(connection, tables, job_id, kinds):
    """Only beside a sleep or a backoff, so that the answer is right."""
    count = end_waits_now(connection, tables, job_id, kinds)
    if count and "sleep" in kinds:
        end_waits_now(connection, tables, job_id, ("signal", "receive"))
    return count


FAULTS = {
    "steps are not loaded": ("sqlqueue._execution.steps.history.load_steps", load_nothing, "D1"),
    "a step is not recorded": ("sqlqueue._execution.steps.history.insert_step", insert_nothing, "D1"),
    "a caught error is not stored": ("sqlqueue._execution.steps.errors.StepErrors.note_raised", lambda *arguments: None, "(D1|D2|D4)"),
    "a stale worker writes": ("sqlqueue._execution.steps.history.update_own_row", suppress_staleness, "(C7|D1|D2|D4)"),
    "a signal wakes no job": ("sqlqueue._producer.signals.wake_receiver", lambda *arguments: None, "D2"),
    "a suspension misses a signal": ("sqlqueue._lifecycle.suspensions.lock_waits", all_still_wait, "D2"),
    "a join wakes no job": ("sqlqueue._lifecycle.batches.wake_parents", lambda *arguments: None, "D2"),
    "a timeout passes for a signal": ("sqlqueue._features.steps.signals.TIMED_OUT", "sent", "D2"),
    "clear removes started jobs": ("sqlqueue._lifecycle.cancelling.is_unstarted", lambda jobs: jobs.c.reserved_until.is_(None), "I1"),
    "steps outlive their job": ("sqlqueue._lifecycle.transition.delete_steps", lambda *arguments: None, "I6"),
    "steps outlive a forgotten job": ("sqlqueue._lifecycle.failed_job_retries.delete_steps", lambda *arguments: None, "I6"),
    "a key stays waited for": ("sqlqueue._features.steps.records.forget_waits", lambda *arguments: None, "I6"),
    "the count of failures starts over": ("sqlqueue._execution.steps.retries.StepRetries.tries_of", lambda *arguments: Tries(), "D1"),
    "a backoff is skipped": ("sqlqueue._execution.steps.retries.StepRetries.end_backoff", lambda *arguments: None, "I4"),
    "a finally runs its step": ("sqlqueue._execution.steps.runner.RunSteps._check_run", lambda self: None, "D1 .* in a finally"),
    "steps in flight are dropped": ("sqlqueue._execution.steps.branches.Branches.run_new_work", fly_unseen, "D1"),
    "a busy task is left behind": ("sqlqueue._execution.steps.branches.find_busy", lambda *arguments: None, "D3"),
    "only one branch wakes its job": ("sqlqueue._execution.steps.branches.suspend", suspend_for_one_wait, "(D2|I4)"),
    "values are out of order": ("sqlqueue._features.steps.mailboxes._value_key", swap_neighbours, "D4 .* has received"),
    "a suspension misses a value": ("sqlqueue._features.steps.mailboxes.POSTED", "waiting", "D2 the wakeup"),
    "earlier values are not handed over": ("sqlqueue._features.steps.mailboxes._hand_over", lambda *arguments: None, "(D2|D4)"),
    "a retry forgets earlier steps too": ("sqlqueue._lifecycle.rewinding.rows_from", lambda rows, name: rows, "D1"),
    "a retry forgets no step": ("sqlqueue._lifecycle.rewinding.forget_steps", lambda *arguments: None, "D1"),
    "a retry drops taken values": ("sqlqueue._features.steps.forgetting.StepRow.has_taken_value", False, "(D2|D4)"),
    "a retry forgets unfinished children": ("sqlqueue._lifecycle.rewinding.queued_below", lambda *arguments: [], "D1"),
    "run_now keeps the stored end": ("sqlqueue._lifecycle.suspensions.end_waits_now", count_waits_only, "I4 .* does not go on"),
    "skip_wait times out a signal": ("sqlqueue._lifecycle.suspensions.end_waits_now", end_signals_too, "I4 .* has ended before"),
    "a retry stores no arguments": ("sqlqueue._admin.failed.changed_retries.store_arguments", lambda *arguments: None, "F2 .* runs with"),
}


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", FAULTS)
def test_the_checks_notice_faults_in_steps(simulate, monkeypatch, fault):
    target, replacement, promise = FAULTS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^{promise} "):  # noqa: PT012
        for seed in range(1, MAX_SEEDS):
            simulate(seed, FlowWorld)
