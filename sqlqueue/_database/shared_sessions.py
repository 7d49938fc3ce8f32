"""
Detects a pooler in transaction mode. A worker forced to listen through one would leak its settings to other clients.
"""

import sqlalchemy as sa

from . import database_of
from .patches.pools import outside_the_pool
from .queue_database import QueueDatabase

__all__ = ["shares_sessions"]


def shares_sessions(database: QueueDatabase) -> bool:
    """
    Whether a probe sees one connection use two server sessions, or two connections share one.

    False proves nothing: a pooler may switch sessions at any time.
    """
    query = database_of(database.engine.dialect).listener_session_query
    if not query:
        return False

    def session_of(connection: sa.Connection) -> int:
        return int(connection.exec_driver_sql(query).scalar_one())

    with database.deadline(), outside_the_pool():  # the pool may have only one connection
        probe = database.engine.connect()
    with probe:
        probe.detach()
        with database.deadline(probe):
            first = session_of(probe)
            probe.rollback()
            second = session_of(probe)
            probe.rollback()
        return first != second or database.read(session_of) == second
