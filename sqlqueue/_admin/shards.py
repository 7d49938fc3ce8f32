"""
Ask all shards at once, and find out whether two engines lead to the same tables.
"""

from __future__ import annotations

import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TypeVar

import sqlalchemy as sa

from .._database.queue_database import QueueDatabase
from .._database.shards import has_row
from ..errors import UnusableDatabase
from .workers import deregister_worker, register_worker

__all__ = ["PATIENCE", "ask_shards", "marked"]

T = TypeVar("T")
PATIENCE = 7.0  # more than a report's own time limits, and less than the 10 s after which Prometheus gives up on a scrape


def ask_shards(names: Iterable[str], ask: Callable[[str], T]) -> dict[str, T | Exception]:
    """
    The answer of each shard, or its error. One that is down delays it by a few seconds at most.
    """
    answers: dict[str, T | Exception] = dict.fromkeys(names, UnusableDatabase(f"the database has not answered within {PATIENCE:g} s"))

    def run(name: str) -> None:
        try:
            answers[name] = ask(name)
        except Exception as error:
            answers[name] = error

    # Daemons: the program must be able to exit while one of them waits for a connection.
    threads = [threading.Thread(target=run, args=(name,), name=f"sqlqueue-ask-{name}", daemon=True) for name in answers]
    until = time.monotonic() + PATIENCE
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(until - time.monotonic(), 0))
    return answers.copy()


@contextmanager
def marked(database: QueueDatabase, queues: Sequence[str] = ()) -> Iterator[Callable[[sa.Connection], bool]]:
    """
    Keep a row in the table of workers inside the block. Yields a function that says whether a connection sees it.
    """
    tables, name = database.tables, f"check:{secrets.token_hex(8)}"  # not a worker's name, which it has on the other shards too
    database.write(lambda connection: register_worker(connection, tables, name, queues))
    try:
        yield lambda connection: has_row(connection, sa.select(tables.workers.c.id).where(tables.workers.c.id == name))
    finally:
        database.write(lambda connection: deregister_worker(connection, tables, name))
