"""
Pushing without passing a session: `enqueue` in the current one, `enqueue_now` in a transaction of its own.
"""

import asyncio
import threading
import time
from contextlib import suppress
from contextvars import ContextVar

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, LockTimeout, NotConfigured, NotTransactional, OptionError, Queue, batch, chain
from sqlqueue.events import JobCommitted, JobFailed, JobPushing
from sqlqueue.relay import RedisStreams
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.internals import shorten_lock_waits
from tests.support.producers import Order, job_ids, make_orders, order_ids, use_begin_recipe
from tests.support.stepped import SteppedWorker
from tests.support.workers import ends, failures, jobs, work_off, work_off_in_threads


@pytest.fixture
def ran():
    return []


@pytest.fixture
def mail(queue, ran):
    return queue.job(name="mail")(lambda number: ran.append(number))


@pytest.fixture
def scoped(engine, queue):
    scoped = scoped_session(sessionmaker(engine))
    queue.configure(engine, current_session=scoped)
    yield scoped
    scoped.remove()


@pytest.fixture
async def async_engine(engine, driver):
    made = create_async_engine(engine.url.set(drivername=f"{engine.url.get_backend_name()}+{driver}"))
    yield made
    await made.dispose()


def names(observer, queue):
    return [row.name for row in jobs(observer, queue)]


# --- enqueue ----------------------------------------------------------------------------------------------------------


def test_a_job_commits_and_rolls_back_with_the_current_session(queue, observer, scoped, mail):
    mail.enqueue(1)
    scoped.rollback()
    kept = mail.options(priority=3).enqueue(number=2)
    assert job_ids(observer, queue) == []
    scoped.commit()
    assert [(row.id, row.payload, row.priority) for row in jobs(observer, queue)] == [(kept.id, '{"number":2}', 3)]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("end", ["commit", "rollback"])
@pytest.mark.parametrize("has_pushed", [False, True])
def test_an_enqueue_in_a_listener_after_the_transaction_names_enqueue_now(queue, observer, scoped, mail, end, has_pushed):
    def listener(session):
        for push in (lambda: mail.enqueue(2), lambda: queue.push_many(session, [mail.bind(2)])):
            with pytest.raises(NotTransactional, match=r"after_commit.*enqueue_now"):
                push()
        mail.enqueue_now(3)

    sa.event.listen(scoped(), f"after_{end}", listener)
    mail.enqueue(1) if has_pushed else scoped.connection()
    getattr(scoped, end)()
    assert [row.payload for row in jobs(observer, queue)] == ['{"number":1}'] * (has_pushed and end == "commit") + ['{"number":3}']


@pytest.mark.databases("sqlite")
@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_asynchronous_session_that_has_ended_names_enqueue_now(queue, engine, async_engine, mail):
    queue.configure(engine, current_session=lambda: session)
    async with AsyncSession(async_engine) as session:
        sa.event.listen(session.sync_session, "after_commit", lambda _: mail.enqueue(1), once=True)
        with pytest.raises(NotTransactional, match=r"after_commit.*enqueue_now"):
            await session.commit()


@pytest.mark.databases("sqlite")
def test_a_closed_session_that_is_used_again_on_purpose_gets_no_warning(queue, engine, scoped, mail, caplog):
    session = Session(engine)
    queue.configure(engine, current_session=lambda: session)
    session.close()
    with session.begin():
        mail.enqueue(1)
    queue.configure(engine, current_session=scoped)
    scoped.close()
    mail.enqueue(2)
    scoped.commit()
    assert caplog.messages == []


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("kind", ["function", "scoped", "variable", "connection"])
def test_the_current_session_may_come_from(queue, engine, observer, kind):
    scoped, variable = scoped_session(sessionmaker(engine)), ContextVar("session")
    with scoped() as session:
        variable.set(session)
        source = {"function": lambda: scoped, "scoped": scoped, "variable": variable.get, "connection": session.connection}[kind]
        pushed = Queue(current_session=source).job(name="mail")(lambda: None).enqueue()
        session.commit()
    assert job_ids(observer, queue) == [pushed.id]


def test_chains_batches_and_messages_are_enqueued_too(queue, observer, scoped, mail):
    events = queue.relay("events", RedisStreams("redis://localhost"))
    for method, end in (("enqueue", scoped.commit), ("enqueue_now", scoped.rollback)):
        assert getattr(chain(mail.bind(1), mail.bind(2)), method)().created
        pushed = getattr(batch([mail.bind(3)], name=method), method)()
        assert getattr(mail.bind(4), method)().created
        assert getattr(events, method)("orders", {"id": 1}, key="order:1").created
        assert not getattr(batch([]), method)().created
        end()
        assert queue.batches.get(pushed.id).name == method
    assert names(observer, queue) == ["mail", "mail", "mail", "events"] * 2


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("source", [None, lambda: None, ContextVar("unset").get, scoped_session(sessionmaker(), lambda: 1 / 0)])
def test_without_a_current_session_both_ways_out_are_named(queue, engine, observer, mail, source):
    queue.configure(engine, current_session=source)
    with pytest.raises(NotTransactional, match=r"current_session=.* enqueue_now\("):
        mail.enqueue(1)
    with pytest.raises(NotTransactional, match=r"current_session=.* enqueue_now_async\("):
        asyncio.run(mail.enqueue_async(1))
    assert job_ids(observer, queue) == []


@pytest.mark.parametrize("source", [sessionmaker(), async_sessionmaker(), Session, Session()])
def test_a_source_of_new_sessions_is_refused(source):
    with pytest.raises(OptionError, match="current_session must"):
        Queue(current_session=source)


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_session_is_the_current_one(queue, observer, async_engine):
    scoped = async_scoped_session(async_sessionmaker(async_engine), asyncio.current_task)
    mail = Queue(current_session=scoped).job(name="mail")(lambda number: None)
    with pytest.raises(TypeError, match="await enqueue_async"):
        mail.enqueue(0)
    await mail.enqueue_async(1)
    await scoped.rollback()
    await chain(mail.bind(2), mail.bind(3)).enqueue_async()
    await scoped.commit()
    await scoped.remove()
    assert [row.payload for row in jobs(observer, queue)] == ['{"number":2}']


# --- in handlers ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [Session, sa.Connection])
def test_a_transactional_handler_enqueues_in_its_own_transaction(queue, observer, scoped, mail, ran, kind):
    def handle(session, number):
        mail.enqueue(number)
        assert number == 1

    handle.__annotations__["session"] = kind
    job = queue.job(name="handle", max_attempts=1)(handle)
    job.enqueue_now(1)
    job.enqueue_now(2)
    assert work_off(queue).counts == {"done": 2, "failed": 1}
    assert ran == [1]


def test_what_a_listener_enqueues_at_the_workers_flush_commits_with_the_handler(queue, engine, scoped, mail, ran):
    make_orders(engine)

    @queue.job(name="handle")
    def handle(session: Session):
        sa.event.listen(session, "before_flush", lambda *_: mail.enqueue(1))
        sa.event.listen(session, "after_commit", lambda *_: mail.enqueue_now(2))
        session.add(Order())

    handle.enqueue_now()
    assert work_off(queue).counts == {"done": 3}
    assert sorted(ran) == [1, 2]


@pytest.mark.databases("sqlite")
def test_an_enqueue_after_the_commit_is_refused_by_a_listener_that_runs_before_ours(queue, observer, scoped, mail):
    def too_late(session):
        mail.enqueue(2)

    sa.event.listen(Session, "after_commit", too_late, insert=True)
    try:
        mail.enqueue(1)
        with pytest.raises(sa.exc.InvalidRequestError, match="committed"):
            scoped.commit()
    finally:
        sa.event.remove(Session, "after_commit", too_late)
    assert len(job_ids(observer, queue)) == 1


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_transactional_handler_enqueues_in_its_own_transaction(queue, async_engine, ran):
    with Queue(async_engine) as own:
        mail = own.job(name="mail")(lambda number: ran.append(number))

        @own.job(name="handle", max_attempts=1)
        async def handle(session: AsyncSession, number: int):
            await mail.enqueue_async(number)
            assert number == 1

        await handle.enqueue_now_async(1)
        await handle.enqueue_now_async(2)
        assert (await own.drain_async()).counts == {"done": 2, "failed": 1}
    assert ran == [1]


@pytest.mark.databases("sqlite")
def test_a_handler_does_not_lend_its_session_to_a_queue_in_another_database(queue, engine, tmp_path, observer):
    with Queue(engine) as beside, Queue(f"sqlite:///{tmp_path}/other.db") as elsewhere:
        near, far = (job.options(queue="other") for job in (beside.job(name="near")(lambda: None), elsewhere.job(name="far")(lambda: None)))

        @queue.job(name="handle")
        def handle(session: Session):
            near.enqueue()
            with pytest.raises(NotTransactional):
                far.enqueue()

        handle.enqueue_now()
        queue.drain(queues="default").assert_all_done()
    assert names(observer, queue) == ["near"]


@pytest.mark.parametrize("ending", ["nothing", "close", "discard"])
def test_a_plain_handler_that_does_not_commit_fails(queue, observer, scoped, mail, ran, ending):
    @queue.job(name="forgets", max_attempts=1)
    def forgets():
        mail.enqueue(1)
        if ending == "close":
            scoped.remove()
        if ending == "discard":
            raise Discard

    @queue.job(name="commits")
    def commits():
        mail.enqueue(2)
        scoped.commit()

    forgets.enqueue_now()
    commits.enqueue_now()
    assert work_off(queue, concurrency=1).counts == {"done": 2, "failed": 1}
    assert ran == [2], "the next job of the thread commits nothing of the first"
    [failed] = failures(observer, queue)
    assert "nobody has committed the current session" in failed.error_message


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(("how", "status"), [("discards", "failed"), ("in_except", "failed"), ("handles_an_error", "done")])
def test_a_session_that_is_closed_during_an_exception(queue, scoped, mail, how, status):
    def discards():
        with scoped():
            mail.enqueue(1)
            raise Discard

    def in_except():
        try:
            raise ValueError
        except ValueError:
            with scoped():
                mail.enqueue(1)

    def handles_an_error():
        with suppress(ValueError), scoped():
            mail.enqueue(1)
            raise ValueError

    queue.job(name="handle")(locals()[how]).enqueue_now()
    assert queue.drain().counts == {status: 1}


@pytest.mark.databases("postgresql")
def test_an_async_handler_fails_if_the_rollback_for_another_took_its_job_along(queue, engine, mail):
    shared = Session(engine)
    queue.configure(engine, current_session=lambda: shared)
    has_enqueued, has_failed = asyncio.Event(), threading.Event()
    queue.on(JobFailed)(lambda event: has_failed.set())

    @queue.job(name="commits", max_attempts=1)
    async def commits():
        mail.enqueue(1)
        has_enqueued.set()
        await asyncio.to_thread(has_failed.wait, 60)
        shared.commit()

    @queue.job(name="raises", max_attempts=1)
    async def raises():
        await has_enqueued.wait()
        mail.enqueue(2)
        raise ValueError

    commits.enqueue_now()
    raises.enqueue_now()
    assert ends(work_off_in_threads(queue)) == {"failed": 2}


def test_what_a_failed_handler_has_enqueued_is_not_committed_by_the_next_job(queue, scoped, mail, ran):
    @queue.job(name="raises", max_attempts=1)
    def raises():
        mail.enqueue(1)
        raise ValueError

    raises.enqueue_now()
    queue.job(name="commits")(lambda: scoped.commit()).enqueue_now()
    assert work_off(queue, concurrency=1).counts == {"done": 1, "failed": 1}
    assert ran == []


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("kind", ["session", "connection"])
@pytest.mark.parametrize(("ending", "counts"), [("commit", {"done": 2}), ("rollback", {"failed": 1}), ("close", {"failed": 1})])
def test_middleware_has_to_commit_what_the_handler_leaves(queue, engine, mail, kind, ending, counts):
    current = ContextVar("session")
    queue.configure(engine, current_session=current.get)

    def with_session(context):
        with Session(engine) if kind == "session" else engine.connect() as session:
            current.set(session)
            yield
            getattr(session, ending)()

    queue.job(name="handle", middleware=[with_session])(lambda: mail.enqueue(1)).enqueue_now()
    assert queue.drain().counts == counts


@pytest.mark.databases("postgresql")
def test_a_handler_may_roll_back_what_it_has_enqueued(queue, scoped, mail, ran):
    @queue.job(name="handle")
    def handle():
        for number in range(3):
            mail.enqueue(number)
            scoped.commit() if number == 1 else scoped.rollback()
        savepoint = scoped.begin_nested()
        mail.enqueue(3)
        savepoint.rollback()

    handle.enqueue_now()
    queue.drain().assert_all_done()
    assert ran == [1]


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_handler_that_does_not_commit_fails_its_attempt(queue, observer, async_engine):
    async with AsyncSession(async_engine) as session:
        with Queue(async_engine, current_session=lambda: session) as own:
            mail = own.job(name="mail")(lambda: None)

            @own.job(name="forgets")
            async def forgets():
                await mail.enqueue_async()

            await forgets.enqueue_now_async()
            [run] = await own.drain_async()
            assert (run.status, type(run.error)) == ("failed", NotTransactional)
            await session.commit()
    assert names(observer, queue) == []


@pytest.mark.databases("sqlite")
def test_only_the_item_of_a_chunk_that_does_not_commit_fails(queue, scoped, mail, ran):
    @queue.chunked(name="handle")
    def handle(numbers: list[int]):
        for number in numbers:
            mail.enqueue(number)
        if 2 not in numbers:
            scoped.commit()

    for number in range(4):
        handle.enqueue_now(number)
    assert queue.drain().counts == {"done": 6, "failed": 1}
    assert sorted(ran) == [0, 1, 3]


# --- enqueue_now ------------------------------------------------------------------------------------------------------


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_enqueue_now_neither_commits_nor_follows_the_current_session(queue, engine, observer, scoped, mail):
    make_orders(engine)
    queue.configure(engine, session_factory=scoped)
    scoped.add(Order())
    scoped.flush()
    pushed = mail.enqueue_now(1)
    assert (job_ids(observer, queue), order_ids(observer)) == ([pushed.id], [])
    scoped.commit()
    assert len(order_ids(observer)) == 1


def test_enqueue_now_needs_no_connection_of_the_applications_pool(queue, database, observer):
    engine = sa.create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=0.01)
    with Queue(engine) as own, engine.connect():
        pushed = own.job(name="mail")(lambda: None).enqueue_now()
    assert job_ids(observer, queue) == [pushed.id]


def test_enqueue_now_wakes_a_worker_and_tells_listeners(queue, mail, ran):
    committed = []
    queue.on(JobCommitted)(lambda event: committed.append(event.id))
    with SteppedWorker(queue) as worker:
        worker.advance(10)
        pushed = mail.enqueue_now(1)
        worker.run_until(lambda: ran, within=0)
    assert committed == [pushed.id]


@pytest.mark.databases("sqlite")
def test_a_timeout_does_not_interrupt_enqueue_now_on_the_connection_that_workers_share(queue, observer, mail):
    has_waited = []

    @queue.on(JobPushing)
    def outlast_the_timeout(event):
        if event.name == "mail":
            for _ in range(30):
                time.sleep(0.01)
            has_waited.append(True)

    @queue.job(name="slow", timeout=0.2)
    def slow():
        has_waited.append(False)
        mail.options(delay=600).enqueue_now(1)
        for _ in range(6000):
            time.sleep(0.01)

    for _ in range(10):  # on a busy machine the timeout may come before the call
        slow.enqueue_now()
        assert queue.drain(limit=1)[0].status == "retrying"
        if "mail" in names(observer, queue):
            break
    assert has_waited[-1]


def test_enqueue_now_needs_a_database():
    with pytest.raises(NotConfigured):
        Queue().job(name="mail")(lambda: None).enqueue_now()


@pytest.mark.databases("sqlite")
def test_enqueue_now_in_ones_own_write_transaction_explains_itself_without_waiting(queue, engine, observer, scoped, mail):
    make_orders(engine)
    scoped.scalars(sa.select(Order)).all()
    first = mail.enqueue_now(1)  # a read locks nothing
    scoped.add(Order())
    scoped.flush()
    with pytest.raises(LockTimeout, match=r"would wait forever for your open transaction.* Call enqueue\(\)"):
        mail.enqueue_now(2)
    scoped.commit()
    assert (job_ids(observer, queue), len(order_ids(observer))) == ([first.id], 1)

    @queue.job(name="handle")
    def handle(session: Session):
        mail.enqueue_now(3)

    handle.enqueue_now()
    assert "would wait forever" in str(queue.drain()[-1].error)


def test_enqueue_now_explains_a_lock_of_a_transaction_that_it_does_not_know(queue, engine, mail, monkeypatch):
    shorten_lock_waits(monkeypatch)
    with Session(engine) as session:
        mail.options(unique="one").push(session, 1)
        with pytest.raises(LockTimeout, match="perhaps your own"):
            mail.options(unique="one").enqueue_now(1)
        session.rollback()


def test_enqueue_now_in_memory_never_commits_the_callers_work(ran):
    engine = sa.create_engine("sqlite://", poolclass=sa.StaticPool)
    queue = Queue(engine)
    queue.metadata.create_all(engine)
    make_orders(engine)
    mail = queue.job(name="mail")(lambda number: ran.append(number))
    mail.enqueue_now(1)
    with Session(engine) as session:
        session.add(Order())
        session.flush()
        with pytest.raises(LockTimeout):
            mail.enqueue_now(2)
    queue.drain()
    assert (ran, order_ids(engine)) == ([1], [])


async def test_enqueue_now_async_works_in_memory(ran):
    engine = create_async_engine("sqlite+aiosqlite://")
    queue = Queue(engine)
    mail = queue.job(name="mail")(lambda number: ran.append(number))
    with queue.inline():
        await mail.enqueue_now_async(1)
    await engine.dispose()
    assert ran == [1]


# --- the testing kit --------------------------------------------------------------------------------------------------


async def test_fake_records_both_without_a_database_or_a_request():
    queue = Queue(current_session=ContextVar("unset").get)
    mail = queue.job(name="mail")(lambda number: None)
    with queue.fake() as pushed:
        mail.enqueue(1)
        mail.enqueue_now(2)
        await mail.enqueue_async(3)
        await mail.enqueue_now_async(4)
    assert [push.arguments.number for push in pushed] == [1, 2, 3, 4]


def test_fake_refuses_an_enqueue_that_could_never_work():
    queue = Queue()
    with queue.fake(), pytest.raises(NotTransactional):
        queue.job(name="mail")(lambda: None).enqueue()


@pytest.mark.parametrize("has_tables", [True, False])
def test_inline_runs_each_after_its_commit(tmp_path, ran, has_tables):
    engine = sa.create_engine(f"sqlite:///{tmp_path}/shop.db")
    scoped = scoped_session(sessionmaker(engine))
    with Queue(engine, current_session=scoped) as queue:
        if has_tables:
            queue.metadata.create_all(engine)
        mail = queue.job(name="mail")(lambda number: ran.append(number))
        forgets = queue.job(name="forgets")(lambda: mail.enqueue(3))
        with queue.inline(raise_errors=False) as runs:
            mail.enqueue_now(1)
            mail.enqueue(2)
            assert ran == [1]
            scoped.commit()
            forgets.enqueue_now()
    assert (ran, [run.status for run in runs]) == ([1, 2], ["done", "done", "failed"])


def test_a_drain_in_the_tests_transaction_keeps_both_inside_it(queue, engine, observer, mail, ran):
    if engine.dialect.name == "sqlite":
        use_begin_recipe(engine).dispose()
    with engine.connect() as connection, connection.begin() as transaction:
        with Session(connection, join_transaction_mode="create_savepoint") as session:
            queue.configure(engine, current_session=lambda: session)
            queue.job(name="now")(lambda: mail.enqueue_now(1)).enqueue()
            queue.job(name="commits")(lambda: (mail.enqueue(2), session.commit())).enqueue()
            session.commit()
            queue.drain(connection).assert_all_done()
        transaction.rollback()
    assert (ran, job_ids(observer, queue)) == ([1, 2], [])


def test_enqueue_now_in_the_tests_transaction_is_no_write_of_the_handlers_session(queue, engine, mail, ran):
    if engine.dialect.name == "sqlite":
        use_begin_recipe(engine).dispose()
    with Session(engine) as session:
        queue.job(name="now")(lambda: (session.scalar(sa.select(1)), mail.enqueue_now(1))).push(session)
        queue.drain(session).assert_all_done()
    assert ran == [1]


def test_a_drain_on_the_current_session_reports_a_missing_commit_and_keeps_the_tests_work(queue, engine, scoped, mail):
    make_orders(engine)
    if engine.dialect.name == "sqlite":
        use_begin_recipe(engine).dispose()
    scoped.add(Order())
    queue.job(name="forgets")(lambda: mail.enqueue(1)).enqueue()
    first, *_ = queue.drain(scoped)
    assert (first.status, type(first.error)) == ("failed", NotTransactional)
    assert len(scoped.scalars(sa.select(Order)).all()) == 1
    scoped.rollback()
