"""
Deprecated names of earlier releases. Each warns and calls the current code. Nothing here is ever removed.

The modules that offer these names import this one, so it imports nothing of theirs until it is called.
"""

from __future__ import annotations

import inspect
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import wraps
from importlib import import_module
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast

import sqlalchemy as sa
from sqlalchemy.orm import Session

F = TypeVar("F", bound=Callable[..., Any])


def warn(old: str, new: str) -> None:
    """
    Emit a DeprecationWarning that points at the user's call.
    """
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=3)


def _replaced_by(new: str) -> Callable[[F], F]:
    def decorate(function: F) -> F:
        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            warn(f"{function.__name__}()", new)
            return function(*args, **kwargs)

        return cast(F, call)

    return decorate


def _module(name: str) -> Any:
    return import_module(f"sqlqueue.{name}")


class _Moved:
    """
    A descriptor for a deprecated attribute. It warns, and returns the value from its new place.
    """

    def __init__(self, path: str, new: str) -> None:
        self._path = path
        self._new = new

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None:
            return self
        warn(f"{owner.__name__}.{self._name}", self._new)
        return attrgetter(self._path)(instance)


class QueueNames:
    """
    The former attributes of `Queue`.
    """

    if not TYPE_CHECKING:  # so that editors do not offer them
        tables = _Moved("_database.tables", "queue.metadata, or pass the queue itself to sqlqueue.install")
        configured = _Moved(
            "_database.is_configured", "queue.configure(), which may be repeated with the same database"
        )
        source = _Moved("_database.source", "the engine or URL that you gave the queue")
        session_factory = _Moved("_database.sessions.factory", "queue.begin()")
        consumer = _Moved("_database", "queue.claim() and queue.close()")
        store = _Moved("_database.store", "sqlqueue.middleware")
        listeners = _Moved("_listeners", "queue.on() and queue.off()")
        registry = _Moved("_registry", "the jobs that queue.job returns")
        middleware = _Moved("_registry.middleware", "Queue(middleware=…)")
        queue_middleware = _Moved("_registry.queue_middleware", "Queue(queue_middleware=…)")

        @_replaced_by("queue.begin()")
        def new_session(self, kind: type[Session] = Session) -> Any:
            return self._database.sessions.new_session(kind)

        @_replaced_by("queue.begin() and session.connection()")
        def new_connection(self) -> Any:
            return self._database.sessions.new_connection()

        @_replaced_by("job.options(unique=True).bind(…).key")
        def arguments_key(self, name: str, payload: str, /) -> Any:
            return self._registry.arguments_key(name, payload)

        @_replaced_by("job.push(), which checks its session")
        def check_session(self, session: object, method: str, /) -> Any:
            return self._pusher.check_session(session, method)

        @_replaced_by("bound.push(session)")
        def push_bound(self, session: Any, bound: Any, /) -> Any:
            return self._pusher.push(session, bound)

        @_replaced_by("bound.push_async(session)")
        def push_bound_async(self, session: Any, bound: Any, /) -> Any:
            return bound.push_async(session)

        @_replaced_by("the backoff policy itself, which is callable")
        def backoff(self, name: str, attempt: int) -> float:
            return _module("_model.deliveries.backoff").delay_after(self._registry.backoff(name), attempt)

        def __dir__(self) -> list[str]:
            return [name for name in super().__dir__() if name.startswith("_") or name not in vars(QueueNames)]


class HeadersNames:
    """
    The former methods of `queue.headers`.
    """

    _readers: list[Any]
    """Middleware that runs outside of all other."""

    if not TYPE_CHECKING:

        def read(self, function: F) -> F:
            warn("queue.headers.read", "a middleware that reads context.headers")
            _module("_model.telemetry.event_bus").plain_function(function, "headers.read")
            around = _module("_model.runs.middleware").Around
            self._readers.append(around(lambda context: _reading(function, dict(context.headers))))
            return function


def _reading(function: Callable[..., Any], headers: dict[str, str]) -> Iterator[None]:
    """
    Run a job inside a context manager registered with `headers.read`, which can neither fail it nor swallow its error.
    """
    manager = None
    failure = None
    try:
        make_manager = contextmanager(function) if inspect.isgeneratorfunction(function) else function
        entering = make_manager(headers)
        entering.__enter__()
        manager = entering
    except BaseException as error:
        _module("_model.telemetry.event_bus").complain("headers.read", function, error)
    try:
        yield
    except BaseException as error:
        failure = error
        raise
    finally:
        try:
            if manager is not None:
                exc_info = (None, None, None) if failure is None else (type(failure), failure, failure.__traceback__)
                manager.__exit__(*exc_info)
        except BaseException as error:
            if error is not failure:
                # Log only the class: the message may quote the job's error, and so a sensitive argument.
                _module("_model.logs").log.error(
                    "headers.read, %s, raised %s", getattr(function, "__qualname__", "it"), type(error).__name__
                )


# --- sqlqueue.install


class RevisionAsPath:
    """
    Lets a `Revision` act as a path, which `write_revision` used to return.
    """

    __slots__ = ()
    path: Path

    def __fspath__(self) -> str:
        return str(self.path)

    def __str__(self) -> str:
        return str(self.path)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            if name.startswith("_") or not hasattr(Path, name):
                raise AttributeError(name)
            warn(f"Revision.{name}", f"Revision.path.{name}")
            return getattr(self.path, name)


@dataclass(frozen=True, slots=True)
class Operations:
    """
    The bodies of an Alembic revision's `upgrade` and `downgrade`, and their imports.
    """

    upgrade: str
    downgrade: str
    imports: tuple[str, ...]


@_replaced_by("write_revision()")
def render_operations(tables: Any) -> Operations:
    code = _module("install._code").upgrade_code(tables, after=None)
    return Operations(code.upgrade, code.downgrade, (code.imports,))


@_replaced_by("render_sql()")
def render_ddl(tables: Any, dialect_name: str) -> str:
    return str(_module("install").render_sql(tables, dialect_name))


@_replaced_by("migrate(), which does nothing if they exist")
def tables_exist(bind: Any, tables: Any) -> bool:
    return set(_missing_tables(bind, tables)) <= set(tables.since_v4)  # callers of this predate those tables


@_replaced_by("migrate()")
def create_tables(engine: Any, tables: Any) -> list[str]:
    missing = _missing_tables(engine, tables)
    _module("install").migrate(engine, tables)
    tables.metadata.create_all(engine, missing)  # recreates tables that somebody has dropped
    return [table.fullname for table in missing]


def _missing_tables(bind: Any, tables: Any) -> list[Any]:
    inspector = sa.inspect(bind)
    return [table for table in tables.all if not inspector.has_table(table.name, schema=table.schema)]


# --- the command line


def install_flags(command: F) -> F:
    """
    Add `--apply`, `--sql` and `--dialect` to `sqlqueue install`, which run `sqlqueue migrate`.
    """
    click: Any = import_module("click")

    @wraps(command)
    def install(*, apply: bool, sql: bool, dialect: str | None, **options: Any) -> None:
        if not (apply or sql or dialect):
            command(**options)
            return
        if apply == sql or (apply and dialect) or any(options.values()):
            raise _module("cli.app").WrongUsage("use --apply on its own, or --sql with at most --dialect")
        # Printed, as Python hides a DeprecationWarning that a program causes in a library.
        old, new = ("--apply", "migrate") if apply else ("--sql", "migrate --sql")
        click.echo(f"DeprecationWarning: sqlqueue install {old} is deprecated: use sqlqueue {new}", err=True)
        _module("cli.migrate").run_migration(sql=sql, dialect=dialect)

    for flag in ("--apply", "--sql"):
        click.option(flag, is_flag=True, hidden=True)(install)
    dialects = click.Choice(list(_module("_database").OFFLINE_URLS))
    return cast(F, click.option("--dialect", type=dialects, hidden=True)(install))
