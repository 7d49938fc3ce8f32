"""
From the tables of release 0.1, which recorded no version, to version 1 and back.
"""

from typing import Any

import sqlalchemy as sa

from . import v1
from ._resumable import Resumable

TABLES = ("jobs", "failed_jobs", "keys", "workers", "controls")
INDEXES = ("jobs_ready", "keys_expires_at", "failed_jobs_failed_at", "failed_jobs_queue")

ONCE = "once:"
UNPREFIXED = "once="
"""Marks `once` keys while they are renamed, and afterwards those that are too long for version 1's extra character."""


def upgrade(op: Resumable, prefix: str, schema: str | None) -> None:
    """
    Alter the tables of release 0.1 to version 1. Safe to repeat. Follow it with `upgrade_keys`.
    """
    if op.may_have_column(f"{prefix}jobs", "fair_by"):
        # Version 1 creates both again: the first without fair_by, the second as a partial index.
        op.drop_index(f"{prefix}jobs_ready", f"{prefix}jobs")
        op.drop_index(f"{prefix}keys_expires_at", f"{prefix}keys")
    op.drop_column(f"{prefix}failed_jobs", "fair_by")
    op.drop_column(f"{prefix}jobs", "fair_by")
    op.add_column(f"{prefix}jobs", sa.Column("progress", v1.TEXT))
    # Workers register again. Where possible the table is altered rather than replaced, to keep its grants.
    if op.get_context().dialect.name == "sqlite":
        op.drop_table(f"{prefix}workers")
    else:
        op.execute(sa.delete(sa.table(f"{prefix}workers", schema=schema)))
        op.add_column(f"{prefix}workers", sa.Column("version", v1.ascii_text(64), nullable=False))
        op.add_column(f"{prefix}workers", sa.Column("ended", sa.BigInteger(), nullable=False))
        op.add_column(f"{prefix}workers", sa.Column("running", v1.TEXT))
    v1.upgrade(op, prefix, schema)


def upgrade_keys(op: Any, prefix: str, schema: str | None, *, mixed: bool = False) -> None:
    """
    In the keys table, rename `once:key` to `once:/key`, and tripped circuit breakers from `open` to `closed`.

    Run it in the transaction that records the version.

    Hashed keys cannot be renamed. `Queue.once` looks for them under their old names.

    Args:
        mixed: some keys have the new form already, because somebody else has migrated the tables.
    """
    keys = _keys(prefix, schema)
    is_old = _starts(keys, ONCE) & ~_starts(keys, f"{ONCE}sha256:")
    if mixed:
        is_old &= ~_starts(keys, f"{ONCE}/")
    # In two steps, because "once:a" takes the name that "once:/a" still has.
    op.execute(sa.update(keys).where(is_old).values(key=_renamed(keys, ONCE, UNPREFIXED)))
    if mixed:
        # DISTINCT makes MySQL materialize the subquery. It refuses to read the table that it deletes from.
        new = (
            sa.select(_renamed(keys, f"{ONCE}/", UNPREFIXED).label("name"))
            .where(_starts(keys, f"{ONCE}/"))
            .distinct()
            .subquery()
        )
        op.execute(sa.delete(keys).where(keys.c.key.in_(sa.select(new.c.name))))
    fits = sa.func.length(keys.c.key) < 190
    op.execute(
        sa.update(keys).where(_starts(keys, UNPREFIXED), fits).values(key=_renamed(keys, UNPREFIXED, f"{ONCE}/"))
    )
    op.execute(sa.update(keys).where(_starts(keys, "exceptions:"), keys.c.owner == "open").values(owner="closed"))


def downgrade(op: Resumable, prefix: str, schema: str | None) -> None:
    """
    Go back to version 0, and keep the jobs. Batches, schedules and history are dropped.
    """
    for name in ("history", "schedules", "batch_changes", "batches", "turns"):
        op.drop_table(f"{prefix}{name}")
    for table, index in (("jobs", "jobs_ready"), ("jobs", "jobs_ordered"), ("failed_jobs", "failed_jobs_batch")):
        op.drop_index(f"{prefix}{index}", f"{prefix}{table}")
    for table, column in (("jobs", "progress"), ("workers", "version"), ("workers", "ended"), ("workers", "running")):
        op.drop_column(f"{prefix}{table}", column)
    for table in ("jobs", "failed_jobs"):
        op.add_column(f"{prefix}{table}", sa.Column("fair_by", v1.ascii_text(190), nullable=False, server_default=""))
    op.create_index(
        f"{prefix}jobs_ready", f"{prefix}jobs", ("queue", "priority", "fair_by", "available_at", "id"), schema=schema
    )

    keys = _keys(prefix, schema)
    is_readable = _starts(keys, f"{ONCE}/") & ~_starts(keys, f"{ONCE}/sha256:")
    op.execute(sa.update(keys).where(is_readable).values(key=_renamed(keys, f"{ONCE}/", UNPREFIXED)))
    op.execute(sa.update(keys).where(_starts(keys, UNPREFIXED)).values(key=_renamed(keys, UNPREFIXED, ONCE)))
    op.execute(sa.update(keys).where(_starts(keys, "exceptions:"), keys.c.owner == "closed").values(owner="open"))


def _keys(prefix: str, schema: str | None) -> sa.TableClause:
    return sa.table(f"{prefix}keys", sa.column("key", sa.String()), sa.column("owner", sa.String()), schema=schema)


def _starts(keys: sa.TableClause, start: str) -> sa.ColumnElement[bool]:
    return sa.func.substr(keys.c.key, 1, len(start)) == start  # SQLite's LIKE ignores case


def _renamed(keys: sa.TableClause, old: str, new: str) -> sa.ColumnElement[str]:
    return sa.literal(new).concat(sa.func.substr(keys.c.key, len(old) + 1))
