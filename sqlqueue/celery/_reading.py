"""
The queries for `celery inspect`, probes and queue counts.
"""

from collections.abc import Callable, Collection
from contextlib import suppress

import sqlalchemy as sa
from kombu.exceptions import OperationalError

from sqlqueue._admin.jobs.states import in_state
from sqlqueue._consumer.lanes import find_lanes, in_lane
from sqlqueue._database import DATABASE_ERRORS, after, by_ready_index, first_line, microseconds, now
from sqlqueue._database.schema import Tables
from sqlqueue._driver.claim import MAX_LEASE
from sqlqueue._driver.states import lease_end, leased_by
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import open_entry
from sqlqueue._queue import Queue, parts_of
from sqlqueue._tasks.bridge import each_shard
from sqlqueue.errors import ArgumentError

__all__ = ["Unreachable", "count_due", "held_jobs", "held_task_ids", "read_shards"]


class Unreachable(OperationalError):  # type: ignore[misc]  # Kombu has no types
    """
    The database cannot be read. Probes expect Kombu's error.
    """


def read_shards[T](queue: Queue, query: Callable[..., T], *, needs_all: bool) -> dict[str | None, T]:
    """
    Call `query(connection, tables)` on each shard. Returns the results by the name of the shard.

    Args:
        needs_all: raise if any shard is down. Otherwise one is enough, so a probe does not restart all workers.
    """
    results = {}
    shards = each_shard(queue)
    for shard in shards:
        database = parts_of(shard).database
        try:
            database.refuse_old_tables()
            results[database.shard] = database.query(query)
        except DATABASE_ERRORS as error:
            if needs_all or (shard is shards[-1] and not results):
                raise Unreachable(f"sqlqueue cannot read its database: {first_line(error)}") from error
    return results


def count_due(connection: sa.Connection, tables: Tables, queue: str) -> int:
    due = sa.select(sa.func.count()).select_from(tables.jobs).where(in_state(tables, "pending"))
    lanes = find_lanes(connection, tables, [queue]) if queue.isascii() else ()  # MySQL refuses to compare other names
    queries = [by_ready_index(due.where(*in_lane(tables, lane)), tables) for lane in lanes]
    return sum(connection.execute(query).scalar_one() for query in queries)


def held_jobs(connection: sa.Connection, tables: Tables, workers: Collection[str] | None = None) -> list[sa.RowMapping]:
    """
    The jobs that these workers, or any, have claimed and not settled. Reads the jobs that are due soon, but no backlog.
    """
    jobs = tables.jobs
    columns = sa.select(jobs, leased_by(jobs).label("worker"), sa.literal("running").label("state"))
    held = columns.where(
        jobs.c.available_at.between(now(), after(microseconds(2 * MAX_LEASE))), lease_end(jobs) > now()
    )
    if workers is not None:
        held = held.where(leased_by(jobs).in_(workers))
    rows: list[sa.RowMapping] = []
    for lane in find_lanes(connection, tables, ()):
        rows += connection.execute(by_ready_index(held.where(*in_lane(tables, lane)), tables)).mappings()
    return rows


def held_task_ids(queue: Queue) -> set[object]:
    ids = set()
    for rows in read_shards(queue, held_jobs, needs_all=True).values():
        for row in rows:
            with suppress(ArgumentError):  # its worker is about to fail it
                ids.add((open_entry(from_json(row["payload"])) or {}).get("id"))
    return ids
