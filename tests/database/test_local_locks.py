"""
What is written for Galera, on a single server that claims to be a node. `tests/chaos/test_galera.py` has the races on a real cluster.
"""

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue.middleware import RateLimited, WithoutOverlapping
from tests.support.internals import tables_of
from tests.support.rows import in_threads
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.databases("mysql", "mariadb")


@pytest.fixture(params=[True, False], ids=["galera", "single"])
def is_galera(request):
    def pretend(connection, cursor, statement, parameters, *rest):
        return statement.replace("'wsrep_on'", "'foreign_key_checks'") if request.param else statement, parameters

    sa.event.listen(sa.Engine, "before_cursor_execute", pretend, retval=True)
    yield request.param
    sa.event.remove(sa.Engine, "before_cursor_execute", pretend)


@pytest.fixture
def changes(observer, queue):
    """Returns the keys whose rows an UPDATE has really changed since the last call, which is what Galera would replicate."""
    columns = {"sqlqueue_keys": ("job_id", "owner", "count", "expires_at"), "sqlqueue_turns": ("job_id", "has_waiting")}

    def take():
        with observer.connect() as connection:
            keys = set(connection.exec_driver_sql("SELECT name FROM changed_keys").scalars())
            connection.exec_driver_sql("DELETE FROM changed_keys")
        return keys

    with observer.connect() as connection:
        connection.exec_driver_sql("CREATE TABLE changed_keys (name text)")
        for table, names in columns.items():
            is_same = " AND ".join(f"OLD.`{name}` <=> NEW.`{name}`" for name in names)
            log = f"INSERT INTO changed_keys SELECT NEW.`key` FROM DUAL WHERE NOT ({is_same})"
            connection.exec_driver_sql(f"CREATE TRIGGER log_{table} AFTER UPDATE ON {table} FOR EACH ROW {log}")
    yield take
    with observer.connect() as connection:
        for table in columns:
            connection.exec_driver_sql(f"DROP TRIGGER log_{table}")
        connection.exec_driver_sql("DROP TABLE changed_keys")


def rows_of_keys(observer, queue):
    tables = tables_of(queue)
    with observer.connect() as connection:
        return {row for table in (tables.keys, tables.turns) for row in connection.execute(table.select())}


@pytest.mark.parametrize("gate", ["order key", "limit", "rate"])
def test_parking_behind_other_waiters_changes_the_row_of_the_key_and_restores_it(is_galera, queue, observer, changes, gate):
    middleware = {"limit": [WithoutOverlapping("account")], "rate": [RateLimited(1, per=3600)]}
    options = {"ordered_by": "account"} if gate == "order key" else {}
    queue.job(name="job", middleware=middleware.get(gate, []))(lambda: None)
    push(queue, "job", **options)
    with SteppedWorker(queue) as holder:
        holder.stalled.add("settler")
        holder.advance(0.1)
        push(queue, "job", **options)
        queue.drain()
        before = rows_of_keys(observer, queue)
        changes()

        (id,) = push(queue, "job", **options)
        queue.drain()

        assert queue.lookup(id).state == "blocked"
        assert len(changes()) == is_galera
        assert rows_of_keys(observer, queue) >= before


@pytest.mark.parametrize("until", ["started", "finished"])
def test_only_a_duplicate_that_must_hold_its_job_back_changes_the_key(is_galera, queue, observer, changes, until):
    job = queue.job(name="job")(lambda: None).options(unique="index", unique_until=until)
    job.enqueue_now()
    before = rows_of_keys(observer, queue)
    changes()

    assert not job.enqueue_now().created

    assert len(changes()) == (is_galera and until == "started")
    assert rows_of_keys(observer, queue) == before


def test_a_job_that_is_newer_than_the_snapshot_keeps_its_key_against_repeated_duplicates(is_galera, queue, engine):
    job = queue.job(name="job")(lambda: None).options(unique="index", unique_until="started")
    with Session(engine) as session:
        session.execute(tables_of(queue).jobs.select()).all()
        id = job.enqueue_now().id
        pushed = [job.push(session) for _ in range(3)]
        session.commit()
    assert {(push.id, push.created) for push in pushed} == {(id, False)}


@pytest.mark.parametrize("count", [1, 2], ids=["push", "push_many"])
def test_duplicates_do_not_deadlock_without_named_locks(is_galera, queue, engine, count):
    @sa.event.listens_for(engine, "before_cursor_execute", retval=True)
    def as_behind_a_proxy(connection, cursor, statement, parameters, *rest):
        return statement.replace("CONNECTION_ID()", "0"), parameters

    job = queue.job(name="job")(lambda: None)
    bound = [job.options(unique=f"index {number}", unique_until="started").bind() for number in range(count)]

    def push_repeatedly(*_):
        for _ in range(25):
            with Session(engine) as session:
                queue.push_many(session, bound)
                session.commit()

    push_repeatedly()
    in_threads(4, push_repeatedly)
    assert len(queue.drain()) == count
