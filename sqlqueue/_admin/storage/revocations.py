"""
Keeps a revocation for as long as a task that it revokes is queued.

No index leads from a revocation to its tasks, so their payloads are read. To do that at most once a day, one review
decides on all revocations that expire within the next day. It skips the last day's jobs, which came too late for them.
"""

from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._database import after, in_groups, microseconds
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._lifecycle.revoking import keys_in_entry, revoke
from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.arguments.task_payloads import PREFIX, open_entry
from sqlqueue._model.key_kinds import KeyKind
from sqlqueue.errors import ArgumentError

__all__ = ["review_revocations"]

DAY = microseconds(86_400)
JOBS_PER_PAGE = 200


def review_revocations(database: QueueDatabase) -> None:
    """
    Renew the expiring revocations that a queued task still needs, and delete the others.
    """
    keys = database.tables.keys
    is_expiring = keys.c.expires_at <= after(DAY)
    query = sa.select(keys.c.key).where(is_expiring, keys.c.key.startswith(KeyKind.REVOKED.prefix))
    expiring = set(database.read(lambda connection: connection.scalars(query).all()))
    needed: set[str] = set()
    last = 0
    while rows := database.query(_old_tasks, last):
        last = rows[-1].id
        for row in rows:
            with suppress(ArgumentError):  # a damaged row never runs
                needed |= expiring.intersection(keys_in_entry(open_entry(from_json(row.payload)) or {}))
    for group in in_groups(sorted(needed)):
        database.change(revoke, group, terminate=False)
    delete = sa.delete(keys).where(is_expiring, keys.c.key.in_(sa.bindparam("keys", expanding=True)))
    for group in in_groups(sorted(expiring - needed)):
        database.change(lambda connection, tables, names: connection.execute(delete, {"keys": names}), group)


def _old_tasks(connection: sa.Connection, tables: Tables, last: int) -> list[sa.Row[int, str]]:
    jobs = tables.jobs.c
    query = sa.select(jobs.id, jobs.payload).where(jobs.id > last, jobs.created_at < after(-DAY))
    return list(connection.execute(query.where(jobs.payload.startswith(PREFIX)).order_by(jobs.id).limit(JOBS_PER_PAGE)))
