"""
Queue: every method that an application calls, with its documentation. The work is done by the queue's parts.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from copy import copy
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta, tzinfo
from typing import TYPE_CHECKING, Any, Concatenate, Literal, ParamSpec, Self, TypeVar, overload

import sqlalchemy as sa
from sqlalchemy.engine import URL, Engine
from sqlalchemy.orm import Session

from ._admin.batches import Batches
from ._admin.controls import Controls
from ._admin.failed.changed_retries import ChangedRetries
from ._admin.failed.failed_jobs import FailedJobs
from ._admin.finished_jobs import FinishedJobs
from ._admin.fleet.workers import WorkerInfo
from ._admin.jobs.job_filter import JobFilter
from ._admin.jobs.job_queries import JobInfo, QueueStats
from ._admin.jobs.records import JobRecord
from ._admin.jobs.search_terms import parse_search
from ._admin.jobs.step_queries import SignalInfo
from ._admin.reports import Reports
from ._admin.results import Results
from ._consumer.deliveries import Deliveries
from ._database.connections import zope
from ._database.connections.sessions import session_first
from ._database.queue_database import QueueDatabase, SessionFactory
from ._database.schema import build_tables
from ._deprecated import QueueNames
from ._features.finished.statistics import JobStats
from ._features.steps.signals import KEEP_SECONDS
from ._model.arguments.encryption import Keyring
from ._model.arguments.json_codecs import JSON
from ._model.deliveries.backoff import Backoff, seconds
from ._model.deliveries.delivery import Delivery
from ._model.jobs.chunked import ChunkedJob
from ._model.jobs.decorators import (
    ChunkedDecorator,
    JobDecorator,
    Plain,
    S,
    SubscriberDecorator,
    TakesContextAndValue,
    TakesValue,
    Unclear,
    V_contra,
)
from ._model.jobs.headers import Headers
from ._model.jobs.job import BoundJob, Job, JobFunction, Pushed, default_name
from ._model.jobs.options import (
    DEFAULT_ATTEMPTS,
    DEFAULT_BACKOFF,
    DEFAULT_QUEUE,
    JobOptionValues,
    Key,
    PushOptionValues,
    check_id,
    check_job_name,
    check_middleware,
    check_queue_name,
    check_shard_name,
    read_options,
)
from ._model.jobs.registry import Registry, check_event
from ._model.jobs.workflows import Batch, Chain, shards_in
from ._model.runs.context import JobContext, Middleware
from ._model.session_types import AnySession
from ._model.telemetry.event_bus import Listeners, ShardListeners, plain_function
from ._model.text.parsing import parse_timezone
from ._model.text.url_objects import URLText
from ._producer.enqueuer import CurrentSession, check_current_session
from ._producer.pusher import Pusher
from ._schedules.declared import DeclaredSchedules
from ._schedules.rules import cron_rule, interval_rule
from ._schedules.schedules import Schedules
from ._schedules.values import Schedule, make_schedule
from .errors import OptionError, RegistrationError
from .events import Event
from .relay import Destination, Relay
from .relay._relay import OUTAGE_BACKOFF, add_relay

if TYPE_CHECKING:
    from typing import Unpack

    from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession, async_scoped_session

    from ._model.session_types import AnyAsyncSession
    from .testing import Death, Drained, InlineRuns, Pushes

__all__ = ["Queue", "QueueParts", "narrowed", "parts_of"]

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)
R = TypeVar("R")
E = TypeVar("E")
T = TypeVar("T", bound=type)
A = TypeVar("A", bound=Event)
B = TypeVar("B", bound=Event)
C = TypeVar("C", bound=Event)

MAX_PAYLOAD = 1024 * 1024


@dataclass(frozen=True, slots=True)
class QueueParts:
    """
    The parts of a queue that workers, the command line, the dashboard and the testing kit use.
    """

    database: QueueDatabase
    registry: Registry
    listeners: Listeners
    pusher: Pusher
    reports: Reports
    controls: Controls
    changed_retries: ChangedRetries
    schedules: DeclaredSchedules
    keep_failed: float | None
    root: Queue
    """The whole queue, if this is a shard."""
    shards: Mapping[str, Queue] = field(default_factory=dict)
    """Empty for a shard, as for a queue without any."""
    deaths: list[Death] = field(default_factory=list)
    """The simulated deaths of open `worker_dies` blocks. A queue and its shards share the list."""


class Queue(QueueNames):
    """
    A job queue in the application's own database.

    A push needs no configuration: it goes to the database of the caller's session. Workers, reports and `begin()` need
    to know the database. Name it here, or later with `configure`.

    Args:
        engine: a database URL, an Engine or an AsyncEngine.
        imports: modules that register jobs. They are imported at the start of a worker, and before the first `publish`.
        metadata: the MetaData to add the tables to, for instance `Base.metadata`.
        prefix: the prefix of the table names.
        schema: the schema of the tables.
        default_queue: the queue of a job, unless its push, route or decorator names one.
        max_attempts: how often a job may start, unless its push, route or decorator overrides it.
        backoff: the delay after a failed attempt, unless the job's route or decorator overrides it.
        retry_on: the exceptions that are retried, unless the job's route or decorator overrides it. By default, all.
            Does not apply to relays.
        timeout: how long a handler may run, unless its push, route or decorator overrides it. Does not apply to relays.
        timezone: the default time zone of cron schedules, as a name or a ZoneInfo.
        keep: for how long finished jobs and their results are kept, in seconds or as a timedelta. Without it they are
            deleted at once.
        max_payload: the maximum size of one job's arguments, in bytes of JSON.
        keep_failed: workers delete failed jobs after this time, in seconds or as a timedelta. Without it they stay.
        session_factory: makes the sessions of `begin()` and of transactional handlers. An `async_sessionmaker` makes
            those of `begin_async()` and of async handlers. Sessions of the other kind are opened on the queue's
            database.
        current_session: returns the session that `enqueue` pushes in: a function, a scoped_session, or the `get` of a
            context variable.
        middleware: runs around every handler, outside of the job's own middleware. See `sqlqueue.middleware`.
        queue_middleware: additional middleware for the jobs of particular queues, as in `{"mail": […]}`.
        lifespan: returns an async context manager for resources that a worker's async handlers share, such as an HTTP
            client. It is entered before the first of them runs, on their event loop, and exited when the worker stops.
        encryption_keys: the keys for `Sensitive` arguments. The first encrypts, and all can decrypt. Each is 32 bytes
            in URL-safe base64. Needs the extra `encryption`.
        shards: several databases by name instead of `engine`, each with its own tables. See `shard`.

    Example:
        ```python
        queue = Queue("postgresql://localhost/shop", imports=["shop.jobs"])

        @queue.job(max_attempts=3)
        def send_receipt(order_id: int) -> None: ...

        with Session(engine) as session, session.begin():
            session.add(order)
            session.flush()
            send_receipt.push(session, order.id)
        ```
    """

    failed: FailedJobs
    finished: FinishedJobs
    batches: Batches
    schedules: Schedules

    def __init__(
        self,
        engine: URLText | URL | Engine | AsyncEngine | None = None,
        *,
        imports: Iterable[str] = (),
        metadata: sa.MetaData | None = None,
        prefix: str = "sqlqueue_",
        schema: str | None = None,
        default_queue: str = DEFAULT_QUEUE,
        max_attempts: int = DEFAULT_ATTEMPTS,
        backoff: Backoff = DEFAULT_BACKOFF,
        retry_on: type[BaseException] | Sequence[type[BaseException]] | None = None,
        timeout: float | timedelta | None = None,
        timezone: str | tzinfo = "UTC",
        keep: float | timedelta | None = None,
        max_payload: int = MAX_PAYLOAD,
        keep_failed: float | timedelta | None = None,
        session_factory: SessionFactory | None = None,
        current_session: CurrentSession | None = None,
        middleware: Sequence[Middleware] = (),
        queue_middleware: Mapping[str, Sequence[Middleware]] | None = None,
        lifespan: Callable[[], AbstractAsyncContextManager[object]] | None = None,
        encryption_keys: Sequence[str | bytes] | None = None,
        shards: Mapping[str, URLText | URL | Engine | AsyncEngine] | None = None,
    ) -> None:
        if isinstance(imports, str):
            raise OptionError("imports must be a list of module names, got str")
        if not isinstance(queue_middleware, Mapping | None):
            raise OptionError('queue_middleware must map queue names to lists, as in {"mail": […]}')
        tables = build_tables(metadata, prefix=prefix, schema=schema)
        handler_options = {"backoff": backoff, "retry_on": retry_on, "timeout": timeout, "keep": keep}
        defaults, code = read_options({"priority": 0, "max_attempts": max_attempts, **handler_options})
        self._listeners = Listeners()
        self._registry = Registry(
            imports,
            check_middleware(middleware),
            {check_queue_name(name): check_middleware(layers) for name, layers in (queue_middleware or {}).items()},
            replace(defaults, queue=check_queue_name(default_queue, "default_queue")),
            code,
        )
        self._registry.lifespan = lifespan
        self._registry.keyring = Keyring(encryption_keys)
        self._database = QueueDatabase(tables, session_factory)
        self._pusher = Pusher(self._database, self._registry, self._listeners, max_payload=max_payload)
        self._pusher.enqueuer.set_current_session(check_current_session(current_session))
        self._declared = DeclaredSchedules(self._pusher, parse_timezone(timezone))
        self.headers: Headers = self._pusher.headers
        self._build_parts()
        self._parts = QueueParts(
            self._database,
            self._registry,
            self._listeners,
            self._pusher,
            self._reports,
            self._controls,
            self._changed_retries,
            self._declared,
            keep_failed=None if keep_failed is None else seconds(keep_failed, "keep_failed", minimum=1),
            root=self,
        )
        if engine is not None or shards is not None:
            self.configure(engine, shards=shards)

    def _build_parts(self) -> None:
        """
        Build the parts that depend on the database. Each shard has its own.
        """
        self._deliveries = Deliveries(self._database, self._registry, self._listeners)
        self._reports = Reports(self._database, self._registry)
        self._controls = Controls(self._database, self._registry, self._deliveries.follow_up)
        self._changed_retries = ChangedRetries(self._database, self._registry, self._pusher.max_payload)
        self.failed = FailedJobs(self._database, self._changed_retries)
        self.finished = FinishedJobs(self._reports)
        self._results = Results(self._database, self._registry)
        self.batches = Batches(self._database, self._pusher, self._results)
        self.schedules = Schedules(self._database, self._registry, self._pusher, self._declared)

    def _become_shard(self, name: str) -> Queue:
        """
        Turn a copy of the queue into one of its shards. It shares everything that does not depend on the database.
        """
        self._database = self._database.on_shard(name)
        self._listeners = ShardListeners(self._listeners, name)
        self._pusher = self._pusher.add_shard(name, self._listeners)
        self._declared = self._declared.on_shard(name)
        self._build_parts()
        self._parts = replace(
            self._parts,
            database=self._database,
            listeners=self._listeners,
            pusher=self._pusher,
            reports=self._reports,
            controls=self._controls,
            changed_retries=self._changed_retries,
            schedules=self._declared,
        )
        return self

    def __repr__(self) -> str:
        return f"<Queue {self._database}>"

    @property
    def metadata(self) -> sa.MetaData:
        """
        The MetaData that holds the tables: for `create_all`, and for Alembic's `target_metadata`.
        """
        return self._database.tables.metadata

    def configure(
        self,
        engine: URLText | URL | Engine | AsyncEngine | None = None,
        *,
        session_factory: SessionFactory | None = None,
        current_session: CurrentSession | None = None,
        encryption_keys: Sequence[str | bytes] | None = None,
        shards: Mapping[str, URLText | URL | Engine | AsyncEngine] | None = None,
    ) -> None:
        """
        Set the queue's database or shards and, if given, its session sources and encryption keys.

        Raises:
            NotConfigured: it has a different database already.
            OptionError: not the URL of a database that sqlqueue supports, or a malformed key.
        """
        check_current_session(current_session)
        keyring = Keyring(encryption_keys) or self._registry.keyring
        if shards is None:
            self._database.configure(engine, session_factory=session_factory)
        elif engine is not None:
            raise OptionError("engine and shards cannot be used together")
        else:
            self._database.configure_shards(shards, session_factory)
            made = self._parts.shards or {name: copy(self)._become_shard(name) for name in shards}  # noqa: SLF001
            self._parts = replace(self._parts, shards=made)
        self._registry.keyring = keyring
        if current_session is not None:
            self._pusher.enqueuer.set_current_session(current_session)

    @property
    def shards(self) -> tuple[str, ...]:
        """
        The names of the queue's shards. Empty if it has none, or is one.
        """
        return tuple(self._parts.shards)

    def shard(self, name: str | None) -> Queue:
        """
        Return one shard as a queue with a single database, for reports, administration or a worker of its own.

        It shares the jobs, listeners and settings of the whole queue. A queue without shards returns itself for None,
        so you can always pass `context.shard` or `Pushed.shard`.

        Raises:
            OptionError: there is no such shard.

        Example:
            `queue.shard("eu").failed.retry(name="send_receipt")`
        """
        if name is None and not self._database.shards:
            return self
        return parts_of(self._parts.root).shards[str(self._database.on_shard(name).shard)]

    def reconfigure(self, engine: URLText | URL | Engine | AsyncEngine) -> None:
        """
        Change the database of the queue while it is not in use: for programs that take a database URL from their
        command line.
        """
        self._database.reconfigure(engine)
        self._deliveries.reset()

    def close(self) -> None:
        """
        Close the queue's own connections.

        The application's engine stays open. A queue that is used again opens new connections.

        Example:
            ```python
            with Queue("postgresql://localhost/shop") as queue:
                print(queue.stats())
            ```
        """
        self._registry.close_outlets()
        self._database.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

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
        made = self._database.new_session()
        zope.refuse_managed(made)
        with made as session, self._database.pin(session), session.begin():
            yield session

    @asynccontextmanager
    async def begin_async(self) -> AsyncIterator[AsyncSession]:
        """
        `begin` with an AsyncSession: `async with queue.begin_async() as session`.

        Raises:
            NotConfigured: the queue has only a synchronous Engine, or a URL and no async driver for it.
        """
        from sqlalchemy.ext.asyncio import AsyncSession

        async with await self._database.new_async_session(AsyncSession) as session:
            with await self._database.pin_async(session):
                async with session.begin():
                    yield session

    def joining(
        self, session: AnySession | AsyncSession | async_scoped_session[Any], /
    ) -> AbstractContextManager[None]:
        """
        Make Celery and Dramatiq sends in this block part of the session's transaction.

        Once the transaction or the block ends, each send commits on its own again. `enqueue` uses this session too. A
        job that runs inside the block does not inherit it.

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

    # --- jobs ---------------------------------------------------------------------------------------------------------

    @overload
    def job(  # type: ignore[overload-overlap]
        self, function: TakesValue[V_contra, P, R_co], /
    ) -> JobFunction[P, R_co, P]: ...
    @overload
    def job(self, function: TakesContextAndValue[V_contra, P, R_co], /) -> JobFunction[P, R_co, P]: ...
    @overload
    def job(
        self, function: Callable[Concatenate[JobContext, Plain, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[Plain, P]]: ...
    @overload
    def job(
        self, function: Callable[Concatenate[Plain, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[Plain, P]]: ...
    @overload
    def job(self, function: Callable[Concatenate[Unclear, ...], R_co], /) -> JobFunction[..., R_co, ...]: ...
    @overload
    def job(
        self, function: Callable[Concatenate[JobContext, S, P], R_co], /
    ) -> JobFunction[P, R_co, Concatenate[S, P]]: ...
    @overload
    def job(self, function: Callable[Concatenate[S, P], R_co], /) -> JobFunction[P, R_co, Concatenate[S, P]]: ...
    @overload
    def job(self, function: Callable[Concatenate[JobContext, P], R_co], /) -> JobFunction[P, R_co, P]: ...
    @overload
    def job(self, function: Callable[P, R_co], /) -> JobFunction[P, R_co, P]: ...
    @overload
    def job(
        self, /, *, name: str | None = None, schedule: str | timedelta | None = None, **options: Unpack[JobOptionValues]
    ) -> JobDecorator: ...
    def job(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        schedule: str | timedelta | None = None,
        **options: Any,
    ) -> Any:
        """
        Register a function as a job: `@queue.job`, or `@queue.job(…)` with options.

        The parameters of the function are the job's arguments, with two exceptions at the beginning:

        - A parameter annotated with JobContext receives the context of the run.
        - A parameter annotated with Session (or a class derived from it) or Connection makes the handler transactional.
          It gets a transaction, from `session_factory` or on the queue's engine. The job's completion is written in the
          same transaction after the handler has returned. Both are rolled back when the handler raises, returns an
          outcome such as Release, or has lost its lease. So each job takes effect once in this database. Work that the
          handler commits itself stays committed. An `async def` handler takes an AsyncSession or AsyncConnection.

        Args:
            name: the name of the job in the database. Without it, `module.qualname` of the function.
            schedule: push the job periodically: a cron expression as in `"0 3 * * *"`, or a timedelta. The job must not
                need arguments. See `Queue.schedule`.
            options: those of `Job.options`, and those of the handler:

                - `backoff`: a policy, or a function that takes the number of the failed attempt and returns seconds.
                - `retry_on`: an exception class or a tuple of them. The handler's other exceptions fail the job at
                  once. `Retry`, timeouts, arguments that do not fit and lost workers are retried as usual.
                - `on_failure`: a job that is pushed with the same arguments and headers when this one fails
                  permanently, in the same transaction. Not for cancelled and damaged jobs.
                - `timeout`: how long the handler may run, in seconds or as a timedelta. Then an async handler is
                  cancelled, and JobTimeout is raised in the thread of a plain one.
                - `fail_on_timeout`: True to fail the job after a timeout instead of trying again.
                - `isolated`: True to run the handler in a child process, which a timeout or a cancellation kills. False
                  keeps it in the worker's process also under `sqlqueue work --isolated`.
                - `on_worker_lost`: `"retry"` or `"fail"` when the worker has died or lost the lease while it had the
                  job.
                - `on_deadline`: `"fail"`, or `"discard"` to delete a job that has missed its deadline, as `Discard`
                  does.
                - `sensitive`: the names of parameters that count as `Sensitive`, for a signature that cannot be
                  annotated.
                - `keep`: for how long the finished job and its result are kept, instead of the queue's `keep`. 0 keeps
                  nothing.
                - `aliases`: former names of the job. Rows with these names run it.
                - `middleware`: callables `(context, call_next)` that run around the handler, the first one outermost.
                  See `sqlqueue.middleware`.
                - `limit`: how many of these jobs may run at once on all workers together, 1 to 1000. Others wait in the
                  database, which uses no attempt.
                - `limit_key`: count them for each key separately. The key is a string, `Key(…)` that jobs share, or a
                  function of the context that returns one of these or an integer.

        Raises:
            RegistrationError: an argument's type cannot be serialized to JSON, or the name is taken.
            OptionError: an option is not valid.
        """
        row, code = read_options(options)

        def register(function: Callable[..., Any]) -> Job[..., Any]:
            known_as = _name_of(function, name)
            job: Job[..., Any] = JobFunction(self._pusher.root, function, known_as, row, code)
            self._registry.add(job)
            if schedule is not None:
                if job.signature.required:
                    raise RegistrationError(
                        f"{known_as} needs arguments: use queue.schedule(…, {function.__name__}.bind(…))"
                    )
                if isinstance(schedule, str):
                    rule = cron_rule(known_as, schedule, default=self._declared.timezone)
                else:
                    rule = interval_rule(known_as, schedule)
                self._declared.add(Schedule(known_as, rule, job.bind))
            return job

        return register if function is None else register(function)

    def chunked(
        self, *, size: int = 100, name: str | None = None, **options: Unpack[JobOptionValues]
    ) -> ChunkedDecorator:
        """
        Register a function that takes a list of items.

        A push writes one item as a job of its own, and a worker passes up to `size` due ones in one call. It does not
        wait for a full chunk.

        A context and a session may come first, as for `job`. If a call fails, the worker repeats it with fewer items to
        find the bad ones.

        Args:
            size: the most items in one call, 1 to 1000. A chunk also ends at 4 MiB.
            name: as for `job`.
            options: as for `job`, except `limit`, `limit_key`, `middleware` and `isolated`. `timeout` is for one call.

        Raises:
            RegistrationError: the function does not take one list, or its items cannot be serialized to JSON.
            OptionError: an option is not valid here.

        Example:
            ```python
            @queue.chunked(size=200)
            def record_views(session: Session, views: list[View]) -> None:
                session.execute(insert(PageView), [asdict(view) for view in views])

            record_views.push(session, View(page="/"))
            ```
        """
        row, code = read_options(options)

        def register(function: Callable[..., Any]) -> Any:
            job = ChunkedJob(self._pusher.root, function, _name_of(function, name), row, code, size=size)
            self._registry.add(job)
            return job

        return register

    def relay(
        self,
        name: str,
        destination: Destination,
        *,
        queue: str | None = None,
        size: int = 500,
        connections: int = 4,
        backoff: Backoff = OUTAGE_BACKOFF,
        max_attempts: int = 100,
        keep: float | timedelta | None = None,
    ) -> Relay:
        """
        Register a relay: workers publish the messages that are pushed to it to a broker.

        Args:
            name: the job name of its messages.
            destination: one of `sqlqueue.relay`, or your own.
            queue: the queue of its messages, by default `name`. Keep other jobs out of it, so that workers can skip it
                during an outage.
            size: the most messages in one chunk, up to 1000.
            connections: how many chunks a worker process sends at once.
            backoff: the delay before reconnecting, by the number of consecutive failures to reach the broker.
            max_attempts: an outage uses no attempt, but a worker's death costs one for every message that it holds.
            keep: for how long delivered messages are kept, instead of the queue's `keep`.

        Raises:
            RegistrationError: the name is taken.
            OptionError: an option is not valid.

        Example:
            ```python
            events = queue.relay("events", RabbitMQ("amqp://localhost", exchange="shop"))
            events.push(session, "orders.paid", {"order": 7}, key="order:7")
            ```
        """
        queue = check_queue_name(name, "name") if queue is None else queue
        options = read_options({"queue": queue, "backoff": backoff, "max_attempts": max_attempts, "keep": keep})
        return add_relay(
            self._registry,
            self._pusher.root,
            check_job_name(name),
            destination,
            options,
            size=size,
            connections=connections,
        )

    @overload
    def schedule(
        self,
        name: str,
        cron: str,
        job: BoundJob | Chain | Batch,
        /,
        *,
        timezone: str | tzinfo | None = None,
        catch_up: bool = False,
        overlap: bool = True,
        shard: str | None = None,
    ) -> None: ...
    @overload
    def schedule(
        self,
        name: str,
        job: BoundJob | Chain | Batch,
        /,
        *,
        every: float | timedelta | str,
        catch_up: bool = False,
        overlap: bool = True,
        shard: str | None = None,
    ) -> None: ...
    def schedule(
        self,
        name: str,
        /,
        *what: Any,
        every: float | timedelta | str | None = None,
        timezone: str | tzinfo | None = None,
        catch_up: bool = False,
        overlap: bool = True,
        shard: str | None = None,
    ) -> None:
        """
        Push a job, a chain or a batch periodically.

        Workers push it once per due time, however many are running. Call this in a module that they import. At run
        time, use `queue.schedules.set`. The header `scheduled_at` has the due time.

        Args:
            name: identifies the schedule, in reports and in the database.
            what: a cron expression, and what to push. With `every`, only the latter.
            every: an interval instead of a cron expression: seconds, a timedelta, or a string such as "5m".
            timezone: the time zone of the expression, as a name or a ZoneInfo. Without it, the queue's.
            catch_up: True to run once for the due times that were missed while no worker was running. Otherwise a time
                that passed more than five minutes ago is skipped.
            overlap: False to skip due times while the last job, chain or batch is unfinished.
            shard: the only shard on which it fires. By default, the shard that its job names, or else every shard.

        Raises:
            OptionError: the expression, the interval or the time zone is not valid.

        Example:
            ```python
            queue.schedule("clean-up", "0 3 * * *", clean_up.bind(days=30), timezone="Europe/Berlin")
            queue.schedule("sync", sync.bind(), every=timedelta(minutes=5))
            ```
        """
        # "UTC" was the default of earlier releases, and still yields to a CRON_TZ= prefix.
        is_utc = timezone == "UTC"
        zone = None if is_utc else timezone
        default = UTC if is_utc else self._declared.timezone
        made = make_schedule(
            "schedule", name, what, every, zone, default_zone=default, catch_up=catch_up, overlap=overlap
        )
        named = {shard, self._database.shard, *shards_in(made.work())} - {None}
        if len(named) > 1:
            raise OptionError(f"shard: schedule {name} and its jobs name different shards")
        self._declared.add(replace(made, shard=check_shard_name(named.pop())) if named else made)

    def route(self, job: Job[..., Any] | str, **options: Unpack[JobOptionValues]) -> None:
        """
        Change a job's options without touching its code. They override the decorator's, and a push overrides them.

        Example:
            `queue.route("reports.build", queue="heavy", max_attempts=2)`
        """
        row, code = read_options(options)
        self._registry.route(job.name if isinstance(job, Job) else job, row, code)

    # --- pushing ------------------------------------------------------------------------------------------------------

    @session_first
    def push_many(self, session: AnySession, jobs: Iterable[BoundJob], /) -> int:
        """
        Write many jobs in the caller's transaction, in as few statements as their size allows.

        All jobs are checked before one is written. Their ids follow the order in which they are given. Unique keys are
        locked first and in sorted order, so that two such calls cannot deadlock.

        Returns:
            How many jobs were written. A job is not written if another one holds its unique key.

        Example:
            `queue.push_many(session, [send_receipt.bind(order.id) for order in orders])`
        """
        return self._pusher.push_many(session, list(jobs), "push_many")

    @session_first
    async def push_many_async(self, session: AnyAsyncSession, jobs: Iterable[BoundJob], /) -> int:
        """
        `push_many` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(session, "push_many", lambda sync: self.push_many(sync, jobs))

    @session_first
    def push_named(
        self, session: AnySession, name: str, payload: Mapping[str, Any], /, **options: Unpack[PushOptionValues]
    ) -> Pushed:
        """
        Push a job by its name, for a program that does not have its code.

        The payload holds the arguments as JSON values.

        If the job is registered in this process, the options of its decorator apply too.

        Raises:
            ArgumentError: the payload cannot be serialized to JSON.
            OptionError: the name or an option is not valid.

        Example:
            `queue.push_named(session, "invoices.send", {"invoice_id": 7}, queue="mail")`
        """
        return self._pusher.push(session, self._pusher.bind_named(name, payload, options))

    @session_first
    async def push_named_async(
        self, session: AnyAsyncSession, name: str, payload: Mapping[str, Any], /, **options: Unpack[PushOptionValues]
    ) -> Pushed:
        """
        `push_named` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.bind_named(name, payload, options).push_async(session)

    @session_first
    def delete(self, session: AnySession, id: int, /) -> bool:
        """
        Remove a job that is no longer needed, in the caller's transaction.

        It leaves no failed job, and its unique key is free.

        The rest of its chain is dropped, and it counts as skipped in its batch.

        Returns:
            False if there is no such job, a worker has claimed it, or it has begun its steps. `cancel` stops those too.
        """
        return self._pusher.delete(session, check_id(id))

    @session_first
    async def delete_async(self, session: AnyAsyncSession, id: int, /) -> bool:
        """
        `delete` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(session, "delete", lambda sync: self.delete(sync, id))

    @session_first
    def once(self, session: AnySession, key: str, /, *, expire_after: float | timedelta | None = None) -> bool:
        """
        Return True the first time that this key is used, and False after that.

        It keeps a handler from doing something twice.

        The answer belongs to the caller's transaction: if that rolls back, the key is free again. Others that ask for
        the same key wait for the end of the transaction. All users of the queue's tables share the keys.

        Args:
            expire_after: seconds or a timedelta after which the key is free again. Without it, never.

        Raises:
            OptionError: the key is not a string, or the duration is not valid.
            NotTransactional: this connection would not commit the answer together with your work.

        Example:
            ```python
            with Session(engine) as session, session.begin():
                if queue.once(session, f"paid:{order_id}"):
                    session.add(Payment(order_id=order_id))
            ```
        """
        return self._pusher.once(session, key, expire_after)

    @session_first
    async def once_async(
        self, session: AnyAsyncSession, key: str, /, *, expire_after: float | timedelta | None = None
    ) -> bool:
        """
        `once` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(
            session, "once", lambda sync: self.once(sync, key, expire_after=expire_after)
        )

    @session_first
    def signal(
        self, session: AnySession, key: str, /, value: Any = None, *, expire_after: float | timedelta = KEEP_SECONDS
    ) -> Literal["accepted", "duplicate", "late"]:
        """
        Send a signal to the job that calls `JobContext.wait_for` with this key, in the caller's transaction.

        It may come before the wait.

        Args:
            value: what `wait_for` returns: any value allowed for an unannotated argument, up to 64 KiB as JSON.
                A pydantic model or a dataclass arrives as a dict.
            expire_after: for how long the key stays used, 30 days by default. It also stays while its job is queued or
                failed.

        Returns:
            `"accepted"` if the signal is stored and the wait can no longer time out. `"late"` if the wait has timed
            out. `"duplicate"` if the key has already received a signal.

        Raises:
            NotTransactional: this connection would not commit the signal together with your work.
            StepError: a mailbox has this key.

        Example:
            ```python
            if queue.signal(session, f"paid:{order_id}", payment_id) == "late":
                refund.push(session, order_id)
            ```
        """
        return self._pusher.signal(session, key, value, expire_after)

    @session_first
    async def signal_async(
        self,
        session: AnyAsyncSession,
        key: str,
        /,
        value: Any = None,
        *,
        expire_after: float | timedelta = KEEP_SECONDS,
    ) -> Literal["accepted", "duplicate", "late"]:
        """
        `signal` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(
            session, "signal", lambda sync: self.signal(sync, key, value, expire_after=expire_after)
        )

    @session_first
    def post(
        self, session: AnySession, key: str, /, value: Any = None, *, expire_after: float | timedelta = KEEP_SECONDS
    ) -> None:
        """
        Add a value to the mailbox with this key, in the caller's transaction. `JobContext.receive` takes it.

        A mailbox holds any number of values, also before its job exists. They are received in the order of their
        commits, so a post waits for other open transactions that have posted to the same key.

        Args:
            value: as for `signal`.
            expire_after: for how long the value is kept, 30 days by default. It also stays while the job that
                receives from the mailbox is queued or failed.

        Raises:
            NotTransactional: this connection would not commit the value together with your work.
            StepError: a signal has this key.

        Example:
            `queue.post(session, f"approval:{request_id}", "approved")`
        """
        self._pusher.post(session, key, value, expire_after)

    @session_first
    async def post_async(
        self,
        session: AnyAsyncSession,
        key: str,
        /,
        value: Any = None,
        *,
        expire_after: float | timedelta = KEEP_SECONDS,
    ) -> None:
        """
        `post` for an AsyncSession or AsyncConnection.
        """
        await self._pusher.run_sync(
            session, "post", lambda sync: self.post(sync, key, value, expire_after=expire_after)
        )

    # --- events -------------------------------------------------------------------------------------------------------

    def event(self, name: str, /) -> Callable[[T], T]:
        """
        Give an event class a name that stays when the class is renamed or moved. Without one it is `module.qualname`.

        Raises:
            RegistrationError: not a dataclass or pydantic model, or the name is taken.

        Example:
            ```python
            @queue.event("orders.paid")
            @dataclass(frozen=True)
            class OrderPaid:
                order_id: int
            ```
        """

        def register(kind: T) -> T:
            self._registry.name_event(kind, name)
            return kind

        return register

    @overload
    def subscribe(
        self, event: type[E], /, *, name: str | None = None, **options: Unpack[JobOptionValues]
    ) -> SubscriberDecorator[E]: ...
    @overload
    def subscribe(
        self, event: str, /, *, name: str | None = None, **options: Unpack[JobOptionValues]
    ) -> SubscriberDecorator[Any]: ...
    def subscribe(
        self, event: type[Any] | str, /, *, name: str | None = None, **options: Any
    ) -> SubscriberDecorator[Any]:
        """
        Register a function as a job that is pushed for each `publish` of an event: `@queue.subscribe(OrderPaid)`.

        The first parameter after context and session is the event. It is annotated with exactly this class. Others need
        a default. A program without the class subscribes to the event's name, and annotates a class of its own that has
        the same fields.

        Args:
            name: as for `job`.
            options: as for `job`.

        Raises:
            RegistrationError: not an event, or the function does not take it.
            OptionError: an option is not valid.
        """
        check_event(event)

        def register(function: Callable[..., Any]) -> Any:
            job: Job[..., Any] = self.job(name=name, **options)(function)
            self._registry.subscribe(event, job)
            return job

        return register

    @session_first
    def publish(self, session: AnySession, event: object, /, *, required: bool = False) -> int:
        """
        Write a job for each subscriber to this event, in the caller's transaction. Each job has its own retries.

        Only subscribers in this process count, and only those to the event's exact class or its name. The modules in
        the queue's `imports` are imported before the first event. You must import any others yourself.

        Args:
            required: raise an error if there is no subscriber.

        Returns:
            How many jobs were written. A job is not written if another one holds its unique key.

        Raises:
            ArgumentError: a field cannot be serialized to JSON. Nothing was written.
            UnknownJob: there is no subscriber, and `required` is True.

        Example:
            ```python
            with Session(engine) as session, session.begin():
                order.paid = True
                queue.publish(session, OrderPaid(order.id))
            ```
        """
        bound = self._pusher.bind_event(event, required)
        return self._pusher.push_many(session, bound, "publish") if bound else 0

    @session_first
    async def publish_async(self, session: AnyAsyncSession, event: object, /, *, required: bool = False) -> int:
        """
        `publish` for an AsyncSession or AsyncConnection.
        """
        return await self._pusher.run_sync(
            session, "publish", lambda sync: self.publish(sync, event, required=required)
        )

    @overload
    def on(self, kind: type[A], /) -> Callable[[Callable[[A], R]], Callable[[A], R]]: ...
    @overload
    def on(self, kind: type[A], second: type[B], /) -> Callable[[Callable[[A | B], R]], Callable[[A | B], R]]: ...
    @overload
    def on(
        self, kind: type[A], second: type[B], third: type[C], /
    ) -> Callable[[Callable[[A | B | C], R]], Callable[[A | B | C], R]]: ...
    @overload
    def on(self, *kinds: type[Event]) -> Callable[[Callable[[Any], R]], Callable[[Any], R]]: ...
    def on(self, *kinds: type[Event]) -> Callable[[Callable[[Any], R]], Callable[[Any], R]]:
        """
        Register an event listener: `@queue.on(JobFailed)`, or `queue.on(JobFailed)(function)`.

        A base class matches all its subclasses in `sqlqueue.events`. `off` removes the listener.

        Listeners only see the events of their own process: push events in the producer, and all others in the worker.
        They run synchronously in the thread that emits the event, so they should be quick: while one runs, the worker
        renews its leases but settles no other job. An exception in a listener is logged and ignored.

        The final events of jobs come after their outcome has been written, in this order. If the process dies in
        between, they are lost.

        Raises:
            RegistrationError: not an event class of `sqlqueue.events`, or not a plain function.

        Example:
            ```python
            @queue.on(JobFailed)
            def alert(event: JobFailed) -> None:
                print(f"{event.name} {event.id} failed: {event.reason}")
            ```
        """
        if not kinds:
            raise RegistrationError("on: name at least one event class of sqlqueue.events")

        def register(listener: Callable[[Any], R]) -> Callable[[Any], R]:
            self._listeners.add(kinds, plain_function(listener, "a listener"))
            return listener

        return register

    def off(self, listener: Callable[[Any], object], /) -> None:
        """
        Remove a listener from all events.
        """
        self._listeners.remove(listener)

    # --- claiming and settling by hand --------------------------------------------------------------------------------

    def claim(
        self,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        *,
        limit: int = 1,
        lease: float | timedelta | None = None,
        wait: float | timedelta = 0,
    ) -> list[Delivery]:
        """
        Claim due jobs, for a loop of your own instead of a worker.

        Args:
            queues: one name, several in order of precedence, or weights by name. Without it, all queues.
            limit: how many jobs at most, 1 to 1000.
            lease: how long they are yours, in seconds or as a timedelta. 60 s if not given. Call `renew` to extend it.
            wait: how long to wait for a job if none is due.

        Returns:
            The deliveries in order. Complete, release or fail each of them.
        """
        return self._deliveries.claim(queues, limit=limit, lease=lease, wait=wait)

    def complete(self, delivery: Delivery) -> None:
        """
        Delete a job that is done.

        After a database error it is safe to call this again, as it is for `release` and `fail`: each takes effect once.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row or its unique key. Try again.
        """
        self._deliveries.complete(delivery)

    def release(
        self, delivery: Delivery, *, delay: float | timedelta = 0, error: BaseException | str | None = None
    ) -> None:
        """
        Put a job back on its queue, due in `delay` seconds. This uses an attempt only if `error` is given.

        A job whose deadline comes before that fails at once. One that has been replaced is discarded.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row. Try again.
        """
        self._deliveries.release(delivery, delay=delay, error=error)

    def fail(self, delivery: Delivery, error: BaseException | str) -> None:
        """
        Move a job to the failed table.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone. Nothing was changed.
            LockTimeout: another open transaction has locked the row or its unique key. Try again.
        """
        self._deliveries.fail(delivery, error)

    def renew(self, delivery: Delivery, *, lease: float | timedelta | None = None) -> Delivery:
        """
        Extend a lease to `lease` seconds from now, 60 if not given. Returns the delivery with its new end.

        It never shortens a lease. A lease that has ended begins again if no other worker has claimed the job since.

        Raises:
            StaleDelivery: another claim holds the job, or it is gone.
            LockTimeout: another open transaction has locked the row. Try again.
        """
        return self._deliveries.renew(delivery, lease=lease)

    # --- reports ------------------------------------------------------------------------------------------------------

    def stats(self, limit: int | None = None) -> list[QueueStats]:
        """
        Count the jobs of each non-empty queue, sorted by queue name.

        Args:
            limit: stop counting there. A figure that equals the limit means "this many or more". Without a limit the
                figures are exact, and the whole table is read.

        Raises:
            OptionError: not an integer of at least 1.
        """
        return self._reports.stats(limit)

    async def stats_async(self, limit: int | None = None) -> list[QueueStats]:
        """
        `stats` without blocking the event loop.
        """
        return await asyncio.to_thread(self.stats, limit)

    def get(self, id: int) -> JobInfo | None:
        """
        One queued job, with its progress and a coarse state. None if it has ended: `lookup` finds those too.

        Example:
            `queue.get(pushed.id).progress.percent`
        """
        return self._reports.get(id)

    async def get_async(self, id: int) -> JobInfo | None:
        """
        `get` without blocking the event loop.
        """
        return await asyncio.to_thread(self.get, id)

    def lookup(self, id: int) -> JobRecord | None:
        """
        Look up a job in any state: its times, the errors of its attempts, and why it is waiting.

        None if it finished without `keep`, its record has expired, or its push is not committed.
        """
        return self._reports.lookup(id)

    async def lookup_async(self, id: int) -> JobRecord | None:
        """
        `lookup` without blocking the event loop.
        """
        return await asyncio.to_thread(self.lookup, id)

    def result(self, id: int, *, wait: float | timedelta = 0) -> Any:
        """
        What a job with `keep` has returned, restored from its return annotation.

        Plain JSON values if this process lacks its code.

        Args:
            wait: how long to wait for the job to finish. Commit its push first.

        Raises:
            JobNotFinished: it is still queued after that time.
            JobHasFailed: it is in the failed table.
            JobNotFound: it finished without `keep`, its record has expired, or its push is not committed.
            ResultNotKept: it was discarded or skipped, its return value could not be stored or restored, or it is a
                task of Celery or Dramatiq, whose library has the result.
        """
        return self._results.get(id, wait)

    async def result_async(self, id: int, *, wait: float | timedelta = 0) -> Any:
        """
        `result` without blocking the event loop.
        """
        return await self._results.get_async(id, wait)

    def job_stats(self, *, since: datetime | None = None, queue: str | None = None) -> list[JobStats]:
        """
        Runs, failures, run times and wait times by job name, the slowest first.

        Workers report them every ten seconds. `keep` is not required.

        Args:
            since: rounded down to five minutes. The default is an hour ago. Two days are kept.
            queue: only jobs of this queue.
        """
        return self._reports.job_stats(since, queue)

    def arguments(self, id: int) -> dict[str, JSON] | None:
        """
        The arguments of a job that is queued, failed or kept, as JSON values. None if there is no such job.

        `Sensitive` arguments are replaced by `"(sensitive)"`.

        Raises:
            UnknownJob: the job is not registered in this process, which cannot tell which arguments are sensitive.
        """
        self._registry.import_all()
        return self._reports.arguments(id)

    def find(
        self,
        *,
        queue: str | None = None,
        name: str | None = None,
        state: str | None = None,
        key: str | Key | None = None,
        limit: int = 50,
    ) -> list[JobInfo]:
        """
        Queued jobs, running ones included, the newest first.

        Args:
            queue: only jobs of this queue.
            name: only jobs with this name.
            state: `"pending"`, `"running"`, `"delayed"`, `"retrying"` or `"blocked"`; `"waiting"` for all that no
                worker has, or `"abandoned"` if their worker has died.
            key: only the job that holds this unique key.
            limit: how many to return.
        """
        return self._reports.find(queue=queue, name=name, state=state, key=key, limit=limit)

    def search(self, text: str, /, *, state: str = "all", batch: int | None = None, limit: int = 50) -> list[JobRecord]:
        """
        Search queued, failed and kept jobs as the dashboard does, the newest first. It may read whole tables.

        Args:
            text: words that must all match. A word is the id of a job or of a task, a part of a name, the key of a
                signal, a mailbox or `ordered_by`, the value of an argument, or `name=value`. Sensitive arguments of
                registered jobs are not searched.
            state: only jobs in this state, or in the group `"queued"` or `"finished"`.
            batch: only members of this batch, such as the children of a join.
            limit: how many to return.

        Example:
            `queue.search("receipt order_id=4711")`
        """
        self._registry.import_all()
        return self._reports.search().records(JobFilter(state=state, batch=batch, terms=parse_search(text)), limit)

    async def search_async(
        self, text: str, /, *, state: str = "all", batch: int | None = None, limit: int = 50
    ) -> list[JobRecord]:
        """
        `search` without blocking the event loop.
        """
        return await asyncio.to_thread(self.search, text, state=state, batch=batch, limit=limit)

    def untaken_signals(self, limit: int = 50) -> list[SignalInfo]:
        """
        The signals that were accepted and that no job has taken, the oldest first.

        Their job may have failed, or may never have existed.
        """
        return self._reports.untaken_signals(limit)

    def workers(self) -> list[WorkerInfo]:
        """
        The workers that run on all hosts, the oldest first.

        A worker that was killed stays in the list for ten minutes. Its `heartbeat` is old.
        """
        return self._reports.workers()

    def pending(self, queue: str | None = None) -> int:
        """
        How many jobs could be claimed now.
        """
        return self._reports.pending(queue)

    def size(self, queue: str) -> int:
        """
        How many jobs of a queue are pending, delayed, retrying or blocked.
        """
        return self._reports.size(queue)

    def clear(self, queue: str) -> int:
        """
        Delete the jobs of a queue, except those that a worker has claimed or that have begun their steps. Returns how
        many were deleted.
        """
        return self._controls.clear(queue)

    # --- administration -----------------------------------------------------------------------------------------------

    def pause(self, queue: str) -> None:
        """
        Stop all workers from claiming a queue's jobs, within two seconds. Running jobs are not interrupted.
        """
        self._controls.pause(queue)

    def resume(self, queue: str) -> bool:
        """
        Resume a paused queue. Returns False if it is not paused.
        """
        return self._controls.resume(queue)

    def paused(self) -> list[str]:
        """
        The names of the paused queues.
        """
        return self._controls.paused()

    def cancel(self, id: int, *, children: bool = False) -> bool:
        """
        Move a queued job, even a running one, to the failed table, where it can be retried. Returns False if there is
        none with this id.

        If it runs, its worker learns of it within two seconds: `context.lost` is true then, and an async handler is
        cancelled. A plain handler keeps running until it checks, and its outcome is not written. An isolated job is
        killed.

        Args:
            children: also cancel the children of its joins, at any depth, even if the job has already failed or was
                cancelled. The result then says whether any job was cancelled.

        Raises:
            LockTimeout: a transaction holds the job's row, for example that of a transactional handler on SQLite.
        """
        return self._controls.cancel_tree(id) if children else self._controls.cancel(id)

    async def cancel_async(self, id: int, *, children: bool = False) -> bool:
        """
        `cancel` without blocking the event loop.
        """
        return await asyncio.to_thread(self.cancel, id, children=children)

    def run_now(self, id: int, *, skip_wait: bool = False) -> bool:
        """
        Make a delayed or retrying job due now. This also ends the backoff of a step.

        Returns False, and changes nothing, if the job is in another state, or if it waits in its handler for a signal,
        a mailbox, its children or the end of a sleep. `lookup(id).why_waiting` says which.

        Args:
            skip_wait: also end the sleeps that the job is in. Its later sleeps last as long as usual.
        """
        return self._controls.run_now(id, skip_wait=skip_wait)

    def restart_workers(self) -> None:
        """
        Stop all workers gracefully, so that systemd or Docker restarts them.

        Workers embedded in other programs keep running.
        """
        self._controls.restart_workers()

    def wait_empty(self, timeout: float | timedelta, queue: str | None = None) -> bool:
        """
        Wait until no job is queued, in whichever state. Returns False if there still is one after `timeout` seconds.
        """
        return self._reports.wait_empty(timeout, queue)

    # --- testing ------------------------------------------------------------------------------------------------------

    # The kit is imported at the call, because it imports the queue, and programs that do not test should not load it.

    def fake(self) -> AbstractContextManager[Pushes]:
        """
        Record the pushes of all threads inside the block, and write nothing.

        Arguments, options and sizes are checked as by a real push. The session is not used: it may be a mock, or None.
        A push is recorded even if its transaction is rolled back. The assertions fail for one whose session was closed
        without a commit. Unique keys and those of `once` are held until the block ends. If blocks are nested, only the
        innermost one records.

        Example:
            ```python
            with queue.fake() as pushed:
                place_order(session, "ann@example.com")
            pushed.assert_pushed_once(send_receipt, lambda a: a.order_id == 1 and a.queue == "mail")
            ```
        """
        from .testing import fake

        return fake(self)

    def inline(self, *, raise_errors: bool = True) -> AbstractContextManager[InlineRuns]:
        """
        Run each job that is pushed inside the block once, right after the commit of its push, whatever its delay and
        its limits.

        Jobs from before the block are left alone, and the keys of `once` are forgotten at its end. Only chains,
        batches, signals, mailboxes and joins need the queue's tables.

        The jobs of a Session on a connection that the test never commits run in that transaction.

        Args:
            raise_errors: raise the errors of handlers at the end of the block. The code under test does not see them,
                as with a worker.

        Example:
            ```python
            with queue.inline() as ran:
                client.post("/orders", …)
            assert [run.status for run in ran] == ["done"]
            ```
        """
        from .testing import inline

        return inline(self, raise_errors=raise_errors)

    def drain(
        self,
        on: Engine | AnySession | None = None,
        /,
        *,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        limit: int | None = None,
        lease: float | timedelta | None = None,
        stopping: bool = False,
    ) -> Drained:
        """
        Run all due jobs in this thread, one after another, with a real worker that has no threads.

        It obeys pauses, and first pushes each stored schedule that is due.

        Args:
            on: an Engine, or a Session or Connection of the test's own. With the latter everything happens in its
                transaction, each step and each transactional handler in a savepoint. So the test can roll it back.
                Without it, the queue's own database.
            queues: one name, several in order of precedence, or weights by name. Without it, all queues.
            limit: how many deliveries at most.
            lease: how long each job is claimed, in seconds or as a timedelta. 60 s if not given.
            stopping: run each job as if its worker were shutting down. Every checkpoint and every step returns the job
                to the queue, and the next delivery resumes it.

        Raises:
            RuntimeError: after 10,000 deliveries there still was a due job, and no limit was given.
            LockTimeout: another open transaction has locked a row that has to be changed.
            RegistrationError: a job is defined so that no worker would start.

        Example:
            ```python
            drained = queue.drain(session)
            assert drained.counts == {"done": 2, "retrying": 1}
            ```
        """
        from .testing import drain

        return drain(self, on, queues=queues, limit=limit, lease=lease, stopping=stopping)

    async def drain_async(
        self,
        on: AsyncEngine | AnyAsyncSession | None = None,
        /,
        *,
        queues: str | Sequence[str] | Mapping[str, int] | None = None,
        limit: int | None = None,
        lease: float | timedelta | None = None,
        stopping: bool = False,
    ) -> Drained:
        """
        `drain` for async tests, on an AsyncEngine, AsyncSession or AsyncConnection, or on the queue's own database.

        Async handlers run on the caller's event loop, and plain ones in its thread.
        """
        from .testing import drain_async

        return await drain_async(self, on, queues=queues, limit=limit, lease=lease, stopping=stopping)


def parts_of(queue: Queue) -> QueueParts:
    """
    The queue's parts, for the layers above it. Not an attribute, so that editors do not offer it to users.
    """
    return queue._parts  # noqa: SLF001  # see above


def narrowed(queue: Queue, names: Iterable[str]) -> Queue:
    """
    The queue for workers and reports that cover only some of its shards.
    """
    view = copy(queue)
    shards = {name: queue.shard(name) for name in names}
    view._parts = replace(parts_of(queue), shards=shards)  # noqa: SLF001  # a Queue
    return view


def _name_of(function: Callable[..., Any], given: str | None) -> str:
    if isinstance(function, Job):
        raise OptionError(f"{function.name} is a job already")
    return check_job_name(default_name(function) if given is None else given)
