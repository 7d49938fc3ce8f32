"""
Version 3: on PostgreSQL, a statement that finds a job by its id can no longer use the index of ready jobs.

After an ANALYZE of the empty table all indexes look equally cheap, and the planner read all of `jobs_ready` for one id. Now that index is
partial. Its condition is true for every row, but only statements that name the queue imply it.
"""

from __future__ import annotations

from typing import Any

from ._indexes import changing_indexes

READY = "(queue, priority, available_at, id)"
# Release 0.3 searches for lanes without a WHERE, so it needs a full index. The expressions hide the other columns from the planner. They
# give the tree the height of `jobs_ready`: claims would prefer a shallower one, and sort a whole lane.
LANES = "(queue, priority, GREATEST(available_at), (id + 0)) WITH (fillfactor = 80)"


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Replace the index.
    """
    # Last, because it commits what came before.
    if op.get_context().dialect.name == "postgresql":
        with changing_indexes(op, f"{prefix}jobs", schema) as indexes:
            if not op.is_unused:  # older workers may be running
                indexes.create(f"{prefix}jobs_lanes", LANES)
            indexes.replace(f"{prefix}jobs_ready", READY, where="queue IS NOT NULL")


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Restore it.
    """
    if op.get_context().dialect.name == "postgresql":
        with changing_indexes(op, f"{prefix}jobs", schema) as indexes:
            indexes.replace(f"{prefix}jobs_ready", READY)
            indexes.drop(f"{prefix}jobs_lanes")
