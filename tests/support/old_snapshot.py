"""
An old snapshot on PostgreSQL, under which busy order keys and limits move into the journal.
"""

from __future__ import annotations

from contextlib import contextmanager
from unittest.mock import patch

import sqlalchemy as sa

from tests.support.internals import consumer_of, journal, old_snapshots, postgresql, tables_of

NO_SNAPSHOT = postgresql.PostgreSQL, "oldest_snapshot", lambda *arguments: (2**62, 2**62)
"""A patch. On a shared server any other test's open write counts as a snapshot. `test_journal_rules.py` lets a real one end."""


@contextmanager
def old_snapshot(url):
    engine = sa.create_engine(url, poolclass=sa.NullPool)
    with engine.connect().execution_options(isolation_level="REPEATABLE READ") as report:
        report.exec_driver_sql("SELECT 1")
        with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql(
                f"DO $$ BEGIN FOR n IN 0..{old_snapshots.MIN_XID_AGE} LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
            )
        yield


def look(queue, worker=None):
    """What a busy worker does every second, but without the repair. By default for `queue.claim()`."""
    consumer = consumer_of(queue) if worker is None else worker.services.consumer
    consumer.watch.has_seen_keys = True
    return consumer.repairs.watch()


def look_without_snapshot(queue):
    with patch.object(*NO_SNAPSHOT):
        return look(queue)


def forwarded(observer, queue):
    """The keys of the rows that are forwarded."""
    tables = tables_of(queue)
    with observer.connect() as connection:
        queries = (sa.select(table.c.key).where(table.c.job_id == journal.FORWARDED) for table in (tables.turns, tables.keys))
        return [key for query in queries for key in connection.scalars(query)]
