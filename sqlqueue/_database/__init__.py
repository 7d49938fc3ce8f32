"""
The schema, connections and transactions.

`dialects/` has what differs between databases, apart from the column types in the schema and the statements in
`_driver/`.

`database_of(dialect)` finds the class of a database. `now()` and `after()` are its clock. `kind_of(error)` says what an
error means.
"""

from .connections.connecting import SLOW_CONNECT
from .connections.engines import consumer_engine, producer_engine
from .dialects.base import (
    MAX_IDS_PER_STATEMENT,
    CannotListen,
    Database,
    Listener,
    Subscriber,
    in_groups,
    schema_of,
    table_name,
)
from .dialects.failover import disconnect_during, failover_during, follow_failovers
from .dialects.mysql import by_fair_index, by_ordered_index, by_primary_key, by_ready_index
from .dialects.notifications import channel_of, queue_list, wake_row_of, wake_sleepers
from .dialects.sqlite import READS
from .dialects.urls import OFFLINE_URLS, consumer_url, database_label, database_of, missing_file
from .errors import DATABASE_ERRORS, ErrorKind, first_line, is_failover, is_temporary, kind_of
from .expressions import after, before, json_rows, microseconds, now, now_read, rows_as_json
from .statements import (
    delete_by_keys,
    has_output,
    has_steps,
    lock_or_insert,
    read_by_keys,
    read_clock,
    update_row,
    wake_other_workers,
    wake_workers,
)

__all__ = [
    "DATABASE_ERRORS",
    "MAX_IDS_PER_STATEMENT",
    "OFFLINE_URLS",
    "READS",
    "SLOW_CONNECT",
    "CannotListen",
    "Database",
    "ErrorKind",
    "Listener",
    "Subscriber",
    "after",
    "before",
    "by_fair_index",
    "by_ordered_index",
    "by_primary_key",
    "by_ready_index",
    "channel_of",
    "consumer_engine",
    "consumer_url",
    "database_label",
    "database_of",
    "delete_by_keys",
    "disconnect_during",
    "failover_during",
    "first_line",
    "follow_failovers",
    "has_output",
    "has_steps",
    "in_groups",
    "is_failover",
    "is_temporary",
    "json_rows",
    "kind_of",
    "lock_or_insert",
    "microseconds",
    "missing_file",
    "now",
    "now_read",
    "producer_engine",
    "queue_list",
    "read_by_keys",
    "read_clock",
    "rows_as_json",
    "schema_of",
    "table_name",
    "update_row",
    "wake_other_workers",
    "wake_row_of",
    "wake_sleepers",
    "wake_workers",
]
