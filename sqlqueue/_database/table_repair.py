"""
Repairs missing or invalid tables, columns and indexes. Like a migration, it avoids blocking tables in use.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

import sqlalchemy as sa

from sqlqueue.errors import UnusableDatabase
from sqlqueue.migrations import VERSION, _api_roles, v2, v3, v4, v5
from sqlqueue.migrations._indexes import changing_indexes
from sqlqueue.migrations._locking import alter_in_use
from sqlqueue.migrations._resumable import Resumable
from sqlqueue.migrations._script import Script, operations_for

from . import database_of
from .defects import Defect
from .schema import JOB_COLUMNS_SINCE_V3, Tables

__all__ = ["repair_tables"]


def repair_tables(op: Any, tables: Tables, schema: str | None, version: int, defects: Sequence[Defect]) -> None:
    """
    Create the missing tables, columns and indexes, rebuild invalid indexes, and drop leftover ones.

    Args:
        op: Alembic's operations, on a connection or for a script.

    Raises:
        UnusableDatabase: a NOT NULL column is missing, or the tables could not be locked in time.
    """
    if not defects:
        return
    op = operations_for(op, tables.prefix, schema, start=version, end=VERSION)
    columns = [defect.table.c[defect.name] for defect in defects if defect.kind == "column"]
    for column in columns:
        if not column.nullable:
            name = f"{column.table.name}.{column.name}"
            raise UnusableDatabase(f"the column {name} is missing, and needs values: restore it from a backup")
    missing = {defect.table for defect in defects if defect.kind == "table"}
    if missing:
        _create_tables(op, tables, schema, version, missing)
    if missing.intersection(tables.since_v2):
        columns += (tables.finished.c[name] for name in JOB_COLUMNS_SINCE_V3 if version >= 3)

    def add_columns() -> None:
        for column in columns:
            op.add_column(column.table.name, sa.Column(column.name, column.type))

    if columns:
        alter_in_use(op, list(dict.fromkeys(column.table.name for column in columns)), schema, add_columns)
    of_tasks = [defect for defect in defects if defect.name == f"{defect.table.name}_task"]
    if of_tasks or (version >= 5 and tables.finished in missing):
        v5.add_task_indexes(op, tables.prefix, schema)
        defects = [defect for defect in defects if defect not in of_tasks]
    # The index of ready jobs comes after the others, since processes recognize version 3 by it. A leftover may serve
    # claims until then.
    for table in reversed(tables.all):
        indexes = [defect for defect in defects if defect.kind == "index" and defect.table.name == table.name]
        indexes.sort(key=lambda defect: (defect.state == "left over", defect.name == tables.ready_index))
        if indexes and database_of(op.get_context().dialect).builds_indexes_concurrently:
            _build_concurrently(op, tables, schema, version, indexes)
        else:
            for defect in indexes:
                alter_in_use(op, [table.name], schema, partial(_build, op, defect, schema))
    if isinstance(op, Script):
        op.run_checked()  # an upgrade that follows fails with it


def _create_tables(op: Resumable, tables: Tables, schema: str | None, version: int, missing: set[sa.Table]) -> None:
    if tables.output in missing:
        v5.add_output(op, tables.prefix, schema)
    if missing.intersection(tables.since_v4):
        v4.upgrade(op, tables.prefix, schema)
    if missing.intersection(tables.since_v2):
        v2.upgrade(op, tables.prefix, schema)
    _api_roles.upgrade(op, tables.prefix, schema, version)


def _build_concurrently(
    op: Resumable, tables: Tables, schema: str | None, version: int, defects: Sequence[Defect]
) -> None:
    replaces_ready_index = any(defect.name == tables.ready_index for defect in defects)
    with changing_indexes(op, defects[0].table.name, schema) as indexes:
        for defect in defects:
            if defect.state == "left over":
                # The replacement reuses a leftover `_new` index. If it fails, that is the only index for claims.
                if not (replaces_ready_index and defect.name == f"{tables.ready_index}_new"):
                    indexes.drop(defect.name)
            elif defect.name == tables.ready_index:
                indexes.replace(defect.name, v3.READY, where="queue IS NOT NULL" if version >= 3 else None)
            else:
                names, where = _definition(defect)
                indexes.create(defect.name, f"({', '.join(names)})" + (f" WHERE {where}" if where else ""))


def _build(op: Resumable, defect: Defect, schema: str | None) -> None:
    names, where = _definition(defect)
    sqlite_where = sa.text(where) if where else None
    op.create_index(defect.name, defect.table.name, names, schema=schema, sqlite_where=sqlite_where)


def _definition(defect: Defect) -> tuple[list[str], str | None]:
    """
    The columns and the condition that a defective index should have.
    """
    index = next(index for index in defect.table.indexes if index.name == defect.name)
    where = index.dialect_kwargs.get("sqlite_where")  # the same on PostgreSQL, except for the index of ready jobs
    condition = None if where is None else str(where.compile(compile_kwargs={"include_table": False}))
    return [column.name for column in index.columns], condition
