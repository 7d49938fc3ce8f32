"""
Pushes that come after the end of their transaction, as in a listener of the commit or in a background task.
"""

from sqlalchemy.exc import InvalidRequestError

from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._database.patches.sessions import CLOSED
from sqlqueue.errors import NotTransactional

__all__ = ["refuse_if_closed", "refuse_if_ended"]


class TransactionEnded(NotTransactional, InvalidRequestError):
    """
    A push came after its transaction had ended. Applications may also catch it as SQLAlchemy's own error for that.
    """


def refuse_if_closed(session: object, method: str) -> None:
    """
    Refuse to enqueue in a session that nobody has used since it was closed. Nobody would end that transaction.

    Raises:
        NotTransactional: the session is closed.
    """
    if CLOSED in getattr(sync_session(session), "__dict__", ()):
        raise TransactionEnded(
            f"{method}() has found the current session closed, as in a background task after its request, so nobody "
            f"would commit the job. Call {method.replace('enqueue', 'enqueue_now')}(…), which commits by itself. "
            "To use the session again, call its begin() first"
        )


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
