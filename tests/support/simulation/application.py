"""
The application that every process runs: its queue, and handlers that do what the script of each job says.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from typing import TYPE_CHECKING, Annotated, Any

import sqlalchemy as sa
from sqlalchemy.dialects import postgresql
from sqlalchemy.orm import Session, sessionmaker

from sqlqueue import Discard, Fail, Fixed, JobContext, Key, Queue, Release, Sensitive, batch, chain
from sqlqueue.events import FinalEvent
from tests.support.internals import cursors, own_database, run_of
from tests.support.rows import conflicts
from tests.support.simulation import starts
from tests.support.simulation.broker import Broker
from tests.support.simulation.history import BACKOFF, DAMAGED, LIMITS, RELEASE_DELAY, UNKNOWN, Act, Batch, Job, Run
from tests.support.simulation.tables import contested, effects
from tests.support.simulation.tasks import Library

if TYPE_CHECKING:
    from tests.support.simulation.world import World

RAISED: dict[str, Callable[[], BaseException]] = {
    "raise": ValueError,
    "release": lambda: Release(RELEASE_DELAY),
    "fail": Fail,
    "discard": Discard,
}
LONGEST_LOCK = 0.005
"""Seconds that a transactional handler takes at most if it holds a lock, as nothing else runs meanwhile."""


class Application:
    def __init__(self, world: World) -> None:
        self._world = world
        self.engine = sa.create_engine(world.tables.url, pool_size=20)
        self.is_sqlite = self.engine.dialect.name == "sqlite"
        if self.is_sqlite:
            sa.event.listen(self.engine, "connect", lambda connection, _: connection.execute("PRAGMA synchronous = OFF"))
        self._is_serializable = "conflicts" in world.workloads and self.engine.dialect.name == "postgresql"
        sessions = sessionmaker(self.engine.execution_options(isolation_level="SERIALIZABLE")) if self._is_serializable else None
        middleware = [self._middleware] if "behind_middleware" in world.workloads else []
        self._source = world.tables.url if world.has_only_url else self.engine
        self.queue = Queue(self._source, backoff=Fixed(BACKOFF), session_factory=sessions, middleware=middleware)
        self.lacks_keys, self.lacked_keys_until = False, -math.inf
        if world.keys is not None:
            self.use_keys(world.keys.deployed)
        world.network.attach(self.engine)
        world.network.attach(own_database(self.queue).engine)
        if world.has_only_url:
            with self.queue.begin() as session:
                world.network.attach(session.get_bind())
        self._handlers = self._register()
        self._library = Library(world, self) if "tasks" in world.workloads else None
        self._drivers_in_use: list[object] = []
        if world.has_listeners:
            self.queue.on(FinalEvent)(lambda event: world.check(starts.check_event, event))

    def use_keys(self, keys: list[str]) -> None:
        self.queue.configure(self._source, encryption_keys=keys)

    def _register(self) -> dict[str, Any]:
        queue, jobs = self.queue, self._world.history.jobs

        def plain(context: JobContext, label: str) -> None:
            self.call([jobs[label]], context)

        def transactional(context: JobContext, session: Session, label: str) -> None:
            self.call([jobs[label]], context, session)

        def chunked(labels: list[str]) -> None:
            self.call([jobs[label] for label in labels])

        def chunked_transactional(session: Session, labels: list[str]) -> None:
            self.call([jobs[label] for label in labels], session=session)

        def tick(context: JobContext) -> None:
            self.call([self._world.history.tick(context.headers["scheduled_at"])], context)

        if self._world.keys is not None:
            for function in (plain, transactional):
                function.__annotations__["label"] = Annotated[str, Sensitive]
            for function in (chunked, chunked_transactional):
                function.__annotations__["labels"] = list[Annotated[str, Sensitive]]
        handlers = {
            "plain": queue.job(name="plain")(plain),
            "once": queue.job(name="once", on_worker_lost="fail")(plain),
            "expiring": queue.job(name="expiring", on_deadline="discard")(plain),
            "transactional": queue.job(name="transactional")(transactional),
            "chunked": queue.chunked(name="chunked", size=5)(chunked),
            "chunked_transactional": queue.chunked(name="chunked_transactional", size=4)(chunked_transactional),
            "conflicting_transactional": queue.job(name="conflicting_transactional")(transactional),
            "delayed": queue.job(name="delayed")(plain),
            "chunked_throttled": queue.chunked(name="chunked_throttled", size=6)(chunked),
            "chunked_wide": queue.chunked(name="chunked_wide", size=40)(chunked),
            "chunked_relay": queue.relay("chunked_relay", Broker(self._world), size=8, connections=4, backoff=Fixed(BACKOFF)),
            "tick": queue.job(name="tick", queue=Job.queue, max_attempts=Job.max_attempts)(tick),
            **{name: queue.job(name=name, limit=size, limit_key=Key(name))(plain) for name, size in LIMITS.items()},
        }
        return handlers | {DAMAGED: handlers["plain"], UNKNOWN: handlers["plain"]}

    def schedule(self, every: int) -> None:
        self.queue.schedule("tick", self._handlers["tick"].bind(), every=every)

    # --- running

    def locks_first(self, job: Job) -> bool:
        """Whether its transactional handler may hold a lock from its start. Then nothing else runs until it ends."""
        return self.is_sqlite or self._is_serializable or job.handler == "conflicting_transactional"

    def _middleware(self, context: JobContext, call_next: Callable[[], Any]) -> Any:
        """The queue's. It is a rate limit for one handler, and makes another wait for seconds."""
        world, run = self._world, run_of(context)
        if context.name == "chunked_throttled" and world.scheduler.now >= world.next_permit:
            world.next_permit = world.scheduler.now + RELEASE_DELAY / 2
        elif context.name in ("chunked_throttled", "delayed"):
            runs = world.check(starts.begin, [world.history.by_id[held.delivery.id] for held in run.members or [run.held]], None)
            if context.name != "delayed":
                starts.end(world, runs, "throttled")
                raise Release(RELEASE_DELAY)
            runs[0].ending = "waited"  # already, as a worker that stops may return the job meanwhile
            world.scheduler.sleep(world.random.choice((0.01, 2.5, 3)))
            starts.end(world, runs, "waited")
        return call_next()

    def call(self, jobs: list[Job], context: JobContext | None = None, session: Session | None = None) -> str:
        """One call of a handler, and its ending. A chunk acts as its first job does, unless it has a bad item or meets an outage."""
        world, act = self._world, jobs[0].next_act
        runs: list[Run] = world.check(starts.begin, jobs, context)
        ending = "raise"  # if its write fails
        try:
            with nullcontext() if session is None else self._alone_on(session.connection()):
                has_seen_lost = self._work(act, context, holds_lock=session is not None and self.locks_first(jobs[0]))
            if session is not None:
                self._count_shortcuts(session.connection())
                session.execute(sa.insert(effects), [{"label": job.label} for job in jobs])
            is_failing = jobs[0].is_chunked and (any(job.is_bad for job in jobs) or world.history.is_in("outage", world.scheduler.now))
            ending = "lost" if has_seen_lost else "raise" if is_failing else act.ending
            if ending == "kill":
                runs[0].lease.worker.kill()
            if ending == "conflict":
                self._conflict(session, f"{jobs[0].label}/{len(jobs[0].runs)}")
        finally:
            starts.end(world, runs, "shared" if ending == "raise" and len(jobs) > 1 else ending)
        if ending in RAISED:
            raise RAISED[ending]()
        return ending

    @contextmanager
    def _alone_on(self, connection: sa.Connection) -> Iterator[None]:
        """Handlers write only at their end, so their rows would not show that two of them share a connection."""
        driver = connection.connection.dbapi_connection
        if driver in self._drivers_in_use:
            self._world.scheduler.abort(AssertionError("two running handlers share a connection"))
        self._drivers_in_use.append(driver)
        try:
            yield
        finally:
            self._drivers_in_use.remove(driver)

    def _count_shortcuts(self, connection: sa.Connection) -> None:
        """A checkout makes a new proxy, so one that an earlier job has had was kept."""
        reached, proxy = self._world.history.reached, vars(connection.connection).get("_connection")
        reached["kept cursor"] += cursors.CURSOR in connection.info
        if proxy is not None:
            reached["kept connection"] += "was_used" in vars(proxy)
            proxy.was_used = True

    def _conflict(self, session: Session, label: str) -> None:
        """On PostgreSQL a real serialization failure. MySQL's deadlock needs a transaction that waits, so it is made up."""
        if not self._is_serializable:
            raise sa.exc.OperationalError("INSERT", None, conflicts(self.engine)["1213"]())
        self._world.tables.contest(label)
        session.execute(postgresql.insert(contested).values(label=label).on_conflict_do_nothing())
        self._world.scheduler.abort(AssertionError("the handler's transaction is not SERIALIZABLE"))

    def _work(self, act: Act, context: JobContext | None, *, holds_lock: bool) -> bool:
        """Returns whether it has seen `context.lost`."""
        scheduler = self._world.scheduler
        if holds_lock:
            scheduler.spend(min(act.seconds, LONGEST_LOCK))
        elif act.heeds_lost and context is not None:
            scheduler.wait(lambda: context.lost, scheduler.now + act.seconds)
            return context.lost
        else:
            scheduler.sleep(act.seconds)
        return False

    # --- pushing

    def push(self, works: Iterable[Job | Batch]) -> None:
        """In one transaction."""
        works = list(works)
        with Session(self.engine) as session, session.begin():
            if len(works) > 1 and not any(job.next_link or job.is_task for job in works):
                self.queue.push_many(session, map(self._bind, works))
            else:
                for work in works:
                    self._push_one(session, work)

    def _push_one(self, session: Session, work: Job | Batch) -> None:
        began = self._world.scheduler.now - self._world.slack
        pushed = self._bind(work).push(session)
        if isinstance(work, Job) and not work.is_task and not pushed.created:
            holder = self._world.history.queued.get(pushed.id)
            was_overdue = holder is not None and holder.changed_at < began and holder.row.is_overdue(began)
            assert not was_overdue, f"P3 {work} is dropped as a duplicate of {holder}, which has missed its deadline"
        if isinstance(work, Job) and work.handler in (DAMAGED, UNKNOWN):
            jobs = self.queue.metadata.tables["sqlqueue_jobs"]
            damage = {"payload": f'["{work.label}" ]'} if work.handler == DAMAGED else {"name": UNKNOWN}
            session.execute(jobs.update().filter_by(id=pushed.id).values(damage))

    def _bind(self, work: Job | Batch) -> Any:
        if isinstance(work, Batch):
            callbacks = {name: self._bind(job) for name, job in work.callbacks.items()}
            return batch(map(self._bind, work.members), name=work.label, stop_on_failure=work.stop_on_failure, **callbacks)
        return self._bind_job(work) if work.next_link is None else chain(*map(self._bind_job, work.links()))

    def _bind_job(self, job: Job) -> Any:
        options = {name: getattr(job, name) for name in ("queue", "priority", "max_attempts", "delay", "deadline", "ordered_by", "fair_by")}
        options |= {"unique": job.unique and Key(job.unique), "unique_until": job.until_started and "started"}
        key = options.pop("ordered_by") if job.is_message else None
        options = {name: value for name, value in options.items() if value}
        if job.is_task:
            return self._library.bind(job, options)
        handler = self._handlers[job.handler].options(**options)
        return handler.bind(job.topic, job.label, key=key) if job.is_message else handler.bind(job.label)

    def close(self) -> None:
        self.queue.close()
        self.engine.dispose()
