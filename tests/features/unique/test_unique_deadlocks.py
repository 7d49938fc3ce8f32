"""
Pushes that wait for a unique key on InnoDB while it is being freed. Each race is provoked by pausing a transaction after a statement.
"""

import asyncio
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from itertools import count
from string import ascii_lowercase

import pymysql
import pytest
import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Fail, Key, batch
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.callers import Callers, complete_everything, is_waiting, take_a_snapshot
from tests.support.internals import database_of, own_database, set_key_mutex_wait, sweep_keys, tables_of
from tests.support.producers import job_ids, make_orders, statements
from tests.support.rows import listening
from tests.support.workers import PATIENCE, eventually

pytestmark = pytest.mark.databases("mysql", "mariadb")

KEY = Key("one")  # shared by all jobs
LOCK_TIMEOUT = 1205
LOCK_NOWAIT = 3572
DELETES_KEY = r"DELETE .*sqlqueue_keys"
INSERTS_KEY = r"INSERT INTO sqlqueue_keys"
READS_KEY = r"FOR SHARE|LOCK IN SHARE MODE"
WAITS_FOR_MUTEX = r"INSERT .*GET_LOCK"


class Race:
    """Callers that each work in a thread and a transaction of their own."""

    def __init__(self, engine, observer, level, stack):
        self._observer = observer
        self._stack = stack
        self._callers = Callers(engine, level, stack)
        self._futures = []

    def caller(self, patience=20):
        return self._callers.new(patience=patience)

    def start(self, work, caller=None):
        """Begin some work, and return when it waits for a lock or has committed."""
        caller = caller or self.caller()
        session = caller.exec_driver_sql("SELECT CONNECTION_ID()").scalar_one()
        take_a_snapshot(caller)

        def run():
            with caller.get_transaction():
                return work(caller)

        future = self._stack.enter_context(ThreadPoolExecutor(1)).submit(run)
        self._futures.append(future)
        eventually(lambda: future.done() or is_waiting(self._observer, session))
        return future

    def results(self):
        return [future.result(PATIENCE) for future in self._futures]


def named_locks_of(connection):
    return connection.exec_driver_sql("SELECT RELEASE_ALL_LOCKS()").scalar_one()


@contextmanager
def after_statement(pattern, action, *targets):
    """Call the action once, when one of these engines or connections has executed a statement that matches."""
    pending = [action]

    def executed(connection, cursor, statement, *rest):
        if pending and re.search(pattern, statement):
            pending.pop()()

    with ExitStack() as stack:
        for target in targets:
            sa.event.listen(target, "after_cursor_execute", executed)
            stack.callback(sa.event.remove, target, "after_cursor_execute", executed)
        yield
    assert not pending, f"no statement matched {pattern}"


@pytest.fixture(autouse=True)
def patient_mutex(monkeypatch):
    """No wait ends by itself, however slow the machine is."""
    set_key_mutex_wait(monkeypatch, 600, with_keys=600)


@pytest.fixture
def level():
    return "REPEATABLE READ"


@pytest.fixture
def race(engine, observer, queue, level):
    make_orders(engine)
    with ExitStack() as stack:
        yield Race(engine, observer, level, stack)


@pytest.fixture
def job(queue):
    @queue.job(name="plain", unique=KEY)
    def plain() -> None: ...

    return plain


def committed(engine, job):
    with engine.begin() as connection:
        return job.push(connection)


def expire_keys(engine, queue):
    with engine.begin() as connection:
        connection.execute(tables_of(queue).keys.update().values(expires_at=datetime(2000, 1, 1, tzinfo=UTC)))


def leave_expired_key(engine, queue, job):
    committed(engine, job.options(unique_for=3600))
    complete_everything(queue)
    expire_keys(engine, queue)


def assert_one_job(pushes):
    assert [pushed.created for pushed in pushes] == [True] + [False] * (len(pushes) - 1)
    assert len({pushed.id for pushed in pushes}) == 1


both_levels = pytest.mark.parametrize("level", ["REPEATABLE READ", "READ COMMITTED"])


@both_levels
@pytest.mark.parametrize("ending", ["completion", "handler", "failure", "start", "delete", "cancel", "clear", "sweep"])
def test_two_pushes_that_wait_while_the_key_is_freed_make_one_job(ending, race, engine, queue, job):
    @queue.job(name="transactional", unique=KEY)
    def transactional(session: Session) -> None: ...

    @queue.job(name="failing", unique=KEY)
    def failing() -> None:
        raise Fail("no")

    def delete():
        with engine.begin() as connection:
            assert queue.delete(connection, held.id)

    if ending == "sweep":
        leave_expired_key(engine, queue, job)
    else:
        holders = {"handler": transactional, "failure": failing, "start": job.options(unique_until="started")}
        held = committed(engine, holders.get(ending, job))
    endings = {
        "completion": lambda: complete_everything(queue),
        "delete": delete,
        "cancel": lambda: queue.cancel(held.id),
        "clear": lambda: queue.clear("default"),
        "sweep": lambda: sweep_keys(queue),
    }

    def push_twice():
        race.start(job.options(delay=3600, queue="other").push)
        race.start(job.options(delay=3600, queue="other").push)

    with after_statement(DELETES_KEY, push_twice, engine, own_database(queue).engine):
        endings.get(ending, lambda: queue.drain(queues="default"))()
    assert_one_job(race.results())


@contextmanager
def deleting(race, queue, *pushes):
    """The keys of these jobs are deleted, and that is committed at the end of the block."""
    caller = race.caller()
    with caller.get_transaction() or caller.begin():
        for pushed in pushes:
            assert queue.delete(caller, pushed.id)
        yield caller


@both_levels
@pytest.mark.parametrize("conflicts", ["keep keep replace", "keep replace keep"])
def test_plain_and_replacing_pushes_wait_together(conflicts, race, engine, queue, job):
    with deleting(race, queue, committed(engine, job)):
        for conflict in conflicts.split():
            race.start((job.options(on_conflict="replace") if conflict == "replace" else job).push)
    pushes = race.results()
    assert pushes[0].created
    assert job_ids(engine, queue) == sorted({pushed.id for pushed in pushes})


@pytest.mark.parametrize("freed", ["a", "b", "c"])
def test_pushes_of_several_keys_wait_together(freed, race, engine, queue, job):
    held = {key: committed(engine, job.options(unique=key)) for key in "abc"}
    with deleting(race, queue, held[freed]):
        for keys in ("abc", "cba"):
            jobs = [job.options(unique=key).bind() for key in keys]
            race.start(lambda caller, jobs=jobs: queue.push_many(caller, jobs))
    assert race.results() == [1, 0]


def many(job, keys=ascii_lowercase, **options):
    """Enough keys to be inserted with one statement."""
    return [job.options(unique=key, **options).bind() for key in keys]


@both_levels
@pytest.mark.parametrize("conflict", ["keep", "replace"])
def test_imports_of_the_same_new_keys_wait_together(conflict, race, engine, queue, job):
    """P3: each key has one job."""
    first = race.caller()
    assert queue.push_many(first, many(job, "klm")) == 3
    for keys in (ascii_lowercase, ascii_lowercase[::-1], "klmnopqrstuvwxyz"):
        race.start(lambda caller, keys=keys: queue.push_many(caller, many(job, keys, on_conflict=conflict)))
    first.commit()
    assert sum(race.results()) == 23
    assert len(job_ids(engine, queue)) == 26


@both_levels
def test_imports_of_expired_and_new_keys_wait_together(level, race, engine, queue, job):
    for key in "def":
        leave_expired_key(engine, queue, job.options(unique=key))
    first = race.caller()

    def push(caller):
        return queue.push_many(caller, many(job, "defghijklmnop"))

    with after_statement(INSERTS_KEY, lambda: race.start(push), first):
        assert push(first) == 13
    first.commit()
    assert race.results() == [0]


def test_an_import_holds_only_the_named_lock_of_the_key_that_it_waits_for(race, observer, queue, job):
    first = race.caller()
    job.options(unique="m").push(first)
    importing = race.caller()
    race.start(lambda caller: queue.push_many(caller, many(job)), importing)
    used = sa.text("SELECT IS_USED_LOCK(CONCAT('sqlqueue', SHA2(CONCAT_WS(' ', DATABASE(), 'sqlqueue_keys', :key), 224)))")
    assert [one.options.unique for one in many(job) if first.scalar(used, {"key": one.key})] == ["m"]
    first.commit()
    assert race.results() == [25]
    assert named_locks_of(importing) == 0


def test_an_import_that_times_out_leaves_no_named_lock(race, queue, job):
    job.options(unique="m").push(race.caller())
    caller = race.caller(patience=1)
    with pytest.raises(DBAPIError) as caught:
        queue.push_many(caller, many(job))
    assert caught.value.orig.args[0] == LOCK_TIMEOUT
    assert named_locks_of(caller) == 0


def test_an_import_does_not_wait_behind_a_push_that_waits_for_one_of_its_keys(race, queue, job):
    owner = race.caller()
    job.options(unique="m").push(owner)
    race.start(job.options(unique="m").push)
    assert queue.push_many(owner, many(job)) == 25
    owner.commit()
    assert not race.results()[0].created


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_an_open_import_holds_up_no_other_push(race, queue, job):
    """P3: neither of other keys nor without one."""
    assert queue.push_many(race.caller(), many(job)) == 26
    other = race.caller(patience=1)
    assert queue.push_many(other, [*many(job, [f"{key}2" for key in ascii_lowercase]), job.options(unique=False).bind()]) == 27


def test_a_proxy_sees_no_named_lock_of_an_import(race, engine, queue, job, monkeypatch):
    caller = race.caller()
    monkeypatch.setattr(caller.connection.driver_connection, "thread_id", lambda: 2**31)
    with statements(engine) as sent:
        assert queue.push_many(caller, many(job)) == 26
    assert not any("_LOCK(" in statement for statement in sent)


def test_batches_wait_together(race, engine, queue, job):
    with deleting(race, queue, committed(engine, job)):
        for own_key in "ab":
            race.start(batch([job.bind(), job.options(unique=own_key).bind()]).push)
    race.results()
    assert len(job_ids(engine, queue)) == 3


@both_levels
def test_two_pushes_that_find_an_expired_key_make_one_job(race, engine, queue, job):
    leave_expired_key(engine, queue, job)
    first = race.caller()
    with after_statement(READS_KEY, lambda: race.start(job.push), first):
        pushed = job.push(first)
    first.commit()
    assert_one_job([pushed, *race.results()])


@both_levels
def test_one_of_two_callers_gets_an_expired_key_of_once(race, engine, queue):
    def once(caller):
        return queue.once(caller, "event", expire_after=3600)

    with engine.begin() as connection:
        once(connection)
    expire_keys(engine, queue)
    first = race.caller()
    with after_statement(READS_KEY, lambda: race.start(once), first):
        assert once(first)
    first.commit()
    assert race.results() == [False]


@pytest.mark.databases("mariadb")
def test_pushes_wait_together_under_snapshot_isolation(race, engine, queue, job):
    with deleting(race, queue, committed(engine, job)):
        for caller in (race.caller(), race.caller()):
            caller.exec_driver_sql("SET innodb_snapshot_isolation = ON")
            race.start(job.push, caller)
    assert_one_job(race.results())


@pytest.mark.drivers({name: [url.partition("+")[2] for url in urls] for name, urls in ASYNC_DRIVERS.items()})
async def test_async_pushes_wait_together(driver, database, race, engine, observer, queue, job):
    async_engine = create_async_engine(database.url_with(driver))

    async def push(caller):
        pushed = await job.push_async(caller)
        await caller.commit()
        return pushed

    async with async_engine.connect() as first, async_engine.connect() as second:
        tasks = []
        with deleting(race, queue, committed(engine, job)):
            for caller in (first, second):
                session = await caller.scalar(sa.text("SELECT CONNECTION_ID()"))
                tasks.append(asyncio.create_task(push(caller)))
                await asyncio.to_thread(eventually, lambda session=session: is_waiting(observer, session))
        pushes = await asyncio.gather(*tasks, return_exceptions=True)
    await async_engine.dispose()
    assert_one_job(pushes)


def test_duplicates_in_opposite_order_do_not_wait_for_each_other(race, engine, job):
    one = job.options(unique="one")
    two = job.options(unique="two")
    committed(engine, one)
    committed(engine, two)
    first = race.caller(patience=1)
    second = race.caller(patience=1)
    for caller, duplicate in ((first, one), (second, two), (first, two), (second, one)):
        assert not duplicate.push(caller).created
        assert named_locks_of(caller) == 0


@pytest.mark.parametrize("waits_for", ["a", "b", "c"])
def test_a_push_that_waits_for_one_of_its_keys_holds_up_no_duplicate_of_the_others(waits_for, race, engine, queue, job):
    held = {key: committed(engine, job.options(unique=key)) for key in "abc"}
    with deleting(race, queue, held.pop(waits_for)):
        race.start(lambda caller: queue.push_many(caller, [job.options(unique=key).bind() for key in "abc"]))
        for key in held:
            assert race.start(job.options(unique=key).push).done()
    race.results()


def test_the_same_key_in_another_database_does_not_wait(race, engine, queue, job, fresh_database):
    elsewhere = sa.create_engine(fresh_database.url, poolclass=sa.NullPool)
    queue.metadata.create_all(elsewhere)
    make_orders(elsewhere)
    translated = engine.execution_options(schema_translate_map={None: elsewhere.url.database})
    with deleting(race, queue, committed(engine, job)):
        race.start(job.push)
        for other in (elsewhere, translated):
            with other.connect() as caller:
                assert race.start(job.push, caller).done()
    race.results()


@pytest.mark.parametrize("first_step", ["push", "delete"])
def test_a_transaction_that_has_locked_the_key_does_not_wait_behind_a_push_that_waits_for_it(first_step, race, engine, queue, job):
    owner = race.caller()
    if first_step == "push":
        job.push(owner)
    else:
        queue.delete(owner, committed(engine, job).id)
    race.start(job.push)
    with statements(engine) as sent:
        race.start(job.push, owner).result(PATIENCE)
    assert not any(re.search(WAITS_FOR_MUTEX, statement) for statement in sent)
    assert len({pushed.id for pushed in race.results()}) == 1


def test_a_handler_that_pushes_its_own_key_at_its_commit_does_not_wait_behind_a_push(race, engine, queue, job):
    later = job.options(queue="other")

    @queue.job(name="transactional", unique=KEY)
    def transactional(session: Session) -> None:
        sa.event.listen(session, "before_commit", later.push)

    def push():
        race.start(later.push)
        sent.clear()

    committed(engine, transactional)
    with statements(engine) as sent, after_statement(DELETES_KEY, push, engine):
        queue.drain(queues="default")
    assert not any(re.search(WAITS_FOR_MUTEX, statement) for statement in sent)
    assert not race.results()[0].created


def test_a_key_of_an_earlier_transaction_counts_as_not_locked(race, engine, queue, job):
    callers = [race.caller(), race.caller()]
    for caller in callers:
        held = job.push(caller)
        caller.commit()
    with deleting(race, queue, held):
        for caller in callers:
            race.start(job.push, caller)
    assert_one_job(race.results())


@pytest.mark.parametrize("limit", ["first key", "second key", "innodb_lock_wait_timeout"])
def test_a_push_goes_on_if_the_one_before_it_stalls(limit, race, engine, job, monkeypatch):
    held = committed(engine, job)
    stalled = race.caller()
    second = race.caller(patience=1 if limit == "innodb_lock_wait_timeout" else 600)
    if limit == "first key":
        set_key_mutex_wait(monkeypatch, 1, with_keys=600)
    elif limit == "second key":
        set_key_mutex_wait(monkeypatch, 600, with_keys=1)
        job.options(unique="earlier").push(second)
    with after_statement(READS_KEY, lambda: race.start(job.push, second).result(PATIENCE), stalled):
        job.push(stalled)
    assert race.results()[0].id == held.id


def test_a_push_that_must_not_wait_fails_beside_one_that_takes_an_expired_key(race, engine, queue, job):
    """The scheduler pushes in this way."""

    def push_at_once(caller):
        with database_of(caller.dialect).without_waiting(caller):
            return job.push(caller)

    leave_expired_key(engine, queue, job)
    first = race.caller()
    with after_statement(READS_KEY, lambda: race.start(push_at_once), first):
        assert job.push(first).created
    with pytest.raises(DBAPIError) as caught:
        race.results()
    assert caught.value.orig.args[0] in (LOCK_TIMEOUT, LOCK_NOWAIT)


def test_a_lock_timeout_leaves_no_named_lock(race, job):
    job.push(race.caller())
    caller = race.caller(patience=1)
    with pytest.raises(DBAPIError) as caught:
        job.push(caller)
    assert caught.value.orig.args[0] == LOCK_TIMEOUT
    assert named_locks_of(caller) == 0


@pytest.mark.parametrize("failing_key", [1, 2, 3])
def test_an_error_before_an_insert_leaves_no_named_lock(failing_key, race, queue, job):
    caller = race.caller()
    inserts = count(1)

    @sa.event.listens_for(caller, "before_cursor_execute")
    def fail(connection, cursor, statement, *rest):
        if re.search(INSERTS_KEY, statement) and next(inserts) == failing_key:
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        queue.push_many(caller, [job.options(unique=key).bind() for key in "abc"])
    assert named_locks_of(caller) == 0


@contextmanager
def refusing(engine, **errors):
    """The server answers statements that contain one of these words with its error number."""

    def execute(cursor, statement, *rest):
        for word, number in errors.items():
            if word in statement:
                raise pymysql.OperationalError(number, "refused")

    with ExitStack() as stack:
        for name in ("do_execute", "do_execute_no_params"):
            stack.enter_context(listening(engine, name, execute))
        yield


@pytest.mark.parametrize(("errors", "reported"), [({"RELEASE_LOCK": 1317}, 1317), ({"INSERT": 1142, "RELEASE_LOCK": 1317}, 1142)])
def test_a_connection_that_cannot_release_its_named_lock_is_discarded(errors, reported, race, engine, job):
    caller = race.caller()
    job.options(unique="earlier").push(caller)
    with refusing(engine, **errors), pytest.raises(DBAPIError) as caught:
        job.push(caller)
    assert caught.value.orig.args[0] == reported
    assert caller.invalidated


@pytest.mark.parametrize("number", [1235, 1105])
def test_a_server_that_refuses_named_locks_is_asked_once(number, race, engine, job):
    caller = race.caller()
    with refusing(engine, GET_LOCK=number), statements(engine) as sent:
        assert job.push(caller).created
        assert job.options(unique="two").push(caller).created
    assert sum("_LOCK(" in statement for statement in sent) == 1


def test_a_proxy_sees_no_named_lock(race, engine, job, monkeypatch):
    """It would pin the connection. A proxy makes up the id that it gives at login."""
    caller = race.caller()
    monkeypatch.setattr(caller.connection.driver_connection, "thread_id", lambda: 2**31)
    with statements(engine) as sent:
        assert job.push(caller).created
    assert not any("_LOCK(" in statement for statement in sent)


def test_the_named_locks_of_many_keys_cost_one_statement(race, engine, queue, job):
    caller = race.caller()
    job.push(caller)
    with statements(engine) as sent:
        queue.push_many(caller, [job.options(unique=key).bind() for key in "abc"])
    assert sum("_LOCK(" in statement and not re.search(INSERTS_KEY, statement) for statement in sent) == 1
    assert named_locks_of(caller) == 0


def test_a_push_that_waits_to_replace_a_key_that_it_has_locked_holds_up_no_duplicate_of_the_others(race, engine, queue, job):
    """Tried with each key, because their stored order is that of their hashes."""
    for key in "ab":
        committed(engine, job.options(unique=key))
    for key, other in ("ab", "ba"):
        sharing = race.caller()
        replacing = race.caller()
        job.options(unique=key).push(sharing)
        job.options(unique=key).push(replacing)
        jobs = [job.options(unique=key, on_conflict="replace").bind(), job.options(unique=other).bind()]
        pushing = race.start(lambda caller, jobs=jobs: queue.push_many(caller, jobs), replacing)
        went_through = race.start(job.options(unique=other).push).done()
        sharing.rollback()
        pushing.result(PATIENCE)
        assert went_through
