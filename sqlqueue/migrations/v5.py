"""
Version 5: the output of jobs, and indexes that find a Celery task or a Dramatiq message by its id.

The id is at the start of the payload, where release 1.0 puts it too. The indexes parse no JSON, so no payload can fail
an INSERT. MySQL and MariaDB get none: they have no partial indexes, so every other job would pay for an entry.
"""

from typing import Any

import sqlalchemy as sa

from ._indexes import changing_indexes
from ._locking import alter_in_use
from .v1 import MOMENT, OPTIONS, TEXT

JOB_TABLES = ("jobs", "failed_jobs", "finished_jobs")
IS_TASK = """substr(payload, 1, 21) = '{"$sqlqueue":{"task":'"""
TASK_KEYS = {
    # The sixth string of {"$sqlqueue":{"task":{"library":"celery","id":"…". It is cut, as a long key fails an INSERT.
    "postgresql": """(split_part(substr(payload, 1, 300), '"', 12) COLLATE "C")""",
    # No expression: SQLAlchemy would warn of it whenever an application reflects its database.
    "sqlite": "payload",
}


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Index the ids of tasks, and add the output table. On PostgreSQL, drop the index that only release 0.3 needed.
    """
    add_task_indexes(op, prefix, schema)
    if op.get_context().dialect.name == "postgresql" and not op.is_unused:
        with changing_indexes(op, f"{prefix}jobs", schema) as indexes:
            indexes.drop(f"{prefix}jobs_lanes")
    add_output(op, prefix, schema)  # last, since processes recognize version 5 by it


def add_task_indexes(op: Any, prefix: str, schema: str | None) -> None:
    dialect = op.get_context().dialect
    for table in (f"{prefix}{name}" for name in JOB_TABLES):
        if dialect.name == "postgresql":
            with changing_indexes(op, table, schema) as indexes:
                indexes.create(f"{table}_task", _definition(dialect))
        elif dialect.name == "sqlite":
            op.execute(task_index_ddl(dialect, table, schema))


def task_index_ddl(dialect: sa.Dialect, table: str, schema: str | None) -> str:
    """
    The statement that indexes the tasks of one table, and blocks its writers meanwhile.
    """
    # SQLite qualifies the index, and PostgreSQL the table.
    index_schema, table_schema = (schema, None) if dialect.name == "sqlite" else (None, schema)
    index = _quoted(dialect, index_schema, f"{table}_task")
    return f"CREATE INDEX IF NOT EXISTS {index} ON {_quoted(dialect, table_schema, table)} {_definition(dialect)}"


def add_output(op: Any, prefix: str, schema: str | None) -> None:
    output = f"{prefix}output"
    op.create_table(
        output,
        sa.Column("job_id", sa.BigInteger(), primary_key=True, autoincrement=False),
        sa.Column("position", sa.BigInteger(), primary_key=True, autoincrement=False),
        sa.Column("content", TEXT, nullable=False),
        sa.Column("is_sensitive", sa.Boolean(), nullable=False),
        sa.Column("check_at", MOMENT),
        sa.Column("is_orphan", sa.Boolean()),
        schema=schema,
        **OPTIONS,
    )
    partial = dict.fromkeys(("postgresql_where", "sqlite_where"), sa.column("check_at").is_not(None))
    op.create_index(f"{output}_check_at", output, ("check_at",), schema=schema, **partial)


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Drop the indexes of tasks and the output table. `jobs_lanes` is not restored, as no release for version 4 uses it.
    """
    dialect = op.get_context().dialect
    tables = [f"{prefix}{name}" for name in JOB_TABLES]

    def drop_indexes() -> None:
        for table in tables:
            op.execute(f"DROP INDEX IF EXISTS {_quoted(dialect, schema, f'{table}_task')}")

    op.drop_table(f"{prefix}output", schema=schema)  # first, as it may wait, and the jobs stay locked until the commit
    if dialect.name in TASK_KEYS and not op.is_unused:  # otherwise they go with their tables
        alter_in_use(op, tables, schema, drop_indexes)


def _definition(dialect: sa.Dialect) -> str:
    return f"({TASK_KEYS[dialect.name]}) WHERE {IS_TASK}"


def _quoted(dialect: sa.Dialect, schema: str | None, name: str) -> str:
    return ".".join(dialect.identifier_preparer.quote(part) for part in (schema, name) if part)
