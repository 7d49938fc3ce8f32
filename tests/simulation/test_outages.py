"""
After an outage that all workers shared, a live worker keeps its jobs (W10). See README.md in this folder.
"""

from collections import Counter

import pytest

from tests.simulation.seeds import new_seeds
from tests.support.simulation.outages import JobsInOutage, StepsInOutage

SEEDS = {"sqlite": 0, "postgresql": 101, "mysql": 202, "mariadb": 303}
"""The first one on each database."""
MAX_SEEDS = 24
SEEDS_FOR_A_FAULT = 100
"""The rarest fault shows with about one seed in fifteen."""
OUTAGES = ("refused outage", "silent outage")
SITUATIONS = {
    JobsInOutage: (*OUTAGES, "death with jobs", *(f"{kind} in an outage" for kind in ("task", "order key", "limit", "series"))),
    StepsInOutage: (*OUTAGES, "death with jobs", "step in an outage"),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", SITUATIONS)
def test_live_workers_keep_their_jobs(simulate, server, kind):
    first = SEEDS[server.name]
    reached = simulate(first, kind).history.reached + simulate(first + 1, kind).history.reached
    assert all(reached[situation] for situation in (*OUTAGES, "done"))


@pytest.mark.release_only
@pytest.mark.parametrize("kind", SITUATIONS)
def test_live_workers_keep_their_jobs_in_all_situations(simulate, server, kind):
    reached = Counter()
    for seed in range(SEEDS[server.name], SEEDS[server.name] + MAX_SEEDS):
        reached += simulate(seed, kind).history.reached
        if not (missing := [situation for situation in SITUATIONS[kind] if not reached[situation]]):
            return
    pytest.fail(f"no seed has reached {missing}")


@pytest.mark.explore
@pytest.mark.parametrize("kind", SITUATIONS)
def test_live_workers_keep_their_jobs_with_new_seeds(simulate, kind):
    for seed in new_seeds(MAX_SEEDS // 2):
        simulate(seed, kind)


GRACE = "sqlqueue._worker.policy.grace.OutageGrace"
FAULTS = {
    "no grace": (JobsInOutage, f"{GRACE}.seconds", lambda self: 0, "W10|I3"),
    "no grace at the start": (JobsInOutage, f"{GRACE}.assume_outage", lambda self: None, "W10|I3"),
    "a grace without an end": (JobsInOutage, f"{GRACE}.seconds", lambda self: 3600, "W7|I4"),
    "slots get no grace": (JobsInOutage, "sqlqueue._features.waiting.limits.limit_rows.outside_grace", lambda *arguments: "TRUE", "I3"),
    "no grace for steps": (StepsInOutage, f"{GRACE}.seconds", lambda self: 0, "W10"),
    "a record gives up": (StepsInOutage, "sqlqueue._model.runs.held_job.HeldJob.lease_left", 3600, "D1"),
}


@pytest.mark.release_only
@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("fault", FAULTS)
def test_the_checks_notice_faults_in_outages(simulate, monkeypatch, fault):
    kind, target, replacement, promise = FAULTS[fault]
    monkeypatch.setattr(target, replacement)
    with pytest.raises(AssertionError, match=f"^({promise}) "):  # noqa: PT012
        for seed in range(SEEDS_FOR_A_FAULT):
            simulate(seed, kind)
