"""
What tests take over from earlier ones in their process: a queue's `Table` objects, the statements built from them, and their compiled
forms. Making these anew is more than half of the cost of an ordinary test.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from sqlalchemy import Connection, Dialect, Engine, MetaData, event
from sqlalchemy.util import LRUCache

from tests.support.internals import Tables, build_tables, replace_build_tables

MAX_SPARE = 12
SETTINGS = ("name", "paramstyle", "server_version_info", "is_mariadb", "_backslash_escapes", "_server_ansiquotes", "_json_serializer")
"""What a dialect learns from its server or its engine, and may change a compiled statement."""


class SharedCompiled:
    """SQLAlchemy keys a compiled statement by the dialect object of its engine. Here dialects with the same settings share theirs."""

    def __init__(self, compiled: LRUCache[Any, Any], dialect: Dialect) -> None:
        self._compiled = compiled
        self._kind = type(dialect), tuple(getattr(dialect, name, None) for name in SETTINGS)

    def get(self, key: tuple[Any, ...]) -> Any:
        return self._compiled.get((self._kind, *key[1:]))

    def __setitem__(self, key: tuple[Any, ...], compiled: Any) -> None:
        self._compiled[self._kind, *key[1:]] = compiled


class Reuse:
    def __init__(self) -> None:
        self._spare: dict[bool, list[Tables]] = {False: [], True: []}
        self._compiled: LRUCache[Any, Any] = LRUCache(4000)

    @contextmanager
    def in_test(self, *, patches: bool) -> Iterator[None]:
        """
        Lend tables to queues that have the default names and no metadata. Two queues of one test never get the same.

        A test that `patches` gets tables without statements: an earlier one would miss a patched constant, and a new one would keep it.
        """
        spare = self._spare[patches]
        lent: list[Tables] = []

        def lend(metadata: MetaData | None, *, prefix: str, schema: str | None) -> Tables:
            if metadata is not None or prefix != "sqlqueue_" or schema is not None:
                return build_tables(metadata, prefix=prefix, schema=schema)
            with suppress(IndexError):
                lent.append(tables := spare.pop())
                if patches:
                    tables.built.clear()
                return tables
            lent.append(tables := build_tables(None))
            return tables

        def share_compiled(connection: Connection) -> None:
            if "compiled_cache" not in connection.get_execution_options():
                connection.execution_options(compiled_cache=SharedCompiled(self._compiled, connection.dialect))

        event.listen(Engine, "engine_connect", share_compiled)
        with pytest.MonkeyPatch.context() as patch:
            replace_build_tables(patch, lend)
            patch.setattr("gc.get_freeze_count", lambda: 10**6)  # `Worker.run` asks, and Python would count a million objects
            yield
        event.remove(Engine, "engine_connect", share_compiled)
        # In the same order, so that the first queue of each test gets the tables for which most has been built.
        spare += [tables for tables in reversed(lent[:MAX_SPARE]) if len(tables.metadata.tables) == len(tables.all)]
