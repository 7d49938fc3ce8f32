"""
Pushes that come after the end of their transaction: in a listener of the commit, or in a session that was closed.
"""

from __future__ import annotations

from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.orm import Session, SessionTransactionOrigin

from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._database.patches.sessions import CLOSED
from sqlqueue._model.logs import log
from sqlqueue.errors import NotTransactional

from .after_commit import calling_line

__all__ = ["refuse_if_ended", "warn_if_closed"]


class TransactionEnded(NotTransactional, InvalidRequestError):
    """
    A push came after its transaction had ended. Applications may also catch it as SQLAlchemy's own error for that.
    """


def refuse_if_ended(session: object, error: Exception) -> None:
    """
    Explain why a session could not be used, if its transaction is over.

    Raises:
        NotTransactional: the transaction is committed or rolled back.
    """
    own = sync_session(session)
    transaction = own and (own.get_nested_transaction() or own.get_transaction())
    if transaction is not None and not transaction.is_active:
        raise TransactionEnded(
            "this session's transaction is already committed or rolled back, as in a listener of after_commit, "
            "so nothing can join it. Push before the commit, or call enqueue_now(…), which commits by itself. "
            "In a listener of after_begin the session is not ready yet: push on the Connection that it receives"
        ) from error


def warn_if_closed(session: Session, method: str) -> None:
    """
    Warn once if a closed session is used.

    It is not an error, because SQLAlchemy lets an application reuse and commit it.
    """
    if not session.__dict__.get(CLOSED):
        return
    transaction = session.get_transaction()
    if transaction is None or transaction.origin is SessionTransactionOrigin.AUTOBEGIN:
        session.__dict__[CLOSED] = False  # a later close leaves it False
        log.warning(
            "%s() at %s uses a session that was closed, as in a background task after its request. "
            "Unless you commit that session, the job is lost and a connection stays checked out. "
            "Call %s(), which commits by itself",
            method,
            calling_line(),
            method.replace("enqueue", "enqueue_now"),
        )
