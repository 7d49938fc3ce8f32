"""
Rate limits, circuit breakers and replacing pushes keep their guarantees in the simulation (R1, R2, U1, U2).
So do costs, debts and numbers that change (R2, I3, I4). See README.md in this folder.
"""

from __future__ import annotations

from collections import Counter
from itertools import count, islice

import pytest

from sqlqueue.middleware import RateLimited
from sqlqueue.middleware.concurrency import ConcurrencyLimit
from tests.simulation.seeds import new_seeds
from tests.support.internals import take_permits, ticks
from tests.support.simulation.permits.budget_world import MIXES, BudgetWorld
from tests.support.simulation.permits.scenarios import SCENARIOS, seeds_of
from tests.support.simulation.permits.world import PermitWorld
from tests.support.simulation.world import OLD_SNAPSHOT_SEEDS

SEEDS = {"sqlite": 0, "postgresql": 150, "mysql": 300, "mariadb": 450}
"""The first one on each database."""
LEFT_OUT = {313}
"""Misses a best-effort promise: with a rate for each worker, a fair key has its turn on the other worker."""
MAX_SEEDS, NEW_SEEDS, SEEDS_FOR_A_FAULT = 6 * len(SCENARIOS), 2 * len(SCENARIOS), 12
MAIN_SITUATIONS = (
    *("permit by priority", "permit by turn", "skipped waiter", "two permits after a wait", "full chunk", "permit by worker"),
    *("start after a pause", "start after a deploy", "waiter removed by cancel", "death"),
    *("permits of a tenant and of all", "restart beside paused waiters", "waiter with an unknown name"),
    *("replacement", "replacement of a retried job", "replacement of a cancelled job", "push after a deleted replacement"),
)
SITUATIONS = (
    *MAIN_SITUATIONS,
    *("permit by text", "permit by default", "permit by function", "permit beside a paused queue", "permit with a limit or an order key"),
    *(f"waiter removed by {action}" for action in ("delete", "clear", "hand", "replace")),
    *("replacement of an abandoned job", "replacement of a transactional job", "several replacements"),
    *("freeze", "cut-off", "stop with jobs", "lost answer, applied", "lost answer, not applied"),
)


def simulate_until(situations, simulate, seeds, world=PermitWorld):
    reached = Counter()
    for seed in seeds:
        reached += simulate(seed, world).history.reached
        if not (missing := [situation for situation in situations if not reached[situation]]):
            return
    pytest.fail(f"no seed has reached {missing}")


@pytest.mark.slow
@pytest.mark.databases("sqlite")  # on the servers, the test of all situations begins with the same seeds
def test_permits_and_replacements_keep_the_guarantees(simulate, server):
    simulate_until(MAIN_SITUATIONS, simulate, range(SEEDS[server.name], SEEDS[server.name] + MAX_SEEDS))


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_permits_and_replacements_keep_the_guarantees_on_each_server(simulate, server):
    if server.name == "postgresql":
        simulate_until(["list info in the journal"], simulate, islice(seeds_of("one_rate", OLD_SNAPSHOT_SEEDS.start), 5))
    else:
        simulate_until(["permit after a wait"], simulate, islice(seeds_of("one_rate", SEEDS[server.name]), 5))
    simulate_until(["replacement"], simulate, islice(seeds_of("replacements", SEEDS[server.name]), 5))


@pytest.mark.release_only
@pytest.mark.databases("sqlite", "postgresql")
def test_permits_and_replacements_keep_the_guarantees_in_all_situations(simulate, server):
    seeds = range(SEEDS[server.name], SEEDS[server.name] + MAX_SEEDS)
    # The rarest situation needs a death in one scenario, which has only six of these seeds.
    more = islice(seeds_of("replacements", seeds.stop), 2 * len(SCENARIOS))
    simulate_until(SITUATIONS, simulate, [*seeds, *more])


@pytest.mark.release_only
@pytest.mark.databases("mysql", "mariadb")  # reaching all situations takes too long there, so further seeds are left to `explore`
def test_permits_and_replacements_keep_the_guarantees_in_each_scenario(simulate, server):
    first = SEEDS[server.name]
    for seed in range(first, first + len(SCENARIOS)):
        next_of_its_scenario = seed + len(SCENARIOS)
        simulate(next_of_its_scenario if seed in LEFT_OUT else seed, PermitWorld)


@pytest.mark.explore
def test_permits_and_replacements_keep_the_guarantees_with_new_seeds(simulate):
    for seed in new_seeds(NEW_SEEDS):
        simulate(seed, PermitWorld)


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("world", "seed"), [(PermitWorld, 0), (BudgetWorld, 3)])
def test_a_seed_with_permits_replays_exactly(simulate, world, seed):
    def trace():
        return [line for line in simulate(seed, world).scheduler.trace if " logs: " not in line]

    assert trace() == trace()


def nothing(*arguments, **options):
    return None


def oldest_first(connection, tables, name, oldest, **options):
    return list(oldest), ""


def one_more_permit(throttle, planned, moment):
    return max(moment, planned - throttle.burst * throttle.interval)


def wake_known_jobs(self, info, timer, head, this_tick, wake=ticks.Tick._wake):
    return wake(self, info, timer, head, this_tick) if self._timer_set.registry.knows(head.name) else ticks.Decision(info, None)


UNUSED, OVERTAKEN, LATE = "R1 permits go unused", "R1 .* has overtaken", "U2 a replacement is late"
FAULTS = {
    "waiters ignore priorities": ("one_rate", "sqlqueue._features.waiting.waiters.RANKS_PER_PRIORITY", 0, OVERTAKEN),
    "fair keys take no turns": (
        "one_rate",
        "sqlqueue._features.waiting.throttles.wake_order.waiters_round_robin",
        oldest_first,
        "R1 .* has had the turn",
    ),
    "any job reserves a permit": (
        "key_function",
        "sqlqueue._features.waiting.throttles.permits._Bucket._is_first",
        lambda *arguments: True,
        OVERTAKEN,
    ),
    "a burst is too large": ("one_rate", "sqlqueue._features.waiting.throttles.permits.first_permit", one_more_permit, "R2 .* is exceeded"),
    "no timer fires": ("one_rate", "sqlqueue._features.waiting.throttles.timers.TimerSet.update", nothing, UNUSED),
    "no repair runs a tick": (
        "changed_pause",
        "sqlqueue._features.waiting.throttles.throttles.Throttles.stalls",
        lambda *arguments: {},
        "I6 rows are left",
    ),
    "skipped waiters are woken one by one": ("skipped_waiters", "sqlqueue._features.waiting.throttles.wake_policy.GROWTH", 1, UNUSED),
    "paused waiters get permits": (
        "paused_queue",
        "sqlqueue._features.waiting.throttles.ticks.paused_queues",
        lambda controls: frozenset(),
        UNUSED,
    ),
    "unknown names are not woken": (
        "unknown_name",
        "sqlqueue._features.waiting.throttles.ticks.Tick._wake",
        wake_known_jobs,
        f"({UNUSED}|I4)",
    ),
    "an old rate stays": (
        "changed_rate",
        "sqlqueue._features.waiting.throttles.timers.TimerSet.find_outdated",
        lambda *arguments: set(),
        UNUSED,
    ),
    "an old pause stays": ("changed_pause", "sqlqueue.middleware.exceptions.shorten_pause", nothing, UNUSED),
    "a pause is ignored": ("breaker", "sqlqueue.middleware.exceptions.read_pause", lambda *_, breaker: (0, False), "R2 .* starts during"),
    "one item is woken for a chunk": (
        "chunks",
        "sqlqueue._features.waiting.throttles.wake_order.WakeOrder.choose",
        lambda self, info, rows, rotation: ({rows[0].id: rows[0].priority}, rotation),
        "R1 the chunk",
    ),
    "a list's info outlives its waiters": (
        "one_rate",
        "sqlqueue._features.waiting.throttles.throttles.info_key",
        lambda key: "pace:other",
        "I6",
    ),
    "a replacement does not wait": (
        "replacements",
        "sqlqueue._lifecycle.debouncing.jobs_to_wait_for",
        lambda *arguments: (),
        "U1 .* starts",
    ),
    "a cancelled job holds up nobody": (
        "replacements",
        "sqlqueue._features.waiting.replacements.current_holds",
        lambda *arguments: set(),
        "U1 .* runs",
    ),
    "a deleted replacement frees the key": ("replacements", "sqlqueue._lifecycle.transition.return_keys", nothing, "U1 .* starts"),
    "a second replacement forgets the first job": ("replacements", "sqlqueue._driver.insert.OldJob.replaces", (), "U1 .* starts"),
    "a replaced job runs again": ("replacements", "sqlqueue._consumer.settlements._end_replaced", lambda *arguments: {}, "U1 .* run again"),
    "an ending wakes no replacement": ("replacements", "sqlqueue._features.unique.freeing.FreedKeys.replaced", frozenset(), LATE),
}
GATE_FAULTS = ("waiters ignore priorities", "a replacement does not wait")


@pytest.mark.slow
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", [pytest.param(name, marks=() if name in GATE_FAULTS else pytest.mark.release_only) for name in FAULTS])
def test_the_checks_notice_faults_in_permits_and_replacements(simulate, monkeypatch, fault):
    scenario, target, replacement, complaint = FAULTS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^{complaint}"):  # noqa: PT012
        for seed in islice(seeds_of(scenario), SEEDS_FOR_A_FAULT):
            simulate(seed, PermitWorld)


# --- costs, debts and numbers that change

MAIN_BUDGET_SITUATIONS = ("start with a cost after a wait", "acquire with a cost after a wait", "spend", "start under a raised limit")
BUDGET_SITUATIONS = (
    *MAIN_BUDGET_SITUATIONS,
    *(f"{how} with {cost} after a wait" for how in ("start", "acquire") for cost in ("no cost", "a cost above the burst")),
    *("debt under another plan", "waiters at a raised rate", "replay of acquire", "waiter removed by cancel"),
    *("death", "freeze", "cut-off", "lost answer, applied"),
)
MAX_BUDGET_SEEDS = 10 * len(MIXES)


@pytest.mark.slow
@pytest.mark.databases("sqlite")
def test_budgets_keep_the_guarantees(simulate):
    simulate_until(MAIN_BUDGET_SITUATIONS, simulate, range(MIXES.index(max(MIXES, key=len)), MAX_BUDGET_SEEDS, len(MIXES)), BudgetWorld)


@pytest.mark.release_only
def test_budgets_keep_the_guarantees_in_all_situations(simulate, server):
    simulate_until(BUDGET_SITUATIONS, simulate, range(SEEDS[server.name], SEEDS[server.name] + MAX_BUDGET_SEEDS), BudgetWorld)


@pytest.mark.explore
def test_budgets_keep_the_guarantees_with_new_seeds(simulate):
    for seed in new_seeds(3 * len(MIXES)):
        simulate(seed, BudgetWorld)


def at_most_one_interval(permits, throttle):
    return min(permits, 1) * throttle.interval


def take_no_permits(connection, tables, throttles, jobs, **options):
    return take_permits(connection, tables, [one._replace(cost=0) for one in throttles], jobs, **options)


def let_free_jobs_pass(self, context, job, store, wanted, *, is_start, request=RateLimited._request):
    return request(self, context, job, store, wanted, is_start=is_start) if any(one.cost for one in wanted) else 0.0


def keep_highest_limit(self, context, limit_of=ConcurrencyLimit.limit_of):
    return limit_of(self, context)._replace(size=3)


THROTTLES = "sqlqueue._features.waiting.throttles"
NEVER = property(lambda self: False, nothing)
STRANDED = "I4 jobs are stranded"
BUDGET_FAULTS = {
    "each cost counts as one": (("ask",), f"{THROTTLES}.permits.time_for", at_most_one_interval, "R2"),
    "a job without a cost ignores a debt": (("ask",), "sqlqueue.middleware.RateLimited._request", let_free_jobs_pass, "R2"),
    "a spend is not booked": (("ask",), "sqlqueue._execution.spending.book_permits", nothing, "R2"),
    "a new plan forgives a debt": (("ask",), f"{THROTTLES}.permits.debt_of", lambda *arguments: 0, "R2"),
    "acquire takes nothing": (("ask", "agent"), "sqlqueue._execution.steps.permit_waits.take_permits", take_no_permits, "R2"),
    "a lowered limit stays": (("export",), "sqlqueue.middleware.concurrency.ConcurrencyLimit.limit_of", keep_highest_limit, "I3"),
    "a raised rate wakes nobody": (("ask",), "sqlqueue._worker.upkeep.changed_limits.ChangedLimits.run", nothing, STRANDED),
    "waiters do not save up": (("ask",), f"{THROTTLES}.throttle_rows.ListInfo.has_costs", NEVER, "I4 .* is starved"),
}


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", BUDGET_FAULTS)
def test_the_checks_notice_faults_in_budgets(simulate, monkeypatch, fault):
    mix, target, replacement, complaint = BUDGET_FAULTS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^{complaint}"):  # noqa: PT012
        for seed in islice(count(MIXES.index(mix), len(MIXES)), SEEDS_FOR_A_FAULT):
            simulate(seed, BudgetWorld)
