"""
Sessions that a transaction manager commits, as in Pyramid.
"""

import pytest
import transaction
import zope.sqlalchemy
from sqlalchemy import Connection
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import NotTransactional, Worker, batch
from tests.support.producers import job_ids
from tests.support.workers import jobs, work_off


@pytest.fixture
def managed(engine, queue):
    """Registered with the manager of each thread."""
    scoped = scoped_session(sessionmaker(engine))
    zope.sqlalchemy.register(scoped)
    queue.configure(engine, current_session=scoped)
    yield scoped
    transaction.abort()
    scoped.remove()


@pytest.fixture
def mail(queue):
    return queue.job(name="mail")(lambda: None)


@pytest.mark.parametrize("is_explicit", [True, False])
def test_the_manager_commits_a_push_and_aborts_it(queue, engine, observer, mail, is_explicit):
    manager = transaction.TransactionManager(explicit=is_explicit)
    zope.sqlalchemy.register(session := Session(engine), transaction_manager=manager)
    with manager:
        pushed = mail.push(session)
    with pytest.raises(ValueError, match="no stock"), manager:  # noqa: PT012
        mail.push(session)
        raise ValueError("no stock")
    assert job_ids(observer, queue) == [pushed.id]


def test_every_kind_of_write_is_committed(queue, observer, managed, mail):
    for write in (
        mail.enqueue,
        lambda: queue.push_many(managed, [mail.bind()] * 2),
        batch([mail.bind()]).enqueue,
        lambda: queue.once(managed, "welcome"),
        lambda: queue.schedules.set(managed, "nightly", "0 3 * * *", mail.bind()),
    ):
        with transaction.manager:
            write()
    assert len(job_ids(observer, queue)) == 4
    assert queue.schedules.get("nightly") is not None
    with transaction.manager:
        assert not queue.once(managed, "welcome")


def test_a_push_on_the_connection_of_a_managed_session_is_committed(queue, observer, managed, mail):
    with transaction.manager:
        pushed = mail.push(managed.connection())
    assert job_ids(observer, queue) == [pushed.id]


@pytest.mark.databases("sqlite")
def test_a_session_that_is_not_registered_stays_out_of_the_manager(queue, engine, observer, mail):
    with Session(engine) as session:
        pushed = mail.push(session)
        transaction.abort()
        session.commit()
    assert job_ids(observer, queue) == [pushed.id]


@pytest.mark.databases("sqlite")
def test_the_testing_kit_sees_the_commit(queue, managed, mail):
    with queue.fake() as pushed, transaction.manager:
        mail.enqueue()
    pushed.assert_pushed_once(mail)
    with queue.inline() as ran, transaction.manager:
        mail.enqueue()
    assert [run.status for run in ran] == ["done"]


def test_a_handler_enqueues_under_the_manager_and_fails_without_it(queue, observer, managed, mail):
    def in_transaction(context):
        with transaction.manager:
            yield

    later = mail.options(delay=3600)
    queue.job(name="forgets", max_attempts=1)(lambda: later.enqueue()).enqueue_now()
    queue.job(name="commits", middleware=[in_transaction])(lambda: later.enqueue()).enqueue_now()
    assert work_off(queue, concurrency=1).counts == {"done": 1, "failed": 1}
    assert [row.name for row in jobs(observer, queue)] == ["mail"]


@pytest.mark.databases("sqlite")
def test_a_registered_session_factory_is_refused_at_the_start_with_the_fix(queue, engine, observer, managed):
    queue.configure(engine, session_factory=managed)

    @queue.job(name="on_connection")
    def on_connection(connection: Connection): ...

    on_connection.enqueue_now()
    assert work_off(queue).counts == {"done": 1}

    @queue.job(name="in_session")
    def in_session(session: Session): ...

    in_session.enqueue_now()
    with pytest.raises(NotTransactional, match="leave session_factory out"):
        Worker(queue, stop_when_empty=True).run()
    assert [row.attempts for row in jobs(observer, queue)] == [0]
    with pytest.raises(NotTransactional, match="leave session_factory out"), queue.begin():
        pass


@pytest.mark.databases("sqlite")
def test_a_function_is_not_called_at_the_start_and_its_registered_session_never_reaches_a_handler(queue, engine, managed):
    calls = []
    queue.configure(engine, session_factory=lambda: calls.append("factory") or managed())

    @queue.job(name="in_session")
    def in_session(session: Session):
        calls.append("handler")

    work_off(queue)
    assert calls == []
    in_session.enqueue_now()
    [run] = queue.drain()
    assert (run.status, calls) == ("retrying", ["factory"])
    assert "leave session_factory out" in str(run.error)
