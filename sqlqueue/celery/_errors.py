"""
Errors of a send that are both SQLAlchemy's and Kombu's `OperationalError`, which Celery raises if its broker is down.

Result backends and the failed table store the names of this module and its classes.
"""

from __future__ import annotations

from typing import Any

from kombu import exceptions
from sqlalchemy import exc

from .._database import ErrorKind, kind_of

__all__ = ["mark_if_outage"]


class DBAPIError(exc.DBAPIError, exceptions.OperationalError):  # type: ignore[misc]  # Kombu has no types
    def __init__(self, *args: Any) -> None:
        if len(args) == 1:  # a result backend with JSON has kept only the message
            super().__init__(None, None, Exception(*args))
            self.args = args
        else:
            super().__init__(*args)


class DatabaseError(DBAPIError, exc.DatabaseError):
    pass


class InterfaceError(DBAPIError, exc.InterfaceError):
    pass


class InternalError(DBAPIError, exc.InternalError):
    pass


class OperationalError(DBAPIError, exc.OperationalError):
    pass


class ProgrammingError(DBAPIError, exc.ProgrammingError):
    pass


class PoolTimeout(exc.TimeoutError, exceptions.OperationalError):  # type: ignore[misc]  # Kombu has no types
    pass


SUBCLASSES: dict[type[Exception], type[Exception]] = {
    exc.DBAPIError: DBAPIError,
    exc.DatabaseError: DatabaseError,
    exc.InterfaceError: InterfaceError,
    exc.InternalError: InternalError,
    exc.OperationalError: OperationalError,
    exc.ProgrammingError: ProgrammingError,
    exc.TimeoutError: PoolTimeout,
}


def mark_if_outage(error: Exception) -> None:
    """
    Make the error Kombu's too, if the database cannot be used now. It keeps its attributes, cause and traceback.
    """
    subclass = SUBCLASSES.get(type(error))
    if subclass is None:
        return
    kind = kind_of(error)
    if kind.is_transient or kind is ErrorKind.REFUSED:
        error.__class__ = subclass
