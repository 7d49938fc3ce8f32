"""
Asks the catalog which columns and indexes exist.

Reflection takes milliseconds, and a failed statement would end a caller's transaction.
"""

import json
from collections.abc import Sequence
from typing import NamedTuple

import sqlalchemy as sa

# An index is invalid while it is being built. For another role's build, PostgreSQL shows the table but not the index.
MAY_BE_THIS_INDEX = "COALESCE(index_relid, 0) IN (0, indexrelid)"
SQLITE_SCHEMA = "COALESCE(:schema, 'main')"

# Each returns the table, the kind and the name of all columns and indexes, and whether an index is usable and partial.
POSTGRESQL = f"""
    WITH ours AS (SELECT name, to_regclass(concat(quote_ident(CAST(:schema AS text)) || '.', quote_ident(name))) AS id
        FROM unnest(CAST(:tables AS text[])) AS name)
    SELECT name, 'column', CAST(attname AS text), true, false FROM ours JOIN pg_attribute ON attrelid = id
    UNION ALL SELECT name, 'index', CAST(relname AS text), CASE WHEN indisvalid THEN true WHEN EXISTS (
            SELECT FROM pg_stat_progress_create_index JOIN pg_locks USING (pid)
            WHERE datname = current_database() AND relation = id AND granted AND {MAY_BE_THIS_INDEX}
        ) THEN NULL ELSE false END, indpred IS NOT NULL
    FROM ours JOIN pg_index ON indrelid = id JOIN pg_class ON pg_class.oid = indexrelid"""
SQLITE = f"""
    SELECT value, 'column', name, 1, 0 FROM json_each(:tables), pragma_table_info(value, {SQLITE_SCHEMA})
    UNION ALL SELECT value, 'index', name, 1, 0 FROM json_each(:tables), pragma_index_list(value, {SQLITE_SCHEMA})"""
MYSQL = " UNION ALL ".join(
    f"SELECT table_name, '{kind}', {kind}_name, 1, 0 FROM information_schema.{view}"
    " WHERE table_schema = COALESCE(:schema, DATABASE()) AND table_name IN :tables"
    for kind, view in (("column", "columns"), ("index", "statistics"))
)


class Found(NamedTuple):
    is_valid: bool | None
    """None while it is being built."""
    is_partial: bool


type Catalog = dict[str, dict[tuple[str, str], Found]]


def read_catalog(connection: sa.Connection, tables: Sequence[sa.Table]) -> Catalog:
    """
    Read the tables' columns and indexes in one statement, since each worker does this at startup.

    The keys are table names in lower case, to which MySQL may have changed them.
    """
    names = [table.name for table in tables]
    dialect = connection.dialect.name
    if dialect == "postgresql":
        query = sa.text(POSTGRESQL).bindparams(tables=names)
    elif dialect == "sqlite":
        query = sa.text(SQLITE).bindparams(tables=json.dumps(names))
    else:
        query = sa.text(MYSQL).bindparams(sa.bindparam("tables", names, expanding=True))
    catalog: Catalog = {}
    rows = connection.execute(query, {"schema": connection.schema_for_object(tables[0])})
    for table, kind, name, is_valid, is_partial in rows:
        catalog.setdefault(table.lower(), {})[kind, name] = Found(is_valid, is_partial)
    return catalog


def has_column(connection: sa.Connection, table: sa.Table, column: str) -> bool:
    if connection.dialect.name != "postgresql":
        return _is_listed(connection, table, "column", column)
    query = "SELECT 1 FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass(:table) AND attname = :column"
    values = {"table": qualified(connection, table, table.name), "column": column}
    return bool(connection.scalar(sa.text(query), values))


def has_last_index(connection: sa.Connection, jobs: sa.Table, ready: str, fair: str) -> bool:
    """
    Whether the index that version 3 creates last exists: `ready` as a partial index on PostgreSQL, `fair` elsewhere.
    """
    if connection.dialect.name != "postgresql":
        return _is_listed(connection, jobs, "index", fair)
    query = "SELECT 1 FROM pg_catalog.pg_index WHERE indexrelid = to_regclass(:index) AND indpred IS NOT NULL"
    return bool(connection.scalar(sa.text(query), {"index": qualified(connection, jobs, ready)}))


def _is_listed(connection: sa.Connection, table: sa.Table, kind: str, name: str) -> bool:
    pragma, view = ("pragma_table_info", "columns") if kind == "column" else ("pragma_index_list", "statistics")
    if connection.dialect.name == "sqlite":
        source = f"{pragma}(:table, {SQLITE_SCHEMA}) WHERE name = :name"
    else:
        source = f"information_schema.{view} WHERE table_schema = COALESCE(:schema, DATABASE()) AND table_name = :table"
        source += f" AND {kind}_name = :name"
    values = {"table": table.name, "schema": connection.schema_for_object(table), "name": name}
    return bool(connection.execute(sa.text(f"SELECT 1 FROM {source}"), values).all())


def qualified(connection: sa.Connection, table: sa.Table, name: str) -> str:
    """
    Quote `name`, and qualify it with the schema of `table`.
    """
    quote = connection.dialect.identifier_preparer.quote
    return ".".join(quote(part) for part in (connection.schema_for_object(table), name) if part)
