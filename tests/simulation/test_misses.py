"""
`nox -s explore` counts the misses of best-effort promises, and still fails for a broken hard one.
"""

from itertools import islice

import pytest

from tests.support import misses
from tests.support.simulation.permits.scenarios import seeds_of
from tests.support.simulation.permits.world import PermitWorld

pytestmark = [pytest.mark.slow, pytest.mark.databases("sqlite")]


@pytest.fixture
def counted(tmp_path, monkeypatch):
    (file := tmp_path / "misses").touch()
    monkeypatch.setenv(misses.VARIABLE, str(file))
    return lambda: misses.read_misses(file)


def simulate_until_a_miss(simulate, counted):
    for seed in islice(seeds_of("one_rate"), 12):
        simulate(seed, PermitWorld)
        if counted():
            return seed
    pytest.fail("no seed has had a miss")


def test_a_wrong_order_of_permits_is_counted_once_with_the_command_that_replays_it(simulate, counted, monkeypatch):
    monkeypatch.setattr("sqlqueue._features.waiting.waiters.RANKS_PER_PRIORITY", 0)
    seed = simulate_until_a_miss(simulate, counted)
    [miss] = counted()
    assert miss.code == "R1"
    assert miss.run.startswith(f"SQLQUEUE_TEST_SEED={seed} pytest 'tests/simulation/test_misses.py::test_a_wrong_order")


def test_a_stranded_job_fails_the_run_although_it_first_shows_as_a_miss(simulate, counted, monkeypatch):
    monkeypatch.setattr("sqlqueue._features.waiting.throttles.timers.TimerSet.update", lambda *arguments, **options: None)
    monkeypatch.setattr("sqlqueue._features.waiting.throttles.throttles.Throttles.stalls", lambda *arguments: {})
    with pytest.raises(AssertionError, match="I4"):
        simulate_until_a_miss(simulate, counted)
    assert [miss.code for miss in counted()] == ["R1"]
