"""
Listeners that make `create_all` and `drop_all` do what migrations do besides creating tables.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import sqlalchemy as sa

from . import VERSION, _citus, record_version
from ._catalog import qualified
lazy from . import v5

# A claim updates its row, and free space lets the new row version stay on the same page. Vacuum must run often enough
# to keep dead rows in proportion to the backlog, not to all jobs that have ever passed through.
POSTGRESQL_STORAGE = ", ".join(
    (
        "fillfactor = 50",
        "autovacuum_vacuum_scale_factor = 0.02",
        "autovacuum_vacuum_threshold = 500",
        "autovacuum_analyze_scale_factor = 0.05",
        "autovacuum_vacuum_cost_delay = 0",
    )
)


def complete_create_all(jobs: sa.Table, controls: sa.Table, tables: Sequence[sa.Table]) -> None:
    if not sa.event.contains(jobs, "after_create", _set_storage):
        sa.event.listen(jobs, "after_create", _set_storage)
        sa.event.listen(jobs.metadata, "after_create", partial(_on_citus, _citus.add_triggers, jobs))
        sa.event.listen(jobs.metadata, "before_drop", partial(_on_citus, _citus.drop_triggers, jobs))
        for table in tables:
            sa.event.listen(table, "after_create", partial(_index_tasks, jobs.name.removesuffix("jobs")))
        for target in (jobs.metadata, *tables):
            sa.event.listen(target, "after_create", partial(_revoke_api_roles, jobs, tables))
    if not sa.event.contains(controls, "after_create", _record_version):
        sa.event.listen(controls, "after_create", _record_version)


def _record_version(controls: sa.Table, connection: sa.Connection, **_: Any) -> None:
    """
    Record the version that `create_all` has created.
    """
    prefix = controls.name.removesuffix("controls")
    record_version(connection.execute, connection.dialect.name, VERSION, prefix, connection.schema_for_object(controls))


def _index_tasks(prefix: str, table: sa.Table, connection: sa.Connection, **_: Any) -> None:
    """
    Create a table's index of tasks. The metadata lacks it, as autogenerate would add it on every kind of database.
    """
    if connection.dialect.name in v5.TASK_KEYS and table.name.removeprefix(prefix) in v5.JOB_TABLES:
        statement = v5.task_index_ddl(connection.dialect, table.name, connection.schema_for_object(table))
        connection.execute(sa.DDL(statement))  # type: ignore[no-untyped-call]  # SQLAlchemy's


def _on_citus(
    change: Callable[..., None], jobs: sa.Table, _: sa.MetaData, connection: sa.Connection, **event: Any
) -> None:
    """
    Call `change` to add or drop the Citus triggers, if a `create_all` or `drop_all` includes the jobs table.
    """
    if jobs in event["tables"] and isinstance(connection, sa.Connection):  # a mock engine answers no query
        change(connection, jobs.name.removesuffix("jobs"), connection.schema_for_object(jobs))


def _revoke_api_roles(
    jobs: sa.Table, ours: Sequence[sa.Table], target: sa.MetaData | sa.Table, connection: sa.Connection, **event: Any
) -> None:
    """
    Revoke the grants to an HTTP API's roles after a `create_all` or `Table.create` that made one of our tables.
    """
    if connection.dialect.name != "postgresql" or event.get("_is_metadata_operation"):
        return
    if set(ours).isdisjoint(event.get("tables", [target])):
        return
    from . import _api_roles  # a push does not need it

    prefix = jobs.name.removesuffix("jobs")
    schema = connection.schema_for_object(jobs)
    if isinstance(connection, sa.Connection):
        _api_roles.revoke(connection, prefix, schema, VERSION)
    else:  # a mock engine answers no query
        connection.execute(sa.text(_api_roles.render_revocation(prefix, schema, VERSION)))


def _set_storage(jobs: sa.Table, connection: sa.Connection, **_: Any) -> None:
    """
    On PostgreSQL, set the jobs table's autovacuum options, and a fillfactor with room for a second version of each row.
    CREATE TABLE cannot carry them on every supported SQLAlchemy.
    """
    if connection.dialect.name != "postgresql":
        return
    table = qualified(connection, jobs, jobs.name)
    index = qualified(connection, jobs, f"{jobs.name}_pkey")
    # IF EXISTS: the application's naming convention may have given the index another name.
    for statement in (
        f"ALTER TABLE {table} SET ({POSTGRESQL_STORAGE})",
        f"ALTER INDEX IF EXISTS {index} SET (fillfactor = 50)",
    ):
        connection.execute(sa.DDL(statement))  # type: ignore[no-untyped-call]  # SQLAlchemy's
