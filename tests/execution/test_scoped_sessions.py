"""
H2: what a run leaves open in a session of the application reaches no other job, and its job is not done without its writes.
"""

import asyncio
import gc
import threading
from contextlib import suppress

import pytest
import sqlalchemy as sa
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from sqlqueue import Discard, Fixed, JobContext, NotTransactional, Queue, Worker, current_job
from sqlqueue.events import JobAttempted
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.producers import use_begin_recipe
from tests.support.workers import PATIENCE, push, work_off, work_off_in_threads

UNCOMMITTED = "nobody has committed its writes"
SERVERS = ("postgresql", "mysql", "mariadb")


class Base(DeclarativeBase):
    pass


class Note(Base):
    __tablename__ = "scoped_notes"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    reads: Mapped[int] = mapped_column(default=0)


@pytest.fixture
def notes(queue, observer):
    def read():
        with observer.connect() as connection:
            return sorted(connection.scalars(sa.select(Note.id)))

    Base.metadata.create_all(observer)
    yield read
    Base.metadata.drop_all(observer)


@pytest.fixture
def db(queue, engine, notes):
    db = scoped_session(sessionmaker(engine))
    yield db
    db.remove()


@pytest.fixture
async def async_engine(engine, driver):
    made = create_async_engine(engine.url.set(drivername=f"{engine.url.get_backend_name()}+{driver}"))
    yield made
    await made.dispose()


def add_sound_job(queue, db, id=2):
    @queue.job(name="sound", max_attempts=1)
    def sound():
        db.add(Note(id=id))
        db.commit()

    push(queue, "sound")


@pytest.mark.parametrize("option", [None, "current_session", "session_factory"])
@pytest.mark.parametrize("is_flushed", [False, True])
def test_the_next_job_does_not_commit_the_writes_of_one_that_has_raised(queue, engine, notes, option, is_flushed):
    db = scoped_session(sessionmaker(engine))
    with Queue(engine, **({option: db} if option else {})) as shop:

        @shop.job(name="transfer", max_attempts=1)
        def transfer():
            db.add(Note(id=1))
            if is_flushed:
                db.flush()
            raise ConnectionError

        push(shop, "transfer")
        add_sound_job(shop, db)
        assert work_off(shop).counts == {"failed": 1, "done": 1}
    assert notes() == [2]


def test_a_duplicate_key_does_not_fail_the_next_job(queue, db, notes):
    @queue.job(name="duplicate", max_attempts=1)
    def duplicate():
        db.execute(sa.insert(Note).values(id=1))
        db.add(Note(id=1))
        db.commit()

    push(queue, "duplicate")
    add_sound_job(queue, db)
    assert work_off(queue).counts == {"failed": 1, "done": 1}
    assert queue.failed.list()[0].error_class.endswith(IntegrityError.__name__)
    assert notes() == [2]


WRITES = {
    "pending": lambda db, job: db.add(Note(id=1)),
    "changed": lambda db, job: setattr(db.get(Note, 0), "reads", 1),
    "deleted": lambda db, job: db.delete(db.get(Note, 0)),
    "flushed": lambda db, job: (db.add(Note(id=1)), db.flush()),
    "statement": lambda db, job: db.execute(sa.insert(Note).values(id=1)),
    "text": lambda db, job: db.connection().exec_driver_sql("DELETE FROM scoped_notes"),
    "returning": lambda db, job: db.execute(
        sa.delete(Note).returning(Note.id) if db.bind.dialect.delete_returning else sa.delete(Note)
    ).close(),
    "before a savepoint": lambda db, job: (db.execute(sa.delete(Note)), db.begin_nested().rollback()),
    "push": lambda db, job: job.push(db),
}


@pytest.mark.parametrize("run", [work_off, Queue.drain])
@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_a_handler_that_returns_with_uncommitted_writes_fails_without_a_retry(queue, db, notes, write, run):
    db.add(Note(id=0))
    db.commit()
    other = queue.job(name="other")(lambda: None)
    queue.job(name="forgetful")(lambda: write(db, other) and None)
    push(queue, "forgetful")
    add_sound_job(queue, db)
    assert run(queue).counts == {"failed": 1, "done": 1}
    assert notes() == [0, 2]
    [failed] = queue.failed.list()
    assert (failed.attempts, UNCOMMITTED in failed.error_message) == (1, True)


def catch_a_duplicate(db):
    with suppress(IntegrityError):
        db.execute(sa.insert(Note).values(id=1))
        db.add(Note(id=1))
        db.flush()


def undo_a_savepoint(db):
    with suppress(IntegrityError), db.begin_nested():
        db.execute(sa.insert(Note).values(id=1))
        db.execute(sa.insert(Note).values(id=1))


def discard(db):
    db.add(Note(id=1))
    raise Discard


NO_LOSSES = {
    "read": lambda db: db.scalars(sa.select(Note)).all(),
    "no row": lambda db: db.execute(sa.update(Note).values(reads=1)),
    "dry run": lambda db: (db.add(Note(id=1)), db.flush(), db.rollback()),
    "closed": lambda db: (db.add(Note(id=1)), db.flush(), db.close()),
    "duplicate": catch_a_duplicate,
    "savepoint": undo_a_savepoint,
    "discard": discard,
}


@pytest.mark.parametrize("work", NO_LOSSES.values(), ids=NO_LOSSES)
def test_a_handler_that_leaves_nothing_to_commit_does_not_fail(queue, db, notes, work):
    queue.job(name="job")(lambda: work(db) and None).enqueue_now()
    add_sound_job(queue, db)
    assert work_off(queue).counts.keys() <= {"done", "discarded"}
    assert notes() == [2]


def test_a_handler_may_return_without_a_commit_when_once_or_a_unique_push_finds_a_duplicate(queue, db):
    later = queue.job(name="later", unique=True, delay=600)(lambda: None)

    @queue.job(name="webhook")
    def webhook():
        if queue.once(db, "event") | later.push(db).created:
            db.commit()

    push(queue, "webhook", 2)
    assert work_off(queue).counts == {"done": 2}


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_write_in_a_local_variable_is_noticed_after_a_garbage_collection(queue, engine, notes, kind):
    def write():
        Session(engine).add(Note(id=1)) if kind == "session" else engine.connect().execute(sa.insert(Note).values(id=1))

    queue.job(name="job")(lambda: (write(), gc.collect())).enqueue_now()
    assert queue.drain().counts == {"failed": 1}
    assert notes() == []
    gc.collect()  # returns the connection that the handler has not closed


@pytest.mark.any_database
def test_sessions_that_only_read_can_be_collected_during_the_run(queue, database):
    small = sa.create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=0.01)

    @queue.job(name="job")
    def job():
        for _ in range(2):
            Session(small).scalar(sa.select(1))
            gc.collect()

    job.enqueue_now()
    queue.drain().assert_all_done()
    small.dispose()


def test_a_session_may_leave_its_commit_to_the_connection_that_it_is_bound_to(queue, engine, notes):
    @queue.job(name="transactional")
    def transactional(connection: sa.Connection, id: int):
        session = Session(connection)
        session.add(Note(id=id))
        session.flush()

    @queue.job(name="plain")
    def plain():
        with engine.begin() as connection:
            transactional.function(connection, 2)

    transactional.enqueue_now(1)
    plain.enqueue_now()
    assert work_off(queue).counts == {"done": 2}
    assert notes() == [1, 2]


@pytest.mark.parametrize("commits", [False, True])
def test_flask_does_not_discard_the_writes_of_a_job_that_is_done(queue, database, notes, commits):
    app = Flask("shop")
    app.config["SQLALCHEMY_DATABASE_URI"] = database.url
    db = SQLAlchemy(app)

    def in_app_context(context):
        with app.app_context():
            yield

    @queue.job(name="job", middleware=[in_app_context])
    def job():
        db.session.add(Note(id=1))
        if commits:
            db.session.commit()

    job.enqueue_now()
    assert (work_off(queue).counts, notes()) == (({"done": 1}, [1]) if commits else ({"failed": 1}, []))
    with app.app_context():
        db.engine.dispose()


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("reader", ["handler", "listener"])
def test_a_job_does_not_read_the_snapshot_of_an_earlier_one(queue, database, notes, reader):
    engine = sa.create_engine(database.url, isolation_level="REPEATABLE READ")
    db = scoped_session(sessionmaker(engine))
    found = []

    @queue.job(name="read")
    def read(id: int):
        found.append(db.get(Note, id) is not None)

    if reader == "listener":
        queue.on(JobAttempted)(lambda event: db.get(Note, 0))
    for id in (1, 2):
        with queue.begin() as session:
            session.add(Note(id=id))
            read.push(session, id)
        assert work_off(queue).counts == {"done": 1}
    engine.dispose()
    assert found == [True, True]


def test_a_transaction_that_was_open_before_the_run_ends_with_it_if_the_run_has_used_it(queue, db, engine, notes):
    @queue.job(name="transfer", max_attempts=1)
    def transfer():
        db.add(Note(id=1))
        raise ConnectionError

    push(queue, "transfer")
    add_sound_job(queue, db)
    db.get(Note, 0)  # as a module may do when it is imported
    with Session(engine) as unused:
        unused.get(Note, 0)
        assert work_off(queue).counts == {"failed": 1, "done": 1}
        assert unused.in_transaction()
    assert notes() == [2]


def test_a_drain_notices_a_missing_commit_in_a_session_that_the_test_has_read_in(queue, db, notes):
    queue.job(name="forgetful")(lambda: db.add(Note(id=1))).enqueue_now()
    db.get(Note, 0)
    [run] = queue.drain()
    assert (run.status, type(run.error)) == ("failed", NotTransactional)


@pytest.mark.parametrize("mode", ["create_savepoint", "rollback_only"])
def test_a_test_that_is_rolled_back_notices_it_too_and_keeps_its_own_work(queue, engine, notes, mode):
    if engine.dialect.name == "sqlite":
        use_begin_recipe(engine).dispose()
    with engine.connect() as connection, connection.begin() as transaction:
        db = scoped_session(sessionmaker(connection, join_transaction_mode=mode))
        connection.execute(sa.insert(Note).values(id=0))

        @queue.job(name="reads")
        def reads(context: JobContext):
            db.get(Note, 0)
            context.renew()
            context.checkpoint(1)
            context.step("write", write)

        def write(session: Session):
            session.add(Note(id=1))

        reads.push(connection)
        queue.job(name="forgetful")(lambda: db.execute(sa.insert(Note).values(id=2)) and None).push(connection)
        assert [run.status for run in queue.drain(connection)] == ["done", "failed"]
        assert {0, 1} <= set(connection.scalars(sa.select(Note.id)))
        db.remove()
        transaction.rollback()


def test_a_value_that_cannot_be_compared_ends_no_worker(queue, db, notes):
    """W2"""

    class Vector:
        __hash__ = None

        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

    @queue.job(name="job", max_attempts=1)
    def job():
        note = db.get(Note, 0)
        note.reads = Vector()
        raise ConnectionError

    db.add(Note(id=0))
    db.commit()
    job.enqueue_now()
    add_sound_job(queue, db)
    assert (work_off(queue).counts, notes()) == ({"failed": 1, "done": 1}, [0, 2])


COMMITS = {
    "connection": lambda db: db.connection().commit(),
    "statement": lambda db: db.execute(sa.text("COMMIT")),
    "driver": lambda db: db.connection().connection.commit(),
}


@pytest.mark.filterwarnings("ignore:transaction already deassociated")
@pytest.mark.parametrize("commit", COMMITS.values(), ids=COMMITS)
def test_a_commit_below_the_session_counts(queue, db, notes, commit):
    queue.job(name="job")(lambda: (db.execute(sa.insert(Note).values(id=1)), commit(db))).enqueue_now()
    assert (work_off(queue).counts, notes()) == ({"done": 1}, [1])


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("is_flushed", [False, True])
@pytest.mark.parametrize("kind", ["transactional", "checkpoint", "early checkpoint"])
def test_the_open_write_of_middleware_is_not_the_handlers(queue, db, notes, is_flushed, kind):
    def audited(context):
        with db.begin():
            db.add(Note(id=1))
            if is_flushed:
                db.flush()
            yield

    def transactional(session: Session):
        session.add(Note(id=2))

    def with_checkpoint(context: JobContext):
        if kind == "early checkpoint":
            db.add(Note(id=2))
        context.checkpoint(1)

    queue.job(name="job", middleware=[audited])(transactional if kind == "transactional" else with_checkpoint).enqueue_now()
    expected = {"transactional": ({"done": 1}, [1, 2]), "checkpoint": ({"done": 1}, [1]), "early checkpoint": ({"failed": 1}, [])}
    assert (work_off(queue).counts, notes()) == expected[kind]


def test_a_run_that_loads_an_object_of_another_threads_session_leaves_that_session_alone(queue, db, notes):
    cached, has_loaded, has_added, has_ended = [], threading.Event(), threading.Event(), threading.Event()
    is_cached = threading.Event()
    queue.on(JobAttempted)(lambda event: event.name == "report" and has_ended.set())

    @queue.job(name="bill")
    def bill():
        cached.append(Note(id=1))
        db.add(cached[0])
        db.commit()
        is_cached.set()
        assert has_loaded.wait(PATIENCE)
        db.add(Note(id=2))
        has_added.set()
        assert has_ended.wait(PATIENCE)
        db.commit()

    @queue.job(name="report")
    def report():
        assert is_cached.wait(PATIENCE)
        assert cached[0].reads == 0
        has_loaded.set()
        assert has_added.wait(PATIENCE)

    bill.enqueue_now()
    report.enqueue_now()
    assert (work_off_in_threads(queue, concurrency=2).counts, notes()) == ({"done": 2}, [1, 2])


@pytest.mark.parametrize("expires", [False, True])
def test_the_objects_of_a_run_that_has_only_read_expire_as_at_a_commit(queue, engine, observer, notes, expires):
    db = scoped_session(sessionmaker(engine, expire_on_commit=expires))
    cached = []
    with observer.connect() as connection:
        connection.execute(sa.insert(Note).values(id=1))
    queue.job(name="read")(lambda: cached.append(db.get(Note, 1))).enqueue_now()
    assert work_off(queue).counts == {"done": 1}
    assert (sa.inspect(cached[0]).expired, engine.pool.checkedout()) == (expires, 0)


def test_a_handler_that_reads_after_its_commit_keeps_its_objects(queue, db, engine, caplog):
    kept = []

    @queue.job(name="read")
    def read():
        if not kept:
            kept.append(Note(id=1))
            db.add(kept[0])
        kept[0].reads = (kept[0].reads or 0) + 1
        db.commit()
        assert kept[0].reads

    push(queue, "read", 3)
    assert work_off(queue).counts == {"done": 3}
    assert not db().in_transaction()
    assert kept[0].reads == 3
    assert caplog.messages == []


@pytest.mark.databases(*SERVERS)
def test_a_transactional_handler_that_leaves_writes_in_a_second_session_commits_nothing(queue, db, notes):
    @queue.job(name="both")
    def both(session: Session):
        session.add(Note(id=1))
        db.execute(sa.insert(Note).values(id=2))

    push(queue, "both")
    assert work_off(queue).counts == {"failed": 1}
    assert notes() == []


def test_a_transactional_handler_may_commit_and_write_again_in_the_scoped_session_that_it_takes(queue, engine, db, notes):
    queue.configure(engine, session_factory=db)

    @queue.job(name="job")
    def job(session: Session):
        db.add(Note(id=1))
        db.commit()
        db.execute(sa.insert(Note).values(id=2))

    push(queue, "job")
    assert work_off(queue).counts == {"done": 1}
    assert notes() == [1, 2]


@pytest.mark.parametrize("is_chunked", [False, True])
def test_middleware_can_commit(queue, engine, db, notes, caplog, is_chunked):
    def committing(context):
        try:
            yield
            db.commit()
        finally:
            db.remove()

    def add(id: int):
        db.add(Note(id=id))

    def add_all(ids: list[int]):
        db.add_all(Note(id=id) for id in ids)

    with Queue(engine, middleware=[committing]) as shop:
        job = shop.chunked(name="add", size=5)(add_all) if is_chunked else shop.job(name="add")(add)
        job.enqueue_now(1)
        job.enqueue_now(2)
        assert work_off(shop).counts == {"done": 2}
    assert notes() == [1, 2]
    assert caplog.messages == []


def test_middleware_can_roll_back_as_a_dry_run(queue, db, notes):
    def dry_run(context):
        yield
        db.rollback()

    queue.job(name="add", middleware=[dry_run])(lambda: db.add(Note(id=1))).enqueue_now()
    assert (work_off(queue).counts, notes()) == ({"done": 1}, [])


def test_middleware_that_swallows_an_error_completes_the_job_without_its_writes(queue, db, notes):
    def forgiving(context):
        with suppress(ValueError):
            yield

    @queue.job(name="job", middleware=[forgiving])
    def job():
        db.add(Note(id=1))
        raise ValueError

    job.enqueue_now()
    add_sound_job(queue, db)
    assert (work_off(queue).counts, notes()) == ({"done": 2}, [2])


def test_the_halves_of_a_chunk_do_not_commit_what_the_whole_has_left(queue, db, notes):
    @queue.chunked(name="add", size=4, max_attempts=1)
    def add(ids: list[int]):
        for id in ids:
            db.add(Note(id=id))
            if id == 4:
                raise ValueError
        db.commit()

    for id in (1, 2, 3, 4):
        add.enqueue_now(id)
    add_sound_job(queue, db, id=5)
    assert work_off(queue, concurrency=1).counts == {"done": 4, "failed": 1}
    assert notes() == [1, 2, 3, 5]


@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("scope", [None, threading.get_ident])
@pytest.mark.parametrize("is_known", [False, True])
def test_async_handlers_that_overlap_have_their_own_scoped_sessions(queue, engine, notes, scope, is_known):
    db = scoped_session(sessionmaker(engine), scopefunc=scope)
    queue.configure(engine, current_session=db if is_known else None)
    both_have_written = asyncio.Barrier(2)

    @queue.job(name="debit", max_attempts=1)
    async def debit(id: int):
        db.execute(sa.insert(Note).values(id=id))
        await both_have_written.wait()
        if id == 1:
            raise ConnectionError
        db.commit()

    debit.enqueue_now(1)
    debit.enqueue_now(2)
    work_off_in_threads(queue)
    assert (notes(), queue.failed.count(), engine.pool.checkedout()) == ([2], 1, 0)


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
@pytest.mark.parametrize("in_task", [False, True])
async def test_an_async_handler_that_returns_without_its_commit_fails(queue, notes, async_engine, in_task):
    @queue.job(name="job")
    async def job():
        write = AsyncSession(async_engine).execute(sa.insert(Note).values(id=1))
        await (asyncio.create_task(write) if in_task else write)

    job.enqueue_now()
    [run] = await queue.drain_async()
    assert (run.status, type(run.error), async_engine.pool.checkedout()) == ("failed", NotTransactional, 0)


@pytest.mark.databases(*SERVERS)
@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_a_task_that_is_still_running_keeps_its_transaction_at_a_checkpoint_and_after_the_run(queue, notes, async_engine):
    has_written, may_commit, tasks = asyncio.Event(), asyncio.Event(), []

    async def write():
        async with AsyncSession(async_engine) as session, session.begin():
            await session.execute(sa.insert(Note).values(id=1))
            has_written.set()
            await may_commit.wait()

    @queue.job(name="job")
    async def job(context: JobContext):
        tasks.append(asyncio.create_task(write()))
        await has_written.wait()
        await context.checkpoint_async(1)

    job.enqueue_now()
    drained = await queue.drain_async()
    may_commit.set()
    await tasks[0]
    assert (drained.counts, notes()) == ({"done": 1}, [1])


def test_an_async_job_leaves_the_session_of_the_thread_alone(queue, db):
    @queue.job(name="job")
    async def job():
        pass

    push(queue, "job")
    db.add(note := Note(id=1))
    assert work_off(queue).counts == {"done": 1}
    assert note in db


@pytest.mark.parametrize("run", [lambda queue: queue.drain(), lambda queue: Worker(queue).run_once()], ids=["drain", "run_once"])
def test_the_open_transaction_of_the_caller_stays(queue, db, notes, run):
    queue.job(name="job")(lambda: None)
    push(queue, "job")
    db.add(Note(id=1))
    assert run(queue)
    db.commit()
    assert notes() == [1]


def test_run_once_rolls_back_what_its_job_has_begun(queue, db, notes):
    @queue.job(name="transfer", backoff=Fixed(60))
    def transfer():
        db.add(Note(id=1))
        raise ConnectionError

    push(queue, "transfer")
    assert Worker(queue).run_once()
    db.commit()
    assert notes() == []


@pytest.mark.parametrize("ending", ["nothing", "flush", "commit"])
def test_a_checkpoint_before_the_commit_fails_the_job_before_its_cursor_is_stored(queue, engine, notes, ending):
    cursors = []

    @queue.job(name="pages")
    def pages():
        context = current_job()
        cursors.append(context.cursor)
        with Session(engine) as session:
            for page in range(context.cursor or 0, 3):
                session.add(Note(id=page))
                getattr(session, ending if len(cursors) == 1 else "commit", lambda: None)()
                with suppress(Exception):
                    context.checkpoint(page + 1)
            session.commit()

    (id,) = push(queue, "pages")
    if ending != "commit":
        assert work_off(queue).counts == {"failed": 1}
        assert "commit first" in queue.failed.get(id).error_message
        queue.failed.retry(id=id)
    assert work_off(queue).counts == {"done": 1}
    assert (set(cursors), notes()) == ({None}, [0, 1, 2])


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_checkpoint_before_the_commit_fails_the_job(queue, notes, async_engine):
    @queue.job(name="pages")
    async def pages(context: JobContext):
        async with async_engine.begin() as connection:
            await connection.execute(sa.insert(Note).values(id=1))
            await context.checkpoint_async(1)

    pages.enqueue_now()
    [run] = await queue.drain_async()
    assert (run.status, "commit first" in str(run.error), notes()) == ("failed", True, [])
