"""
How many connections a server allows.
"""

from __future__ import annotations

import sqlalchemy as sa

from ..dialects.postgresql import POOLED

__all__ = ["connection_limit"]

# Superusers are exempt from the limits of roles and databases.
POSTGRESQL = """
    SELECT current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
            - coalesce(current_setting('reserved_connections', true)::int, 0),
        CASE WHEN NOT rolsuper THEN rolconnlimit END, CASE WHEN NOT rolsuper THEN datconnlimit END
    FROM pg_roles, pg_database WHERE rolname = session_user AND datname = current_database()"""


def connection_limit(connection: sa.Connection) -> tuple[int, str] | None:
    """
    The lowest limit for this user, and the name of its setting. None for SQLite and behind a pooler, whose clients share connections.
    """
    if connection.dialect.name == "sqlite" or connection.info.get(POOLED):
        return None
    if connection.dialect.name == "postgresql":
        query, names = POSTGRESQL, ["max_connections", "the role's CONNECTION LIMIT", "the database's CONNECTION LIMIT"]
    else:  # the session's value is the account's own limit, if it has one
        query, names = "SELECT @@max_connections, @@max_user_connections", ["max_connections", "max_user_connections"]
    limits = zip(connection.exec_driver_sql(query).one(), names, strict=True)
    return min((int(limit), name) for limit, name in limits if limit is not None and limit > 0)
