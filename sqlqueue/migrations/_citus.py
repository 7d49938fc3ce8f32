"""
Makes Citus commit the queue's rows and those of a data node together.

Citus does not know the queue's tables. If a transaction writes to them and to one data node, it commits the node first and the coordinator
afterwards. It does use two-phase commit once a statement has modified a local table that it manages, even if no row has changed. So a
trigger deletes from such a table, which is always empty: there is no row to wait for.

This is not a numbered step, as Citus may be installed at any time.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import sqlalchemy as sa

from ._locking import alter_in_use

NAME = "two_phase_commit"
"""Of the empty table, the function and the triggers, after the prefix."""
WRITTEN_BY_CALLERS = ("jobs", "keys", "batches", "stored_schedules")
"""Whatever the queue writes in a transaction of the application, it writes to one of these."""


class Layout(NamedTuple):
    """
    Where a queue stands in a Citus cluster.
    """

    is_coordinator: bool
    knows_coordinator: bool
    has_data_nodes: bool
    tables: list[str]
    """Those of `WRITTEN_BY_CALLERS` that exist, with their prefix."""
    is_protected: bool


def has_citus(connection: sa.Connection) -> bool:
    """
    Whether the extension is installed in this database.
    """
    is_installed = sa.text("SELECT to_regclass('pg_catalog.pg_dist_node') IS NOT NULL")
    return connection.dialect.name == "postgresql" and bool(connection.scalar(is_installed))


def find_layout(connection: sa.Connection, prefix: str, schema: str | None) -> Layout | None:
    """
    Returns None without Citus, or without tables.
    """
    if (schema := _schema_of_jobs(connection, prefix, schema)) is None:
        return None
    query = """
        SELECT (SELECT groupid = 0 FROM pg_dist_local_group),
            EXISTS (SELECT FROM pg_dist_node WHERE groupid = 0), EXISTS (SELECT FROM pg_dist_node WHERE groupid <> 0),
            array_agg(CAST(relname AS text) ORDER BY relname <> :jobs, relname),
            bool_and(EXISTS (SELECT FROM pg_trigger WHERE tgrelid = pg_class.oid AND tgname = :name AND tgenabled IN ('O', 'A')))
                AND EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = to_regclass(:empty) AND partmethod = 'n' AND repmodel <> 't')
        FROM pg_class WHERE oid IN (SELECT to_regclass(name) FROM unnest(CAST(:tables AS text[])) AS name)"""
    values = {
        "jobs": f"{prefix}jobs",
        "name": f"{prefix}{NAME}",
        "empty": _quoted(connection, schema, f"{prefix}{NAME}"),
        "tables": [_quoted(connection, schema, f"{prefix}{name}") for name in WRITTEN_BY_CALLERS],
    }
    is_coordinator, knows_coordinator, has_data_nodes, tables, is_protected = connection.execute(sa.text(query), values).one()
    return Layout(is_coordinator, knows_coordinator, has_data_nodes, tables, is_protected)


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    `add_triggers` for tables that may be in use.
    """
    if tables := unprotected_tables(op.get_bind(), prefix, schema):
        alter_in_use(op, tables, schema, lambda: add_triggers(op.get_bind(), prefix, schema))


def add_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Create the empty table, the function and its triggers, in place of what is left of them. Does nothing unless they are missing.
    """
    if not (tables := unprotected_tables(connection, prefix, schema)):
        return
    drop_triggers(connection, prefix, schema)
    schema = _schema_of_jobs(connection, prefix, schema)
    name, trigger = _quoted(connection, schema, f"{prefix}{NAME}"), _quoted(connection, None, f"{prefix}{NAME}")
    triggers = "".join(
        f"CREATE TRIGGER {trigger} BEFORE INSERT OR UPDATE OR DELETE ON {_quoted(connection, schema, table)} EXECUTE FUNCTION {name}();"
        for table in tables
    )
    # One statement, so that it is atomic in autocommit too. SECURITY DEFINER: producers need no further privilege.
    # The function stays on the coordinator: Citus refuses to copy one in a transaction that has distributed a table.
    connection.exec_driver_sql(
        f"""DO $install$ DECLARE propagates text := current_setting('citus.enable_ddl_propagation'); BEGIN
            CREATE TABLE {name} ();
            PERFORM citus_add_local_table_to_metadata($name${name}$name$);
            SET LOCAL citus.enable_ddl_propagation = off;
            CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
                AS $body$ BEGIN DELETE FROM {name}; RETURN NULL; END $body$;
            {triggers}
            PERFORM set_config('citus.enable_ddl_propagation', propagates, true);
        END $install$"""
    )


def drop_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Undo `add_triggers`, before the tables are dropped. Only the function proves that a table of that name is ours.
    """
    if (schema := _schema_of_jobs(connection, prefix, schema)) is None:
        return
    name = _quoted(connection, schema, f"{prefix}{NAME}")
    if connection.scalar(sa.text("SELECT to_regprocedure(:name) IS NOT NULL"), {"name": f"{name}()"}):
        connection.exec_driver_sql(f"DO $drop$ BEGIN DROP FUNCTION {name}() CASCADE; DROP TABLE IF EXISTS {name}; END $drop$")


def unprotected_tables(connection: sa.Connection, prefix: str, schema: str | None) -> list[str]:
    """
    The tables that `add_triggers` would change.
    """
    layout = find_layout(connection, prefix, schema)
    return layout.tables if layout and layout.is_coordinator and layout.knows_coordinator and not layout.is_protected else []


def _schema_of_jobs(connection: sa.Connection, prefix: str, schema: str | None) -> str | None:
    """
    None without Citus. An unqualified name could find the function of another queue further down the `search_path`.
    """
    query = "SELECT nspname FROM pg_namespace JOIN pg_class ON relnamespace = pg_namespace.oid WHERE pg_class.oid = to_regclass(:jobs)"
    return connection.scalar(sa.text(query), {"jobs": _quoted(connection, schema, f"{prefix}jobs")}) if has_citus(connection) else None


def _quoted(connection: sa.Connection, schema: str | None, name: str) -> str:
    return ".".join(connection.dialect.identifier_preparer.quote(part) for part in (schema, name) if part)
