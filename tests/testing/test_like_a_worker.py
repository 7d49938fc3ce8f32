"""
A test that passes with `drain()` means the same in production: each situation runs under a real worker and under every kind of drain.
"""

import asyncio
import logging
import re
import sys
import time
from collections import Counter, defaultdict
from contextlib import asynccontextmanager, closing, suppress
from datetime import timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, Fail, Fixed, JobContext, Queue, RegistrationError, Release, Worker, batch, chain
from sqlqueue.events import DeliveryEvent, JobFailed
from sqlqueue.middleware import RateLimited, WithoutOverlapping
from sqlqueue.testing import Clock
from tests.support.async_drivers import ASYNC_DRIVERS
from tests.support.internals import tables_of
from tests.support.producers import ORDERS, Order, make_orders, order_ids
from tests.support.relay import Scripted
from tests.support.rows import put

pytestmark = [pytest.mark.any_database, pytest.mark.integration]

LATER = 3600
COMPARED = {
    "jobs": "name payload attempts last_error reserved_by checkpoint",
    "failed": "name payload attempts reason error_class error_message checkpoint",
    "finished": "name state attempts result progress",
    "batches": "total pending failed skipped",
    "keys": "key",
    "turns": "key",
    "stored_schedules": "name error skip_reason",
}


class Shop:
    """An application, and all that can be seen of its jobs."""

    def __init__(self, url, engine, observer):
        self.url, self.engine, self.observer = url, engine, observer
        self.queue, self.notes, self.events = None, [], defaultdict(list)
        self.configure()
        make_orders(observer)
        with observer.connect() as connection:
            for table in (*tables_of(self.queue).all, ORDERS):
                connection.execute(table.delete())

    def configure(self, **options):
        self.close()
        self.queue = Queue(self.url, max_attempts=2, backoff=Fixed(LATER), **options)
        self.queue.on(DeliveryEvent)(lambda event: self.events[event.id].append((event.name, type(event).__name__)))

    def close(self):
        if self.queue is not None:
            self.queue.close()

    def job(self, handler=None, **options):
        return self.queue.job(name=handler.__name__, **options)(handler) if handler else lambda handler: self.job(handler, **options)

    def push(self, *work):
        with self.queue.begin() as session:
            return [bound.push(session).id for bound in work]

    def seen(self, records):
        rows = {}
        with self.observer.connect() as connection:
            for name, columns in COMPARED.items():
                found = connection.execute(sa.select(*getattr(tables_of(self.queue), name).c[*columns.split()]))
                rows[name] = Counter(without_numbers(re.sub(r"/wait/\d+", "/wait/", str(row))) for row in found)
        # A worker announces its start and its end, and on a busy machine returns prefetched jobs.
        lines = [
            record for record in records if not re.search(r"^sqlqueue \d|^registered jobs|^stopped \(|\breturned\b", record.getMessage())
        ]
        return rows | {
            "orders": order_ids(self.observer),
            "notes": self.notes,
            "events": sorted(self.events.values()),
            "log": Counter(
                (record.name, record.levelname, without_numbers(record.getMessage()), record.exc_info and record.exc_info[0])
                for record in lines
            ),
            "statistics": sorted((row.name, row.done, row.failed, row.retried) for row in self.queue.job_stats()),
        }


def without_numbers(text):
    """Ids, durations, times and the names of workers differ from run to run, and so does the SQL of drivers."""
    text = re.sub(r"\[SQL: .*?\]", "", text)
    ids = r"(?<=job )\d+|(?<=[a-z] )\d+(?= [a-z_]+[,:\s])|[0-9a-f-]{36}"
    return re.sub(ids + r"|\d+\.\d+(?= ?s)|\d{4}-\d\d-\d\d[ T][\d:.+]+|\S+:\d+:[0-9a-f]{6}", "N", text)


# --- who runs the jobs


def on_an_engine(shop):
    shop.queue.drain(shop.engine)


def in_a_session(shop):
    with Session(shop.engine) as session:
        shop.queue.drain(session)
        session.commit()


def on_a_connection(shop):
    with shop.engine.connect() as connection:
        shop.queue.drain(connection)
        connection.commit()


def awaited(opening):
    async def drain(shop):
        name = shop.engine.dialect.name
        engine = create_async_engine(shop.engine.url.set(drivername=ASYNC_DRIVERS[name][0]), poolclass=sa.NullPool)
        if opening in (None, "engine"):
            await shop.queue.drain_async(opening and engine)
        else:
            async with opening(engine) as target:
                await shop.queue.drain_async(target)
                await target.commit()

    return lambda shop: asyncio.run(drain(shop))


DRAINS = {
    "drain()": lambda shop: shop.queue.drain(),
    "drain(engine)": on_an_engine,
    "drain(session)": in_a_session,
    "drain(connection)": on_a_connection,
    "drain_async()": awaited(None),
    "drain_async(engine)": awaited("engine"),
    "drain_async(session)": awaited(AsyncSession),
    "drain_async(connection)": awaited(AsyncConnection),
}
SYNC_TRANSACTIONS = ("drain(session)", "drain(connection)")
TRANSACTIONS = (*SYNC_TRANSACTIONS, "drain_async(session)", "drain_async(connection)")
SITUATIONS = []


def situation(*cases, but_not=()):
    """Add a function that registers and pushes jobs, once for each case. The guide lists the reasons for `but_not`."""

    def add(prepare):
        for case in cases or [None]:
            name = f"{prepare.__name__}: {case}" if case else prepare.__name__
            SITUATIONS.append(pytest.param(prepare, [case] if case else [], but_not, id=name.replace("_", " ")))

    return add


# --- outcomes


@situation()
def every_outcome(shop):
    errors = {"raise": ValueError("no"), "exit": SystemExit(1), "release": Release(LATER), "fail": Fail("no"), "discard": Discard()}

    @shop.job(keep=LATER)
    def end(how: str) -> str:
        if how in errors:
            raise errors[how]
        return how

    shop.push(*map(end.bind, ["return", *errors]), end.options(max_attempts=1).bind("raise"))


@situation()
def rows_that_cannot_run(shop):
    @shop.job
    def note(number: int) -> None:
        shop.notes.append(number)

    shop.queue.on(JobFailed)(lambda event: shop.notes.append(event.reason))
    for row in ({"payload": "[]"}, {"attempts": 5}, {"payload": '{"number": "one"}'}, {"name": "unknown"}):
        put(shop.observer, shop.queue, **{"name": "note", **row})
    shop.push(note.options(deadline=0).bind(1))


@situation()
def jobs_of_a_dead_worker(shop):
    @shop.job
    def again() -> None: ...

    @shop.job(on_worker_lost="fail")
    def once() -> None: ...

    shop.push(again.bind(), again.bind(), once.bind())
    while shop.queue.claim():
        pass
    Clock(shop.queue).advance(minutes=5)


@situation()
def a_row_that_the_database_refuses(shop):
    if shop.engine.dialect.name != "sqlite":
        pytest.skip("the trigger is written for SQLite")

    @shop.job
    def note(number: int) -> None:
        shop.notes.append(number)

    shop.push(*map(note.bind, range(3)))
    refuse = "BEFORE UPDATE ON sqlqueue_jobs WHEN old.payload LIKE '%1%' BEGIN SELECT RAISE(ABORT, 'refused'); END"
    with shop.observer.connect() as connection:
        connection.exec_driver_sql(f"CREATE TRIGGER IF NOT EXISTS refuse {refuse}")


@situation("plain", "transactional")
def a_timeout(shop, kind):
    def plain() -> None:
        while True:
            time.sleep(0.01)

    def transactional(session: Session) -> None:
        session.execute(ORDERS.insert().values(id=1))
        plain()

    @shop.job
    def next_one(session: Session) -> None:
        session.add(Order(id=2))

    shop.push(shop.job(plain if kind == "plain" else transactional, timeout=0.2).bind(), next_one.bind())


@situation()
def progress_and_renewal(shop):
    @shop.job(keep=LATER)
    def plain(context: JobContext) -> None:
        context.progress(1, 2)
        shop.notes.append((context.renew(), context.lost, context.stopping))

    @shop.job
    def transactional(context: JobContext, session: Session) -> None:
        session.execute(ORDERS.insert().values(id=1))
        shop.notes.append(context.renew())

    shop.push(plain.bind(), transactional.bind())


@situation()
def middleware_and_limits(shop):
    @shop.job(middleware=[WithoutOverlapping("a"), RateLimited(1, per=LATER)], limit=1)
    def limited() -> None: ...

    @shop.job(unique=True, unique_until="started")
    def unique() -> None: ...

    shop.push(limited.bind(), limited.bind(), unique.bind())


@situation()
def order_keys_chains_and_batches(shop):
    @shop.job(max_attempts=1)
    def step(name: str) -> None:
        if name == "bad":
            raise ValueError(name)

    ordered = step.options(ordered_by="a")
    shop.push(ordered.bind("one"), ordered.bind("bad"), ordered.bind("two"), chain(step.bind("first"), step.bind("bad"), step.bind("last")))
    shop.push(batch([step.bind("member"), step.bind("bad")], on_success=step.bind("success"), on_failure=step.bind("failure")))


@situation()
def a_chunk_with_a_bad_item(shop):
    @shop.queue.chunked(name="index", size=10)
    def index(numbers: list[int]) -> None:
        shop.notes.append(numbers)
        if 2 in numbers:
            raise ValueError("two")

    shop.push(*map(index.bind, range(4)))


@situation()
def a_broker_that_is_away(shop):
    broker = Scripted()
    broker.answer = broker.be_away
    shop.push(shop.queue.relay("events", broker, backoff=Fixed(LATER)).bind("topic", 1))


# --- operators and schedules


@situation()
def a_paused_queue(shop):
    @shop.job
    def note(what: str) -> None:
        shop.notes.append(what)

    shop.push(note.options(queue="mail").bind("paused"), note.bind("open"))
    shop.queue.pause("mail")


@situation()
def a_cancelled_job_and_batch(shop):
    @shop.job
    def note(what: str) -> None:
        shop.notes.append(what)

    job, group = shop.push(note.bind("job"), batch([note.bind("member")], on_finish=note.bind("end")))
    shop.queue.cancel(job)
    shop.queue.batches.cancel(group)


@situation()
def stored_schedules(shop):
    @shop.job
    def note(what: str) -> None:
        shop.notes.append(what[:10])

    with shop.queue.begin() as session:
        for name in ("due", "paused", "damaged", "large" * 100):
            shop.queue.schedules.set(session, name[:10], "@yearly", note.bind(name), catch_up=True)
    table = tables_of(shop.queue).stored_schedules
    with shop.observer.connect() as connection:
        connection.execute(table.update().where(table.c.name == "damaged").values(payload="{"))
    shop.queue.schedules.pause("paused")
    due = shop.queue.schedules.get("due")
    Clock(shop.queue).advance(due.next_at - due.seen_at + timedelta(hours=1))
    shop.configure(max_payload=400)
    shop.job(note.function)


# --- transactional handlers

MISTAKES = {
    "none": lambda session: None,
    "with session": lambda session: session.__exit__(None, None, None),
    "close": lambda session: session.close(),
    "commit": lambda session: session.commit(),
    "rollback": lambda session: session.rollback(),
    "commit and close": lambda session: (session.commit(), session.close()),
    "commit and raise": lambda session: (session.commit(), 1 / 0),
    "begin": lambda session: session.begin(),
    "raise": lambda session: 1 / 0,
    "a duplicate at the last flush": lambda session: (session.expunge_all(), session.add(Order(id=1))),
    "an error before the commit": lambda session: sa.event.listen(session, "before_commit", lambda session: 1 / 0),
    "an error after the commit": lambda session: sa.event.listen(session, "after_commit", lambda session: 1 / 0),
}


@situation(*MISTAKES)
def a_session(shop, mistake):
    @shop.job
    def follow() -> None:
        shop.notes.append("followed")

    @shop.job
    def write(session: Session) -> None:
        session.add(Order(id=1))
        session.flush()
        follow.push(session)
        MISTAKES[mistake](session)

    shop.push(write.bind())


@situation("none", "close", "commit and raise", but_not=SYNC_TRANSACTIONS)
def an_async_session(shop, mistake):
    @shop.job
    async def write(session: AsyncSession) -> None:
        await session.execute(ORDERS.insert().values(id=1))
        await session.run_sync(MISTAKES[mistake])

    shop.push(write.bind())


@situation("none", "begin", "raise")
def a_connection(shop, mistake):
    @shop.job
    def follow() -> None: ...

    @shop.job
    def write(connection: sa.Connection) -> None:
        connection.execute(ORDERS.insert().values(id=1))
        follow.push(connection)
        MISTAKES[mistake](connection)

    shop.push(write.bind())


@situation()
def a_scoped_session_that_is_removed(shop):
    shop.configure(session_factory=(scoped := scoped_session(sessionmaker(shop.engine))))

    @shop.job
    def write(session: Session) -> None:
        scoped.add(Order(id=1))
        scoped.remove()

    shop.push(write.bind())


@situation("Session", "Connection")
def savepoints_and_checkpoints(shop, kind):
    def write(context: JobContext, own) -> None:
        own.execute(ORDERS.insert().values(id=1))
        context.checkpoint(1)
        with suppress(sa.exc.IntegrityError), own.begin_nested():
            own.execute(ORDERS.insert().values(id=1))
        own.execute(ORDERS.insert().values(id=2))
        with own.begin_nested():
            context.checkpoint(2)

    def push_in_a_savepoint(own) -> None:
        with own.begin_nested():
            job.options(delay=LATER).push(own)

    for handler in (write, push_in_a_savepoint):
        handler.__annotations__["own"] = Session if kind == "Session" else sa.Connection
        shop.push((job := shop.job(handler)).bind())


# --- async handlers and the start of a worker


@situation()
def a_lifespan(shop):
    loops = set()

    @asynccontextmanager
    async def lifespan():
        shop.notes.append("opened")
        loops.add(asyncio.get_running_loop())
        yield
        shop.notes.append(f"closed after {len(loops)} loop")

    shop.configure(lifespan=lifespan)

    @shop.job
    async def call() -> None:
        loops.add(asyncio.get_running_loop())

    shop.push(*[call.bind()] * 3)


@situation()
def a_module_that_the_queue_imports(shop):
    shop.configure(imports=["lazy_jobs"])
    sys.modules.pop("lazy_jobs", None)
    sys.modules["lazy_shop"] = shop  # which that module imports from
    put(shop.observer, shop.queue, name="lazy", payload="{}")


@situation()
def a_job_that_keeps_a_worker_from_starting(shop):
    @shop.job
    def broken(order: Unknown) -> None: ...  # noqa: F821  # the mistake

    put(shop.observer, shop.queue, name="another")


LAZY_JOBS = """
from lazy_shop import job, notes

@job
async def lazy() -> None:
    notes.append("awaited")
"""


@pytest.mark.parametrize(("prepare", "case", "but_not"), SITUATIONS)
def test_a_drain_ends_like_a_worker(queue, database, engine, observer, *, caplog, tmp_path, prepare, case, but_not):
    (tmp_path / "lazy_jobs.py").write_text(LAZY_JOBS)
    sys.path.insert(0, str(tmp_path))
    caplog.set_level(logging.INFO, "sqlqueue")

    def seen_under(run):
        with closing(Shop(database.url, engine, observer)) as shop:
            prepare(shop, *case)
            caplog.clear()
            try:
                run(shop)
            except RegistrationError as error:
                shop.notes.append(str(error))
            return shop.seen(caplog.records)

    expected = seen_under(lambda shop: Worker(shop.queue, concurrency=1, stop_when_empty=True).run())
    assert expected["events"] or expected["notes"]
    for name, drain in DRAINS.items():
        if name not in but_not:
            assert seen_under(drain) == expected, name
