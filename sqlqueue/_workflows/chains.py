"""
The rest of a chain, which is stored with its present link.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import sqlalchemy as sa

from .._database import Database, database_of
from .._database.dialects.postgresql import BY_CTID
from .._database.schema import Query, Tables, built_once
from .._jobs.job import BoundJob
from .._jobs.workflows import CALLBACKS, Batch, Workflow, jobs_in, pack, split, unpack
from ..errors import ArgumentError

__all__ = ["check_stored_size", "read_chains"]

ALWAYS_FITS = 1024 * 1024
OVERHEAD_PER_JOB = 100  # a callback's jobs get a header when they are pushed


def read_chains(connection: sa.Connection, tables: Tables, ids: Iterable[int], ctid: str | None = None) -> dict[int, Workflow]:
    """
    The links that follow each of these jobs. Without jobs whose links cannot be read.
    """
    found: dict[int, Workflow] = {}
    query = _chains(tables, database_of(connection.dialect), bool(ctid))
    for row in connection.execute(query, {"ctid": ctid} if ctid else {"ids": sorted(ids)}):
        with suppress(ArgumentError):
            found[row.id] = unpack(row.chain)
    return found


def check_stored_size(connection: sa.Connection, workflows: Iterable[Workflow]) -> None:
    """
    Later links and callbacks are stored in one row. MySQL and MariaDB close the connection if a statement is too large.

    Raises:
        ArgumentError: they do not fit.
    """
    largest = 0
    stack = list(workflows)
    while stack:
        if isinstance(item := stack.pop(), BoundJob):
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
                "let a job push them when their time has come, for example with queue.batches.add"
            )


def _escaped_length(text: str) -> int:
    return len(text) + sum(map(text.count, "\\\"'"))


@built_once
def _chains(tables: Tables, database: Database, by_ctid: bool) -> Query:
    jobs = tables.jobs.c
    return sa.select(jobs.id, jobs.chain).where(sa.text(BY_CTID) if by_ctid else database.among(jobs.id), jobs.chain.is_not(None))
