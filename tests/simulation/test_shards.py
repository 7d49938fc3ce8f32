"""
Each shard of a queue keeps the guarantees, whatever happens on the others. See README.md in this folder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import current_job
from tests.simulation.plans import BatchPlan, JobPlan, Planner
from tests.simulation.seeds import new_model_seed
from tests.simulation.shards import Database, Shard, ShardSystem
from tests.simulation.system import Application, System
from tests.support.apps.sharded_shop import sharded_sessions
from tests.support.servers import Server

NAMES = ("eu", "us", "asia")
SESSION_FACTORIES: list[Callable[[dict[str, sa.Engine]], Any]] = [
    lambda engines: None,
    sharded_sessions,
    lambda engines: sessionmaker(expire_on_commit=False),
    lambda engines: lambda: Session(engines[current_job().shard]),
]
FEATURES = [("unique", "ordered"), ("workflows",), ("limits", "lanes"), ("workflows", "unique")]
"""Runs take turns at these lists, so that four of them have all that could collide. Each run draws more features."""
FIXED_RUNS = {"sqlite": (0, 1, 2, 3), "postgresql": (0, 1), "mysql": (3,), "mariadb": (0, 3)}
"""Steps take longer on a server."""


@pytest.fixture
def databases(server: Server, tmp_path: Path) -> Iterator[dict[str, Database]]:
    with ExitStack() as stack:
        urls = {name: f"sqlite:///{tmp_path}/{name}.db" for name in NAMES}
        for name in NAMES if server.url is not None else ():
            stack.callback(server.drop_database, database := server.create_database())
            urls[name] = database.url
        yield {name: stack.enter_context(closing(Database(url))) for name, url in urls.items()}


def align_ids(systems: Sequence[System]) -> None:
    """Use up ids until all shards have the same next ones, so that those of a run collide."""
    for plan in ((BatchPlan("batch1", ((JobPlan("job1"),),)),), JobPlan("job1")):
        ids = {system: System.push(system, plan, "push").id for system in systems}
        for system in systems:
            while ids[system] < max(ids.values()):
                ids[system] = System.push(system, plan, "push").id
    for system in systems:
        system.reset()


def run(databases: dict[str, Database], seed: str, number: int, operations: int) -> None:
    random = Random(f"{seed} {number}")
    databases = {name: databases[name] for name in random.sample(NAMES, 3 if number % 3 == 2 else 2)}
    engines = {name: database.engine for name, database in databases.items()}
    application = Application(
        shards={name: random.choice((engine, engine.url)) for name, engine in engines.items()},
        session_factory=SESSION_FACTORIES[number % len(SESSION_FACTORIES)](engines),
    )
    planner, keeps, shards = Planner(random, transactional=True), random.random() < 0.5, dict[str, Shard]()
    planner.features = sorted({*planner.features, *FEATURES[number % len(FEATURES)]})
    planner.may_copy = False  # a shard cannot change its database
    print(f"--- run {number} on {list(databases)} with {planner.features}")
    with application.queue, ExitStack() as stack:
        for name in databases:
            shards[name] = Shard(ShardSystem(databases, application, name, random), shards, planner, keeps=keeps)
            stack.enter_context(shards[name].cleanup)
        align_ids([shard.system for shard in shards.values()])
        for shard in shards.values():
            shard.open()
        shards[name].traffic(5 * len(shards))
        for _ in range(operations):
            random.choice(list(shards.values())).operate()
        for shard in shards.values():
            shard.wind_down()
            shard.check_end()


@pytest.mark.any_database
@pytest.mark.slow
def test_each_shard_keeps_the_guarantees_whatever_happens_on_the_others(databases: dict[str, Database], server: Server) -> None:
    for number in FIXED_RUNS[server.name]:
        run(databases, f"fixed {server.name}", number, operations=6)


@pytest.mark.explore
@pytest.mark.parametrize("part", range(8))  # each stays below the time after which a test counts as hung
def test_many_long_runs_with_shards_keep_the_guarantees(databases: dict[str, Database], server: Server, part: int) -> None:
    start = new_model_seed()
    for number in (2 * part, 2 * part + 1):
        run(databases, f"{start} {server.name}", number, operations=30)
