"""
Compares the ledger with what the pattern's page has promised. Of the queue it asks only which jobs have failed.
"""

import json
import time
from collections import Counter

import sqlalchemy as sa
from sqlalchemy.pool import NullPool

from tests.bad_days.patterns import ledger
from tests.bad_days.table import Promise
from tests.support.process_list import process_table
from tests.support.workers import eventually


def check(shop, day, struck):
    pattern = shop.pattern
    effects = Counter(ledger.notes("sent", shop.folder) + shop.database.committed("SELECT order_id, part FROM entries"))
    failures = shop.queue.failed.list()
    failed = {json.loads(job.payload)["order"] for job in failures}
    compensated = [order for order, _ in ledger.notes("compensated", shop.folder)]

    assert sorted(compensated) == (sorted(failed) if pattern.apologizes else []), f"orders {compensated} are compensated"
    may_fail = struck if day in pattern.may_fail_on else set()
    assert failed <= may_fail, f"jobs have failed without a reason of their own: {[(job.id, job.error_message) for job in failures]}"
    for order in shop.orders:
        counts = [effects[order, part] for part in ledger.PARTS]
        assert order in failed or all(counts), f"order {order} is done without all its work: {counts}"
        is_repeated_by_hand = day == "operator" and order in struck
        if pattern.promise is Promise.EXACTLY_ONCE or (pattern.promise is Promise.AT_MOST_ONCE and not is_repeated_by_hand):
            assert max(counts) <= 1, f"order {order} has repeated an effect: {counts}"
        if pattern.promise is Promise.ALL_OR_NOTHING:
            assert len(set(counts)) == 1, f"another run has committed writes of order {order}: {counts}"
        assert order in struck or max(counts) == 1, f"the sound order {order} has repeated an effect: {counts}"

    assert shop.worker.poll() is None, "the worker has exited"
    eventually(lambda: not has_open_transaction(shop.database), "the idle worker has no open transaction")


def has_open_transaction(database):
    engine = sa.create_engine(database.url, poolclass=NullPool)
    if database.name == "postgresql":
        query = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND state LIKE 'idle in transaction%'"
    elif database.name == "sqlite":
        with engine.connect() as connection:  # an open transaction shows only as the write lock
            try:
                connection.exec_driver_sql("BEGIN IMMEDIATE")
            except sa.exc.OperationalError:
                return True
        return False
    else:
        time.sleep(0.11)  # InnoDB refreshes `innodb_trx` only when nobody has read it for 0.1 s
        sessions = f"SELECT id FROM {process_table(engine)} WHERE db = DATABASE() AND id <> CONNECTION_ID()"
        query = f"SELECT 1 FROM information_schema.innodb_trx WHERE trx_mysql_thread_id IN ({sessions})"
    return bool(database.committed(query))
