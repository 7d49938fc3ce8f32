"""
Checks whether two engines point to the same tables.

URLs cannot tell, so a marker row is written through one and read through the other.
"""

import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import sqlalchemy as sa

from sqlqueue._admin.shards import ask_shards
from sqlqueue._database import after, consumer_engine, database_of, missing_file
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._database.shards import has_row
from sqlqueue._model.key_kinds import KeyKind
from sqlqueue.errors import OptionError

__all__ = ["check_shard_is_distinct", "marked"]

MARK_KEPT = 60 * 1_000_000  # microseconds after which workers delete a mark that was left behind


@contextmanager
def marked(database: QueueDatabase) -> Iterator[Callable[[sa.Connection], bool]]:
    """
    Keep a marker row in the keys table during the block. Yields a function that says whether a connection sees it.
    """
    tables = database.tables
    mark = _new_mark()
    database.change(_insert, mark=mark)
    try:
        yield lambda connection: has_row(connection, tables.keys, tables.keys.c.key == mark)
    finally:
        database.change(_delete, mark=mark)


def check_shard_is_distinct(database: QueueDatabase) -> None:
    """
    Check that no other shard uses this shard's tables.

    One comparison serves all shards that have answered. One that is down is compared when its own worker starts.

    Raises:
        OptionError: another shard has the same tables.
    """
    if database.shard is None or len(database.shards) == 1:
        return
    with database.comparing:
        if database.shard in database.distinct_shards:
            return
        twins = _compare(database)
        database.distinct_shards.update(name for name, others in twins.items() if not others)
    if others := twins.get(database.shard):
        remedy = "give each its own database or schema"
        remedy += ", and leave out schema=, which is the same for all" if database.tables.jobs.schema else ""
        names = " and ".join(sorted({database.shard, *others}))
        raise OptionError(f"shards {names} have the same tables, so each would run the jobs of the other: {remedy}")


def _compare(database: QueueDatabase) -> dict[str, set[str]]:
    """
    For each shard that answers, the others with the same tables.

    Each writes a marker row and then reads all markers, so the later of two such shards sees both.
    """
    tables = database.tables
    shards = database.shards
    marks = {
        name: _new_mark()
        for name, shard in shards.items()
        if shard.source is not None and not missing_file(shard.source)
    }

    def read(connection: sa.Connection) -> set[str]:
        visible = set(connection.scalars(sa.select(tables.keys.c.key).where(tables.keys.c.key.in_(marks.values()))))
        return {name for name, mark in marks.items() if mark in visible}

    def write_and_read(connection: sa.Connection, name: str) -> set[str]:
        _insert(connection, tables, marks[name])
        connection.commit()
        return read(connection)

    answers = ask_shards(marks, lambda name: _once(shards[name], partial(write_and_read, name=name)))
    own = str(database.shard)
    if isinstance(answers.get(own), Exception):
        # The worker waits for its own shard, or gets its error.
        database.change(_insert, mark=marks[own])
        answers[own] = database.read(read)
    seen = {name: answer for name, answer in answers.items() if isinstance(answer, set)}
    ask_shards(seen, lambda name: _once(shards[name], partial(_delete, tables=tables, mark=marks[name])))
    return {name: set().union(*(group for group in seen.values() if name in group)) - {name} for name in seen}


def _once[T](shard: QueueDatabase, operation: Callable[[sa.Connection], T]) -> T:
    """
    Run an operation on a temporary engine. In the shard's own pool, only a worker would close the connection.
    """
    assert shard.source is not None
    engine = consumer_engine(shard.source)
    try:
        with engine.connect() as connection:
            result = operation(connection)
            connection.commit()
            return result
    finally:
        engine.dispose()


def _new_mark() -> str:
    return KeyKind.CHECK.prefix + secrets.token_hex(8)


def _insert(connection: sa.Connection, tables: Tables, mark: str) -> None:
    row = {"key": mark, "expires_at": after(MARK_KEPT)}
    database_of(connection.dialect).insert_if_absent(connection, tables.keys, row)


def _delete(connection: sa.Connection, tables: Tables, mark: str) -> None:
    connection.execute(sa.delete(tables.keys).where(tables.keys.c.key == mark))
