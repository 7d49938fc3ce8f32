"""
Layouts of a Citus cluster in which the queue cannot keep its guarantees. Each function returns a problem with its fix.
"""

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue.migrations._citus import NAME, find_layout, has_citus

from .base import table_name

__all__ = ["find_managed_tables", "find_missing_identity", "find_unsafe_commits"]

AT_RISK = (
    "a crash of Citus can lose a job whose transaction has committed, or repeat the writes of a transactional handler"
)
MIGRATE = "run «sqlqueue migrate», also in an Alembic project"


def find_managed_tables(connection: sa.Connection, tables: Tables) -> tuple[str, str] | None:
    """
    Report queue tables that Citus distributes or manages. It refuses many of our statements on those.
    """
    if not has_citus(connection):
        return None
    query = """
        SELECT name FROM unnest(CAST(:tables AS text[])) AS name
        WHERE to_regclass(name) IN (SELECT logicalrelid FROM pg_dist_partition) ORDER BY name"""
    all_names = [table_name(connection, table) for table in tables.all]
    names = connection.scalars(sa.text(query), {"tables": all_names}).all()
    if not names:
        return None
    calls = ", ".join(f"undistribute_table('{name}')" for name in names)
    return (
        f"Citus distributes or manages {', '.join(names)}, but the queue needs plain tables on the coordinator",
        f"run there: SELECT {calls}; then «sqlqueue migrate»",
    )


def find_unsafe_commits(connection: sa.Connection, tables: Tables) -> tuple[str, str] | None:
    """
    Report a Citus setup in which the queue works, but does not commit atomically with writes to a data node.
    """
    layout = find_layout(connection, tables.prefix, connection.schema_for_object(tables.jobs))
    if layout is None or not layout.has_data_nodes:
        return None
    if not layout.is_coordinator:
        fix = "create them on the coordinator, and move the jobs with «sqlqueue copy»"
        return f"the tables are on a data node: {AT_RISK}", fix
    if not layout.knows_coordinator:
        fix = "run: SELECT citus_set_coordinator_host('its host', its port); then «sqlqueue migrate»"
        problem = "the coordinator is not in pg_dist_node, so the tables cannot take part in two-phase commits"
        return f"{problem}: {AT_RISK}", fix
    if not layout.is_protected:
        return f"the tables lack the triggers for two-phase commits: {AT_RISK}", MIGRATE
    if connection.scalar(sa.text("SELECT current_setting('citus.recover_2pc_interval')")) == "-1":
        problem = (
            "Citus does not recover two-phase commits: "
            "after a crash a job can run while the rows of its transaction stay invisible"
        )
        return problem, "reset citus.recover_2pc_interval"
    return None


def find_missing_identity(connection: sa.Connection, tables: Tables) -> tuple[str, str] | None:
    """
    Report if the empty table with which our triggers force two-phase commits lacks a replica identity.

    That matters without data nodes too, as the triggers still fire.
    """
    layout = find_layout(connection, tables.prefix, connection.schema_for_object(tables.jobs))
    if layout is None or not (layout.is_protected and layout.lacks_identity):
        return None
    effect = "in a publication, such as one for all tables, it makes every push fail"
    return f"{tables.prefix}{NAME} has no replica identity: {effect}", MIGRATE
