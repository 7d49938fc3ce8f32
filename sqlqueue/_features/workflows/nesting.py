"""
Batches within batches. An inner batch is written after its parent, so it has the higher id.
"""

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from enum import IntEnum
from typing import Any

import sqlalchemy as sa

from sqlqueue._database import Database, database_of, read_by_keys
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.deliveries.findings import Findings
from sqlqueue._model.deliveries.own_headers import CHECKPOINT, FINDINGS, STEPS
from sqlqueue._model.jobs.workflows import Workflow, depth_of
from sqlqueue._model.runs.held_job import HeldJob
from sqlqueue.errors import ArgumentError, OptionError

__all__ = ["RETRIED", "Stop", "check_may_add", "stopped_batches", "with_ancestors", "with_descendants"]

MAX_ADDED_DEPTH = 1000
LEVELS_PER_STATEMENT = 500  # MySQL and MariaDB end a recursion after 1,000
RETRIED = "it failed, and was retried"
"""The `last_error` of a retried job. It shows that the job has started, so `stop_on_failure` does not skip it."""


class Stop(IntEnum):
    """
    Why the members of a batch do not start.
    """

    NONE = 0
    AFTER_FAILURE = 1
    CANCELLED = 2

    def skips(self, job: HeldJob) -> bool:
        """
        Whether this stop of a batch skips a member. A job with steps counts as running, and is never skipped.
        """
        delivery = job.delivery
        if delivery.has_steps:
            return False
        has_cursor = CHECKPOINT.name in delivery.headers
        return self._skips(delivery.attempt > 1, delivery.last_error, has_cursor, job.findings)

    def skips_row(self, attempts: object, last_error: str | None, headers: str | None) -> bool:
        """
        Whether this stop of a batch skips a member, judged by its columns before its claim.
        """
        found: Mapping[str, Any] = {}
        with suppress(ArgumentError):  # a damaged row
            found = from_json(headers) if headers else {}
        if STEPS.read(found):
            return False
        return self._skips(bool(attempts), last_error, CHECKPOINT.name in found, FINDINGS.read(found))

    def _skips(self, has_used_attempt: bool, last_error: str | None, has_cursor: bool, findings: Findings) -> bool:
        """
        A cancellation skips all members, and a failure only those that have not started.

        A dead worker does not record the start, and nor did earlier releases, so other signs of a start count too.
        """
        has_started = findings.has_started or has_used_attempt or has_cursor or last_error is not None
        return self is Stop.CANCELLED or (self is Stop.AFTER_FAILURE and not has_started)


def with_ancestors(connection: sa.Connection, tables: Tables, ids: Iterable[int]) -> dict[int, sa.Row[Any]]:
    """
    These batches and their ancestors, outermost first.
    """
    found: dict[int, sa.Row[Any]] = {}
    asked: set[int] = set()
    level = set(ids)
    while level:
        query = _reading(tables, database_of(connection.dialect), recursive=bool(found))  # most batches have no parent
        found |= {row.id: row for row in read_by_keys(connection, query, level)}
        asked |= level
        parents = {row.batch_id for row in found.values() if type(row.batch_id) is int}  # SQLite allows any type
        level = parents - found.keys() - asked
    return dict(sorted(found.items()))


def with_descendants(connection: sa.Connection, tables: Tables, ids: Collection[int]) -> set[int]:
    """
    Batches and those of their descendants that have not succeeded.
    """
    batches = tables.batches.c
    database = database_of(connection.dialect)
    query = sa.select(batches.id).where(database.among(batches.batch_id), batches.succeeded_at.is_(None))
    found = set(ids)
    level = set(ids)
    while level:
        children = {row.id for row in read_by_keys(connection, query, level)}
        level = children - found
        found |= level
    return found


def stopped_batches(connection: sa.Connection, tables: Tables, ids: Collection[int]) -> dict[int | None, Stop]:
    """
    The batches whose members must not start: they or a batch around them were cancelled, or have stopped.
    """
    stops: dict[int, int] = {}
    for id, row in with_ancestors(connection, tables, ids).items():
        stops[id] = max(row.stop, stops.get(row.batch_id, 0))
    return {id: Stop(stops[id]) for id in ids if stops.get(id)}


def check_may_add(connection: sa.Connection, tables: Tables, id: int, members: Iterable[Workflow]) -> None:
    """
    Check that these members may be added to a batch.

    Raises:
        OptionError: the batch has succeeded, or these members would nest batches too deeply: each claim reads all
            batches around a job.
    """
    if connection.scalar(sa.select(tables.batches.c.succeeded_at.is_not(None)).where(tables.batches.c.id == id)):
        raise OptionError(f"batch {id} has succeeded: this job has lost its lease, and another worker has done it")
    added = max(map(depth_of, members), default=0)
    if added and added + len(with_ancestors(connection, tables, [id])) > MAX_ADDED_DEPTH:
        raise OptionError(
            f"batches.add can nest batches at most {MAX_ADDED_DEPTH:,} deep: "
            "add jobs or chains instead of another batch"
        )


@built_once
def _reading(tables: Tables, database: Database, *, recursive: bool) -> Query:
    batches = tables.batches.c
    stop = sa.case(
        (batches.cancelled_at.is_not(None), Stop.CANCELLED.value),
        (batches.stopped_at.is_not(None), Stop.AFTER_FAILURE.value),
        else_=0,
    )
    columns = (batches.id, batches.batch_id, stop.label("stop"), batches.stop_on_failure)
    query = sa.select(*columns).where(database.among(batches.id))
    if not recursive:
        return query
    walk = query.add_columns(sa.literal_column("1", sa.Integer()).label("level")).cte("walk", recursive=True)
    parents = sa.select(*columns, walk.c.level + 1).where(batches.id == walk.c.batch_id)
    walk = walk.union(parents.where(walk.c.level < LEVELS_PER_STATEMENT))
    return sa.select(walk.c.id, walk.c.batch_id, walk.c.stop, walk.c.stop_on_failure)
