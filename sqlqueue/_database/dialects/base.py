"""
The interface to a database, and its default implementation.

Each database has a class of its own for the rest.
"""

import inspect
import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, ClassVar, NamedTuple, Protocol

import sqlalchemy as sa
from sqlalchemy.engine import Engine

from sqlqueue._database.expressions import json_rows, on_conflict, rows_as_json
from sqlqueue._database.schema import Query, Tables, built_for
from sqlqueue._model.deliveries.news import News
from sqlqueue.errors import NotTransactional

from .failover import follow_failovers

__all__ = [
    "AUTOCOMMIT",
    "CONNECT_TIMEOUT",
    "LOCK_WAIT",
    "MAX_IDS_PER_STATEMENT",
    "CannotListen",
    "Connect",
    "Database",
    "FairShare",
    "Listener",
    "ListenerLost",
    "Subscriber",
    "Untranslatable",
    "commits_each_statement",
    "current_password",
    "driver_connection",
    "find_lanes_by_recursion",
    "in_groups",
    "is_in_transaction",
    "may_have_changed_rows",
    "not_among",
    "schema_of",
    "table_name",
    "text",
]

type Connect = Callable[..., Any]
"""A driver's `connect`."""

type FairShare = tuple[str, datetime, int]
"""A fair key, the due time from which on to read its jobs, and how many."""


AUTOCOMMIT = "sqlqueue_autocommit"
"""The execution option of `use_autocommit`."""
MAX_IDS_PER_STATEMENT = 500
CONNECT_TIMEOUT = 10
"""Seconds that each host has for accepting a connection, unless the application has set a timeout."""
LOCK_WAIT = 5
"""Seconds that a transaction of ours waits for a lock. Other transactions of ours take milliseconds."""


@lru_cache(maxsize=512)
def text(statement: str, *columns: str) -> Any:
    """
    Parse SQL into a cached `sa.text`.

    Args:
        columns: the names of its result columns. They save SQLAlchemy 30 µs in each execution.
    """
    parsed = sa.text(statement)
    return parsed.columns(*(sa.column(name) for name in columns)) if columns else parsed


def in_groups[T](items: Sequence[T], size: int = MAX_IDS_PER_STATEMENT) -> Iterator[Sequence[T]]:
    """
    Split items into groups that are small enough for one statement.
    """
    return (items[start : start + size] for start in range(0, len(items), size))


def not_among(ids: Sequence[int]) -> str:
    """
    A condition that excludes these ids, to append to a WHERE clause.
    """
    return f" AND id NOT IN ({', '.join(map(str, ids))})" if ids else ""


def schema_of(engine: Engine | sa.Connection, table: sa.Table) -> str | None:
    """
    A table's schema after `schema_translate_map`, which SQLAlchemy applies neither to text nor to reflection.
    """
    schemas: Mapping[str | None, str | None] = engine.get_execution_options().get("schema_translate_map") or {}
    return schemas.get(table.schema, table.schema)


def table_name(connection: sa.Connection, table: sa.Table) -> str:
    """
    The quoted name of a table, for statements that are written as text.
    """
    preparer = connection.dialect.identifier_preparer
    schema = schema_of(connection.engine, table)
    return f"{preparer.quote_schema(schema)}.{preparer.quote(table.name)}" if schema else preparer.quote(table.name)


class Untranslatable(Exception):
    """
    Our driver cannot connect the way the application's does. The message says why.
    """


class ListenerLost(Exception):
    """
    The connection that listens for new jobs is lost.
    """


class CannotListen(Exception):
    """
    This connection would never receive notifications of new jobs, as behind a pooler.
    """


class Subscriber(NamedTuple):
    """
    A worker that listens for new jobs.
    """

    name: str
    queues: Sequence[str]
    """All queues if none is named."""


class Listener(Protocol):
    """
    Tells an idle worker of new jobs. Not thread-safe.
    """

    @property
    def connection(self) -> sa.Connection | None:
        """
        A connection in autocommit mode, to mark the worker as asleep and to claim announced jobs.

        None where this is not needed.
        """

    def wait(self, timeout: float, known: News = News.NONE) -> News:
        """
        Wait for a notification more urgent than `known`, or the wakeup socket. Returns the highest urgency received.

        Raises:
            ListenerLost: nothing more will be heard.
        """

    def announced(self) -> list[tuple[str, int]]:
        """
        The lanes announced since the last call, except in notifications addressed to another worker.
        """

    def close(self) -> None:
        """
        Close the connection.
        """


class Database(ABC):
    """
    The SQL and behaviour specific to one database product. `database_of` finds the instance.
    """

    title: ClassVar[str]
    driver: ClassVar[str]
    """The driver of the queue's own connections."""
    package: ClassVar[str]
    """The Python package of that driver."""
    insert: Callable[[sa.Table], Any]
    """The INSERT with ON CONFLICT. A database without it overrides `insert_if_absent` and `replace_from`."""
    tls_example: ClassVar[str] = ""
    """The options of a URL that verify the server's certificate."""
    pooler_advice: ClassVar[str] = "let it send TCP keepalives to its clients, and give up on one after half a minute"
    """How to make a pooler or proxy end the transactions of a host that has vanished."""
    grant_advice: ClassVar[str] = ""
    """How to allow a user to see and end the sessions of others."""
    may_lack_named_locks: ClassVar[bool] = False
    ping_query: ClassVar[str] = "SELECT 1"
    """Shows that a connection is alive. It takes no snapshot, so a handler can still set its isolation level."""
    listener_session_query: ClassVar[str] = ""
    """Returns the id of the server's session, where a listener needs one to itself."""
    builds_indexes_concurrently: ClassVar[bool] = False
    """Outside the migration's transaction, so an interrupted migration can leave indexes invalid and tables missing."""
    poll_max: ClassVar[float]
    """The longest pause between two polls of an idle worker, in seconds, where nothing wakes it."""
    lease_grace: ClassVar[float] = 0.0
    """
    How long after its lease a job stays unclaimable, as a fraction of the lease, so that live workers renew first.
    """
    locks_rows: ClassVar[bool] = True
    """Otherwise a transaction locks the whole database when it writes."""
    writes_two_tables: ClassVar[bool] = False
    """One statement can write to two tables, such as a job and its unique key in `insert_with_key`."""
    reuses_ids: ClassVar[bool] = False
    """The id of the newest row is used again once it is deleted, except in the jobs table."""
    walks_dead_rows: ClassVar[bool] = False
    """A lookup reads every version of its row that an old snapshot keeps alive."""
    has_lagging_reads: ClassVar[bool] = False
    """A plain SELECT can be older than a locking one in the same transaction, at the level that applications use."""
    locks_duplicates: ClassVar[bool] = False
    """An INSERT that finds its key taken keeps a shared lock on that row. See `unique_key_mutex.py`."""

    # --- connections --------------------------------------------------------------------------------------------------

    def translated_query(self, driver: str, query: Mapping[str, Any]) -> Mapping[str, Any]:
        """
        Translate the query options of another driver's URL for our driver.
        """
        return query

    def translated(self, driver: str, given: Mapping[str, Any]) -> AbstractContextManager[dict[str, Any]]:
        """
        Yield another driver's connect arguments, translated for ours. They are valid only inside the block.

        Raises:
            Untranslatable: the connection would lead elsewhere, or be less secure.
        """
        return nullcontext(dict(given))

    def connect(self, connect: Connect, args: Sequence[Any], arguments: dict[str, Any]) -> Any:
        """
        Connect with our driver and a timeout.
        """
        return connect(*args, **arguments)

    @abstractmethod
    def prepare(self, engine: Engine) -> None:
        """
        Configure the connections of the queue's own engine for its statements.
        """

    def begin(self, connection: sa.Connection) -> None:  # noqa: B027  # nothing to do on most
        """
        Make sure that the database has begun SQLAlchemy's transaction, so that a savepoint is a part of it.
        """

    def use_autocommit(self, connection: sa.Connection) -> None:
        """
        Put one of the queue's own connections into autocommit mode, which saves round trips.
        """
        connection.execution_options(**{AUTOCOMMIT: True})

    def file_of(self, connection: sa.Connection) -> str | None:
        """
        The path of the database's file. None for a server.
        """
        return None

    def listen(
        self, engine: Engine, tables: Tables, worker: Subscriber, wakeup: socket.socket, force: bool = False
    ) -> Listener | None:
        """
        Open a listener for new jobs. Returns None if the database has nothing like that.

        Args:
            force: also behind what looks like a pooler.
        """
        return None

    def announce_output(self, connection: sa.Connection, tables: Tables, job_ids: Sequence[int]) -> None:  # noqa: B027
        """
        At the commit, tell the followers of these jobs that there is new output, if the database can.
        """

    def listen_for_output(  # noqa: B027
        self, engine: Engine, tables: Tables, hear: Callable[[Collection[int]], object], stop: threading.Event
    ) -> None:
        """
        Call `hear` with the announced jobs until `stop` is set. Returns at once if nothing can be heard.
        """

    # --- connections of the application -------------------------------------------------------------------------------

    def check_transactional(self, connection: sa.Connection) -> None:
        """
        Ask the driver, without a round trip, whether what is written here commits and rolls back with the caller's
        work.

        Raises:
            NotTransactional: it would be committed at once, or could outlive the caller's rollback.
        """
        if _in_autocommit(driver_connection(connection)) or _in_autocommit(connection.connection.dbapi_connection):
            raise NotTransactional(
                "this connection is in autocommit: the change would commit at once, even if your work is rolled back; "
                "use a connection with transactions (no isolation_level='AUTOCOMMIT')"
            )

    def writing(self, connection: sa.Connection) -> AbstractContextManager[None]:
        """
        Must surround the queue's statements on an application's connection.
        """
        follow_failovers(connection.engine)
        return nullcontext()

    def lock_for_writing(self, connection: sa.Connection, tables: Tables) -> None:
        """
        Take SQLite's write lock. Call it before a read that a write follows.

        On SQLite a transaction that has already read fails at once if it has to wait for the lock.
        """
        if not self.locks_rows:
            connection.execute(sa.delete(tables.keys).where(sa.false()))

    def without_waiting(self, connection: sa.Connection) -> AbstractContextManager[None]:
        """
        Inside the block, a statement that meets a locked row fails as soon as the server allows.

        The caller has to roll back then.
        """
        return nullcontext()

    def holds_write_lock(self, connection: sa.Connection) -> bool:
        """
        Whether every other writer certainly has to wait for this connection's transaction.
        """
        return False

    def guard(self, connection: sa.Connection) -> None:
        """
        Invalidate a transactional handler's connection after an error that makes it unsafe, such as a failover.
        """
        follow_failovers(connection.engine)

    def remembers_reads(self, connection: sa.Connection) -> bool:
        """
        Whether this transaction conflicts with writers of any table or index page that it has read (SERIALIZABLE).

        If so, find rows by PostgreSQL's ctid.
        """
        return False

    def avoiding_scans(self, connection: sa.Connection) -> AbstractContextManager[None]:
        """
        In a handler's transaction: find rows by their keys inside the block, where a table scan would cause conflicts.
        """
        return nullcontext()

    def avoiding_sorts(self, connection: sa.Connection) -> AbstractContextManager[None]:
        """
        Inside the block, make ORDER BY use an index, even if the statistics say that the table is empty.
        """
        return nullcontext()

    def has_strict_snapshots(self, connection: sa.Connection) -> bool:
        """
        Whether changing a row fails in this transaction if another has changed it since the snapshot.
        """
        return False

    def check_snapshot(self, connection: sa.Connection, *tables: sa.Table, at_any_level: bool = False) -> None:  # noqa: B027
        """
        Raise a serialization failure if the transaction's snapshot predates a rewrite of one of these tables.

        Such a snapshot sees the table as empty. So call it after a read, before a missing row decides anything in the
        application's transaction. InnoDB raises by itself.

        Args:
            at_any_level: also check if the level seems to be READ COMMITTED, as a handler may have changed it in SQL.
        """

    def session_id(self, connection: sa.Connection) -> int | None:
        """
        The server's id of the session that this transaction runs in. None without a server.
        """
        return None

    def plan_comment(self) -> str:
        """
        A changing SQL comment that forces a new plan on the application's connections. Empty where not needed.
        """
        return ""

    def commit_without_flush(self) -> str:
        """
        An always-true SQL condition that, where possible, lets its transaction commit without waiting for the disk.
        """
        return "1 = 1"

    def stored_timestamp(self, timestamp: datetime) -> Any:
        """
        An aware datetime as the driver stores it in a column.
        """
        return f"{timestamp.astimezone(UTC):%Y-%m-%d %H:%M:%S.%f}"

    def storable(self, connection: sa.Connection, text: str) -> str:
        """
        Escape the characters that this database cannot store.
        """
        return text

    def max_row_bytes(self, connection: sa.Connection) -> tuple[int, str]:
        """
        The size limit for one row's values, and its reason for error messages.
        """
        return 250 * 2**20, "a worker has to hold them in memory"

    def version_problem(self, dialect: sa.Dialect) -> str | None:
        """
        A message if the server is too old in a way that a failing statement would not reveal.
        """
        return None

    @abstractmethod
    def reporting(self, connection: sa.Connection, milliseconds: int | None) -> AbstractContextManager[None]:
        """
        Inside the block, allow table scans, and interrupt statements after `milliseconds`.
        """

    def connection_limits(self, connection: sa.Connection) -> Mapping[str, int | None]:
        """
        The limits on this user's connections, by the names of their settings. Only positive ones apply.
        """
        return {}

    def findings(self, connection: sa.Connection, tables: Tables) -> Iterator[tuple[str, str]]:
        """
        For `doctor`: yield each problem with this database's settings or state, and its fix.
        """
        yield from ()

    def old_transactions(self, connection: sa.Connection) -> Iterator[tuple[str, str]]:
        """
        Yield a problem and its fix for each transaction that has blocked the cleanup of dead rows for a minute.
        """
        yield from ()

    def text_literal(self, text: str) -> str:
        """
        Quote ASCII text as a SQL literal that no session setting affects.
        """
        return "'" + text.replace("'", "''") + "'"

    def wakeup_sql(self, tables: Tables, queue: str) -> str | None:
        """
        A statement that tells idle workers of a new job at the commit, and reads none of the tables.
        """
        return None

    def other_schemas(self, connection: sa.Connection, tables: Tables) -> Sequence[str]:
        """
        The other schemas of this database in which the user can read tables named like the queue's.
        """
        return ()

    def oldest_snapshot(self, connection: sa.Connection) -> tuple[int, int]:
        """
        On PostgreSQL, the oldest transaction id that a snapshot still needs, and the next id to be assigned.
        """
        return 0, 0

    def writers(self, connection: sa.Connection, table: sa.Table) -> set[str | None]:
        """
        On PostgreSQL, the ids of the open transactions that write to a table. None stands for unidentifiable ones.
        """
        return {None}

    # --- rows by their keys -------------------------------------------------------------------------------------------

    def among(self, column: sa.ColumnElement[Any]) -> sa.ColumnElement[bool]:
        """
        Whether the column's value is in the parameter `ids`, a list of at most 500.
        """
        # Numbers are written into the statement: a parameter each takes longer than all that the server does with it.
        return column.in_(sa.bindparam("ids", expanding=True, literal_execute=isinstance(column.type, sa.BigInteger)))

    def joined_by_id(
        self, table: sa.Table, types: Mapping[str, Any], *, by_ctid: bool = False
    ) -> tuple[Query, sa.FromClause]:
        """
        Join a table by id to rows passed as JSON. Returns a SELECT without columns, and the JSON rows' alias.

        Their columns are `types`, with the id first. The parameter `ids` must list the same ids.

        Args:
            by_ctid: find the only row by the parameter `ctid`. See `remembers_reads`.
        """
        listed = json_rows(types)
        return sa.select().select_from(listed, table).where(table.c.id == listed.c.id), listed

    def index_hint(self, index: str) -> str:
        """
        An index hint to put after a table's name in SQL text, where reading another index would lock other rows.
        """
        return ""

    def lock(self, query: Query, *, wait: bool = False) -> Query:
        """
        Lock the rows that a query finds. Rows that others have locked are skipped, unless `wait` is set.
        """
        return query.with_for_update(skip_locked=not wait)

    def lock_by_key(self, query: Query, table: sa.Table, *, wait: bool = False) -> Query:
        """
        Make a query lock the rows whose primary keys are in the parameter `ids`, in key order, as `lock` does.
        """
        (key,) = table.primary_key.columns
        return self.lock(query.where(self.among(key)).order_by(key), wait=wait)

    def has_local_locks(self, connection: sa.Connection) -> bool:
        """
        Whether other nodes accept writes too, and do not see the row locks of this one. That is so on Galera.
        """
        return False

    def replicate_locks(self, connection: sa.Connection, table: sa.Table, keys: Collection[str]) -> None:  # noqa: B027
        """
        On Galera, make this transaction conflict with any on another node that changes these locked rows.

        The rows are in the keys or the turns table, and keep their values.
        """

    def delete_by_key(self, table: sa.Table) -> sa.Executable:
        """
        DELETE of the rows whose primary keys are in the parameter `ids`.
        """
        return built_for(table, (self, "delete"), lambda: self._delete_by_key(table))

    def _delete_by_key(self, table: sa.Table) -> sa.Executable:
        (key,) = table.primary_key.columns
        return sa.delete(table).where(self.among(key))

    # --- finding due jobs ---------------------------------------------------------------------------------------------

    @abstractmethod
    def find_fair_keys(
        self, connection: sa.Connection, tables: Tables, after: str, before: str, limit: int
    ) -> Sequence[Any]:
        """
        The first fair keys in this range that have due jobs, each with the earliest due time as text.

        Hops from key to key in the index.
        """

    @abstractmethod
    def seconds_ago(self, seconds: int) -> str:
        """
        The SQL for the time so many seconds before the statement.
        """

    @abstractmethod
    def lock_fair_shares(
        self,
        connection: sa.Connection,
        tables: Tables,
        lane: tuple[str, int],
        shares: Sequence[FairShare],
        skip: Sequence[int],
        *,
        condition: str | None,
    ) -> Sequence[Any]:
        """
        Lock the first due jobs of each fair key that meet the SQL `condition`, skipping locked ones.

        Returns their ids and keys.
        """

    @abstractmethod
    def find_lanes(self, connection: sa.Connection, tables: Tables, queues: Sequence[str]) -> Sequence[Any]:
        """
        The lanes of these queues, or of all if none is named: queue, priority, `next_at` (when its first row may be
        claimed) and `now`.

        Reads a few index entries for each lane, however long the lanes are.
        """

    # --- writing ------------------------------------------------------------------------------------------------------

    def insert_if_absent(self, connection: sa.Connection, table: sa.Table, values: Mapping[str, Any]) -> bool:
        """
        Insert a row unless its key is taken. Returns whether it was written. Waits for an open transaction that
        inserted the same key.
        """
        # inline: without it SQLAlchemy asks for the key back. Without preserve_rowcount a closed cursor may have
        # forgotten the count.
        statement: sa.Insert = self.insert(table).values(dict(values)).on_conflict_do_nothing().inline()
        return connection.execute(statement, execution_options={"preserve_rowcount": True}).rowcount == 1

    def insert_missing(
        self,
        connection: sa.Connection,
        table: sa.Table,
        rows: Sequence[Mapping[str, Any]],
        *,
        update: tuple[str, ...] = (),
    ) -> None:
        """
        Insert the rows whose primary keys do not exist yet.

        Waits for open transactions that have inserted the same keys, so sort the rows by key.

        Args:
            update: the columns to overwrite in existing rows.
        """
        self._insert_rows(connection, table, rows, update)

    def _insert_rows(
        self,
        connection: sa.Connection,
        table: sa.Table,
        rows: Sequence[Mapping[str, Any]],
        update: tuple[str, ...] | None,
    ) -> None:
        """
        Insert rows with one statement, in their order. With `update=None` a conflict is an error.
        """
        names = tuple(rows[0])

        def build() -> sa.Insert:
            source = sa.select(json_rows({name: table.c[name].type for name in names}))
            # Without a WHERE, SQLite parses ON CONFLICT as the ON of a join.
            insert = self.insert(table).from_select(names, source.where(sa.true()))
            return insert if update is None else on_conflict(insert, update)

        listed = rows_as_json(connection.dialect, table, {name: [row[name] for row in rows] for name in names})
        connection.execute(built_for(table, (self, names, update), build), {"rows": listed})

    def insert_all(self, connection: sa.Connection, table: sa.Table, rows: Sequence[Mapping[str, Any]]) -> None:
        """
        Insert rows. A duplicate key is an error.
        """
        connection.execute(sa.insert(table), rows)

    def insert_new_keys(
        self, connection: sa.Connection, table: sa.Table, keys: Sequence[str], *, locks_taken: bool
    ) -> set[str]:
        """
        Insert rows that have only a primary key, in one statement, and skip existing ones.

        Returns the keys that it has inserted. A database without such a shortcut inserts nothing.

        Args:
            locks_taken: also lock the existing rows, in the same order.
        """
        return set()

    def replace_from(self, table: sa.Table, source: Query) -> sa.Insert:
        """
        An INSERT … SELECT into the columns named by `source`'s labels, which overwrites rows with the same primary key.
        """
        names = source.selected_columns.keys()
        return on_conflict(self.insert(table).from_select(names, source), names)

    def insert_or_lock(self, connection: sa.Connection, table: sa.Table, values: Mapping[str, Any]) -> bool:
        """
        Insert a row unless it exists, for a caller that then changes it. True if it is known to be new.
        """
        return self.insert_if_absent(connection, table, values)

    @abstractmethod
    def id_counter(self, connection: sa.Connection, table: sa.Table) -> int:
        """
        The highest id that the table's counter has handed out, or 0.
        """

    @abstractmethod
    def id_counter_fix(self, connection: sa.Connection, table: sa.Table, used: int) -> str | None:
        """
        The SQL with which an operator raises a table's id counter to `used`. None if it only seemed to be lower.
        """

    def set_id_sequence(self, connection: sa.Connection, table: sa.Table, last: int) -> bool:
        """
        Make the table's sequence continue after this id. Returns False if the database has no sequences.
        """
        return False

    def wakes_by_push(self, connection: sa.Connection) -> bool:
        """
        Whether a push on this connection can wake idle workers of other processes.
        """
        return False


def find_lanes_by_recursion(
    connection: sa.Connection, jobs: str, queues: Sequence[str], *, now: str, next_at: str, seeks_rows: bool = True
) -> Sequence[Any]:
    """
    Find the lanes of these queues, or of all, with a recursive CTE that does one index seek for each lane.

    The recursion never joins the jobs table: PostgreSQL would read a whole backlog for each lane if its statistics
    showed an empty table.

    Args:
        jobs: the table, quoted.
        now, next_at: SQL for the current time, and for reading `available_at`.
        seeks_rows: the server finds `(queue, priority) < (…)` in the index. Otherwise it would read the rest of the
            queue for it.
    """
    same_queue = (
        f"FROM {jobs} AS job WHERE job.queue = lane.queue AND job.priority < lane.priority"
        " ORDER BY job.priority DESC LIMIT 1"
    )
    if queues:
        last = f"FROM {jobs} WHERE queue = :queue_%d ORDER BY priority DESC LIMIT 1"
        seeds = " UNION ALL ".join(f"SELECT :queue_{n}, (SELECT priority {last % n})" for n in range(len(queues)))
        step = f"lane.queue, (SELECT job.priority {same_queue})"
    elif not seeks_rows:
        last = f"FROM {jobs} ORDER BY queue DESC, priority DESC LIMIT 1"
        seeds = f"SELECT (SELECT queue {last}), (SELECT priority {last})"
        before = f"FROM {jobs} AS job WHERE job.queue < lane.queue ORDER BY job.queue DESC, job.priority DESC LIMIT 1"
        step = ", ".join(
            f"COALESCE((SELECT job.{name} {same_queue}), (SELECT job.{name} {before}))"
            for name in ("queue", "priority")
        )
    else:
        # Admits the partial index. PostgreSQL 17 would drop a plain IS NOT NULL, as the column has no NULLs.
        any_queue = "length(job.queue) >= 0"
        last = f"FROM {jobs} AS job WHERE {any_queue} ORDER BY queue DESC, priority DESC LIMIT 1"
        seeds = f"SELECT (SELECT queue {last}), (SELECT priority {last})"
        before = f"""FROM {jobs} AS job WHERE (job.queue, job.priority) < (lane.queue, lane.priority) AND {any_queue}
            ORDER BY job.queue DESC, job.priority DESC LIMIT 1"""
        step = f"(SELECT job.queue {before}), (SELECT job.priority {before})"
    statement = f"""
        WITH RECURSIVE lane (queue, priority) AS (
            SELECT * FROM ({seeds}) AS lasts
            UNION ALL
            SELECT {step} FROM lane WHERE lane.priority IS NOT NULL
        )
        SELECT lane.queue, lane.priority, (
            SELECT {next_at} FROM {jobs} AS first
            WHERE first.queue = lane.queue AND first.priority = lane.priority ORDER BY first.available_at LIMIT 1
        ) AS next_at, {now} AS now
        FROM lane WHERE lane.priority IS NOT NULL"""
    return connection.execute(text(statement), {f"queue_{n}": name for n, name in enumerate(queues)}).all()


def current_password(password: Any) -> str:
    """
    Resolve a password that a driver also accepts as bytes or as a function.
    """
    value = password() if callable(password) else password
    if inspect.isawaitable(value):
        if inspect.iscoroutine(value):
            value.close()
        raise Untranslatable("its password comes from an async function, which needs your event loop")
    return value.decode() if isinstance(value, bytes) else str(value)


def driver_connection(connection: sa.Connection) -> Any:
    """
    The driver's own connection, also where an adapter for asyncio lies between.
    """
    pooled = connection.connection
    return getattr(pooled, "driver_connection", None) or pooled.dbapi_connection


def commits_each_statement(connection: sa.Connection) -> bool:
    """
    Whether the write that a connection has just sent is committed already. Works with any database.
    """
    is_open = getattr(connection.connection.driver_connection, "in_transaction", None)  # SQLite's drivers
    return is_open is False or _in_autocommit(connection.connection.dbapi_connection)


def is_in_transaction(connection: sa.Connection) -> bool:
    """
    False if the transaction has ended, also behind SQLAlchemy's back, as by a commit on the driver's connection.
    """
    if connection.invalidated:  # its writes are lost, not committed
        return True
    if not connection.in_transaction():
        return False
    driver = connection.connection.driver_connection
    if (status := getattr(getattr(driver, "info", None), "transaction_status", None)) is not None:  # psycopg, psycopg2
        return bool(status)
    if (flags := getattr(driver, "server_status", None)) is not None:  # MySQL's drivers
        return bool(flags & 1)
    return getattr(driver, "in_transaction", None) is not False  # SQLite's drivers


def may_have_changed_rows(connection: sa.Connection, cursor: Any) -> bool:
    """
    False if the write that a cursor has just sent has found no row. Works with any database.
    """
    is_counted_later = connection.dialect.name == "sqlite" and cursor.description is not None  # as RETURNING is fetched
    return is_counted_later or cursor.rowcount != 0


def _in_autocommit(driver: Any) -> bool:
    ask = getattr(driver, "get_autocommit", None)  # PyMySQL, mysqlclient, asyncmy, aiomysql
    if callable(ask):
        return bool(ask())
    flag = getattr(driver, "autocommit", None)  # psycopg, psycopg2, pg8000, SQLAlchemy's adapter for asyncpg
    return flag is True
