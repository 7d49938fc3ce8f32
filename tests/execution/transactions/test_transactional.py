"""
Handlers that are handed a session: what they write and the job's completion are one transaction.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from types import FunctionType
from typing import TYPE_CHECKING, Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.exc import DBAPIError, IntegrityError
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from sqlqueue import Discard, Fail, Fixed, JobContext, Queue, Reason, RegistrationError, Release, Worker, current_job
from sqlqueue.middleware import CallNext
from tests.support.effects import EFFECTS, Base, Effect, effects, steal, write
from tests.support.internals import database_of, own_database, run_of, tables_of
from tests.support.rows import (
    Trap,
    apply_and_lose,
    at_commit,
    at_statement,
    can_lock_rows,
    conflicts,
    expire,
    keys_in,
    listening,
    lose,
    raising,
    raising_at_commit,
    statements_of,
)
from tests.support.servers import Database, Server
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, ends, eventually, failures, jobs, make_due, push, work_off, work_off_in_threads, working

__all__ = ["effects"]  # a fixture

if TYPE_CHECKING:
    from sqlalchemy.orm import Session as OnlyForTypeCheckers

LEASE = 15.0


class OwnSession(Session):
    pass


class Strange(BaseException):
    pass


@pytest.fixture(params=[Session, sa.Connection], ids=["session", "connection"])
def kind(request: pytest.FixtureRequest) -> Any:
    """What a handler may write in."""
    return request.param


def taking(kind: Any, handler: Any) -> Any:
    """The same handler, with a `session` of this kind."""
    other = FunctionType(handler.__code__, handler.__globals__, handler.__name__, handler.__defaults__, handler.__closure__)
    other.__annotations__ = {**handler.__annotations__, "session": kind}
    return other


def run(queue: Queue, handler: Callable[..., object], *, kind: Any = None, factory: Any = None, **options: Any) -> dict[str, int]:
    """Register a job, push it, and work the queue off, with sessions from this factory; how often it ended how."""
    decorate: Any = queue.job
    handler = handler if kind is None else taking(kind, handler)
    decorate(name="tested", **({"max_attempts": 2, "backoff": Fixed(3600)} | options))(handler)
    push(queue, "tested")
    if factory is not None:
        queue._database.sessions.factory = factory
    return work_off(queue, concurrency=1).counts


def run_again(queue: Queue, observer: Engine) -> dict[str, int]:
    make_due(observer, queue)
    return work_off(queue, concurrency=1).counts


def at(engine: Engine, level: str) -> Callable[[], Session]:
    return sessionmaker(engine.execution_options(isolation_level=level))


# --- together or not at all --------------------------------------------------------------------------------------------


def test_what_the_handler_writes_is_committed_with_the_job(queue: Queue, observer: Engine, effects: Any) -> None:
    seen: list[tuple[int, list[str], int]] = []

    @queue.job(name="write")
    def handler(context: JobContext, session: Session, number: int, *, note: str) -> None:
        write(session, f"{note} {number}")
        seen.append((context.attempt, effects(), len(jobs(observer, queue))))

    with queue.begin() as session:
        handler.push(session, 1, note="order")
    assert work_off(queue).counts == {"done": 1}
    assert seen == [(1, [], 1)]
    assert effects() == ["order 1"]
    assert jobs(observer, queue) == []


@pytest.mark.sampled
@pytest.mark.parametrize("error", [ValueError("no"), Strange("no"), SystemExit(3)])
def test_a_handler_that_raises_has_written_nothing(queue: Queue, kind: Any, observer: Engine, effects: Any, error: BaseException) -> None:
    queue.job(name="next")(lambda: None)

    def handler(context: JobContext, session: Session) -> None:
        write(session)
        queue.push_named(session, "next", {}, delay=3600)
        if context.attempt == 1:
            raise error

    assert run(queue, handler, kind=kind) == {"retrying": 1}
    (job,) = jobs(observer, queue)
    assert (job["name"], job["attempts"], type(error).__name__ in job["last_error"]) == ("tested", 1, True)
    assert effects() == []
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["written"]
    assert [job["name"] for job in jobs(observer, queue)] == ["next"]


def test_on_its_last_attempt_it_fails_and_has_written_nothing(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(session: Session) -> None:
        write(session)
        raise ValueError("no")

    assert run(queue, handler, max_attempts=1) == {"failed": 1}
    assert [row["reason"] for row in failures(observer, queue)] == [Reason.EXCEPTION]
    assert effects() == []


@pytest.mark.sampled
@pytest.mark.integration
@pytest.mark.parametrize("how", ["raised", "returned"])
@pytest.mark.parametrize(
    ("outcome", "status", "left"), [(Release(3600), "released", 1), (Fail("no"), "failed", 0), (Discard(), "discarded", 0)]
)
def test_another_outcome_rolls_back_whether_raised_or_returned(
    queue: Queue, kind: Any, observer: Engine, effects: Any, how: str, outcome: Exception, status: str, left: int
) -> None:
    def handler(session: Session) -> Exception:
        write(session)
        if how == "raised":
            raise outcome
        return outcome

    assert run(queue, handler, kind=kind) == {status: 1}
    assert len(jobs(observer, queue)) == left
    assert len(failures(observer, queue)) == (status == "failed")
    assert effects() == []


@pytest.mark.sampled
def test_one_statement_beside_the_handler_s_own_where_nothing_gets_in_the_way(
    queue: Queue, kind: Any, engine: Engine, effects: Any
) -> None:
    for name in ("warm", "tested"):
        queue.job(name=name)(taking(kind, write))
    push(queue, "warm")
    work_off(queue)
    with engine.begin() as connection:
        connection.execute(EFFECTS.delete())
    push(queue, "tested")
    with statements_of(engine) as statements:
        assert work_off(queue, concurrency=1).counts == {"done": 1}
    words = [statement.split()[0] for statement, _ in statements]
    # On SQLite the write lock is taken first.
    assert words == ["INSERT", "DELETE"] if can_lock_rows(engine) else ["UPDATE", "INSERT", "DELETE"]


def test_run_once_and_limits_count_them(queue: Queue, effects: Any) -> None:
    numbers = iter(range(10))

    def handler(session: Session) -> None:
        write(session, str(next(numbers)))

    queue.job(name="tested")(handler)
    push(queue, "tested", 5)
    worker = Worker(queue)
    assert worker.run_once()
    assert worker.summary is not None
    assert worker.summary.counts == {"done": 1}
    assert work_off(queue, max_jobs=2).counts == {"done": 2}
    assert work_off(queue).counts == {"done": 2}
    assert len(effects()) == 5


# --- what the session is ------------------------------------------------------------------------------------------------


def test_it_does_not_begin_when_the_job_was_lost_while_a_connection_was_waited_for(queue: Queue, engine: Engine, observer: Engine) -> None:
    if not database_of(observer.dialect).locks_rows:
        pytest.skip("its transaction has locked the database, and found the job in its place")
    losing = iter([True, False])
    ran: list[int] = []

    def lose(context: JobContext, call_next: CallNext) -> object:
        with listening(engine, "engine_connect", lambda connection: setattr(run_of(context).held, "lost", next(losing))):
            return call_next()

    @queue.job(name="late", max_attempts=1, middleware=[lose])
    def late(context: JobContext, session: Session) -> None:
        ran.append(context.attempt)

    push(queue, "late")
    assert work_off(queue, max_jobs=1).counts == {"retrying": 1}
    assert (ran, jobs(observer, queue)[0]["attempts"]) == ([], 0)
    make_due(observer, queue)
    assert work_off(queue).counts == {"done": 1}
    assert ran == [1]


def test_it_comes_from_the_session_factory(queue: Queue, engine: Engine, effects: Any) -> None:
    queue.configure(engine, session_factory=sessionmaker(engine, info={"made": True}))
    made: list[Any] = []

    def handler(session: OwnSession) -> None:
        made.append(session.info)
        write(session)

    assert run(queue, handler) == {"done": 1}
    assert made == [{"made": True}]
    assert effects() == ["written"]


def test_without_a_factory_it_is_of_the_annotated_class(queue: Queue, effects: Any) -> None:
    made: list[Session] = []

    def handler(session: OwnSession) -> None:
        made.append(session)
        write(session)

    assert run(queue, handler) == {"done": 1}
    assert type(made[0]) is OwnSession
    assert not made[0].in_transaction()
    assert effects() == ["written"]


def test_a_queue_with_a_url_makes_an_engine_of_its_own(queue: Queue, database: Database, effects: Any) -> None:
    with_url = Queue(database.url)
    assert run(with_url, write_once) == {"done": 1}
    assert effects() == ["written"]
    with_url._database.sessions.new_session().get_bind().engine.dispose()
    with_url.close()


def write_once(session: Session) -> None:
    write(session)


def test_a_session_that_does_not_begin_by_itself(queue: Queue, engine: Engine, effects: Any) -> None:
    queue.configure(engine, session_factory=sessionmaker(engine, autobegin=False))
    assert run(queue, write_once) == {"done": 1}
    assert effects() == ["written"]


def test_what_was_left_in_a_scoped_session_is_not_committed(queue: Queue, engine: Engine, effects: Any) -> None:
    scoped = scoped_session(sessionmaker(engine))
    queue.configure(engine, session_factory=scoped)
    if can_lock_rows(engine):  # a file would stay locked
        queue.job(name="first")(lambda: write(scoped(), "left behind"))
        push(queue, "first")
    else:
        queue.job(name="first")(lambda: scoped().add(Effect(note="left behind")))
        push(queue, "first")
    assert run(queue, write_once) == {"failed": 1, "done": 1}
    assert effects() == ["written"]


@pytest.mark.sampled
@pytest.mark.parametrize("made", [scoped_session, object])
def test_a_factory_may_make_a_scoped_session_and_nothing_that_is_no_session(
    queue: Queue, engine: Engine, observer: Engine, effects: Any, made: Any
) -> None:
    good = made is scoped_session
    counts = run(queue, write_once, factory=lambda: scoped_session(sessionmaker(engine)) if good else made())
    assert counts == {"done" if good else "retrying": 1}
    assert effects() == (["written"] if good else [])
    assert good or "TypeError: session_factory must return a Session, got object" in jobs(observer, queue)[0]["last_error"]


def test_the_annotation_decides(queue: Queue) -> None:
    def by_text(session: "Session", number: int) -> None: ...  # noqa: UP037

    def never_defined(session: OnlyForTypeCheckers, number: int) -> None: ...

    def second(context: "JobContext", it: "OwnSession", number: int) -> None: ...  # noqa: UP037

    def no_session(number: int) -> None: ...

    globals().pop("OnlyForTypeCheckers", None)
    signatures = [queue.job(name=function.__name__)(function).signature for function in (by_text, second, no_session)]
    assert [signature.session_type for signature in signatures] == [Session, OwnSession, None]
    with pytest.raises(RegistrationError, match=r"never_defined: parameter 'session': its annotation cannot be resolved"):
        queue.job(name="never")(never_defined).signature.resolve()


def test_a_class_that_is_only_known_to_type_checkers_is_known_by_its_name(queue: Queue) -> None:
    names: dict[str, Any] = {}
    exec("def handler(session: 'orm.Session', number: int) -> None: ...", names)
    signature = queue.job(name="tested")(names["handler"]).signature
    assert signature.encode((5,), {}) == {"number": 5}
    assert signature.session_type is Session


def test_a_class_of_the_same_name_that_is_defined_later_is_an_argument(queue: Queue) -> None:
    names: dict[str, Any] = {}
    exec("def handler(it: 'Session', number: int) -> None: ...", names)
    signature = queue.job(name="tested")(names["handler"]).signature
    names["Session"] = str
    assert signature.encode(("a", 5), {}) == {"it": "a", "number": 5}
    assert signature.session_type is None


def test_what_cannot_be_served_is_refused(queue: Queue) -> None:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession

    class OwnAsyncSession(AsyncSession):
        pass

    def asynchronous(session: AsyncSession) -> None: ...

    def derived(context: JobContext, session: OwnAsyncSession) -> None: ...

    derived.__annotations__["session"] = OwnAsyncSession

    asynchronous.__annotations__["session"] = AsyncSession

    def on_a_connection(connection: AsyncConnection) -> None: ...

    on_a_connection.__annotations__["connection"] = AsyncConnection

    async def coroutine(session: Session) -> None: ...

    async def coroutine_on_a_connection(connection: sa.Connection) -> None: ...

    def too_late(number: int, session: Session) -> None: ...

    def before_the_context(session: Session, context: JobContext) -> None: ...

    def twice(session: Session, other: Session) -> None: ...

    def by_name(*, session: Session) -> None: ...

    refused: list[tuple[Any, str]] = [
        (asynchronous, "a plain handler takes a Session or Connection"),
        (derived, "a plain handler takes a Session or Connection"),
        (on_a_connection, "a plain handler takes a Session or Connection"),
        (coroutine, "an async def handler takes an AsyncSession or AsyncConnection, not Session"),
        (coroutine_on_a_connection, "an async def handler takes an AsyncSession or AsyncConnection, not Connection"),
        (too_late, "parameter 'session': a session or Connection must be the first parameter, or follow the context, taken by position"),
        (before_the_context, "parameter 'context': the context must be the first parameter"),
        (twice, "parameter 'other': a session or Connection must be the first parameter"),
        (by_name, "parameter 'session': a session or Connection must be the first parameter"),
    ]
    for function, words in refused:
        with pytest.raises(RegistrationError, match=words):
            queue.job(name="tested")(function)


def test_a_direct_call_passes_on_what_it_is_given(queue: Queue, engine: Engine) -> None:
    seen: list[Any] = []
    plain = queue.job(name="plain")(lambda session, number: seen.append((session, number)))

    @queue.job(name="both")
    def both(context: JobContext, session: Session, number: int) -> None:
        seen.append((context.attempt, session, number))

    with Session(engine) as session:
        plain(session, 1)
        both(session, 2)
        both(session, number=3)
        assert seen == [(session, 1), (1, session, 2), (1, session, 3)]


@pytest.mark.sampled
def test_a_session_in_autocommit_is_refused_and_writes_nothing(
    queue: Queue, kind: Any, engine: Engine, observer: Engine, effects: Any, caplog: pytest.LogCaptureFixture
) -> None:
    assert run(queue, write_once, kind=kind, factory=at(engine, "AUTOCOMMIT")) == {"retrying": 1}
    assert "the handler's session is not transactional" in caplog.text
    assert jobs(observer, queue)[0]["attempts"] == 0
    assert effects() == []


def test_a_session_that_sends_the_queue_s_tables_elsewhere_is_refused(queue, engine, observer, effects, caplog):
    elsewhere = engine.execution_options()
    assert run(queue, write_once, factory=sessionmaker(engine, binds={tables_of(queue).jobs: elsewhere})) == {"retrying": 1}
    assert "two transactions could not commit together" in caplog.text
    assert jobs(observer, queue)[0]["attempts"] == 0
    assert effects() == []


def test_a_session_on_another_database_cannot_complete_the_job(
    queue: Queue, observer: Engine, fresh_database: Database, effects: Any
) -> None:
    other = sa.create_engine(fresh_database.url)
    queue.metadata.create_all(other)
    Base.metadata.create_all(other)
    assert run(queue, write_once, factory=lambda: Session(other)) == {"retrying": 1}
    assert jobs(observer, queue)[0]["attempts"] == 0
    with other.connect() as connection:
        assert connection.scalar(sa.select(sa.func.count()).select_from(EFFECTS)) == 0
    other.dispose()


# --- the fence -----------------------------------------------------------------------------------------------------------


@pytest.mark.sampled
def test_a_job_that_somebody_else_holds_by_now_takes_no_effect(
    queue: Queue, kind: Any, observer: Engine, engine: Engine, effects: Any
) -> None:
    """On SQLite nobody can take it while the handler holds the write lock: it lets go of it."""

    def handler(session: Session) -> None:
        if not can_lock_rows(engine):
            session.commit()
        steal(queue, observer)
        write(session)

    assert run(queue, handler, kind=kind) == {"lost": 1}
    assert effects() == []
    assert [job["reserved_token"] is not None for job in jobs(observer, queue)] == [True]


def after_a_conflict(queue: Queue) -> None:
    """The job has failed once, and its next run locks its row."""
    (delivery,) = queue.claim()
    delivery.findings = delivery.findings._replace(needs_lock=True)
    queue.release(delivery, error="SerializationFailure")


@pytest.mark.sampled
@pytest.mark.parametrize("gone", ["stolen", "deleted"])
def test_a_job_that_is_not_ours_before_it_starts_does_not_run_where_its_row_is_locked_first(
    queue: Queue, observer: Engine, effects: Any, gone: str
) -> None:
    started: list[int] = []

    def factory() -> Session:
        if gone == "stolen":
            steal(queue, observer)
        else:
            with observer.connect() as connection:
                connection.execute(tables_of(queue).jobs.delete())
        return Session(observer.execution_options(isolation_level="SERIALIZABLE"))

    def handler(session: Session) -> None:
        started.append(1)
        write(session)

    queue.job(name="tested", max_attempts=3, backoff=Fixed(0))(handler)
    push(queue, "tested")
    after_a_conflict(queue)
    queue._database.sessions.factory = factory
    worker = Worker(queue)
    assert worker.run_once()
    assert worker.summary is not None
    assert worker.summary.counts == {"lost": 1}
    assert started == []
    assert effects() == []


LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]


def renewing_worker(queue: Queue) -> SteppedWorker:
    """While its handler calls `advance`, it does nothing but renew."""
    worker = SteppedWorker(queue, stop_when_empty=True, concurrency=1, lease=LEASE)
    worker.stalled = {"heartbeat", "maintenance", "steering", "scheduling"}
    return worker


def expiring(queue: Queue, observer: Engine) -> Callable[[JobContext], Iterator[None]]:
    """Middleware that ends the lease in the database, before the handler's transaction can lock the row."""

    def end_lease(context: JobContext) -> Iterator[None]:
        expire(observer, queue)
        yield

    return end_lease


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("level", LEVELS)
def test_a_handler_that_outlasts_its_lease_is_done_once_at_any_level(
    queue: Queue, kind: Any, engine: Engine, observer: Engine, server: Server, effects: Any, level: str, strict: bool
) -> None:
    """Renewed while it runs, or its row is locked: never spoilt by a renewal, and nobody else's."""
    if strict:
        if server.name != "mariadb":
            pytest.skip("only MariaDB has innodb_snapshot_isolation")
        sa.event.listen(engine, "connect", set_strict_snapshots)
        engine.dispose()
    queue.configure(engine, session_factory=at(engine, level))
    stolen = []

    def handler(context: JobContext, session: Session) -> None:
        session.scalars(sa.select(EFFECTS.c.note)).all()  # takes the snapshot, if there is one
        write(session)
        worker.advance(1.5 * LEASE)
        stolen.extend(queue.claim(lease=600))
        assert (context.lost, context.renew()) == (False, True)

    queue.job(name="tested", max_attempts=1, middleware=[expiring(queue, observer)])(taking(kind, handler))
    push(queue, "tested")
    worker = renewing_worker(queue)
    assert worker.run() == {"done": 1}
    assert stolen == []
    assert effects() == ["written"]


def test_a_renewal_after_the_commit_does_not_take_the_job_for_lost(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    """It finds no row: the handler's own transaction has deleted it."""

    @queue.job(name="tested")
    def tested(session: Session) -> None:
        sa.event.listen(session, "after_commit", lambda session: worker.advance(1.5 * LEASE))

    push(queue, "tested")
    worker = renewing_worker(queue)
    assert worker.run() == {"done": 1}
    assert "may run elsewhere" not in caplog.text


@pytest.mark.databases("postgresql", "mysql", "mariadb")  # on SQLite nobody else can write meanwhile
def test_a_second_attempt_that_outlasts_its_lease_and_fails_is_nobody_elses(queue: Queue, observer: Engine) -> None:
    taken: list[int] = []

    @queue.job(name="tested", max_attempts=3, backoff=Fixed(0), middleware=[expiring(queue, observer)])
    def tested(context: JobContext, session: Session) -> None:
        if context.attempt == 1:
            raise ValueError("the first time")
        worker.advance(1.5 * LEASE)
        sa.event.listen(session, "after_transaction_end", lambda *ended: taken.append(len(queue.claim(lease=600))))
        raise Release(3600)

    (id,) = push(queue, "tested")
    worker = renewing_worker(queue)
    assert worker.run() == {"retrying": 1, "released": 1}
    assert set(taken) == {0}
    assert [(row["id"], row["attempts"]) for row in jobs(observer, queue)] == [(id, 1)]


def set_strict_snapshots(connection: Any, record: object) -> None:
    connection.cursor().execute("SET SESSION innodb_snapshot_isolation = ON")


def test_a_handler_on_a_database_that_locks_as_a_whole_keeps_its_job(queue: Queue, engine: Engine, observer: Engine, effects: Any) -> None:
    if can_lock_rows(engine):
        pytest.skip("shown above")
    seen: list[tuple[bool, bool]] = []

    def handler(context: JobContext, session: Session) -> None:
        write(session)
        worker.now += 1.5 * LEASE  # a renewal would wait for the lock all this time
        worker.services.renewer.expire_unconfirmed(worker.now)
        seen.append((context.lost, context.renew()))

    queue.job(name="tested", max_attempts=1, middleware=[expiring(queue, observer)])(handler)
    push(queue, "tested")
    worker = renewing_worker(queue)
    assert worker.run() == {"done": 1}
    assert seen == [(False, True)]
    assert effects() == ["written"]


@pytest.mark.databases("postgresql")
def test_a_handler_that_changes_the_level_by_itself_is_done_at_the_second_attempt(queue: Queue, observer: Engine, effects: Any) -> None:
    seen: list[int] = []

    def handler(context: JobContext, session: Session) -> None:
        if context.attempt == 1:
            session.execute(sa.text("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"))
            write(session)
            before = jobs(observer, queue)[0]["reserved_until"]
            worker.run_until(lambda: jobs(observer, queue)[0]["reserved_until"] > before)
        seen.append(context.attempt)
        write(session)

    queue.job(name="tested", max_attempts=2, backoff=Fixed(0))(handler)
    push(queue, "tested")
    worker = renewing_worker(queue)
    assert worker.run() == {"retrying": 1, "done": 1}
    assert effects() == ["written"]


@pytest.mark.integration
def test_workers_whose_leases_end_all_the_time_do_each_job_once(queue: Queue, observer: Engine, engine: Engine, effects: Any) -> None:
    """Leases are ended behind the workers' backs. What two attempts of one job write differs, so that both could be committed."""
    count = 60

    @queue.job(name="count", max_attempts=100, backoff=Fixed(0))
    def handler(context: JobContext, session: Session, number: int) -> None:
        write(session, f"{number:02} {context.attempt}")
        time.sleep(0.02)

    with queue.begin() as session:
        queue.push_many(session, [handler.bind(number) for number in range(count)])
    over = threading.Event()

    def end_leases() -> None:
        while not over.wait(0.02):
            try:
                expire(observer, queue)
            except DBAPIError:  # a file is locked now and then
                continue

    saboteur = threading.Thread(target=end_leases)
    saboteur.start()
    try:
        with working(queue, concurrency=3), working(queue, concurrency=3):
            eventually(lambda: not jobs(observer, queue))
    finally:
        over.set()
        saboteur.join()
    assert [note.split()[0] for note in effects()] == [f"{number:02}" for number in range(count)]
    assert failures(observer, queue) == []


# --- the commit ----------------------------------------------------------------------------------------------------------


def at_its_commit(queue: Queue, kind: Any, engine: Engine, trap: Trap) -> dict[str, int]:
    queue.job(name="tested", max_attempts=2, backoff=Fixed(0))(taking(kind, write_once))
    push(queue, "tested")
    with at_commit(engine, trap):
        counts = work_off(queue, concurrency=1).counts
    assert trap.sprung == 1
    return counts


@pytest.mark.sampled
def test_a_conflict_at_the_commit_is_run_again(queue: Queue, kind: Any, engine: Engine, effects: Any) -> None:
    make = next(iter(conflicts(engine).values()))
    assert at_its_commit(queue, kind, engine, Trap(raising_at_commit(make))) == {"retrying": 1, "done": 1}
    assert effects() == ["written"]


@pytest.mark.sampled
def test_a_commit_whose_answer_was_lost_is_done_and_not_run_again(
    queue: Queue, kind: Any, engine: Engine, observer: Engine, effects: Any
) -> None:
    assert at_its_commit(queue, kind, engine, Trap(apply_and_lose)) == {"done": 1}
    assert effects() == ["written"]
    assert jobs(observer, queue) == []


@pytest.mark.sampled
def test_a_commit_that_was_lost_is_run_again(queue: Queue, kind: Any, engine: Engine, effects: Any) -> None:
    assert at_its_commit(queue, kind, engine, Trap(lose)) == {"retrying": 1, "done": 1}
    assert effects() == ["written"]


@pytest.mark.sampled
@pytest.mark.parametrize("when", ["before_commit", "after_commit"])
def test_a_listener_that_raises_at_the_commit_does_not_hide_what_it_did(
    queue: Queue, engine: Engine, observer: Engine, effects: Any, when: str
) -> None:
    factory = sessionmaker(engine)

    @sa.event.listens_for(factory, when)
    def refuse(session: Session) -> None:
        raise RuntimeError("not today")

    queue.configure(engine, session_factory=factory)
    queue.job(name="tested", backoff=Fixed(3600))(write_once)
    with Session(engine) as session, session.begin():
        queue.push_named(session, "tested", {})
    done = when == "after_commit"
    assert work_off(queue).counts == {"done" if done else "retrying": 1}
    assert effects() == (["written"] if done else [])


def test_a_transaction_that_is_still_open_on_the_server_is_waited_for(queue: Queue, kind: Any, engine: Engine, effects: Any) -> None:
    """The client has lost its connection, and the server does not know yet: then it commits after all."""
    if not can_lock_rows(engine):
        pytest.skip("a file has no server")
    kept: list[Any] = []

    def lose_sight(connection: sa.Connection) -> None:
        pooled = connection.connection
        kept.append(pooled.dbapi_connection)
        pooled.detach()  # nobody closes it
        connection.invalidate()
        threading.Timer(0.5, lambda: (kept[0].commit(), kept[0].close())).start()
        raise next(iter([sa.exc.OperationalError("COMMIT", {}, Exception("the network is down"))]))

    assert at_its_commit(queue, kind, engine, Trap(lose_sight)) == {"done": 1}
    assert effects() == ["written"]


# --- what a handler does to its session ----------------------------------------------------------------------------------


@pytest.mark.sampled
def test_what_it_commits_itself_stays_and_the_rest_is_committed_with_the_job(
    queue: Queue, kind: Any, observer: Engine, effects: Any
) -> None:
    def handler(context: JobContext, session: Session) -> None:
        write(session, f"early {context.attempt}")
        session.commit()
        write(session, f"late {context.attempt}")
        if context.attempt == 1:
            raise ValueError("no")

    assert run(queue, handler, kind=kind) == {"retrying": 1}
    assert effects() == ["early 1"]
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["early 1", "early 2", "late 2"]
    assert jobs(observer, queue) == []


@pytest.mark.sampled
@pytest.mark.parametrize("way", ["rollback", "close"])
def test_what_it_rolls_back_is_gone_and_the_rest_is_committed_with_the_job(queue: Queue, observer: Engine, effects: Any, way: str) -> None:
    def handler(session: Session) -> None:
        write(session, "early")
        getattr(session, way)()
        write(session, "late")

    assert run(queue, handler) == {"done": 1}
    assert effects() == ["late"]
    assert jobs(observer, queue) == []


def test_a_handler_may_do_nothing_at_all(queue: Queue, observer: Engine) -> None:
    def handler(session: Session) -> None: ...

    assert run(queue, handler) == {"done": 1}
    assert jobs(observer, queue) == []


def test_objects_need_not_be_flushed(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(session: Session) -> None:
        session.add(Effect(note="added"))

    assert run(queue, handler) == {"done": 1}
    assert effects() == ["added"]


def test_objects_that_cannot_be_flushed_are_a_failure_of_the_job(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(session: Session) -> None:
        session.add_all([Effect(note="same"), Effect(note="same")])

    assert run(queue, handler) == {"retrying": 1}
    assert "IntegrityError" in jobs(observer, queue)[0]["last_error"]
    assert effects() == []


def test_a_failed_flush_that_is_swallowed_is_a_failure_of_the_job(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(session: Session) -> None:
        write(session, "same")
        session.add(Effect(note="same"))
        with pytest.raises(IntegrityError):
            session.flush()

    assert run(queue, handler) == {"retrying": 1}
    assert "PendingRollbackError" in jobs(observer, queue)[0]["last_error"]
    assert effects() == []


def test_a_savepoint_that_is_rolled_back_takes_only_its_part(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(session: Session) -> None:
        write(session, "outer")
        write_twice = partial(write, session, "outer")
        with pytest.raises(IntegrityError), session.begin_nested():
            write_twice()

    assert run(queue, handler) == {"done": 1}
    assert effects() == ["outer"]


@pytest.mark.sampled
@pytest.mark.databases("mysql", "mariadb")
def test_a_deadlock_that_is_swallowed_does_not_complete_a_job_that_is_half_done(
    queue: Queue, kind: Any, engine: Engine, observer: Engine, effects: Any
) -> None:
    """The server has undone everything before it, and would go on in a new transaction."""
    make = conflicts(engine)["1213"]

    def handler(context: JobContext, session: Session) -> None:
        write(session, "before")
        for _ in range(2):
            try:
                write(session, "after")
                return
            except DBAPIError:
                continue

    with at_statement(engine, Trap(raising(make), at=2), "INSERT INTO transactional_effects"):
        assert run(queue, handler, kind=kind) == {"retrying": 1}
    assert effects() == []
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["after", "before"]


@pytest.mark.databases("mysql", "mariadb")
def test_a_statement_that_commits_by_itself_loses_no_job(queue: Queue, engine: Engine, observer: Engine, effects: Any) -> None:
    def handler(context: JobContext, session: Session) -> None:
        write(session, f"early {context.attempt}")
        session.execute(sa.text("CREATE TABLE IF NOT EXISTS transactional_scratch (id INT)"))
        if context.attempt == 1:
            raise ValueError("no")

    assert run(queue, handler) == {"retrying": 1}
    assert effects() == ["early 1"]
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["early 1", "early 2"]
    with observer.connect() as connection:
        connection.execute(sa.text("DROP TABLE transactional_scratch"))


# --- unique keys ---------------------------------------------------------------------------------------------------------


def test_the_unique_key_is_free_when_the_job_is_done_and_kept_when_it_is_not(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(context: JobContext, session: Session) -> None:
        write(session)
        if context.attempt == 1:
            raise ValueError("no")

    assert run(queue, handler, unique="one") == {"retrying": 1}
    assert list(keys_in(observer, queue)) == ["unique:tested/one"]
    assert run_again(queue, observer) == {"done": 1}
    assert keys_in(observer, queue) == {}
    assert effects() == ["written"]


def test_a_duplicate_does_not_wait_for_the_handler_but_its_end_may_wait_for_the_duplicate(
    queue: Queue, engine: Engine, observer: Engine, effects: Any
) -> None:
    if not can_lock_rows(engine):
        pytest.skip("a file is locked as a whole")
    gate = Gate()

    @queue.job(name="tested", unique="one")
    def handler(session: Session) -> None:
        write(session)
        gate.pass_through()

    push(queue, "tested")
    with working(queue, concurrency=1) as worker:
        gate.await_arrivals()
        with Session(engine) as session, session.begin():
            assert handler.push(session).created is False
            gate.open()
        eventually(lambda: not jobs(observer, queue))
        worker.stop(PATIENCE)
        assert worker.summary is not None
        assert worker.summary.counts == {"done": 1}
    assert keys_in(observer, queue) == {}
    assert effects() == ["written"]


# --- connections ---------------------------------------------------------------------------------------------------------


def test_a_pool_that_is_smaller_than_the_concurrency_makes_them_wait(queue: Queue, database: Database, effects: Any) -> None:
    small = sa.create_engine(database.url, pool_size=1, max_overflow=0)
    queue._database.sessions.factory = sessionmaker(small)

    @queue.job(name="tested")
    def handler(session: Session, number: int) -> None:
        write(session, f"{number:02}")

    with queue.begin() as session:
        queue.push_many(session, [handler.bind(number) for number in range(20)])
    assert ends(work_off_in_threads(queue, concurrency=6)) == {"done": 20}
    assert effects() == [f"{number:02}" for number in range(20)]
    small.dispose()


def test_the_pool_of_a_queue_with_a_url_keeps_a_connection_for_each_slot(database: Database) -> None:
    with_url = Queue(database.url)
    engine = with_url._database.sessions.new_session().get_bind().engine
    opened: list[object] = []
    sa.event.listen(engine, "connect", lambda connection, record: opened.append(connection))
    for _ in range(2):
        with ExitStack() as slots:
            for _ in range(10):
                slots.enter_context(engine.connect())
    assert len(opened) == 10
    engine.dispose()


def test_a_job_for_which_there_is_no_connection_is_put_back_and_keeps_its_attempt(
    queue: Queue, database: Database, observer: Engine, effects: Any
) -> None:
    small = sa.create_engine(database.url, pool_size=1, max_overflow=0, pool_timeout=0.05)
    queue.job(name="tested", max_attempts=1)(write_once)
    push(queue, "tested")
    queue._database.sessions.factory = sessionmaker(small)
    with small.connect():
        assert work_off(queue, max_jobs=1).counts == {"retrying": 1}
    assert jobs(observer, queue)[0]["attempts"] == 0
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["written"]
    small.dispose()


def test_nothing_piles_up_on_the_application_s_engine(queue: Queue, engine: Engine) -> None:
    @queue.job(name="transactional")
    def handler(session: Session) -> None: ...

    queue.job(name="steps")(lambda: current_job().step("first", str)).enqueue_now()  # or it matters whether another test had one
    work_off(queue)
    dispatch: Any = engine.dialect.dispatch
    listeners: list[int] = []
    for _ in range(2):
        push(queue, "transactional", 5)
        assert work_off(queue).counts == {"done": 5}
        listeners.append(len(list(dispatch.handle_error)))
    assert listeners == [{"sqlite": 1, "postgresql": 2, "mysql": 3}[engine.dialect.name]] * 2  # for steps, failovers and deadlocks
    make = next(iter(conflicts(engine).values()))
    with engine.connect() as connection, at_statement(engine, Trap(raising(make)), "SELECT"):
        with pytest.raises(DBAPIError):
            connection.execute(sa.text("SELECT 1"))
        assert not connection.invalidated  # what holds for a handler's Connection does not for the next one


def test_a_connection_goes_where_the_sessions_of_the_factory_go(queue: Queue, engine: Engine, database: Database, effects: Any) -> None:
    own = sa.create_engine(database.url)
    seen: list[Any] = []

    def handler(session: sa.Connection) -> None:
        seen.append(session.engine)
        write(session)

    assert run(queue, handler, factory=sessionmaker(own)) == {"done": 1}
    assert seen == [own]
    assert effects() == ["written"]
    own.dispose()


def test_sessions_that_share_a_connection_have_none_for_a_handler(queue, engine, observer, caplog):
    with engine.connect() as connection:
        assert run(queue, write_once, kind=sa.Connection, factory=sessionmaker(connection)) == {"retrying": 1}
    assert "the sessions of this session_factory share a Connection" in caplog.text
    assert jobs(observer, queue)[0]["attempts"] == 0


def test_a_connection_that_the_handler_closes_was_an_attempt(queue: Queue, observer: Engine, effects: Any) -> None:
    def handler(connection: sa.Connection) -> None:
        write(connection)
        connection.close()

    assert run(queue, handler) == {"retrying": 1}
    assert effects() == []


def test_after_a_conflict_before_its_handler_starts_a_job_comes_back_and_keeps_its_attempt(
    queue: Queue, engine: Engine, observer: Engine, effects: Any
) -> None:
    queue.job(name="tested", max_attempts=2, backoff=Fixed(0))(write_once)
    push(queue, "tested")
    after_a_conflict(queue)
    make = next(iter(conflicts(engine).values()))
    with at_statement(engine, Trap(raising(make))) as trap:
        assert work_off(queue, max_jobs=1).counts == {"retrying": 1}
    assert trap.sprung == 1
    assert run_again(queue, observer) == {"done": 1}
    assert effects() == ["written"]


def test_a_running_job_is_handed_back_when_its_worker_is_not_to_wait(queue: Queue, engine: Engine, observer: Engine, effects: Any) -> None:
    if not can_lock_rows(engine):
        pytest.skip("a file stays locked until the handler ends")
    gate = Gate()

    def handler(session: Session) -> None:
        write(session)
        gate.pass_through()

    queue.job(name="tested")(handler)
    push(queue, "tested")
    worker = Worker(queue, concurrency=1, shutdown_timeout=0.1)
    worker.start()
    gate.await_arrivals()
    worker.stop(PATIENCE)
    (job,) = jobs(observer, queue)
    assert (job["attempts"], job["reserved_until"]) == (0, None)
    gate.open()
    eventually(lambda: not engine.pool.checkedout(), "the handler's thread ends")  # type: ignore[attr-defined]
    assert effects() == []


def cut_short(queue: Queue, gate: Gate) -> None:
    """Run a worker that does not wait for its handler. The row is locked, as the first attempt has failed for the lack of that."""
    push(queue, "tested", max_attempts=2)
    after_a_conflict(queue)
    worker = Worker(queue, concurrency=1, shutdown_timeout=0.1)
    worker.start()
    gate.await_arrivals()
    worker.stop(PATIENCE)


@pytest.mark.slow
def test_a_job_whose_row_its_handler_has_locked_is_not_handed_back(
    queue: Queue, engine: Engine, observer: Engine, effects: Any, caplog: pytest.LogCaptureFixture
) -> None:
    """It comes back when its lease ends, and has used an attempt; unless the handler ends after all, as here."""
    gate = Gate()

    def handler(session: Session) -> None:
        write(session)
        gate.pass_through()

    queue.job(name="tested")(handler)
    pool, threads = own_database(queue).engine.pool, set(threading.enumerate())
    try:
        cut_short(queue, gate)
        assert "(tested) is left behind, as if its worker had died" in caplog.text
        (job,) = jobs(observer, queue)
        assert (job["attempts"], job["reserved_until"] is None) == (2, False)
    finally:
        gate.open()
        eventually(lambda: not engine.pool.checkedout(), "the handler's thread ends")  # type: ignore[attr-defined]
        eventually(lambda: set(threading.enumerate()) <= threads, "the worker's threads end")
        pool.dispose()  # the settler returns its connection after the worker has disposed of this pool
    assert effects() == ["written"]
    assert jobs(observer, queue) == []


@pytest.mark.databases("mysql", "mariadb")
def test_handlers_that_are_the_first_on_an_engine_together_do_not_fail(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    """SQLAlchemy takes one new listener of an engine at a time: with two at once it has failed, and the job with it."""
    listen, alone = sa.event.listen, threading.Lock()

    def listen_alone(target: Any, name: str, *rest: Any, **options: Any) -> None:
        assert alone.acquire(blocking=False), "two threads listen at once"
        time.sleep(0.3)  # the other one comes meanwhile
        listen(target, name, *rest, **options)
        alone.release()

    @queue.job(name="write", max_attempts=1)
    def write(session: Session) -> None: ...

    push(queue, "write", 2)
    assert own_database(queue).engine  # which gets its listeners here
    monkeypatch.setattr("sqlqueue._database.dialects.mysql.event.listen", listen_alone)
    assert ends(work_off_in_threads(queue, concurrency=2)) == {"done": 2}


def test_a_handler_that_closes_its_session_fails_instead_of_losing_its_work(queue: Queue, observer: Engine) -> None:
    """`with session:` rolls back at its end what was not committed."""

    def handler(session: Session) -> None:
        with session:
            write(session)

    queue.job(name="tested", max_attempts=1)(handler)
    push(queue, "tested")
    assert work_off(queue).counts == {"failed": 1}
    (failed,) = failures(observer, queue)
    assert "the handler has closed its session" in failed["error_message"]


def test_a_handler_may_commit_by_itself(queue: Queue, effects: Any) -> None:
    def handler(session: Session) -> None:
        write(session)
        session.commit()

    queue.job(name="tested")(handler)
    push(queue, "tested")
    assert work_off(queue).counts == {"done": 1}
    assert effects() == ["written"]
