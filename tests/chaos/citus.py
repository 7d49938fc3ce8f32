"""
Citus for a chaos run: its nodes crash in the instant in which a transaction is committed on some of them only.
"""

from __future__ import annotations

import random
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.chaos import actors, chunks
from tests.chaos.cluster import Arena
from tests.support.citus import NOT_FOUND, citus_cluster, find_citus

# Without the orders, most transactions write to one data node. Citus would use two-phase commit for the others by itself.
DISTRIBUTED = (actors.pushes, actors.effects, actors.follow_ups, chunks.items, chunks.effects)
LONGEST_WAIT = 10.0  # seconds for a commit to arrive


@contextmanager
def citus() -> Iterator[Arena]:
    """
    A coordinator and two data nodes.
    """
    if (program := find_citus()) is None:
        print(f"chaos: citus is skipped: {NOT_FOUND}")
        sys.exit(0)
    with citus_cluster(program) as nodes:
        cluster = nodes.create_database("chaos")

        def distribute() -> None:
            for table in DISTRIBUTED:
                cluster.distribute(table.name, table.primary_key.columns[0].name)

        def crash(dice: random.Random) -> str:
            node = cluster.coordinator if dice.random() < 0.6 else dice.choice(cluster.data_nodes)
            until = time.monotonic() + dice.choice((0, 1, 1, 1)) * LONGEST_WAIT
            with cluster.commits_held():
                while not (is_timed := cluster.held_commits()) and time.monotonic() < until:
                    time.sleep(0.05)
                node.crash()
            time.sleep(dice.uniform(0, 1.5))
            node.start()
            cluster.recover()
            return f"{'coordinator' if node is cluster.coordinator else 'data node'} crash{' during a commit' if is_timed else ''}"

        yield Arena("citus", [cluster.url], crash, before_reading=("SELECT recover_prepared_transactions()",), after_creating=distribute)
