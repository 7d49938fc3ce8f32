"""
Deleting a job that is no longer needed, in the caller's transaction.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import Key, OptionError, Queue, batch, chain
from tests.support.async_drivers import ONE_ASYNC_DRIVER
from tests.support.producers import job_ids, key_names, statements, wait_at_most
from tests.support.rows import Trap, at_statement
from tests.support.stepped import SteppedWorker
from tests.support.workers import Gate, failures

on_servers = pytest.mark.databases("postgresql", "mysql", "mariadb")


@pytest.fixture
def ran():
    return []


@pytest.fixture
def remind(queue, ran):
    return queue.job(name="remind")(lambda number=0: ran.append(number))


def test_a_deletion_commits_and_rolls_back_with_the_caller(queue, engine, observer, remind):
    id = remind.options(unique="meeting:1", delay=600).enqueue_now().id
    with Session(engine) as session:
        assert queue.delete(session, id)
        assert not queue.delete(session, id)
        session.rollback()
        assert job_ids(observer, queue) == [id]
        assert remind.delete(session, unique="meeting:1")
        session.commit()
    assert (job_ids(observer, queue), key_names(observer, queue), failures(observer, queue)) == ([], [], [])


@pytest.mark.parametrize("options", [{}, {"unique_for": 3600}, {"unique_until": "started"}])
def test_twenty_edits_leave_one_job(queue, observer, remind, ran, options):
    for number in range(20):
        with queue.begin() as session:
            assert remind.delete(session, unique="meeting:1") == (number > 0)
            assert remind.options(unique="meeting:1", **options).push(session, number).created
    queue.drain()
    assert (ran, failures(observer, queue)) == ([19], [])


def test_what_is_leased_missing_or_anothers_stays(queue, observer, remind):
    other = queue.job(name="other")(lambda: None)
    leased = remind.options(unique="leased").enqueue_now().id
    queue.claim()
    others = other.options(unique="one").enqueue_now().id
    other.options(unique=Key("shared")).enqueue_now()
    with queue.begin() as session:
        assert not any(queue.delete(session, id) for id in (leased, 10**9, -1, 2**70))
        assert not any(remind.delete(session, unique=key) for key in ("leased", "one", "shared", "nothing"))
        assert remind.delete(session, unique=Key("shared"))
    assert job_ids(observer, queue) == [leased, others]


def test_a_job_of_the_same_transaction_can_be_deleted(queue, observer, remind):
    with queue.begin() as session:
        assert queue.delete(session, remind.options(unique=True).push(session).id)
    assert (job_ids(observer, queue), key_names(observer, queue)) == ([], [])


def test_its_chain_ends_its_batch_counts_it_as_skipped_and_keep_records_it(queue, remind, ran):
    queue.route(remind, keep=600)
    first = remind.options(unique="first")
    pushed = batch([chain(first.bind(1), remind.bind(2))], on_success=remind.bind(3), on_finish=remind.bind(4)).enqueue_now()
    [waiting] = queue.find()
    with queue.begin() as session:
        assert remind.delete(session, unique="first")
    queue.drain()
    assert (ran, queue.batches.get(pushed.id).skipped, queue.lookup(waiting.id).state) == ([4], 1, "skipped")


@pytest.mark.parametrize("kind", ["ordered_by", "limit"])
def test_workers_pass_over_a_deleted_job_that_was_parked(queue, ran, kind):
    step = queue.job(name="step", **{kind: "key" if kind == "ordered_by" else 1})(lambda number: ran.append(number))
    ids = [step.enqueue_now(number).id for number in range(3)]
    with SteppedWorker(queue) as worker:
        worker.step("claimer")
        assert len(queue.find(state="blocked")) == 2
        with queue.begin() as session:
            assert queue.delete(session, ids[1])
        worker.advance(3)
    assert ran == [0, 2]


def test_workers_pass_on_the_turn_of_a_deleted_job_that_was_waiting_for_its_retry(queue, engine, remind, ran):
    first, _ = (remind.options(ordered_by="key").enqueue_now(number).id for number in (1, 2))
    queue.release(*queue.claim(limit=2), delay=3600, error="no")
    with statements(engine) as sent, queue.begin() as session:
        assert queue.delete(session, first)
    assert not [statement for statement in sent if "sqlqueue_turns" in statement]
    with SteppedWorker(queue) as worker:
        worker.run_until(lambda: ran == [2], within=3)


@on_servers
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
def test_an_open_deletion_holds_up_no_push_and_no_other_job(queue, engine, remind, level):
    running = remind.options(unique="running").enqueue_now().id
    [delivery] = queue.claim()
    deleted = remind.options(unique="deleted").enqueue_now().id
    with engine.connect().execution_options(isolation_level=level) as caller:
        assert remind.delete(caller, unique="deleted")
        assert not any([queue.delete(caller, running), queue.delete(caller, deleted + 1), remind.delete(caller, unique="nothing")])
        with engine.connect() as other:
            pushed = remind.options(unique="nothing").push(wait_at_most(other, 1))
            other.commit()
            other.invalidate()  # with its setting
        queue.complete(delivery)
        assert [delivery.id for delivery in queue.claim(limit=5)] == [pushed.id]
        caller.commit()


@on_servers
def test_a_claim_between_the_look_and_the_lock_wins(queue, engine, observer, remind):
    id = remind.enqueue_now().id
    claimed = []
    with engine.connect() as caller:
        with at_statement(engine, Trap(lambda connection: claimed.extend(queue.claim())), "FOR UPDATE"):
            assert not queue.delete(caller, id)
        caller.commit()
    assert [delivery.id for delivery in claimed] == job_ids(observer, queue) == [id]


@on_servers
def test_of_two_edits_at_once_the_later_one_stands(queue, engine, remind, ran):
    remind.options(unique="one").enqueue_now(0)
    engine = engine.execution_options(isolation_level="READ COMMITTED")
    has_looked = Gate()
    has_looked.open()

    def edit(connection, number):
        assert remind.delete(connection, unique="one")
        assert remind.options(unique="one").push(connection, number).created

    def edit_later():
        with engine.begin() as connection:
            sa.event.listen(connection, "before_cursor_execute", lambda *sent: "FOR UPDATE" in sent[2] and has_looked.pass_through())
            edit(connection, 2)

    with ThreadPoolExecutor(1) as pool, engine.connect() as first:
        edit(first, 1)
        later = pool.submit(edit_later)
        has_looked.await_arrivals()
        first.commit()
        later.result()
    queue.drain()
    assert ran == [2]


@pytest.mark.drivers(ONE_ASYNC_DRIVER)
async def test_an_async_session_deletes_too(queue, engine, observer, remind, driver):
    id = remind.enqueue_now().id
    remind.options(unique="one").enqueue_now()
    async_engine = create_async_engine(engine.url.set(drivername=f"{engine.url.get_backend_name()}+{driver}"))
    async with AsyncSession(async_engine) as session, session.begin():
        assert await queue.delete_async(session, id)
        assert await remind.delete_async(session, unique="one")
    await async_engine.dispose()
    assert job_ids(observer, queue) == []


def test_the_testing_kit_knows_it(ran):
    queue = Queue()
    remind = queue.job(name="remind")(lambda number: ran.append(number)).options(unique="one")
    with queue.fake() as pushed:
        remind.push(None, 1)
        assert remind.delete(None, unique="one")
        assert not queue.delete(None, 0)
        remind.push(None, 2)
    assert [[push.arguments.number for push in records] for records in (pushed, pushed.deleted)] == [[2], [1]]
    with queue.inline(), sa.create_engine("sqlite://").begin() as connection:
        assert queue.delete(connection, remind.push(connection, 3).id)
        remind.push(connection, 4)
    assert ran == [4]


def test_wrong_arguments_are_named():
    queue = Queue()
    remind = queue.job(name="remind")(lambda: None)
    with pytest.raises(TypeError, match="delete takes a Session"):
        queue.delete(1)
    with pytest.raises(OptionError, match="id must be an integer"):
        queue.delete(Session(), "1")
    for key in (True, "", None):
        with pytest.raises(OptionError, match="unique must be"):
            remind.delete(Session(), unique=key)
