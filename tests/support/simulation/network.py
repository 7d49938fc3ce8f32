"""
What lies between a process and the database: the virtual clock, latency, cut-offs and lost answers.

Threads switch before the first statement of a transaction and after its COMMIT. So transactions are atomic, and never wait for a lock.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from random import Random
from typing import Any

import sqlalchemy as sa

from tests.support.simulation.scheduler import Process, Scheduler, Thread, Trouble

EPOCH = datetime(2001, 1, 1, tzinfo=UTC)
"""Virtual time 0. In the past, so that a statement that reads the real clock finds every lease expired."""
CLOCKS = {
    "postgresql": ("statement_timestamp()", "TIMESTAMPTZ '{}+00'"),
    "mysql": ("UTC_TIMESTAMP(6)", "CAST('{}' AS DATETIME(6))"),
    "mariadb": ("UTC_TIMESTAMP(6)", "CAST('{}' AS DATETIME(6))"),
    "sqlite": ("'now'", "'{:.23}'"),
}
"""How a statement reads the clock, and the constant that replaces it. No column has the clock as its default."""
REFUSED, SILENT, LOST_ANSWER = "refused", "silent", "lost answer"
"""Kinds of trouble: statements fail at once, statements hang, a COMMIT gets no answer."""
FRESH_READ = ("SELECT CONNECTION_ID()", "SELECT pg_backend_pid()", "SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
"""With one of these a push begins a read on a second connection."""


@dataclass
class Trap:
    """Springs at the next COMMIT of these threads that changes jobs."""

    process: Process
    threads: tuple[str, ...]
    then: Callable[[Thread], object] = lambda thread: None
    """Called before the answer arrives."""
    is_answered: bool = True
    is_applied: bool = True


@dataclass
class Effects:
    """What a transaction may have done."""

    changes_jobs: bool = False
    changes_rows: bool = False
    notifies: bool = False
    is_nested: bool = False
    """It only reads for a transaction that holds locks, and counts as a part of that."""


class Network:
    """
    Args:
        statement_time: how long a statement takes that reads the clock.
        committed: called after each COMMIT that may have changed jobs.
        publish: called before that, and after every other COMMIT too.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        random: Random,
        statement_time: float,
        committed: Callable[[], object],
        publish: Callable[[Effects], object],
    ) -> None:
        self.traps: list[Trap] = []
        self._scheduler = scheduler
        self._random = random
        self._statement_time = statement_time
        self._committed = committed
        self._publish = publish
        self._open: dict[Any, Effects] = {}
        """The connections that are in a transaction."""

    def attach(self, engine: sa.Engine) -> None:
        dialect = engine.dialect
        commit, rollback = dialect.do_commit, dialect.do_rollback

        def do_commit(connection: Any) -> None:
            self._commit(dialect, connection, commit)

        def do_rollback(connection: Any) -> None:
            rollback(connection)
            self._end(connection)

        dialect.do_commit, dialect.do_rollback = do_commit, do_rollback  # no event follows a COMMIT
        for name in ("do_execute", "do_executemany", "do_execute_no_params"):  # with a listener, the fence would not use its own cursor
            setattr(dialect, name, partial(self._execute, getattr(dialect, name)))

    def cut_off(self, process: Process, seconds: float, kind: str) -> None:
        process.troubles.append(Trouble(kind, self._scheduler.now, self._scheduler.now + seconds))

    def _execute(self, execute: Callable[..., None], cursor: Any, statement: str, *rest: Any, **named: Any) -> None:
        context = named.get("context") or rest[-1]
        if not context.root_connection._allow_autobegin:  # an engine's first connect, which holds a real lock, so no thread may switch
            execute(cursor, statement, *rest, **named)
            return
        execute(cursor, self._before_statement(context.root_connection, statement), *rest, **named)
        self._after_statement(context.root_connection, cursor, statement, getattr(context, "isinsert", False))

    def _before_statement(self, connection: sa.Connection, statement: str) -> str:
        scheduler, driver = self._scheduler, connection.connection.dbapi_connection
        clock, constant = CLOCKS[connection.dialect.name]
        if (thread := scheduler.current) is not None and thread.process.latency:
            is_nested = thread.holds_locks and statement in FRESH_READ
            if driver not in self._open and not is_nested:
                self._travel(thread)
            if not self._gets_through(thread.process):
                raise sa.exc.OperationalError(statement, None, _lost(connection.dialect))
            thread.transactions += driver not in self._open
            self._open.setdefault(driver, Effects(is_nested=is_nested))
            thread.holds_locks |= _locks(statement)
            scheduler.spend(self._statement_time if clock in statement else 0)
        if clock in statement:
            statement = statement.replace(clock, constant.format(f"{EPOCH + timedelta(seconds=scheduler.now):%Y-%m-%d %H:%M:%S.%f}"))
        return statement

    def _after_statement(self, connection: sa.Connection, cursor: Any, statement: str, is_insert: bool) -> None:
        driver = connection.connection.dbapi_connection
        if (effects := self._open.get(driver)) is not None:
            # SQLite counts the rows of an INSERT with RETURNING as they are fetched.
            has_rows = bool(cursor.rowcount or is_insert)
            effects.changes_jobs |= has_rows and _writes_jobs(statement)
            effects.changes_rows |= has_rows and _writes(statement)
            effects.notifies |= "pg_notify" in statement
        if _commits_by_itself(connection.dialect, driver, statement):
            try:
                self._commit(connection.dialect, driver, lambda driver: None, is_autocommit=True)
            except connection.dialect.loaded_dbapi.Error as error:
                raise sa.exc.OperationalError(statement, None, error) from None

    def _commit(self, dialect: sa.Dialect, connection: Any, commit: Callable[[Any], None], *, is_autocommit: bool = False) -> None:
        thread, driver = self._scheduler.current, getattr(connection, "dbapi_connection", connection)
        if thread is None or driver not in self._open:
            commit(connection)
            return
        effects = self._open[driver]
        has_changes = effects.changes_jobs
        thread.is_in_autocommit = is_autocommit
        trap = self._take_trap(thread) if has_changes else None
        if trap is None or trap.is_applied or is_autocommit:
            commit(connection)
        else:
            connection.rollback()
        self._end(connection)
        self._publish(effects)
        if has_changes:
            self._committed()
        if trap is not None:
            trap.then(thread)
        if trap is not None and not trap.is_answered:
            thread.process.troubles.append(Trouble(LOST_ANSWER, self._scheduler.now, self._scheduler.now, thread.name))
        self._travel(thread)
        if (trap is not None and not trap.is_answered) or not self._gets_through(thread.process):
            raise _lost(dialect)

    def _take_trap(self, thread: Thread) -> Trap | None:
        for trap in self.traps:
            if trap.process is thread.process and thread.name.startswith(trap.threads):
                self.traps.remove(trap)
                return trap
        return None

    def _end(self, connection: Any) -> None:
        thread = self._scheduler.current
        effects = self._open.pop(getattr(connection, "dbapi_connection", connection), None)
        if effects is not None and thread is not None:
            thread.transactions -= 1
            thread.holds_locks = effects.is_nested

    def _travel(self, thread: Thread) -> None:
        self._scheduler.sleep(thread.process.latency * self._random.random() ** 2)

    def _gets_through(self, process: Process) -> bool:
        """Waits while the network is silent."""
        scheduler = self._scheduler
        while cuts := [one for one in process.troubles if one.kind in (REFUSED, SILENT) and one.began <= scheduler.now < one.ends]:
            if cuts[0].kind == REFUSED:
                return False
            scheduler.sleep(cuts[0].ends - scheduler.now)
        return True


def _commits_by_itself(dialect: sa.Dialect, driver: Any, statement: str) -> bool:
    """Whether the statement has run in autocommit. On SQLite that only matters if it changes jobs."""
    if dialect.name == "sqlite":
        return not driver.in_transaction and _writes_jobs(statement)
    return driver.autocommit if dialect.name == "postgresql" else driver.get_autocommit()


def _lost(dialect: sa.Dialect) -> Exception:
    """The driver's error."""
    code = (2013,) if dialect.driver == "pymysql" else ()
    return dialect.loaded_dbapi.OperationalError(*code, "the connection is lost")


@cache
def _locks(statement: str) -> bool:
    return re.search(r"\b(INSERT|UPDATE|DELETE|BEGIN IMMEDIATE)\b", statement) is not None


@cache
def _writes(statement: str) -> bool:
    statement = re.sub(r"^SET STATEMENT .*? FOR ", "", statement)  # with MariaDB's prefix, an UPDATE would look like a lock
    return re.search(r"\b(INSERT|(?<!FOR )UPDATE|DELETE)\b", statement) is not None


def _writes_jobs(statement: str) -> bool:
    return _writes(statement) and "jobs" in statement
