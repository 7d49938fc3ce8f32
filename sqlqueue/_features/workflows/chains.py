"""
The rest of a chain, which is stored in the row of its current link.
"""

from collections.abc import Iterable
from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._database import Database, database_of
from sqlqueue._database.dialects.postgresql import BY_CTID
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.workflows import CALLBACKS, Batch, Workflow, jobs_in, pack, split, unpack
from sqlqueue.errors import ArgumentError

__all__ = ["check_stored_size", "read_chains"]

ALWAYS_FITS = 1024 * 1024
OVERHEAD_PER_JOB = 100  # a callback's jobs get a header when they are pushed


def read_chains(
    connection: sa.Connection, tables: Tables, ids: Iterable[int], ctid: str | None = None
) -> dict[int, Workflow]:
    """
    The links that follow each of these jobs. Jobs whose links cannot be read are left out.
    """
    found: dict[int, Workflow] = {}
    query = _chains(tables, database_of(connection.dialect), bool(ctid))
    for row in connection.execute(query, {"ctid": ctid} if ctid else {"ids": sorted(ids)}):
        with suppress(ArgumentError):
            found[row.id] = unpack(row.chain)
    return found


def check_stored_size(connection: sa.Connection, workflows: Iterable[Workflow]) -> None:
    """
    Check that later links and callbacks fit into the one row that stores them.

    MySQL and MariaDB close the connection if a statement is too large.

    Raises:
        ArgumentError: they do not fit.
    """
    largest = 0
    stack = list(workflows)
    while stack:
        item = stack.pop()
        if isinstance(item, BoundJob):
            continue
        part, chain = split(item)
        size = _escaped_length(chain or "")
        if isinstance(part, Batch):
            stack += part.members
            for callback in filter(None, (getattr(part, name) for name in CALLBACKS)):
                size += _escaped_length(pack(callback)) + OVERHEAD_PER_JOB * sum(1 for _ in jobs_in(callback))
        else:
            size += _escaped_length(part.payload)
        largest = max(largest, size)
    if largest > ALWAYS_FITS:
        limit, reason = database_of(connection.dialect).max_row_bytes(connection)
        if largest > limit:
            raise ArgumentError(
                f"the later links and callbacks take {largest:,} bytes, and the limit is {limit:,} ({reason}): "
                "push them from a job when they are needed, for example with queue.batches.add"
            )


def _escaped_length(text: str) -> int:
    return len(text) + sum(map(text.count, "\\\"'"))


@built_once
def _chains(tables: Tables, database: Database, by_ctid: bool) -> Query:
    jobs = tables.jobs.c
    is_wanted = sa.text(BY_CTID) if by_ctid else database.among(jobs.id)
    return sa.select(jobs.id, jobs.chain).where(is_wanted, jobs.chain.is_not(None))
