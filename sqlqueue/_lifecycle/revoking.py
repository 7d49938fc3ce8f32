"""
Revoking Celery's tasks.

Each task's payload lists the keys that revoke it, so its row need not be found, and it may be pushed later.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import timedelta

import sqlalchemy as sa

from sqlqueue._database import Database, after, database_of, microseconds, read_by_keys, update_row
from sqlqueue._database.controls import TERMINATE, set_control
from sqlqueue._database.schema import Query, Tables, built_once
from sqlqueue._model.arguments.task_payloads import open_entry
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.key_kinds import KeyKind, shared_key
from sqlqueue._model.text.failure import Failure, Reason

__all__ = ["REVOKED", "find_revoked", "keys_in_entry", "revocation_key", "revocation_keys", "revoke", "revoked_among"]

KEPT_FOR = timedelta(days=32)
"""The 30 days for which later sends are revoked, and the margins of `_admin/storage/revocations.py`."""
REVOKED = Failure.from_text("it was revoked", Reason.CANCELLED)


def revocation_key(text: str) -> str:
    return shared_key(KeyKind.REVOKED, "", text, spare=len(TERMINATE))


def revocation_keys(delivery: Delivery) -> Sequence[str]:
    return keys_in_entry(open_entry(delivery.payload) or {})


def keys_in_entry(entry: Mapping[str, object]) -> Sequence[str]:
    keys = entry.get("revoked_by")
    if not isinstance(keys, list):
        return ()
    return [key for key in keys if isinstance(key, str) and key.isascii() and key.isprintable()]


def revoke(connection: sa.Connection, tables: Tables, keys: Iterable[str], *, terminate: bool) -> None:
    """
    Revoke the tasks whose payloads list one of these revocation keys.

    Args:
        terminate: also ask the workers to cancel such tasks that are running.
    """
    database = database_of(connection.dialect)
    expiry = after(microseconds(KEPT_FOR.total_seconds()))
    for key in sorted(keys):
        if not database.insert_if_absent(connection, tables.keys, {"key": key, "expires_at": expiry}):
            update_row(connection, tables.keys, key, expires_at=expiry)
        if terminate:
            set_control(connection, tables, TERMINATE + key)


def find_revoked(connection: sa.Connection, tables: Tables, deliveries: Collection[Delivery]) -> set[int]:
    """
    The ids of the deliveries that are revoked tasks.
    """
    return revoked_among(connection, tables, {job.id: revocation_keys(job) for job in deliveries})


def revoked_among(connection: sa.Connection, tables: Tables, keys: Mapping[int, Sequence[str]]) -> set[int]:
    """
    The ids of the revoked tasks, given each task's revocation keys.
    """
    query = _revoked(tables, database_of(connection.dialect))
    listed = {key for own in keys.values() for key in own}
    revoked = {row.key for row in read_by_keys(connection, query, listed)}
    return {id for id, own in keys.items() if not revoked.isdisjoint(own)} if revoked else set()


@built_once
def _revoked(tables: Tables, database: Database) -> Query:
    keys = tables.keys.c
    return sa.select(keys.key).where(database.among(keys.key))  # also an expired one, which the sweep may still renew
