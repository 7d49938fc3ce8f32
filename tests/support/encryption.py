"""
Encryption keys, and a search for plain text.
"""

from __future__ import annotations

import base64

import sqlalchemy as sa

from sqlqueue import Queue


def key(number: int) -> str:
    return base64.urlsafe_b64encode(bytes([number]) * 32).decode()


def dump(connection: sa.Connection, queue: Queue) -> str:
    """All rows of all tables."""
    return "\n".join(" ".join(map(str, row)) for table in queue.metadata.sorted_tables for row in connection.execute(table.select()))
