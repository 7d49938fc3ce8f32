"""
Where a session leads: to which of a queue's shards, or to another database than the queue's.
"""

from collections.abc import Iterable

import sqlalchemy as sa

from sqlqueue.errors import NotTransactional, OptionError

from . import database_of, schema_of
from .connections.sessions import SHARD, is_sharded, jobs_bind, producer_connection, sync_session
from .errors import ErrorKind, kind_of
from .queue_database import QueueDatabase

__all__ = ["find_shard", "has_row", "leads_elsewhere", "shard_at"]


def find_shard(
    database: QueueDatabase, session: object, named: Iterable[str | None], method: str, *, connects: bool = True
) -> str | None:
    """
    The shard on which a call writes.

    A shard that the caller names is trusted if the session's engine is unknown to the queue, such as one to a pooler.

    Args:
        named: the `shard` option of each of its jobs.
        connects: False in `queue.fake()`. Then the session may be a mock, and the shard may stay unknown.

    Raises:
        OptionError: a name is unknown, or there are several.
        NotTransactional: the session is on another shard than the named one, or nothing tells the shard.
    """
    names = {database.on_shard(name).shard for name in set(named) - {None}}
    if len(names) > 1:
        raise OptionError(
            f"shard: the jobs of one {method}, chain or batch commit together, so they cannot name different shards"
        )
    own = sync_session(session)
    names = (names | {None if own is None else own.info.get(SHARD)}) - {None}
    name = min(names, key=str, default=None)
    bind: sa.Engine | sa.Connection | None = None
    if connects:
        bind = producer_connection(session, database.tables, method, name)
    elif own is not None and (own.bind is not None or is_sharded(own)):
        bind = jobs_bind(own, database.tables, name)
    elif type(session) is sa.Connection:
        bind = session
    if bind is not None:
        names |= {shard_at(database, bind)} - {None}
    if len(names) > 1:
        listed = " and ".join(sorted(map(str, names)))
        raise NotTransactional(f"this {method} is for one shard and its session for another: {listed}")
    if connects and not names:
        raise NotTransactional(
            f"{method}: this session is not known to lead to one of the shards {', '.join(database.shards)}. "
            "Use the engine of a shard, or name it with options(shard=…) or queue.shard(…)"
        )
    return names.pop() if names else None


def shard_at(database: QueueDatabase, bind: sa.Engine | sa.Connection) -> str | None:
    """
    The shard that an Engine or Connection most likely leads to. None if there is no match, or a tie.
    """
    likeness = {name: shard.likeness(bind) for name, shard in database.shards.items()}
    best = max(likeness.values())
    found = [name for name, value in likeness.items() if value == best]
    return found[0] if best and len(found) == 1 else None


def has_row(connection: sa.Connection, table: sa.Table, *conditions: sa.ColumnElement[bool]) -> bool:
    """
    Whether a table has such a row. False if the database does not have the queue's tables.
    """
    try:
        if connection.scalar(sa.select(1).select_from(table).where(*conditions)):
            return True
        database_of(connection.dialect).check_snapshot(connection, table)
    except sa.exc.DBAPIError as error:
        if kind_of(error) is not ErrorKind.MISSING_TABLES:
            raise
    return False


def leads_elsewhere(database: QueueDatabase, bind: sa.Engine | sa.Connection) -> str:
    schema = schema_of(bind, database.tables.jobs)
    target = bind.engine.url.set(query={}).render_as_string()  # a query may hold a password
    if schema:
        target += f", schema {schema}"
    if database.likeness(bind):
        target += " with its own user or connect_args"
    owner = f"shard {database.shard}" if database.shard else "the queue"
    return f"session_factory leads to {target}, which is not the database of {owner}"
