"""
Finds Celery tasks and Dramatiq messages by their id, in the indexes that `migrations/v5.py` defines.
"""

import json

import sqlalchemy as sa

from sqlqueue._database.schema import Tables
from sqlqueue.migrations._catalog import read_catalog
from sqlqueue.migrations.v5 import IS_TASK, TASK_KEYS

__all__ = ["find_tasks", "task_indexes"]

LIBRARIES = ("celery", "dramatiq")


def task_indexes(connection: sa.Connection, tables: Tables) -> dict[sa.Table, str]:
    """
    The name of the index of tasks for each table that should have one on this database.
    """
    indexed = (tables.jobs, tables.failed, tables.finished) if connection.dialect.name in TASK_KEYS else ()
    return {table: f"{table.name}_task" for table in indexed}


def find_tasks(connection: sa.Connection, tables: Tables, task_id: str, limit: int) -> list[sa.RowMapping]:
    """
    The queued, failed and kept jobs that may have this task id. Empty if finding them would take a scan.
    """
    indexes = task_indexes(connection, tables)
    if not indexes:
        return []
    catalog = read_catalog(connection, list(indexes))
    found = (catalog.get(table.name.lower(), {}).get(("index", name)) for table, name in indexes.items())
    if not all(index is not None and index.is_valid for index in found):
        return []
    key = sa.literal_column(TASK_KEYS[connection.dialect.name], sa.Text())
    text = json.dumps(task_id)
    if connection.dialect.name == "postgresql":
        conditions = [key == text[1:-1]]
    else:
        starts = (f'{{"$sqlqueue":{{"task":{{"library":"{library}","id":{text}' for library in LIBRARIES)
        conditions = [key.between(start, f"{start}~") for start in starts]  # a comma or a brace follows the id
    queries = [
        sa.select(table.c.id, table.c.payload).where(sa.text(IS_TASK), condition)
        for table in indexes
        for condition in conditions
    ]
    return list(connection.execute(sa.union_all(*queries).limit(limit)).mappings())
