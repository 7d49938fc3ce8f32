"""
Claims and settlements read a few rows, however many others there are.

What is measured is what the servers say about the very statements that are sent: counters of rows read on MySQL and MariaDB,
EXPLAIN ANALYZE on PostgreSQL, the query plan on SQLite.
"""

from __future__ import annotations

import functools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Connection, Engine, create_engine, event
from sqlalchemy.pool import NullPool

from sqlqueue import Delivery, Queue, Reason
from sqlqueue.install import migrate
from sqlqueue.migrations.v3 import LANES
from tests.support import large_tables
from tests.support.backlog import HISTORIES, costly_statements
from tests.support.internals import (
    DONE,
    UNTIL_STARTED,
    Failure,
    Outcome,
    Quarantine,
    Settlement,
    after,
    again_in,
    claim_as_worker,
    complete_in_handler,
    consumer_of,
    database_of,
    failing,
    held,
    lock_delivery,
    own_database,
    registry_of,
    renew_leases,
    start,
    sweep_keys,
    tables_of,
)
from tests.support.plans import BOUND, Crowd, Reading, analyze, metering
from tests.support.rows import PATIENCE, Trap, at_commit, can_lock_rows, listening, put, put_each, put_key, statements_of
from tests.support.servers import Database, Server
from tests.support.workers import work_off

SCHEDULED, HELD, OTHER_QUEUES, READY = 200_000, 10_000, 1_000, 600
KEYS = 10_000
DAY = 86_400_000_000


@pytest.fixture(scope="module")
def crowd(server: Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Crowd]:
    file = tmp_path_factory.mktemp("crowd") / "queue.db"
    database = Database("sqlite", f"sqlite:///{file}") if server.url is None else server.create_database()
    observer = create_engine(database.url, poolclass=NullPool, enable_from_linting=False)  # digits are crossed on purpose
    queue = Queue(database.url)
    queue.metadata.create_all(observer)
    fill(queue, observer)
    yield Crowd(queue, observer, server)
    queue.close()
    observer.dispose()
    if server.url is not None:
        server.drop_database(database)


def fill(queue: Queue, observer: Engine) -> None:
    """Numbers from digits: the same statement on every server, and nothing goes through the network."""
    jobs = tables_of(queue).jobs
    digits: Any = sa.union_all(*(sa.select(sa.literal_column(str(digit)).label("d")) for digit in range(10)))
    places: list[Any] = [digits.subquery(f"place{n}") for n in range(6)]
    numbers: Any = functools.reduce(lambda left, right: left.join(right, sa.true()), places)
    number: Any = sum((place.c.d * 10**n for n, place in enumerate(places[1:], 1)), places[0].c.d)
    held = {"reserved_until": after(DAY), "reserved_by": sa.literal("somebody"), "reserved_token": sa.literal("token")}
    kinds: list[tuple[int, Any, int, int, dict[str, Any]]] = [
        (SCHEDULED, sa.literal("default"), 5, DAY, {}),
        (HELD, sa.literal("default"), 0, DAY, held),
        (OTHER_QUEUES, sa.literal("other-") + sa.cast(number, sa.String(10)), 0, -DAY, {}),
        (READY, sa.literal("default"), 0, -1_000_000, {}),
    ]
    with observer.begin() as connection:
        for count, name, priority, due, more in kinds:
            values = {
                "queue": name,
                "name": sa.literal("job"),
                "payload": sa.literal("{}"),
                "priority": sa.literal(priority),
                "attempts": sa.literal(0),
                "max_attempts": sa.literal(5),
                "due_at": after(due),
                "available_at": after(due),
                "created_at": after(due),
            } | more
            source = sa.select(*(value.label(column) for column, value in values.items())).where(number < count)
            connection.execute(sa.insert(jobs).from_select(list(values), source.select_from(numbers)))
        for name, expires in (("held-", sa.null()), ("kept-", after(DAY))):
            source = sa.select(sa.literal(name) + sa.cast(number, sa.String(10)), expires).where(number < KEYS)
            connection.execute(sa.insert(tables_of(queue).keys).from_select(["key", "expires_at"], source.select_from(numbers)))


# --- meters -----------------------------------------------------------------------------------------------------------


def assert_bounded(what: str, readings: list[Reading]) -> None:
    assert readings, what
    # A group is locked in the order of its ids; PostgreSQL may sort that handful. What looks for jobs never sorts.
    sortable = 0 if what.startswith(("a claim", "the look")) else 10
    for reading in readings:
        assert reading.scans == [], f"{what}: {reading.statement}"
        assert reading.rows <= BOUND, f"{what}: {reading.rows} rows read by {reading.statement}"
        assert reading.sorted_rows <= sortable, f"{what}: {reading.sorted_rows} rows sorted by {reading.statement}"


# --- tests --------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_everything_that_a_consumer_does_reads_a_few_rows(crowd: Crowd) -> None:
    """Also before anybody has told the server how full the table is."""
    consumer = consumer_of(crowd.queue)
    failure = Failure(Reason.EXCEPTION, "ValueError", "no")

    def settle(outcome: Outcome, keyed: bool = False) -> None:
        group = [Settlement(replace(one, unique=keyed), outcome) for one in crowd.queue.claim("default", limit=10)]
        assert len(consumer.writer.settle(group, worker="worker").settled) == 10

    def renew() -> None:
        leases = [(one.id, one.token) for one in crowd.queue.claim("default", limit=10)]
        assert len(renew_leases(own_database(crowd.queue), leases, 600)[0]) == 10

    def let_start() -> None:
        (delivery,) = crowd.queue.claim("default")
        keys = tables_of(crowd.queue).keys
        put_key(crowd.observer, crowd.queue, delivery.id, f"until-{delivery.id}")
        with crowd.observer.begin() as connection:
            connection.execute(keys.update().where(keys.c.key == f"until-{delivery.id}").values(owner=UNTIL_STARTED))
        assert own_database(crowd.queue).write(lambda connection: start(connection, tables_of(crowd.queue), delivery.id, delivery.token))

    operations: dict[str, Callable[[], object]] = {
        "the look for lanes": lambda: consumer.source.due_in(("default",)),
        "a claim": lambda: crowd.queue.claim("default", limit=10),
        "a claim in two queues": lambda: crowd.queue.claim(["other-77", "default"], limit=10),
        "a claim beside a reclaimed job": lambda: claim_as_worker(crowd.queue, ("default",), 10, 60.0, "w", Quarantine.ABANDONED),
        "a claim beside a last attempt": lambda: claim_as_worker(crowd.queue, ("default",), 10, 60.0, "w", Quarantine.LAST_ATTEMPT),
        "a claim in an empty queue": lambda: crowd.queue.claim("nothing", limit=10),
        "letting a job start that holds a key until then": let_start,
        "completing": lambda: settle(DONE),
        "completing with keys": lambda: settle(DONE, keyed=True),
        "releasing": lambda: settle(again_in(3600, "no")),
        "failing": lambda: settle(failing(failure)),
        "renewing": renew,
        "sweeping keys": lambda: sweep_keys(crowd.queue),
    }
    for state in ("as filled", "analyzed"):
        for name, operation in operations.items():
            with metering(crowd) as readings:
                operation()
            assert_bounded(f"{name}, {state}", readings)
        analyze(crowd)


def test_a_look_at_all_queues_reads_a_few_rows(queue: Queue, observer: Engine, server: Server) -> None:
    """Also when the server has counted an empty table, as it does while the workers keep up."""
    if server.name == "postgresql":
        with observer.connect() as connection:
            connection.exec_driver_sql("ANALYZE sqlqueue_jobs")
    put_each(observer, queue, [{"queue": f"q{n % 3}", "priority": n % 2} for n in range(3000)])
    with metering(Crowd(queue, observer, server)) as readings:
        assert consumer_of(queue).source.due_in(()) is not None
    assert readings
    assert sum(reading.rows for reading in readings) <= BOUND


@pytest.mark.integration
def test_a_retry_reads_a_few_rows(crowd: Crowd) -> None:
    deliveries = crowd.queue.claim("default", limit=3)
    for delivery in deliveries:
        crowd.queue.fail(delivery, "no")
    large_tables.fill(crowd.observer, crowd.queue, "failed", 3000, first=10**6, queue="other")  # a planner may read three rows whole
    analyze(crowd)
    with metering(crowd) as readings:
        assert crowd.queue.failed.retry(id=[delivery.id for delivery in deliveries[:2]]) == 2
    # SQLAlchemy measures the INSERT like the rest, and explaining one is no reading.
    # The list of workers is read whole, and does not grow with the jobs.
    assert_bounded("a retry", [reading for reading in readings if not reading.statement.startswith("SELECT sqlqueue_workers.queues")])


@pytest.mark.parametrize("analyzed_rows", [None, 0, 2])
@pytest.mark.parametrize("source", ["jobs", "failed"])
def test_copying_many_rows_looks_at_each_a_few_times(
    fresh_database: Database, server: Server, source: str, analyzed_rows: int | None
) -> None:
    """Keeping jobs and retrying failed ones both join a table to a list, whatever the last ANALYZE saw."""
    count, observer = 150, create_engine(fresh_database.url, poolclass=NullPool)
    with Queue(fresh_database.url) as queue:
        queue.metadata.create_all(observer)
        crowd, tables = Crowd(queue, observer, server), tables_of(queue)
        kept = queue.chunked(name="kept", size=count, keep=60)(lambda numbers: None)
        if analyzed_rows is not None:
            if analyzed_rows:
                large_tables.fill(observer, queue, source, analyzed_rows, first=10**6, queue="other")
            analyze(crowd, getattr(tables, source).name)
        large_tables.fill(observer, queue, source, 3000, first=10**7, queue="other")
        with queue.begin() as session:
            queue.push_many(session, map(kept.bind, range(count)))
        failed = queue.claim("default", limit=count) if source == "failed" else []
        for delivery in failed:
            queue.fail(delivery, "no")
        with metering(crowd) as readings:
            if source == "failed":
                assert queue.failed.retry(id=[delivery.id for delivery in failed]) == count
            else:
                work_off(queue, queues=["default"])
                assert len(queue.finished.list(limit=1000)) == count
    target = tables.jobs if source == "failed" else tables.finished
    copies = [reading for reading in readings if f"INTO {target.name} " in reading.statement]
    assert copies
    assert [scan for reading in copies for scan in reading.scans] == []
    assert sum(reading.rows + reading.compared_rows for reading in copies) <= 4 * count


@pytest.mark.databases("postgresql")
def test_statements_that_the_driver_has_prepared_keep_their_plans(crowd: Crowd) -> None:
    """After some executions the server may plan for any limit, and a tenth of the table is what it guesses."""
    crowd.queue.close()
    before = table_scans(crowd)
    for _ in range(30):
        (delivery,) = crowd.queue.claim("default")
        crowd.queue.renew(delivery, lease=600)
        crowd.queue.complete(delivery)
    crowd.queue.close()  # a session that ends reports its counters
    until = time.monotonic() + PATIENCE
    while table_scans(crowd)[1] < before[1] + 90:
        assert time.monotonic() < until
        time.sleep(0.05)
    assert table_scans(crowd)[0] == before[0]


def table_scans(crowd: Crowd) -> tuple[int, int]:
    with crowd.observer.connect() as connection:
        row = connection.exec_driver_sql("SELECT seq_scan, idx_scan FROM pg_stat_user_tables WHERE relname = 'sqlqueue_jobs'").one()
        return row.seq_scan, row.idx_scan


def test_a_claim_that_is_under_way_keeps_no_other_from_its_jobs(queue: Queue, observer: Engine, engine: Engine) -> None:
    """InnoDB locks what it reads: where it has to sort, the first claim locks all."""
    if not can_lock_rows(engine):
        pytest.skip("one transaction at a time writes here")
    kinds = [{"queue": f"q{n % 3}", "priority": n % 5, "due_in": -60 + n % 7} for n in range(300)]
    put_each(observer, queue, kinds)
    queues = ["q1", "q2", "q0"]
    consumer_of(queue).source.due_in(tuple(queues))
    others: list[int] = []
    second_is_done = threading.Event()

    def second(connection: Connection) -> None:
        def claim() -> None:
            others.extend(delivery.id for delivery in other.claim(queues, limit=2))
            second_is_done.set()

        threading.Thread(target=claim).start()
        assert second_is_done.wait(PATIENCE)

    other = Queue(engine)
    with at_commit(own_database(queue).engine, Trap(second)):
        first = [delivery.id for delivery in queue.claim(queues, limit=2)]
    assert len(set(first) | set(others)) == 4
    other.close()


def test_payloads_are_read_for_the_jobs_that_are_taken_only(queue: Queue, observer: Engine) -> None:
    put(observer, queue, 40, payload='{"text": "' + "x" * 200_000 + '"}')
    fetched: list[int] = []
    engine = own_database(queue).engine

    def executed(connection: Connection, cursor: Any, statement: str, *rest: object) -> None:
        if "payload" in statement:
            fetched.append(max(cursor.rowcount, 0))

    event.listen(engine, "after_cursor_execute", executed)
    assert len(queue.claim(limit=3)) == 3
    assert sum(fetched) <= 3


@pytest.mark.databases("postgresql")
def test_plans_that_were_made_at_an_empty_table_serve_a_backlog(queue: Queue, observer: Engine) -> None:
    """A worker waits, its statements are prepared, the server counts an empty table. Then come thousands of jobs."""
    consumer, name = consumer_of(queue), tables_of(queue).jobs.name

    def cycle(count: int) -> None:
        claimed = [
            *claim_as_worker(queue, ("default",), count, 60.0, "w"),
            *claim_as_worker(queue, ("default",), 0, 60.0, "w", prefetch=count),
        ]
        assert len(claimed) == 2 * count
        leases = [(one.id, one.token) for one in claimed]
        assert len(renew_leases(own_database(queue), leases, 600)[0]) == len(leases)
        for outcome in (DONE, again_in(3600.0)):
            group = [Settlement(claimed.pop(), outcome) for _ in range(count)]
            assert len(consumer.writer.settle(group, worker="worker").settled) == count

    def forget() -> None:
        with observer.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.execute(sa.delete(tables_of(queue).jobs))
            connection.exec_driver_sql(f"VACUUM ANALYZE {name}")

    forget()
    for _ in range(15):
        put(observer, queue, 4)
        cycle(2)
    forget()
    put(observer, queue, 4)
    cycle(2)
    put(observer, queue, 3000)
    read: list[int] = []
    counters = f"SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = '{name}'"
    with listening(own_database(queue).engine, "commit", lambda connection: read.append(connection.exec_driver_sql(counters).scalar_one())):
        cycle(50)
    assert max(read) < 1500, read


@pytest.mark.slow
@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("history", HISTORIES)
def test_no_statement_depends_on_what_the_last_analyze_saw(fresh_database: Database, history: str) -> None:
    with Queue(fresh_database.url) as queue:
        migrate(own_database(queue).engine, queue)
    assert costly_statements(fresh_database.url, history) == {}


@pytest.mark.slow
@pytest.mark.databases("postgresql")
def test_the_index_that_migration_3_leaves_does_not_mislead_the_planner(fresh_database: Database) -> None:
    with Queue(fresh_database.url) as queue:
        migrate(own_database(queue).engine, queue)
        with queue.begin() as session:
            session.execute(sa.text(f"CREATE INDEX sqlqueue_jobs_lanes ON sqlqueue_jobs {LANES}"))
    assert costly_statements(fresh_database.url, "empty") == {}


@pytest.mark.databases("postgresql")
def test_a_claim_for_many_slots_looks_at_each_job_a_few_times(queue: Queue, observer: Engine) -> None:
    put(observer, queue, 300)
    looked_at: list[int] = []

    def rows_of(node: dict[str, Any]) -> int:
        own = (node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"]
        return int(own) + sum(rows_of(child) for child in node.get("Plans", ()))

    def explain(connection: Connection, cursor: object, statement: str, parameters: Any, *rest: object) -> None:
        if "FOR UPDATE" in statement:
            driver: Any = connection.connection.dbapi_connection
            found = driver.execute("SAVEPOINT measured").connection.execute("EXPLAIN (ANALYZE, FORMAT JSON) " + statement, parameters)
            looked_at.append(rows_of(found.fetchone()[0][0]["Plan"]))
            driver.execute("ROLLBACK TO SAVEPOINT measured")

    with listening(own_database(queue).engine, "before_cursor_execute", explain):
        assert len(queue.claim(limit=300)) == 300
    assert 300 <= max(looked_at) < 20 * 300


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("watched", [False, True])
def test_plans_of_the_application_s_connection_are_made_anew(
    queue: Queue, engine: Engine, observer: Engine, monkeypatch: pytest.MonkeyPatch, watched: bool
) -> None:
    """It waits at an empty table, too, and its settings are not ours."""
    tables = tables_of(queue)
    jobs, keys = tables.jobs.name, tables.keys.name
    counters = f"SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables WHERE relname IN ('{jobs}', '{keys}')"

    def read_for_each(count: int) -> list[int]:
        """Rows that are read to complete some jobs out of so many, in the transactions of their handlers."""
        read = []
        ids = put(observer, queue, count, lease_in=600)
        with observer.connect() as connection:
            connection.exec_driver_sql(f"UPDATE {jobs} SET unique_key = 'key ' || id WHERE unique_key IS NULL")
            connection.exec_driver_sql(f"INSERT INTO {keys} (key, job_id) SELECT unique_key, id FROM {jobs} ON CONFLICT DO NOTHING")
        for id in ids[:20]:
            with engine.begin() as connection:
                before = connection.exec_driver_sql(counters).scalar_one()
                assert lock_delivery(connection, tables, id, "of-the-dead")
                delivery = Delivery(id, "job", "default", {}, 1, 5, "of-the-dead", datetime.now(UTC), {}, unique=True)
                complete_in_handler(connection, tables, registry_of(queue), [held(delivery)])
                read.append(int(connection.exec_driver_sql(counters).scalar_one() - before))
        return read

    with observer.connect() as connection:
        connection.exec_driver_sql(f"VACUUM ANALYZE {jobs}, {keys}")
    with statements_of(engine) if watched else nullcontext():
        with monkeypatch.context() as patch:
            patch.setattr(type(database_of(engine.dialect)), "plan_comment", lambda database: "")
            read_for_each(20)
        # As if time had passed.
        assert max(read_for_each(3000)) < 20


@pytest.mark.slow
@pytest.mark.databases("postgresql", "mysql", "mariadb")  # SQLite counts no rows
@pytest.mark.parametrize("sizes", [[20_000], [20_000, 10, 70_000, 20_000]], ids=["large", "mixed"])
def test_chunks_of_large_items_do_not_search_the_backlog(queue: Queue, observer: Engine, server: Server, sizes: list[int]) -> None:
    def rows_read(job: Any) -> int:
        with queue.begin() as session:
            queue.push_many(session, [job.bind("x" * size) for size in sizes] * (400 // len(sizes)))
        with metering(Crowd(queue, observer, server)) as readings:
            assert work_off(queue, concurrency=2).counts == {"done": 400}
        return sum(reading.rows for reading in readings if "payload" in reading.statement)  # the claims

    calls = []
    plain = rows_read(queue.job(name="plain")(lambda text: None))
    assert rows_read(queue.chunked(name="chunked")(lambda texts: calls.append(len(texts)))) <= 3 * plain
    assert len(calls) < 40
