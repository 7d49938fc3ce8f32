"""
Why a request gets no regular answer, and how the dashboard says so.
"""

from sqlalchemy.exc import SQLAlchemyError

from sqlqueue._database.advice import unusable
from sqlqueue._database.connections.reporting import OutOfTime
from sqlqueue._database.errors import ErrorKind, kind_of
from sqlqueue._database.versions import HOW_TO_MIGRATE
from sqlqueue._model.logs import log
from sqlqueue.errors import SqlQueueError, UnusableDatabase

__all__ = ["ERRORS", "NotFound", "PastLastPage", "Unchanged", "report_error"]

ERRORS = (SQLAlchemyError, SqlQueueError, OutOfTime)
CAUSES = {
    ErrorKind.MISSING_TABLES: f"the queue's tables are missing or of another version: {HOW_TO_MIGRATE}",
    ErrorKind.REFUSED: "the database denied access",
    ErrorKind.CONFLICT: "the database stayed busy, because another transaction holds a lock",
    ErrorKind.LOST: "the database is unreachable",
    ErrorKind.UNAVAILABLE: "the database is unreachable or takes no requests at the moment",
}


class NotFound(Exception):
    """
    The requested job, batch or page does not exist.
    """

    def __init__(self, message: str, title: str = "Not found") -> None:
        super().__init__(message)
        self.title = title


class PastLastPage(Exception):
    """
    A later page of a list has no rows any more, although earlier pages may have some.
    """


class Unchanged(Exception):
    """
    An action has changed nothing. The message says why.
    """


def report_error(error: Exception) -> str:
    """
    Say what went wrong. The driver's message may name hosts and users, so it only goes to the log.
    """
    if isinstance(error, OutOfTime):
        return "the database took too long; the command line has no time limit"
    if isinstance(error, UnusableDatabase):
        log.warning("dashboard: %s", error)
    if isinstance(error, SqlQueueError):
        return str(error)
    log.warning("dashboard: %s", unusable(error))
    return CAUSES.get(kind_of(error), "the database refused the request; the dashboard's log says why")
