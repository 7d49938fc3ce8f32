"""
The seeds with which a simulation has found a fault, in the queue or in a check. The model tests list theirs in their own files.

A change to the worker changes what a seed does, so a fault of the queue also has a test with `SteppedWorker`.
"""

import pytest

from tests.support.simulation.permits.world import PermitWorld
from tests.support.simulation.steps.world import FlowWorld
from tests.support.simulation.world import World

FOUND = {
    "sqlite": {World: [3026973573, 3250553751, 3650787519], PermitWorld: [756558603, 829906823, 1172428784]},
    "postgresql": {World: [22, 117, 3650787519], PermitWorld: [153]},
    "mysql": {PermitWorld: [384, 399, 404, 848983068, 1136466370, 2567996303]},
    "mariadb": {FlowWorld: [303], PermitWorld: [488, 595]},
}


@pytest.mark.slow
@pytest.mark.release_only
def test_the_seeds_that_have_found_a_fault_find_none(simulate, server):
    for kind, seeds in FOUND[server.name].items():
        for seed in seeds:
            simulate(seed, kind)
