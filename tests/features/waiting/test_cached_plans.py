"""
PostgreSQL keeps the plans that it has made for almost empty tables. They have to serve a backlog too.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import DONE, ClaimRequest, Settlement, consumer_of, find_limits, own_database, registry_of

ROWS_READ = "SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables"


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("options", [{"limit": 1}, {"ordered_by": "a"}], ids=min)
@pytest.mark.parametrize("counted", [0, 20])
def test_a_handover_reads_a_few_rows(fresh_database, options, counted):
    with Queue(fresh_database.url) as queue:
        consumer, job = consumer_of(queue), queue.job(name="job", **options)(lambda: None)
        engine = own_database(queue).engine
        queue.metadata.create_all(engine)
        request = ClaimRequest((), 999, 600, "worker", find_limits=lambda jobs: find_limits(registry_of(queue), jobs))

        def push_and_park(count):
            with queue.begin() as session:
                queue.push_many(session, [job.bind()] * count)
            return consumer.source.claim(request)

        def hand_over(running):
            (successor,) = consumer.writer.settle([Settlement(running, DONE)], worker="worker", handover=request).successors
            return successor

        claimed = push_and_park(counted)
        with sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT").connect() as connection:
            connection.exec_driver_sql("VACUUM ANALYZE")
        (running,) = claimed + push_and_park(20 - counted)
        for _ in range(15):
            running = hand_over(running)
        push_and_park(900)
        read = []
        for name in ("before_cursor_execute", "after_cursor_execute"):
            sa.event.listen(
                engine, name, lambda _, cursor, sql, *rest: read.append((sql, *cursor.connection.execute(ROWS_READ).fetchone()))
            )
        hand_over(running)
        assert read
        assert not [sql for (sql, before), (_, after) in zip(read[::2], read[1::2], strict=True) if after - before > 50]
