"""
Taking turns reads a few rows for each job, whatever the server has last counted.
"""

import pytest
import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.backlog import metering as counting_buffers
from tests.support.backlog import prepare
from tests.support.clocks import ManualClock, slow_statements
from tests.support.internals import DONE, Settlement, claim_as_worker, consumer_of, find_limits, registry_of
from tests.support.plans import BOUND, Crowd, analyze, metering


def fill(queue, backlog):
    """Keyless jobs come first: only the search for them reads the backlog, which is why it is throttled."""
    job = queue.job(name="job")(lambda: None)
    limited = queue.job(name="limited", limit=1, priority=1)(lambda: None)
    with queue.begin() as session:
        queue.push_many(session, [job.bind()] * 20 + [job.options(fair_by="large").bind()] * backlog)
        queue.push_many(session, [job.options(fair_by="large", priority=-1).bind()] * (backlog // 10))
        queue.push_many(session, [job.options(fair_by=key).bind() for key in "az" * 20])
        queue.push_many(session, [limited.options(fair_by=key).bind() for key in "aaazzz"])
        queue.push_many(session, [job.options(queue="plain").bind()] * 20)


def take_turns(queue):
    def claim(name, limit, **options):
        return claim_as_worker(
            queue, (name,), limit, 60.0, "worker", find_limits=lambda found: find_limits(registry_of(queue), found), **options
        )

    ManualClock(queue)
    claimed = [*claim("default", 6), *claim("default", 4, prefetch=8), *claim("plain", 5)]
    assert {one.fair_key for one in claimed} >= {"", "default/0/a", "default/0/large", "default/0/z", None}
    consumer_of(queue).writer.settle([Settlement(one, DONE) for one in claimed], worker="worker")


@pytest.mark.slow
@pytest.mark.parametrize("is_analyzed", [False, True])
def test_no_statement_reads_a_backlog(queue, observer, server, is_analyzed):
    fill(queue, 2000)
    queue.claim("plain")
    if is_analyzed:
        analyze(Crowd(queue, observer, server))
    with metering(Crowd(queue, observer, server)) as readings:
        take_turns(queue)
    for reading in (one for one in readings if "fair_key" in one.statement):
        is_skip_scan = server.name in ("mysql", "mariadb") and "GROUP BY" in reading.statement  # it may read the index. Throttled.
        is_by_id = " id IN (" in reading.statement
        assert is_skip_scan or reading.rows <= BOUND, reading
        assert is_by_id or not reading.scans, reading


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("history", ["empty", "vacuumed", "a few jobs after a burst"])
def test_no_statement_depends_on_what_the_last_analyze_saw(fresh_database, history):
    engine = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
    with Queue(fresh_database.url) as queue, engine.connect() as connection:
        queue.metadata.create_all(connection)
        prepare(connection, history)
        fill(queue, 20_000)
        with counting_buffers(connection) as costly:
            take_turns(queue)
    assert costly == {}


@pytest.mark.slow
@pytest.mark.databases("mysql", "mariadb")
def test_a_claim_does_not_read_the_keys_of_other_lanes_if_the_table_was_last_seen_empty(fresh_database, server):
    """MySQL chooses the same plan with fresh statistics, now and then, if one lane has nearly all rows."""
    engine = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
    with Queue(fresh_database.url) as queue, engine.connect() as connection:
        queue.metadata.create_all(connection)
        connection.exec_driver_sql("ALTER TABLE sqlqueue_jobs STATS_AUTO_RECALC = 0")
        fill(queue, 2000)
        connection.exec_driver_sql("FLUSH TABLE sqlqueue_jobs")  # loads the stored statistics, as a restart does
        with metering(Crowd(queue, engine, server)) as readings:
            take_turns(queue)
    assert max(one.rows for one in readings if "AS keyed" in one.statement) <= BOUND


def test_claims_seldom_ask_for_keys_where_that_is_slow(queue):
    """Under an old snapshot the question passes over all finished jobs with keys."""
    job, clock, asking = queue.job(name="job")(lambda: None), ManualClock(queue), "fair_key >"
    with queue.begin() as session:
        queue.push_many(session, [job.bind()] * 100)

    def claim():
        clock.now += 0.1
        (delivery,) = claim_as_worker(queue, ("default",), 1, 60.0, "worker", best_effort=True)
        return delivery

    began = clock.now
    with slow_statements(queue, clock, 0.1, asking):
        for _ in range(40):
            claim()
    assert clock.now - began - 40 * 0.1 < (clock.now - began) / 10 + 2 * 0.1, "a tenth of the time, after two that show the cost"
    with queue.begin() as session:
        job.options(fair_by="newcomer").push(session)
    assert "default/0/newcomer" in {claim().fair_key for _ in range(25)}
