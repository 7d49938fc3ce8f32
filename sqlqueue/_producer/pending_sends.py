"""
Sends that have joined an AsyncSession. Their caller cannot await, so they are kept in memory until its commit.
"""

from __future__ import annotations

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

from .._jobs.job import BoundJob
from .._telemetry.logs import log
from .after_commit import OpenTransaction

__all__ = ["add_send", "watch_commit"]


@dataclass(slots=True)
class _Send:
    job: BoundJob
    alone: Callable[[], object]
    """Commits it by itself."""
    savepoint: int | None
    """The identity of the innermost one whose rollback would drop it."""


class _PendingSends:
    """
    Those of one outermost transaction.
    """

    def __init__(self, root: SessionTransaction) -> None:
        self.sends = deque[_Send]()
        self.has_released_savepoint = False
        self.unwritten = OpenTransaction(None, None, False)
        """Has a push for each send, and warns of them as of any that are never committed."""
        self.unwritten.ending = finalize(root, self.unwritten.forgotten)

    def write(self, session: Session) -> None:
        """
        Not inside a savepoint, whose rollback would take earlier sends with it.
        """
        while self.sends and not session.in_nested_transaction():  # other asyncio tasks may add some meanwhile
            self.sends[0].job.push(session)  # if it raises it stays, so that no later commit succeeds without it
            self.sends.popleft()
            self.unwritten.pushes.pop()

    def keep(self, sends: list[_Send]) -> None:
        self.sends = deque(sends)
        del self.unwritten.pushes[len(sends) :]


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


def add_send(session: Session, job: BoundJob, alone: Callable[[], object]) -> None:
    root = session.get_transaction() or session.begin()  # which sends nothing. Without it a rollback would fire no event
    pending = _pending.get(root) or _pending.setdefault(root, _PendingSends(root))
    pending.sends.append(_Send(job, alone, _identity(session.get_nested_transaction())))
    pending.unwritten.add(job.name)
    # A listener can write, and may be called after ours. If earlier sends wait, ours is still to come, or is writing them.
    if len(pending.sends) == 1 and sys.modules.get("greenlet") and in_greenlet():
        pending.write(session)


def _known(session: Session) -> _PendingSends | None:
    return None if (root := session.get_transaction()) is None else _pending.get(root)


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
    for send in list(pending.sends):  # of other asyncio tasks, while the commit was under way
        try:
            send.alone()
        except Exception as error:  # it would look as if the commit had failed
            log.error("task %s was sent during a commit, and could not be written afterwards: %s", send.job.name, type(error).__name__)
    pending.keep([])


def _after_rollback(session: Session) -> None:
    if (pending := _known(session)) is not None and not session.in_nested_transaction():
        pending.keep([])


def _after_end(session: Session, transaction: SessionTransaction) -> None:
    if (pending := _pending.pop(transaction, None)) is not None:
        pending.unwritten.closed()
    elif transaction.nested and (pending := _known(session)) is not None:
        pending.keep([send for send in pending.sends if send.savepoint != id(transaction)])
        was_released = pending.has_released_savepoint
        pending.has_released_savepoint = False
        if was_released:  # perhaps by the outermost commit, whose `before_commit` has found the savepoint open
            with suppress(InvalidRequestError):  # in the savepoint's own `with` block: then that commit is still to come
                pending.write(session)
