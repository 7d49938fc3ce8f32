"""
Trouble at a claim: whatever passes costs a pause, never a job, an attempt or the worker.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from sqlalchemy import Engine

from sqlqueue import JobContext, Queue
from tests.support.internals import own_database
from tests.support.rows import Trap, at_statement, conflicts, raising, sqlite_error
from tests.support.stepped import SteppedWorker
from tests.support.workers import failures, push

Makers = list[Callable[[], Exception]]


def what_else_passes(engine: Engine) -> Makers:
    """A server that is read-only, full, going down or gone, and a query that an administrator has ended."""
    if engine.dialect.name == "postgresql":
        import psycopg

        states = ("57014", "57P01", "57P02", "25006", "08006", "53300", "53100")
        return made(states, lambda state: psycopg.errors.lookup(state)("made up"))
    if engine.dialect.name == "sqlite":
        codes = (sqlite3.SQLITE_READONLY, sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN)
        return made(codes, sqlite_error)
    import pymysql

    return made((1290, 1836, 2006, 2013, 3024, 4031, 1040, 1047), lambda code: pymysql.err.OperationalError(code, "made up"))


def made(codes: Iterable[Any], make: Callable[[Any], Exception]) -> Makers:
    return [lambda code=code: make(code) for code in codes]  # type: ignore[misc]


@pytest.mark.parametrize(("kinds", "times"), [(lambda engine: list(conflicts(engine).values()), 6), (what_else_passes, 1)])
def test_a_worker_takes_the_next_job_after_any_trouble_that_passes(
    queue: Queue, observer: Engine, kinds: Callable[[Engine], Makers], times: int
) -> None:
    """Conflicts once more often than one claim tries again, so that it is the worker that has to bear them."""
    starts: list[int] = []

    @queue.job(name="note")
    def note(context: JobContext) -> None:
        starts.append(context.attempt)

    makers = kinds(observer)
    with SteppedWorker(queue) as worker:
        worker.stalled = {"heartbeat", "maintenance", "steering", "scheduling"}  # so that it is a claim that meets the trouble
        for make in makers:
            push(queue, "note")
            with at_statement(own_database(queue).engine, Trap(raising(make), times=times), "UPDATE") as trap:
                worker.advance(1)
            assert (trap.sprung, queue.size("default")) == (times, 0), f"the worker did not get over {make()!r}"
    assert worker.counts == {"done": len(makers)}
    assert starts == [1] * len(makers)
    assert failures(observer, queue) == []
