"""
Pushes that come after the end of their transaction: in a listener of the commit, or in a session that was closed.
"""

from __future__ import annotations

from functools import wraps

from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.orm import Session, SessionTransactionOrigin

from .._database.connections.sessions import sync_session
from .._telemetry.logs import log
from ..errors import NotTransactional
from .after_commit import calling_line

__all__ = ["mark_closed_sessions", "refuse_if_ended", "warn_if_closed"]

CLOSED = "_sqlqueue_closed"
"""An attribute of a Session: True after its first `close`, and False after the warning."""


class TransactionEnded(NotTransactional, InvalidRequestError):
    """
    It is also the error that SQLAlchemy raises for such a session, which an application may catch.
    """


def refuse_if_ended(session: object, error: Exception) -> None:
    """
    Explain why a session could not be used, if its transaction is over.

    Raises:
        NotTransactional: it is.
    """
    own = sync_session(session)
    transaction = own and (own.get_nested_transaction() or own.get_transaction())
    if transaction is not None and not transaction.is_active:
        raise TransactionEnded(
            "this session's transaction is already committed or rolled back, as in a listener of after_commit, so nothing can join it. "
            "Push before the commit, or call enqueue_now(…), which commits by itself"
        ) from error


def mark_closed_sessions() -> None:
    """
    Let `Session.close` leave a mark. It has no event, and a closed session begins a new transaction at its next use.
    """
    if hasattr(close := Session.close, CLOSED):
        return

    @wraps(close)
    def close_and_mark(session: Session) -> None:
        session.__dict__.setdefault(CLOSED, True)
        close(session)

    setattr(close_and_mark, CLOSED, True)
    Session.close = close_and_mark  # type: ignore[assignment, method-assign]


def warn_if_closed(session: Session, method: str) -> None:
    """
    Warn once for each session. It is no error, because SQLAlchemy lets an application use a closed session again and commit it.
    """
    if not session.__dict__.get(CLOSED):
        return
    if (transaction := session.get_transaction()) is None or transaction.origin is SessionTransactionOrigin.AUTOBEGIN:
        session.__dict__[CLOSED] = False
        log.warning(
            "%s() at %s uses a session that was closed, as in a background task after its request. Unless you commit that session, "
            "the job is lost and a connection stays checked out. Call %s(), which commits by itself",
            method,
            calling_line(),
            method.replace("enqueue", "enqueue_now"),
        )
