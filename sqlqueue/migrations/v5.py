"""
Version 5: the output of jobs.
"""

from typing import Any

import sqlalchemy as sa

from .v1 import MOMENT, OPTIONS, TEXT


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Add the output table.
    """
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
    Drop the output table.
    """
    op.drop_table(f"{prefix}output", schema=schema)
