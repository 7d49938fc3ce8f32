"""
Any mix of features and operations keeps the guarantees. See README.md in this folder.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa
from hypothesis import seed, settings
from hypothesis.stateful import run_state_machine_as_test

from tests.simulation.everything import SETTINGS, Everything
from tests.simulation.seeds import new_model_seed
from tests.simulation.system import System
from tests.support.servers import Server


@pytest.fixture
def explore(server: Server, tmp_path: Path, restart_hang_timer: Callable[[], None]) -> Callable[..., None]:
    @contextmanager
    def new_system() -> Iterator[System]:
        with ExitStack() as stack:
            url = f"sqlite:///{tmp_path}/{secrets.token_hex(8)}.db"
            if server.url is not None:
                stack.callback(server.drop_database, database := server.create_database())
                url = database.url
            system = stack.enter_context(closing(System(sa.create_engine(url))))
            stack.callback(system.reset)
            yield system

    def new_machine(system: System, name: str) -> Everything:
        restart_hang_timer()
        return Everything(system, new_system, name)

    def explore(start: str, *, runs: int, operations: int) -> None:
        with new_system() as system:
            for number in range(math.ceil(runs / SETTINGS.max_examples)):
                name = f"{start} {server.name} {number}"
                machine = seed(name)(lambda name=name: new_machine(system, name))
                run_state_machine_as_test(
                    machine, settings=settings(SETTINGS, max_examples=min(runs, SETTINGS.max_examples), stateful_step_count=operations)
                )

    return explore


@pytest.mark.slow
@pytest.mark.parametrize("runs", [3, pytest.param(6, marks=pytest.mark.release_only)])
def test_any_mix_of_features_and_operations_keeps_the_guarantees(explore: Callable[..., None], runs: int) -> None:
    explore("fixed", runs=runs, operations=10)


@pytest.mark.release_only
@pytest.mark.databases("mysql")
def test_the_seed_that_has_found_a_fault_finds_none(explore):
    """Of this seed's eight parts, the last one has a claim that parks one abandoned job and leaves another."""
    explore("d4a77574 7", runs=20, operations=40)


@pytest.mark.explore
@pytest.mark.parametrize("part", range(8))  # so that processes can share the work
def test_many_long_runs_keep_the_guarantees(explore: Callable[..., None], part: int) -> None:
    start = new_model_seed()
    explore(f"{start} {part}", runs=20, operations=40)
