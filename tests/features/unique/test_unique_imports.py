"""
Many unique jobs in one `push_many`: a first import, and one that is repeated.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sqlqueue import Pushed, batch
from sqlqueue.testing import Clock
from tests.support.callers import complete_everything, each_level, take_a_snapshot
from tests.support.internals import sweep_keys, tables_of
from tests.support.producers import job_ids, make_orders, statements
from tests.support.workers import eventually

pytestmark = pytest.mark.integration

SIZE = 10
WAITING_SESSIONS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"


@pytest.fixture
def job(engine, queue):
    make_orders(engine)
    return queue.job(name="job")(lambda number: None)


def keyed(job, numbers=range(SIZE), **options):
    return [job.options(unique=str(number), **options).bind(number) for number in numbers]


def push_all(engine, queue, jobs):
    with engine.begin() as connection:
        return queue.push_many(connection, jobs)


def numbers_in(queue):
    """The arguments of the queued jobs, in the order of their ids."""
    jobs = tables_of(queue).jobs
    with queue.begin() as session:
        return [json.loads(payload)["number"] for payload in session.scalars(sa.select(jobs.c.payload).order_by(jobs.c.id))]


@pytest.mark.databases("postgresql", "sqlite")
@pytest.mark.parametrize("options", [{}, {"unique_for": 60}, {"unique_until": "started"}])
def test_a_thousand_new_keys_take_a_few_statements(engine, queue, job, options):
    with statements(engine) as sent:
        assert push_all(engine, queue, keyed(job, range(1000), **options)) == 1000
    assert len(sent) <= 30
    assert numbers_in(queue) == list(range(1000))  # although the keys sort as text
    ids = job_ids(engine, queue)
    for number in (0, 499, 500, 999):
        assert job.options(unique=str(number)).enqueue_now(-1) == Pushed(ids[number], created=False)


@pytest.mark.parametrize("unique", [str, lambda number: True], ids=["given", "from the arguments"])
def test_a_thousand_duplicates_take_a_few_statements(engine, queue, job, unique):
    jobs = [job.options(unique=unique(number)).bind(number) for number in range(1000)]
    push_all(engine, queue, jobs)
    with statements(engine) as sent:
        assert push_all(engine, queue, jobs) == 0
    assert len(sent) <= 30


def test_ids_follow_the_order_of_new_jobs_between_duplicates_and_jobs_without_keys(engine, queue, job):
    push_all(engine, queue, keyed(job, range(0, 30, 3)))
    jobs = [job.bind(number) if number % 3 == 1 else keyed(job, [number])[0] for number in reversed(range(30))]
    assert push_all(engine, queue, [*jobs, *keyed(job, [2])]) == 20
    assert numbers_in(queue) == [*range(0, 30, 3), *(number for number in reversed(range(30)) if number % 3)]


def test_each_key_keeps_its_own_policy(engine, queue, job):
    jobs = [*keyed(job, range(3)), *keyed(job, range(3, 6), unique_for=60), *keyed(job, range(6, SIZE), unique_for=600)]
    push_all(engine, queue, jobs)
    for seconds, free in ((0, 3), (61, 6), (540, SIZE)):
        queue.drain().assert_all_done()
        Clock(queue).advance(seconds=seconds)
        assert push_all(engine, queue, keyed(job)) == free


def test_jobs_that_have_ended_since_the_callers_snapshot_are_no_duplicates(engine, queue, job):
    for callers in each_level(engine, queue)("READ COMMITTED", "REPEATABLE READ"):
        push_all(engine, queue, keyed(job))
        caller = callers.new()
        take_a_snapshot(caller)
        complete_everything(queue)
        assert queue.push_many(caller, keyed(job)) == SIZE
        caller.commit()
        assert numbers_in(queue) == list(range(SIZE))


class Borrowed:
    """A connection that somebody else commits and closes, as in the recipe for Django."""

    def __init__(self, driver):
        self._driver = driver

    def __getattr__(self, name):
        return getattr(self._driver, name)

    def leave_it_to_the_owner(self, *arguments): ...

    commit = rollback = close = add_notice_handler = leave_it_to_the_owner


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("has_read", [False, True])
@pytest.mark.parametrize("kind", ["new", "duplicates", "overdue", "replacements"])
def test_a_borrowed_connection_keeps_its_transaction_and_its_level(engine, queue, job, has_read, kind):
    """P2: the engine's second connection is the caller's own."""
    if kind != "new":
        push_all(engine, queue, keyed(job, deadline=60 if kind == "overdue" else None))
        Clock(queue).advance(seconds=61)
    is_postgresql = engine.dialect.name == "postgresql"
    with engine.execution_options(isolation_level="REPEATABLE READ").begin() as owner:
        borrowed = Borrowed(owner.connection.dbapi_connection)
        options = {"use_native_hstore": False} if is_postgresql else {}
        borrowing = sa.create_engine(engine.url, creator=lambda: borrowed, poolclass=sa.NullPool, **options)
        if has_read:
            take_a_snapshot(owner)
        with statements(borrowing) as sent, borrowing.connect() as connection:
            created = queue.push_many(connection, keyed(job, on_conflict="replace" if kind == "replacements" else None))
        assert [statement for statement in sent if "ISOLATION LEVEL" in statement] == []
        assert not is_postgresql or owner.exec_driver_sql("SHOW transaction_isolation").scalar() == "repeatable read"
    assert created == (SIZE if kind == "new" or (kind == "overdue" and is_postgresql) else 0)
    assert len(numbers_in(queue)) == created + (kind != "new") * SIZE


def test_a_job_that_the_caller_has_deleted_is_no_duplicate(engine, queue, job):
    for callers in each_level(engine, queue)():
        push_all(engine, queue, keyed(job))
        caller = callers.new()
        assert queue.delete(caller, queue.find()[0].id)
        assert queue.push_many(caller, keyed(job)) == 1


def test_overdue_jobs_lose_their_keys(engine, queue, job):
    push_all(engine, queue, keyed(job, deadline=datetime.now(UTC) + timedelta(seconds=60)))
    Clock(queue).advance(seconds=61)
    assert push_all(engine, queue, keyed(job)) == SIZE


def test_replacements_still_replace(engine, queue, job):
    push_all(engine, queue, keyed(job))
    push_all(engine, queue, [job.options(unique=str(number), on_conflict="replace").bind(-number) for number in range(SIZE)])
    assert numbers_in(queue) == [-number for number in range(SIZE)]


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_jobs_that_free_their_keys_at_the_start_wait_for_the_commit_of_their_duplicates(engine, queue, job):
    jobs = keyed(job, unique_until="started")
    push_all(engine, queue, jobs)
    with engine.begin() as connection:
        assert queue.push_many(connection, jobs) == 0
        assert queue.claim(limit=SIZE) == []


def test_a_batch_does_not_count_its_duplicates(engine, queue, job):
    push_all(engine, queue, keyed(job))
    with engine.begin() as connection:
        id = batch(keyed(job, range(SIZE + 2))).push(connection).id
    assert queue.batches.get(id).total == 2


@pytest.mark.databases("postgresql")
@pytest.mark.parametrize("options", [{}, {"on_conflict": "replace"}, {"unique_until": "started"}])
def test_two_imports_do_not_deadlock_when_a_key_goes_during_the_first(engine, observer, queue, job, options):
    """The first import finds key 0 and writes key 1. If key 0 could go now, the second would write it, and wait for key 1."""
    push_all(engine, queue, keyed(job, [0], unique_for=60))
    complete_everything(queue)
    Clock(queue).advance(seconds=61)
    jobs = keyed(job, [0, 1], **options)
    second = []

    def is_second_waiting():
        with observer.connect() as connection:
            return connection.exec_driver_sql(WAITING_SESSIONS).scalar()

    def after_the_keys(connection, cursor, statement, *rest):
        if statement.startswith("INSERT INTO sqlqueue_keys") and not second:
            sweep_keys(queue)
            second.append(threads.submit(push_all, engine, queue, jobs))
            eventually(is_second_waiting)

    with ThreadPoolExecutor() as threads, engine.begin() as first:
        sa.event.listen(first, "after_cursor_execute", after_the_keys)
        assert queue.push_many(first, jobs) == 2
    assert second[0].result() == 0


@pytest.mark.databases("postgresql")
def test_imports_of_duplicates_do_not_wait_for_each_other(engine, queue, job):
    for callers in each_level(engine, queue)("READ COMMITTED"):
        jobs = keyed(job, range(2))
        push_all(engine, queue, jobs)
        assert [queue.push_many(callers.new(), jobs) for _ in range(2)] == [0, 0]


@pytest.mark.databases("postgresql")
def test_a_single_key_to_lock_is_shared_as_in_a_single_push(engine, queue, job):
    for callers in each_level(engine, queue)("READ COMMITTED"):
        jobs = [*keyed(job, [0]), *keyed(job, [1], unique_until="started")]
        push_all(engine, queue, jobs)
        assert [queue.push_many(callers.new(), jobs) for _ in range(2)] == [0, 0]
