"""
Idle workers share their work, and no job waits much longer for that. See README.md in this folder.
"""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import replace
from functools import partial

import pytest
from greenlet import getcurrent

from tests.simulation.seeds import new_seeds
from tests.support.internals import News, change_listener, claim_policy, fleet_policy, poll_policy
from tests.support.simulation.fleet.plans import FAULTS, KINDS, QUEUES, Member, Plan
from tests.support.simulation.fleet.world import LONG, SETTLING, FleetWorld
from tests.support.simulation.world import TAIL

ROUND = len(FAULTS) + 1
"""So many consecutive seeds have each fault once."""
GATE_SEEDS = {"postgresql": range(2 * ROUND), "mariadb": range(3 * ROUND, 4 * ROUND)}
NEW_SEEDS = 8 * ROUND
SIZE = 8
MAX_SLOWDOWN = 1.5
"""A fleet's median wait, as a multiple of one worker's."""
MAX_POLL_FACTOR = 2.5
"""The same for its polls. Each worker adds a poll a second, which makes up for a named worker that is dead."""

release_only = partial(pytest.param, marks=pytest.mark.release_only)


@pytest.fixture
def run(simulate):
    """Simulates a plan, or the one that a seed chooses."""
    return lambda plan=None, seed=0: simulate(seed, partial(FleetWorld, plan=plan))


def check_seeds(run, seeds):
    return sum((run(seed=seed).history.reached for seed in seeds), Counter())


def check_waits(fleet, alone, queue=None):
    allowed = MAX_SLOWDOWN * alone.median_wait() + 2 * fleet.plan.latency
    assert fleet.median_wait(queue) <= allowed, (
        f"W7 the median wait is {fleet.median_wait(queue):.4f} s, and {alone.median_wait():.4f} s alone"
    )


def check_like_one_worker(run, kind="plain", *, notify=True):
    plan = Plan((Member(notify=notify),), kinds=(kind,))
    is_due_later = kind in ("delayed", "retrying")
    if is_due_later:  # the polls that frequent pushes cause would find these jobs too
        plan = replace(plan, interval=1, seconds=8)
    alone = run(plan)
    fleet = run(replace(plan, members=plan.members * SIZE))
    check_waits(fleet, alone)
    if is_due_later:  # every worker has to learn when the job is due
        assert fleet.median_wait() < poll_policy.MIN_POLL, f"W7 the median wait is {fleet.median_wait():.4f} s"
    else:
        polls = [world.trickle_costs["transactions", "polls"] for world in (fleet, alone)]
        assert polls[0] <= MAX_POLL_FACTOR * polls[1], f"W9 the fleet has polled {polls[0]} times, and one worker {polls[1]} times"


def check_last_idle_worker(run, fault):
    plan = Plan((Member(concurrency=4),), job_seconds=0.005)
    fleet = replace(plan, members=plan.members * SIZE, fault=fault, spares_one=True, pause_after_fault=SETTLING)
    check_waits(run(fleet), run(plan))


def check_separate_queues(run):
    """One worker serves a queue, and many serve another."""
    fleet = run(Plan((Member(QUEUES[1:]), *[Member(QUEUES[:1])] * SIZE), queues=QUEUES, interval=0.05))
    alone = run(Plan((Member(),)))
    for queue in QUEUES:
        check_waits(fleet, alone, queue)


def check_burst(run):
    run(Plan((Member(concurrency=2),) * 2 * SIZE, seconds=1, has_burst=True))


def check_spread(run, irregularity=0.5):
    world = run(Plan((Member(concurrency=80),) * 5, job_seconds=LONG, seconds=8, irregularity=irregularity))
    running = [worker.running for worker in world.workers]
    share = sum(running) / len(running)
    assert all(share / 3 <= jobs <= 2 * share for jobs in running), f"C13 the workers run {running} long jobs"


def check_sweeps(run):
    def sweeps(size):
        costs = run(Plan((Member(),) * size, interval=5, seconds=180)).trickle_costs
        return {task: number for (_, task), number in costs.items() if task.startswith(("old ", "expired "))}

    alone = sweeps(1)
    fleet = sweeps(4)
    assert alone
    for task, number in alone.items():
        assert number / 3 <= fleet.get(task, 0) <= 2 * number, f"W9 the sweep of {task} has sent {fleet.get(task, 0)}, and alone {number}"


@pytest.mark.slow
@pytest.mark.databases(*GATE_SEEDS)
def test_an_idle_worker_starts_each_job_whatever_happens_to_the_others(run, server):
    reached = check_seeds(run, GATE_SEEDS[server.name])
    assert [situation for situation in (*FAULTS, "burst") if not reached[situation]] == []


@pytest.mark.explore
def test_an_idle_worker_starts_each_job_with_new_seeds(run):
    check_seeds(run, new_seeds(NEW_SEEDS))


@pytest.mark.slow
@pytest.mark.databases("sqlite", "postgresql", "mariadb")
@pytest.mark.parametrize("kind", [KINDS[0], *map(release_only, KINDS[1:])])
def test_a_fleet_is_as_prompt_as_one_worker_and_polls_little_more(run, kind):
    check_like_one_worker(run, kind)


@pytest.mark.release_only
@pytest.mark.parametrize("kind", ["plain", "delayed"])
def test_a_fleet_without_notifications_is_as_prompt_as_one_worker(run, kind):
    check_like_one_worker(run, kind, notify=False)


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize(
    "check",
    [
        pytest.param(partial(check_last_idle_worker, fault="full"), id="beside full workers"),
        pytest.param(partial(check_last_idle_worker, fault="stopping"), id="beside stopping workers"),
        pytest.param(partial(check_like_one_worker, kind="retrying"), id="retries"),
        pytest.param(check_separate_queues, id="separate queues"),
        pytest.param(check_burst, id="burst"),
    ],
)
def test_notified_workers_stay_prompt(run, check):
    check(run)


@pytest.mark.release_only
@pytest.mark.databases("sqlite", "mysql", "mariadb")
def test_polling_workers_stay_prompt(run):
    check_last_idle_worker(run, "full")
    check_last_idle_worker(run, "stopping")
    check_separate_queues(run)
    check_burst(run)


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mariadb")
@pytest.mark.parametrize("irregularity", [pytest.param(0, id="regular"), release_only(0.5, id="irregular")])
def test_long_jobs_spread_evenly(run, irregularity):
    check_spread(run, irregularity)


@pytest.mark.release_only
def test_a_fleet_sweeps_about_as_often_as_one_worker(run):
    check_sweeps(run)


@pytest.mark.slow
@pytest.mark.any_database
def test_a_seed_of_a_fleet_replays_exactly(run):
    def trace():
        return run(seed=10).scheduler.trace

    first = trace()
    assert len(first) > TAIL
    assert trace() == first


def deaf_to_others(policy, now, news, hear=poll_policy.PollPolicy.hear):
    if news is not News.FOR_ANOTHER:
        hear(policy, now, news)


def idle_while_stopping(listener, stop_idling=change_listener.ChangeListener.stop_idling):
    if getcurrent().process.stopping_since == math.inf:
        stop_idling(listener)


def with_seeds(run):
    check_seeds(run, GATE_SEEDS["postgresql"])


LISTENER = change_listener.ChangeListener
PLANTED = {
    "a full claim wakes nobody": ((LISTENER, "wake_others", lambda *arguments: None), check_burst, "a burst has not filled"),
    "only the named worker polls": ((poll_policy.PollPolicy, "hear", deaf_to_others), with_seeds, "had a free slot"),
    "a round is too long": (
        (fleet_policy.Place, "cycle_seconds", lambda place, longest: longest * place.size),
        with_seeds,
        "had a free slot",
    ),
    "a full worker stays idle": (
        (claim_policy.ClaimPolicy, "_idle_until", lambda *arguments, is_full: math.inf),
        partial(check_last_idle_worker, fault="full"),
        "the median wait",
    ),
    "a stopping worker stays idle": (
        (LISTENER, "stop_idling", idle_while_stopping),
        partial(check_last_idle_worker, fault="stopping"),
        "the median wait",
    ),
    "time slices are ignored": (
        (fleet_policy.Place, "earliest_poll", lambda place, wanted, longest=None: wanted),
        check_like_one_worker,
        "the fleet has polled",
    ),
    "queues are ignored": (
        ("sqlqueue._admin.workers.worker_rows.queue_list", lambda queues: ","),
        check_separate_queues,
        "the median wait",
    ),
    "due times are ignored": (
        ("sqlqueue._consumer.finding.finder.Finder.timers", lambda *arguments: (None, None)),
        partial(check_like_one_worker, kind="delayed"),
        "the median wait|had a free slot",
    ),
    "the first worker is always named": (("sqlqueue._database.dialects.notifications.GOLDEN_STEP", 0), check_spread, "the workers run"),
    "every worker sweeps": ((fleet_policy.Place, "has_had_slice", lambda *arguments: True), check_sweeps, "the sweep of"),
    "no worker sweeps": ((fleet_policy.Place, "has_had_slice", lambda place, *arguments: place.size == 1), check_sweeps, "the sweep of"),
}
"""What is replaced, the check that has to notice it, and its message."""


@pytest.mark.release_only
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("fault", PLANTED)
def test_the_checks_notice_faults_in_a_fleet(run, monkeypatch, fault):
    replacement, check, message = PLANTED[fault]
    monkeypatch.setattr(*replacement)
    with pytest.raises(AssertionError, match=message):
        check(run)
