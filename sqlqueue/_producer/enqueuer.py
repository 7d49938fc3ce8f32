"""
Pushing without passing a session: in the application's current one, or in a transaction of the queue's own.
"""

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import Any, cast

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue._database import ErrorKind, database_of, kind_of
from sqlqueue._database.connections.addresses import is_same_database
from sqlqueue._database.connections.session_watch import unwatched
from sqlqueue._database.connections.sessions import check_session, jobs_bind, sync_session
from sqlqueue._database.patches.sessions import mark_closed_sessions
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.queue_sessions import is_async_instance
from sqlqueue._model.jobs.job import BoundJob, Pushable, Pushed
from sqlqueue._model.jobs.workflows import Workflow, shards_in, with_shard
from sqlqueue._model.runs.context import current_run
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import LockTimeout, NotTransactional, OptionError

from .after_commit import OpenTransaction, following
from .joining import current_block, joining
from .late_pushes import refuse_if_closed, refuse_if_ended
from .run_sessions import RunSessions, sessions_of
lazy from .joined_sends import JoinedSend
lazy from .pending_sends import add_send

__all__ = ["CurrentSession", "Enqueuer", "check_current_session"]

type CurrentSession = Callable[[], object]

OWN_LOCK = (
    "enqueue_now() commits on a connection of its own, and {}. "
    "Call enqueue() to push in that transaction, or commit it first"
)


def check_current_session(source: CurrentSession | None) -> CurrentSession | None:
    """
    Check the option `current_session`, and return it. From now on, closed sessions are recognized.

    Raises:
        OptionError: it cannot be called, or it makes a new session at each call.
    """
    if isinstance(source, sessionmaker | type) or is_async_instance(source, "async_sessionmaker"):
        raise OptionError(
            "current_session must return the session that is in use. "
            "A factory makes a new one, which nobody would commit"
        )
    if source is not None and not callable(source):
        kind = type_name(source)
        raise OptionError(f"current_session must be a scoped_session or a function that returns a session, got {kind}")
    if source is not None and not _is_scoped(source):
        mark_closed_sessions()
    return source


class Enqueuer:
    """
    Chooses the transaction of `enqueue` and `enqueue_now`. Neither ever falls back to the other.

    Args:
        is_faked: whether pushes are only recorded, so that they need no database.
    """

    def __init__(self, database: QueueDatabase, is_faked: Callable[[], bool]) -> None:
        self.current_session: CurrentSession | None = None
        self._database = database
        self._is_faked = is_faked

    def joining(self, session: object) -> AbstractContextManager[None]:
        return joining(self, session, takes_any_session=self._is_faked())

    def send(self, job: BoundJob, send_now: Callable[[], object]) -> None:
        """
        Push a task in the transaction of the open `queue.joining` block. Without one, call `send_now`.
        """
        block = current_block(self)
        if block is None or self._is_faked() or not block.is_joinable:
            send_now()
            return
        # The worker ends the transaction of a handler's own session.
        send = JoinedSend(job, is_dropped_at_close=block.session is self._handler_session(_run_sessions()))
        with block.sending(send):
            if block.session is block.sync:
                send.push(block.sync, self.enqueue)
            else:
                add_send(block.sync, send, send_now)

    def would_wait_for_itself(self, database: QueueDatabase) -> bool:
        """
        Whether a write on a connection of the queue's own would wait for the caller's open transaction.
        """
        return not database_of(database.engine.dialect).locks_rows and self._holds_write_lock(_run_sessions(), database)

    def enqueue(self, work: Pushable, /) -> Pushed:
        session, follow = self._session("enqueue")
        pushed = work.push(session)
        follow()
        return pushed

    async def enqueue_async(self, work: Pushable, /) -> Pushed:
        session, follow = self._session("enqueue_async")
        pushed = await work.push_async(session)
        follow()
        return pushed

    def _session(self, method: str) -> tuple[Any, Callable[[], object]]:
        """
        The session for an enqueue, and a function to call after it that tracks the transaction.
        """
        sessions = _run_sessions()
        block = current_block(self)
        handler = self._handler_session(sessions)
        if block is not None and block.session is not handler:
            handler = None
        session = self._current(method) if handler is None else handler
        if not self._is_faked():
            try:
                check_session(session, method)
            except TypeError as error:  # the listeners of an AsyncSession cannot await
                refuse_if_ended(session, error)
                raise
        own: Any = sync_session(session) or getattr(session, "sync_connection", session)
        # Checked by type, because a mock passes isinstance.
        if sessions is None or handler is not None or not issubclass(type(own), Session | sa.Connection):
            return session, lambda: None
        return session, partial(sessions.follow, own)

    def _handler_session(self, sessions: RunSessions | None) -> object:
        """
        The session of the transactional handler that is running, unless it belongs to a queue in another database.
        """
        if sessions is None or sessions.handler is None or sessions.is_beside_step:
            return None
        database, argument, session = sessions.handler
        is_same_queue = database.shards is self._database.shards
        if is_same_queue or not (self._database.is_configured or self._database.shards):
            return argument
        bind = jobs_bind(session, database.tables) if isinstance(session, Session) else session
        ours = self._database.shards.values() or [self._database]
        return argument if any(is_same_database(shard.source, bind.engine) for shard in ours) else None

    def _current(self, method: str) -> object:
        """
        Return the session of the open `joining` block, or else the application's current one.

        Raises:
            NotTransactional: there is no current session, or it is closed.
        """
        session, is_scoped = self._find_current(method)
        # A scoped session is closed between its requests. A job's run checks for itself that it has committed.
        if not is_scoped and current_run() is None:
            refuse_if_closed(session, method)
        return session

    def _find_current(self, method: str) -> tuple[object, bool]:
        """
        The current session, and whether it comes from a scoped session.
        """
        if (block := current_block(self)) is not None:
            return block.session, block.is_scoped
        cause = None
        is_scoped = _is_scoped(self.current_session)
        if self.current_session is None:
            why = "this queue has no current_session"
        else:
            try:  # outside of a request, a context variable raises LookupError and Flask raises RuntimeError
                session: Any = self.current_session()
                if _is_scoped(session):
                    session = session()
                    is_scoped = True
            except Exception as error:
                session = None
                cause = error
            if session is not None or self._is_faked():
                return session, is_scoped
            why = "current_session returned None" if cause is None else f"current_session raised {type(cause).__name__}"
        raise NotTransactional(
            f"{method}() has no session to push in: {why}. "
            f"Supply one with Queue(current_session=…) or {method.replace('enqueue', 'push')}(session, …), "
            f"or call {method.replace('enqueue', 'enqueue_now')}(…), which commits by itself"
        ) from cause

    def enqueue_now(self, work: Pushable, /) -> Pushed:
        push, _ = self._plan_now(work)
        return push()

    async def enqueue_now_async(self, work: Pushable, /) -> Pushed:
        push, engine = self._plan_now(work)
        if self._is_faked():
            return push()
        if engine is not None and engine.dialect.is_async:
            return await sa.util.greenlet_spawn(push)
        run = current_run()
        pushed: Pushed = await (asyncio.to_thread(push) if run is None else run.in_thread(push))
        return pushed

    def _plan_now(self, work: Pushable) -> tuple[Callable[[], Pushed], sa.Engine | None]:
        """
        A function that does the push of `enqueue_now`, and the application's engine if that is what it uses.
        """
        sessions = _run_sessions()
        database = self._database
        run = current_run()
        if database.shards:
            database, work = self._choose_shard(cast(Workflow, work), None if run is None else run.host.shard)
        if self._is_faked():
            return partial(work.push, None), None  # type: ignore[arg-type]
        is_here = run is not None and database.shard in (None, run.host.shard)
        connection = sessions.test_connection if is_here and sessions is not None else None
        if connection is not None:
            return partial(unwatched(work.push), connection), connection.engine  # it needs no commit by the handler
        if (engine := database.in_memory_engine) is not None:
            return partial(_push_in_memory, work, engine), engine
        if self.would_wait_for_itself(database):
            raise _own_lock_error()
        push = partial(self._push_and_commit, work, database)
        return push if run is None else run.shielded(push), None

    def _choose_shard(self, work: Workflow, running: str | None) -> tuple[QueueDatabase, Workflow]:
        """
        Choose the shard that `work` names, or else that of the running job.
        """
        names = shards_in(work) or {running} & self._database.shards.keys()
        if len(names) != 1:
            raise OptionError("shard: enqueue_now() has no session to infer it from, so name one with options(shard=…)")
        name = names.pop()
        return self._database.on_shard(name), with_shard(work, name)

    def _holds_write_lock(self, sessions: RunSessions | None, database: QueueDatabase) -> bool:
        """
        Whether the caller is known to hold SQLite's write lock. If it does so undetected, a write times out.
        """
        with suppress(NotTransactional, sa.exc.SQLAlchemyError):
            handler = None if sessions is None or sessions.is_beside_step else sessions.handler
            session = self._current("enqueue") if handler is None else handler[2]
            if isinstance(session, Session) and session.in_transaction():
                bind = jobs_bind(session, self._database.tables)
                # Asked for its connection, a session may begin, and a BEGIN recipe may take the lock.
                session = None if bind.engine.dispatch.begin else session.connection(bind_arguments={"bind": bind})
            if isinstance(session, sa.Connection) and is_same_database(database.source, session.engine):
                return database_of(session.dialect).holds_write_lock(session)
        return False

    def _push_and_commit(self, work: Pushable, database: QueueDatabase) -> Pushed:
        """
        Push and commit on a connection from the queue's own pool.

        Requests that each hold a connection and wait for a second one would exhaust the application's pool.
        """
        locks_rows = database_of(database.engine.dialect).locks_rows
        tries = 2 if locks_rows else 1  # a lost connection is replaced once
        try:
            pushed, opened = database.write(partial(_push, work), tries=tries, is_push=True)
        except DBAPIError as error:
            if kind_of(error) is not ErrorKind.CONFLICT:
                raise
            locked = "what it needs, such as its unique key" if locks_rows else "the SQLite database"
            raise LockTimeout(OWN_LOCK.format(f"an open transaction, perhaps your own, has locked {locked}")) from error
        opened.committed()
        return pushed


def _is_scoped(source: object) -> bool:
    # Checked by type, because a mock passes isinstance.
    return issubclass(type(source), scoped_session) or is_async_instance(source, "async_scoped_session")


def _push(work: Pushable, connection: sa.Connection) -> tuple[Pushed, OpenTransaction]:
    with following(connection) as opened:
        return work.push(connection), opened


def _push_in_memory(work: Pushable, engine: sa.Engine) -> Pushed:
    with engine.connect() as connection:
        # It is the caller's connection, and would commit their work.
        if database_of(connection.dialect).holds_write_lock(connection):
            raise _own_lock_error()
        pushed, opened = _push(work, connection)
        connection.commit()
    opened.committed()
    return pushed


def _own_lock_error() -> LockTimeout:
    return LockTimeout(OWN_LOCK.format("would wait forever for your open transaction: SQLite has one writer at a time"))


def _run_sessions() -> RunSessions | None:
    run = current_run()
    return None if run is None else sessions_of(run)
