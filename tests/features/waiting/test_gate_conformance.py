"""
The contract of the gates at which jobs take turns. A repair would hide a missed handover, so none runs unless a test asks for it.
"""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, JobContext, StaleDelivery
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock
from tests.support.internals import GATES, claim_as_worker, consumer_of, find_limits, registry_of, tables_of
from tests.support.old_snapshot import forwarded, look, look_without_snapshot, old_snapshot
from tests.support.rows import jobs_in, keys_in
from tests.support.stepped import SteppedWorker
from tests.support.workers import expire

pytestmark = pytest.mark.sampled


def key_of(context):
    return context.arguments["key"]


# The gate's kind, and the options that let one job of a key run at a time. Order keys are given at the push.
VARIANTS = {
    "ordered_by": ("turn", {}),
    "limit": ("limit", {"limit": 1, "limit_key": key_of}),
    "WithoutOverlapping": ("limit", {"middleware": [WithoutOverlapping(key_of)]}),
}
ERRORS = {"failed": Fail, "discarded": Discard}


def test_every_kind_of_gate_is_tested():
    """The jobs of a throttle or a replaced job do not take turns, so these two have files of their own."""
    assert {kind for kind, _ in VARIANTS.values()} | {"throttle", "replaced"} == set(GATES)


def ids(jobs):
    return [job.id for job in jobs]


class Line:
    """The jobs at one kind of gate. `starts` has the id of each that a worker has run, and the ids of all that were running then."""

    def __init__(self, queue, observer, variant):
        self.queue, self.observer, self.starts = queue, observer, []
        self.kind, options = VARIANTS[variant]

        def plain(context: JobContext, key: str, ending: str):
            leased = [row for row in jobs_in(observer, queue).values() if row["reserved_until"] is not None]
            # Of the jobs that one claim has leased, all but the first wait for it in a series.
            self.starts.append((context.id, sorted({row["reserved_token"]: row["id"] for row in reversed(leased)}.values())))
            if ending in ERRORS:
                raise ERRORS[ending](ending)

        def transactional(context: JobContext, session: Session, key: str, ending: str):
            plain(context, key, ending)

        self.jobs = {handler.__name__: queue.job(name=handler.__name__, **options)(handler) for handler in (plain, transactional)}

    def push(self, count=1, key="a", ending="done", name="plain", **options):
        job = self.jobs[name].options(**options, **({"ordered_by": key} if self.kind == "turn" else {}))
        with self.queue.begin() as session:
            return [job.push(session, key, ending).id for _ in range(count)]

    def claim(self):
        """For an hour. Unlike `queue.claim`, it keeps to limits and repairs nothing."""
        return claim_as_worker(self.queue, (), 10, 3600, find_limits=partial(find_limits, registry_of(self.queue)))

    def blocked(self):
        return sorted(ids(self.queue.find(state="blocked")))

    def stalls(self):
        return [kind for kind, _ in consumer_of(self.queue).repairs.find_stalls()]

    def finish(self, running=None):
        """Complete the running job and all that follow it, which have to come one at a time. Returns their ids."""
        done = []
        while running := running or self.claim():
            assert len(running) == 1
            done += ids(running)
            self.queue.complete(running.pop())
        return done

    def remove(self, id, way):
        """Take out a job that is alone in the queue "other", and has a deadline of 30 s."""
        if way == "cancelled":
            assert self.queue.cancel(id)
        elif way == "cleared":
            assert self.queue.clear("other") == 1
        elif way == "deleted":
            with self.queue.begin() as session:
                assert self.queue.delete(session, id)
        elif way == "expired":
            Clock(self.queue).advance(seconds=31)
            assert claim_as_worker(self.queue, ("other",), 1, 60) == []
        else:
            assert way == "deleted by hand"
            jobs = tables_of(self.queue).jobs
            with self.observer.connect() as connection:
                connection.execute(sa.delete(jobs).where(jobs.c.id == id))

    @contextmanager
    def worker(self):
        with SteppedWorker(self.queue) as worker:
            yield worker

    def assert_nothing_is_left(self):
        with self.observer.connect() as connection:
            assert connection.execute(sa.select(tables_of(self.queue).turns)).all() == []
        assert (jobs_in(self.observer, self.queue), keys_in(self.observer, self.queue), self.stalls()) == ({}, {}, [])


class ForwardedLine(Line):
    """The key "a" is in the journal until `snapshot` is closed."""

    def __init__(self, queue, observer, variant, snapshot):
        super().__init__(queue, observer, variant)
        self.snapshot = snapshot
        for _ in range(2):
            look(queue)
        self.push(3)
        self.finish()
        assert forwarded(observer, queue)

    @contextmanager
    def worker(self):
        with super().worker() as worker:
            for _ in range(2):
                look(self.queue, worker)
            yield worker

    def assert_nothing_is_left(self):
        self.snapshot.close()
        look_without_snapshot(self.queue)
        consumer_of(self.queue).repairs.repair()
        super().assert_nothing_is_left()


# `WithoutOverlapping` sends the statements of `limit`, so only a release needs it on every database.
@pytest.mark.parametrize(
    "variant", [pytest.param(name, marks=pytest.mark.any_database) if name == "WithoutOverlapping" else name for name in VARIANTS]
)
class Contract:
    def test_blocked_jobs_are_parked_without_using_an_attempt_and_come_back_one_by_one(self, queue, observer, line):
        pushed = line.push(3)
        for position, id in enumerate(pushed):
            (running,) = line.claim()
            assert (running.id, running.attempt, line.claim(), line.stalls()) == (id, 1, [], [])
            waiting = pushed[position + 1 :]
            assert line.blocked() == waiting
            assert {row["id"]: row["attempts"] for row in jobs_in(observer, queue).values()} == {id: 1} | dict.fromkeys(waiting, 0)
            queue.complete(running)
            assert line.blocked() == waiting[1:]
        line.assert_nothing_is_left()

    def test_other_keys_are_not_held_up(self, queue, line):
        first, second = line.push(2), line.push(2, key="b")
        holder, other = line.claim()
        assert ids([holder, other]) == [first[0], second[0]]
        assert line.finish([other]) == second
        assert line.finish([holder]) == first
        line.assert_nothing_is_left()

    def test_a_waiter_names_the_holder(self, queue, line):
        holder, *waiters = line.push(3)
        line.claim()
        for record in map(queue.lookup, waiters):
            assert record.blocked_by == holder
            assert sum(f"job {holder}" in reason for reason in record.why_waiting) == 1
        assert (queue.lookup(holder).blocked_by, queue.lookup(holder).why_waiting) == (None, ())

    @pytest.mark.parametrize("name", ["plain", "transactional"])
    def test_each_end_of_a_run_lets_the_next_job_in(self, line, name):
        pushed = [id for ending in ("done", "failed", "discarded", "done") for id in line.push(name=name, ending=ending)]
        with line.worker() as worker:
            worker.stalled.add("maintenance")
            worker.advance(0.5)
        assert line.starts == [(id, [id]) for id in pushed]
        assert worker.counts == {"done": 2, "failed": 1, "discarded": 1}
        line.assert_nothing_is_left()

    @pytest.mark.parametrize("way", ["cancelled", "cleared", "deleted", "expired"])
    def test_a_job_that_leaves_after_its_wakeup_lets_the_next_one_in(self, queue, line, way):
        _, leaving, *rest = line.push() + line.push(queue="other", deadline=30) + line.push(2)
        queue.complete(*line.claim())
        assert line.blocked() == rest
        line.remove(leaving, way)
        if way == "deleted":  # the application's transaction locks no key, and a repair may wake several jobs
            assert line.stalls() == [line.kind]
            consumer_of(queue).repairs.repair()
        else:
            assert line.blocked() == rest[1:]
        assert line.finish() == rest
        line.assert_nothing_is_left()

    def test_waiters_that_leave_let_nobody_in(self, queue, line):
        (holder,) = line.push()
        running = line.claim()
        last = line.push()
        for way in ("cancelled", "cleared", "deleted", "deleted by hand"):
            (leaving,) = line.push(queue="other", deadline=30)
            assert line.claim() == []
            line.remove(leaving, way)
            assert line.blocked() == last
        last += line.push()
        assert line.finish(running) == [holder, *last]
        line.assert_nothing_is_left()

    def test_a_job_that_is_cancelled_while_it_runs_lets_the_next_one_in_when_it_ends(self, queue, line):
        holder, *rest = line.push(3)
        (running,) = line.claim()
        assert queue.cancel(holder)
        assert (line.claim(), line.blocked()) == ([], rest)
        with pytest.raises(StaleDelivery):
            queue.complete(running)
        assert line.blocked() == rest[1:]
        assert line.finish() == rest
        line.assert_nothing_is_left()

    def test_a_retried_job_waits_for_the_holder_and_precedes_later_jobs(self, queue, line):
        failed, holder, last = line.push(3)
        queue.fail(*line.claim(), "no")
        running = line.claim()
        assert queue.failed.retry(all=True) == 1
        assert (line.claim(), line.blocked()) == ([], [failed, last])
        assert line.finish(running) == [holder, failed, last]
        line.assert_nothing_is_left()

    def test_the_job_of_a_dead_worker_comes_back_first(self, queue, observer, line):
        pushed = line.push(2)
        line.claim()
        expire(observer, queue)
        assert line.finish() == pushed
        line.assert_nothing_is_left()

    @pytest.mark.parametrize("is_retried", [False, True], ids=["cancelled", "cancelled and retried"])
    def test_a_cancelled_job_of_a_dead_worker_holds_its_key_until_its_lease_ends(self, queue, line, is_retried):
        holder, _ = line.push(2)
        line.claim()
        assert queue.cancel(holder)
        if is_retried:
            assert queue.failed.retry(reason="cancelled") == 1
        with line.worker() as worker:
            worker.advance(0.1)
            for seconds in (1, 1, 3600, 1):  # all its cleaning becomes due, while the database's clock stays
                worker.maintain(seconds)
            worker.advance(0.1)
            assert (line.starts, line.stalls()) == ([], [])
            Clock(queue).advance(hours=2)
            assert line.stalls() == [line.kind]
            worker.run_until(lambda: worker.counts["done"] == 1 + is_retried, within=3)
        line.assert_nothing_is_left()

    def test_a_holder_that_was_deleted_by_hand_is_a_stall_that_a_worker_repairs(self, line):
        holder, *rest = line.push(3)
        line.claim()
        line.remove(holder, "deleted by hand")
        assert (line.stalls(), line.blocked()) == ([line.kind], rest)
        with line.worker() as worker:
            worker.run_until(lambda: worker.counts["done"] == 2, within=2.5)
        assert line.starts == [(id, [id]) for id in rest]
        line.assert_nothing_is_left()


class TestKeysInTheirRows(Contract):
    @pytest.fixture
    def line(self, queue, observer, variant):
        return Line(queue, observer, variant)


@pytest.mark.databases("postgresql")
class TestKeysInTheJournal(Contract):
    @pytest.fixture
    def line(self, queue, observer, database, variant):
        with ExitStack() as snapshot:
            snapshot.enter_context(old_snapshot(database.url))
            yield ForwardedLine(queue, observer, variant, snapshot)
