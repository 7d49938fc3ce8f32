"""
The queue against a model of it in memory: any order of operations leaves the tables that the promise describes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import pytest
import sqlalchemy as sa
from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule, run_state_machine_as_test
from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session

from sqlqueue import Delivery, Discard, Fail, Fixed, JobContext, Pushed, Queue, Release, StaleDelivery
from tests.simulation.seeds import new_model_seed
from tests.simulation.state import MAX_REPLACED
from tests.support.internals import after, consumer_of, now, tables_of

HOUR = 3600
QUEUES = ("high", "low")
KEYS = ("a", "b")
HOLDS: tuple[dict[str, Any], ...] = (
    {},
    {"unique_until": "started"},
    {"on_conflict": "replace"},
    {"unique_until": "started", "on_conflict": "replace"},
)
ENDINGS = {"complete": None, "discard": Discard, "release": ValueError, "hand back": lambda: Release(HOUR), "fail": Fail}
"""What a handler raises, by the settlement that follows."""
SOME = 3 + len(KEYS)
SETTINGS = settings(
    stateful_step_count=30,
    deadline=None,
    database=None,
    phases=(Phase.generate,),  # what fails is short as it is
    suppress_health_check=[HealthCheck.too_slow],
)


@dataclass(slots=True)
class Job:
    """A row of the jobs table, as the promise describes it."""

    id: int
    queue: str
    priority: int
    max_attempts: int
    key: str | None
    due: bool
    attempts: int = 0
    token: str | None = None
    """Of the last claim; it stays after a release."""
    held: bool = False
    ended: bool = False
    """The lease is over."""
    replaces: tuple[int, ...] = ()
    """The jobs that had started when it took their key. It waits until they have ended."""
    parked: bool = False

    @property
    def claimable(self) -> bool:
        return not self.parked and (self.ended if self.held else self.due)

    @property
    def exhausted(self) -> bool:
        return self.attempts >= self.max_attempts

    @property
    def last_attempt(self) -> bool:
        return self.attempts + 1 >= self.max_attempts


@dataclass(slots=True)
class FailedJob:
    """A row of the failed table."""

    job: Job
    reason: str


@dataclass(slots=True)
class Model:
    """All tables. A job's own `key` says that it holds it, or has held it until another was pushed behind it."""

    jobs: dict[int, Job] = field(default_factory=dict)
    failed: dict[int, FailedJob] = field(default_factory=dict)
    keys: dict[str, int] = field(default_factory=dict)
    until_started: set[str] = field(default_factory=set)
    """Keys that are free when their jobs start."""
    needs_repair: bool = False
    """A job has left without knowing that another one may wait for it."""

    def is_held_up(self, job: Job) -> bool:
        return any(id in self.jobs for id in job.replaces)

    def holder(self, key: str | None) -> Job | None:
        return self.jobs[self.keys[key]] if key is not None and key in self.keys else None

    def hold(self, job: Job, until_started: bool = False) -> None:
        self.jobs[job.id] = job
        if job.key is not None:
            self.keys[job.key] = job.id
            (self.until_started.add if until_started else self.until_started.discard)(job.key)

    def leave(self, id: int, *, is_settled: bool) -> Job:
        job = self.jobs.pop(id)
        is_replaced = job.key is not None and self.keys.get(job.key, id) != id
        self.needs_repair |= not is_replaced and any(id in other.replaces for other in self.jobs.values())
        if job.key is not None and self.keys.get(job.key) == id:
            del self.keys[job.key]
        if not is_settled:
            self._return_key(job)
        return job

    def _return_key(self, job: Job) -> None:
        for old in [self.jobs[id] for id in job.replaces if id in self.jobs]:
            if old.key not in self.keys:
                self.hold(old)

    def start(self, job: Job, token: str) -> None:
        job.attempts, job.token, job.held, job.ended = job.attempts + 1, token, True, False
        if job.key is not None and job.key in self.until_started and self.keys.get(job.key) == job.id:
            del self.keys[job.key]
            job.key = None

    def held_by(self, delivery: Delivery) -> Job | None:
        job = self.jobs.get(delivery.id)
        return job if job is not None and job.held and job.token == delivery.token else None

    def fail(self, id: int, reason: str, *, is_settled: bool = True) -> None:
        self.failed[id] = FailedJob(self.leave(id, is_settled=is_settled), reason)

    def retry(self, id: int) -> bool:
        if self.holder(self.failed[id].job.key) is not None:
            return False
        old = self.failed.pop(id).job
        self.hold(Job(id, old.queue, old.priority, old.max_attempts, old.key, due=True, replaces=old.replaces))
        return True


class Handlers:
    """The job as a plain and as an async transactional handler, each on a queue of its own over the same tables."""

    def __init__(self, url: str) -> None:
        self.queues = {"plain": Queue(url), "async": Queue(url)}
        self.ending = "complete"
        self.ran: list[tuple[int, int, int]] = []
        """Id and attempt of each run, and the id of the job that it pushed."""
        self.queues["plain"].job(name="model.job", backoff=Fixed(HOUR))(self.run)
        self.queues["async"].job(name="model.job", backoff=Fixed(HOUR))(self.run_async)

    def run(self, context: JobContext, session: Session) -> None:
        pushed = self.queues["plain"].push_named(session, "model.job", {}, queue="low", max_attempts=2)
        self.ran.append((context.id, context.attempt, pushed.id))
        if error := ENDINGS[self.ending]:
            raise error()

    async def run_async(self, context: JobContext, session: AsyncSession) -> None:
        await session.run_sync(lambda sync: self.run(context, sync))


class QueueMachine(RuleBasedStateMachine):
    """Does the same to the queue and to the model. Time passes only where a rule says so: everything else lasts for an hour."""

    def __init__(self, queue: Queue, engine: Engine, handlers: Handlers) -> None:
        super().__init__()
        self.queue = queue
        self.handlers = handlers
        self.model = Model()
        self.deliveries: list[Delivery] = []
        self.connection = engine.connect()
        self.job = queue.job(name="model.job")(work)
        for table in tables_of(queue).all:
            self.connection.execute(table.delete())

    def teardown(self) -> None:
        self.connection.close()

    # --- producers

    @initialize()
    def begin_with_some(self) -> None:
        for number, key in enumerate((None, None, None, *KEYS)):
            self.push(queue=QUEUES[number % 2], priority=0, max_attempts=1 + number % 3, key=key, hold={}, delay=0, commit=True)

    @rule(
        queue=st.sampled_from(QUEUES),
        priority=st.sampled_from((-1, 0, 7)),
        max_attempts=st.integers(1, 3),
        key=st.sampled_from((None, *KEYS)),
        hold=st.sampled_from(HOLDS),
        delay=st.sampled_from((0, 0, HOUR)),
        commit=st.booleans() | st.just(True),
    )
    def push(
        self, *, queue: str, priority: int, max_attempts: int, key: str | None, hold: dict[str, Any], delay: int, commit: bool
    ) -> None:
        options = {"queue": queue, "priority": priority, "max_attempts": max_attempts, "delay": delay}
        job = self.job.options(**options, **({} if key is None else {"unique": key, **hold}))  # type: ignore[arg-type]
        pushed = self._push(job.push, commit)
        holder, replaces = self.model.holder(key), hold.get("on_conflict") == "replace"
        assert pushed.created == (holder is None or (replaces and holder.held))
        if not pushed.created:
            assert holder is not None
            assert pushed.id == holder.id
        if commit and (pushed.created or replaces):
            new = Job(pushed.id, queue, priority, max_attempts, key, due=not delay, token=None if pushed.created else holder.token)  # type: ignore[union-attr]
            if holder is not None and not pushed.created:
                new.replaces = holder.replaces
            elif holder is not None and key not in self.model.until_started:
                new.replaces = (holder.id, *holder.replaces)[:MAX_REPLACED]
            self.model.hold(new, hold.get("unique_until") == "started")

    def _push(self, push: Callable[..., Pushed], commit: bool) -> Pushed:
        with self.queue.begin() as session:
            pushed = push(session)
            if not commit:
                session.rollback()
        return pushed

    # --- claims

    @rule(queues=st.permutations(QUEUES) | st.sampled_from([[name] for name in QUEUES]), limit=st.integers(1, 4))
    def claim(self, queues: list[str], limit: int) -> None:
        consumer_of(self.queue).finder.invalidate()  # lanes may be remembered for a second, in which a new one is not seen
        order = self._order(queues)
        held_up = self._held_up()
        claimed = self.queue.claim(queues, limit=limit, lease=HOUR)
        others = [delivery for delivery in claimed if delivery.id not in held_up]
        self._check_claim(others, [job for job in order if job.id not in held_up], limit - len(claimed) + len(others))
        self._expect_exhausted_to_fail(order, everything=len(claimed) < limit)
        for delivery in claimed:
            job = self.model.jobs[delivery.id]
            assert (delivery.attempt, delivery.max_attempts, delivery.queue) == (job.attempts + 1, job.max_attempts, job.queue)
            assert (delivery.reclaimed_from is not None) == job.held
            assert not self.model.is_held_up(job), "it started before the job that it replaces had ended"
            self.model.start(job, delivery.token)
            assert delivery.unique == (job.key is not None)
        self.deliveries += claimed

    def _held_up(self) -> set[int]:
        """The jobs that wait for those that they replace. A claim that fails the old job may start the new one or not."""
        return {job.id for job in self._jobs() if self.model.is_held_up(job)}

    def _order(self, queues: list[str]) -> list[Job]:
        """What may be claimed, in the order of precedence."""
        jobs = tables_of(self.queue).jobs.c
        moments = {row.id: row.available_at for row in self.connection.execute(sa.select(jobs.id, jobs.available_at))}
        found = [job for job in self.model.jobs.values() if job.queue in queues and job.claimable]
        return sorted(found, key=lambda job: (queues.index(job.queue), -job.priority, moments[job.id], job.id))

    def _check_claim(self, claimed: list[Delivery], order: list[Job], limit: int) -> None:
        startable = [job for job in order if not job.exhausted]
        fresh, reclaimable = [job.id for job in startable if not job.held], [job for job in startable if job.held]
        ids = [delivery.id for delivery in claimed]
        assert ids == [job.id for job in order if job.id in ids], "not in order, or not claimable"
        started = [job for job in reclaimable if job.id in ids]
        assert len(started) <= 1 or not any(job.last_attempt for job in started), "on its last attempt, a job died beside another one"
        assert [id for id in ids if id in fresh] == fresh[: len(ids) - len(started)], "a later one came first"
        if len(claimed) < limit:
            assert len(claimed) - len(started) == len(fresh), "something was left that could have been claimed"
            assert bool(started) == bool(reclaimable)

    def _expect_exhausted_to_fail(self, order: list[Job], *, everything: bool) -> None:
        """
        Those that a claim finds on its way are moved; all of them if it found fewer jobs than it wanted. But while an abandoned job may
        be on its last attempt, no other abandoned one is looked at.
        """
        exhausted = [job for job in order if job.exhausted]
        quarantine = any(job.held and job.last_attempt and not job.exhausted for job in order)
        moved = set(self.connection.execute(sa.select(tables_of(self.queue).failed.c.id)).scalars())
        for job in exhausted:
            if (everything and not (quarantine and job.held)) or job.id in moved:
                self.model.fail(job.id, "worker_lost" if job.held else "max_attempts_exceeded", is_settled=False)

    # --- transactional handlers

    @rule(kind=st.sampled_from(("plain", "async")), ending=st.sampled_from(list(ENDINGS)) | st.just("complete"))
    def run_handler(self, kind: str, ending: str) -> None:
        """What the handler writes, a push, exists exactly if its job is completed."""
        order = self._order(list(QUEUES))
        held_up = self._held_up()
        job = next((job for job in order if not job.exhausted and job.id not in held_up), None)
        self.handlers.ending, self.handlers.ran = ending, []
        self.handlers.queues[kind].drain(queues=QUEUES, limit=1)
        job = next((self.model.jobs[id] for id, _, _ in self.handlers.ran if id in held_up), job)
        self._expect_exhausted_to_fail(order, everything=job is None)
        self._learn_what_was_parked_and_woken([one for one in order if one.id in held_up and one is not job])
        if job is None:
            assert self.handlers.ran == []
            return
        assert not self.model.is_held_up(job), "it started before the job that it replaces had ended"
        self.model.start(job, "of the handler")
        ((id, attempt, pushed),) = self.handlers.ran
        assert (id, attempt) == (job.id, job.attempts)
        if ending == "release" and job.exhausted:
            self.model.fail(job.id, "exception")
        else:
            self._expect_settled(ending, job, HOUR)
        if ending == "complete":
            self.model.hold(Job(pushed, "low", 0, 2, None, due=True))

    def _learn_what_was_parked_and_woken(self, held_up: list[Job]) -> None:
        """The claim may park an abandoned job, and the handler may then end the job that it waits for. It has lost its lease."""
        jobs = tables_of(self.queue).jobs.c
        unleased = set(self.connection.scalars(sa.select(jobs.id).where(jobs.reserved_until.is_(None))))
        for job in held_up:
            if job.id in unleased:
                job.held, job.ended, job.due = False, False, True

    # --- settlements, of deliveries that may have become stale long ago

    @precondition(lambda self: self.deliveries)
    @rule(
        data=st.data(), operation=st.sampled_from(("complete", "release", "hand back", "fail", "renew")), delay=st.sampled_from((0, HOUR))
    )
    def settle(self, data: st.DataObject, operation: str, delay: int) -> None:
        """Any delivery that was ever made; rather one of a job that still exists, where there is something to spoil."""
        alive = [delivery for delivery in self.deliveries if delivery.id in self.model.jobs]
        delivery = data.draw(st.sampled_from(alive or self.deliveries))
        job = self.model.held_by(delivery)
        with self._refused(job is None):
            self._settle(operation, delivery, delay)
        if job is not None:
            self._expect_settled(operation, job, delay)

    @contextmanager
    def _refused(self, stale: bool) -> Iterator[None]:
        if stale:
            with pytest.raises(StaleDelivery):
                yield
        else:
            yield

    def _settle(self, operation: str, delivery: Delivery, delay: int) -> None:
        match operation:
            case "complete":
                self.queue.complete(delivery)
            case "release":
                self.queue.release(delivery, delay=delay, error="it broke")
            case "hand back":
                self.queue.release(delivery, delay=delay)
            case "fail":
                self.queue.fail(delivery, "given up")
            case "renew":
                assert self.queue.renew(delivery, lease=2 * HOUR).lease_until > delivery.lease_until

    def _expect_settled(self, operation: str, job: Job, delay: int) -> None:
        match operation:
            case "complete" | "discard":
                self.model.leave(job.id, is_settled=True)
            case "release" | "hand back" if self.model.holder(job.key) not in (None, job):  # it was replaced
                self.model.leave(job.id, is_settled=True)
            case "release" | "hand back":
                job.held, job.ended, job.due = False, False, not delay
                job.attempts -= operation == "hand back"
            case "fail":
                self.model.fail(job.id, "failed_by_job")
            case "renew":
                job.ended = False

    # --- time

    @precondition(lambda self: self._held())
    @rule(data=st.data(), everybody=st.booleans())
    def expire(self, data: st.DataObject, everybody: bool) -> None:
        """Workers died: their leases ended in the past."""
        dead = self._held() if everybody else [data.draw(st.sampled_from(self._held()))]
        self._change([job.id for job in dead], reserved_until=after(-1_000_000), available_at=after(-1_000_000))
        for job in dead:
            job.ended = True

    def _held(self) -> list[Job]:
        return [job for job in self._jobs() if job.held and not job.ended]

    @precondition(lambda self: self._delayed())
    @rule()
    def come_due(self) -> None:
        delayed = self._delayed()
        self._change([job.id for job in delayed], available_at=now())
        for job in delayed:
            job.due = True

    def _delayed(self) -> list[Job]:
        return [job for job in self._jobs() if not job.held and not job.due]

    def _change(self, ids: list[int], **values: Any) -> None:
        jobs = tables_of(self.queue).jobs
        self.connection.execute(sa.update(jobs).where(jobs.c.id.in_(ids)).values(values))

    # --- operators

    @precondition(lambda self: self.model.failed)
    @rule(data=st.data(), everything=st.booleans())
    def retry(self, data: st.DataObject, everything: bool) -> None:
        ids = sorted(self.model.failed)
        if not everything:
            ids = [data.draw(st.sampled_from(ids))]
        selected = [id for id in ids if not (everything and self.model.failed[id].reason == "cancelled")]
        assert self.queue.failed.retry(**_selector(ids, everything)) == sum(map(self.model.retry, selected))

    @precondition(lambda self: self.model.failed)
    @rule(data=st.data(), everything=st.booleans())
    def forget(self, data: st.DataObject, everything: bool) -> None:
        ids = sorted(self.model.failed)
        if not everything:
            ids = [data.draw(st.sampled_from(ids))]
        assert self.queue.failed.forget(**_selector(ids, everything)) == len(ids)
        for id in ids:
            del self.model.failed[id]

    @precondition(lambda self: len(self.model.jobs) > SOME)
    @rule(queue=st.sampled_from(QUEUES))
    def clear(self, queue: str) -> None:
        waiting = [job.id for job in self.model.jobs.values() if job.queue == queue and not job.held]
        assert self.queue.clear(queue) == len(waiting)
        for id in waiting:
            self.model.leave(id, is_settled=False)

    # --- what there is to see

    @invariant()
    def the_tables_are_as_the_model_says(self) -> None:
        self._learn_what_is_parked()
        tables = tables_of(self.queue)
        jobs, failed, keys = tables.jobs.c, tables.failed.c, tables.keys.c
        seen = self._rows(
            jobs.id, jobs.queue, jobs.priority, jobs.attempts, jobs.max_attempts, jobs.unique_key, jobs.reserved_until.is_not(None)
        )
        assert seen == {(j.id, j.queue, j.priority, j.attempts, j.max_attempts, _stored(j.key), j.held) for j in self._jobs()}
        seen = self._rows(failed.id, failed.attempts, failed.unique_key, failed.reason)
        assert seen == {(id, f.job.attempts, _stored(f.job.key), f.reason) for id, f in self.model.failed.items()}
        seen = {(key, id) for key, id in self._rows(keys.key, keys.job_id) if not key.startswith("behind:")}  # not the waiting lists
        assert seen == {(_stored(key), id) for key, id in self.model.keys.items()}

    def _learn_what_is_parked(self) -> None:
        """A claim parks a job that it meets while that is held up, and the end of the old job wakes it."""
        if self.model.needs_repair:
            assert not self.queue.drain(queues=["empty"])
            self.model.needs_repair = False
        for job in self._jobs():
            job.parked = bool(job.replaces) and self.queue.get(job.id).available_at is None
            assert not job.parked or self.model.is_held_up(job), "it waits for nothing"
            if job.parked:
                job.held, job.ended, job.due = False, False, True

    @invariant()
    def the_counts_are_as_the_model_says(self) -> None:
        self._learn_what_is_parked()
        seen = {(row.queue, row.pending, row.delayed, row.reserved, row.total) for row in self.queue.stats()}
        assert seen == {_counts(name, [job for job in self._jobs() if job.queue == name]) for name in {job.queue for job in self._jobs()}}

    def _jobs(self) -> list[Job]:
        return list(self.model.jobs.values())

    def _rows(self, *columns: sa.ColumnElement[Any]) -> set[tuple[Any, ...]]:
        return {tuple(row) for row in self.connection.execute(sa.select(*columns))}


def work() -> None:
    """Never runs: this queue claims and settles by hand."""


def _selector(ids: list[int], everything: bool) -> dict[str, Any]:
    return {"all": True} if everything else {"id": ids}


def _stored(key: str | None) -> str | None:
    return None if key is None else f"unique:model.job/{key}"


def _counts(queue: str, jobs: Iterable[Job]) -> tuple[str, int, int, int, int]:
    jobs = list(jobs)
    pending = sum(job.claimable for job in jobs)
    reserved = sum(job.held and not job.ended for job in jobs)
    return queue, pending, len(jobs) - pending - reserved, reserved, len(jobs)


def run_machine(queue, engine, start, runs):
    looking = engine.execution_options(isolation_level="AUTOCOMMIT")
    handlers = Handlers(engine.url.render_as_string(hide_password=False))
    machine = seed(start)(lambda: QueueMachine(queue, looking, handlers))
    try:
        run_state_machine_as_test(machine, settings=settings(SETTINGS, max_examples=runs))
    finally:
        for one in (queue, *handlers.queues.values()):
            one.close()


@pytest.mark.slow
@pytest.mark.parametrize("runs", [12, pytest.param(25, marks=pytest.mark.release_only)])
def test_any_order_of_operations_leaves_what_the_model_says(queue: Queue, engine: Engine, runs: int) -> None:
    run_machine(queue, engine, f"fixed {engine.name} {runs}", runs)


@pytest.mark.explore
def test_operations_with_new_seeds_leave_what_the_model_says(queue, engine):
    run_machine(queue, engine, new_model_seed(), runs=25)
