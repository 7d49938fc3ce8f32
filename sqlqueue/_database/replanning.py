"""
Statements with a changing SQL comment, which makes PostgreSQL plan them anew.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import Any

import sqlalchemy as sa

from .dialects.urls import database_of

__all__ = ["Replanned"]


class Replanned:
    """
    A statement that is rebuilt whenever `plan_comment`, a SQL comment that forces a new plan, changes.

    Each version has its own compiled cache. The engine's cache would keep hundreds of old ones, over 100 MiB.
    """

    def __init__(self, with_comment: Callable[[str], sa.Executable]) -> None:
        @lru_cache(maxsize=1)
        def build(comment: str) -> tuple[sa.Executable, dict[str, Any]]:
            options: dict[str, Any] = {"compiled_cache": {}} if comment else {}
            return with_comment(comment), options

        self._build = build

    def execute(
        self, connection: sa.Connection, values: Mapping[str, Any] | Sequence[Mapping[str, Any]]
    ) -> sa.CursorResult[*tuple[Any, ...]]:
        statement, options = self._build(database_of(connection.dialect).plan_comment())
        return connection.execute(statement, values, execution_options=options)
