"""
One queue with shards, and a whole machine for each. All are checked after each step of any of them, so whatever leaks shows.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Key, NotTransactional, OptionError
from sqlqueue.testing import Clock
from tests.simulation.everything import Everything
from tests.simulation.machine import MAX_BACKLOG, OPERATIONS, Machine
from tests.simulation.plans import BatchPlan, JobPlan, Plan, Planner, labels_in
from tests.simulation.state import Run
from tests.simulation.system import WAYS, Application, Snapshot, System
from tests.support.apps.sharded_shop import Note, notes, sharded_sessions

TELLING = ("session", "connection", "second engine", "connection of a ShardedSession")
"""The routes to a database that tell its shard."""
SILENT = ("ShardedSession", "ShardedSession", "pooler")
ROUTES = (*TELLING, *SILENT)


class Database:
    """The engines that lead to one shard."""

    def __init__(self, address: str) -> None:
        url = sa.make_url(address)
        self.engine, self.second_engine = sa.create_engine(url), sa.create_engine(url)
        if url.get_backend_name() == "sqlite":
            self.pooler = sa.create_engine(f"sqlite:///file:{url.database}?uri=true")
        else:  # the URL does not show where it leads
            parameter = "dbname" if url.get_backend_name() == "postgresql" else "database"
            self.pooler = sa.create_engine(url.set(database="pooler"), connect_args={parameter: url.database})
        Note.metadata.create_all(self.engine)

    def close(self) -> None:
        for engine in (self.engine, self.second_engine, self.pooler):
            engine.dispose()


@dataclass
class Producer:
    """An open transaction."""

    session: Session | sa.Connection
    shard: str | None
    """None if the session does not tell."""
    commits: bool


class ShardSystem(System):
    """Each call goes through the whole queue, on a random route to this shard."""

    def __init__(self, databases: dict[str, Database], application: Application, shard: str, random: Random) -> None:
        super().__init__(databases[shard].engine, application, shard)
        self.whole = application.queue
        self._database = databases[shard]
        self._sharded_session = sharded_sessions({name: database.engine for name, database in databases.items()})
        self._random = random

    @contextmanager
    def producer(self, route: str | None = None, *, commit: bool = True) -> Iterator[Producer]:
        route = route or self._random.choice(ROUTES)
        print(f"      on a {route} of {self.shard}{'' if commit else ', rolled back'}")
        engine = {"second engine": self._database.second_engine, "pooler": self._database.pooler}.get(route, self.engine)
        opened: Any = (
            self._sharded_session() if "ShardedSession" in route else engine.connect() if route == "connection" else Session(engine)
        )
        with opened:
            session = opened.connection(bind_arguments={"shard_id": self.shard}) if route == "connection of a ShardedSession" else opened
            yield Producer(session, self.shard if route in TELLING else None, commit)
            if commit:
                opened.commit()
            else:
                opened.rollback()  # a plain handler fails if it only closes the session of an enqueue

    def _names(self, *plans: Plan, is_needed: bool) -> dict[str, str]:
        """A name on any job counts for all."""
        labels = list(labels_in(*plans))
        named = self._random.sample(labels, min(len(labels), self._random.choice((is_needed, is_needed, 1, 2))))
        print(f"      {named} name it")
        return dict.fromkeys(named, str(self.shard))

    def push(self, plan: Plan | JobPlan, way: str, *, commit: bool = True) -> Any:
        links = plan if isinstance(plan, tuple) else (plan,)
        with self.producer(commit=commit) as producer:
            names = self._names(links, is_needed=producer.shard is None or way == "enqueue_now")
            pushed = self.application.send(self.application.bind(plan, names), way, producer.session)
        assert not any(labels_in(links)) or pushed.shard == self.shard, f"a push has a wrong `shard`: {pushed.shard}"
        return pushed

    def push_many(self, plans: Sequence[JobPlan]) -> int:
        queue = self._random.choice((self.whole, self.whole, self.queue))
        with self.producer() as producer:
            names = self._names(tuple(plans), is_needed=producer.shard is None and queue is self.whole)
            return queue.push_many(producer.session, [self.application.bind(plan, names) for plan in plans])

    def add(self, batch_id: int, plans: Sequence[Plan]) -> int:
        queue = self._random.choice((self.whole, self.whole, self.queue))
        with self.producer() as producer:  # the running member tells the shard
            return queue.batches.add(producer.session, batch_id, map(self.application.bind, plans))

    def delete(self, plan: JobPlan, id: int | None, *, commit: bool) -> bool:
        with self.producer(commit=commit) as producer:
            queue, job = self.whole, self.application.jobs[plan.handler]
            if producer.shard is None:
                queue, job = self.queue, job.options(shard=self.shard)
            return bool(queue.delete(producer.session, id) if id else job.delete(producer.session, unique=Key(str(plan.unique))))

    def reset(self) -> None:
        super().reset()
        with self.engine.begin() as connection:
            connection.execute(sa.delete(Note))


class Shard(Everything):
    """The machine of one shard. All share one planner, so their keys and limits are the same, and their labels never are."""

    system: ShardSystem

    def __init__(self, system: ShardSystem, shards: dict[str, Shard], planner: Planner, *, keeps: bool) -> None:
        super().__init__(system, None, "")
        self.name, self.shards = str(system.shard), shards
        self.planner, self.random = planner, planner.random
        self.keeps = keeps  # routes belong to the whole queue
        self.written: list[str] = []
        """What transactional handlers have committed."""
        self._max_backlog = MAX_BACKLOG

    def note(self, text: str) -> None:
        print(f"{self.name}: {text}")

    def machines(self) -> Sequence[Machine]:
        return list(self.shards.values())

    def check(self, seen: Snapshot) -> None:
        super().check(seen)
        (found,) = notes({self.name: self.system.engine}).values()
        assert found == self.written, f"the transactional handlers of {self.name} have written {found}, not {self.written}"

    def wind_down(self) -> None:
        self._max_backlog = 0  # or handlers would push on shards that have ended
        super().wind_down()

    def other(self) -> Shard:
        return self.random.choice([shard for shard in self.shards.values() if shard is not self])

    def open(self) -> None:
        """The first steps of each shard, so that no run lacks a transactional handler, or unfinished batches with the same id."""
        self.push_one(JobPlan(self.planner.job().label, handler="transactional", priority=9))
        self.start(outcome="done")
        if "workflows" in self.planner.features:
            plan = (BatchPlan(f"batch-{self.name}", tuple((self.planner.job(may_be_unique=False),) for _ in range(2))),)
            with self.step(f"push {plan}"):
                self.system.push(plan, "push")
                self.model.push([plan])
            self.start()

    def operate(self) -> None:
        self.random.choice([getattr(self, name) for name, when in sorted(OPERATIONS.items()) if when(self)])()

    def traffic(self, steps: int) -> None:
        for _ in range(steps):
            shard = self.random.choice(list(self.shards.values()))
            Everything.traffic(shard, 1)
            # As operations these would be too rare.
            if shard.current_runs() and self.random.random() < 0.2:
                shard.push_in_handler()
            if shard.running_members() and self.random.random() < 0.3:
                shard.add_members_elsewhere()
                if len(shard.model.jobs) < MAX_BACKLOG and self.random.random() < 0.5:
                    shard.add_members()

    def advance(self, hours: int) -> None:
        if self.random.random() < 0.5:
            super().advance(hours)
            return
        with self.step(f"{hours} h pass on all shards"):
            Clock(self.system.whole).advance(hours=hours)
            for shard in self.shards.values():
                shard.age(hours)

    # --- pushes that name any shard, or none

    def push_any(self) -> None:
        if self.random.random() < 0.6:
            super().push_any()
            return
        with self.step("a request pushes"):
            self._push_in_new_transaction(running=None)

    def current_runs(self) -> list[Run]:
        return [run for run in self.handlers if run.job.run is run]

    def push_in_handler(self) -> None:
        run = self.random.choice(self.current_runs())
        shard = self.random.choice(list(self.shards.values()))
        with self.step(f"{run.job} pushes"):
            self.system.call(self.handlers[run], partial(shard._push_in_new_transaction, running=self.name))

    def work_in_transaction(self, run: Run, *, is_committed: bool) -> None:
        handler = self.handlers[run]

        def work() -> None:
            assert handler.session is not None
            handler.session.add(Note(region=self.name, text=handler.label))
            producer = Producer(handler.session, self.name, is_committed)
            for _ in range(self.random.randint(0, 2) * (len(self.model.jobs) < self._max_backlog)):
                way = self.random.choice(("push_many", *WAYS))
                # On SQLite this transaction has locked its own shard.
                self._push(producer, way, self.name, [self.other().name] if way == "enqueue_now" else self._any_names())

        self.system.call(handler, work)
        self.written += [f"{self.name} {handler.label}"] * is_committed

    def _push_in_new_transaction(self, running: str | None) -> None:
        route = self.random.choice(ROUTES)
        with self.system.producer(route, commit=self.random.random() < 0.75) as producer:
            if self.random.random() < (0.3 if running is None else 0.8):  # first, or it might wait for this transaction
                self._push(producer, "enqueue_now", running, self._any_names())
            for _ in range(self.random.randint(1, 3)):
                names = self._any_names()
                if route == "pooler" and len(names) == 1:  # the queue has to trust the name
                    names = [self.name]
                self._push(producer, self.random.choice(("push", "enqueue", "push_many")), running, names)

    def _any_names(self) -> list[str]:
        here, there = self.name, self.other().name
        return self.random.choice(([], [], [], [here], [here], [there], [there], [here, there], [there, "nowhere"]))

    def _push(self, producer: Producer, way: str, running: str | None, names: list[str]) -> None:
        """Push something whose jobs name these shards. The table in the manual says where it goes, or that it is refused."""
        plans = self._plans(way, jobs=len(names))
        named = dict(zip(self.random.sample(list(labels_in(*plans)), len(names)), names, strict=True))
        self.note(f"  {way} {plans} with the names {named}")
        works = [self.system.application.bind(plan, named) for plan in plans]

        def push() -> Any:
            if way == "push_many":
                return self.system.whole.push_many(producer.session, works)
            return self.system.application.send(works[0], way, producer.session)

        is_now = way == "enqueue_now"
        candidates = set(names or [running]) - {None} if is_now else {*names, producer.shard} - {None}
        if len(candidates) != 1:
            with pytest.raises(OptionError if is_now or len(names) > 1 else NotTransactional, match="shard"):
                push()
            return
        shard, pushed = self.shards[str(candidates.pop())], push()
        assert way == "push_many" or pushed.shard == shard.name, f"a push has a wrong `shard`: {pushed.shard}, not {shard.name}"
        if is_now or producer.commits:
            written = shard.model.push(plans)
            if way == "push_many" or isinstance(plans[0][0], JobPlan):
                assert written == getattr(pushed, "created", pushed), f"P3 a push has a wrong `created` or count: {pushed}"

    def _plans(self, way: str, jobs: int) -> list[Plan]:
        """With at least so many jobs, and at least one."""
        if way == "push_many":
            return [(self.planner.job(),) for _ in range(2)]
        if jobs < 2 and ("workflows" not in self.planner.features or self.random.random() < 0.5):
            return [(self.planner.job(),)]
        while len(list(labels_in(plan := self.planner.workflow()))) < max(jobs, 1):
            pass
        return [plan]

    def add_members_elsewhere(self) -> None:
        """The id of a member's batch means nothing on another shard, where a batch may well have it."""
        run, other = self.random.choice(self.running_members()), self.other().system
        handler, jobs = self.handlers[run], [other.application.bind(self.planner.job())]

        def add() -> None:
            for queue in (other.whole, other.queue):
                with other.producer(self.random.choice(TELLING)) as producer, pytest.raises((NotTransactional, OptionError)):
                    queue.batches.add(producer.session, handler.context.batch, jobs)

        with self.step(f"{run.job} adds to its batch on {other.shard}"):
            self.system.call(handler, add)
