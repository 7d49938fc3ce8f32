"""
Sends that have joined an AsyncSession. Their caller cannot await, so they are kept in memory until its commit.
"""

from __future__ import annotations

import sys
from collections import deque
from dataclasses import dataclass
from weakref import WeakKeyDictionary, finalize

from sqlalchemy import event
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.util.concurrency import in_greenlet

from .._jobs.job import Pushable
from .after_commit import OpenTransaction

__all__ = ["add_send", "watch_commit"]


@dataclass(slots=True)
class _Send:
    work: Pushable
    savepoint: int | None
    """The identity of the innermost one whose rollback would drop it."""


class _PendingSends:
    """
    Those of one outermost transaction.
    """

    def __init__(self, root: SessionTransaction) -> None:
        self.sends = deque[_Send]()
        self.is_committing = False
        self.releasing: int | None = None
        """The savepoint in which `before_commit` was last called."""
        self.is_overdue = False
        self.warning = OpenTransaction(None, None, False)
        self.warning.ending = finalize(root, self.warning.forgotten)

    def write(self, session: Session) -> None:
        while self.sends:  # other asyncio tasks may add some meanwhile
            self.sends[0].work.push(session)  # if it raises it stays, so that no later commit succeeds without it
            self.sends.popleft()
        self.warning.pushes.clear()


_pending: WeakKeyDictionary[SessionTransaction, _PendingSends] = WeakKeyDictionary()


def watch_commit(session: Session) -> None:
    """
    For this session alone: other sessions pay nothing, and other threads may be calling the listeners of the class.
    """
    if _before_commit not in session.dispatch.before_commit:
        event.listen(session, "before_commit", _before_commit)
        event.listen(session, "after_commit", _after_commit)
        event.listen(session, "after_rollback", _after_rollback)
        event.listen(session, "after_transaction_end", _after_end)


def add_send(session: Session, work: Pushable, name: str) -> bool:
    """
    Returns False if it is too late, because another asyncio task is awaiting the commit.
    """
    if not session.in_transaction():
        session.begin()  # which sends nothing. Otherwise a rollback would fire no event
    pending = _pending_of(session)
    if pending.is_committing and not (sys.modules.get("greenlet") and in_greenlet()):
        return False
    pending.sends.append(_Send(work, _identity(session.get_nested_transaction())))
    pending.warning.add(name)
    if pending.is_committing:  # from a listener, or from the last flush
        pending.write(session)
    return True


def _pending_of(session: Session) -> _PendingSends:
    root = session.get_transaction()
    assert root is not None
    return _pending.get(root) or _pending.setdefault(root, _PendingSends(root))


def _known(session: Session) -> _PendingSends | None:
    return None if (root := session.get_transaction()) is None else _pending.get(root)


def _identity(savepoint: SessionTransaction | None) -> int | None:
    return None if savepoint is None else id(savepoint)  # a reference would keep the outermost transaction alive


def _before_commit(session: Session) -> None:
    pending, savepoint = _pending_of(session), _identity(session.get_nested_transaction())
    if savepoint is None:
        pending.write(session)
        pending.is_committing = True
    else:
        # A transaction that commits around an open savepoint calls this first, and the savepoint calls it again.
        pending.is_overdue |= pending.releasing == savepoint
        pending.releasing = savepoint


def _after_commit(session: Session) -> None:
    if (pending := _known(session)) is not None and (released := session.get_nested_transaction()) is not None:
        outer = released.parent
        while outer is not None and not outer.nested:
            outer = outer.parent
        for send in pending.sends:
            if send.savepoint == id(released):
                send.savepoint = _identity(outer)


def _after_rollback(session: Session) -> None:
    if (pending := _known(session)) is not None:
        pending.is_overdue = False
        if not session.in_nested_transaction():
            pending.warning.pushes.clear()


def _after_end(session: Session, transaction: SessionTransaction) -> None:
    if (pending := _pending.pop(transaction, None)) is not None:
        pending.warning.closed()
    elif transaction.nested and (pending := _known(session)) is not None:
        pending.sends = deque(send for send in pending.sends if send.savepoint != id(transaction))  # it was not released
        del pending.warning.pushes[len(pending.sends) :]
        pending.releasing = None
        if pending.is_overdue and not session.in_nested_transaction():
            pending.is_overdue = False
            pending.write(session)
            pending.is_committing = True
