"""
Errors that are both SQLAlchemy's and Kombu's `OperationalError`, which Celery raises if its broker is down.

Result backends and the failed table store the names of this module and its classes.
"""

from collections.abc import Callable
from typing import Any

from kombu import exceptions
from sqlalchemy import exc

from sqlqueue._database import ErrorKind, kind_of

__all__ = ["translating_outages"]


class DBAPIError(exc.DBAPIError, exceptions.OperationalError):  # type: ignore[misc]  # Kombu has no types
    def __init__(self, *args: Any) -> None:
        if len(args) == 1:  # only the message, as a result backend with JSON keeps it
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


def translating_outages[T](call: Callable[[], T]) -> T:
    """
    Run `call`. Re-raise a database outage as an error that is also Kombu's `OperationalError`.
    """
    try:
        return call()
    except Exception as error:
        subclass = SUBCLASSES.get(type(error))
        if subclass is None:
            raise
        kind = kind_of(error)
        if not kind.is_transient and kind is not ErrorKind.REFUSED:
            raise
        arguments = error.__reduce__()[1]  # those of its constructor
        raise subclass(*arguments).with_traceback(error.__traceback__) from error.__cause__
