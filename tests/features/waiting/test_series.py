"""
Short jobs of one order key or limit are leased together, and run under the turn or slot of the first.
"""

from __future__ import annotations

import asyncio
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Discard, Fail, Fixed, JobContext, Key, Queue, Release, batch, chain
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import Clock
from tests.support.internals import HeldJob, claim_as_worker, consumer_of, find_limits, own_database, registry_of, tables_of
from tests.support.old_snapshot import forwarded, look, old_snapshot
from tests.support.rows import (
    Trap,
    apply_and_lose,
    at_commit,
    failed_in,
    holding,
    jobs_in,
    keys_in,
    listening,
    lock_of,
    statements_of,
    troubles_of,
)
from tests.support.stepped import SteppedWorker

pytestmark = pytest.mark.sampled

LENGTH, LEASE = 25, 60
SERVERS = ("postgresql", "mysql", "mariadb")
ONLY_TURNS, ONLY_LIMITS = (pytest.mark.parametrize("kind", [kind]) for kind in ("ordered_by", "limit"))


class Line:
    """Jobs at one gate. Each calls the function that `during` has for its id, once."""

    def __init__(self, queue, observer, kind):
        self.queue, self.observer, self.kind, self.tables = queue, observer, kind, tables_of(queue)
        self.runs, self.during, self.contexts = [], {}, {}
        self.job = self.register("job")

    def handle(self, context):
        self.runs.append(context.id)
        self.contexts[context.id] = context
        self.during.pop(context.id, lambda: None)()

    def register(self, name, handler=None, **options):
        def plain(context: JobContext):
            self.handle(context)

        gate = {"ordered_by": "key"} if self.kind == "ordered_by" else {"limit": 1, "limit_key": Key("key")}
        return self.queue.job(name=name, **{"backoff": Fixed(30), **gate, **options})(handler or plain)

    def register_transactional(self):
        def transactional(context: JobContext, session: Session):
            self.handle(context)

        return self.register("transactional", transactional)

    def push(self, count=1, job=None, **options):
        with self.queue.begin() as session:
            return [(job or self.job).options(**options).push(session).id for _ in range(count)]

    @contextmanager
    def working(self, *jobs, **options):
        """A worker that knows these jobs to be quick. No repair hides a missed handover, and it parks a backlog with one claim."""
        with SteppedWorker(self.queue, lease=LEASE, **{"concurrency": 100, **options}) as worker:
            self.worker, worker.stalled = worker, {"maintenance", "steering", "scheduling", "heartbeat"}
            for job in jobs or (self.job,):
                self.push(LENGTH + 1, job)
                self.finish()
            self.runs.clear()
            yield worker

    def finish(self):
        self.worker.run_until(lambda: self.worker.services.settler.is_idle and not self.jobs(), within=10)

    def begin(self, count=10, job=None):
        """Returns the ids of a series whose lead is about to start."""
        _, *members = self.push(count + 1, job)
        self.run_first()
        assert self.leased() == members[:LENGTH]
        return members

    def run_first(self):
        done = self.worker.counts["done"]
        self.worker.run_until(lambda: self.worker.counts["done"] > done, within=5)
        self.runs.clear()

    def run_until(self, id):
        """Until the handler of this job has returned. Its outcome is not written yet."""
        self.worker.run_until(lambda: id in self.runs, within=5)

    def jobs(self):
        return jobs_in(self.observer, self.queue)

    def leased(self):
        return [id for id, row in self.jobs().items() if row["reserved_until"] is not None]

    def holds(self):
        with self.observer.connect() as connection:
            return [name for name in connection.scalars(sa.select(self.tables.controls.c.name)) if name.startswith("stopping:")]

    def others_get(self):
        """What another worker's repair and claim come up with."""
        consumer_of(self.queue).repairs.repair()
        return [job.id for job in claim_as_worker(self.queue, (), 10, LEASE, find_limits=partial(find_limits, registry_of(self.queue)))]

    def assert_nothing_is_left(self):
        with self.observer.connect() as connection:
            turns = connection.execute(sa.select(self.tables.turns)).all()
        assert (self.jobs(), turns, keys_in(self.observer, self.queue), self.holds()) == ({}, [], {}, [])
        assert self.worker.services.settler.is_idle


@pytest.fixture(params=["ordered_by", "limit"])
def kind(request):
    return request.param


@pytest.fixture
def line(queue, observer, kind):
    return Line(queue, observer, kind)


def raising(error):
    def act():
        raise error

    return act


# --- running one


def test_each_job_is_committed_before_the_next_starts_and_most_take_one_statement(line, queue):
    with line.working() as worker:
        members, left = line.begin(2 * LENGTH), {}
        line.during = {id: lambda id=id: left.update({id: min(line.jobs())}) for id in members}
        with statements_of(own_database(queue).engine) as statements:
            worker.stalled.add("claimer")
            line.run_until(members[LENGTH - 1])
            worker.stalled.remove("claimer")
        assert [statement.split()[0] for statement, _ in statements] == ["DELETE"] * (LENGTH - 1)
        line.finish()
        assert line.runs == members
        assert left == {id: id for id in members}
        line.assert_nothing_is_left()


def test_no_other_worker_gets_a_job_of_the_key_after_the_lead_is_gone(line):
    with line.working():
        members = line.begin()
        line.run_until(members[3])
        later = line.push()
        assert line.others_get() == []
        line.finish()
        assert line.runs == members + later


@pytest.mark.parametrize("feature", ["keep", "unique", "batch", "chain", "async", "discarded"])
def test_what_a_job_needs_at_its_end_happens_within_a_series_too(line, queue, feature):
    async def in_loop(context: JobContext):
        await asyncio.sleep(0)
        line.handle(context)

    job = line.register("other", in_loop if feature == "async" else None, **({"keep": 60} if feature == "keep" else {}))
    after = queue.job(name="after")(lambda: line.runs.append("after"))
    with line.working(job):
        with queue.begin() as session:
            if feature == "batch":
                batch([job.bind() for _ in range(6)], on_success=after.bind()).push(session)
            for number in range(6 * (feature != "batch")):
                work = job.options(unique=f"key {number}" if feature == "unique" else None).bind()
                (chain(work, after.bind()) if feature == "chain" else work).push(session)
        ids = list(line.jobs())
        line.during = dict.fromkeys(ids[1:] * (feature == "discarded"), raising(Discard("no need")))
        line.run_first()
        assert set(line.leased()) >= set(ids[1:])
        line.finish()
        assert [id for id in line.runs if id != "after"] == ids[1:]
        assert line.runs.count("after") == {"batch": 1, "chain": 6}.get(feature, 0)
        assert feature != "keep" or {one.id for one in queue.finished.list(limit=100)} >= set(ids)
        line.assert_nothing_is_left()


@ONLY_TURNS
def test_transactional_jobs_of_a_key_need_no_transaction_but_their_own(line, queue):
    job = line.register_transactional()
    with line.working(job) as worker:
        members = line.begin(job=job)
        worker.stalled.add("claimer")
        with statements_of(own_database(queue).engine) as statements:
            line.run_until(members[-1])
        assert statements == []
        worker.stalled.remove("claimer")
        line.finish()
        line.assert_nothing_is_left()


@ONLY_TURNS
def test_jobs_with_different_names_form_one_series(line):
    other = line.register("other")
    with line.working(line.job, other):
        _, *members = [id for _ in range(4) for job in (line.job, other) for id in line.push(job=job)]
        line.run_first()
        assert line.leased() == members


@ONLY_LIMITS
def test_each_slot_of_a_limit_has_a_series_of_its_own(line):
    job = line.register("pair", limit=2, limit_key=None)
    with line.working(job):
        ids = line.push(2 + 2 * LENGTH + 5, job)
        line.run_first()
        assert (line.leased(), len(line.holds())) == (ids[2:-5], 2)
        line.run_until(ids[20])
        assert line.others_get() == []
        line.finish()
        line.assert_nothing_is_left()


@ONLY_TURNS
def test_an_operator_sees_which_job_the_others_wait_for(line, queue):
    with line.working():
        members = line.begin(LENGTH + 1)
        line.run_until(members[3])
        assert queue.lookup(members[-1]).blocked_by == members[3]


def test_the_next_job_starts_with_no_pause(line):
    with line.working() as worker:
        members = line.begin()
        began = worker.now
        line.run_until(members[-1])
        assert worker.now == began


@ONLY_TURNS
def test_jobs_that_wait_in_a_series_do_not_count_for_the_share_of_their_fair_key(line):
    with line.working() as worker:
        line.push(10, fair_by="ann")
        line.run_first()
        assert len(line.leased()) == 9
        assert worker.services.intake.request(1).key_load().held.total() == 1


# --- which jobs follow


@pytest.mark.parametrize("odd", ["last attempt", "not repeated", "large", "unknown name", "other priority", "other queue", "two keys"])
def test_a_series_ends_before_a_job_that_must_not_wait_in_it(line, queue, odd):
    def with_text(context: JobContext, text: str = ""):
        line.handle(context)

    job, once = line.register("text", with_text), line.register("once", on_worker_lost="fail")
    both = line.register("both", **({"limit": 1} if line.kind == "ordered_by" else {"middleware": [WithoutOverlapping("other")]}))
    with line.working(job, once, both):
        first = line.push(4, job)
        if odd == "large":
            with queue.begin() as session:
                job.push(session, "x" * 20_000)
        else:
            options = {"last attempt": {"max_attempts": 1}, "other priority": {"priority": -1}, "other queue": {"queue": "other"}}
            others = {"not repeated": once, "unknown name": line.job, "two keys": both}
            line.push(1, others.get(odd, job), **options.get(odd, {}))
        rest = line.push(3, job)
        line.run_first()
        is_behind = line.kind == "limit" and odd in ("other priority", "other queue")  # or it has not come to the limit yet
        assert line.leased() == first[1:] or (is_behind and line.leased() == first[1:] + rest)
        assert {row["attempts"] for row in line.jobs().values() if row["reserved_until"] is None} == {0}
        line.finish()
        assert len(line.runs) == 7
        assert line.kind == "limit" or line.runs == sorted(line.runs)


@pytest.mark.databases(*SERVERS)
def test_a_series_ends_before_a_locked_row(line, engine):
    with line.working() as worker:
        ids = line.push(8)
        line.run_until(ids[0])
        with holding(engine, lock_of(line.tables.jobs, line.tables.jobs.c.id == ids[4])):
            worker.step("settler")
        assert line.leased() == ids[1:4]


def test_the_length_follows_from_how_long_the_jobs_take(line):
    with line.working() as worker:
        ids = line.push(60)
        line.during = dict.fromkeys(ids, partial(worker.advance, 0.06))
        lengths = set()
        for id in ids[LENGTH + 2 :]:
            line.run_until(id)
            lengths.add(len(line.leased()))
        assert max(lengths) == 4


def test_slow_jobs_form_no_series(line):
    with SteppedWorker(line.queue) as line.worker:
        ids, leased = line.push(6), []
        line.during = dict.fromkeys(ids, lambda: (leased.append(len(line.leased())), line.worker.advance(0.2)))
        line.worker.advance(5)
        assert leased == [1] * 6


def test_jobs_that_often_fail_are_not_leased_and_returned_over_and_over(line):
    with line.working() as worker:
        ids = line.push(90)
        line.during = dict.fromkeys(ids[2::3], raising(Fail("no")))
        line.finish()
        assert worker.counts["returned"] < len(ids)


@ONLY_TURNS
def test_each_of_four_keys_goes_from_one_series_to_the_next(line):
    with line.working():
        ids = [line.push(LENGTH + 4, ordered_by=key) for key in "abcd"]
        line.run_until(ids[-1][LENGTH + 1])
        assert len(line.holds()) == 4


@ONLY_TURNS
def test_many_keys_share_their_handovers_instead(line):
    with line.working():
        for key in "abcde":
            line.push(4, ordered_by=key)
        line.run_first()
        assert (len(line.leased()), line.holds()) == (5, [])


@ONLY_LIMITS
@pytest.mark.parametrize("why", ["transactional", "expire_after", "fair keys"])
def test_some_limits_are_handed_on_after_each_job(line, why):
    expiring = line.register("expiring", limit=None, limit_key=None, middleware=[WithoutOverlapping("key", expire_after=60)])
    job = {"transactional": line.register_transactional(), "expire_after": expiring}.get(why, line.job)
    with line.working(job):
        line.push(5, job, fair_by="ann" if why == "fair keys" else None)
        line.run_first()
        assert len(line.leased()) == 1


@ONLY_LIMITS
def test_a_transactional_job_does_not_follow_at_a_limit(line):
    job = line.register_transactional()
    with line.working(line.job, job):
        first, _ = line.push(3), line.push(2, job)
        line.run_first()
        assert line.leased() == first[1:]


# --- the rest goes back


@pytest.mark.parametrize("position", [0, 3])
@pytest.mark.parametrize("error", [ValueError("no"), Release(30), Fail("no")], ids=["retry", "release", "failure"])
def test_the_rest_goes_back_when_a_job_is_not_done(line, queue, error, position):
    with line.working() as worker:
        members = line.begin()
        line.during[members[position]] = raising(error)
        worker.advance(1)
        assert (line.holds(), worker.counts["returned"]) == ([], len(members) - position - 1)
        if line.kind == "ordered_by" and not isinstance(error, Fail):
            assert line.runs == members[: position + 1]
            assert [row["attempts"] for row in line.jobs().values()][1:] == [0] * (len(members) - position - 1)
            Clock(queue).advance(seconds=31)
            line.finish()
            assert line.runs == members[: position + 1] + members[position:]
        else:
            assert line.runs == members


def test_jobs_that_have_gone_back_come_before_those_that_were_not_in_the_series(line):
    with line.working():
        members = line.begin(LENGTH + 3)
        line.during[members[2]] = raising(Fail("no"))
        line.finish()
        assert line.runs == members


@ONLY_TURNS
def test_a_follower_that_is_retried_keeps_the_turn_from_an_older_job(line, queue):
    with line.working() as worker:
        (older,) = line.push()
        line.during[older] = raising(Fail("no"))
        line.push(LENGTH)
        line.finish()
        members = line.begin()
        line.during[members[2]] = lambda: (queue.failed.retry(id=older), raising(ValueError("no"))())
        worker.stalled.clear()
        worker.advance(5)
        Clock(queue).advance(seconds=31)
        line.finish()
        assert line.runs == [*members[:3], members[2], older, *members[3:]]


def test_the_rest_goes_back_after_half_a_second_and_the_key_stays_taken(line):
    with line.working() as worker:
        members, seen = line.begin(), []

        def take_long():
            for seconds in (0.49, 0.03, 3):
                worker.advance(seconds)
                seen.append(line.leased())
            seen.append(line.others_get())

        line.during[members[2]] = take_long
        worker.advance(5)
        assert seen == [members[2:], members[2:3], members[2:3], []]
        assert line.runs == members
        assert {context.attempt for context in line.contexts.values()} == {1}
        line.assert_nothing_is_left()


def test_the_rest_goes_back_when_the_queue_is_paused(line, queue):
    with line.working() as worker:
        members = line.begin()
        line.during[members[2]] = lambda: (queue.pause("default"), worker.services.controls.run())
        worker.advance(0.1)
        assert (line.runs, line.leased(), line.holds()) == (members[:3], [], [])
        queue.resume("default")
        worker.services.controls.run()
        line.finish()
        assert line.runs == members


@pytest.mark.parametrize("is_seen", [True, False], ids=["seen", "not seen yet"])
@pytest.mark.parametrize(("running", "cancelled"), [(0, 0), (2, 2), (2, 4), (2, 9), (9, 9)])
def test_a_cancellation_leaves_the_key_taken_until_the_running_job_has_stopped(line, queue, observer, running, cancelled, is_seen):
    with line.working() as worker:
        members, others = line.begin(), []

        def cancel():
            assert queue.cancel(members[cancelled])
            if is_seen:
                worker.services.controls.run()
            line.push()
            others.extend(line.others_get())

        line.during[members[running]] = cancel
        line.finish()
        may_run = cancelled == running or not is_seen
        assert line.runs[:-1] == [id for id in members if may_run or id != members[cancelled]]
        assert (others, list(failed_in(observer, queue))) == ([], [members[cancelled]])
        line.assert_nothing_is_left()


def test_the_rest_goes_back_at_once_when_the_worker_is_asked_to_stop(line):
    with line.working() as worker:
        members, seen = line.begin(), []

        def stop():
            worker.advance(0)
            worker.services.stop("asked to")
            worker.advance(0.03)
            seen.extend((line.leased(), line.others_get()))

        line.during[members[2]] = stop
        worker.advance(0.1)
    assert seen == [members[2:3], []]
    assert (line.runs, line.leased(), line.holds()) == (members[:3], [], [])


def test_a_worker_that_ends_on_an_error_gives_up_its_series(line):
    with line.working() as worker:
        members = line.begin()
        line.run_until(members[2])
        worker.services.intake.close()
        worker.services.settler.settle_rest()
        assert (line.leased(), line.holds(), worker.counts["lost"]) == ([], [], 0)
        assert line.others_get() == [members[3]]


@ONLY_LIMITS
@pytest.mark.parametrize("keep", [None, 60], ids=["one statement", "a transaction"])
def test_a_higher_priority_is_next_at_a_limit(line, keep):
    job = line.register("other", keep=keep)
    with line.working(job):
        members, urgent = line.begin(job=job), []
        line.during[members[2]] = lambda: (urgent.extend(line.push(priority=5)), line.others_get())
        line.run_until(members[2])
        line.worker.step("settler")
        assert line.others_get() == urgent


@ONLY_LIMITS
def test_a_fair_key_gets_its_turn_at_a_shared_limit_as_without_a_series(line):
    with line.working():
        members, newcomer = line.begin(), []
        line.during[members[2]] = lambda: (newcomer.extend(line.push(fair_by="ann")), line.others_get())
        line.finish()
        assert line.runs == members[:4] + newcomer + members[4:]


@ONLY_TURNS
def test_a_slot_that_a_follower_takes_at_its_start_is_freed(line):
    job = line.register("late", middleware=[WithoutOverlapping("lock", release_after=30)])
    with line.working(job):
        _, *members = line.push(6, job)
        line.run_first()
        assert line.holds()
        line.run_until(members[0])
        line.worker.step("settler")
        assert keys_in(line.observer, line.queue) == {}
        line.finish()
        assert line.runs == members


@ONLY_TURNS
def test_the_series_ends_before_a_job_whose_earlier_handler_still_runs(line):
    with line.working() as worker:
        _, *members = line.push(6)
        worker.run_until(lambda: line.runs)
        lost = replace(worker.services.in_flight.all()[0].delivery, id=members[2], token="an earlier lease")
        worker.services.in_flight.add(HeldJob(lost, worker.now))
        line.runs.clear()
        worker.advance(0.1)
        assert (line.runs, line.holds(), line.leased()) == (members[:2], [], [])


# --- leases


def test_the_hold_lasts_as_long_as_the_leases(line, queue):
    with line.working():
        members = line.begin()
        line.run_until(members[2])
        row = line.jobs()[members[2]]
        Clock(queue).advance((row["available_at"] - row["reserved_until"]).total_seconds() + LEASE - 10)
        assert consumer_of(queue).repairs.find_stalls() == {}


def test_the_hold_is_renewed_for_a_follower_that_takes_long(line, queue):
    with line.working() as worker:
        members, others = line.begin(), []

        def take_long():
            for _ in range(8):
                worker.advance(LEASE / 4)
                Clock(queue).advance(LEASE / 4)
            others.extend(line.others_get())

        line.during[members[2]] = take_long
        worker.stalled.add("claimer")
        line.run_until(members[2])
        worker.stalled.remove("claimer")
        line.finish()
        assert (others, line.runs, line.contexts[members[2]].lost) == ([], members, False)


@pytest.mark.databases(*SERVERS)
def test_a_job_is_lost_if_its_hold_cannot_be_renewed_and_other_leases_are_not(line, queue, engine):
    plain = queue.job(name="plain")(lambda: None)
    with line.working() as worker:
        members, seen = line.begin(), []

        def take_long():
            worker.stalled.add("slots")
            (other,) = line.push(job=plain)
            worker.run_until(lambda: other in line.leased(), within=1)
            worker.stalled.add("claimer")
            ends = line.jobs()[other]["reserved_until"]
            controls = line.tables.controls
            with holding(engine, lock_of(controls, controls.c.name == line.holds()[0])):
                worker.advance(LEASE + 5)
            seen.append(line.contexts[members[2]].lost)
            worker.advance(LEASE / 3)
            seen.extend((line.contexts[members[2]].lost, line.jobs()[other]["reserved_until"] > ends))

        line.during[members[2]] = take_long
        line.run_until(members[2])
        assert seen == [True, True, True]


def test_the_series_of_a_dead_worker_goes_on_in_order_and_repeats_one_job(line, queue):
    with line.working():
        members = line.begin(LENGTH + 3)
        line.run_until(members[3])
        assert line.others_get() == []
        Clock(queue).advance(seconds=2 * LEASE)
        with SteppedWorker(queue) as line.worker:
            line.worker.advance(0)
            assert line.runs == members[:4]
            line.worker.now += 30  # the grace of a new worker
            line.finish()
            assert line.runs == members[:4] + members[3:]
            line.worker.maintain(3600)
            line.assert_nothing_is_left()


@pytest.mark.parametrize("keep", [None, 60], ids=["one statement", "a transaction"])
@pytest.mark.parametrize("position", [0, 2])
def test_no_follower_starts_or_gets_the_turn_after_a_job_that_another_worker_has_taken_over(line, observer, keep, position):
    job = line.register("other", keep=keep)
    with line.working(job) as worker:
        members, jobs = line.begin(job=job), line.tables.jobs
        line.run_until(members[position])
        with observer.connect() as connection:
            connection.execute(sa.update(jobs).where(jobs.c.id == members[position]).values(reserved_token="of another worker"))
        worker.stalled.add("claimer")
        worker.run_until(lambda: worker.counts["returned"] == len(members) - position - 1, within=0.1)
        assert (line.runs, line.holds()) == (members[: position + 1], [])
        if line.kind == "ordered_by":
            assert (line.others_get(), line.leased()) == ([], [members[position]])


# --- trouble with the statement


@pytest.mark.databases(*SERVERS)
def test_a_locked_row_holds_up_its_series_and_no_other_settlement(line, queue, engine):
    plain = queue.job(name="plain")(lambda: None)
    with line.working() as worker:
        members = line.begin()
        line.run_until(members[2])
        with (
            holding(engine, lock_of(line.tables.jobs, line.tables.jobs.c.id == members[2])),
            troubles_of(own_database(queue).engine) as troubles,
        ):
            (other,) = line.push(job=plain)
            worker.advance(2)
            assert (line.runs, line.leased(), other in line.jobs()) == (members[:3], members[2:3], False)
            assert (line.others_get(), troubles) == ([], [])
        line.finish()
        assert line.runs == members


@ONLY_LIMITS
@pytest.mark.databases(*SERVERS)
def test_the_search_for_more_urgent_jobs_waits_for_no_lock(line, queue, engine):
    with line.working(), engine.connect() as producer:
        members = line.begin(LENGTH + 1)
        line.job.options(queue="other", fair_by="ann").push(producer)
        producer.execute(lock_of(line.tables.keys, line.tables.keys.c.key == max(keys_in(line.observer, queue)))).all()
        with statements_of(own_database(queue).engine) as statements:
            line.run_until(members[0])
            line.worker.step("settler")
        assert (len(statements), min(line.jobs())) == (1, members[1])


def test_a_server_that_refuses_the_single_statement_costs_no_job_its_outcome(line, queue, monkeypatch):
    with line.working() as worker:
        members = line.begin()
        monkeypatch.setattr(
            "sqlqueue._consumer.outcome_writer.complete_one", lambda connection, *_: connection.exec_driver_sql("DELETE nonsense")
        )
        line.finish()
        assert (line.runs, worker.counts["lost"]) == (members, 0)


def test_a_completion_whose_answer_is_lost_counts_once(line, queue):
    with line.working() as worker:
        members, engine = line.begin(), own_database(queue).engine
        line.run_until(members[2])

        def lose_answer(connection, cursor, statement, *_):
            if statement.startswith("DELETE") and not lost:
                lost.append(connection.invalidate())
                raise sa.exc.OperationalError(statement, {}, Exception("the network is down"), connection_invalidated=True)

        lost = []
        with listening(engine, "after_cursor_execute", lose_answer):
            line.finish()
        assert (line.runs, worker.counts["lost"], len(lost)) == (members, 0, 1)


def test_the_key_stays_taken_when_the_settlement_of_the_lead_is_repeated(line, queue):
    job = line.register("kept", keep=60)
    with line.working(job) as worker:
        members = line.begin(job=job)
        line.run_until(members[0])
        with at_commit(own_database(queue).engine, Trap(apply_and_lose, at=1 + (line.kind == "limit"))) as trap:  # after `has_rivals`
            worker.step("settler")
        assert (trap.sprung, line.leased(), len(line.holds())) == (1, members[1:], 1)


def test_a_series_whose_handover_gets_no_answer_is_returned_in_order(line, queue):
    with line.working() as worker:
        ids = line.push(8)
        line.run_until(ids[0])
        with at_commit(own_database(queue).engine, Trap(apply_and_lose)):
            worker.step("settler")
        assert line.leased() == ids[1:]
        line.finish()
        assert (line.runs, {context.attempt for context in line.contexts.values()}) == (ids, {1})
        line.assert_nothing_is_left()


def test_the_next_transaction_on_that_connection_is_a_transaction(line, queue):
    def write_and_fail(connection):
        connection.execute(sa.delete(line.tables.jobs))
        raise ValueError("no")

    with line.working() as worker:
        members = line.begin()
        line.run_until(members[2])
        worker.step("settler")
        with pytest.raises(ValueError, match="no"):
            own_database(queue).write(write_and_fail)
        assert list(line.jobs()) == members[3:]


@ONLY_TURNS
@pytest.mark.databases(*SERVERS)
@pytest.mark.parametrize("listener", ["checkout", "begin"])
def test_each_job_is_committed_although_a_listener_of_the_application_begins_transactions(queue, database, observer, kind, listener):
    def at_checkout(connection, record, proxy):
        with connection.cursor() as cursor:
            cursor.execute("SELECT 1")

    def at_begin(connection):
        if connection.engine is not observer:
            connection.exec_driver_sql("BEGIN")

    engine = sa.create_engine(database.url)
    hook = listening(engine, "checkout", at_checkout) if listener == "checkout" else listening(sa.Engine, "begin", at_begin)
    with hook, Queue(engine) as other, (line := Line(other, observer, kind)).working():
        members = line.begin()
        line.run_until(members[4])
        assert min(line.jobs()) == members[4]


@pytest.mark.databases("postgresql")
def test_the_statement_is_read_committed_whatever_the_default_is(fresh_database):
    url = sa.make_url(fresh_database.url).update_query_dict({"options": "-c default_transaction_isolation=serializable"})
    with Queue(url) as queue:
        ask = partial(own_database(queue).write, lambda connection: connection.exec_driver_sql("SHOW transaction_isolation").scalar())
        assert [ask(autocommit=True), ask(), ask(autocommit=True)] == ["read committed"] * 3


# --- the journal


@pytest.mark.databases("postgresql")
def test_a_series_keeps_its_key_when_that_moves_into_the_journal_and_no_new_one_begins(fresh_database, kind):
    observer = sa.create_engine(fresh_database.url, isolation_level="AUTOCOMMIT")
    with Queue(fresh_database.url) as queue:
        queue.metadata.create_all(observer)
        line = Line(queue, observer, kind)
        with line.working() as worker:
            members = line.begin()
            line.run_until(members[2])
            with old_snapshot(fresh_database.url):
                for _ in range(2):
                    look(queue), look(queue, worker)
                for _ in range(5):
                    members += line.push()
                    assert line.others_get() == []
                assert forwarded(observer, queue)
                line.run_until(members[11])
                assert line.leased() == members[11:12]
                line.finish()
            assert line.runs == members
