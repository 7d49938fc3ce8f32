"""
A transaction that never ends, such as the claim of a worker that was cut off, holds the row of an order key, a limit or a batch.
"""

import threading

import pytest
import sqlalchemy as sa

from sqlqueue import Queue, batch
from sqlqueue.testing import Clock
from tests.support.internals import own_database, shorten_lock_waits, tables_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, held_at, jobs, push

pytestmark = pytest.mark.databases("postgresql", "mysql", "mariadb")


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    shorten_lock_waits(monkeypatch)


def idle(worker, seconds):
    """Let time pass with its repairs, but without all the polls."""
    for _ in range(seconds):
        worker.maintain(1)


@pytest.fixture
def runs(queue):
    runs = []
    for name, options in {"plain": {"queue": "other"}, "limited": {"limit": 2}, "free": {"limit": 2}, "ordered": {}}.items():
        queue.job(name=name, **options)(lambda name=name: runs.append(name))
    return runs


@pytest.fixture
def cut_claim(database, queue):
    """Starts another worker's claim, which stops before its COMMIT. Returns what rolls it back."""
    far, gate = Queue(database.url), Gate()
    far.job(name="limited", limit=2)(lambda: None)

    def stop(connection):
        gate.pass_through()
        raise InterruptedError

    def claim(worker):
        with pytest.raises(InterruptedError):
            worker.step("claimer")

    def roll_back():
        gate.open()
        thread.join(PATIENCE)
        own_database(far).engine.dispose()

    with far, SteppedWorker(far, "default") as worker:
        thread = threading.Thread(target=claim, args=[worker])

        def start():
            sa.event.listen(own_database(far).engine, "commit", stop, once=True)
            thread.start()
            gate.await_arrivals()
            return roll_back

        yield start
        roll_back()


@pytest.mark.sampled
@pytest.mark.parametrize(("name", "options"), [("limited", {}), ("ordered", {"ordered_by": "a"})])
def test_only_the_jobs_of_that_key_wait(queue, observer, runs, cut_claim, name, options, caplog):
    """N4: the locks of a worker that is cut off delay no other jobs."""
    push(queue, name, **options)
    roll_back = cut_claim()
    push(queue, name, 12, **options)
    push(queue, "plain", 3)
    push(queue, "free", 3)
    push(queue, "ordered", 1, ordered_by="b")
    with SteppedWorker(queue, ["default", "other"]) as worker:
        worker.run_until(lambda: len(runs) == 7 and worker.services.settler.is_idle, within=5)
        assert sorted(runs) == ["free"] * 3 + ["ordered"] + ["plain"] * 3
        assert {row["attempts"] for row in jobs(observer, queue)} == {0}
        assert "trouble with the database" not in caplog.text
        roll_back()
        idle(worker, 3)
        Clock(queue).advance(3)
        worker.run_until(lambda: not jobs(observer, queue))
    assert (len(runs), queue.failed.count()) == (20, 0)


def test_a_worker_of_another_queue_that_is_cut_off_in_a_repair_holds_up_only_that_key(database, queue, observer, runs):
    push(queue, "ordered", 2, ordered_by="a")
    [first] = queue.claim(limit=2)
    table = tables_of(queue).jobs
    with observer.connect() as connection:
        connection.execute(sa.delete(table).where(table.c.id == first.id))  # nobody hands the turn on
    gate = Gate()

    def stop_after_the_wakeup(connection, cursor, statement, *_):
        if "UPDATE sqlqueue_jobs" in statement:
            gate.pass_through()

    with Queue(database.url) as far, SteppedWorker(far, "other") as repairing, SteppedWorker(queue, "default") as worker:
        sa.event.listen(own_database(far).engine, "after_cursor_execute", stop_after_the_wakeup)
        thread = threading.Thread(target=idle, args=[repairing, 3])
        thread.start()
        try:
            gate.await_arrivals()
            push(queue, "free")
            idle(worker, 3)
            worker.run_until(lambda: runs and worker.services.settler.is_idle)
            assert runs == ["free"]
        finally:
            gate.open()
            thread.join(PATIENCE)
        worker.run_until(lambda: not jobs(observer, queue))
    assert runs == ["free", "ordered"]


def test_only_the_first_of_many_locked_keys_is_waited_for(queue, runs, cut_claim, caplog):
    for key in "abcde":
        push(queue, "ordered", ordered_by=key)
    cut_claim()
    with SteppedWorker(queue) as worker:
        for number, key in enumerate("abcde", 1):
            push(queue, "ordered", ordered_by=key)
            push(queue, "plain")
            worker.run_until(lambda number=number: len(runs) == number and ("turn", key) in worker.services.consumer.locked.keys)  # noqa: B023
    assert (set(runs), caplog.text.count("its jobs wait, and other jobs continue")) == ({"plain"}, 1)


def test_running_jobs_are_renewed_and_settled_beside_it(queue, observer, runs, cut_claim):
    """MariaDB would keep the lock on the first index entry after the due jobs."""
    push(queue, "ordered", 3)
    running = queue.claim(limit=3, lease=30)
    push(queue, "ordered")
    roll_back = cut_claim()
    if observer.dialect.name == "mysql" and observer.dialect.server_version_info < (8, 0, 28):
        roll_back()  # it keeps that lock too, so the manual only promises a delay
    for delivery in running:
        queue.renew(delivery, lease=60)
        queue.complete(delivery)
    assert queue.size("default") == 1


def test_a_job_is_settled_although_its_limit_is_locked(queue, engine, observer, runs):
    gate = Gate()
    queue.job(name="slow", limit=1)(gate.pass_through)
    push(queue, "slow", 2)
    with SteppedWorker(queue) as worker, engine.connect() as stranger:
        with held_at(gate, worker):
            keys = tables_of(queue).keys
            stranger.execute(sa.select(keys).where(keys.c.key == stranger.scalar(lock_row(keys))).with_for_update()).all()
        push(queue, "plain")
        worker.run_until(lambda: worker.counts["done"] == 2, within=5)
        idle(worker, 40)
        assert len(jobs(observer, queue)) == 1
        stranger.rollback()
        worker.run_until(lambda: not jobs(observer, queue), within=10)


def lock_row(keys):
    return sa.select(keys.c.key).where(keys.c.key.like("%/lock"))


def test_a_locked_batch_holds_up_only_its_callback(queue, engine, runs):
    member, callback = (queue.job(name=name)(lambda name=name: runs.append(name)) for name in ("member", "callback"))
    with queue.begin() as session:
        id = batch([member.bind()], on_finish=callback.bind()).push(session).id
    batches, waits = tables_of(queue).batches, []
    sa.event.listen(own_database(queue).engine, "handle_error", lambda context: waits.append("NOWAIT" not in context.statement))
    with SteppedWorker(queue) as worker, engine.connect() as stranger:
        stranger.execute(sa.select(batches).where(batches.c.id == id).with_for_update()).all()
        worker.advance(1)
        idle(worker, 20)
        assert (runs, sum(waits)) == (["member"], 1)
        stranger.rollback()
        worker.run_until(lambda: "callback" in runs, within=10)


def test_a_slow_search_among_many_locked_keys_is_spread_over_several_claims(queue, runs, cut_claim):
    for number in range(8):
        push(queue, "ordered", ordered_by=f"key{number}")
    cut_claim()
    for number in range(8):
        push(queue, "ordered", ordered_by=f"key{number}")
    with SteppedWorker(queue) as worker:

        @sa.event.listens_for(own_database(queue).engine, "handle_error")
        def take_a_second(context):
            worker.now += 1

        began = worker.now
        worker.step("claimer")
        assert worker.now - began < 8  # to single out all keys takes 15 tries
