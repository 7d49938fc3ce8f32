"""
Writes and reads the output of jobs.

Only the holder of a job's lease writes, with the job's row locked. So positions count within the job, and become
visible in order. A job that has output is marked by a header, so no other job reads this table.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa

from sqlqueue._database import Database, by_primary_key, database_of, has_output, in_groups, read_by_keys
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.runs.output import Group
from sqlqueue._model.runs.run_output import MAX_GROUP_LINES

__all__ = [
    "CHECK_EVERY",
    "Page",
    "delete_output",
    "insert_groups",
    "is_full",
    "last_positions",
    "read_all",
    "read_pages",
]

CHECK_EVERY = timedelta(hours=1)
PAGE_LINES = 2 * MAX_GROUP_LINES
ROWS_PER_INSERT = 200
PAGES_PER_READ = (1, 8, 64)
"""A read is padded to one of these, so that few statements have to be compiled and planned."""

type Page = tuple[int, int]
"""A job's id, and the position after which to read."""


def insert_groups(
    connection: sa.Connection, tables: Tables, groups: Mapping[int, Sequence[Group]], first_writes: Collection[int]
) -> None:
    """
    Store the output of jobs that this transaction has locked, and wake their followers. It can be repeated.

    Args:
        first_writes: the jobs whose groups begin at the first position.
    """
    database = database_of(connection.dialect)
    # An earlier job may have had the same id, as ids start over when the jobs table is truncated.
    for (job_id,) in read_by_keys(connection, _heads(tables, database), first_writes):
        delete_output(connection, tables, job_id)
    head = {"position": 0, "content": "", "is_sensitive": False, "check_at": datetime.now(UTC) + CHECK_EVERY}
    rows = [{"job_id": id, **head, "is_orphan": False} for id in first_writes]
    for id, of_job in groups.items():
        rows += ({"job_id": id, **group._asdict(), "check_at": None, "is_orphan": None} for group in of_job)
    for part in in_groups(rows, ROWS_PER_INSERT):
        database.insert_missing(connection, tables.output, part)
    database.announce_output(connection, tables, list(groups))


def delete_output(connection: sa.Connection, tables: Tables, job_id: int) -> None:
    connection.execute(sa.delete(tables.output).where(tables.output.c.job_id == job_id))


def read_all(connection: sa.Connection, tables: Tables, job_id: int) -> Iterator[Group]:
    output = tables.output.c
    query = sa.select(*output[Group._fields]).where(output.job_id == job_id, output.position > 0)
    return map(Group._make, connection.execute(query.order_by(output.position)).all())


def last_positions(connection: sa.Connection, tables: Tables, job_ids: Collection[int]) -> dict[int, int]:
    """
    The last position of each of these jobs that is still queued, or 0.
    """
    rows = read_by_keys(connection, _last_positions(tables, database_of(connection.dialect)), job_ids)
    return {row.id: row.position or 0 for row in rows}


def read_pages(connection: sa.Connection, tables: Tables, pages: Collection[Page]) -> dict[Page, list[Group]]:
    """
    Read the next groups of several jobs, each in order. A page has a bounded number of lines.
    """
    found: dict[Page, list[Group]] = {page: [] for page in pages}
    for part in in_groups(list(found), PAGES_PER_READ[-1]):
        count = next(count for count in PAGES_PER_READ if count >= len(part))
        values: dict[str, int] = {}
        for number, (id, after) in enumerate([*part, *[(0, 0)] * (count - len(part))]):
            values |= {f"job_{number}": id, f"after_{number}": after, f"until_{number}": after + PAGE_LINES}
        for number, *group in sorted(connection.execute(_pages(tables, count), values)):
            if number < len(part):
                found[part[number]].append(Group._make(group))
    return found


def is_full(groups: Sequence[Group], after: int) -> bool:
    """
    Whether a further group may have been left out of a page.
    """
    return bool(groups) and groups[-1].position + MAX_GROUP_LINES > after + PAGE_LINES


@built_once
def _heads(tables: Tables, database: Database) -> Query:
    output = tables.output.c
    return sa.select(output.job_id).where(database.among(output.job_id), output.position == 0)


@built_once
def _last_positions(tables: Tables, database: Database) -> Query:
    jobs = tables.jobs.c
    output = tables.output.c
    last = sa.select(output.position).where(output.job_id == jobs.id).order_by(output.position.desc()).limit(1)
    # The rows under the id of an unmarked job are an earlier job's.
    own = sa.case((has_output(tables.jobs), last.scalar_subquery())).label("position")
    return by_primary_key(sa.select(jobs.id, own).where(database.among(jobs.id)), tables.jobs)


@built_once
def _pages(tables: Tables, count: int) -> sa.Executable:
    output = tables.output.c
    return sa.union_all(
        *(
            sa.select(sa.literal_column(str(number)), *output[Group._fields]).where(
                output.job_id == sa.bindparam(f"job_{number}"),
                output.position > sa.bindparam(f"after_{number}"),
                output.position <= sa.bindparam(f"until_{number}"),
            )
            for number in range(count)
        )
    )
