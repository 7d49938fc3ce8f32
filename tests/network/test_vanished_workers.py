"""
A worker that stops without closing its connections, in the middle of a handler's transaction.
"""

import re
import time
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Queue
from tests.support.cli import done, run
from tests.support.internals import after, own_database, register_worker, server_sessions, tables_of
from tests.support.process_list import running_beside
from tests.support.row_locks import is_locked
from tests.support.servers import PASSWORD
from tests.support.stepped import SERVICES, SteppedWorker
from tests.support.vanishing import PAY, miss_heartbeats, watch
from tests.support.workers import Gate, expire, held_at, jobs, push, work_off

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


@contextmanager
def frozen(database, queue, *, isolation_level=None, lease=600):
    """A worker whose handler has updated the account. With REPEATABLE READ on PostgreSQL it has locked its job's row too."""
    gate, far = Gate(), Queue(sa.create_engine(database.url, isolation_level=isolation_level))

    @far.job(name="pay")
    def pay(session: Session):
        session.execute(PAY)
        gate.pass_through()

    push(queue, "pay", ordered_by="account")
    with far, SteppedWorker(far, lease=lease) as worker, held_at(gate, worker):
        worker.stalled |= set(SERVICES)
        yield worker


def test_its_job_and_its_order_key_go_on_and_it_costs_one_attempt(database, queue, observer, account, attempts, caplog):
    """N1 for a transactional job whose locks its next run needs."""
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        healthy.services.vanished.session_silence = 600
        push(queue, "pay", ordered_by="account")
        expire(observer, queue)
        healthy.run_until(lambda: attempts and healthy.services.settler.is_idle)  # it meets the lock before anybody misses a heartbeat
        miss_heartbeats(observer, queue, lost, 14)
        make_due_first(observer, queue)
        healthy.run_until(lambda: len(attempts) == 2 and healthy.services.settler.is_idle)
        miss_heartbeats(observer, queue, lost, 46)
        watch(healthy)
        make_due_first(observer, queue)
        healthy.run_until(lambda: not jobs(observer, queue))
        assert (attempts, account(), queue.failed.count()) == ([2, 2, 2, 1], 2, 0)
    assert account() == 2
    assert f"worker {lost.worker.name} has vanished" in caplog.text


def make_due_first(observer, queue):
    queue.run_now(jobs(observer, queue)[0]["id"])


@pytest.mark.databases("mysql", "mariadb")
@pytest.mark.parametrize("literal", [f"'x{'🙂' * 50}'".encode(), b"_binary'\x94\xff'"], ids=["emoji", "binary"])
def test_its_locks_are_freed_whatever_statements_other_sessions_run(database, queue, observer, account, attempts, literal):
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost, running_beside(observer, literal):
        expire(observer, queue)
        miss_heartbeats(observer, queue, lost, 46)
        watch(healthy)
        assert not is_locked(observer)
        assert own_database(queue).read(lambda connection: connection.scalar(sa.text("SELECT 'é'"))) == "é"


@pytest.mark.databases("postgresql")
def test_a_job_whose_row_it_has_locked_runs_elsewhere(database, queue, observer, account, attempts):
    """N1 for a job that no claim can take until its lock is freed."""
    with SteppedWorker(queue) as healthy, frozen(database, queue, isolation_level="REPEATABLE READ", lease=2) as lost:
        time.sleep(2.1)
        miss_heartbeats(observer, queue, lost, 46)
        watch(healthy)
        healthy.run_until(lambda: not jobs(observer, queue))
    assert (attempts, account()) == ([2], 1)


@pytest.mark.sampled
@pytest.mark.parametrize("sign", ["a heartbeat", "a lease", "a session in use", "an outage that has just ended"])
def test_its_transaction_is_left_alone_while_there_is_a_sign_of_life(database, queue, observer, account, attempts, sign):
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        miss_heartbeats(observer, queue, lost, 30 if sign == "a heartbeat" else 700)
        if sign != "a lease":
            expire(observer, queue)
        if sign == "a session in use":
            for _ in range(2):
                healthy.services.vanished.run()
                healthy.now += 16
            time.sleep(0.3)
        else:
            watch(healthy, (0, 5) if sign.startswith("an outage") else (0, 16))
        assert is_locked(observer)
        assert len(queue.workers()) == 2  # without its row nobody would look for its sessions again
        expire(observer, queue)
        miss_heartbeats(observer, queue, lost, 700)
        watch(healthy, (0, 16))
        assert not is_locked(observer)
        watch(healthy, (2,))
        assert len(queue.workers()) == 1


def test_a_postponed_job_is_no_lease(database, queue, observer, account, attempts):
    """A claim postpones an abandoned job while its unique key is locked, which may be by the vanished worker itself."""
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        expire(observer, queue)
        with observer.connect() as connection:
            connection.execute(tables_of(queue).jobs.update().values(available_at=after(600_000_000)))
        miss_heartbeats(observer, queue, lost, 46)
        watch(healthy)
        assert not is_locked(observer)


def test_a_shard_that_could_not_deregister_costs_the_others_no_connections(database, fresh_database, queue):
    done("migrate", "--url", fresh_database.url)
    used = set()

    def refuse(connection, cursor, statement, *_):
        if statement.startswith("DELETE FROM sqlqueue_workers"):
            raise sa.exc.TimeoutError

    with Queue(shards={"one": database.url, "other": fresh_database.url}) as sharded:

        @sharded.job(name="pay", shard="one")
        def pay(connection: sa.Connection):
            used.add(connection.connection.dbapi_connection)

        sa.event.listen(own_database(sharded.shard("other")).engine, "before_cursor_execute", refuse)
        queue.job(name="pay")(lambda: None)
        push(queue, "pay", 3)
        with SteppedWorker(sharded.shard("one")) as worker:
            with SteppedWorker(sharded.shard("other"), name=worker.worker.name):
                pass
            worker.run_until(lambda: worker.counts["done"] == 3)
    assert len(used) == 1


def test_nobody_has_vanished_while_no_heartbeat_can_be_written(database, queue, observer, account, attempts):
    """As when a backup blocks all writes. Afterwards each worker gets time for its heartbeat."""
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        expire(observer, queue)
        for worker in (healthy, lost):
            miss_heartbeats(observer, queue, worker, 46)
        healthy.services.vanished.session_silence = 0
        for _ in range(2):
            healthy.services.vanished.run()
            healthy.now += 16
        watch(healthy, (0, 5))
        assert is_locked(observer)


def test_missed_heartbeats_on_one_shard_end_no_session_on_another(database, fresh_database, queue, observer, account, attempts):
    done("migrate", "--url", fresh_database.url)
    with Queue(shards={"one": database.url, "other": fresh_database.url}) as sharded, frozen(database, queue) as lost:
        other = sharded.shard("other")
        with SteppedWorker(other) as healthy:
            own_database(other).write(lambda connection: register_worker(connection, tables_of(other), lost.worker.name, ()))
            miss_heartbeats(sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT"), other, lost, 46)
            watch(healthy)
        assert is_locked(observer)
        with SteppedWorker(sharded.shard("one")) as healthy:
            expire(observer, queue)
            miss_heartbeats(observer, queue, lost, 46)
            watch(healthy)
        assert not is_locked(observer)


def test_a_session_that_has_the_id_of_a_lost_one_is_not_ended(database, engine, observer):
    is_postgresql = database.name == "postgresql"
    with engine.connect() as stranger, observer.connect() as connection:
        id = stranger.scalar(sa.text("SELECT pg_backend_pid()" if is_postgresql else "SELECT CONNECTION_ID()"))
        for origin in ("1000000000.000000", ""):
            server_sessions.end_session(connection, server_sessions.ServerSession(id, "lost", origin))
        time.sleep(0.3)
        assert stranger.scalar(sa.select(1)) == 1


def test_a_session_that_cannot_be_ended_is_logged_once(database, queue, observer, account, attempts, caplog):
    def refuse(connection, cursor, statement, parameters, *_):
        return "SELECT no_such_privilege" if re.search("pg_terminate_backend|^KILL", statement) else statement, parameters

    sa.event.listen(own_database(queue).engine, "before_cursor_execute", refuse, retval=True)
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        expire(observer, queue)
        miss_heartbeats(observer, queue, lost, 46)
        watch(healthy, (0, 16, 2))
        assert is_locked(observer)
    assert caplog.text.count("cannot be ended, see sqlqueue doctor") == 1


def test_it_tries_again_a_minute_after_an_error_and_gives_up_after_ten(database, queue, observer, account, attempts):
    refusals = []

    def refuse(connection, cursor, statement, parameters, *_):
        if re.search("pg_terminate_backend|^KILL", statement):
            refusals.append(statement)
            return "SELECT no_such_privilege", parameters
        return statement, parameters

    sa.event.listen(own_database(queue).engine, "before_cursor_execute", refuse, retval=True)
    with SteppedWorker(queue) as healthy, frozen(database, queue) as lost:
        expire(observer, queue)
        miss_heartbeats(observer, queue, lost, 700)
        watch(healthy, (0, 16, 2, 61))
        assert (len(refusals), len(queue.workers())) == (2, 2)
        watch(healthy, [61] * 12)
        assert (len(refusals), len(queue.workers())) == (10, 1)


def test_the_sessions_of_others_are_never_ended(database, queue, engine, observer, account, attempts):
    with SteppedWorker(queue) as healthy, engine.connect() as stranger:
        with frozen(database, queue) as lost:
            stranger.execute(sa.select(tables_of(queue).controls)).all()
            expire(observer, queue)
            miss_heartbeats(observer, queue, lost, 46)
            watch(healthy)
            assert not is_locked(observer)
        assert stranger.scalar(sa.select(1)) == 1


@pytest.mark.sampled
@pytest.mark.parametrize("deregisters", [True, False])
def test_the_application_gets_no_connection_with_the_mark_of_a_worker_that_could_not_deregister(queue, engine, deregisters):
    used = []

    @queue.job(name="pay")
    def pay(connection: sa.Connection):
        used.append(connection.connection.dbapi_connection)

    def refuse(connection, cursor, statement, *_):
        if statement.startswith("DELETE FROM sqlqueue_workers") and not deregisters:
            raise sa.exc.TimeoutError

    push(queue, "pay")
    sa.event.listen(own_database(queue).engine, "before_cursor_execute", refuse)
    work_off(queue)
    with engine.connect() as connection:
        assert (connection.connection.dbapi_connection is used[0]) == deregisters


def test_a_lock_timeout_uses_an_attempt_when_no_worker_is_missed(queue, engine, observer, account, attempts):
    push(queue, "pay")
    with engine.connect() as stranger, SteppedWorker(queue) as worker:
        stranger.execute(PAY)
        worker.run_until(lambda: queue.failed.count())
    assert attempts == [1, 2]


def test_doctor_names_the_privileges_that_a_queue_with_another_user_needs(database, fresh_database, observer, tmp_path, monkeypatch):
    done("migrate", "--url", fresh_database.url)
    url, is_postgresql = sa.make_url(fresh_database.url), database.name == "postgresql"
    names = [f"{url.database}_{role}"[-30:] for role in ("queue", "handlers")]
    admin = sa.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sa.NullPool).connect()
    users = names if is_postgresql else [f"'{name}'@'127.0.0.1'" for name in names]
    for user in users:
        admin.exec_driver_sql(f"CREATE USER {user} {'PASSWORD' if is_postgresql else 'IDENTIFIED BY'} '{PASSWORD}'")
        admin.exec_driver_sql(f"GRANT ALL ON {'ALL TABLES IN SCHEMA public' if is_postgresql else f'{url.database}.*'} TO {user}")
    own, handlers = (url.set(username=name).render_as_string(hide_password=False) for name in names)
    module = f"two_users_{database.name}"
    (tmp_path / f"{module}.py").write_text(
        "import sqlalchemy as sa, sqlalchemy.orm, sqlqueue\n"
        f"queue = sqlqueue.Queue({own!r}, session_factory=sa.orm.sessionmaker(sa.create_engine({handlers!r})))\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    with admin:
        assert "cannot end the sessions of handlers" in run("doctor", "--app", f"{module}:queue").output
        admin.exec_driver_sql(f"GRANT {GRANTS[database.name]} TO {users[0]}")
        assert "cannot end the sessions of handlers" not in run("doctor", "--app", f"{module}:queue").output


GRANTS = {
    "postgresql": "pg_read_all_stats, pg_signal_backend",
    "mysql": "PROCESS, CONNECTION_ADMIN ON *.*",
    "mariadb": "PROCESS, CONNECTION ADMIN ON *.*",
}
