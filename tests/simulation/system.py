"""
The real queue, driven one event at a time through its public interface.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from queue import SimpleQueue
from typing import Annotated, Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import BatchInfo, Discard, Fail, FailedJob, Fixed, JobContext, JobInfo, Key, Queue, Release, Retry, Sensitive, batch, chain
from sqlqueue.middleware import WithoutOverlapping
from sqlqueue.testing import worker_dies
from tests.simulation.plans import WITH_ON_CANCEL, WITH_ON_FAILURE, WITH_RETRY_ON, BatchPlan, JobPlan, Plan
from tests.simulation.state import BACKOFF, LEASE
from tests.support.internals import run_of

HOUR = 3600
ALL = 1000
"""More rows than a run can have."""
PATIENCE = 120
FOLLOW_UPS = "follow-ups"
"""The queue of `on_failure` jobs. They share the label of the job that failed, so they are kept apart from all others."""
WAYS = ("push", "push", "enqueue", "enqueue_now")


def retry_after(delay: float | None) -> Retry:
    retry = Retry(delay=delay)
    retry.__cause__ = KeyError()
    return retry


RAISED: dict[str, Callable[[], BaseException]] = {
    "discarded": Discard,
    "error": ValueError,
    "other error": KeyError,
    "retry": lambda: retry_after(None),
    "retry now": lambda: retry_after(0),
    "retry later": lambda: retry_after(2 * HOUR),
    "fail": Fail,
    "release": lambda: Release(0),
    "postpone": lambda: Release(HOUR),
}
"""What a handler raises for each outcome. For "done" and "died" it returns."""


@dataclass
class Snapshot:
    """What the reports show, by label."""

    jobs: dict[str, JobInfo]
    failed: dict[str, FailedJob]
    batches: dict[str, BatchInfo]
    follow_ups: list[JobInfo]


@dataclass
class Handler:
    """A handler that has started, and blocks until it gets an outcome or a function to call."""

    label: str
    context: JobContext
    arguments: tuple[object, ...]
    session: Session | None = None
    thread: threading.Thread = field(default_factory=threading.current_thread)
    orders: SimpleQueue[str | Callable[[], object]] = field(default_factory=SimpleQueue)

    @property
    def timeout(self) -> float | None:
        running = run_of(self.context)
        assert running is not None
        return running.delivery.timeout


class Application:
    """The queue and its jobs. With shards, the systems of all of them share one."""

    def __init__(self, **options: Any) -> None:
        self._session: ContextVar[Session | sa.Connection] = ContextVar("session")
        self.queue = Queue(current_session=self._session.get, **options)
        self.followed_up: list[Handler] = []
        self._answers: SimpleQueue[Any] = SimpleQueue()
        self.jobs = self._register()

    def _register(self) -> dict[str, Any]:
        def plain(context: JobContext, label: str, tenant: int, secret: Annotated[str, Sensitive], value: Any) -> str:
            self._obey(Handler(label, context, (label, tenant, secret, value)))
            return f"{label}/{context.attempt}"

        def transactional(
            context: JobContext, session: Session, label: str, tenant: int, secret: Annotated[str, Sensitive], value: Any
        ) -> str:
            self._obey(Handler(label, context, (label, tenant, secret, value), session))
            return f"{label}/{context.attempt}"

        @self.queue.job(name="follow_up", queue=FOLLOW_UPS, max_attempts=9)
        def follow_up(context: JobContext, label: str, tenant: int, secret: Annotated[str, Sensitive], value: Any) -> None:
            self.followed_up.append(Handler(label, context, (label, tenant, secret, value)))

        single, lock = {"limit": 1, "limit_key": Key("single")}, {"middleware": [WithoutOverlapping("lock")]}
        options: dict[str, dict[str, Any]] = {
            "plain": {},
            "picky": {},
            "single": single,
            "tenant": {"limit": 2, "limit_key": lambda context: context.arguments["tenant"]},
            "exclusive": lock,
            "both": single | lock,
            "transactional": lock,
        }
        for name in WITH_RETRY_ON:
            options[name] = options[name] | {"retry_on": ValueError}
        for name in WITH_ON_FAILURE:
            options[name] = options[name] | {"on_failure": follow_up}
        for name in WITH_ON_CANCEL:
            options[name] = options[name] | {"on_cancel": follow_up}
        return {
            name: self.queue.job(name=name, backoff=Fixed(BACKOFF * HOUR), **given)(transactional if name == "transactional" else plain)
            for name, given in options.items()
        }

    def bind(self, plan: Plan | JobPlan | BatchPlan, shards: Mapping[str, str] | None = None) -> Any:
        """`shards` has the shard that a job names, by its label."""
        bind = partial(self.bind, shards=shards)
        if isinstance(plan, tuple):
            return chain(*map(bind, plan)) if len(plan) > 1 else bind(plan[0])
        if isinstance(plan, BatchPlan):
            callbacks = {name: bind(callback) for name, callback in plan.callbacks.items()}
            return batch(map(bind, plan.members), name=plan.label, stop_on_failure=plan.stop_on_failure, **callbacks)
        options = {
            **{name: getattr(plan, name) for name in ("queue", "priority", "max_attempts", "ordered_by")},
            "headers": {"label": plan.label},
            "delay": plan.delay * HOUR,
            "deadline": plan.deadline and plan.deadline * HOUR,
            "timeout": plan.timeout and plan.timeout * HOUR,
            "unique": plan.unique and Key(plan.unique),
            "unique_until": plan.until_started and "started",
            "on_conflict": plan.replace and "replace",
            "shard": shards and shards.get(plan.label),
        }
        job = self.jobs[plan.handler].options(**{name: value for name, value in options.items() if value})
        return job.bind(*plan.arguments)

    def send(self, work: Any, way: str, session: Session | sa.Connection) -> Any:
        """Push in one of the `WAYS`, with this as the current session."""
        token = self._session.set(session)
        try:
            return work.push(session) if way == "push" else getattr(work, way)()
        finally:
            self._session.reset(token)

    def _obey(self, handler: Handler) -> None:
        self._answers.put(handler)
        while callable(order := handler.orders.get()):
            self.answer(order)
        if order in RAISED:
            raise RAISED[order]()

    def answer(self, function: Callable[[], object]) -> None:
        try:
            self._answers.put(function())
        except BaseException as error:
            self._answers.put(error)

    def wait(self) -> Any:
        if isinstance(answer := self._answers.get(timeout=PATIENCE), BaseException):
            raise answer
        return answer


class System:
    """
    One database. Each delivery is a `drain(limit=1)` in a thread of its own. Only one thread makes progress at a time, so a run is
    reproducible.
    """

    def __init__(self, engine: sa.Engine, application: Application | None = None, shard: str | None = None) -> None:
        self.url = engine.url.render_as_string(hide_password=False)
        self.engine = engine
        self.application = application or Application(engine=engine)
        self.shard = shard
        self.queue = self.application.queue.shard(shard)
        self.queue.metadata.create_all(self.engine)
        self.tables = {name.removeprefix("sqlqueue_"): table for name, table in self.queue.metadata.tables.items()}
        self.initial_controls = [row.name for row in self.rows("controls")]
        self._blocked: list[Handler] = []

    @contextmanager
    def _transaction(self, *, commit: bool) -> Iterator[Session]:
        with Session(self.engine) as session:
            yield session
            if commit:
                session.commit()

    def push(self, plan: Plan | JobPlan, way: str, *, commit: bool = True) -> Any:
        """Push in one of the `WAYS`, while a transaction is open that then ends."""
        with self._transaction(commit=commit) as session:
            return self.application.send(self.application.bind(plan), way, session)

    def push_many(self, plans: Sequence[JobPlan]) -> int:
        with self.engine.begin() as connection:
            return self.queue.push_many(connection, map(self.application.bind, plans))

    def add(self, batch_id: int, plans: Sequence[Plan]) -> int:
        with self.queue.begin() as session:
            return self.queue.batches.add(session, batch_id, map(self.application.bind, plans))

    def delete(self, plan: JobPlan, id: int | None, *, commit: bool) -> bool:
        """Without an id, by the unique key of the plan."""
        job = self.application.jobs[plan.handler]
        with self._transaction(commit=commit) as session:
            return bool(self.queue.delete(session, id) if id else job.delete(session, unique=Key(str(plan.unique))))

    def repair(self) -> None:
        """A drain that finds nothing does what idle workers do."""
        assert not self.queue.drain(queues=["empty"])

    # --- deliveries

    def start(self, queues: Sequence[str]) -> Handler | None:
        """Claim until a handler has started or nothing is due."""
        for _ in range(ALL):
            drain = partial(self.queue.drain, queues=queues, limit=1, lease=LEASE * HOUR)
            thread = threading.Thread(target=self.application.answer, args=[drain], daemon=True)
            thread.start()
            if isinstance(answer := self.application.wait(), Handler):
                self._blocked.append(answer)
                return answer
            thread.join()
            if all(run.status == "failed" for run in answer):
                return None
        raise AssertionError("I4 deliveries keep ending before their handler starts")

    def call(self, handler: Handler, function: Callable[[], object]) -> Any:
        """Call a function inside a handler."""
        handler.orders.put(function)
        return self.application.wait()

    def finish(self, handler: Handler, outcome: str) -> str:
        """Returns the status of the delivery."""
        self._blocked.remove(handler)
        with worker_dies(self.queue) if outcome == "died" else nullcontext():
            handler.orders.put(outcome)
            drained = self.application.wait()
        handler.thread.join()
        return str(drained[-1].status)

    # --- tables

    def snapshot(self) -> Snapshot:
        jobs, failed, batches = self.queue.find(limit=ALL), self.queue.failed.list(limit=ALL), self.queue.batches.list(limit=ALL)
        follow_ups, jobs = [job for job in jobs if job.queue == FOLLOW_UPS], [job for job in jobs if job.queue != FOLLOW_UPS]
        seen = Snapshot(
            {job.headers["label"]: job for job in jobs},
            {json.loads(job.payload)["label"]: job for job in failed},
            {one.name: one for one in batches},
            follow_ups,
        )
        assert len({*seen.jobs, *seen.failed, *seen.batches}) == len([*jobs, *failed, *batches]), "B2 C8 a job or batch exists twice"
        return seen

    def rows(self, table: str) -> Sequence[Any]:
        with self.engine.connect() as connection:
            return connection.execute(self.tables[table].select()).all()

    def delete_row(self, id: int) -> None:
        with self.engine.begin() as connection:
            connection.execute(self.tables["jobs"].delete().filter_by(id=id))

    def reset(self) -> None:
        while self._blocked:
            self.finish(self._blocked[-1], "died")
        with self.engine.begin() as connection:
            for name, table in self.tables.items():
                connection.execute(table.delete().where(table.c.name.not_in(self.initial_controls) if name == "controls" else sa.true()))

    def close(self) -> None:
        self.queue.close()
        self.engine.dispose()
