"""
`Queue.joining`: the blocks in which sends of tasks are part of the application's transaction.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.orm import Session, scoped_session

from .._database.connections.sessions import sync_session
from .._database.queue_database import is_async_instance
from .._jobs.context import current_run
from .after_commit import ON_BEGIN
from .pending_sends import watch_commit

__all__ = ["Block", "current_block", "joining"]

_blocks: ContextVar[tuple[Block, ...]] = ContextVar("sqlqueue_joining", default=())


@dataclass(slots=True, eq=False)
class Block:
    """
    An asyncio task may have inherited it, and outlive it.
    """

    owner: object
    session: Any
    """As the application has given it, but not scoped."""
    sync: Any
    run: object
    """The run of a job that has opened it, if any."""
    is_open: bool = True
    transaction: object = None
    """The first one of a Session. To compare it works in any listener, whether it is called before ours or after."""
    has_transaction_ended: bool = False

    @property
    def is_joinable(self) -> bool:
        """
        Whether its transaction still takes writes, or has not begun.
        """
        if self.has_transaction_ended or (isinstance(self.sync, sa.Connection) and self.sync.closed):
            return False
        root = self.sync.get_transaction()
        return self.transaction in (None, root) and (root is None or bool(root.is_active))  # not in a listener of after_commit

    def note_transaction(self) -> None:
        self.transaction = self.transaction or self.sync.get_transaction()

    def end_transaction(self, *event_arguments: object) -> None:
        self.has_transaction_ended = True


def current_block(owner: object) -> Block | None:
    """
    The innermost open block of this queue, unless a job's run has begun inside it.
    """
    for block in reversed(_blocks.get()):
        if block.owner is owner and block.is_open and block.run is current_run():
            return block
    return None


@contextmanager
def joining(owner: object, session: Any, *, takes_any_session: bool) -> Iterator[None]:
    """
    Raises:
        TypeError: not a session or Connection.
    """
    if issubclass(type(session), scoped_session) or is_async_instance(session, "async_scoped_session"):  # by type, because of mocks
        session = session()
    block = Block(owner, session, sync_session(session) or session, current_run())
    with ExitStack() as cleanup:
        if issubclass(type(block.sync), Session):
            block.note_transaction()
            (on_begin := vars(block.sync).setdefault(ON_BEGIN, [])).append(block.note_transaction)
            cleanup.callback(on_begin.remove, block.note_transaction)
            _watch_idle(block, ("rollback", "close", "reset"), cleanup)
            if session is not block.sync:
                watch_commit(block.sync)
        elif issubclass(type(session), sa.Connection):
            for name in ("commit", "rollback"):
                event.listen(session, name, block.end_transaction)
                cleanup.callback(event.remove, session, name, block.end_transaction)
            _watch_idle(block, ("commit", "rollback"), cleanup)
        elif not takes_any_session:
            raise TypeError(f"joining takes a Session, an AsyncSession or a Connection, got {type(session).__name__}")
        _blocks.set((*(other for other in _blocks.get() if other.is_open), block))
        try:
            yield
        finally:
            block.is_open = False
            # Not with a token: a framework may leave the block in another context than it has entered it.
            _blocks.set(tuple(other for other in _blocks.get() if other.is_open))


def _watch_idle(block: Block, methods: Iterable[str], cleanup: ExitStack) -> None:
    """
    These methods fire no event before the transaction has begun. A send after one of them would begin another, which nobody commits.
    """

    def ending(method: Callable[[], object]) -> object:
        block.end_transaction()
        return method()

    own = vars(block.sync)
    for name in () if block.sync.in_transaction() else methods:
        cleanup.callback(partial(own.__setitem__, name, own[name]) if name in own else partial(own.pop, name, None))
        own[name] = partial(ending, getattr(block.sync, name))
