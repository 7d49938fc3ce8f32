"""
Tasks sent inside `queue.joining` on an AsyncSession. The sender cannot await, so they stay in memory until the commit.
"""

import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from weakref import WeakKeyDictionary, finalize

from sqlalchemy import event
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util.concurrency import in_greenlet

from sqlqueue._model.logs import log

from .after_commit import OpenTransaction
from .joined_sends import JoinedSend

__all__ = ["add_send", "forget_pending", "pending_sends", "watch_commit"]


@dataclass(slots=True)
class _Send:
    joined: JoinedSend
    send_now: Callable[[], object]
    """Writes the job in a transaction of its own."""
    savepoint: int | None
    """The `id()` of the innermost savepoint whose rollback would drop this send."""


class _PendingSends:
    """
    The tasks sent in one outermost transaction and not yet written.
    """

    def __init__(self, root: SessionTransaction) -> None:
        self.sends: deque[_Send] = deque()
        self.has_released_savepoint = False
        self.unwritten = OpenTransaction(connection=None, tables=None, wakes=False)
        """Counts each send as a push, for the warning about pushes that are never committed."""
        self.unwritten.ending = finalize(root, self.unwritten.forgotten)

    def write(self, session: Session) -> None:
        """
        Push the buffered tasks, except inside a savepoint, whose rollback would also drop those sent before it.
        """
        while self.sends and not session.in_nested_transaction():  # other asyncio tasks may add some meanwhile
            self.sends[0].joined.push(session)  # if it raises it stays, so that no later commit succeeds without it
            self.sends.popleft()
            self.unwritten.pushes.pop()

    def keep(self, sends: list[_Send]) -> None:
        self.sends = deque(sends)
        del self.unwritten.pushes[len(sends) :]


_pending: WeakKeyDictionary[SessionTransaction, _PendingSends] = WeakKeyDictionary()


def watch_commit(session: Session) -> None:
    """
    Add the listeners that write buffered tasks at the commit, to this session only.

    Other sessions pay nothing, and other threads may be calling class-level listeners.
    """
    if _before_commit not in session.dispatch.before_commit:
        event.listen(session, "before_commit", _before_commit)
        event.listen(session, "after_commit", _after_commit)
        event.listen(session, "after_rollback", _after_rollback)
        event.listen(session, "after_transaction_end", _after_end)


def add_send(session: Session, send: JoinedSend, send_now: Callable[[], object]) -> None:
    root = session.get_transaction() or session.begin()  # sends no SQL; without it a rollback would fire no event
    pending = _pending.get(root) or _pending.setdefault(root, _PendingSends(root))
    pending.sends.append(_Send(send, send_now, _identity(session.get_nested_transaction())))
    pending.unwritten.add(send.job.name)
    # A send from a listener is written at once, because our `before_commit` may have run already. If earlier sends are
    # pending, it has yet to run or is writing them.
    if len(pending.sends) == 1 and sys.modules.get("greenlet") and in_greenlet():
        pending.write(session)


def pending_sends(session: Session) -> list[JoinedSend]:
    pending = _known(session)
    return [] if pending is None else [send.joined for send in pending.sends]


def forget_pending(session: Session) -> None:
    if (pending := _known(session)) is not None:
        pending.keep([])


def _known(session: Session) -> _PendingSends | None:
    root = session.get_transaction()
    return None if root is None else _pending.get(root)


def _identity(savepoint: SessionTransaction | None) -> int | None:
    return None if savepoint is None else id(savepoint)  # a reference would keep the outermost transaction alive


def _before_commit(session: Session) -> None:
    if (pending := _known(session)) is not None:
        pending.write(session)


def _after_commit(session: Session) -> None:
    if (pending := _known(session)) is None:
        return
    if (released := session.get_nested_transaction()) is not None:
        outer = released.parent
        while outer is not None and not outer.nested:
            outer = outer.parent
        for send in pending.sends:
            if send.savepoint == id(released):
                send.savepoint = _identity(outer)
        pending.has_released_savepoint = True
        return
    for send in list(pending.sends):  # added by other asyncio tasks during the commit
        try:
            send.send_now()
        except Exception as error:  # it would look as if the commit had failed
            log.error(
                "task %s was sent during a commit, and could not be written afterwards: %s",
                send.joined.job.name,
                type(error).__name__,
            )
    pending.keep([])


def _after_rollback(session: Session) -> None:
    pending = _known(session)
    if pending is not None and not session.in_nested_transaction():
        pending.keep([])


def _after_end(session: Session, transaction: SessionTransaction) -> None:
    if (pending := _pending.pop(transaction, None)) is not None:
        pending.unwritten.closed()
        return
    pending = _known(session) if transaction.nested else None
    if pending is not None:
        pending.keep([send for send in pending.sends if send.savepoint != id(transaction)])
        was_released = pending.has_released_savepoint
        pending.has_released_savepoint = False
        if was_released:  # perhaps by the outermost commit, whose `before_commit` has found the savepoint open
            # Writing fails inside the savepoint's own `with` block. Then the outermost commit is still to come.
            with suppress(InvalidRequestError):
                pending.write(session)
