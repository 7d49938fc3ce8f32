"""
Indexes that a backlog has left large. PostgreSQL's vacuum never shrinks one, whereas InnoDB and SQLite free its pages.
"""

from collections.abc import Iterator

import sqlalchemy as sa

from sqlqueue._database.schema import Tables

from .base import table_name

__all__ = ["find_bloated_indexes", "find_leftover_indexes"]

MEGABYTE = 1024 * 1024
MIN_BYTES = 16 * MEGABYTE  # of all indexes of a table
MAX_BYTES_PER_ROW = 1000  # three times our widest index entry

# Row-level security could make a full table look empty.
SIZES = """
    SELECT name, CAST(sum(bytes) AS bigint), max(bytes)
    FROM unnest(CAST(:tables AS text[])) AS name
        JOIN pg_index ON indrelid = to_regclass(name), pg_relation_size(indexrelid) AS bytes
    WHERE has_table_privilege(indrelid, 'SELECT') AND NOT row_security_active(indrelid)
    GROUP BY name HAVING sum(bytes) >= :least ORDER BY name"""
# Other users see no table in the progress of a build, so any such build in the database may be on ours.
LEFTOVERS = """
    SELECT CAST(CAST(indexrelid AS regclass) AS text)
    FROM unnest(CAST(:tables AS text[])) AS name
        JOIN pg_index ON indrelid = to_regclass(name) JOIN pg_class ON oid = indexrelid
    WHERE NOT indisvalid AND relname ~ '_cc(new|old)[0-9]*$' AND NOT EXISTS (
        SELECT FROM pg_stat_progress_create_index
        WHERE datname = current_database() AND coalesce(relid, indrelid) = indrelid)
    ORDER BY 1"""


def find_leftover_indexes(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Describe each invalid index of an interrupted rebuild, and the command that drops it.
    """
    if connection.dialect.name == "postgresql":
        names = [table_name(connection, table) for table in tables.all]
        for index in connection.scalars(sa.text(LEFTOVERS), {"tables": names}).all():
            yield f"an interrupted REINDEX has left the invalid index {index}", f"run: DROP INDEX CONCURRENTLY {index}"


def find_bloated_indexes(connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
    """
    Describe each table with an index that is far too large for its rows, and the command that rebuilds its indexes.
    """
    if connection.dialect.name != "postgresql":
        return
    by_name = {table_name(connection, table): table for table in tables.all}
    sizes = connection.execute(sa.text(SIZES), {"tables": list(by_name), "least": MIN_BYTES}).all()
    for name, total, largest in sizes:
        # Count the rows, as the statistics of a queue are often stale.
        enough = largest // MAX_BYTES_PER_ROW
        rows = sa.select(sa.true()).select_from(by_name[name]).limit(enough).subquery()
        if connection.execute(sa.select(sa.func.count()).select_from(rows)).scalar_one() < enough:
            yield (
                f"the indexes of {name} take {total // MEGABYTE} MB, far more than its rows need",
                f"to rebuild them while workers go on, run: REINDEX TABLE CONCURRENTLY {name}",
            )
