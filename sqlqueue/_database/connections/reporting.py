"""
Transactions for reports, which may read whole tables and can be given a time limit.
"""

import math
import time
from collections.abc import Callable

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError

from sqlqueue._database.dialects.urls import database_of
from sqlqueue._database.errors import ErrorKind, kind_of

from .silent_network import REPORT_DEADLINE, own_wait
from .transactions import Run

__all__ = ["OutOfTime", "reporting"]


class OutOfTime(Exception):
    """
    A report has reached its time limit. Not a database error, which would be retried.
    """


def reporting(read: Run, seconds: float | None = None) -> Run:
    """
    Wrap `read`, which runs read-only transactions, so that they may scan whole tables.

    All of them together may take `seconds` from now on, and then raise OutOfTime.
    """
    deadline = math.inf if seconds is None else time.monotonic() + seconds

    def limited[T](connection: sa.Connection, operation: Callable[[sa.Connection], T]) -> T:
        left = deadline - time.monotonic()
        if left <= 0:
            raise OutOfTime
        if (wait := own_wait.get()) is not None:
            wait.deadline = REPORT_DEADLINE  # behind a pooler nobody can tell a long count from a lost connection
        milliseconds = None if seconds is None else math.ceil(left * 1000)
        try:
            with database_of(connection.dialect).reporting(connection, milliseconds):
                return operation(connection)
        except DBAPIError as error:
            # MariaDB reports an interrupted sort under a number of its own.
            if time.monotonic() >= deadline and kind_of(error) in (ErrorKind.CONFLICT, ErrorKind.OTHER):
                raise OutOfTime from None
            raise

    def run[T](operation: Callable[[sa.Connection], T], /, *, autocommit: bool = False) -> T:
        # `autocommit` is ignored, because the limit belongs to a transaction.
        return read(lambda connection: limited(connection, operation))

    return run
