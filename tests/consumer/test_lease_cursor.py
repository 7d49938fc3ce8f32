"""
On PostgreSQL the lease goes straight to the driver's cursor. These tests have no listener for statements, which would turn that off.
"""

import pytest
import sqlalchemy as sa
from psycopg.types.string import TextLoader

from tests.support.internals import cursors, own_database
from tests.support.rows import cut
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("postgresql")


def test_a_row_that_the_driver_cannot_read_does_not_stop_the_others(queue):
    class Failing(TextLoader):
        def load(self, data):
            if b"huge" in bytes(data):
                raise MemoryError
            return super().load(data)

    sa.event.listen(own_database(queue).engine, "checkout", lambda connection, *_: connection.adapters.register_loader("text", Failing))
    ran = []
    job = queue.job(name="job")(lambda note: ran.append(note))
    job.enqueue_now("huge")
    job.enqueue_now("small")
    work_off(queue)
    assert ran == ["small"]


def test_a_disconnect_is_translated_and_shows_no_parameters(queue, observer):
    with own_database(queue).engine.connect() as connection:
        connection.begin()
        cut(observer)(connection)
        with pytest.raises(sa.exc.OperationalError) as raised:
            cursors.fetch_all(connection, "SELECT %(secret)s", {"secret": "hunter2"})
    assert raised.value.connection_invalidated
    assert "hunter2" not in str(raised.value)


def test_the_first_statement_begins_the_transaction(engine):
    """Otherwise `commit` would send nothing."""
    with engine.connect() as connection:
        cursors.fetch_all(connection, "SELECT 1", {})
        assert connection.in_transaction()
