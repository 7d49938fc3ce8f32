"""
Makes Citus commit the queue's rows and those of a data node together.

Citus does not know the queue's tables. If a transaction writes to them and to one data node, it commits the node first
and the coordinator afterwards. It does use two-phase commit once a statement has modified a local table that it
manages, even if no row has changed. So a trigger deletes from such a table, which is always empty: there is no row to
wait for.

The trigger is deferred, so that it can leave out the DELETE if the application ends the transaction with PREPARE
TRANSACTION. Citus refuses to prepare one that has used any of its tables, so a prepared transaction has written to no
data node.

This is not a numbered step, as Citus may be installed at any time.
"""

from typing import Any, NamedTuple

import sqlalchemy as sa

from ._locking import POSTGRESQL_WAIT, alter_in_use

NAME = "two_phase_commit"
"""The name of the empty table, the function and the triggers, after the prefix."""
WRITTEN_BY_CALLERS = ("jobs", "keys", "batches", "stored_schedules", "signals")
"""Whatever the queue writes in a transaction of the application, it writes to one of these."""


class Layout(NamedTuple):
    """
    The state of a Citus cluster, and of the queue's triggers in it.
    """

    is_coordinator: bool
    knows_coordinator: bool
    has_data_nodes: bool
    tables: list[str]
    """Those of `WRITTEN_BY_CALLERS` that exist, with their prefix."""
    is_protected: bool
    lacks_identity: bool
    """The empty table has no replica identity, as in release 0.4. Once it is published, the trigger's DELETE fails."""

    @property
    def is_complete(self) -> bool:
        return self.is_protected and not self.lacks_identity


def has_citus(connection: sa.Connection) -> bool:
    """
    Whether Citus is installed in this database.
    """
    is_installed = sa.text("SELECT to_regclass('pg_catalog.pg_dist_node') IS NOT NULL")
    return connection.dialect.name == "postgresql" and bool(connection.scalar(is_installed))


def find_layout(connection: sa.Connection, prefix: str, schema: str | None) -> Layout | None:
    """
    Read the cluster's layout. Returns None without Citus, or without tables.
    """
    schema = _schema_of_jobs(connection, prefix, schema)
    return None if schema is None else _read_layout(connection, prefix, schema)


def _read_layout(connection: sa.Connection, prefix: str, schema: str | None) -> Layout:
    enabled_trigger = (
        "SELECT FROM pg_trigger WHERE tgrelid = pg_class.oid AND tgname = :name AND tgenabled IN ('O', 'A')"
    )
    query = f"""
        SELECT (SELECT groupid = 0 FROM pg_dist_local_group),
            EXISTS (SELECT FROM pg_dist_node WHERE groupid = 0), EXISTS (SELECT FROM pg_dist_node WHERE groupid <> 0),
            array_agg(CAST(relname AS text) ORDER BY relname <> :jobs, relname),
            bool_and(EXISTS ({enabled_trigger}))
                AND EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = to_regclass(:empty)
                    AND partmethod = 'n' AND repmodel <> 't'),
            EXISTS (SELECT FROM pg_class WHERE oid = to_regclass(:empty) AND relreplident <> 'f')
        FROM pg_class WHERE oid IN (SELECT to_regclass(name) FROM unnest(CAST(:tables AS text[])) AS name)"""
    values = {
        "jobs": f"{prefix}jobs",
        "name": f"{prefix}{NAME}",
        "empty": _quoted(connection, schema, f"{prefix}{NAME}"),
        "tables": [_quoted(connection, schema, f"{prefix}{name}") for name in WRITTEN_BY_CALLERS],
    }
    layout = Layout(*connection.execute(sa.text(query), values).one())
    return layout._replace(tables=layout.tables or [], is_protected=bool(layout.is_protected))


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Install the triggers that force two-phase commits on Citus, with short lock waits, as the tables may be in use.
    """
    if tables := unprotected_tables(op.get_bind(), prefix, schema):
        alter_in_use(op, tables, schema, lambda: add_triggers(op.get_bind(), prefix, schema))


def add_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Install the triggers that force two-phase commits on Citus, with their function and its empty table.

    Replaces an incomplete installation, and leaves a complete one.
    """
    if tables := unprotected_tables(connection, prefix, schema):
        schema = _schema_of_jobs(connection, prefix, schema)
        connection.exec_driver_sql(_installation(connection, prefix, schema, tables))


def render_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> str:
    """
    SQL that installs the two-phase commit triggers, to end a migration script. Empty if there is nothing to add.
    """
    if not has_citus(connection):
        return ""
    current_schema = sa.text("SELECT current_schema()")
    schema = _schema_of_jobs(connection, prefix, schema) or schema or connection.scalar(current_schema)
    layout = _read_layout(connection, prefix, schema)
    tables = [f"{prefix}{name}" for name in WRITTEN_BY_CALLERS]
    can_install = layout.is_coordinator and layout.knows_coordinator
    is_installed = layout.is_complete and len(layout.tables) == len(tables)
    if not can_install or is_installed:
        return ""
    steps = (
        f"SET lock_timeout = '{POSTGRESQL_WAIT}'",
        _installation(connection, prefix, schema, tables),
        "SET lock_timeout = DEFAULT",
    )
    return "".join(f"\n{step};\n" for step in steps)


def _installation(connection: sa.Connection, prefix: str, schema: str | None, tables: list[str]) -> str:
    name = _quoted(connection, schema, f"{prefix}{NAME}")
    trigger = _quoted(connection, schema=None, name=f"{prefix}{NAME}")
    # Only row triggers can be deferred. The setting limits them to one call in a transaction, and a savepoint's
    # rollback undoes both.
    has_fired = f"current_setting('sqlqueue.{NAME}', true) = $name${name}$name$"
    mark_fired = f"set_config('sqlqueue.{NAME}', $name${name}$name$, true)"
    triggers = "".join(
        f"""
            CREATE CONSTRAINT TRIGGER {trigger} AFTER INSERT OR UPDATE OR DELETE ON {_quoted(connection, schema, table)}
                INITIALLY DEFERRED FOR EACH ROW WHEN (CASE WHEN {has_fired} THEN false
                    ELSE {mark_fired} <> '' END) EXECUTE FUNCTION {name}();"""
        for table in tables
    )
    as_owner = "SECURITY DEFINER SET search_path = pg_catalog, pg_temp"  # so producers need no further privilege
    is_preparing = "starts_with(upper(current_query()), 'PREPARE TRANSACTION')"
    # One statement, so that it is atomic in autocommit too.
    # The function stays on the coordinator: Citus refuses to copy one in a transaction that has distributed a table.
    return f"""DO $install$ DECLARE propagates text := current_setting('citus.enable_ddl_propagation'); BEGIN
            {_removal(name)}
            CREATE TABLE {name} ();
            ALTER TABLE {name} REPLICA IDENTITY FULL;
            PERFORM citus_add_local_table_to_metadata($name${name}$name$);
            SET LOCAL citus.enable_ddl_propagation = off;
            CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql {as_owner} AS $body$ BEGIN
                IF {is_preparing} IS NOT TRUE THEN DELETE FROM {name}; END IF;
                RETURN NULL;
            END $body$;{triggers}
            PERFORM set_config('citus.enable_ddl_propagation', propagates, true);
        END $install$"""


def _removal(name: str) -> str:
    """
    SQL that drops our function, its triggers and its table. Without the function, that table may be somebody else's.
    """
    return (
        f"IF to_regprocedure($name${name}()$name$) IS NOT NULL THEN "
        f"DROP FUNCTION {name}() CASCADE; DROP TABLE IF EXISTS {name}; END IF;"
    )


def drop_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Drop the two-phase commit triggers with their function and table, before the queue's tables are dropped.
    """
    fire_triggers(connection, prefix, schema)
    if (schema := _schema_of_jobs(connection, prefix, schema)) is not None:
        name = _quoted(connection, schema, f"{prefix}{NAME}")
        connection.exec_driver_sql(f"DO $drop$ BEGIN {_removal(name)} END $drop$")


def fire_triggers(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Make the deferred two-phase commit triggers immediate in this transaction.

    It may have pushed jobs, and a table with a pending trigger cannot be altered or dropped.
    """
    if (schema := _schema_of_jobs(connection, prefix, schema)) is not None:
        fire = f"SET CONSTRAINTS {_quoted(connection, schema, f'{prefix}{NAME}')} IMMEDIATE"
        connection.exec_driver_sql(f"DO $fire$ BEGIN {fire}; EXCEPTION WHEN undefined_object THEN NULL; END $fire$")


def unprotected_tables(connection: sa.Connection, prefix: str, schema: str | None) -> list[str]:
    """
    The tables on which the two-phase commit triggers must be installed. Empty if that is done or impossible.
    """
    layout = find_layout(connection, prefix, schema)
    if layout and layout.is_coordinator and layout.knows_coordinator and not layout.is_complete:
        return layout.tables
    return []


def _schema_of_jobs(connection: sa.Connection, prefix: str, schema: str | None) -> str | None:
    """
    The schema of the jobs table, or None without Citus.

    It qualifies our trigger function, as the `search_path` could lead to that of another queue.
    """
    if not has_citus(connection):
        return None
    query = (
        "SELECT nspname FROM pg_namespace JOIN pg_class ON relnamespace = pg_namespace.oid "
        "WHERE pg_class.oid = to_regclass(:jobs)"
    )
    found: str | None = connection.scalar(sa.text(query), {"jobs": _quoted(connection, schema, f"{prefix}jobs")})
    return found


def _quoted(connection: sa.Connection, schema: str | None, name: str) -> str:
    return ".".join(connection.dialect.identifier_preparer.quote(part) for part in (schema, name) if part)
