"""
Several replicas migrate one database at once.
"""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa

from sqlqueue import Queue, migrations
from sqlqueue.cli import main
from sqlqueue.install import migrate
from tests.support.installing import connect, difference, tables_of
from tests.support.table_versions import create_version_1
from tests.support.workers import PATIENCE, Gate, eventually


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("before", [0, 1])
@pytest.mark.parametrize("level", [None, "SERIALIZABLE", "AUTOCOMMIT"])
def test_one_replica_migrates_and_the_others_wait(fresh_database, before, level, caplog):
    """H3 for migrations."""
    url = create_version_1(fresh_database.url) if before else fresh_database.url
    arguments = {"timeout": 0} if fresh_database.name == "sqlite" else {}
    first, other = (sa.create_engine(url, poolclass=sa.NullPool, isolation_level=level, connect_args=arguments) for _ in range(2))
    gate = Gate()

    @sa.event.listens_for(first, "after_cursor_execute")
    def pause(connection, cursor, statement, *_):
        if "CREATE TABLE sqlqueue_job_stats" in statement:
            gate.pass_through()

    with ThreadPoolExecutor() as pool:
        results = [pool.submit(migrate, first, Queue())]
        gate.await_arrivals()
        results += [pool.submit(migrate, other, Queue()) for _ in range(2)]
        try:
            eventually(lambda: caplog.text.count("waiting for another") == 2 or any(result.done() for result in results))
        finally:
            gate.open()
    assert [result.result() for result in results] == [before, migrations.VERSION, migrations.VERSION]
    assert difference(url, tables_of()) == []


def test_a_failed_migration_does_not_hold_up_the_next(fresh_database):
    engine = sa.create_engine(fresh_database.url)  # whose connection stays open

    @sa.event.listens_for(engine, "before_cursor_execute")
    def interrupt(connection, cursor, statement, *_):
        if "CREATE TABLE" in statement:
            raise InterruptedError

    with pytest.raises(InterruptedError):
        migrate(engine, Queue())
    assert migrate(connect(fresh_database.url), Queue()) == 0


def test_of_three_commands_one_says_that_it_has_created_the_tables(fresh_database, capsys):
    barrier = threading.Barrier(3)

    def run(_):
        barrier.wait(PATIENCE)
        main.main(["migrate", "--url", fresh_database.url], standalone_mode=False)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(run, range(3)))
    said = sorted(capsys.readouterr().out.splitlines())
    assert said == ["created the tables: version 5", *2 * ["nothing to do: the tables have version 5"]]
