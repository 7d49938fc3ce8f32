"""
Where a write in the caller's transaction goes: to which shard and connection, or to a test that intercepts it.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from copy import copy
from typing import Any, Protocol, Self

import sqlalchemy as sa
from sqlalchemy.exc import InvalidRequestError, PendingRollbackError, StatementError

from sqlqueue._database import database_of
from sqlqueue._database.advice import advise_migration
from sqlqueue._database.connections.sessions import check_async, check_session, producer_connection
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._database.schema import Tables
from sqlqueue._database.shards import find_shard
from sqlqueue._features.steps.signals import Answer
from sqlqueue._model.jobs.job import BoundJob, Pushed
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.workflows import Workflow
from sqlqueue._model.session_types import AnyAsyncSession, AnySession
from sqlqueue._model.telemetry.event_bus import Listeners
lazy from sqlqueue._model.runs.output import Output

from .after_commit import LocalWakeups
from .late_pushes import refuse_if_ended

__all__ = ["Interceptor", "Recipient", "Router", "writing_arguments"]


class Recipient(Protocol):
    """
    Takes pushes in place of the database, after they have passed every check.
    """

    def push(self, session: object, job: BoundJob, /) -> Pushed: ...
    def push_workflow(self, session: object, workflow: Workflow, /) -> Pushed: ...
    def delete(self, session: object, wanted: int | str, shard: str | None, /) -> bool: ...
    def signal(self, session: object, key: str, value: Any, shard: str | None, /) -> Answer: ...
    def post(self, session: object, key: str, value: Any, shard: str | None, /) -> None: ...


class Interceptor(Protocol):
    """
    Sees each push before it is written: `queue.fake()` and `queue.inline()`.
    """

    takes_any_session: bool
    """The session may be a mock, or None."""

    def recipient(self, session: object, /) -> Recipient | None:
        """
        Return what takes this session's pushes in place of the database, or None.
        """

    def once(self, session: object, key: str, expire_after: float | None, shard: str | None, /) -> bool: ...

    def output_of(self, id: int, /) -> list[Output] | None:
        """
        Return a job's whole output, or None if the database has to be asked.
        """


class Router:
    """
    Finds the shard, and the connection or test double, for a caller's session. Each shard has a copy.
    """

    def __init__(self, database: QueueDatabase, registry: Registry, listeners: Listeners) -> None:
        self.registry = registry
        self.tables: Tables = database.tables
        self.shard: str | None = None
        self.local_wakeups: LocalWakeups = LocalWakeups()
        self.interceptors: list[Interceptor] = []
        self._shards: Mapping[str, Self] = {}
        self._database = database
        self._listeners = listeners

    def add_shard(self, name: str, listeners: Listeners) -> Self:
        router = copy(self)
        router.shard = name
        router.local_wakeups = LocalWakeups()
        router._shards = {}  # noqa: SLF001  # a Router
        router._listeners = listeners  # noqa: SLF001  # a Router
        router.interceptors = []
        self._shards = {**self._shards, name: router}
        return router

    def routed(self, session: object, method: str, named: Iterable[str | None] = ()) -> Self:
        """
        The router of the shard that `session` or `named` selects, or else `self`.
        """
        if not self._shards:
            return self
        name = find_shard(self._database, session, named, method, connects=not self._takes_any_session)
        return self if name is None else self._shards[name]

    def connection(self, session: object, method: str) -> sa.Connection:
        """
        The caller's connection. See `producer_connection`.
        """
        if self.shard is not None:
            find_shard(self._database, session, [self.shard], method)
        try:
            return producer_connection(session, self.tables, method, self.shard)
        except InvalidRequestError as error:
            if not isinstance(error, PendingRollbackError):  # which names the error of the flush
                refuse_if_ended(session, error)
            raise

    @contextmanager
    def intercepted_by(self, interceptor: Interceptor) -> Iterator[None]:
        """
        Give every push of all threads to `interceptor` inside the block. If blocks are nested, the innermost gets them.
        """
        self.interceptors.append(interceptor)
        try:
            yield
        finally:
            self.interceptors.remove(interceptor)  # not pop(): blocks in different threads may end in any order

    @property
    def _takes_any_session(self) -> bool:
        return bool(self.interceptors) and self.interceptors[-1].takes_any_session

    def recipient(self, session: object) -> Recipient | None:
        """
        Return the test double that takes this session's pushes in place of the database, or None.
        """
        return self.interceptors[-1].recipient(session) if self.interceptors else None

    def check_session(self, session: object, method: str) -> None:
        """
        Check the first argument of `method`, unless pushes are faked.

        Raises:
            TypeError: it is not the kind of session or connection that the method takes.
        """
        if not self._takes_any_session:
            check_session(session, method)

    async def run_sync[T](self, session: AnyAsyncSession, method: str, call: Callable[[AnySession], T]) -> T:
        """
        Run `call` with the synchronous session inside an AsyncSession or AsyncConnection.
        """
        if self._takes_any_session:
            return call(session)  # type: ignore[arg-type]
        running: Awaitable[T] = check_async(session, method).run_sync(call)
        return await running


@contextmanager
def writing_arguments(connection: sa.Connection) -> Iterator[None]:
    """
    Wrap a write of job arguments on the caller's connection.

    A database error is re-raised with its parameters hidden.
    """
    try:
        with database_of(connection.dialect).writing(connection):
            yield
    except StatementError as error:
        error.hide_parameters = True
        advise_migration(error)
        raise
