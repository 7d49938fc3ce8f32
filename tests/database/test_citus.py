"""
Citus: business tables on data nodes, the queue on the coordinator. The tests skip unless the PostgreSQL that they find has the extension.
"""

import asyncio
import itertools
import logging
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from alembic.operations import Operations
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from sqlalchemy.pool import NullPool

from sqlqueue import Fixed, JobContext, Queue, UnusableDatabase, batch, chain, migrations
from sqlqueue.install import migrate
from tests.support.citus import NOT_FOUND, citus_cluster, find_citus
from tests.support.cli import done, run
from tests.support.servers import ASYNC_DRIVERS, PASSWORD, SYNC_DRIVERS
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually, work_off, working

PROGRAM = find_citus()
pytestmark = [pytest.mark.integration, pytest.mark.skipif(PROGRAM is None, reason=NOT_FOUND)]

ORDERS = sa.table("orders", sa.column("name"))
NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def nodes():
    with citus_cluster(PROGRAM) as cluster:
        yield cluster


@pytest.fixture
def citus(nodes):
    cluster = nodes.create_database(f"shop_{next(NUMBERS)}")
    cluster.ask("CREATE TABLE orders (name text)")
    cluster.distribute("orders", "name")
    return cluster


@pytest.fixture
def shop(citus):
    """A queue with migrated tables."""
    engine = sa.create_engine(citus.url, poolclass=NullPool)
    queue = Queue(engine, backoff=Fixed(0))
    migrate(engine, queue)
    yield queue
    queue.close()


def place_order(session, name):
    session.execute(sa.insert(ORDERS).values(name=name))


def orders(citus):
    return citus.ask("SELECT array_agg(name ORDER BY name) FROM orders") or []


def crash_while_committing(citus, count, start):
    """Call `start`, and crash the coordinator when so many of its transactions wait for the answer of a data node."""
    with citus.commits_held():
        start()
        eventually(lambda: citus.held_commits() >= count)
        citus.coordinator.crash()
    citus.coordinator.start()
    citus.recover()


def crash_transactions(citus, transactions):
    with ThreadPoolExecutor(len(transactions)) as pool:
        crash_while_committing(citus, len(transactions), lambda: [pool.submit(transaction) for transaction in transactions])


def transact(url, *steps):
    with Session(sa.create_engine(url, poolclass=NullPool)) as session, session.begin():
        for step in steps:
            step(session)


def transact_async(url, *steps):
    async def main():
        async with AsyncSession(create_async_engine(url, poolclass=NullPool)) as session, session.begin():
            for step in steps:
                await session.run_sync(step)

    asyncio.run(main())


def contents(citus, queue):
    """All rows of the queue."""
    return {name: citus.ask(f"SELECT array_agg(t::text ORDER BY t::text) FROM {name} AS t") for name in queue.metadata.tables}


# --- a crash between the commits


@pytest.mark.parametrize("driver", [*SYNC_DRIVERS["postgresql"], *(f"{name} async" for name in ASYNC_DRIVERS["postgresql"])])
def test_a_crash_of_the_coordinator_leaves_no_order_without_what_was_written_with_it(citus, shop, driver):
    job = shop.job(name="receipt")(lambda name: None)

    def deleting(name):
        id = job.enqueue_now(name).id
        return lambda session: shop.delete(session, id)

    def replacing(name):
        job.options(unique=name).enqueue_now("before")
        return lambda session: job.options(unique=name, on_conflict="replace").push(session, name)

    def unscheduling(name):
        with shop.begin() as session:
            shop.schedules.set(session, name, job.bind(name), every=60)
        return lambda session: shop.schedules.delete(session, name)

    ways = {
        "push": lambda name: lambda session: job.push(session, name),
        "many": lambda name: lambda session: shop.push_many(session, [job.bind(name)] * 3),
        "unique": lambda name: lambda session: job.options(unique=name).push(session, name),
        "chain": lambda name: chain(job.bind(name), job.bind(name)).push,
        "batch": lambda name: batch([job.bind(name)], name=name).push,
        "empty-batch": lambda name: batch([], name=name, on_failure=job.bind(name)).push,
        "once": lambda name: lambda session: shop.once(session, name),
        "schedule": lambda name: lambda session: shop.schedules.set(session, name, job.bind(name), every=60),
        "delete": deleting,
        "replace": replacing,
        "unschedule": unscheduling,
    }
    url = sa.make_url(citus.url).set(drivername=f"postgresql+{driver.split()[0]}")
    run_steps = partial(transact_async if "async" in driver else transact, url)
    transactions = {}
    for way, prepare in ways.items():
        first, last = f"{way}-first", f"{way}-last"
        transactions[first] = partial(run_steps, prepare(first), partial(place_order, name=first))
        transactions[last] = partial(run_steps, partial(place_order, name=last), prepare(last))
    before = contents(citus, shop)

    crash_transactions(citus, transactions.values())

    assert contents(citus, shop) == before
    assert orders(citus) == []
    for transaction in transactions.values():
        transaction()
    assert orders(citus) == sorted(transactions)


def test_a_producer_needs_no_further_privilege_and_stays_atomic_once_its_plans_are_cached(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    citus.ask(
        f"CREATE ROLE producer LOGIN PASSWORD '{PASSWORD}'",
        "GRANT INSERT ON orders TO producer",
        "GRANT SELECT, INSERT ON sqlqueue_jobs TO producer",
        "GRANT USAGE ON sqlqueue_jobs_id_seq TO producer",
        "GRANT SELECT ON sqlqueue_workers TO producer",
    )
    engine = sa.create_engine(sa.make_url(citus.url).set(username="producer"), pool_size=1)

    def order():
        with engine.begin() as connection:
            place_order(connection, "one")
            job.push(connection)

    for _ in range(20):
        order()
    crash_transactions(citus, [order])

    assert len(orders(citus)) == citus.ask("SELECT count(*) FROM sqlqueue_jobs") == 20


def test_transactional_handlers_write_once_although_the_coordinator_crashes(citus):
    queue = Queue(citus.url, backoff=Fixed(0))
    done("migrate", "--url", citus.url)

    @queue.job(name="plain")
    def plain(session: Session):
        place_order(session, "plain")

    @queue.job(name="awaited", keep=60)
    async def awaited(session: AsyncSession):
        await session.run_sync(place_order, "awaited")

    @queue.job(name="paged")
    def paged(context: JobContext, session: Session):
        if context.cursor is None:
            place_order(session, "page")
            context.checkpoint(1)

    @queue.chunked(name="chunk", size=2)
    def chunk(session: Session, numbers: list[int]):
        place_order(session, f"chunk {numbers}")

    with queue.begin() as session:
        queue.push_many(session, [plain.bind(), awaited.bind(), paged.bind(), chunk.bind(1), chunk.bind(2)])
    with ExitStack() as stack:
        stack.callback(queue.close)
        crash_while_committing(citus, 4, lambda: stack.enter_context(working(queue, lease=5)))
        eventually(lambda: not citus.ask("SELECT count(*) FROM sqlqueue_jobs"))

    assert citus.ask("SELECT count(*) FROM sqlqueue_failed_jobs") == 0
    assert [name for name in orders(citus) if "chunk" not in name] == ["awaited", "page", "plain"]
    assert sorted(filter(str.isdigit, "".join(orders(citus)))) == ["1", "2"]  # a retried chunk may be split


@contextmanager
def without_recovery(citus):
    citus.ask("ALTER SYSTEM SET citus.recover_2pc_interval = -1", "SELECT pg_reload_conf()")
    try:
        eventually(lambda: citus.ask("SHOW citus.recover_2pc_interval") == "-1")
        yield
    finally:
        citus.ask("ALTER SYSTEM RESET citus.recover_2pc_interval", "SELECT pg_reload_conf()")
        eventually(lambda: citus.ask("SHOW citus.recover_2pc_interval") != "-1")


def test_a_job_can_run_while_its_orders_are_in_doubt_and_a_retry_finds_them(citus, shop):
    names, seen = [f"order {number}" for number in range(10)], []
    crashing, slow = citus.data_nodes

    @shop.job(name="receipt", backoff=Fixed(3600))
    def receipt(session: Session):
        seen.append(session.scalar(sa.select(sa.func.count()).select_from(ORDERS)))
        if seen[-1] < len(names):
            raise LookupError("an order is not visible yet")

    has_prepared = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'ClientRead' AND query LIKE 'PREPARE TRANSACTION%'"
    with without_recovery(citus), ThreadPoolExecutor(1) as pool:
        with citus.commits_held(slow):
            committing = pool.submit(transact, citus.url, *(partial(place_order, name=name) for name in names), receipt.push)
            eventually(lambda: citus.held_commits() and citus.ask(has_prepared, node=crashing))
            crashing.crash()
        committing.result()
        crashing.start()
        with SteppedWorker(shop) as worker:
            worker.run_until(lambda: seen)
    citus.recover()
    citus.ask("UPDATE sqlqueue_jobs SET available_at = now()")

    assert work_off(shop).counts["done"] == 1
    assert seen[0] < seen[1] == len(names)


# --- the application's own two-phase commits


@pytest.mark.parametrize("driver", SYNC_DRIVERS["postgresql"])
def test_a_two_phase_session_can_push(citus, shop, driver):
    job = shop.job(name="receipt")(lambda: None)
    engine = sa.create_engine(sa.make_url(citus.url).set(drivername=f"postgresql+{driver}"), poolclass=NullPool)
    with Session(engine, twophase=True) as session:
        job.push(session)
        batch([job.options(unique="one").bind()]).push(session)
        session.prepare()
        assert citus.ask("SELECT count(*) FROM pg_prepared_xacts") == 1
        session.commit()
    assert work_off(shop).counts["done"] == 2


def test_citus_refuses_to_prepare_a_push_together_with_an_order(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    with sa.create_engine(citus.url, poolclass=NullPool).connect() as connection:
        job.push(connection)
        place_order(connection, "one")
        with pytest.raises(sa.exc.NotSupportedError, match="cannot use 2PC"):
            connection.exec_driver_sql("PREPARE TRANSACTION 'ours'")
    assert (orders(citus), citus.ask("SELECT count(*) FROM sqlqueue_jobs")) == ([], 0)


def test_a_transaction_that_is_not_prepared_is_atomic_however_it_reaches_its_commit(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    engine = sa.create_engine(citus.url, poolclass=NullPool)

    def two_phase_without_prepare():
        with engine.connect() as connection:
            transaction = connection.begin_twophase()
            place_order(connection, "unprepared")
            job.push(connection)
            transaction.commit()

    def push_and_roll_back(session):
        savepoint = session.begin_nested()
        job.push(session)
        savepoint.rollback()

    def check_at_once(session):
        session.execute(sa.text("SET CONSTRAINTS ALL IMMEDIATE"))

    transactions = [
        two_phase_without_prepare,
        partial(transact, citus.url, push_and_roll_back, job.push, partial(place_order, name="savepoint")),
        partial(transact, citus.url, job.push, check_at_once, partial(place_order, name="immediate")),
    ]
    crash_transactions(citus, transactions)

    assert (orders(citus), citus.ask("SELECT count(*) FROM sqlqueue_jobs")) == ([], 0)
    for transaction in transactions:
        transaction()
    assert len(orders(citus)) == citus.ask("SELECT count(*) FROM sqlqueue_jobs") == 3


# --- what stays as it is


def test_pushes_do_not_wait_for_each_other(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    for level in ("READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"):
        engine = sa.create_engine(citus.url, isolation_level=level, connect_args={"options": "-c lock_timeout=5s"})
        with engine.begin() as one, engine.begin() as other:
            for connection in (one, other, one):
                place_order(connection, level)
                job.push(connection)
    assert work_off(shop).counts["done"] == 9


def test_a_two_phase_commit_wakes_workers_after_the_order_is_visible(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    with working(shop, "default"), citus.coordinator.engine(citus.database).connect() as listener:
        listener.exec_driver_sql("LISTEN sqlqueue_jobs")
        eventually(lambda: citus.ask("SELECT bool_or(asleep) FROM sqlqueue_workers"))
        worker = citus.ask("SELECT id FROM sqlqueue_workers")
        transact(citus.url, partial(place_order, name="one"), job.push)
        notes = list(listener.connection.driver_connection.notifies(timeout=PATIENCE, stop_after=1))
        assert [note.payload for note in notes] == [f"default 0 {worker}"]
        assert orders(citus) == ["one"]


def test_jobs_are_pushed_and_run_while_the_data_nodes_are_down(citus, shop):
    job = shop.job(name="receipt")(lambda: None)
    with ExitStack() as stack:
        for node in citus.data_nodes:
            node.crash()
            stack.callback(node.start)
        job.enqueue_now()
        assert work_off(shop).counts["done"] == 1


# --- layouts


def doctor(citus):
    return run("doctor", "--url", citus.url).output


def warnings_at_start(queue, caplog):
    caplog.clear()
    with caplog.at_level(logging.WARNING, "sqlqueue"):
        work_off(queue)
    return caplog.text


@pytest.mark.parametrize(
    "damage",
    [
        "DROP FUNCTION sqlqueue_two_phase_commit CASCADE; DROP TABLE sqlqueue_two_phase_commit",
        "ALTER TABLE sqlqueue_keys DISABLE TRIGGER sqlqueue_two_phase_commit",
        "SELECT undistribute_table('sqlqueue_two_phase_commit')",
    ],
)
def test_missing_triggers_are_named_and_migrate_adds_them(citus, shop, caplog, damage):
    citus.ask(damage)
    for text in (doctor(citus), warnings_at_start(shop, caplog)):
        assert "lack the triggers for two-phase commits" in text
        assert "«sqlqueue migrate»" in text

    assert "added the triggers" in done("migrate", "--url", citus.url)
    assert "nothing to do" in done("migrate", "--url", citus.url)

    assert doctor(citus) == "no problems found\n"
    assert warnings_at_start(shop, caplog) == ""


@pytest.mark.parametrize("call", ["citus_add_local_table_to_metadata('sqlqueue_jobs')", "create_distributed_table('sqlqueue_keys', 'key')"])
def test_a_worker_refuses_tables_that_citus_manages_and_the_named_fix_works(citus, shop, call):
    citus.ask("DROP FUNCTION sqlqueue_two_phase_commit CASCADE; DROP TABLE sqlqueue_two_phase_commit", f"SELECT {call}")
    with pytest.raises(UnusableDatabase, match=r"plain tables on the coordinator.*undistribute_table"):
        work_off(shop)

    citus.ask(doctor(citus).partition("run there: ")[2].partition(";")[0])
    run("migrate", "--url", citus.url)

    assert doctor(citus) == "no problems found\n"


def test_a_coordinator_that_citus_does_not_know_is_named(citus):
    citus.ask(f"SELECT citus_remove_node('127.0.0.1', {citus.coordinator.port})")
    done("migrate", "--url", citus.url)
    assert "citus_set_coordinator_host" in doctor(citus)


def test_tables_on_a_data_node_are_named(citus):
    url = citus.data_nodes[0].url.set(database=citus.database).render_as_string(hide_password=False)
    done("migrate", "--url", url)
    assert "the tables are on a data node" in run("doctor", "--url", url).output


def test_recovery_that_is_turned_off_is_named(citus, shop):
    with without_recovery(citus):
        assert "reset citus.recover_2pc_interval" in doctor(citus)


# --- ways to create and drop the tables


def leftovers(citus):
    relations = "SELECT relname::text FROM pg_class WHERE relname LIKE '%two_phase%'"
    return citus.ask(f"SELECT array({relations} UNION SELECT proname::text FROM pg_proc WHERE proname LIKE '%two_phase%')")


def test_create_all_adds_the_triggers_and_drop_all_leaves_nothing(citus):
    citus.ask('CREATE SCHEMA "Our Shop"')
    engine = sa.create_engine(citus.url).execution_options(schema_translate_map={None: "Our Shop"})
    queue = Queue(engine, prefix="My-")
    queue.metadata.create_all(engine)
    job = queue.job(name="receipt")(lambda: None)

    def order():
        with engine.begin() as connection:
            connection.execute(sa.text("INSERT INTO public.orders VALUES ('one')"))
            job.push(connection)

    crash_transactions(citus, [order])
    assert orders(citus) == []
    queue.metadata.drop_all(engine)
    assert leftovers(citus) == []


def test_the_triggers_of_a_queue_further_down_the_search_path_are_left_alone(citus, shop):
    citus.ask("CREATE SCHEMA tenant")
    engine = sa.create_engine(citus.url, connect_args={"options": "-c search_path=tenant,public"})
    shop.metadata.create_all(engine, checkfirst=False)
    assert doctor(citus) == done("doctor", "--url", citus.url, "--schema", "tenant") == "no problems found\n"


def test_revisions_share_a_transaction_with_those_that_distribute_tables(citus):
    with sa.create_engine(citus.url).begin() as connection:
        op = Operations(MigrationContext.configure(connection))
        op.execute("CREATE TABLE before (id int); SELECT create_distributed_table('before', 'id')")
        migrations.upgrade(op, 1)
        migrations.upgrade(op, migrations.VERSION, after=1)
        op.execute("CREATE TABLE after (id int); SELECT create_distributed_table('after', 'id')")
    assert doctor(citus).endswith("no problems found\n")

    with sa.create_engine(citus.url).begin() as connection:
        context = MigrationContext.configure(connection)
        assert {table.name for _, table in compare_metadata(context, sa.MetaData())} == {"orders", "before", "after"}
        migrations.downgrade(Operations(context), migrations.VERSION)
    assert leftovers(citus) == []


def test_the_tables_can_be_changed_in_a_transaction_that_has_pushed(citus):
    engine = sa.create_engine(citus.url)
    queue = Queue(engine)
    job = queue.job(name="receipt")(lambda: None)
    changes = [
        lambda op: migrations.upgrade(op, migrations.VERSION, after=2),
        lambda op: migrations.downgrade(op, migrations.VERSION, after=2),
        lambda op: migrations.downgrade(op, 2),
    ]
    with engine.begin() as connection:
        migrations.upgrade(Operations(MigrationContext.configure(connection)), 2)
    for change in changes:
        with engine.begin() as connection:
            job.push(connection)
            change(Operations(MigrationContext.configure(connection)))
    with engine.begin() as connection:
        queue.metadata.create_all(connection)
        job.push(connection)
        queue.metadata.drop_all(connection)
    assert leftovers(citus) == []


@pytest.mark.parametrize("way", ["migrate", "script", "create_all"])
def test_version_3_is_protected_and_the_table_of_signals_gets_its_trigger(citus, way):
    engine = sa.create_engine(citus.url, poolclass=NullPool)
    with engine.begin() as connection:
        migrations.upgrade(Operations(MigrationContext.configure(connection)), 3)
    assert "two-phase" not in doctor(citus)

    if way == "create_all":
        Queue().metadata.create_all(engine)
        assert "lack the triggers for two-phase commits" in doctor(citus)
    if way == "script":
        psql = [PROGRAM.with_name("psql"), "-v", "ON_ERROR_STOP=1", citus.url.replace("+psycopg", "")]
        subprocess.run(psql, input=done("migrate", "--sql", "--url", citus.url), text=True, check=True)
    else:
        done("migrate", "--url", citus.url)

    triggers = "SELECT array_agg(tgrelid::regclass::text) FROM pg_trigger WHERE tgname = 'sqlqueue_two_phase_commit'"
    assert "sqlqueue_signals" in citus.ask(triggers)
    assert doctor(citus) == "no problems found\n"
    with engine.begin() as connection:
        migrations.downgrade(Operations(MigrationContext.configure(connection)), migrations.VERSION, after=3)
    assert "two-phase" not in doctor(citus)


@pytest.mark.parametrize("version", [0, 1, 3, 4, migrations.VERSION])
def test_the_script_of_migrate_has_the_triggers(citus, version):
    if version:
        with sa.create_engine(citus.url).begin() as connection:
            migrations.upgrade(Operations(MigrationContext.configure(connection)), version)
        citus.ask("ALTER TABLE sqlqueue_keys DISABLE TRIGGER sqlqueue_two_phase_commit")

    script = done("migrate", "--sql", "--url", citus.url)

    psql = [PROGRAM.with_name("psql"), "-v", "ON_ERROR_STOP=1", citus.url.replace("+psycopg", "")]
    subprocess.run(psql, input=script, text=True, check=True)
    assert doctor(citus).endswith("no problems found\n")
    assert "TRIGGER" not in done("migrate", "--sql", "--url", citus.url)
