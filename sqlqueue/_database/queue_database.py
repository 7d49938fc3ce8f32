"""
The database that a queue lives in, and the sessions and connections to it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

import sqlalchemy as sa
from sqlalchemy.engine import URL, Engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from ..errors import NotConfigured, NotTransactional, OptionError
from . import consumer_url, producer_engine
from .connections import zope
from .connections.async_engines import OwnAsyncEngines, pool_capacity
from .connections.sessions import jobs_bind
from .connections.transactions import TRIES, OwnEngine, Run, Transactions
from .expressions import now
from .schema import Tables

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession

__all__ = ["KeyStore", "QueueDatabase", "SessionFactory", "is_async_instance"]

T = TypeVar("T")
SessionFactory: TypeAlias = "Callable[[], Session] | Callable[[], AsyncSession]"

NOT_CONFIGURED = "this queue has no database: give Queue(…) a URL or an engine, or call queue.configure(…)"
NOT_ASYNC = (
    "this queue cannot open async sessions on a synchronous Engine: give it an AsyncEngine, or session_factory=async_sessionmaker(…)"
)


class QueueDatabase:
    """
    The tables of a queue and the database they are in, which can be set later.
    """

    def __init__(self, tables: Tables, session_factory: SessionFactory | None) -> None:
        self.tables = tables
        self.session_factory = session_factory
        self.source: URL | Engine | None = None
        """As it was configured. None if the queue has no database."""
        self.store: KeyStore | None = None
        """The tables for built-in middleware. None if the queue has no database."""
        self.lost_claims: list[Any] = []
        """Claims of this process whose COMMIT got no answer. They outlive their worker's run, so that the next one returns their jobs."""
        self._transactions: Transactions | None = None
        self._producer: OwnEngine | None = None
        self._async_source: AsyncEngine | OwnAsyncEngines | None = None

    def __str__(self) -> str:
        url = self.source if isinstance(self.source, URL) else getattr(self.source, "url", None)
        return url.render_as_string(hide_password=True) if url is not None else "not configured"

    @property
    def is_configured(self) -> bool:
        return self.source is not None

    def configure(self, engine: str | URL | Engine | AsyncEngine, *, session_factory: SessionFactory | None = None) -> None:
        """
        Set the database of the queue.

        Raises:
            NotConfigured: it was configured with a different database before.
            OptionError: not the URL of a database that sqlqueue serves.
        """
        source = _source(engine)
        if self.source is not None and not _same(self.source, source):
            raise NotConfigured(f"this queue is configured for {self} already; use a second Queue for a second database")
        if self.source is None:
            self._set_source(engine)
        if session_factory is not None:
            self.session_factory = session_factory

    def reconfigure(self, engine: str | URL | Engine | AsyncEngine) -> None:
        """
        Change the database of the queue while it is not in use.
        """
        self.close()
        self.lost_claims.clear()
        self._set_source(engine)

    def close(self) -> None:
        """
        Close the queue's own connections. The application's engine stays open.
        """
        if self._transactions is not None:
            self._transactions.close()
        if self._producer is not None:
            self._producer.close()
        if isinstance(self._async_source, OwnAsyncEngines):
            self._async_source.close()

    def shrink_pools(self) -> None:
        """
        Close the queue's own connections that have been unused for a while. Async pools do that by themselves.
        """
        if self._transactions is not None and self._producer is not None:
            self._transactions.shrink()
            self._producer.shrink()

    def make_room(self) -> None:
        """
        Run the queue's transactions on one connection for a while, because handlers get none.
        """
        self._configured().make_room()

    def _set_source(self, engine: str | URL | Engine | AsyncEngine) -> None:
        self.source = source = _source(engine)
        self._async_source = OwnAsyncEngines(engine) if isinstance(engine, str | URL) else None if isinstance(engine, Engine) else engine
        self._transactions = Transactions(source)
        self.store = KeyStore(self.tables, self._transactions.read, self._transactions.write)
        self._producer = OwnEngine(lambda: producer_engine(source))

    @property
    def engine(self) -> Engine:
        """
        The queue's own engine in this process.
        """
        return self._configured().engine

    @property
    def in_memory_engine(self) -> Engine | None:
        """
        The application's engine if its database is SQLite in memory, which the queue's own connections cannot see.
        """
        try:
            self.engine  # noqa: B018  # refuses such a database
        except OptionError:
            if isinstance(self.source, Engine):
                return self.source
            raise
        return None

    def read(self, operation: Callable[[sa.Connection], T], /) -> T:
        """
        Run a function in a read-only transaction on the queue's own connections.
        """
        return self._configured().read(operation)

    def write(
        self, operation: Callable[[sa.Connection], T], /, *, maybe_applied: Callable[[], None] | None = None, tries: int = TRIES
    ) -> T:
        """
        Run a function in a short transaction on the queue's own connections. See `Transactions.write`.
        """
        return self._configured().write(operation, maybe_applied=maybe_applied, tries=tries)

    def now(self) -> datetime:
        """
        The database's clock. That of this host may be wrong.
        """
        timestamp: datetime = self.read(lambda connection: connection.execute(sa.select(now())).scalar_one())
        return timestamp

    def _configured(self) -> Transactions:
        if self._transactions is None:
            raise NotConfigured(NOT_CONFIGURED)
        return self._transactions

    def new_session(self, kind: type[Session] = Session) -> Session:
        """
        A session from `session_factory`. If that makes none, one of this kind on the application's engine or on one of ours.

        Raises:
            NotConfigured: the queue has neither.
        """
        session: Session | None = self._from_factory(is_async=False)
        return kind(self._writing_engine()) if session is None else session

    def check_sessions(self) -> None:
        """
        Raises:
            NotTransactional: transactional handlers could not commit the sessions of `session_factory`.
        """
        factory = getattr(self.session_factory, "session_factory", self.session_factory)  # a scoped_session has one inside
        if zope.is_loaded() and isinstance(factory, sessionmaker):  # a function may need a running job, so it is not called here
            zope.refuse_managed(factory())

    def new_connection(self) -> sa.Connection:
        """
        A Connection to the database of the sessions.

        Raises:
            NotConfigured: the queue has no database, and no session_factory.
            NotTransactional: the sessions of the session_factory are bound to a Connection.
        """
        if (made := self._from_factory(is_async=False)) is None:
            return self._writing_engine().connect()
        with made as session:
            engine = self._engine_of(session)
        return engine.connect()

    async def new_async_session(self, kind: type[AsyncSession]) -> AsyncSession:
        """
        `new_session` for the running event loop.
        """
        session: AsyncSession | None = self._from_factory(is_async=True)
        # An expired attribute cannot be loaded implicitly under asyncio.
        return kind(await self._async_engine(), expire_on_commit=False) if session is None else session

    async def new_async_connection(self) -> AsyncConnection:
        """
        `new_connection` for the running event loop.
        """
        from sqlalchemy.ext.asyncio import AsyncEngine

        if (session := self._from_factory(is_async=True)) is None:
            return await (await self._async_engine()).connect()
        return await AsyncEngine(self._engine_of(session.sync_session)).connect()

    def check_async_sessions(self) -> None:
        """
        Raises:
            NotConfigured: the queue cannot open async sessions.
        """
        if self._from_factory(is_async=True) is None and isinstance(source := self._checked_async_source(), OwnAsyncEngines):
            source.url()

    def async_pool_capacity(self) -> int | None:
        """
        How many connections the application's AsyncEngine hands out at once. None if the queue knows none, or it has no limit.
        """
        bind = getattr(self.session_factory, "kw", {}).get("bind")  # of a sessionmaker
        engine = getattr(bind, "sync_engine", None) or getattr(self._async_source, "sync_engine", None)
        return None if engine is None else pool_capacity(engine)

    def _from_factory(self, *, is_async: bool) -> Any:
        """
        A session from `session_factory`. None if there is no factory, or it makes the other kind: a queue may have handlers of both.
        """
        factory: Any = self.session_factory
        if factory is None or (is_async and isinstance(factory, scoped_session)):
            return None
        made = factory.session_factory() if is_async_instance(factory, "async_scoped_session") else factory()
        if made is None:
            raise TypeError("session_factory: it has to make a Session, got NoneType")
        return made if is_async_instance(made) == is_async else None

    async def _async_engine(self) -> AsyncEngine:
        source = self._checked_async_source()
        return await source.get() if isinstance(source, OwnAsyncEngines) else source

    def _checked_async_source(self) -> AsyncEngine | OwnAsyncEngines:
        if self._async_source is None:
            raise NotConfigured(NOT_CONFIGURED if self.source is None else NOT_ASYNC)
        return self._async_source

    def _engine_of(self, session: Session) -> Engine:
        bind = jobs_bind(session, self.tables)
        if isinstance(bind, sa.Connection):
            raise NotTransactional("the sessions of this session_factory share a Connection: let the handler take a Session")
        return bind

    def _writing_engine(self) -> Engine:
        source = self.source
        if source is None or self._producer is None:
            raise NotConfigured(NOT_CONFIGURED)
        return source if isinstance(source, Engine) and not source.dialect.is_async else self._producer.get()


def is_async_instance(made: object, name: str = "AsyncSession") -> bool:
    """
    `isinstance` with a class of SQLAlchemy's asyncio extension.
    """
    extension = sys.modules.get("sqlalchemy.ext.asyncio")  # importing it fails without greenlet
    return extension is not None and isinstance(made, getattr(extension, name))


def _source(engine: Any) -> URL | Engine:
    if isinstance(engine, str | URL):
        return consumer_url(engine)
    if isinstance(engine, Engine):
        return engine
    sync = getattr(engine, "sync_engine", None)
    if isinstance(sync, Engine):
        return sync
    raise OptionError(f"engine must be a database URL, an Engine or an AsyncEngine, got {type(engine).__name__}")


def _same(one: URL | Engine, other: URL | Engine) -> bool:
    return one is other or (isinstance(one, URL) and one == other)


class KeyStore:
    """
    Runs functions on the queue's tables, each in a short transaction: the `Store` of built-in middleware.
    """

    def __init__(self, tables: Tables, read: Run, write: Run) -> None:
        self._tables = tables
        self._read = read
        self._write = write

    def read(self, operation: Callable[[sa.Connection, Tables], T], /) -> T:
        return self._read(lambda connection: operation(connection, self._tables))

    def write(self, operation: Callable[[sa.Connection, Tables], T], /) -> T:
        return self._write(lambda connection: operation(connection, self._tables))
