"""
Servers whose version or settings differ from the usual ones.
"""

from contextlib import suppress

import pytest
import sqlalchemy as sa
from sqlalchemy import event
from sqlalchemy.dialects.mysql.base import MySQLDialect
from sqlalchemy.exc import DBAPIError, PendingRollbackError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fixed, JobContext, Queue, UnusableDatabase, Worker, batch
from tests.support.cli import run
from tests.support.configured_servers import server_with
from tests.support.internals import own_database
from tests.support.workers import PATIENCE, push, run_beside, work_off

INNODB = pytest.mark.databases("mysql", "mariadb")
MARIADB = pytest.mark.databases("mariadb")
LOCK_KEY = sa.text("SELECT * FROM sqlqueue_keys FOR UPDATE")
IMPATIENT = sa.text("SET innodb_lock_wait_timeout = 1")


@pytest.fixture(scope="module")
def unusual_url(server):
    with server_with(server.name, "--innodb-rollback-on-timeout", "--log-bin=binlog", "--binlog-format=ROW") as url:
        yield url


@pytest.fixture
def unusual(unusual_url):
    """An engine on a server with a binary log and innodb_rollback_on_timeout."""
    engine = sa.create_engine(unusual_url)
    yield engine
    with engine.begin() as connection:
        connection.exec_driver_sql("SET GLOBAL binlog_format = ROW")
        for table in ("jobs", "keys"):
            connection.exec_driver_sql(f"DELETE FROM sqlqueue_{table}")


# --- innodb_rollback_on_timeout


@INNODB
@pytest.mark.parametrize("rolls_back", [True, False])
def test_a_handler_that_catches_a_lock_timeout_commits_all_or_nothing(queue, engine, unusual, rolls_back):
    engine = unusual if rolls_back else engine
    queue = Queue(engine)

    @queue.job(name="note", backoff=Fixed(0))
    def note(context: JobContext, session: Session):
        queue.push_named(session, "a", {}, queue="effects")
        if context.attempt == 1:
            with engine.connect() as other, suppress(DBAPIError):
                queue.once(other, "key")
                session.execute(IMPATIENT)
                session.execute(LOCK_KEY)
        queue.push_named(session, "b", {}, queue="effects")

    push(queue, "note")
    assert work_off(queue, queues="default").counts == ({"retrying": 1, "done": 1} if rolls_back else {"done": 1})
    assert sorted(job.name for job in queue.find()) == ["a", "b"]


@INNODB
def test_a_caller_cannot_commit_after_the_lock_timeout_of_a_push(unusual):
    queue = Queue(unusual)
    with unusual.connect() as holder, unusual.connect() as caller:
        queue.push_named(holder, "note", {}, unique="key")
        caller.execute(IMPATIENT)
        with pytest.raises(DBAPIError, match="1205"):
            queue.push_named(caller, "note", {}, unique="key")
        with pytest.raises(PendingRollbackError):
            caller.commit()


# --- servers that cannot run a worker


def assert_refused(url, cause):
    with pytest.raises(UnusableDatabase, match=cause):
        run_beside(Worker(Queue(url), stop_when_empty=True)).result(PATIENCE)
    result = run("doctor", "--url", url.render_as_string(hide_password=False))
    assert result.exit_code == 1
    assert cause in result.stdout


@INNODB
def test_a_binary_log_of_statements_is_named(unusual):
    with unusual.begin() as connection:
        connection.exec_driver_sql("SET GLOBAL binlog_format = STATEMENT")
    assert_refused(unusual.url, "set binlog_format to ROW")
    queue = Queue(unusual)
    with queue.begin() as session:
        queue.push_named(session, "note", {})
    with pytest.raises(DBAPIError, match="BINLOG_FORMAT"):
        queue.claim()


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_server_without_skip_locked_is_named(queue, engine, request):
    def garble(statement, parameters, **_):
        return statement.replace("SKIP LOCKED", "SKIP UNKNOWN"), parameters

    event.listen(sa.Engine, "before_cursor_execute", garble, retval=True, named=True)
    request.addfinalizer(lambda: event.remove(sa.Engine, "before_cursor_execute", garble))
    assert_refused(engine.url, "SKIP LOCKED")


@pytest.mark.databases("postgresql")
def test_doctor_names_a_read_only_server(queue, engine):
    url = engine.url.update_query_dict({"options": "-c default_transaction_read_only=on"})
    result = run("doctor", "--url", url.render_as_string(hide_password=False))
    assert result.exit_code == 1
    assert "read-only" in result.stdout


@INNODB
def test_a_server_that_is_too_old_is_refused_before_it_damages_a_batch(queue, engine, server, monkeypatch):
    version, needed = ((8, 0, 20), "MySQL 8.0.21") if server.name == "mysql" else ((10, 5, 9), "MariaDB 10.6")
    initialize = MySQLDialect.initialize

    def pretend(dialect, connection):
        initialize(dialect, connection)
        dialect.server_version_info = version

    monkeypatch.setattr(MySQLDialect, "initialize", pretend)
    assert_refused(engine.url, needed)
    old = Queue(engine.url)
    note = old.job(name="note")(lambda: None)
    with pytest.raises(UnusableDatabase, match=needed), old.begin() as session:
        batch([note.bind()] * 50).push(session)
    assert queue.size("default") == 0


# --- innodb_snapshot_isolation

STRICT = {"init_command": "SET innodb_snapshot_isolation = ON"}
TAKE_SNAPSHOT = sa.text("SELECT * FROM sqlqueue_keys")


@MARIADB
@pytest.mark.parametrize("driver", ["pymysql", "asyncmy", "aiomysql"])
async def test_snapshot_isolation_spares_pushes_and_holds_for_the_caller(queue, engine, driver):
    note = queue.job(name="note")(lambda: None)

    def check(strict):
        with strict.connect() as caller:
            caller.execute(TAKE_SNAPSHOT).all()
            held = [push(queue, "note", unique=key)[0] for key in "abcd"]
            with engine.begin() as other:
                assert queue.once(other, "once")
            assert not queue.once(caller, "once")
            assert note.options(unique="a").push(caller).id == held[0]
            assert note.options(unique="b", on_conflict="replace").push(caller).id == held[1]
            queue.push_many(caller, [note.options(unique=key).bind() for key in "cefghijklmno"])
            caller.commit()
            assert queue.size("default") == 15

            caller.execute(TAKE_SNAPSHOT).all()
            push(queue, "note", unique="z")
            with pytest.raises(DBAPIError, match="1020"):
                caller.execute(LOCK_KEY)

    options = {"url": engine.url.set(drivername=f"mysql+{driver}"), "connect_args": STRICT, "poolclass": sa.NullPool}
    await sa.util.greenlet_spawn(check, sa.create_engine(**options) if driver == "pymysql" else create_async_engine(**options).sync_engine)


@MARIADB
def test_snapshot_isolation_needs_no_lock_on_a_running_job(queue, observer):
    strict = Queue(sa.create_engine(observer.url, connect_args=STRICT))

    @strict.job(name="note", max_attempts=1, unique="key")
    def note(session: Session):
        session.execute(TAKE_SNAPSHOT).all()
        with observer.connect() as other:
            other.execute(IMPATIENT)
            other.exec_driver_sql("UPDATE sqlqueue_jobs SET priority = 1")

    push(strict, "note")
    assert work_off(strict).counts == {"done": 1}


@MARIADB
def test_snapshot_isolation_does_not_make_a_claim_wait_for_an_open_push(queue, engine):
    strict = Queue(sa.create_engine(engine.url, connect_args=STRICT))
    strict.job(name="note")(lambda: None)
    push(strict, "note", 17)
    with strict.begin() as session:
        strict.push_named(session, "note", {})
        assert len(strict.claim(limit=20)) == 17
    assert own_database(strict).read(lambda connection: connection.scalar(sa.text("SELECT @@innodb_snapshot_isolation"))) == 0
