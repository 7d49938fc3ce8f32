"""
The application of a fleet: one handler, and the record of each job.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Fixed, Key, Queue
from tests.support.internals import own_database

if TYPE_CHECKING:
    from tests.support.simulation.fleet.workers import FleetWorker
    from tests.support.simulation.fleet.world import FleetWorld

DELAY = 0.7
"""Of a delayed job, and before a retry."""
ORDER_KEYS = 3


@dataclass(eq=False)
class Job:
    number: int
    kind: str
    queue: str
    seconds: float
    due_at: float = math.inf
    """When it may start. Infinite while it runs, or waits for its predecessor."""
    waits: list[float] = field(default_factory=list)
    """From `due_at` to the start, for each attempt."""
    worker: FleetWorker | None = None

    def __repr__(self) -> str:
        return f"{self.kind} job {self.number} of {self.queue}"

    @property
    def payload(self) -> str:
        return f'{{"number":{self.number}}}'

    @property
    def order_key(self) -> str | None:
        return f"{self.queue}-{self.number % ORDER_KEYS}" if self.kind == "ordered" else None


class FleetApplication:
    def __init__(self, world: FleetWorld) -> None:
        self._world = world
        self.engine = sa.create_engine(world.tables.url, pool_size=0)  # no limit
        if self.engine.dialect.name == "sqlite":
            sa.event.listen(self.engine, "connect", lambda connection, _: connection.execute("PRAGMA synchronous = OFF"))
        self.queue = Queue(self.engine, backoff=Fixed(DELAY))
        world.network.attach(self.engine)
        world.network.attach(own_database(self.queue).engine)

        def work(number: int) -> None:
            self._run(world.jobs[number])

        self._work = self.queue.job(name="work")(work)

    def push(self, jobs: list[Job]) -> None:
        """In one transaction."""
        world = self._world
        with Session(self.engine) as session, session.begin():
            if len(jobs) == 1:
                self._bind(jobs[0]).push(session)
            else:
                self.queue.push_many(session, map(self._bind, jobs))
            # No other thread runs before the COMMIT.
            world.scheduler.note(f"pushes {jobs[0]}" + f" and {len(jobs) - 1} more" * (len(jobs) > 1))
            for job in jobs:
                is_next = job.order_key is None or all(other.order_key != job.order_key for other in world.unfinished)
                if is_next:
                    job.due_at = world.scheduler.now + DELAY * (job.kind == "delayed")
                world.unfinished.append(job)

    def _bind(self, job: Job) -> object:
        options = {"unique": {"unique": Key(f"{job.number}")}, "ordered": {"ordered_by": job.order_key}, "delayed": {"delay": DELAY}}
        return self._work.options(queue=job.queue, **options.get(job.kind, {})).bind(job.number)

    def _run(self, job: Job) -> None:
        world = self._world
        scheduler = world.scheduler
        worker = scheduler.current.process
        job.waits.append(scheduler.now - job.due_at)
        job.due_at = math.inf
        job.worker = worker
        scheduler.note(f"starts {job} after {job.waits[-1]:.3f} s")
        worker.running += 1
        if worker.running == worker.concurrency:
            worker.free_since = math.inf
        scheduler.sleep(job.seconds)
        worker.running -= 1
        worker.free_since = min(worker.free_since, scheduler.now)
        if job.kind == "retrying" and len(job.waits) == 1:
            job.due_at = scheduler.now + DELAY
            raise ValueError
        self._finish(job)

    def _finish(self, job: Job) -> None:
        unfinished = self._world.unfinished
        unfinished.remove(job)
        successors = [other for other in unfinished if other.order_key == job.order_key] if job.order_key else []
        if successors:
            successors[0].due_at = self._world.scheduler.now

    def close(self) -> None:
        self.queue.close()
        self.engine.dispose()
