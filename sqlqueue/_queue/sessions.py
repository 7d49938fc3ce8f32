"""
The methods of `Queue` that open or join a transaction.
"""

from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager

from sqlalchemy.orm import Session

from sqlqueue._database.connections import zope
from sqlqueue._model.session_types import AnySession, AsyncScopedSession, AsyncSession

from .parts import HasParts

__all__ = ["SessionMethods"]


class SessionMethods(HasParts):
    @contextmanager
    def begin(self) -> Iterator[Session]:
        """
        Open a session with a transaction, for pushes without other work. It commits at the end of the block.

        Example:
            ```python
            with queue.begin() as session:
                send_receipt.push(session, 42)
            ```
        """
        made = self._database.sessions.new_session()
        zope.refuse_managed(made)
        with made as session, self._database.sessions.pin(session), session.begin():
            yield session

    @asynccontextmanager
    async def begin_async(self) -> AsyncIterator[AsyncSession]:
        """
        `begin` with an AsyncSession: `async with queue.begin_async() as session`.

        Raises:
            NotConfigured: the queue has only a synchronous Engine, or a URL and no async driver for it.
        """
        from sqlalchemy.ext import asyncio

        async with await self._database.sessions.new_async_session(asyncio.AsyncSession) as session:
            with await self._database.sessions.pin_async(session):
                async with session.begin():
                    yield session

    def joining(self, session: AnySession | AsyncSession | AsyncScopedSession, /) -> AbstractContextManager[None]:
        """
        Make Celery and Dramatiq sends in this block part of the session's transaction.

        Once the transaction or the block ends, each send commits on its own again. `enqueue` uses this session too. A
        job that runs inside the block does not inherit it.

        If the session is closed without a commit, a rollback or an error, its tasks are still sent. But if it has other
        writes, which are lost, the close raises `NotTransactional`.

        With an AsyncSession a send is checked at once, and written before the commit.

        Raises:
            TypeError: not a Session, an AsyncSession or a Connection.

        Example:
            ```python
            with Session(engine) as session, session.begin(), queue.joining(session):
                session.add(order)
                session.flush()
                send_receipt.delay(order.id)
            ```
        """
        return self._pusher.enqueuer.joining(session)
