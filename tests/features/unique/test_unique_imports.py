"""
Many unique jobs in one `push_many`: a first import, and one that is repeated.
"""

import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from random import Random

import pytest
import sqlalchemy as sa

from sqlqueue import Pushed, batch
from sqlqueue.testing import Clock
from tests.support.callers import complete_everything, each_level, take_a_snapshot
from tests.support.internals import sweep_keys, tables_of
from tests.support.producers import job_ids, make_orders, statements
from tests.support.workers import eventually, work_off

pytestmark = pytest.mark.integration

SIZE = 10
FUTURE = datetime(2100, 1, 1, tzinfo=UTC)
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


def push_and_count(engine, queue, jobs):
    """How many jobs are new, and the statements that took. InnoDB is asked too, as its drivers may send one for each row."""
    with statements(engine) as sent, engine.begin() as connection:

        def received():
            is_innodb = engine.dialect.name in ("mysql", "mariadb")
            return int(connection.exec_driver_sql("SHOW SESSION STATUS LIKE 'Questions'").one()[1]) if is_innodb else 0

        before = received()
        return queue.push_many(connection, jobs), max(received() - before, len(sent))


@pytest.mark.parametrize("options", [{}, {"unique_for": 60}, {"unique_until": "started"}, {"on_conflict": "replace"}])
def test_a_thousand_new_keys_take_a_few_statements(engine, queue, job, options):
    created, sent = push_and_count(engine, queue, keyed(job, range(1000), **options))
    assert created == 1000
    assert sent <= 30
    assert numbers_in(queue) == list(range(1000))  # although the keys sort as text
    ids = job_ids(engine, queue)
    for number in (0, 499, 500, 999):
        assert job.options(unique=str(number)).enqueue_now(-1) == Pushed(ids[number], created=False)


def test_a_thousand_new_keys_from_the_arguments_take_a_few_statements(engine, queue, job):
    created, sent = push_and_count(engine, queue, [job.options(unique=True).bind(number) for number in range(1000)])
    assert created == 1000
    assert sent <= 30


@pytest.mark.parametrize(
    "options",
    [{}, {"unique_until": "started"}, {"deadline": FUTURE}, {"on_conflict": "replace"}, {"on_conflict": "replace", "max_delay": 60}],
)
def test_jobs_that_repeat_ten_keys_take_at_most_one_statement_for_ten(engine, queue, job, options):
    jobs = [job.options(unique=str(number % 10), **options).bind(number) for number in range(2000)]
    for new in (10, 0):
        created, sent = push_and_count(engine, queue, jobs)
        assert created == new
        assert sent <= 200
        assert numbers_in(queue) == list(range(1990, 2000) if "on_conflict" in options else range(10))


@pytest.mark.parametrize("seed", range(3))
def test_repeated_keys_end_as_if_each_job_were_pushed_alone(engine, queue, job, seed):
    """I2: the same arguments, options and order."""
    replacing = {"on_conflict": "replace"}
    late = {"deadline": datetime(2000, 1, 1, tzinfo=UTC)}
    choices = [{}, {"priority": 1}, {"unique_until": "started"}, late, replacing, replacing | {"priority": 2}, replacing | late]
    random = Random(seed)
    jobs = [job.options(unique=str(random.randrange(12)), **random.choice(choices)).bind(number) for number in range(60)]
    tables = tables_of(queue)
    keys = tables.keys.c
    columns = tables.jobs.c["payload", "priority", "deadline", "unique_key", "headers"]
    query = sa.select(*columns, keys.key, keys.owner).outerjoin(tables.keys, keys.job_id == tables.jobs.c.id).order_by(tables.jobs.c.id)
    with engine.connect() as connection:
        created = sum(one.push(connection).created for one in jobs)
        expected = connection.execute(query).all()
        connection.rollback()
        assert queue.push_many(connection, jobs) == created
        assert connection.execute(query).all() == expected


def test_a_replacement_without_max_delay_restarts_it_for_the_next_in_the_same_push(engine, queue, job):
    debounced = job.options(unique="key", on_conflict="replace", delay=60)
    debounced.enqueue_now(0)
    Clock(queue).advance(seconds=50)
    push_all(engine, queue, [debounced.bind(1), debounced.options(max_delay=60).bind(2)])
    Clock(queue).advance(seconds=30)
    assert queue.claim() == []


def test_a_successor_is_no_repeat_of_a_duplicate_in_the_same_push(engine, queue):
    @queue.job(name="poll", unique="key")
    def poll(number: int):
        push_all(engine, queue, [poll.bind(1), poll.options(delay=60).bind(2)])

    poll.enqueue_now(0)
    work_off(queue)
    assert numbers_in(queue) == [2]


def test_a_successor_is_no_duplicate_among_other_keys(engine, queue, job):
    @queue.job(name="poll", unique="key")
    def poll(number: int):
        push_all(engine, queue, [poll.options(delay=60).bind(0), *keyed(job, [1, 2], delay=60)])

    poll.enqueue_now(-1)
    work_off(queue)
    assert numbers_in(queue) == [0, 1, 2]


@pytest.mark.databases("postgresql")
def test_new_keys_are_written_once(engine, queue, job):
    push_all(engine, queue, keyed(job, range(0, 6000, 1000)))
    with engine.begin() as connection:
        assert queue.push_many(connection, keyed(job, range(6000))) == 5994
        assert connection.exec_driver_sql("SELECT pg_stat_get_xact_tuples_updated('sqlqueue_keys'::regclass)").scalar() == 0
    assert numbers_in(queue)[6:] == [number for number in range(6000) if number % 1000]
    assert push_all(engine, queue, keyed(job, range(6000))) == 0


@pytest.mark.parametrize("expired", [[7], [0, 7, 19], range(1, 20)])
def test_expired_keys_among_new_ones_are_taken_in_the_order_of_their_jobs(engine, queue, job, expired):
    """I2: ids follow the order of the jobs."""
    push_all(engine, queue, keyed(job, expired, unique_for=60))
    work_off(queue)
    Clock(queue).advance(seconds=61)
    assert push_all(engine, queue, keyed(job, range(20))) == 20
    assert numbers_in(queue) == list(range(20))
    assert [one.enqueue_now().id for one in keyed(job, range(20))] == job_ids(engine, queue)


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


def test_keys_may_have_the_characters_of_an_array_literal(engine, queue, job):
    keys = ['"', "\\", '\\"', "a,b", "a", "b", "{a}", "NULL", '","', "'", "%s", ":a"]
    jobs = [job.options(unique=key).bind(0) for key in keys]
    assert [push_all(engine, queue, jobs) for _ in range(2)] == [len(keys), 0]
    assert [one.enqueue_now().id for one in jobs] == job_ids(engine, queue)
    work_off(queue)
    assert push_all(engine, queue, jobs) == len(keys)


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
