"""
The manual's settings for PgBouncer, and the session state that a pooler would pass on.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy import create_engine
from sqlalchemy.pool import NullPool

from tests.support.servers import Database

MANUAL = (Path(__file__).parents[2] / "docs/operations/postgresql.md").read_text()


def block_of_manual(language: str, word: str) -> str:
    (found,) = (code for code in re.findall(rf"^```{language}\n(.*?)^```$", MANUAL, re.MULTILINE | re.DOTALL) if word in code)
    return str(found)


def state_left(database: Database) -> dict[str, Any]:
    """All that a session of the server remembers after a transaction."""
    with create_engine(database.url, poolclass=NullPool).connect() as connection:
        state = {row.name: row.setting for row in connection.execute(sa.text("SELECT name, setting FROM pg_settings"))}
        state["statements"] = connection.scalar(sa.text("SELECT count(*) FROM pg_prepared_statements"))
        state["locks"] = connection.scalar(sa.text("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"))
        state["channels"] = connection.scalar(sa.text("SELECT count(*) FROM pg_listening_channels()"))
        state["session"] = connection.scalar(sa.text("SELECT pg_backend_pid()"))
    return state
