"""
Whether the tables have been migrated. This release also runs on versions 1 and 2, without the features that need a later one.
"""

from __future__ import annotations

import time
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

import sqlalchemy as sa

from .. import migrations
from ..errors import UnusableDatabase
from .schema import JOB_COLUMNS_SINCE_V2, JOB_COLUMNS_SINCE_V3, Tables, built_once

__all__ = [
    "HOW_TO_MIGRATE",
    "existing_columns",
    "has_fair_keys",
    "has_v2",
    "has_v3",
    "missing_job_columns",
    "require_v2",
    "require_v3",
    "serves_older_releases",
    "table_version",
]

ASK_AGAIN = 5.0
HOW_TO_MIGRATE = "run «sqlqueue migrate», or in an Alembic project «sqlqueue install» and its upgrade"


def has_v2(connection: sa.Connection, tables: Tables) -> bool:
    """
    Only a yes is cached, so running processes notice a migration at once.
    """
    migrated = _migrated_engines(tables, 2)
    # By the column that the migration adds last. A table would not do: `create_all` adds the new tables to version 1, but no columns.
    if connection.engine not in migrated and _has_column(connection, tables.jobs, JOB_COLUMNS_SINCE_V2[-1]):
        migrated.add(connection.engine)
    return connection.engine in migrated


def has_v3(connection: sa.Connection, tables: Tables) -> bool:
    """
    As `has_v2`, by the index that the migration makes last.
    """
    migrated = _migrated_engines(tables, 3)
    if connection.engine not in migrated and has_v2(connection, tables) and _has_last_index(connection, tables):
        migrated.add(connection.engine)
    return connection.engine in migrated


def has_fair_keys(connection: sa.Connection, tables: Tables) -> bool:
    """
    `has_v3` for each claim: a no is cached for some seconds.
    """
    asked = _asked_in_vain(tables)
    if time.monotonic() < asked.get(connection.engine, 0.0):
        return False
    if not (found := has_v3(connection, tables)):
        asked[connection.engine] = time.monotonic() + ASK_AGAIN
    return found


def _has_last_index(connection: sa.Connection, tables: Tables) -> bool:
    values = {"table": tables.jobs.name, "schema": connection.schema_for_object(tables.jobs), "index": tables.fair_index}
    if connection.dialect.name == "postgresql":
        source = "pg_catalog.pg_index WHERE indexrelid = to_regclass(:index) AND indpred IS NOT NULL"
        values = {"index": _quoted(connection, tables, tables.ready_index)}
    elif connection.dialect.name == "sqlite":
        source = "pragma_index_list(:table, COALESCE(:schema, 'main')) WHERE name = :index"
    else:
        source = "information_schema.statistics WHERE table_schema = COALESCE(:schema, DATABASE()) AND table_name = :table"
        source += " AND index_name = :index"
    return bool(connection.execute(sa.text(f"SELECT 1 FROM {source}"), values).all())


def serves_older_releases(connection: sa.Connection, tables: Tables) -> bool:
    """
    On PostgreSQL: whether processes before 0.4 may still use the tables. An operator says that they are gone by dropping their index.
    """
    exists = sa.text("SELECT to_regclass(:name) IS NOT NULL")
    return not has_v3(connection, tables) or bool(
        connection.scalar(exists, {"name": _quoted(connection, tables, f"{tables.jobs.name}_lanes")})
    )


def _quoted(connection: sa.Connection, tables: Tables, index: str) -> str:
    parts = (connection.schema_for_object(tables.jobs), index)
    return ".".join(connection.dialect.identifier_preparer.quote(part) for part in parts if part)


def require_v2(connection: sa.Connection, tables: Tables, feature: str) -> None:
    """
    Raises:
        UnusableDatabase: the tables are older.
    """
    if not has_v2(connection, tables):
        raise UnusableDatabase(f"{feature} needs version 2 of the tables: {HOW_TO_MIGRATE}")


def require_v3(connection: sa.Connection, tables: Tables, feature: str) -> None:
    if not has_v3(connection, tables):
        raise UnusableDatabase(f"{feature} needs version 3 of the tables: {HOW_TO_MIGRATE}")


def missing_job_columns(connection: sa.Connection, tables: Tables) -> tuple[str, ...]:
    """
    The columns of jobs and failed jobs that this database does not have yet.
    """
    if not has_v2(connection, tables):
        return JOB_COLUMNS_SINCE_V2 + JOB_COLUMNS_SINCE_V3
    return () if has_v3(connection, tables) else JOB_COLUMNS_SINCE_V3


def existing_columns(connection: sa.Connection, tables: Tables) -> dict[sa.Table, list[sa.Column[Any]]]:
    """
    The tables of this database's version, with their columns.
    """
    missing = missing_job_columns(connection, tables)
    present = (table for table in tables.all if table not in tables.since_v2 or JOB_COLUMNS_SINCE_V2[-1] not in missing)
    return {table: [column for column in table.c if column.name not in missing] for table in present}


def table_version(connection: sa.Connection, tables: Tables) -> int | None:
    """
    The version of the tables, also where an autogenerated revision has made them and recorded none. None if tables are missing.
    """
    schema = connection.schema_for_object(tables.jobs)
    version = migrations.find_version(connection, tables.jobs.name.removesuffix("jobs"), schema)
    if version is None and sa.inspect(connection).has_table(tables.history.name, schema):
        return 3 if has_v3(connection, tables) else 2 if has_v2(connection, tables) else 1
    return version


def _has_column(connection: sa.Connection, table: sa.Table, column: str) -> bool:
    """
    One cheap statement that cannot fail, since it may run in a caller's transaction. Reflection takes milliseconds.
    """
    name, schema = table.name, connection.schema_for_object(table)
    if connection.dialect.name == "postgresql":
        name = ".".join(connection.dialect.identifier_preparer.quote(part) for part in (schema, name) if part)
        source = "pg_catalog.pg_attribute WHERE attrelid = to_regclass(:table) AND attname = :column"
    elif connection.dialect.name == "sqlite":
        source = "pragma_table_info(:table, COALESCE(:schema, 'main')) WHERE name = :column"
    else:
        source = "information_schema.columns WHERE table_schema = COALESCE(:schema, DATABASE()) AND table_name = :table"
        source += " AND column_name = :column"
    return bool(connection.execute(sa.text(f"SELECT 1 FROM {source}"), {"table": name, "schema": schema, "column": column}).all())


@built_once
def _migrated_engines(tables: Tables, version: int) -> WeakSet[sa.Engine]:
    return WeakSet()


@built_once
def _asked_in_vain(tables: Tables) -> WeakKeyDictionary[sa.Engine, float]:
    return WeakKeyDictionary()
