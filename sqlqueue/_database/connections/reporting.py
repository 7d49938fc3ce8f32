"""
Transactions for reports, which may read whole tables and can be given a time limit.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from ..dialects.base import driver_connection
from ..errors import ErrorKind, kind_of
from .silence import REPORT_DEADLINE, own_wait
from .transactions import Run

__all__ = ["OutOfTime", "reporting"]

T = TypeVar("T")
SQLITE_STEPS_PER_CHECK = 200_000  # each check has to take the GIL


class OutOfTime(Exception):
    """
    A report has reached its time limit. Not a database error, which would be retried.
    """


def reporting(read: Run, seconds: float | None = None) -> Run:
    """
    Wrap a function that runs read-only transactions. All of them together may take `seconds` from now on; then they raise OutOfTime.
    """
    deadline = math.inf if seconds is None else time.monotonic() + seconds

    def limited(connection: sa.Connection, operation: Callable[[sa.Connection], T]) -> T:
        if (left := deadline - time.monotonic()) <= 0:
            raise OutOfTime
        if (wait := own_wait.get()) is not None:
            wait.deadline = REPORT_DEADLINE  # behind a pooler nobody can tell a long count from a lost connection
        settings = {"postgresql": _postgresql, "sqlite": _sqlite}.get(connection.dialect.name, _mysql)
        try:
            with settings(connection, None if seconds is None else math.ceil(left * 1000)):
                return operation(connection)
        except DBAPIError as error:
            # MariaDB reports an interrupted sort under a number of its own.
            if time.monotonic() >= deadline and kind_of(error) in (ErrorKind.CONFLICT, ErrorKind.OTHER):
                raise OutOfTime from None
            raise

    def run(operation: Callable[[sa.Connection], T], /) -> T:
        return read(lambda connection: limited(connection, operation))

    return run


@contextmanager
def _postgresql(connection: sa.Connection, milliseconds: int | None) -> Iterator[None]:
    # The queue's connections are tuned for claims: index scans only, and cached plans.
    settings = {"enable_seqscan": "on", "enable_bitmapscan": "on", "plan_cache_mode": "force_custom_plan"}
    if milliseconds is not None:
        settings["statement_timeout"] = str(milliseconds)
    connection.execute(sa.select(*(sa.func.set_config(name, value, True) for name, value in settings.items())))
    yield


@contextmanager
def _mysql(connection: sa.Connection, milliseconds: int | None) -> Iterator[None]:
    if milliseconds is None:
        yield
        return
    is_mariadb = getattr(connection.dialect, "is_mariadb", False)
    name, value = ("max_statement_time", milliseconds / 1000) if is_mariadb else ("max_execution_time", milliseconds)
    before = connection.exec_driver_sql(f"SELECT @@SESSION.{name}").scalar_one()
    connection.exec_driver_sql(f"SET SESSION {name} = {value}")
    try:
        yield
    finally:
        if not connection.invalidated:
            try:
                connection.exec_driver_sql(f"SET SESSION {name} = {before}")
            except DBAPIError:  # a worker must not get a connection that still has the limit
                connection.invalidate()
                raise


@contextmanager
def _sqlite(connection: sa.Connection, milliseconds: int | None) -> Iterator[None]:
    if milliseconds is None:
        yield
        return
    driver, deadline = driver_connection(connection), time.monotonic() + milliseconds / 1000
    driver.set_progress_handler(lambda: time.monotonic() >= deadline, SQLITE_STEPS_PER_CHECK)
    try:
        yield
    finally:
        if not connection.invalidated:
            driver.set_progress_handler(None, 0)
