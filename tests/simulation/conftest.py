from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.servers import Database
from tests.support.simulation.tables import Tables
from tests.support.simulation.world import TAIL, World


@pytest.fixture
def simulate(
    fresh_database: Database, tmp_path: Path, request: pytest.FixtureRequest, restart_hang_timer: Callable[[], None]
) -> Iterator[Callable[..., World]]:
    def simulate(seed: int, kind: type[World] = World) -> World:
        restart_hang_timer()
        world = kind(tables, seed)
        world.replay = f"SQLQUEUE_TEST_SEED={seed} pytest '{request.node.nodeid}' -m ''"
        try:
            world.run()
        except Exception as error:
            (file := tmp_path / "trace.txt").write_text("\n".join(trace := world.scheduler.trace), encoding="utf-8")
            error.add_note("\n".join(["", trace[0], "…", *trace[-TAIL:], "", f"The whole trace: {file}", f"Replay: {world.replay}"]))
            raise
        return world

    with closing(Tables(fresh_database.url)) as tables:
        yield simulate
