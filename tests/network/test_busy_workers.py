"""
A worker without a heartbeat may only be busy, as with a handler that holds the GIL. Its transaction stays until it is in somebody's way.
"""

import threading
from contextlib import ExitStack, contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Queue, batch
from sqlqueue.middleware import RateLimited
from sqlqueue.testing import Clock
from tests.support.accounts import Account
from tests.support.cli import done
from tests.support.internals import after, own_database, register_worker, shorten_lock_waits, tables_of
from tests.support.row_locks import is_locked
from tests.support.stepped import SERVICES, SteppedWorker
from tests.support.vanishing import PAY, miss_heartbeats, watch
from tests.support.workers import PATIENCE, Gate, change, eventually, expire, held_at, jobs, push

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


@contextmanager
def busy(database, queue, observer, also=lambda session: None, *, url=None, queues=("reports",), missed=46):
    """The only worker of the queue `reports`. Its handler has updated the account, and its heartbeat and lease have run out."""
    gate, far = Gate(), Queue(sa.create_engine(url or database.url))

    @far.job(name="report", queue="reports")
    def report(session: Session):
        session.execute(PAY)
        also(session)
        gate.pass_through()

    (id,) = push(far, "report")
    with far, SteppedWorker(far, queues, lease=600) as worker, held_at(gate, worker):
        worker.stalled |= set(SERVICES)
        change(observer, queue, {"reserved_until": after(-1_000_000), "available_at": after(-1_000_000)}, tables_of(queue).jobs.c.id == id)
        miss_heartbeats(observer, queue, worker, missed)
        yield worker


def locking(table, *conditions):
    return lambda session: session.execute(sa.select(table).where(*conditions).with_for_update()).all()


@contextmanager
def waiting(engine, statement=PAY):
    """A statement of the application that waits for a lock."""

    def execute():
        with engine.begin() as connection:
            connection.execute(statement)

    thread = threading.Thread(target=execute, daemon=True)
    thread.start()
    yield thread
    thread.join(PATIENCE)
    assert not thread.is_alive()


@pytest.mark.parametrize("setup", ["another queue", "it serves all queues", "a paused queue", "a stopping worker"])
def test_a_job_that_nobody_else_can_take_is_completed(database, queue, observer, account, setup):
    queue.job(name="mail")(lambda: None)

    def push_mail(session):
        queue.push_named(session, "mail", {}, unique="once")

    with busy(database, queue, observer, push_mail, queues=None if setup == "it serves all queues" else ["reports"]):
        if setup == "a paused queue":
            queue.pause("reports")
        with SteppedWorker(queue, None if setup in ("a paused queue", "a stopping worker") else ["default"]) as other:
            if setup == "a stopping worker":
                other.services.stop("asked to")
            watch(other, (0, 16, 2))
            assert is_locked(observer)
    assert (account(), [job["name"] for job in jobs(observer, queue)]) == (1, ["mail"])


@pytest.mark.parametrize("taker", ["starts later", "is resumed", "has taken it"])
def test_its_row_stays_and_its_session_is_ended_when_a_worker_can_take_its_job(database, queue, observer, account, taker):
    with busy(database, queue, observer, missed=700):
        queue.pause("reports")
        with SteppedWorker(queue, ["default"] if taker != "is resumed" else None) as other:
            watch(other, (0, 16, 2))
            assert (is_locked(observer), len(queue.workers())) == (True, 2)
            queue.resume("reports")
            if taker == "starts later":
                with SteppedWorker(queue, ["reports"]) as later:
                    watch(later)
            else:
                if taker == "has taken it":
                    assert queue.claim("reports")
                other.step("steering")
                other.now += 2
                other.step("steering")
                watch(other, (10,))
            assert not is_locked(observer)
            watch(other, (10,))
            assert len(queue.workers()) == 1


@pytest.mark.parametrize("statement", [PAY, sa.text("ALTER TABLE silent_accounts ADD note integer")], ids=["a row", "a table"])
def test_its_session_is_ended_when_the_application_waits_for_a_lock(database, queue, engine, observer, account, statement):
    with busy(database, queue, observer), SteppedWorker(queue, ["default"]) as other:
        watch(other)
        with waiting(engine, statement) as waiter:
            eventually(lambda: watch(other, (2,)) or not waiter.is_alive())
        assert not is_locked(observer)


def test_a_wait_for_somebody_else_s_lock_ends_nothing(database, queue, engine, observer, account):
    insert = tables_of(queue).keys.insert().values(key="contested")
    with busy(database, queue, observer), SteppedWorker(queue, ["default"]) as other, engine.connect() as stranger:
        stranger.execute(insert)
        with waiting(engine, insert):
            watch(other)
            watch(other, (2, 2))
            stranger.rollback()
    assert account() == 1


@pytest.mark.databases("mysql", "mariadb")
def test_a_user_without_the_process_privilege_ends_it_only_while_somebody_waits(server, database, queue, engine, observer, account):
    plain = Account(observer, queue, database)
    plain.administrator.create_user()
    plain.administrator.give("SELECT, UPDATE", "silent_accounts")
    with ExitStack() as stack:
        stack.callback(plain.administrator.drop_user)
        stack.enter_context(plain.exit)
        stack.enter_context(busy(database, queue, observer, url=plain.url))
        limited = plain.queue()
        other = stack.enter_context(SteppedWorker(limited, ["default"]))
        if server.instance is not None:  # else the server is shared, and the waits of other tests count too
            watch(other, (0, 16, 2))
            assert is_locked(observer)
        with waiting(engine) as waiter:
            watch(other)
            eventually(lambda: watch(other, (2,)) or not waiter.is_alive())
    assert account() == 1


@pytest.mark.parametrize("locked", ["jobs", "keys"])
def test_its_session_is_ended_when_it_locks_a_due_job_or_its_unique_key(database, queue, observer, account, locked):
    queue.job(name="mail")(lambda: None)
    (id,) = push(queue, "mail", unique="once", unique_until="started", delay=600)
    table = getattr(tables_of(queue), locked)
    is_wanted = table.c.id == id if locked == "jobs" else table.c.key.is_not(None)
    with observer.connect() as connection:
        connection.execute(tables_of(queue).jobs.update().values(available_at=after(-1_000_000)))
    queue.pause("default")
    with busy(database, queue, observer, locking(table, is_wanted)):
        with SteppedWorker(queue, ["default"]) as other:
            watch(other, (0, 16, 2))
            assert is_locked(observer)
        queue.resume("default")
        with SteppedWorker(queue, ["default"]) as other:
            watch(other)
            assert is_locked(observer)  # any claim locks a due job for a moment
            watch(other, (2,))
            assert not is_locked(observer)


def test_its_session_is_ended_when_claims_keep_postponing_a_job_whose_key_it_locks(database, queue, observer, account):
    queue.job(name="mail")(lambda: None)
    (id,) = push(queue, "mail", unique="once", unique_until="started", delay=600)
    tables = tables_of(queue)
    with busy(database, queue, observer, locking(tables.keys)), SteppedWorker(queue, ["default"]) as other:
        for seconds in (0, 16, 2):
            change(observer, queue, {"available_at": after(900_000)}, tables.jobs.c.id == id)
            watch(other, (seconds,))
        assert not is_locked(observer)


def test_a_job_that_its_own_handler_has_locked_is_not_held_up(database, queue, engine, observer, account):
    queue.job(name="mail")(lambda: None)
    (id,) = push(queue, "mail")
    queue.claim("default")
    expire(observer, queue)
    table = tables_of(queue).jobs
    with busy(database, queue, observer), engine.connect() as handler, SteppedWorker(queue, ["default"]) as other:
        handler.execute(sa.select(table).where(table.c.id == id).with_for_update()).all()
        watch(other, (0, 16, 2))
        assert is_locked(observer)


def test_its_session_is_ended_when_it_blocks_a_settlement(database, queue, observer, account):
    gate = Gate()
    queue.job(name="mail")(lambda: gate.pass_through())
    push(queue, "mail", unique="once")
    with SteppedWorker(queue, ["default"]) as other, ExitStack() as stack:
        with held_at(gate, other):
            stack.enter_context(busy(database, queue, observer, locking(tables_of(queue).keys)))
        other.stalled.add("maintenance")
        other.advance(1)
        watch(other, (0, 16, 2))
        assert not is_locked(observer)
        other.run_until(lambda: other.counts["done"])


@pytest.mark.parametrize("locked", ["turns", "batches", "the next job of a key"])
def test_its_session_is_ended_when_it_locks_an_order_key_or_a_batch(database, observer, account, monkeypatch, request, locked):
    shorten_lock_waits(monkeypatch)
    queue, gate = request.getfixturevalue("queue"), Gate()
    mail = queue.job(name="mail")(lambda: gate.pass_through())
    tables = tables_of(queue)
    if locked == "batches":
        with queue.begin() as session:
            batch([mail.bind()], name="mails").push(session)
        lock = locking(tables.batches)
    else:
        _, second = push(queue, "mail", 2, ordered_by="key")
        lock = locking(tables.turns) if locked == "turns" else locking(tables.jobs, tables.jobs.c.id == second)
    with SteppedWorker(queue, ["default"]) as other, ExitStack() as stack:
        with held_at(gate, other):
            stack.enter_context(busy(database, queue, observer, lock))
        other.advance(6)
        watch(other, (0, 16, 2))
        assert not is_locked(observer)


@pytest.mark.parametrize("kind", ["declared", "stored"])
def test_its_session_is_ended_when_it_locks_a_schedule_that_is_due(database, queue, observer, account, kind):
    mail = queue.job(name="mail")(lambda: None)
    table = tables_of(queue).schedules if kind == "declared" else tables_of(queue).stored_schedules
    if kind == "declared":
        queue.schedule("yearly", "0 0 1 6 *", mail.bind())
    else:
        with queue.begin() as session:
            queue.schedules.set(session, "yearly", "0 0 1 6 *", mail.bind())
    with SteppedWorker(queue, ["default"]) as other:
        with busy(database, queue, observer, locking(table)):
            watch(other, (0, 16, 2))
            assert is_locked(observer)
        late = {name: after(-60_000_000) for name in ("next_at", "available_at") if name in table.c}

        def lock_late(session):
            with observer.connect() as connection:
                connection.execute(table.update().values(late))
            locking(table)(session)

        with busy(database, queue, observer, lock_late):
            watch(other, (0, 16, 2))
            assert not is_locked(observer)


def test_its_session_is_ended_when_a_handler_keeps_giving_up_on_a_lock(database, queue, observer, account, attempts):
    with busy(database, queue, observer), SteppedWorker(queue, ["default"]) as other:
        other.stalled.add("maintenance")
        watch(other)
        (id,) = push(queue, "pay")
        for tries in (1, 2):
            assert is_locked(observer)
            queue.run_now(id)
            other.run_until(lambda: len(attempts) == tries and other.services.settler.is_idle)  # noqa: B023
            watch(other, (2,))
        assert not is_locked(observer)


def test_the_watch_neither_polls_often_nor_reads_the_backlog_again(database, queue, observer, account):
    statements = []
    with busy(database, queue, observer), SteppedWorker(queue, ["default"]) as other:
        watch(other)
        sa.event.listen(own_database(queue).engine, "before_cursor_execute", lambda *event: statements.append(event[2]))
        assert other.services.vanished.run() is None
    assert not [statement for statement in statements if "reserved_by" in statement and "available_at" in statement]


def test_a_backlog_without_its_jobs_is_read_only_once(database, queue, observer, account):
    queue.job(name="mail")(lambda: None)
    push(queue, "mail")
    statements = []
    with busy(database, queue, observer), SteppedWorker(queue, ["reports"]) as other:
        lease_end = after(600_000_000)
        change(observer, queue, {"reserved_until": lease_end, "available_at": lease_end}, tables_of(queue).jobs.c.queue == "reports")
        watch(other)
        sa.event.listen(own_database(queue).engine, "before_cursor_execute", lambda *event: statements.append(event[2]))
        other.services.vanished.run()
        assert is_locked(observer)
    assert not [statement for statement in statements if "reserved_until IS NOT NULL AND sqlqueue_jobs.reserved_by" in statement]


def test_a_worker_of_another_shard_leaves_its_transaction_there_alone(database, fresh_database, queue, observer, account):
    """The handler's job is on one shard, and it has a transaction on the other too."""
    done("migrate", "--url", fresh_database.url)
    there = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool)
    engine, gate, results = sa.create_engine(fresh_database.url), Gate(), []
    with Queue(shards={"one": database.url, "other": engine}) as sharded:

        @sharded.job(name="report", shard="one")
        def report():
            with engine.connect() as connection:
                connection.execute(sa.select(1))
                gate.pass_through()
                results.append(connection.scalar(sa.select(1)))

        queue.job(name="report")(lambda: None)
        push(queue, "report")
        shard = sharded.shard("other")
        with SteppedWorker(shard) as other, SteppedWorker(sharded.shard("one")) as lost, held_at(gate, lost):
            own_database(shard).write(lambda connection: register_worker(connection, tables_of(shard), lost.worker.name, ()))
            miss_heartbeats(there, shard, lost, 46)
            watch(other, (0, 16, 2))
    engine.dispose()
    assert results == [1]


def test_the_waiters_of_a_rate_limit_that_find_no_free_slot_are_not_held_up_by_it(database, queue, observer, account):
    queue.job(name="mail", queue="unserved", middleware=[RateLimited(1, per=3600)])(lambda: None)
    push(queue, "mail", 4)
    queue.drain()
    Clock(queue).advance(hours=1)
    with busy(database, queue, observer), SteppedWorker(queue, ["default"]) as other:
        other.advance(6)
        watch(other, (0, 16, 2))
        assert is_locked(observer)
