"""
How the journal of order keys and limits is stored, and how to empty it for a database or a release that cannot read it.
"""

from collections.abc import Callable
from hashlib import blake2b
from typing import Any

import sqlalchemy as sa

FORWARDED = -(2**62)  # the job id of a forwarded row
OWNER = "journal"  # the token of a forwarded slot
DIGITS = 18  # the length of the number at the end of an entry's key


def prefix_of(kind: str, key: str) -> str:
    """
    The prefix of a key's journal entries. Its fixed number of digits makes them one range in every collation.
    """
    return f"{OWNER}:{int.from_bytes(blake2b(f'{kind}:{key}'.encode(), digest_size=16).digest()):039d}"


def restore_rows(connection: sa.Connection, prefix: str, schema: str | None) -> None:
    """
    Write the newest entry of each forwarded row back into that row.

    No worker may be running. Follow it with `drop_journal`.
    """
    turns, keys = _tables(prefix, schema)
    entries = connection.execute(sa.select(keys).where(keys.c.key.like(f"{OWNER}:%")).order_by(keys.c.key))
    newest = {entry.key[:-DIGITS]: entry for entry in entries}

    def forwarded(
        table: sa.TableClause, kind: str, mark: sa.ColumnElement[bool]
    ) -> list[tuple[sa.ColumnElement[bool], Any]]:
        marked = connection.scalars(sa.select(table.c.key).where(mark))
        found = {key: newest.get(prefix_of(kind, key)) for key in marked}
        return [(table.c.key == key, entry) for key, entry in found.items() if entry is not None]

    for row, entry in forwarded(turns, "turn", turns.c.job_id == FORWARDED):
        if entry.job_id:
            connection.execute(sa.update(turns).where(row).values(job_id=entry.job_id))
        else:
            connection.execute(sa.delete(turns).where(row))
    for row, entry in forwarded(keys, "limit", keys.c.job_id == FORWARDED):
        if entry.job_id is not None:  # a slot that is taken
            slot = {"job_id": entry.job_id, "owner": entry.owner, "expires_at": entry.expires_at}
            connection.execute(sa.update(keys).where(row).values(slot))
    for row, entry in forwarded(keys, "rate", keys.c.owner == OWNER):
        # A breaker's entry has a number, and that of a rate limit its settings.
        state = {"owner": entry.owner} if " " in entry.owner else {"owner": None, "count": int(entry.owner)}
        connection.execute(sa.update(keys).where(row).values(**state, expires_at=entry.expires_at))


def drop_journal(execute: Callable[[Any], object], prefix: str, schema: str | None) -> None:
    """
    Delete the journal's entries, and the holds that make older workers park the jobs of forwarded rows.

    A turn or a slot that is still forwarded becomes free, and a worker's repair hands it on.
    """
    turns, keys = _tables(prefix, schema)
    controls = sa.table(f"{prefix}controls", sa.column("name", sa.String()), schema=schema)
    is_slot = (keys.c.job_id == FORWARDED) & (keys.c.owner == OWNER)
    execute(sa.update(turns).where(turns.c.job_id == FORWARDED).values(job_id=0))
    execute(sa.delete(keys).where(is_slot | (sa.func.substr(keys.c.key, 1, len(OWNER) + 1) == f"{OWNER}:")))
    execute(sa.update(keys).where(keys.c.job_id == FORWARDED).values(job_id=None))
    execute(sa.update(keys).where(keys.c.owner == OWNER).values(owner=None))
    barrier = [f"stopping:{id}:{OWNER}" for id in (FORWARDED, -FORWARDED)]
    execute(sa.delete(controls).where(controls.c.name.in_(barrier)))


def _tables(prefix: str, schema: str | None) -> tuple[sa.TableClause, sa.TableClause]:
    def table(name: str, *others: sa.ColumnClause[Any]) -> sa.TableClause:
        shared = (sa.column("key", sa.String()), sa.column("job_id", sa.BigInteger()))
        return sa.table(f"{prefix}{name}", *shared, *others, schema=schema)

    # Without a type, a timestamp goes back as the driver has returned it.
    return table("turns"), table("keys", sa.column("owner", sa.String()), sa.column("count"), sa.column("expires_at"))
