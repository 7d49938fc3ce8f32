"""
Version 4: the steps of jobs, and signals.

It only adds tables, so release 0.4 keeps working. Released with 0.5, and frozen.
"""

from typing import Any

import sqlalchemy as sa

from .v1 import BIG_ID, MOMENT, OPTIONS, TEXT, ascii_text


def upgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Add the steps and signals tables.
    """
    steps = f"{prefix}steps"
    signals = f"{prefix}signals"
    op.create_table(
        steps,
        sa.Column("id", BIG_ID, primary_key=True, autoincrement=True),
        sa.Column("job_id", sa.BigInteger(), nullable=False),
        sa.Column("kind", ascii_text(16), nullable=False),
        sa.Column("name", TEXT, nullable=False),
        sa.Column("state", ascii_text(16), nullable=False),
        sa.Column("result", TEXT),
        sa.Column("error", TEXT),
        sa.Column("batch_id", sa.BigInteger()),
        sa.Column("member", sa.Integer()),
        sa.Column("started_at", MOMENT, nullable=False),
        sa.Column("due_at", MOMENT),
        sa.Column("ended_at", MOMENT),
        schema=schema,
        **OPTIONS,
    )
    op.create_index(f"{steps}_job", steps, ("job_id",), schema=schema)
    partial = dict.fromkeys(("postgresql_where", "sqlite_where"), sa.column("member").is_not(None))
    op.create_index(f"{steps}_member", steps, ("member", "batch_id"), schema=schema, **partial)
    op.create_table(
        signals,
        sa.Column("key", ascii_text(190), primary_key=True, autoincrement=False),
        sa.Column("name", TEXT, nullable=False),
        sa.Column("state", ascii_text(16), nullable=False),
        sa.Column("value", TEXT),
        sa.Column("job_id", sa.BigInteger()),
        sa.Column("sent_at", MOMENT),
        sa.Column("expires_at", MOMENT, nullable=False),
        schema=schema,
        **OPTIONS,
    )
    op.create_index(f"{signals}_state", signals, ("state", "sent_at"), schema=schema)
    op.create_index(f"{signals}_expires_at", signals, ("expires_at",), schema=schema)


def downgrade(op: Any, prefix: str, schema: str | None) -> None:
    """
    Drop the steps and signals tables.
    """
    for name in ("signals", "steps"):
        op.drop_table(f"{prefix}{name}", schema=schema)
