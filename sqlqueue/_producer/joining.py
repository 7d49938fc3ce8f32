"""
`Queue.joining`: the blocks in which sends of tasks are part of the application's transaction.
"""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.orm import Session, scoped_session

from sqlqueue._database.connections.sessions import sync_session
from sqlqueue._database.patches.sessions import CLOSED, calling_before_end, mark_closed_sessions, replacing_begin
from sqlqueue._database.queue_sessions import is_async_instance
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.text.wording import type_name

from .after_commit import ON_BEGIN
lazy from .closing import watch_closing
lazy from .joined_sends import JoinedSend
lazy from .pending_sends import watch_commit

__all__ = ["Block", "current_block", "joining"]

type Sends = list[JoinedSend]

_blocks: ContextVar[tuple[Block, ...]] = ContextVar("sqlqueue_joining", default=())


@dataclass(slots=True, eq=False)
class Block:
    """
    One `with queue.joining(…)` block. An asyncio task may inherit it, and outlive it.
    """

    owner: object
    session: Any
    """The application's session or Connection. A scoped session is resolved to the current one."""
    sync: Any
    run: object
    """The run of a job that has opened it, if any."""
    is_scoped: bool
    is_open: bool = True
    transaction: object = None
    """The Session's first transaction. Compared by identity, so the order of listeners does not matter."""
    has_transaction_ended: bool = False
    begun_by_send: object = None
    """The transaction that a send has begun, until the application's own `begin()` takes it over."""
    sends: Sends = field(default_factory=list)

    @property
    def is_joinable(self) -> bool:
        """
        Whether the block's transaction still accepts writes, or has not begun.
        """
        if self.has_transaction_ended:
            return False
        if isinstance(self.sync, sa.Connection) and (self.sync.closed or _is_django_in_autocommit(self.sync)):
            return False
        root = self.sync.get_transaction()
        is_ending = root is not None and not root.is_active  # as in a listener of after_commit
        return self.transaction in (None, root) and not is_ending

    @contextmanager
    def sending(self, send: JoinedSend) -> Iterator[None]:
        """
        Wrap the push of a task, and record if it begins the transaction, which the application does not expect.
        """
        self.sends.append(send)
        if self.sync.in_transaction():
            yield
            return
        if isinstance(self.sync, Session) and not self.sync.autobegin:
            self.sync.begin()
        try:
            yield
        finally:
            blocks = (block for block in _blocks.get() if block.sync is self.sync and block.is_open)
            outermost = next(blocks, self)
            outermost.begun_by_send = self.sync.get_transaction()

    def take_transaction(self) -> object:
        begun = self.begun_by_send
        self.begun_by_send = None
        return begun if begun is self.sync.get_transaction() else None

    def note_transaction(self) -> None:
        self.transaction = self.transaction or self.sync.get_transaction()

    def end_transaction(self, *event_arguments: object) -> None:
        self.has_transaction_ended = True


def current_block(owner: object) -> Block | None:
    """
    A queue's innermost open `joining` block, unless a job's run has begun inside it.
    """
    for block in reversed(_blocks.get()):
        if block.owner is owner and block.is_open and block.run is current_run():
            return block
    return None


@contextmanager
def joining(owner: object, session: Any, *, takes_any_session: bool) -> Iterator[None]:
    """
    Make the sends of tasks inside the block join the transaction of `session`.

    Raises:
        TypeError: not a session or Connection.
    """
    # Checked by type, because a mock passes isinstance.
    is_scoped = issubclass(type(session), scoped_session) or is_async_instance(session, "async_scoped_session")
    if is_scoped:
        session = session()
    block = Block(owner, session, sync_session(session) or session, current_run(), is_scoped)
    with ExitStack() as cleanup:
        if issubclass(type(block.sync), Session):
            mark_closed_sessions()
            watch_closing(session, block.sync)  # before `_watch_idle` takes the session's methods
            vars(block.sync).pop(CLOSED, None)
            block.note_transaction()
            on_begin = vars(block.sync).setdefault(ON_BEGIN, [])
            on_begin.append(block.note_transaction)
            cleanup.callback(on_begin.remove, block.note_transaction)
            _watch_idle(block, cleanup)
            if session is not block.sync:
                watch_commit(block.sync)
        elif issubclass(type(session), sa.Connection):
            watch_closing(session, session)
            for name in ("commit", "rollback"):
                event.listen(session, name, block.end_transaction)
                cleanup.callback(event.remove, session, name, block.end_transaction)
            _watch_idle(block, cleanup)
        elif not takes_any_session:
            raise TypeError(f"joining takes a Session, an AsyncSession or a Connection, got {type_name(session)}")
        _blocks.set((*(other for other in _blocks.get() if other.is_open), block))
        try:
            yield
        except BaseException as error:
            for send in block.sends:
                send.note_error(error)
            raise
        finally:
            block.is_open = False
            # Not with a token: a framework may leave the block in another context than it has entered it.
            _blocks.set(tuple(other for other in _blocks.get() if other.is_open))


def _watch_idle(block: Block, cleanup: ExitStack) -> None:
    """
    Detect the end of a session's transaction before it has begun. A later task would begin one that nobody commits.

    Also let the application call `begin()` after it has sent a task.
    """
    if not block.sync.in_transaction():
        cleanup.enter_context(calling_before_end(block.sync, block.end_transaction))
        cleanup.enter_context(replacing_begin(block.sync, block.take_transaction))


def _is_django_in_autocommit(connection: sa.Connection) -> bool:
    """
    Whether the connection is borrowed from Django, which has no transaction on it, as in a hook of `on_commit`.

    Django commits on the driver, so SQLAlchemy fires no event.
    """
    djangos = getattr(sys.modules.get("django.db"), "connections", None)
    if djangos is None or not sys.modules["django.conf"].settings.configured or connection.invalidated:
        return False
    proxy: Any = connection.connection.dbapi_connection
    driver = getattr(proxy.cursor, "__self__", proxy)  # the application's proxy passes the driver's methods on
    return any(django.connection is driver and django.autocommit for django in djangos.all())
