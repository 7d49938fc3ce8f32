"""
Whether the tables have been migrated. This release also runs on version 1, without the features that need version 2.
"""

from __future__ import annotations

from weakref import WeakSet

import sqlalchemy as sa

from ..errors import UnusableDatabase
from .schema import JOB_COLUMNS_SINCE_V2, Tables, built_once

__all__ = ["HOW_TO_MIGRATE", "has_v2", "missing_job_columns", "require_v2"]

HOW_TO_MIGRATE = "run «sqlqueue migrate», or in an Alembic project «sqlqueue install» and its upgrade"


def has_v2(connection: sa.Connection, tables: Tables) -> bool:
    """
    Only a yes is cached, so running processes notice a migration at once.
    """
    migrated, marker = _migrated_engines(tables), tables.job_stats
    if connection.engine not in migrated and sa.inspect(connection).has_table(marker.name, connection.schema_for_object(marker)):
        migrated.add(connection.engine)
    return connection.engine in migrated


def require_v2(connection: sa.Connection, tables: Tables, feature: str) -> None:
    """
    Raises:
        UnusableDatabase: the tables are older.
    """
    if not has_v2(connection, tables):
        raise UnusableDatabase(f"{feature} needs version 2 of the tables: {HOW_TO_MIGRATE}")


def missing_job_columns(connection: sa.Connection, tables: Tables) -> tuple[str, ...]:
    """
    The columns of jobs and failed jobs that this database does not have yet.
    """
    return () if has_v2(connection, tables) else JOB_COLUMNS_SINCE_V2


@built_once
def _migrated_engines(tables: Tables) -> WeakSet[sa.Engine]:
    return WeakSet()
