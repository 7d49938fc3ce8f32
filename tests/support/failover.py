"""
Connections to a primary that has become read-only.
"""

from contextlib import ExitStack

import pytest
import sqlalchemy as sa

from tests.support.workers import jobs, make_due, work_off

WRITE = sa.text("DELETE FROM sqlqueue_keys")


def demote(engine):
    """Fill the pool with read-only connections."""
    statement = "SET default_transaction_read_only = on" if engine.dialect.name == "postgresql" else "SET SESSION TRANSACTION READ ONLY"
    with ExitStack() as stack:
        for _ in range(5):
            connection = stack.enter_context(engine.connect())
            connection.exec_driver_sql(statement)
            connection.commit()


def work_off_without_delays(queue, observer):
    """A job that got no transaction is due again after a second."""
    for _ in range(20):
        work_off(queue)
        if not jobs(observer, queue):
            return
        make_due(observer, queue)
    pytest.fail("its jobs come back for ever")
