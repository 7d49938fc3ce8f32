"""
What to tell an operator about an error of the database.
"""

from sqlalchemy.exc import StatementError

from sqlqueue.errors import UnusableDatabase

from .errors import ErrorKind, first_line, kind_of
from .versions import HOW_TO_MIGRATE

__all__ = ["add_remedy", "advise_migration", "unusable"]

MIGRATION_ADVICE = f"if the queue's tables are missing or too old, {HOW_TO_MIGRATE}"


def advise_migration(error: StatementError) -> None:
    """
    Add the remedy to the message of an error about a missing table or column.
    """
    if kind_of(error) is ErrorKind.MISSING_TABLES:
        add_remedy(error, MIGRATION_ADVICE)


def add_remedy(error: StatementError, remedy: str) -> None:
    """
    Put a remedy on an error's first line. Sentry would show the text of `add_detail` in place of the message.
    """
    if remedy not in error.args[0]:
        error.args = (f"({remedy}) {error.args[0]}", *error.args[1:])


def unusable(error: Exception) -> UnusableDatabase:
    """
    Wrap a database error in one whose one-line message says what is wrong and what to do.
    """
    what = first_line(error)
    match kind_of(error):
        case ErrorKind.MISSING_TABLES:
            return UnusableDatabase(f"the tables are missing or of another version: {what}; {HOW_TO_MIGRATE}")
        case ErrorKind.REFUSED:
            if "certificate" in what:
                line = f"no trusted connection to the database: {what}; check the TLS settings"
            else:
                line = f"the database denied access: {what}; check user, password, database name and privileges"
            return UnusableDatabase(line)
        case ErrorKind.UNSUPPORTED:
            line = f"the server does not support a statement of the queue: {what}; run «sqlqueue doctor»"
            return UnusableDatabase(line)
        case ErrorKind.CONFLICT:
            return UnusableDatabase(f"the database stayed busy, another transaction holds a lock: {what}; try again")
        case ErrorKind.LOST | ErrorKind.UNAVAILABLE:
            return UnusableDatabase(f"the database cannot be reached: {what}")
    return UnusableDatabase(f"the database refused a statement: {what}")
