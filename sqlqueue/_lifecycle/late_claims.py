"""
Finds a claim that the caller's snapshot is too old to show, before the caller locks the job.

At REPEATABLE READ, InnoDB keeps the lock on a row that no longer matches. The running job could not be renewed until the caller's
transaction ends, and would then start a second time. Only another connection can read the current row without locking it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import sqlalchemy as sa

from .._database import DATABASE_ERRORS, database_of
from .._database.connections.async_engines import pool_capacity
from .._database.schema import Tables

__all__ = ["was_claimed_meanwhile"]


def was_claimed_meanwhile(connection: sa.Connection, tables: Tables, *is_job: sa.ColumnElement[bool]) -> bool:
    """
    False also if that cannot be found out, or the caller's lock would do no harm.

    Args:
        is_job: more than its id, as the caller may have changed to another database with USE.
    """
    options = connection.get_execution_options()
    level = options.get("isolation_level") or connection.default_isolation_level
    if not database_of(connection.dialect).has_old_snapshots or str(level).upper().startswith("READ"):
        return False
    query = sa.select(tables.jobs.c.id).where(*is_job, tables.jobs.c.reserved_until.is_not(None))
    with suppress(*DATABASE_ERRORS, connection.dialect.loaded_dbapi.Error), _second_connection(connection.engine) as other:
        other.exec_driver_sql("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")  # at SERIALIZABLE it could wait for the caller
        return other.scalar(query, execution_options={"schema_translate_map": options.get("schema_translate_map")}) is not None
    return False


@contextmanager
def _second_connection(engine: sa.Engine) -> Iterator[sa.Connection]:
    """
    From a copy of the pool if that has no room: its holders could all be waiting here.
    """
    pool, capacity = engine.pool, pool_capacity(engine)
    with ExitStack() as cleanup:
        if not isinstance(pool, sa.QueuePool) or (capacity is not None and pool.checkedout() >= capacity):
            cleanup.callback((pool := pool.recreate()).dispose)
        yield cleanup.enter_context(sa.Connection(engine, pool.connect()))
