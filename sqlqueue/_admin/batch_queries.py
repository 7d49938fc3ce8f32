"""
Queries for the progress of batches.
"""

from dataclasses import dataclass
from datetime import datetime

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue._features.workflows.counts import Change

__all__ = ["MAX_FAILED_IDS", "BatchInfo", "get_batch", "list_batches"]


MAX_FAILED_IDS = 1000


@dataclass(frozen=True, slots=True)
class BatchInfo:
    """
    A batch and its progress.
    """

    id: int
    name: str
    total: int
    """How many members it has."""
    pending: int
    """How many of them have not ended."""
    failed: int
    """How many have failed permanently or were cancelled. Retried ones count as pending."""
    skipped: int
    """How many have not run, because the batch was cancelled or stopped, or their queue was cleared."""
    failed_ids: tuple[int, ...]
    """The ids of the first 1,000 jobs in the failed table."""
    created_at: datetime
    finished_at: datetime | None
    """When no member was left to run. None again while a retried member is pending."""
    cancelled: bool
    succeeded: bool
    """All members are done."""

    @property
    def finished(self) -> bool:
        """
        No member is left to run.
        """
        return self.finished_at is not None

    @property
    def progress(self) -> int:
        """
        How many members have ended, in percent.
        """
        return 100 * (self.total - self.pending) // self.total if self.total else 100


def get_batch(connection: sa.Connection, tables: Tables, id: int) -> BatchInfo | None:
    """
    The batch with this id, or None.
    """
    found = list_batches(connection, tables, tables.batches.c.id == id, limit=1) if 0 < id < 2**63 else []
    return found[0] if found else None


def list_batches(
    connection: sa.Connection, tables: Tables, *where: sa.ColumnElement[bool], limit: int
) -> list[BatchInfo]:
    """
    List batches, the newest first.
    """
    batches = tables.batches.c
    changes = tables.batch_changes.c
    failed = tables.failed.c
    # In the same statement as the batch: a fold between two statements would make the changes vanish from the counts.
    unfolded = (
        sa.select(sa.func.coalesce(sa.func.sum(changes[name]), 0))
        .where(changes.batch_id == batches.id)
        .label(f"more_{name}")
        for name in Change._fields
    )
    own = batches[("id", "name", "created_at", "finished_at", "cancelled_at", "succeeded_at", *Change._fields)]
    found = []
    newest = sa.select(*own, *unfolded).where(*where).order_by(batches.id.desc()).limit(limit)
    for row in connection.execute(newest).all():
        counts = {name: getattr(row, name) + int(getattr(row, f"more_{name}")) for name in Change._fields}
        query = sa.select(failed.id).where(failed.batch_id == row.id).order_by(failed.id).limit(MAX_FAILED_IDS)
        ids = connection.scalars(query).all() if counts["failed"] else ()
        info = BatchInfo(
            row.id,
            row.name,
            failed_ids=tuple(ids),
            created_at=row.created_at,
            finished_at=None if counts["pending"] else row.finished_at,
            cancelled=row.cancelled_at is not None,
            succeeded=row.succeeded_at is not None,
            **counts,
        )
        found.append(info)
    return found
