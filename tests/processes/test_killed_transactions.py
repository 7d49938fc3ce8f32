"""
The statement and the locks of an isolated job end with its process.
"""

import configparser

import pytest
import sqlalchemy as sa

from tests.support.pgbouncer import block_of_manual
from tests.support.process_list import process_table
from tests.support.servers import find_pgbouncer, needed, pooler_before
from tests.support.workers import eventually

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")

JOBS = """
import sqlalchemy as sa
from sqlalchemy.orm import Session
from sqlqueue import JobContext, Queue

queue = Queue()

@queue.job(name="hang", isolated=True)
def hang(context: JobContext, session: Session, pages: int):
    if session.get_bind().dialect.name == "postgresql":
        slow = "SELECT pg_sleep(300)"
    else:
        slow = "SELECT 1 FROM stock WHERE amount = 9 FOR UPDATE"  # SLEEP would notice by itself that its client has gone
    with queue.begin() as other:  # so that the pool has another connection for the next page
        other.execute(sa.select(1))
    for page in range(pages):
        context.checkpoint(page)
    if "FOR UPDATE" in slow:
        session.execute(sa.text("SET innodb_lock_wait_timeout = 300"))
    session.execute(sa.text("DELETE FROM stock WHERE amount = 5"))
    session.execute(sa.text(slow))
"""


@pytest.fixture
def stock(observer, engine, tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    table = sa.Table("stock", sa.MetaData(), sa.Column("amount", sa.Integer, primary_key=True, autoincrement=False))
    table.create(observer)
    with observer.connect() as connection:
        connection.execute(table.insert().values([{"amount": 5}, {"amount": 9}]))
    with engine.begin() as holder:
        holder.execute(sa.select(table).where(table.c.amount == 9).with_for_update())
        yield table
    table.drop(observer)


def is_running(observer):
    if observer.dialect.name == "postgresql":
        query = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = 'SELECT pg_sleep(300)'"
    else:
        query = f"SELECT 1 FROM {process_table(observer)} WHERE info = 'SELECT 1 FROM stock WHERE amount = 9 FOR UPDATE'"
    with observer.connect() as connection:
        return connection.scalar(sa.text(query))


def assert_unlocked(observer, stock):
    eventually(lambda: not is_running(observer), "the statement ends")
    with observer.connect() as connection:
        assert connection.scalar(sa.select(stock).where(stock.c.amount == 5).with_for_update()) == 5


@pytest.mark.sampled
@pytest.mark.parametrize(("how", "pages"), [("cancel", 0), ("cancel", 1), ("shutdown", 0)])
def test_the_statement_of_a_killed_handler_ends(host, observer, stock, how, pages):
    """H4: no statement or lock is left."""
    id = host.push("hang", {"pages": pages})
    program = host.work("--app jobs:queue --shutdown-timeout 0.1")
    eventually(lambda: is_running(observer))
    if how == "cancel":
        host.queue.cancel(id)
    else:
        assert program.stop() == 1
    assert_unlocked(observer, stock)


@pytest.mark.databases("postgresql")
def test_a_timeout_behind_a_pooler_ends_that_session_and_no_other(host, observer, stock, database):
    needed(find_pgbouncer(), "pgbouncer", database.name)
    settings = configparser.ConfigParser()
    settings.read_string(block_of_manual("ini", "[pgbouncer]"))
    code = JOBS.replace("isolated=True", "isolated=True, timeout=1").replace("other.execute(sa.select(1))", "pass")
    (host.folder / "jobs.py").write_text(code)
    with pooler_before(database, settings["pgbouncer"]) as pooler:
        url = pooler.pool_of(2).url
        with sa.create_engine(url, poolclass=sa.NullPool).begin() as bystander:
            bystander.execute(sa.select(1))
            id = host.push("hang", {"pages": 0}, max_attempts=1)
            program = host.work(f"--app jobs:queue --url {url}")
            assert host.await_failure(id).reason == "timed_out"
            assert_unlocked(observer, stock)
            assert bystander.scalar(sa.select(1)) == 1
        assert program.stop() == 0
