"""
B2: batches that end together are folded together, and each callback is still pushed once.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import sqlalchemy as sa

from sqlqueue import JobContext, batch, chain
from tests.support.internals import own_database, shorten_lock_waits, tables_of
from tests.support.rows import holding, lock_of, statements_of
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, eventually, work_off

pytestmark = pytest.mark.integration


@pytest.fixture
def calls():
    return Counter()


@pytest.fixture
def member(queue):
    @queue.job(name="member", max_attempts=1)
    def member(fails: bool = False):
        if fails:
            raise ValueError

    return member


@pytest.fixture
def callback(queue, calls):
    @queue.job(name="callback")
    def callback(context: JobContext, label: str):
        calls[context.callback_of, label] += 1

    return callback


def push_all(queue, workflows):
    with queue.begin() as session:
        return [workflow.push(session).id for workflow in workflows]


def test_many_batches_take_few_statements(queue, member, callback, calls):
    ids = push_all(queue, [batch([member.bind()] * (1 + n % 9), on_success=callback.bind("success")) for n in range(600)])
    with statements_of(own_database(queue).engine) as statements:
        work_off(queue)
    assert calls == {(id, "success"): 1 for id in ids}
    of_claims = sum("AS stop" in text for text, _ in statements)
    assert sum("sqlqueue_batch" in text for text, _ in statements) - of_claims < 50


def test_each_batch_of_a_group_gets_its_own_counts_and_callbacks(queue, member, callback, calls):
    callbacks = {f"on_{name}": callback.bind(name) for name in ("success", "failure", "finish")}
    done, fails, later = member.bind(), member.bind(fails=True), member.options(queue="later").bind()
    members = [[done] * 2, [done, fails, fails], [done, later], [fails, later, later], [batch([done]), chain(batch([done]), done)]]
    ids = push_all(queue, [batch(jobs, **callbacks) for jobs in members])
    work_off(queue, queues=("default",))
    found = [queue.batches.get(id) for id in ids]
    assert [(one.total, one.pending, one.failed) for one in found] == [(2, 0, 0), (3, 0, 2), (2, 1, 0), (3, 2, 1), (2, 0, 0)]
    labels = [("success", "finish"), ("failure", "finish"), (), ("failure",), ("success", "finish")]
    assert calls == {(id, label): 1 for id, due in zip(ids, labels, strict=True) for label in due}


def test_a_damaged_callback_does_not_hold_up_the_others(queue, observer, member, callback, calls):
    damaged, *others = push_all(queue, [batch([member.bind()], on_finish=callback.bind("")) for _ in range(4)])
    batches = tables_of(queue).batches
    with observer.begin() as connection:
        connection.execute(sa.update(batches).where(batches.c.id == damaged).values(on_finish="{"))
    with SteppedWorker(queue) as worker:
        worker.advance(1)
    assert calls == {(id, ""): 1 for id in others}


def test_large_callbacks_are_read_one_at_a_time(queue, member, callback, calls):
    push_all(queue, [batch([member.bind()], on_finish=callback.bind("x" * 30_000)) for _ in range(4)])
    with statements_of(own_database(queue).engine) as statements:
        work_off(queue)
    assert (calls.total(), sum(text.startswith("UPDATE sqlqueue_batches") for text, _ in statements)) == (4, 4)


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_locked_batch_does_not_hold_up_its_group(queue, engine, member, callback, calls, monkeypatch):
    shorten_lock_waits(monkeypatch)
    ids = push_all(queue, [batch([member.bind()], on_finish=callback.bind("")) for _ in range(5)])
    batches = tables_of(queue).batches
    with SteppedWorker(queue) as worker, engine.connect() as stranger, statements_of(own_database(queue).engine) as statements:
        stranger.execute(sa.select(batches).where(batches.c.id == ids[2]).with_for_update()).all()
        worker.advance(1)
        assert calls == {(id, ""): 1 for id in ids if id != ids[2]}
        assert sum(text.startswith("UPDATE sqlqueue_batches") for text, _ in statements) == 1
        stranger.rollback()
        worker.run_until(lambda: len(calls) == 5, within=10)
    assert calls.total() == 5


def test_a_retry_reopens_many_nested_batches_with_few_statements(queue, member, callback, calls):
    (id,) = push_all(queue, [batch([batch([member.bind(fails=True)])] * 100, on_failure=callback.bind(""))])
    work_off(queue)
    with statements_of(own_database(queue).engine) as statements:
        queue.failed.retry(all=True)
    found = queue.batches.get(id)
    assert (found.pending, found.failed, found.finished_at, calls.total()) == (100, 0, None, 1)
    assert len(statements) < 50


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_cancellation_that_waits_for_a_nested_batch_has_not_locked_its_parent(queue, engine, member):
    (outer,) = push_all(queue, [batch([batch([member.bind()])])])
    batches = tables_of(queue).batches
    with ThreadPoolExecutor(1) as pool, statements_of(own_database(queue).engine) as statements:
        with holding(engine, lock_of(batches, batches.c.id == outer + 1)) as stranger:
            cancelling = pool.submit(queue.batches.cancel, outer)
            eventually(lambda: any("FOR UPDATE" in text for text, _ in statements))
            assert not wait([cancelling], timeout=0.2).done
            stranger.execute(sa.select(batches.c.id).where(batches.c.id == outer).with_for_update(nowait=True)).one()
        assert cancelling.result(PATIENCE)
