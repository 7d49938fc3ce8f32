"""
Chunked handlers with bad items, outages, deaths, order keys, unique keys, batches and cancellations, in any mix.

How a chunk is split is up to the queue, so each call is judged as it happens. During a call, an operator and a second worker may act.
"""

from __future__ import annotations

import sys
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from random import Random

import pytest
from hypothesis import note, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import BoundJob, Discard, Fail, Fixed, Key, LockTimeout, Queue, Release, batch
from sqlqueue.testing import Clock, worker_dies
from tests.simulation.everything import SETTINGS
from tests.simulation.seeds import new_model_seed
from tests.simulation.system import ALL, HOUR

SIZE = 5
BAD = {"error": ValueError, "fail": Fail, "discard": Discard}


@dataclass(eq=False)
class Item:
    number: int
    handler: str
    kind: str
    key: str | None
    unique: str | None
    batch: int | None = None
    is_handled: bool = False
    """A call with it has returned, or has discarded it alone."""
    may_lose_attempts: bool = False
    was_touched: bool = False
    """Cancelled or retried, so it may run out of order, and after a call that had succeeded."""
    is_gone: bool = False


class App:
    machine: Chunks

    def __init__(self, queue: Queue, engine: Engine) -> None:
        self.queue, self.engine = queue, engine

        @queue.chunked(name="plain", size=SIZE, backoff=Fixed(HOUR), max_attempts=3)
        def plain(numbers: list[int]) -> None:
            self.machine.call(numbers, may_interfere=True)

        @queue.chunked(name="transactional", size=SIZE, backoff=Fixed(HOUR), max_attempts=3)
        def transactional(session: Session, numbers: list[int]) -> None:
            queue.push_many(session, [self.record(f"effect {number}") for number in numbers])
            self.machine.call(numbers, may_interfere=engine.dialect.name != "sqlite")  # there it holds the write lock

        @queue.job(name="record", queue="records")
        def record() -> None:
            """Never runs: its row shows what was committed."""

        self.jobs, self._record = {"plain": plain, "transactional": transactional}, record

    def record(self, what: str) -> BoundJob:
        return self._record.options(headers={"what": what}).bind()


class Chunks(RuleBasedStateMachine):
    def __init__(self, app: App, start: str) -> None:
        super().__init__()
        app.machine = self
        self.app, self.queue, self.random = app, app.queue, Random(start)
        self.items: list[Item] = []
        self.ids: dict[int, Item] = {}
        self.live: set[Item] = set()
        self.running: list[Item] = []
        self.trouble: str | None = None
        self.errors: list[Exception] = []
        """Raised in a handler, where the queue would swallow them."""

    @rule()
    def push(self) -> None:
        choice = self.random.choice
        handler, keys = choice(list(self.app.jobs)), choice(([None], ["x"], ["x"], ["x", "y", None]))
        bound, new, good = [], list[Item](), choice((9, 9, 1))
        for _ in range(self.random.randint(2, 7)):
            item = Item(
                len(self.items) + len(new), handler, choice(["good"] * good + [*BAD]), choice(keys), choice([None] * 6 + ["a", "b"])
            )
            options = {"ordered_by": item.key, "unique": item.unique and Key(item.unique)}
            is_duplicate = item.unique and any(other.unique == item.unique for other in (*self.live, *new))
            new += [] if is_duplicate else [item]
            bound.append(self.app.jobs[handler].options(**{name: value for name, value in options.items() if value}).bind(item.number))
        with self.queue.begin() as session:
            if choice((True, False)):
                id = batch(bound, on_finish=self.app.record("finish")).push(session).id
                for item in new:
                    item.batch = id
            else:
                assert self.queue.push_many(session, bound) == len(new)
        note(f"  # push {[(item.number, item.kind, item.key) for item in new]} to {handler}")
        self.items += new
        self.ids |= zip(sorted({job.id for job in self.queue.find(queue="default", limit=ALL)} - self.ids.keys()), new, strict=True)
        self.check()

    @rule(trouble=st.sampled_from((None, None, None, "outage", "release", "death")), limit=st.sampled_from((None, 3, SIZE)))
    def drain(self, trouble: str | None, limit: int | None) -> None:
        if len(self.live) < SIZE:
            self.push()
        self._drain(trouble, limit)

    def _drain(self, trouble: str | None = None, limit: int | None = None) -> None:
        self.trouble = trouble
        if trouble in ("outage", "death"):
            self._excuse_attempts()
        if trouble == "death":
            with suppress(AssertionError), worker_dies(self.queue):  # which complains if nothing was due
                self.queue.drain(queues="default", lease=HOUR)
        else:
            self.queue.drain(queues="default", limit=limit, lease=HOUR)
        self.check()

    def _excuse_attempts(self) -> None:
        for item in self.live:
            item.may_lose_attempts = True

    @rule()
    def pass_time(self) -> None:
        Clock(self.queue).advance(hours=2)

    @rule()
    def operate(self) -> None:
        self._operate(self.live)
        self.check()

    def _operate(self, victims: set[Item]) -> None:
        jobs = {job.id for job in self.queue.find(queue="default", limit=ALL)}
        if self.random.random() < 0.5 and (failed := sorted(job.id for job in self.queue.failed.list(limit=ALL))):
            item = self.ids[id := self.random.choice(failed)]
            note(f"  # retry {item.number}")
            assert self.queue.failed.retry(id=id) == 1
            if any(self.ids[other].unique == item.unique for other in jobs):
                item.unique = None
            item.was_touched, item.is_handled = True, False
            self.live.add(item)
        elif ids := [id for id in sorted(jobs) if self.ids[id] in victims]:
            item = self.ids[id := self.random.choice(ids)]
            note(f"  # cancel {item.number}")
            with suppress(LockTimeout):  # a transactional handler may have locked its rows
                assert self.queue.cancel(id)
                item.was_touched = True

    # --- in a handler

    def call(self, numbers: list[int], *, may_interfere: bool) -> None:
        items = [self.items[number] for number in numbers]
        try:
            note(f"  # {'second worker: ' * bool(self.running)}call {numbers}")
            self._check_call(items)
            if may_interfere and not (self.running or self.trouble) and self.random.random() < 0.25:
                self.running = items
                self._operate(set(items))
                self.queue.drain(queues="default", limit=SIZE, lease=HOUR)
                self.running = []
        except Exception as error:
            self.errors.append(error)
        if self.trouble in ("outage", "release"):
            raise ConnectionError if self.trouble == "outage" else Release(HOUR)
        bad = next((item.kind for item in items if item.kind in BAD), None)
        if bad is None or (bad == "discard" and len(items) == 1):
            for item in items:
                item.is_handled = True
        if bad is not None:
            raise BAD[bad]

    def _check_call(self, items: list[Item]) -> None:
        assert 0 < len(set(items)) == len(items) <= SIZE
        waiting = [self.ids[job.id] for job in self.queue.find(queue="default", limit=ALL)]
        for index, item in enumerate(items):
            assert not item.is_gone, f"I1 a finished item ran again: {item}"
            assert item.was_touched or item not in self.running, f"C1 two calls have the same item: {item}"
            if item.key is not None:
                assert item.key not in {other.key for other in self.running}, f"I3 two calls of an order key run at once: {item}"
                earlier = [other for other in waiting if other.key == item.key and other.number < item.number]
                passed = [other for other in earlier if not (other.is_handled or other.was_touched or other in items[:index])]
                assert not passed, f"O1 an item ran out of order: {item} before {passed}"

    # --- between steps

    def check(self) -> None:
        if self.errors:
            raise self.errors[0]
        jobs = self.queue.find(limit=ALL)
        records = Counter(job.headers["what"] for job in jobs if job.name == "record")
        live = {self.ids[job.id]: job for job in jobs if job.name != "record"}
        failed = {self.ids[job.id]: job for job in self.queue.failed.list(limit=ALL)}
        self.live = set(live)
        assert not live.keys() & failed.keys(), "C8 an item is in both tables"
        for item in self.items:
            row = live.get(item) or failed.get(item)
            item.is_gone = row is None
            assert item.is_handled or row, f"I1 an item vanished: {item}"
            is_committed = item.is_gone and item.kind == "good" and item.handler == "transactional"
            assert records[f"effect {item.number}"] == is_committed, f"writes and completion did not commit together: {item}"
            if row:
                is_innocent = item.kind == "good" and not (item.may_lose_attempts or item.was_touched)
                assert row.attempts <= (0 if is_innocent else row.max_attempts), f"C3 an item lost an attempt: {item}"
                assert not (is_innocent and item in failed), f"a good item failed: {item}"
                item.is_handled = False
        batches = self.queue.batches.list(limit=ALL)
        for one in batches:
            counts = [sum(item.batch == one.id for item in items) for items in (self.items, live, failed)]
            assert [one.total, one.pending, one.failed, one.finished] == [*counts, not counts[1]], f"I5 wrong counts: {one}"
        assert sum(one.finished for one in batches) <= records["finish"] <= len(batches), "B2 a callback was lost or pushed twice"

    def teardown(self) -> None:
        tables = self.queue.metadata.tables
        try:
            if sys.exception() is None:
                for _ in range(4 * len(self.live)):
                    if self.live:
                        self.pass_time()
                        self._drain("calm")
                assert not self.live, f"I4 items never end: {self.live}"
                self.pass_time()
                self._drain("calm")
                with self.app.engine.connect() as connection:
                    for name in ("keys", "turns", "batch_changes"):
                        assert not connection.execute(tables[f"sqlqueue_{name}"].select()).all(), f"I6 rows are left in {name}"
        finally:
            with self.app.engine.begin() as connection:
                for name in tables.keys() - {"sqlqueue_controls"}:
                    connection.execute(tables[name].delete())


def explore(app: App, start: str, operations: int) -> None:
    machine = seed(start)(lambda: Chunks(app, start))
    run_state_machine_as_test(machine, settings=settings(SETTINGS, max_examples=3, stateful_step_count=operations))


@pytest.mark.slow
@pytest.mark.databases("sqlite", "postgresql")
def test_chunks_keep_the_guarantees_of_single_jobs(queue: Queue, engine: Engine) -> None:
    explore(App(queue, engine), "fixed 0", operations=8)


@pytest.mark.explore
def test_chunks_keep_the_guarantees_in_many_runs(queue: Queue, engine: Engine) -> None:
    app, start = App(queue, engine), new_model_seed()
    for number in range(12):
        explore(app, f"{start} {number}", operations=12)
