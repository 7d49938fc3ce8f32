"""
Classifies errors of the database by what to do about them.
"""

from enum import Enum
from typing import Any, cast

from sqlalchemy.engine import ExceptionContext
from sqlalchemy.exc import DBAPIError, InterfaceError, InternalError, OperationalError, SQLAlchemyError
from sqlalchemy.exc import TimeoutError as PoolTimeout

from sqlqueue.errors import SqlQueueError

__all__ = [
    "DATABASE_ERRORS",
    "DRIVERS",
    "ErrorKind",
    "error_codes",
    "first_line",
    "is_busy_database",
    "is_failover",
    "is_lack_of_connection",
    "is_lock_timeout",
    "is_prepared_statement_error",
    "is_serialization_failure",
    "is_temporary",
    "kind_of",
    "may_be_of_one_row",
    "note_failed_connect",
]

DATABASE_ERRORS = (DBAPIError, PoolTimeout)
"""What operations on the database raise. PoolTimeout: all connections of the pool were in use."""
DRIVERS = ("psycopg", "asyncpg", "pg8000", "pymysql", "asyncmy", "MySQLdb", "sqlite3", "sqlalchemy.dialects")
"""Where the exceptions of drivers are defined."""
MAX_LINE = 1000  # a trigger can raise a message of any length


class ErrorKind(Enum):
    """
    Kinds of database errors, by what to do about them.
    """

    CONFLICT = "another transaction was in the way: try the whole transaction again"
    LOST = "the connection is gone or cannot be made: a COMMIT under way may have been applied"
    UNAVAILABLE = "the server refuses for a while: it is read-only, starting or full, or a password has changed"
    MISSING_TABLES = "the tables are missing, or have another version"
    REFUSED = "wrong password, untrusted certificate, unknown database or missing privilege"
    UNSUPPORTED = "the server's version or configuration rules the statement out, whatever the data"
    DUPLICATE = "a key is taken"
    OTHER = "a mistake in the statement or the data"

    @property
    def is_transient(self) -> bool:
        """
        Whether a later retry may succeed.
        """
        return self in (ErrorKind.CONFLICT, ErrorKind.LOST, ErrorKind.UNAVAILABLE)


def _by_code(codes: dict[ErrorKind, str]) -> dict[str, ErrorKind]:
    return {code: kind for kind, text in codes.items() for code in text.split()}


_READ_ONLY_STATE = "25006"
_MYSQL_FAILOVER = (
    "1290 1792 1836 1874 "  # read-only
    "1047 "  # a Galera node that is not ready
    "3100 3781 3782 3783 3796 3797 3798 3799 4094 6141 "  # Group Replication is stopping, or is changing its primary
    "3032 6142 6143"  # offline mode
)
_SQLSTATES = _by_code(
    {
        # 55P03 is lock_timeout, 57014 statement_timeout. 26000 and 42P05 come from a pooler: the
        # session has other prepared statements than expected. They are forgotten after a rollback.
        ErrorKind.CONFLICT: "40000 40001 40P01 55P03 57014 72000 26000 42P05",
        ErrorKind.LOST: "40003 25P03 25P04 57000 57P01 57P02 57P03 57P04 57P05",
        ErrorKind.UNAVAILABLE: f"{_READ_ONLY_STATE} 53000 53100 53200 53300 53400 58000 58030",
        ErrorKind.MISSING_TABLES: "42P01 3F000 42703",
        ErrorKind.REFUSED: "28000 28P01 3D000 42501",
        ErrorKind.UNSUPPORTED: "0A000 42601",
        ErrorKind.DUPLICATE: "23505",
    }
)
_MYSQL_NUMBERS = _by_code(
    {
        # 1020: MariaDB, the record has changed since the snapshot. 3101: Group Replication rolled the transaction back.
        ErrorKind.CONFLICT: "1020 1205 1206 1213 1317 1412 1613 1614 1969 3024 3101 3572",
        ErrorKind.UNAVAILABLE: (
            f"{_MYSQL_FAILOVER} "
            "1021 1036 1037 1038 1040 1041 1114 1129 1135 1203 1223 1226 1637 3015 3168 3950 3989"  # full, or frozen
        ),
        # 1180: an error during COMMIT. 0: PyMySQL's InterfaceError on a closed socket.
        ErrorKind.LOST: (
            "0 1053 1077 1079 1080 1152 1154 1156 1158 1159 1160 1161 1180 1181 1184 1927 "
            "2002 2003 2005 2006 2013 2014 2055 3169 4031 4081 4082 "
            "9001 9002 9501"  # ProxySQL or RDS Proxy cannot reach the server
        ),
        ErrorKind.MISSING_TABLES: "1054 1146 1176",
        ErrorKind.REFUSED: "1044 1045 1049 1130 1142 1143 1227 1698 1820 1862 2026 3118 3159 3955 4150 4151",
        # Unknown syntax, a binary log that cannot record the statement, a table that Group Replication does not accept.
        ErrorKind.UNSUPPORTED: "1064 1235 1661 1662 1663 1664 1665 1666 1667 3098",
        ErrorKind.DUPLICATE: "1062",
    }
)
# Numbers with a second meaning, and how to tell it. 1290 names whichever option is in the way. From 4000 on MySQL and
# MariaDB differ.
_MYSQL_OTHER_MEANINGS = {
    1290: "--secure-file-priv",
    4031: "trigger",
    4081: "variable",
    4082: "variable",
    4150: "in file",
    4151: "in file",
}
# Drivers report these like a server that is down.
_TLS_REFUSALS = (
    "certificate verify failed",
    "does not match host name",
    "root certificate file",
    "requires a valid client certificate",
)
_SQLITE_CODES = _by_code(
    {
        ErrorKind.DUPLICATE: "1555 2067",  # extended codes. The others are primary ones, which stand in the low byte.
        ErrorKind.CONFLICT: "5 6 9 15 17",  # busy, locked, interrupt, protocol, schema
        ErrorKind.LOST: "10 14",  # input/output error, cannot open
        ErrorKind.UNAVAILABLE: "7 8 13",  # no memory, read-only, full
        ErrorKind.REFUSED: "23 26",  # no authorization, not a database
    }
)


def kind_of(error: Exception) -> ErrorKind:
    """
    Classify an error that SQLAlchemy raised.
    """
    if not isinstance(error, DBAPIError):
        return ErrorKind.CONFLICT  # all connections of the pool are in use
    kind = _kind_by_code(error)
    # A login that has worked before may work again, once a rotated password or a new token has arrived.
    return ErrorKind.UNAVAILABLE if kind is ErrorKind.REFUSED and "sqlqueue_at_reconnect" in vars(error) else kind


def _kind_by_code(error: DBAPIError) -> ErrorKind:
    origin: Any = error.orig
    sqlite_code = getattr(origin, "sqlite_errorcode", None)
    number, state = error_codes(origin)
    if error.statement is None and any(words in str(origin) for words in _TLS_REFUSALS):
        return ErrorKind.REFUSED
    found = None
    if isinstance(sqlite_code, int):
        found = _SQLITE_CODES.get(str(sqlite_code)) or _SQLITE_CODES.get(str(sqlite_code & 0xFF))
    elif isinstance(number, int):  # asked first: PyMySQL gives a coarse SQLSTATE beside it
        means_other = number in _MYSQL_OTHER_MEANINGS and _MYSQL_OTHER_MEANINGS[number] in str(origin)
        found = None if means_other else _MYSQL_NUMBERS.get(str(number))
    elif isinstance(state, str):
        found = _SQLSTATES.get(state) or (ErrorKind.LOST if state.startswith("08") else None)
        # Somebody has changed a column that a prepared statement returns. The error's text depends on the server's
        # language.
        if state == "0A000":
            diagnostics = getattr(origin, "diag", None)
            if getattr(diagnostics, "source_function", None) == "RevalidateCachedQuery":
                found = ErrorKind.CONFLICT
    return found or _kind_by_message(error, has_code=any(code is not None for code in (sqlite_code, number, state)))


def _kind_by_message(error: DBAPIError, *, has_code: bool) -> ErrorKind:
    if error.connection_invalidated:
        return ErrorKind.LOST
    text = str(error.orig)
    if "no such table" in text or "no such column" in text or "has no column named" in text:
        return ErrorKind.MISSING_TABLES
    # libpq gives no code for an error at login, only the server's words.
    refusals = (
        "authentication failed",
        "does not exist",
        "pg_hba.conf",
        "is not permitted to log in",
        "permission denied",
    )
    if "FATAL" in text and any(words in text for words in refusals):
        return ErrorKind.REFUSED
    # An error without a code comes from the driver: it could not reach the server, lost it, or got out of sync with it.
    is_from_driver = isinstance(error, OperationalError | InterfaceError | InternalError) and not has_code
    return ErrorKind.LOST if is_from_driver else ErrorKind.OTHER


def is_temporary(error: BaseException) -> bool:
    """
    Whether an attempt to get a connection may succeed later.

    SQLAlchemy does not wrap all that asyncpg raises while it connects.
    """
    # asyncpg raises an error with this text while no host is the primary.
    if isinstance(error, OSError) or "None of the hosts match the target attribute" in str(error):
        return True
    wrapped = error if isinstance(error, PoolTimeout) else _wrapped(error) or _wrapped(error.__cause__)
    return wrapped is not None and kind_of(wrapped).is_transient


def _wrapped(error: BaseException | None) -> DBAPIError | None:
    """
    A database error as SQLAlchemy would raise it.

    A `handle_error` listener of the application may have raised the driver's own instead.
    """
    kinds = type(error).__mro__  # not isinstance: a handler's exception may lie about its class
    if DBAPIError in kinds:
        return cast(DBAPIError, error)
    if error is None or not any(kind.__module__.lstrip("_").startswith(DRIVERS) for kind in kinds):
        return None
    names = {kind.__name__ for kind in kinds}
    for wrapper in (OperationalError, InterfaceError, InternalError):
        if wrapper.__name__ in names:
            return wrapper(None, None, error)
    return DBAPIError(None, None, error)


def note_failed_connect(context: ExceptionContext) -> None:
    """
    Mark an error that was raised while connecting. Call it from a `handle_error` listener.

    Later on, an error at login cannot be told from a lost COMMIT: libpq gives a code for neither.
    """
    if context.connection is None and context.sqlalchemy_exception is not None:
        vars(context.sqlalchemy_exception)["sqlqueue_at_connect"] = True
        if context.dialect.server_version_info is not None:  # SQLAlchemy reads it on the first connection
            vars(context.sqlalchemy_exception)["sqlqueue_at_reconnect"] = True


def is_lack_of_connection(error: BaseException) -> bool:
    """
    Whether an error is "too many connections", or a transient failure to connect on an engine with our listener.
    """
    if issubclass(type(error), DBAPIError):
        wrapped: Any = error
        if "sqlqueue_at_connect" in vars(wrapped):
            return kind_of(wrapped).is_transient
        number, state = error_codes(wrapped.orig)
        return wrapped.statement is None and (state == "53300" or number in (1040, 1203, 1226))
    return getattr(type(error), "sqlstate", None) == "53300"  # asyncpg's own, which SQLAlchemy may not have wrapped


def is_failover(error: BaseException | None) -> bool:
    """
    Whether the server accepts no writes from anybody, as a former primary does.

    Narrower than `ErrorKind.UNAVAILABLE`: a statement can run out of memory or disk through its own fault, every time.
    """
    if not isinstance(error, DBAPIError) or kind_of(error) is not ErrorKind.UNAVAILABLE:
        return False
    number, state = error_codes(error.orig)
    return state == _READ_ONLY_STATE if number is None else str(number) in _MYSQL_FAILOVER.split()


def is_serialization_failure(error: BaseException) -> bool:
    """
    Whether the server has refused a transaction in favour of another one, and expects it to be repeated.

    A deadlock counts, and a timeout does not.
    """
    number, state = error_codes(getattr(_wrapped(error), "orig", None))
    return state in ("40001", "40P01") if number is None else number in (1020, 1213, 3101)


def is_lock_timeout(error: BaseException) -> bool:
    """
    Whether a server has given up waiting for a lock, or was told not to wait.
    """
    number, state = error_codes(getattr(_wrapped(error), "orig", None))
    return state == "55P03" if number is None else number in (1205, 3572)


def is_prepared_statement_error(error: BaseException) -> bool:
    """
    Whether PostgreSQL's session has other prepared statements than the driver expects, as behind a pooler.
    """
    _, state = error_codes(getattr(_wrapped(error), "orig", None))
    return state in ("26000", "42P05")


def is_busy_database(error: BaseException) -> bool:
    """
    Whether SQLite has given up waiting for its write lock.
    """
    return getattr(getattr(error, "orig", None), "sqlite_errorname", None) == "SQLITE_BUSY"


def error_codes(origin: BaseException | None) -> tuple[int | None, str | None]:
    """
    The MySQL error number and the SQLSTATE of a driver's exception.
    """
    first = origin.args[0] if origin is not None and origin.args else None
    if isinstance(first, dict):  # pg8000 passes on the fields of the server's message
        return None, first.get("C")
    number = first if isinstance(first, int) else None
    state = getattr(origin, "sqlstate", None) or getattr(origin, "pgcode", None)
    return number, state


def first_line(error: Exception) -> str:
    """
    The driver's message in one line, without SQL and values.
    """
    origin: BaseException = getattr(error, "orig", None) or error
    arguments: tuple[Any, ...] = origin.args
    text = str(arguments[1]) if len(arguments) > 1 and isinstance(arguments[0], int) else str(origin)
    line = next((line.strip() for line in text.splitlines() if line.strip()), type(origin).__name__)
    return line if len(line) <= MAX_LINE else f"{line[:MAX_LINE]}…"


def may_be_of_one_row(error: Exception) -> bool:
    """
    Whether one bad row may have caused a claim's error, through a constraint, a trigger or an unexpected value.
    """
    if isinstance(error, DBAPIError):
        return kind_of(error) in (ErrorKind.OTHER, ErrorKind.DUPLICATE)
    return not isinstance(error, SQLAlchemyError | SqlQueueError | OSError)
