"""
Reading the failed table.
"""

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

import sqlalchemy as sa

from sqlqueue._admin.jobs.error_lines import message_line
from sqlqueue._admin.jobs.states import is_cancelled
from sqlqueue._database import MAX_IDS_PER_STATEMENT, in_groups
from sqlqueue._database.schema import Tables
from sqlqueue._lifecycle.failed_job_retries import failed_since
from sqlqueue._model.arguments.serialization import from_json, to_json
from sqlqueue._model.deliveries.own_headers import without_own_headers
from sqlqueue._model.text.failure import Reason
from sqlqueue.errors import ArgumentError

__all__ = [
    "FailedGroup",
    "FailedJob",
    "cancelled_among",
    "common_messages",
    "count_failed",
    "failed_among",
    "group_failed",
    "list_failed",
    "select_failed",
    "with_messages",
]

type Conditions = Sequence[sa.ColumnElement[bool]]
type Messages = dict[tuple[str, str, str | None], Counter[str]]
"""The counts of messages, by name, reason and error class."""

MESSAGES_PER_GROUP = 3
MAX_MESSAGES = 10_000


@dataclass(frozen=True, slots=True)
class FailedJob:
    """
    A job in the failed table. `id` is the id that it had on the queue.
    """

    id: int
    queue: str
    name: str
    payload: str = field(repr=False)
    """The JSON text as it was pushed; damaged rows keep whatever was there."""
    priority: int
    attempts: int
    max_attempts: int
    unique_key: str | None
    due_at: datetime
    deadline: datetime | None
    headers: str | None = field(repr=False)
    created_at: datetime
    reason: Reason | str
    error_class: str | None
    error_message: str | None
    traceback: str | None = field(repr=False)
    worker: str | None
    failed_at: datetime


@dataclass(frozen=True, slots=True)
class FailedGroup:
    """
    How many failed jobs have the same name, reason and error.
    """

    name: str
    reason: str
    error_class: str | None
    count: int
    last_failed_at: datetime
    messages: Mapping[str, int] = field(default_factory=dict, hash=False)
    """
    Its three commonest messages with their counts, the commonest first. Each is a first line, cut to 200 characters.
    The filter `message` selects its jobs.
    """
    has_all_counted: bool = True
    """If False, the counts in `messages` are lower bounds: only the 10,000 newest matching jobs are read for them."""


def list_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int) -> list[FailedJob]:
    """
    List failed jobs, the newest first.
    """
    failed = tables.failed.c
    columns = (failed[name] for name in FailedJob.__dataclass_fields__)
    query = sa.select(*columns).where(*where).order_by(failed.failed_at.desc(), failed.id.desc()).limit(limit)
    return [_failed_job(row) for row in connection.execute(query)]


def count_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int | None) -> int:
    """
    Count the matching failed jobs, up to `limit`.
    """
    query = sa.select(tables.failed.c.id).where(*where).limit(limit)
    return connection.execute(sa.select(sa.func.count()).select_from(query.subquery())).scalar_one()


def group_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, limit: int) -> list[FailedGroup]:
    """
    Count failed jobs by name, reason and error class, the most frequent first.
    """
    failed = tables.failed.c
    count = sa.func.count().label("count")
    same = (failed.name, failed.reason, failed.error_class)
    last = sa.func.max(failed.failed_at, type_=failed.failed_at.type).label("last_failed_at")
    query = sa.select(*same, count, last).where(*where).group_by(*same).order_by(count.desc(), *same).limit(limit)
    return [FailedGroup(**row) for row in connection.execute(query).mappings()]


def common_messages(connection: sa.Connection, tables: Tables, where: Conditions) -> Messages:
    """
    Count the messages of the newest matching jobs, by group. Reading all messages would take seconds on a large table.
    """
    failed = tables.failed.c
    query = sa.select(failed.name, failed.reason, failed.error_class, message_line(tables.failed)).where(*where)
    found: Messages = defaultdict(Counter)
    for name, reason, error_class, line in connection.execute(query.order_by(failed.id.desc()).limit(MAX_MESSAGES)):
        found[name, reason, error_class][line if isinstance(line, str) else ""] += 1
    return found


def with_messages(groups: Sequence[FailedGroup], messages: Messages) -> list[FailedGroup]:
    """
    Give each group its commonest messages.
    """

    def add(group: FailedGroup) -> FailedGroup:
        counts = messages.get((group.name, group.reason, group.error_class), Counter())
        # A form drops outer whitespace, so a link to any other line would select other jobs.
        lines = [(line, count) for line, count in counts.most_common() if line and line == line.strip()]
        return replace(group, messages=dict(lines[:MESSAGES_PER_GROUP]), has_all_counted=counts.total() >= group.count)

    return [add(group) for group in groups]


def select_failed(connection: sa.Connection, tables: Tables, where: Conditions, *, above: int) -> list[int]:
    """
    One page of matching failed jobs' ids after `above`, ascending.
    """
    failed = tables.failed.c
    query = sa.select(failed.id).where(failed.id > above, *where).order_by(failed.id).limit(MAX_IDS_PER_STATEMENT)
    return list(connection.scalars(query))


def cancelled_among(connection: sa.Connection, tables: Tables, ids: Sequence[int]) -> set[int]:
    """
    The ids among these that belong to cancelled jobs.
    """
    failed = tables.failed.c
    query = sa.select(failed.id).where(is_cancelled(tables.failed))
    return {id for group in in_groups(ids) for id in connection.scalars(query.where(failed.id.in_(group)))}


def failed_among(connection: sa.Connection, tables: Tables, ids: Sequence[int], *, cutoff: datetime) -> list[int]:
    """
    Those of `ids` whose jobs failed before `cutoff`, in ascending order.
    """
    failed = tables.failed.c
    query = sa.select(failed.id, failed_since(tables, cutoff).label("is_new")).order_by(failed.id)
    queries = (query.where(failed.id.in_(group)) for group in in_groups(sorted(set(ids))))
    return [row.id for one in queries for row in connection.execute(one) if not row.is_new]


def _failed_job(row: sa.Row[Any]) -> FailedJob:
    values = row._asdict()
    if values["reason"] in set(Reason):
        values["reason"] = Reason(values["reason"])
    with suppress(ArgumentError, ValueError):  # damaged headers are shown as they are
        stored = from_json(values["headers"] or "{}")
        headers = without_own_headers(stored)
        if headers != stored:
            values["headers"] = to_json(headers) if headers else None
    return FailedJob(**values)
