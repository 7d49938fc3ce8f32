"""
The processes of a storm: producers, workers, an operator and, on SQLite, somebody who holds the write lock.

What they do leaves traces in business tables (`chaos_…`) and in their journals, from which the checker judges the queue afterwards.
All their random decisions come from the seed; only the order in which the processes get to run does not.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
import os
import random
import signal
import sys
import threading
import time
import traceback
import uuid
from collections import Counter
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, replace
from functools import partial
from itertools import pairwise
from typing import Annotated, Any, ClassVar
from unittest.mock import patch

import sqlalchemy as sa
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from sqlqueue import (
    BoundJob,
    Chain,
    Discard,
    Fail,
    Fixed,
    Job,
    JobContext,
    Key,
    LockTimeout,
    Queue,
    Release,
    Retry,
    Sensitive,
    Worker,
    batch,
    chain,
)
from sqlqueue.middleware import WithoutOverlapping
from tests.chaos import chunks
from tests.chaos.operators import FOLLOW_UP, Operator
from tests.support.encryption import key
from tests.support.internals import ErrorKind, OutcomeWriter, connection_reuse, is_failover, kind_of, maintenance, run_of, tables_of

for driver in ("psycopg", "pymysql", "asyncpg", "asyncmy", "aiomysql", "aiosqlite"):
    with contextlib.suppress(ImportError):
        __import__(driver)  # once here, in the process that all actors are forked from

ASYNC_DRIVERS = {"postgresql": ("asyncpg", "psycopg"), "mysql": ("asyncmy", "aiomysql"), "sqlite": ("aiosqlite",)}
PREFIX = "chaos_"
CLEARED = "scratch"
"""The only queue that the operator clears, so that a job that vanishes from another one has no excuse."""
QUEUES = ("urgent", "default", "mail", CLEARED)
LEASE = 2.0
LONG_LEASE = 60.0  # where only servers are disrupted: the default, which outlasts a failover
CONCURRENCY = 4
KEYS = 2  # of each job
MOST_WAITING = 120
LONGEST_WITH_THE_LOCK = 0.1
"""Seconds that a handler takes which keeps everybody else from writing."""

COMMITTING = ("claim", "settle", "renew_leases", "run_in_session")
"""Functions in which workers commit."""

current_run: ContextVar[str | None] = ContextVar("current_run", default=None)

POISONED = 66
DIED_BEFORE_COMMIT = 77
GAVE_UP = 78

metadata = sa.MetaData()
orders = sa.Table("chaos_orders", metadata, sa.Column("id", sa.String(32), primary_key=True), sa.Column("producer", sa.String(40)))
pushes = sa.Table(
    "chaos_pushes",  # in the transaction of the push: a row here is a push that committed
    metadata,
    sa.Column("push", sa.String(32), primary_key=True),
    sa.Column("order_id", sa.String(32), nullable=False),
    sa.Column("job_id", sa.BigInteger()),  # of the holder of the key when created is false; unknown after push_many
    sa.Column("created", sa.Boolean(), nullable=False),
    sa.Column("unique_key", sa.String(190)),
    sa.Column("job", sa.String(30), nullable=False),
    sa.Column("queue", sa.String(20), nullable=False),
    sa.Column("kind", sa.String(20), nullable=False),
    sa.Column("max_attempts", sa.Integer(), nullable=False),
    sa.Column("due", sa.Double(), nullable=False),
    sa.Column("ordered_by", sa.String(20)),
    sa.Column("follows", sa.String(32)),  # the push of the link before
    sa.Column("batch", sa.String(32)),
    sa.Column("part", sa.String(10)),  # in that batch: member, success, failure or finish
    sa.Column("position", sa.Integer()),  # in a burst for one key, unless it is delayed
)
effects = sa.Table(
    "chaos_effects",  # in the transaction of a handler: a row here is a job that is done
    metadata,
    sa.Column("id", sa.String(32), primary_key=True),
    sa.Column("push", sa.String(32), nullable=False),
    sa.Column("attempt", sa.Integer(), nullable=False),
)
follow_ups = sa.Table(
    "chaos_follow_ups",  # in the transaction of the on_failure job: a row here is one such job
    metadata,
    sa.Column("id", sa.String(32), primary_key=True),
    sa.Column("push", sa.String(32), nullable=False),
    sa.Column("failure_of", sa.BigInteger()),
)


@dataclass(frozen=True, slots=True)
class Role:
    """
    Who an actor is.
    """

    name: str
    kind: str
    url: str
    seed: str
    folder: str
    may_die: bool = True
    is_serial: bool = False
    """A worker or a producer for `SERIAL_QUEUE` alone."""
    bursts_until: float = math.inf
    """When producers stop pushing to that queue."""


@dataclass(frozen=True, slots=True)
class Kind:
    """
    A temper of jobs: how frequent it is, how long its runs take, and how they end, by weight.
    """

    share: float
    pause: tuple[float, float]
    ends: dict[str, int]
    as_follower: bool = False
    """It behaves like this only as a follower in a series, and is `quick` otherwise."""


KINDS = {
    "instant": Kind(0, (0.0, 0.0), {"return": 1}),  # only in bursts
    "steady": Kind(40, (0.0, 0.2), {"return": 12, "raise": 1}),
    "flaky": Kind(15, (0.0, 0.2), {"return": 1, "raise": 1}),
    "stubborn": Kind(4, (0.0, 0.1), {"raise": 1}),
    "releasing": Kind(10, (0.0, 0.4), {"release": 3, "return": 2}),
    "failing": Kind(5, (0.0, 0.2), {"fail": 1, "return": 1}),
    "slow": Kind(16, (0.8, 2.8), {"return": 4, "raise": 3, "release": 2, "fail": 1}),
    "discarded": Kind(4, (0.0, 0.1), {"discard": 1}),
    "poison": Kind(1, (0.0, 0.3), {"die": 2, "return": 1}),
    # Only in bursts for one key.
    "quick": Kind(0, (0.0, 0.003), {"return": 150, "discard": 3, "raise": 2, "release": 1, "fail": 1}),
    "stumbling": Kind(0, (0.5, 1.0), {"raise": 1}, as_follower=True),  # older jobs become due meanwhile, and must not get its turn
    "lingering": Kind(0, (LEASE * 1.6, LEASE * 2), {"return": 1}, as_follower=True),  # outlasts a hold that is not renewed
    "fatal": Kind(0, (0.0, 0.0), {"die": 1000, "return": 1}, as_follower=True),  # at once, when its predecessor must be committed
}


LIMIT = 2
LIMITS = {"limited": {"limit": LIMIT}, "exclusive": {"lock": 1}, "limited-exclusive": {"limit": LIMIT, "lock": 1}}
LIMITS |= {"serial-limited": {"burst": 1}, "serial-limited-async": {"burst": 1}, "serial-shared": {"serial limit": LIMIT}}
"""The limits that each job needs a slot of, with their sizes. There is a `lock` for each account, and a `burst` for each burst."""
ACCOUNTS = 2
JOBS = {"plain": 32, "transactional": 13, "async-transactional": 13, "async": 13, "once": 8}
JOBS |= dict.fromkeys(("limited", "exclusive", "limited-exclusive"), 7)
"""How frequent each job is; `once` is not to be repeated after its worker has died."""

KEPT = ("transactional", "async", "once", "limited", "limited-exclusive", "serial-async")
"""Jobs with `keep`. Their result is the id of their run."""

Secret = Annotated[str, Sensitive]
ENCRYPTED = (FOLLOW_UP, "transactional", "async", "limited")
"""Jobs whose `kind` is a secret."""

WITH_ON_FAILURE = ("plain", "once", "transactional", "async", "limited-exclusive")

SHAPES = {"plain": 74, "chain": 14, "batch": 12}
"""How the jobs of a transaction belong together."""
BURST = ("instant",) * 120 + ("slow",) * 6 + ("steady",) * 20
"""No-op jobs make workers prefetch. The slow ones then block their slots, so that they have to return the rest."""
BURST_EVERY = 60  # transactions of a producer, on average
TENANTS = 3
LINES = 5  # keys of jobs that run in order

ORDERED_SERIAL = ("serial", "serial-async", "serial-transactional")
SERIAL_JOBS = {ORDERED_SERIAL: 4, ("serial-limited", "serial-limited-async"): 4, ("serial-shared",): 1}
"""The jobs of a burst for one key, by weight. They have names of their own, as only names whose runs are quick form series."""
SERIAL_QUEUE = "serial"
"""It has workers of its own: no series forms where slow jobs keep all slots busy."""
SERIAL_LENGTH = 40
SERIAL_DELAYED = 10  # the first jobs. They are claimed while a series runs, and only its hold keeps them out
LONGEST_SERIAL_DELAY = 12.0
SERIAL_EVERY = 5  # transactions of a producer, on average
MOST_SERIAL_WAITING = 90
PATIENCE = {"policy.settling.HANDOVER_SECONDS": 10.0, "policy.series.MAX_WAIT": 10.0, "pipeline.series.MAX_WAIT": LEASE * 1.5}
"""Most serial workers have these, so that series form on a busy machine too. Neither order nor limits may depend on them."""


def perform(role: Role, part: Callable[[Role], int]) -> None:
    """
    Be this actor until told to stop; never returns.
    """
    log = os.open(f"{role.folder}/{role.name}.log", os.O_CREAT | os.O_APPEND | os.O_WRONLY)
    os.dup2(log, 1)
    os.dup2(log, 2)
    threading.Thread(target=_end_with_parent, args=(os.getppid(),), daemon=True).start()
    code = GAVE_UP
    try:
        code = part(role)
    except BaseException:
        traceback.print_exc()
    sys.stderr.flush()
    os._exit(code)  # handlers that a second signal cut short may still be running in their threads


def _end_with_parent(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(1)
    os._exit(GAVE_UP)


class Journal:
    """
    What an actor tells, a line each. A file outlives the actor and any server.
    """

    def __init__(self, role: Role) -> None:
        self._file = os.open(f"{role.folder}/{role.name}.journal", os.O_CREAT | os.O_APPEND | os.O_WRONLY)

    def note(self, what: str, **facts: Any) -> None:
        os.write(self._file, json.dumps({"what": what, **facts}).encode() + b"\n")


def build_queue(source: Any, actor: str = "") -> tuple[Queue, dict[str, Job[[str, str], Any]]]:
    """
    The queue that the storm is about, and its jobs: they all do the same, each in its way.
    """
    keys = [key(1), key(2)]  # in the middle of a rotation: actors differ in their first key
    queue = Queue(source, prefix=PREFIX, encryption_keys=keys[:: -1 if sum(actor.encode()) % 2 else 1])
    backoff = Fixed(0.1)

    @queue.job(name=FOLLOW_UP, backoff=backoff, max_attempts=100)
    def follow_up(context: JobContext, session: Session, push: str, kind: Secret) -> None:
        session.execute(sa.insert(follow_ups).values(id=uuid.uuid4().hex, push=push, failure_of=context.failure_of))

    @queue.job(name="plain", backoff=backoff, on_failure=follow_up)
    def run(context: JobContext, push: str, kind: str) -> str:
        return Handler.here().run(context, push, kind)

    @queue.job(name="once", backoff=backoff, on_failure=follow_up, on_worker_lost="fail")
    def run_once(context: JobContext, push: str, kind: str) -> str:
        return Handler.here().run(context, push, kind)

    @queue.job(name="transactional", backoff=backoff, on_failure=follow_up)
    def run_in_session(context: JobContext, session: Session, push: str, kind: Secret) -> str:
        return Handler.here().run(context, push, kind, session)

    @queue.job(name="async", backoff=backoff, on_failure=follow_up)
    async def run_async(context: JobContext, push: str, kind: Secret) -> str:
        return await Handler.here().run_async(context, push, kind)

    @queue.job(name="async-transactional", backoff=backoff)
    async def run_in_async_session(context: JobContext, session: AsyncSession, push: str, kind: str) -> str:
        return await Handler.here().run_async(context, push, kind, session)

    lock = WithoutOverlapping(lambda context: account_of(str(context.arguments["push"])))

    @queue.job(name="limited", backoff=backoff, limit=LIMIT, limit_key=Key("shared"))
    def run_limited(context: JobContext, push: str, kind: Secret) -> str:
        return Handler.here().run(context, push, kind)

    @queue.job(name="exclusive", backoff=backoff, middleware=[lock])
    async def run_exclusive(context: JobContext, push: str, kind: str) -> str:
        return await Handler.here().run_async(context, push, kind)

    @queue.job(name="limited-exclusive", backoff=backoff, limit=LIMIT, limit_key=Key("shared"), middleware=[lock], on_failure=follow_up)
    def run_with_both(context: JobContext, session: Session, push: str, kind: str) -> str:
        return Handler.here().run(context, push, kind, session)

    per_burst: dict[str, Any] = {"limit": 1, "limit_key": lambda context: Key(burst_of(str(context.arguments["push"])))}
    jobs: list[Job[[str, str], Any]] = [
        queue.job(name=name, backoff=backoff, **options)(handler)
        for name, handler, options in (
            ("serial", _run_serial, {}),
            ("serial-async", _run_serial_async, {}),
            ("serial-transactional", _run_serial_in_session, {}),
            ("serial-limited", _run_serial, per_burst),
            ("serial-limited-async", _run_serial_async, per_burst),
            ("serial-shared", _run_serial, {"limit": LIMIT}),
        )
    ]
    jobs += [run, run_once, run_in_session, run_async, run_in_async_session]
    jobs += [run_limited, run_exclusive, run_with_both, *chunks.register(queue, lambda **facts: Handler.here().note_call(**facts))]
    for name in KEPT:
        queue.route(name, keep=7 * 86_400)
    return queue, {job.name: job for job in jobs}


def _run_serial(context: JobContext, push: str, kind: str) -> str:
    return Handler.here().run(context, push, kind)


def _run_serial_in_session(context: JobContext, session: Session, push: str, kind: str) -> str:
    return Handler.here().run(context, push, kind, session)


async def _run_serial_async(context: JobContext, push: str, kind: str) -> str:
    return await Handler.here().run_async(context, push, kind)


def burst_of(push: str) -> str:
    """
    The pushes of a burst for one key begin alike.
    """
    return push[:8]


def account_of(push: str) -> int:
    return ord(push[0]) % ACCOUNTS


def build_engine(url: str) -> sa.Engine:
    """
    The application's engine, as an application would make it.
    """
    options = {"connect_args": {"timeout": 15}} if url.startswith("sqlite") else {}
    return sa.create_engine(url, **options)


def worker_source(role: Role) -> Any:
    """
    What a worker's queue is configured with. Workers take turns: the URL, or an AsyncEngine on each driver.
    """
    url = sa.make_url(role.url)
    drivers = (None, *ASYNC_DRIVERS[url.get_backend_name()])
    driver = drivers[int(role.name.rpartition("-")[2]) % len(drivers)]
    return url if driver is None else create_async_engine(url.set(drivername=f"{url.get_backend_name()}+{driver}"))


# --- workers ----------------------------------------------------------------------------------------------------------


def work(role: Role) -> int:
    """
    Run a worker; its exit code.
    """
    logging.basicConfig(level=logging.INFO, format="%(asctime)s.%(msecs)03d %(message)s", datefmt="%H:%M:%S", stream=sys.stderr)
    queue, _ = build_queue(worker_source(role), role.name)
    journal = Journal(role)
    Handler.current = Handler(role, journal)

    sa.event.listen(sa.Engine, "handle_error", partial(note_conflict, journal))
    sa.event.listen(sa.Engine, "handle_error", partial(note_refusal, journal))

    logging.getLogger("sqlqueue").addFilter(partial(note_loss, journal))
    logging.getLogger("sqlqueue.jobs").addFilter(partial(note_settlement, journal))
    note_unanswered_claims(journal)
    maintenance.CLEAN_EVERY = 3.0  # workers find what dead ones have left, many times in a storm
    if role.may_die:  # or transactional jobs would be too far apart to pass a connection on
        connection_reuse.PING_AFTER_IDLE = 5.0
    number = int(role.name.rpartition("-")[2])
    if role.is_serial and number % 4:
        for name, seconds in PATIENCE.items():
            patch(f"sqlqueue._worker.{name}", seconds).start()
    queues = dict(zip(QUEUES, (4, 2, 1, 1), strict=True)) if number % 3 == 1 else QUEUES
    lease = LEASE if role.may_die else LONG_LEASE
    worker = Worker(queue, [SERIAL_QUEUE] if role.is_serial else queues, concurrency=CONCURRENCY, lease=lease)
    worker.name = role.name  # so that rows tell who had them
    return worker.run()


def note_loss(journal: Journal, record: logging.LogRecord) -> bool:
    """
    Note a delivery that the worker says it has lost. Listeners hear only of those that had started.
    """
    if "came too late" in record.getMessage():
        job_id, _, attempt, _ = record.args  # type: ignore[misc]
        journal.note("lost", job_id=job_id, attempt=attempt)
    return True


def note_unanswered_claims(journal: Journal) -> None:
    """
    The worker logs no job of a claim whose COMMIT got no answer, as it does not know whether it has them.
    """
    note_lost = OutcomeWriter.note_lost

    def noting(writer, deliveries):
        for delivery in deliveries:
            journal.note("unanswered", job_id=delivery.id, attempt=delivery.attempt)
        note_lost(writer, deliveries)

    patch.object(OutcomeWriter, "note_lost", noting).start()


def note_settlement(journal: Journal, record: logging.LogRecord) -> bool:
    if (message := record.getMessage()).startswith("returned "):
        journal.note("returned unstarted")
    elif message.startswith("retrying "):
        journal.note("retrying", job_id=vars(record)["job_id"], attempt=vars(record)["attempt"], written=time.time())
    return True


def note_refusal(journal: Journal, context: sa.engine.ExceptionContext) -> None:
    """
    Note a run whose transaction was refused by a former primary, or has lost its connection.
    """
    if (run := current_run.get()) is None:
        return
    error = context.sqlalchemy_exception
    if is_failover(error):
        journal.note("refused", run=run, refused=True)
    elif isinstance(context.original_exception, ConnectionError) or context.is_disconnect or (error and kind_of(error) is ErrorKind.LOST):
        journal.note("disconnected", run=run, disconnected=True)


def note_conflict(journal: Journal, context: sa.engine.ExceptionContext) -> None:
    """
    Count what fails at its COMMIT because of another transaction: on a cluster, mostly one of another node. Also count MySQL's
    error codes, and how the queue classifies them.
    """
    error = context.sqlalchemy_exception
    if context.statement is None and isinstance(error, DBAPIError) and kind_of(error) is ErrorKind.CONFLICT:
        callers = (frame.name for frame in reversed(traceback.extract_stack()))
        operation = next((name for name in callers if name in COMMITTING), "another")
        journal.note(f"conflicts at COMMIT: {operation}")
    elif isinstance(error, DBAPIError) and error.orig.args and isinstance(code := error.orig.args[0], int):
        journal.note(f"error {code} ({kind_of(error).name})")


@dataclass(frozen=True, slots=True)
class Fate:
    """
    How a run is going to end, and after how many seconds.
    """

    run: str
    end: str
    pause: float
    delay: float


class Handler:
    """
    What the jobs do in this process: leave a trace, take some time, and end in one of the ways in which handlers end.
    """

    current: ClassVar[Handler | None] = None

    def __init__(self, role: Role, journal: Journal) -> None:
        self._role = role
        self._journal = journal
        self._seen: Counter[tuple[str, int]] = Counter()

    @classmethod
    def here(cls) -> Handler:
        assert cls.current is not None
        return cls.current

    def run(self, context: JobContext, push: str, kind: str, session: Session | None = None) -> str:
        fate = self._enter(context, push, kind)
        if session is not None:
            self._take_effect(fate, context, push, session)
        time.sleep(self._pause(fate, session))
        self._leave(context, fate, kind)
        return fate.run

    async def run_async(self, context: JobContext, push: str, kind: str, session: AsyncSession | None = None) -> str:
        fate = self._enter(context, push, kind)
        try:
            if session is not None:
                await session.run_sync(partial(self._take_effect, fate, context, push))
            await asyncio.sleep(self._pause(fate, session))
        except asyncio.CancelledError:
            self._journal.note("left", run=fate.run, interrupted=time.time())
            raise
        self._leave(context, fate, kind)
        return fate.run

    def note_call(self, **facts: Any) -> None:
        self._journal.note("call", worker=self._role.name, **facts)

    def _pause(self, fate: Fate, session: Session | AsyncSession | None) -> float:
        return min(fate.pause, LONGEST_WITH_THE_LOCK) if session is not None and self._role.url.startswith("sqlite") else fate.pause

    def _enter(self, context: JobContext, push: str, kind: str) -> Fate:
        current_run.set(run := uuid.uuid4().hex)
        about = {"push": push, "job_id": context.id, "attempt": context.attempt, "worker": self._role.name}
        job = run_of(context)
        assert job is not None
        about["is_follower"] = is_follower = job.delivery.lead not in (None, context.id)
        self._journal.note("entered", run=run, **about, entered=time.time(), lease_left=job.held.lease_left)
        self._seen[push, context.attempt] += 1  # an attempt that was given back must be able to end differently
        dice = random.Random(f"{self._role.seed}/{push}/{context.attempt}/{self._role.name}/{self._seen[push, context.attempt]}")
        temper = KINDS["quick" if KINDS[kind].as_follower and not is_follower else kind]
        ends = {end: weight for end, weight in temper.ends.items() if end != "die" or self._role.may_die}
        (end,) = dice.choices(list(ends), list(ends.values()))
        return Fate(run, end, dice.uniform(*temper.pause), dice.uniform(0, 0.3))

    def _take_effect(self, fate: Fate, context: JobContext, push: str, session: Session) -> None:
        try:
            session.execute(sa.insert(effects).values(id=fate.run, push=push, attempt=context.attempt))
        except DBAPIError:
            self._journal.note("left", run=fate.run, outcome="raise", ended=time.time())
            raise

    def _leave(self, context: JobContext, fate: Fate, kind: str) -> None:
        if fate.end == "die":
            os._exit(POISONED)
        job = run_of(context)
        assert job is not None
        ended, lease_left = time.time(), job.held.lease_left
        self._journal.note("left", run=fate.run, outcome=fate.end, ended=ended, held_until=0.0 if job.held.lost else ended + lease_left)
        match fate.end:
            case "raise" if kind == "flaky":
                raise Retry(delay=fate.delay) from RuntimeError(f"the temper of {kind}")
            case "raise":
                raise RuntimeError(f"the temper of {kind}")
            case "release":
                raise Release(fate.delay)
            case "fail":
                raise Fail("for good")
            case "discard":
                raise Discard


# --- producers --------------------------------------------------------------------------------------------------------


def produce(role: Role) -> int:
    """
    Push until told to stop.
    """
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda number, frame: stop.set())
    producer = Producer(role)
    while not stop.is_set():
        producer.do_business()
    return 0


@dataclass(slots=True)
class Wish:
    """
    One job that an order asks for.
    """

    job: str
    kind: str
    max_attempts: int
    delay: float
    options: dict[str, Any]
    push: str
    follows: str | None = None
    batch: str | None = None
    part: str | None = None
    position: int | None = None


class Producer:
    """
    Pushes together with business rows, in transactions that end in different ways.
    """

    def __init__(self, role: Role) -> None:
        self._role = role
        self._transactions = 0
        self._dice = random.Random()
        self._engine = build_engine(role.url)
        self._queue, self._jobs = build_queue(self._engine, role.name)
        self._journal = Journal(role)

    def do_business(self) -> None:
        """
        One transaction, after a while.
        """
        self._transactions += 1
        self._dice = dice = random.Random(f"{self._role.seed}/{self._role.name}/{self._transactions}")
        time.sleep(dice.uniform(0, 0.15))
        (fate,) = dice.choices(("commit", "roll back", "die"), (80, 16, 2 if self._role.may_die else 0))
        has_time = time.time() < self._role.bursts_until
        if self._role.is_serial and not has_time:
            return
        is_serial = has_time and (self._role.is_serial or dice.randrange(SERIAL_EVERY) == 0)
        wishes = serial_burst(dice) if is_serial else self._wishes()
        try:
            if self._is_behind(is_serial=is_serial):
                return
            self._transact(wishes, fate)
        except (DBAPIError, LockTimeout) as error:  # committed or not: the rows that came with it will tell
            self._journal.note("failed transaction", error=type(getattr(error, "orig", error)).__name__)
            time.sleep(0.2)
            return
        if fate == "roll back":
            self._journal.note("rolled back", pushes=[wish.push for wish in wishes])

    def _wishes(self) -> list[Wish]:
        if self._dice.randrange(BURST_EVERY) == 0:
            options = {"queue": QUEUES[0], "priority": 5, "max_attempts": 5}
            kinds = self._dice.choice(([options], [options, *(options | {"fair_by": f"tenant-{n}"} for n in range(TENANTS))]))
            return [replace(self._wish(), kind=kind, max_attempts=5, delay=0.0, options=self._dice.choice(kinds)) for kind in BURST]
        return [self._wish() for _ in range(self._dice.choice((1, 1, 1, 2, 3)))]

    def _wish(self) -> Wish:
        dice = self._dice
        (job,) = dice.choices(list(JOBS), list(JOBS.values()))
        (kind,) = dice.choices(list(KINDS), [kind.share for kind in KINDS.values()])
        delay = dice.choice((0.0, 0.0, 0.0, dice.uniform(0, 2)))
        options: dict[str, Any] = {"queue": dice.choices(QUEUES, (3, 3, 3, 1))[0], "priority": dice.choice((-5, 0, 0, 5)), "delay": delay}
        options["max_attempts"] = attempts = dice.choice((1, 2, 3, 5))
        if dice.random() < 0.3:
            options["unique"] = f"key-{dice.randrange(KEYS)}"
        if dice.random() < 0.2:
            options["ordered_by"] = f"line-{dice.randrange(LINES)}"
        if dice.random() < 0.6:
            options["fair_by"] = f"tenant-{dice.randrange(TENANTS)}"
        return Wish(job, kind, attempts, delay, options, push=_new_id(dice))

    def _is_behind(self, *, is_serial: bool) -> bool:
        """
        Enough is waiting already: a backlog that grows is another test. Bursts for one key count apart, so that they displace nothing.
        """
        queue = tables_of(self._queue).jobs.c.queue
        alike = queue == SERIAL_QUEUE if is_serial else queue != SERIAL_QUEUE
        with self._engine.connect() as connection:
            waiting = connection.execute(sa.select(sa.func.count()).where(alike)).scalar_one()
        return bool(waiting > (MOST_SERIAL_WAITING if is_serial else MOST_WAITING))

    def _transact(self, wishes: list[Wish], fate: str) -> None:
        with Session(self._engine) as session:
            order = _new_id(self._dice)
            session.execute(sa.insert(orders).values(id=order, producer=self._role.name))
            (shape,) = self._dice.choices(list(SHAPES), list(SHAPES.values()))
            is_plain = shape == "plain" or len(wishes) in (len(BURST), SERIAL_LENGTH)
            rows = self._push(session, wishes) if is_plain else self._push_workflow(session, wishes, shape)
            session.execute(sa.insert(pushes), [row | {"order_id": order} for row in rows])
            if self._dice.random() < 0.15 and not self._role.is_serial:
                chunks.push_items(self._queue, self._jobs, session, self._dice)
            time.sleep(self._dice.choice((0, 0, 0, self._dice.uniform(0, 0.3))))
            if fate == "die":
                self._journal.note("died before its commit", pushes=[wish.push for wish in wishes])
                os._exit(DIED_BEFORE_COMMIT)
            if fate == "roll back":
                session.rollback()
            else:
                session.commit()

    def _push(self, session: Session, wishes: list[Wish]) -> list[dict[str, Any]]:
        now = time.time()
        if len(wishes) > 1 and not any("unique" in wish.options for wish in wishes):
            bound = [self._jobs[wish.job].options(**wish.options).bind(wish.push, wish.kind) for wish in wishes]
            written = self._queue.push_many(session, bound)
            assert written == len(wishes), f"push_many wrote {written} of {len(wishes)}"
            return [self._row(wish, now, None, True) for wish in wishes]
        rows = []
        for wish in wishes:
            pushed = self._jobs[wish.job].options(**wish.options).push(session, wish.push, wish.kind)
            rows.append(self._row(wish, now, pushed.id, pushed.created))
        return rows

    def _push_workflow(self, session: Session, wishes: list[Wish], shape: str) -> list[dict[str, Any]]:
        """
        Push the jobs as a chain, or as a batch whose last member is a chain.
        """
        now, dice = time.time(), self._dice
        wishes += [self._wish() for _ in range(dice.choice((1, 2, 3)))]
        links = wishes if shape == "chain" else wishes[-2:]
        for before, after in pairwise(links):
            after.follows = before.push
        callbacks = [self._wish() for _ in range(3)] if shape == "batch" else []
        for wish in (*links, *callbacks):
            wish.options.pop("unique", None)
        bound = {wish.push: self._jobs[wish.job].options(**wish.options).bind(wish.push, wish.kind) for wish in (*wishes, *callbacks)}
        whole = chain(*(bound[wish.push] for wish in links))
        if shape == "chain":
            whole.push(session)
        else:
            id = _new_id(dice)
            for wish, part in zip((*callbacks, *wishes), ("success", "failure", "finish", *["member"] * len(wishes)), strict=True):
                wish.batch, wish.part = id, part
            success, failure, finish = (bound[wish.push] for wish in callbacks)
            members: list[BoundJob | Chain] = [*(bound[wish.push] for wish in wishes[:-2]), whole]
            inner = batch(members, name=id, on_success=success, on_failure=failure, on_finish=finish)
            dice.choice((inner, batch([inner], name=id))).push(session)
        jobs, rows = tables_of(self._queue).jobs.c, []
        for wish in (*wishes, *callbacks):
            is_unique = "unique" in wish.options  # then only the table tells whether it was written
            job_id = session.scalar(sa.select(jobs.id).where(jobs.payload.contains(wish.push))) if is_unique else None
            rows.append(self._row(wish, now, job_id, job_id is not None or not is_unique))
        return rows

    def _row(self, wish: Wish, now: float, job_id: int | None, created: bool) -> dict[str, Any]:
        return {
            "push": wish.push,
            "job_id": job_id,
            "created": created,
            "unique_key": wish.options.get("unique"),
            "job": wish.job,
            "queue": wish.options["queue"],
            "kind": wish.kind,
            "max_attempts": wish.max_attempts,
            "due": now + wish.delay,
            "ordered_by": wish.options.get("ordered_by"),
            "follows": wish.follows,
            "batch": wish.batch,
            "part": wish.part,
            "position": wish.position,
        }


def serial_burst(dice: random.Random) -> list[Wish]:
    """
    Quick jobs for one order key or one limit, which workers lease in series. The odd ones come late, when series have formed.
    """
    (names,) = dice.choices(list(SERIAL_JOBS), list(SERIAL_JOBS.values()))
    burst, is_ordered = burst_of(_new_id(dice)), names == ORDERED_SERIAL
    names = dice.choice((names, (dice.choice(names),)))
    odd = (
        dice.choice((["stumbling"] * 4, ["stumbling", "stumbling", "fatal", "fatal"]))
        if is_ordered
        else ["stumbling", "stumbling", "lingering"]
    )
    kinds = dict(zip(dice.sample(range(SERIAL_DELAYED + 4, SERIAL_LENGTH - 3), len(odd)), odd, strict=True))
    wishes = []
    for position in range(SERIAL_LENGTH):
        delay = dice.uniform(0.3, LONGEST_SERIAL_DELAY) if position < SERIAL_DELAYED else 0.0
        (attempts,) = dice.choices((5, 2, 1), (50, 2, 1))
        options: dict[str, Any] = {"queue": SERIAL_QUEUE, "max_attempts": attempts, "delay": delay}
        options |= {"ordered_by": f"burst-{burst}"} if is_ordered else {}
        push, kind = burst + _new_id(dice)[len(burst) :], kinds.get(position, "quick")
        wishes.append(Wish(dice.choice(names), kind, attempts, delay, options, push, position=None if delay else position))
    return wishes


def _new_id(dice: random.Random) -> str:
    return f"{dice.getrandbits(128):032x}"


# --- an operator ------------------------------------------------------------------------------------------------------


def operate(role: Role) -> int:
    """
    Interfere with jobs, queues and batches until told to stop.
    """
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda number, frame: stop.set())
    dice = random.Random(f"{role.seed}/{role.name}")
    queue = build_queue(role.url, role.name)[0]
    movable = [name for name in QUEUES if name != CLEARED]
    operator = Operator(queue, dice, Journal(role).note, queues=(*QUEUES, SERIAL_QUEUE), cleared=CLEARED, movable=movable)
    while not stop.wait(dice.uniform(0.05, 0.4)):
        operator.act()
    operator.resume()
    return 0


# --- a writer who is in the way ---------------------------------------------------------------------------------------


def hold_the_lock(role: Role) -> int:
    """
    Keep SQLite's write lock for some seconds, now and then.
    """
    dice = random.Random(f"{role.seed}/{role.name}")
    engine = build_engine(role.url)
    while True:
        time.sleep(dice.uniform(3, 7))
        with contextlib.suppress(DBAPIError), engine.connect() as connection:
            connection.exec_driver_sql("BEGIN IMMEDIATE")
            time.sleep(dice.uniform(1, 3))
            connection.rollback()


PARTS: dict[str, Callable[[Role], int]] = {"worker": work, "producer": produce, "operator": operate, "locker": hold_the_lock}
