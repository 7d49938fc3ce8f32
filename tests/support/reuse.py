"""
What tests take over from earlier ones in their process: a queue's `Table` objects, the statements built from them, and SQLite's compiled
statements. Making these anew is more than half of the cost of an ordinary test.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from sqlalchemy import Connection, Engine, MetaData, event
from sqlalchemy.util import LRUCache

from tests.support.internals import Tables, build_tables, replace_build_tables

MAX_SPARE = 12


class CompiledForSQLite:
    """SQLAlchemy keys a compiled statement by the dialect object of its engine. Those of SQLite are alike: no server configures them."""

    def __init__(self) -> None:
        self._compiled: LRUCache[Any, Any] = LRUCache(1000)

    def get(self, key: tuple[Any, ...]) -> Any:
        return self._compiled.get(self._shared(key))

    def __setitem__(self, key: tuple[Any, ...], compiled: Any) -> None:
        self._compiled[self._shared(key)] = compiled

    @staticmethod
    def _shared(key: tuple[Any, ...]) -> tuple[Any, ...]:
        dialect, *statement = key
        return type(dialect), dialect.paramstyle, dialect.server_version_info, *statement


class Reuse:
    def __init__(self) -> None:
        self._spare: list[Tables] = []
        self._compiled = CompiledForSQLite()

    @contextmanager
    def in_test(self) -> Iterator[None]:
        """Lend tables to queues that have the default names and no metadata. Two queues of one test never get the same."""
        lent: list[Tables] = []

        def lend(metadata: MetaData | None, *, prefix: str, schema: str | None) -> Tables:
            if metadata is not None or prefix != "sqlqueue_" or schema is not None:
                return build_tables(metadata, prefix=prefix, schema=schema)
            with suppress(IndexError):
                lent.append(tables := self._spare.pop())
                return tables
            lent.append(tables := build_tables(None))
            return tables

        def share_compiled(connection: Connection) -> None:
            if connection.dialect.name == "sqlite" and "compiled_cache" not in connection.get_execution_options():
                connection.execution_options(compiled_cache=self._compiled)

        event.listen(Engine, "engine_connect", share_compiled)
        with pytest.MonkeyPatch.context() as patch:
            replace_build_tables(patch, lend)
            yield
        event.remove(Engine, "engine_connect", share_compiled)
        # In the same order, so that the first queue of each test gets the tables for which most has been built.
        self._spare += [tables for tables in reversed(lent[:MAX_SPARE]) if len(tables.metadata.tables) == len(tables.all)]
