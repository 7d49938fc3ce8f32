"""
What a plain handler leaves open in a scoped session of the queue does not reach the next job of its thread.
"""

import pytest
import sqlalchemy as sa
from sqlalchemy.exc import IntegrityError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from sqlqueue import Fixed, JobContext, Queue, Worker
from sqlqueue.events import JobAttempted
from tests.support.workers import push, work_off

WARNING = "has left uncommitted writes in its scoped_session"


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
    queue.configure(engine, current_session=db)
    yield db
    db.remove()


def add_sound_job(queue, db, id=2):
    @queue.job(name="sound", max_attempts=1)
    def sound():
        db.add(Note(id=id))
        db.commit()

    push(queue, "sound")


@pytest.mark.parametrize("option", ["current_session", "session_factory"])
@pytest.mark.parametrize("is_flushed", [False, True])
def test_the_next_job_does_not_commit_the_writes_of_one_that_has_raised(queue, engine, notes, caplog, option, is_flushed):
    """H2 for scoped sessions."""
    db = scoped_session(sessionmaker(engine))
    with Queue(engine, **{option: db}) as shop:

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
    assert WARNING not in caplog.text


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
    "push": lambda db, job: job.push(db),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
def test_a_handler_that_returns_with_uncommitted_writes_gets_a_warning(queue, db, notes, caplog, write):
    db.add(Note(id=0))
    db.commit()
    other = queue.job(name="other")(lambda: None)
    queue.job(name="forgetful")(lambda: write(db, other) and None)
    (id,) = push(queue, "forgetful")
    add_sound_job(queue, db)
    assert work_off(queue).counts == {"done": 2}
    assert notes() == [0, 2]
    assert [message.partition(", which")[0] for message in caplog.messages] == [f"job {id} (forgetful) is done, but {WARNING}"]


def test_a_handler_that_reads_after_its_commit_gets_no_warning_and_keeps_its_objects(queue, db, engine, caplog):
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


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_transactional_handler_that_also_writes_in_the_scoped_session_gets_the_warning(queue, db, notes, caplog):
    @queue.job(name="both")
    def both(session: Session):
        session.add(Note(id=1))
        db.execute(sa.insert(Note).values(id=2))

    push(queue, "both")
    assert work_off(queue).counts == {"done": 1}
    assert notes() == [1]
    assert WARNING in caplog.text


@pytest.mark.parametrize("committer", ["middleware", "listener"])
@pytest.mark.parametrize("is_chunked", [False, True])
def test_middleware_and_listeners_can_still_commit(queue, engine, notes, caplog, committer, is_chunked):
    def committing(context):
        yield
        db.commit()

    def add(id: int):
        db.add(Note(id=id))

    def add_all(ids: list[int]):
        db.add_all(Note(id=id) for id in ids)

    db = scoped_session(sessionmaker(engine))
    with Queue(engine, current_session=db, middleware=[committing] if committer == "middleware" else []) as shop:
        if committer == "listener":
            shop.on(JobAttempted)(lambda event: db.commit())
        job = shop.chunked(name="add", size=5)(add_all) if is_chunked else shop.job(name="add")(add)
        job.enqueue_now(1)
        job.enqueue_now(2)
        assert work_off(shop).counts == {"done": 2}
    assert notes() == [1, 2]
    assert caplog.messages == []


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


def test_a_session_without_a_scope_and_other_callables_are_left_alone(queue, engine, caplog):
    def no_context():
        raise RuntimeError("working outside of an application context")

    calls = []
    queue.job(name="job")(lambda: None)
    for source in (scoped_session(sessionmaker(engine), scopefunc=no_context), lambda: calls.append(1)):
        queue.configure(engine, current_session=source)
        push(queue, "job")
        assert work_off(queue).counts == {"done": 1}
    assert (calls, caplog.messages) == ([], [])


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


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize(("ending", "warnings"), [("nothing", 1), ("flush", 1), ("commit", 0)])
def test_a_checkpoint_before_the_commit_gets_a_warning(queue, engine, notes, caplog, ending, warnings):
    @queue.job(name="pages")
    def pages(context: JobContext):
        with Session(engine) as session:
            for page in range(3):
                session.add(note := Note(id=page))
                getattr(session, ending, lambda: None)()
                context.checkpoint(note.id)
            session.commit()

    push(queue, "pages")
    assert work_off(queue).counts == {"done": 1}
    assert caplog.text.count("stores a checkpoint before its writes are committed") == warnings
