"""
Handlers that run longer than they may.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import ctypes
import dis
import gc
import logging
import operator
import random
import signal
import subprocess
import sys
import threading
import time
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from queue import Queue as Items
from queue import SimpleQueue
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import Delivery, Discard, Fail, Fixed, JobContext, JobTimeout, OptionError, Queue, Reason, Release, Worker, current_job
from sqlqueue.testing import Clock
from tests.support.executor import error_of, run
from tests.support.internals import HeldJob, Status, ThreadWatch, Timeouts, run_one, timeouts, watching
from tests.support.internals import TimeoutWatch as Watch
from tests.support.producers import ORDERS, make_orders
from tests.support.servers import Database
from tests.support.sites import Site, site_on
from tests.support.skipping_clock import SkippingClock
from tests.support.stepped import SteppedWorker
from tests.support.workers import PATIENCE, Gate, ends, eventually, failures, held_at, jobs, push, work_off_in_threads, working

pytestmark = [pytest.mark.any_database, pytest.mark.sampled]

SHORT = 0.05
SECRET = "hunter2"


@pytest.fixture
def plain() -> Queue:
    return Queue()


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A handler has half a second to react."""
    monkeypatch.setattr(timeouts, "STUCK_AFTER", 0.5)


def delivery(number: int = 7) -> Delivery:
    return Delivery(number, "tested", "default", {}, 1, 3, "token", datetime.now(UTC), {})


def wait_for_ever() -> None:
    while True:
        time.sleep(0.001)


# --- what the handler makes of it


def test_a_handler_that_lets_it_pass_has_timed_out(plain: Queue) -> None:
    ended = run(plain, wait_for_ever, timeout=SHORT, backoff=Fixed(60))
    assert ended.status is Status.RETRYING
    assert error_of(ended) == "sqlqueue.errors.JobTimeout: the handler ran longer than its timeout of 0.05 s"


def test_a_timedelta_is_a_timeout_too(plain: Queue) -> None:
    assert "0.05 s" in error_of(run(plain, wait_for_ever, timeout=timedelta(seconds=SHORT)))


@pytest.mark.parametrize("options", [{"fail_on_timeout": True}, {"attempt": 3}])
def test_it_fails_when_asked_to_or_with_the_last_attempt(plain: Queue, options: dict[str, Any]) -> None:
    ended = run(plain, wait_for_ever, timeout=SHORT, **options)
    assert ended.failure is not None
    assert ended.failure.reason is Reason.TIMED_OUT
    assert ended.failure.error_class == "sqlqueue.errors.JobTimeout"


def test_other_errors_are_retried_all_the_same(plain: Queue) -> None:
    assert run(plain, lambda: 1 / 0, timeout=60, fail_on_timeout=True).status is Status.RETRYING


def test_a_handler_may_clean_up_and_be_done(plain: Queue) -> None:
    cleaned = []

    def handler() -> None:
        try:
            wait_for_ever()
        except TimeoutError:  # JobTimeout is one
            cleaned.append(True)

    assert run(plain, handler, timeout=SHORT).status is Status.DONE
    assert cleaned == [True]


@pytest.mark.parametrize("how", ["raised", "returned"])
@pytest.mark.parametrize(
    ("outcome", "status"), [(Release(5), Status.RELEASED), (Fail("enough"), Status.FAILED), (Discard(), Status.DISCARDED)]
)
def test_an_outcome_raised_in_consequence_counts_as_such(plain: Queue, how: str, outcome: Exception, status: Status) -> None:
    def handler() -> object:
        try:
            wait_for_ever()
        except JobTimeout:
            if how == "raised":
                raise outcome from None
        return outcome

    ended = run(plain, handler, timeout=SHORT, fail_on_timeout=True)
    assert ended.status is status
    if ended.failure is not None:
        assert ended.failure.reason is Reason.FAILED_BY_JOB


def test_an_error_that_a_driver_makes_of_it_is_a_timeout(plain: Queue) -> None:
    def handler() -> None:
        try:
            wait_for_ever()
        except OSError as error:  # as PyMySQL does
            raise ConnectionError("lost") from error

    ended = run(plain, handler, timeout=SHORT, fail_on_timeout=True)
    assert ended.failure is not None
    assert (ended.failure.reason, ended.failure.message) == (Reason.TIMED_OUT, "lost")


def test_an_unrelated_error_after_it_was_caught_is_none(plain: Queue) -> None:
    def handler() -> None:
        with contextlib.suppress(JobTimeout):
            wait_for_ever()
        raise ValueError("something else")

    assert run(plain, handler, timeout=SHORT, fail_on_timeout=True).status is Status.RETRYING


def outlast_the_timeout() -> None:
    for _ in range(2000):
        time.sleep(0.001)


class SlowToFree:
    def __del__(self) -> None:
        outlast_the_timeout()


def suspended() -> Iterator[None]:
    try:
        yield
    finally:
        outlast_the_timeout()


FINALIZERS = {
    "del": SlowToFree,
    "weak reference": lambda: weakref.finalize(Gate(), outlast_the_timeout),
    "generator": lambda: next(suspended()),
    "twice": lambda: [SlowToFree(), SlowToFree()],
}


@pytest.mark.parametrize("finalizer", FINALIZERS)
def test_it_comes_again_if_python_drops_it_in_a_finalizer(plain: Queue, finalizer: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The garbage collector may start one at any moment."""
    reported: list[Any] = []
    monkeypatch.setattr(sys, "unraisablehook", reported.append)

    def handler() -> None:
        FINALIZERS[finalizer]()
        outlast_the_timeout()

    assert "JobTimeout" in error_of(run(plain, handler, timeout=SHORT))
    assert reported == []


def test_a_handler_that_catches_it_after_a_finalizer_gets_no_further_one(plain: Queue) -> None:
    def handler() -> None:
        with contextlib.suppress(JobTimeout):
            SlowToFree()
            outlast_the_timeout()
            raise AssertionError
        time.sleep(4 * timeouts.BUSY_PAUSE)

    assert run(plain, handler, timeout=SHORT).status is Status.DONE


def test_other_errors_of_finalizers_are_still_reported(plain: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    reported: list[type] = []
    monkeypatch.setattr(sys, "unraisablehook", lambda unraisable: reported.append(unraisable.exc_type))

    def handler() -> None:
        with contextlib.suppress(JobTimeout):
            wait_for_ever()
        weakref.finalize(Gate(), lambda: 1 / 0)

    def raise_timeout() -> None:
        raise JobTimeout

    hooks = set()
    for _ in range(2):
        assert run(plain, handler, timeout=SHORT).status is Status.DONE
        hooks.add(sys.unraisablehook)
    weakref.finalize(Gate(), raise_timeout)  # in the handlers' thread, after their end
    assert reported == [ZeroDivisionError, ZeroDivisionError, JobTimeout]
    assert len(hooks) == 1


def test_a_renewal_after_a_finalizer_is_not_interrupted(plain: Queue) -> None:
    steps = []
    watch = ThreadWatch(clock := Timeouts(), SHORT, delivery())

    def renew() -> None:
        time.sleep(4 * timeouts.BUSY_PAUSE)
        steps.append("renewed")

    def handler() -> None:
        SlowToFree()
        watch.shielded(renew)()
        outlast_the_timeout()

    with contextlib.closing(clock), pytest.raises(JobTimeout):
        watch.run(handler)
    assert steps == ["renewed"]


def test_a_handler_that_is_quick_hears_nothing(plain: Queue) -> None:
    assert run(plain, lambda: None, timeout=60).status is Status.DONE
    assert not any(thread.name == "sqlqueue-timeouts" for thread in threading.enumerate())


def test_no_thread_watches_handlers_without_a_timeout(queue: Queue) -> None:
    seen: list[bool] = []
    queue.job(name="look")(lambda: seen.append(any(thread.name == "sqlqueue-timeouts" for thread in threading.enumerate())))
    push(queue, "look")
    work_off_in_threads(queue)
    assert seen == [False]


# --- it comes between the handler's own lines, and nowhere else


LONGEST = 10_000  # rounds of a loop: several times as long as it takes to switch to another thread


class Hammer(Timeouts):
    """Interrupts at random moments, without a clock."""

    def __init__(self) -> None:
        super().__init__()
        self._targets: SimpleQueue[tuple[Watch, int, SimpleQueue[None]] | None] = SimpleQueue()
        self._hammering = threading.Thread(target=self._hammer, daemon=True)
        self._hammering.start()

    def add(self, watch: Watch) -> None:
        self._met: SimpleQueue[None] = SimpleQueue()  # another one each time: the last handler may not have come to it
        self._targets.put((watch, random.randrange(LONGEST), self._met))

    def meet(self) -> None:
        """In the handler: both begin."""
        self._met.get(timeout=PATIENCE)

    def close(self) -> None:
        self._targets.put(None)
        self._hammering.join(PATIENCE)

    def _hammer(self) -> None:
        while (target := self._targets.get()) is not None:
            watch, pause, met = target
            met.put(None)
            spin(pause)
            for _ in range(20):
                if watch.interrupt():
                    break


@pytest.fixture
def no_garbage() -> Iterator[None]:
    """Nothing is collected: these tests have no clock that would send an exception again after a finalizer has dropped it."""
    gc.disable()
    yield
    gc.enable()


@pytest.fixture
def hammer(no_garbage: None) -> Iterator[Hammer]:
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    hammer = Hammer()
    try:
        yield hammer
    finally:
        hammer.close()
        sys.setswitchinterval(interval)


ENDS = {"returned", "interrupted", "raised"}


def spin(rounds: int) -> int:
    for _ in range(rounds):
        pass
    return rounds


def test_it_never_comes_after_the_end_of_the_handler(hammer: Hammer) -> None:
    ends: Counter[str] = Counter()

    def handler(rounds: int) -> int:
        hammer.meet()
        spin(rounds)
        if rounds % 5 == 0:
            raise LookupError
        return rounds

    for number in range(20_000):
        if number >= 2_000 and min(ends[end] for end in ENDS) >= 10:
            break
        rounds = random.randrange(LONGEST)
        watch = ThreadWatch(hammer, 1, delivery())
        try:
            assert watch.run(lambda rounds=rounds: handler(rounds)) == rounds  # type: ignore[misc]
            ends["returned"] += 1
        except JobTimeout as error:
            ends["interrupted" if watch.fired and error.args == (watch.text,) else "confused"] += 1
        except LookupError:
            ends["raised"] += 1
        spin(1000)  # what is still to come would come here
    assert set(ends) == ENDS


def test_a_timeout_that_arrives_right_after_the_error_of_a_handler_does_not_replace_it():
    thread = ctypes.c_ulong(threading.get_ident())
    send = partial(ctypes.pythonapi.PyThreadState_SetAsyncExc, thread, ctypes.py_object(JobTimeout))

    def handler():
        list(map(operator.call, [send, [].pop]))  # no bytecode runs between these calls, so the timeout stays pending

    for _ in range(100):  # it arrives in another place once Python has specialized the bytecode
        with pytest.raises(IndexError):
            ThreadWatch(NoClock(), 1, delivery()).run(handler)


def test_it_never_comes_in_the_middle_of_a_renewal(hammer: Hammer) -> None:
    begun = whole = interrupted = 0
    for number in range(20_000):
        if number >= 1_000 and min(whole, interrupted) >= 10:
            break
        steps: list[str] = []
        watch = ThreadWatch(hammer, 1, delivery())

        def renew(steps: list[str] = steps) -> bool:
            steps.append("begun")
            spin(LONGEST // 3)
            steps.append("ended")
            return True

        shielded = watch.shielded(renew)

        def handler(shielded: Callable[[], bool] = shielded) -> None:
            hammer.meet()
            spin(LONGEST // 3)
            assert shielded()
            spin(LONGEST // 3)

        try:
            watch.run(handler)
        except JobTimeout:
            interrupted += 1
        begun += "begun" in steps
        whole += "ended" in steps
    assert begun == whole > 0
    assert interrupted > 0


class AtOpcode:
    """
    Interrupts a run at one of the opcodes at which Python looks whether it should, those of the handler and of the lines around it
    counted together.
    """

    def __init__(self, watch: ThreadWatch, number: int, timer: ThreadPoolExecutor) -> None:
        self._watch = watch
        self._timer = timer
        self.left = number
        self._opcodes: dict[Any, str] = {}
        self._sources = (timeouts.__file__, __file__)

    def run(self, handler: Callable[[], Any]) -> Any:
        before = sys.gettrace()
        sys.settrace(self._trace)
        try:
            return self._watch.run(handler)
        finally:
            sys.settrace(before)

    def _trace(self, frame: Any, event: str, argument: Any) -> Any:
        if frame.f_code.co_filename not in self._sources or frame.f_code is AtOpcode.run.__code__:
            return None
        frame.f_trace_opcodes = True
        if event == "opcode" and self._has_looked(frame):
            self.left -= 1
            if self.left == 0:
                sys.settrace(None)
                self._interrupt()
        return self._trace

    def _has_looked(self, frame: Any) -> bool:
        before = self._opcodes.get(frame, "RESUME")
        self._opcodes[frame] = now = dis.opname[frame.f_code.co_code[frame.f_lasti]]
        return now != "PUSH_EXC_INFO" and before.startswith(("RESUME", "CALL", "JUMP_BACKWARD"))

    def _interrupt(self) -> None:
        asked: SimpleQueue[bool] = SimpleQueue()
        self._timer.submit(lambda: asked.put(self._watch.interrupt()))
        asked.get()


class NoClock(Timeouts):
    def add(self, watch: Watch) -> None: ...


@pytest.mark.usefixtures("no_garbage")
@pytest.mark.parametrize("kind", ["returns", "raises", "swallows", "renews"])
def test_wherever_it_is_raised_nothing_is_left_of_it(kind: str) -> None:
    steps: list[str] = []

    def handler() -> str:
        steps.append("begun")
        if kind == "raises":
            raise LookupError
        with contextlib.suppress(JobTimeout) if kind == "swallows" else contextlib.nullcontext():
            spin(1)
        if kind == "renews":
            shielded()
        steps.append("ended")
        return kind

    ends: Counter[str] = Counter()
    number, there_are_more = 0, True
    with ThreadPoolExecutor(1) as timer:
        while there_are_more:
            number += 1
            steps.clear()
            watch = ThreadWatch(NoClock(), 1, delivery())
            shielded = watch.shielded(lambda: True)
            run = AtOpcode(watch, number, timer)
            try:
                assert run.run(handler) == kind
                assert steps == ["begun", "ended"]
                ends["returned"] += 1
            except JobTimeout:
                assert watch.fired
                ends["interrupted"] += 1
            except LookupError:
                ends["raised"] += 1
            spin(10)  # what is still to come would come here
            watch.interrupt()
            spin(10)  # it would come here
            assert sys.exc_info() == (None, None, None)
            there_are_more = run.left <= 0
    assert ends["interrupted"] >= 2
    assert ends["raised" if kind == "raises" else "returned"] >= 3


def test_a_run_ends_although_the_exception_has_left_the_lock_taken() -> None:
    ended = threading.Event()

    def work() -> None:
        watch = ThreadWatch(NoClock(), 1, delivery())
        watch.run(watch._lock.acquire)
        ended.set()

    threading.Thread(target=work, daemon=True).start()
    assert ended.wait(PATIENCE)


@pytest.mark.usefixtures("impatient")
def test_a_handler_is_not_stuck_before_it_could_be_interrupted() -> None:
    stuck: list[Delivery] = []
    with contextlib.closing(Timeouts(stuck.append)) as clock, contextlib.suppress(JobTimeout):
        watch = ThreadWatch(clock, SHORT, delivery())
        watch.run(watch.shielded(lambda: time.sleep(0.8)))
    assert stuck == []


def test_the_context_that_a_handler_renews_with_is_shielded(plain: Queue) -> None:
    renewed: list[bool] = []

    def renew(job: HeldJob) -> bool:
        time.sleep(3 * SHORT)
        renewed.append(True)
        return True

    @plain.job(name="tested", timeout=SHORT)
    def tested(context: JobContext) -> None:
        context.renew()
        wait_for_ever()

    assert "JobTimeout" in error_of(run_one(plain, delivery(), renew=renew))
    assert renewed == [True]


def in_a_thread(work: Callable[[], Any]) -> bool:
    """Whether the work was done."""
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join(PATIENCE)
    return not thread.is_alive()


def test_a_renewal_by_another_thread_is_in_nobodys_way() -> None:
    """It cannot be interrupted there, and the handler's own renewal does not wait for it."""
    watch, gate = ThreadWatch(NoClock(), 3600, delivery()), Gate()
    renewed: list[bool] = []

    def handler() -> str:
        slow = threading.Thread(target=watch.shielded(gate.pass_through), daemon=True)
        slow.start()
        gate.await_arrivals()
        assert in_a_thread(watch.shielded(lambda: renewed.append(True)))
        watch.shielded(lambda: renewed.append(True))()
        gate.open()
        slow.join(PATIENCE)
        return "returned"

    def run() -> None:
        watch._thread = threading.get_ident()
        assert watch.run(handler) == "returned"
        renewed.append(False)

    assert in_a_thread(run)
    assert renewed == [True, True, False]


@pytest.mark.parametrize("where", ["in a thread that was left behind", "in the next handler of the slot"])
def test_a_renewal_after_the_end_of_its_handler_does_not_wait_for_ever(where: str) -> None:
    renewed: list[bool] = []

    def run() -> None:
        watch = ThreadWatch(NoClock(), 3600, delivery())
        late = watch.shielded(lambda: renewed.append(True))
        watch.run(lambda: None)
        if where == "in the next handler of the slot":
            late()
        else:
            assert in_a_thread(late)
        watch.interrupt()
        spin(10)  # it would come here

    assert in_a_thread(run)
    assert renewed == [True]


# --- async handlers


def test_an_async_handler_is_cancelled(plain: Queue) -> None:
    seen: list[str] = []

    async def handler() -> None:
        try:
            await asyncio.sleep(60)
        finally:
            seen.append("cleaned")

    ended = run(plain, handler, timeout=SHORT)
    assert error_of(ended) == "sqlqueue.errors.JobTimeout: the handler ran longer than its timeout of 0.05 s"
    assert seen == ["cleaned"]


def test_what_an_async_handler_makes_of_it_is_the_outcome(plain: Queue) -> None:
    def that(answer: Any) -> Any:
        async def handler() -> object:
            try:
                await asyncio.sleep(60)
            except asyncio.CancelledError:
                if isinstance(answer, Exception):
                    raise answer from None
            return None

        return handler

    assert run(plain, that(None), timeout=SHORT).status is Status.DONE
    assert run(Queue(), that(Release(5)), timeout=SHORT).status is Status.RELEASED
    ended = run(Queue(), that(ValueError("on purpose")), timeout=SHORT, fail_on_timeout=True)
    assert (ended.status, error_of(ended)) == (Status.RETRYING, "ValueError: on purpose")


def test_a_cancellation_of_its_own_is_no_timeout(plain: Queue) -> None:
    async def handler() -> None:
        raise asyncio.CancelledError

    ended = run(plain, handler, timeout=60, fail_on_timeout=True)
    assert "CancelledError" in error_of(ended)


# --- in a worker


@pytest.mark.every_database
@pytest.mark.parametrize("kind", ["sync", "async"])
def test_the_failed_table_says_that_it_timed_out(queue: Queue, observer: Engine, kind: str) -> None:
    async def sleep_for_ever() -> None:
        await asyncio.sleep(60)

    queue.job(name="slow", timeout=SHORT, max_attempts=2, backoff=Fixed(0))(wait_for_ever if kind == "sync" else sleep_for_ever)
    push(queue, "slow")
    assert ends(work_off_in_threads(queue)) == {"retrying": 1, "failed": 1}
    (row,) = failures(observer, queue)
    assert (row["reason"], row["attempts"]) == ("timed_out", 2)
    assert row["error_class"] == "sqlqueue.errors.JobTimeout"
    assert "timeout of 0.05 s" in row["error_message"]


def test_a_route_sets_the_timeout_of_jobs_that_wait(queue: Queue, observer: Engine) -> None:
    queue.job(name="slow", timeout=60)(wait_for_ever)
    push(queue, "slow")
    queue.route("slow", timeout=SHORT, fail_on_timeout=True)
    assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert failures(observer, queue)[0]["reason"] == "timed_out"


def test_many_timeouts_beside_each_other_hit_the_right_jobs(queue: Queue, observer: Engine) -> None:
    @queue.job(name="sometimes", max_attempts=1)
    def sometimes(is_slow: bool) -> None:
        if is_slow:
            wait_for_ever()

    slow = set()
    with queue.begin() as session:
        for _ in range(20):
            slow.add(sometimes.options(timeout=SHORT).push(session, True).id)
            queue.push_many(session, [sometimes.options(timeout=PATIENCE).bind(False)] * 4)
    assert ends(work_off_in_threads(queue, concurrency=5)) == {"done": 80, "failed": 20}
    assert {row["id"] for row in failures(observer, queue)} == slow


def test_drain_keeps_to_timeouts(queue: Queue) -> None:
    queue.job(name="slow", timeout=SHORT, fail_on_timeout=True)(wait_for_ever)
    push(queue, "slow")
    (ran,) = queue.drain()
    assert (str(ran.status), type(ran.error)) == ("failed", JobTimeout)


# --- what it leaves in a database


@pytest.mark.every_database
@pytest.mark.parametrize("swallowed", [False, True])
def test_a_transactional_handler_that_was_told_commits_nothing(queue: Queue, engine: Engine, observer: Engine, swallowed: bool) -> None:
    make_orders(observer)
    drivers: list[Any] = []

    @queue.job(name="write", timeout=1, max_attempts=2, backoff=Fixed(0))
    def write(context: JobContext, session: Session) -> None:
        session.execute(ORDERS.insert().values(id=context.attempt, note=""))
        drivers.append(session.connection().connection.driver_connection)
        if context.attempt == 1:
            queue.route("write", timeout=PATIENCE)  # for the second attempt
            with contextlib.suppress(JobTimeout) if swallowed else contextlib.nullcontext():
                wait_for_ever()

    push(queue, "write")
    assert ends(work_off_in_threads(queue)) == {"retrying": 1, "done": 1}
    assert drivers[0] is not drivers[1]
    with observer.connect() as connection:
        assert list(connection.scalars(sa.select(ORDERS.c.id))) == [2]


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("inside_execute", [False, True])
def test_a_timeout_unlocks_sqlite_although_a_statement_outlives_the_connection(queue, observer, inside_execute):
    make_orders(observer)
    with observer.connect() as connection:
        connection.exec_driver_sql("PRAGMA journal_mode = WAL")  # so that the open cursor itself blocks no writer
    cursors, unlocked = [], []

    def write_afterwards(context):
        try:
            yield
        finally:
            try:
                with observer.connect() as connection:
                    unlocked.append(connection.execute(ORDERS.insert().values(id=1, note="")).rowcount)
            finally:
                cursors.clear()

    @queue.job(name="write", timeout=1, max_attempts=1, middleware=[write_afterwards])
    def write(session: Session):
        session.execute(ORDERS.insert().values(id=1, note=""))
        cursors.append(session.connection().connection.driver_connection.execute("SELECT 1 UNION SELECT 2"))
        if inside_execute:  # where SQLAlchemy invalidates the connection itself
            sa.event.listen(session.get_bind(), "do_execute", lambda *arguments: wait_for_ever(), once=True)
            session.execute(sa.select(ORDERS))
        wait_for_ever()

    push(queue, "write")
    assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert unlocked == [1]
    assert [job.reason for job in queue.failed.list()] == [Reason.TIMED_OUT]


SLEEPS = {"postgresql": "SELECT pg_sleep(0.3)", "mysql": "SELECT SLEEP(0.3)", "mariadb": "SELECT SLEEP(0.3)"}


@pytest.mark.databases("postgresql", "mysql", "mariadb")
def test_a_connection_that_was_in_an_exchange_is_not_used_again(queue: Queue, engine: Engine, observer: Engine) -> None:
    answers: list[Any] = []

    @queue.job(name="ask", timeout=0.1, max_attempts=1)
    def ask(session: Session) -> None:
        session.execute(sa.text(SLEEPS[engine.dialect.name]))
        wait_for_ever()

    @queue.job(name="own", timeout=0.1, max_attempts=1)
    def own() -> None:
        with engine.connect() as connection:
            for _ in range(50):
                connection.execute(sa.text(SLEEPS[engine.dialect.name]))

    @queue.job(name="check", max_attempts=1)
    def check(session: Session, number: int) -> None:
        answers.append(session.scalar(sa.select(sa.literal(number, sa.Integer))))

    for number in range(3):
        with queue.begin() as session:
            ask.push(session)
            own.push(session)
            check.push(session, number)
        assert ends(work_off_in_threads(queue, concurrency=1)) == {"failed": 2, "done": 1}
    assert answers == [0, 1, 2]
    assert {row["reason"] for row in failures(observer, queue)} == {"timed_out"}


@pytest.mark.databases("postgresql", "mysql", "mariadb")
@pytest.mark.parametrize("where", ["mark", "listener"])
def test_a_checkout_does_not_swallow_it(queue: Queue, engine: Engine, where: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The pool and its listeners take any error for that of a connection, and carry on."""
    armed: list[bool] = []

    def linger(*_: object) -> None:
        if current_job() is not None and armed and armed.pop():
            outlast_the_timeout()

    def ping(*_: object) -> None:
        try:
            linger()
        except OSError as error:
            raise sa.exc.DisconnectionError from error

    if where == "mark":
        mark_session = watching.mark_session
        monkeypatch.setattr(watching, "mark_session", lambda *arguments, **options: linger() or mark_session(*arguments, **options))
    else:
        sa.event.listen(engine.pool, "checkout", ping)

    @queue.job(name="connect", timeout=0.5, max_attempts=1)
    def connect() -> None:
        armed.append(True)
        engine.connect().close()

    push(queue, "connect")
    assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert [job.reason for job in queue.failed.list()] == [Reason.TIMED_OUT]
    assert engine.pool.checkedout() == 0  # type: ignore[attr-defined]


@pytest.mark.databases("postgresql")
def test_a_handler_may_connect_to_clean_up(queue: Queue, engine: Engine) -> None:
    @queue.job(name="clean", timeout=SHORT, max_attempts=1)
    def clean() -> None:
        try:
            wait_for_ever()
        except JobTimeout:
            engine.connect().close()

    push(queue, "clean")
    assert ends(work_off_in_threads(queue)) == {"done": 1}


@pytest.mark.databases("postgresql")
def test_a_handler_may_connect_to_clean_up_before_the_clock_has_carried_on(
    queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The thread that sends the exception may lose the GIL right afterwards."""
    send, caught = timeouts._set_async_exception, []

    def send_and_pause(thread: int, kind: type[BaseException]) -> None:
        send(thread, kind)
        if kind is JobTimeout:
            time.sleep(0.2)

    monkeypatch.setattr(timeouts, "_set_async_exception", send_and_pause)
    sa.event.listen(engine.pool, "checkout", lambda *_: time.sleep(0.4 if caught and current_job() else 0))

    @queue.job(name="clean", timeout=SHORT, max_attempts=1)
    def clean() -> None:
        try:
            wait_for_ever()
        except JobTimeout:
            caught.append(True)
            engine.connect().close()

    push(queue, "clean")
    assert ends(work_off_in_threads(queue)) == {"done": 1}


@pytest.mark.databases("postgresql")
def test_it_comes_once_if_a_finalizer_drops_it_in_a_checkout(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeouts, "BUSY_PAUSE", 0.2)  # the checkout ends before it is sent again
    garbage: list[SlowToFree] = []
    sa.event.listen(engine.pool, "checkout", lambda *_: current_job() and garbage.clear())

    @queue.job(name="clean", timeout=0.5, max_attempts=1)
    def clean() -> None:
        garbage.append(SlowToFree())
        with contextlib.suppress(JobTimeout):
            engine.connect().close()
            outlast_the_timeout()
            raise AssertionError
        time.sleep(3 * timeouts.BUSY_PAUSE)

    push(queue, "clean")
    assert ends(work_off_in_threads(queue)) == {"done": 1}


@pytest.mark.databases("postgresql")
def test_a_checkout_does_not_swallow_it_when_it_comes_again(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeouts, "BUSY_PAUSE", 0.5)  # the checkout begins before it is sent again
    armed: list[bool] = []

    @sa.event.listens_for(engine.pool, "checkout")
    def swallow(*_: object) -> None:
        if current_job() is not None and armed:
            with contextlib.suppress(OSError):
                outlast_the_timeout()

    @queue.job(name="connect", timeout=SHORT, max_attempts=1)
    def connect() -> None:
        SlowToFree()
        armed.append(True)
        engine.connect().close()

    push(queue, "connect")
    assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert [job.reason for job in queue.failed.list()] == [Reason.TIMED_OUT]


@pytest.mark.databases("postgresql")
def test_the_checkout_of_a_helper_thread_is_not_interrupted(queue: Queue, engine: Engine) -> None:
    connecting, timed_out = threading.Event(), threading.Event()

    @sa.event.listens_for(engine.pool, "checkout")
    def linger(*_: object) -> None:
        if threading.current_thread().name.startswith("helper"):
            connecting.set()
            timed_out.wait(PATIENCE)

    @queue.job(name="delegate", timeout=0.5, max_attempts=1)
    def delegate() -> None:
        with ThreadPoolExecutor(thread_name_prefix="helper") as pool:
            helper = pool.submit(contextvars.copy_context().run, lambda: engine.connect().close())
            with contextlib.suppress(JobTimeout):
                connecting.wait(PATIENCE)
                wait_for_ever()
            timed_out.set()
            helper.result()

    push(queue, "delegate")
    assert ends(work_off_in_threads(queue)) == {"done": 1}


def pooled(**options: Any) -> Engine:
    return sa.create_engine("sqlite://", poolclass=sa.QueuePool, connect_args={"check_same_thread": False}, **options)


def outlast_in(queue: Queue, lock: Any, call: Callable[[], object]) -> None:
    """The timeout of a handler ends while this call of it waits for the lock."""
    is_due, is_locked = threading.Event(), threading.Event()

    def hold() -> None:
        is_due.wait(PATIENCE)
        with lock:
            is_locked.set()
            time.sleep(0.7)

    @queue.job(name="contend", timeout=0.5, max_attempts=1)
    def contend() -> None:
        is_due.set()
        is_locked.wait(PATIENCE)
        call()
        wait_for_ever()

    push(queue, "contend")
    with ThreadPoolExecutor() as pool:
        pool.submit(hold)
        assert ends(work_off_in_threads(queue)) == {"failed": 1}
    assert [job.reason for job in queue.failed.list()] == [Reason.TIMED_OUT]


@pytest.mark.parametrize("owner", ["a pool", "a log handler", "a queue"])
def test_it_leaves_no_lock_behind_that_was_just_being_taken(queue: Queue, owner: str) -> None:
    other, handler, items = pooled(), logging.Handler(), Items[int]()
    lock, call = {
        "a pool": (other.pool._pool.mutex, lambda: other.connect().close()),
        "a log handler": (handler.lock, lambda: (handler.acquire(), handler.release())),
        "a queue": (items.mutex, lambda: items.put(1)),
    }[owner]
    outlast_in(queue, lock, call)
    is_free = lock.acquire(timeout=0)
    handler.createLock()  # Python takes it at its exit
    assert is_free
    lock.release()
    other.dispose()


def test_it_costs_a_pool_none_of_its_connections(queue: Queue) -> None:
    other = pooled(pool_size=1, max_overflow=1)
    outlast_in(queue, other.pool._overflow_lock, lambda: other.connect().close())
    assert other.pool.checkedout() == 0
    other.dispose()


@pytest.fixture
def looked(monkeypatch):
    """Set when the clock has found a handler past its timeout."""
    looked, interrupt = threading.Event(), ThreadWatch.interrupt

    def look(watch):
        result = interrupt(watch)
        looked.set()
        return result

    monkeypatch.setattr(ThreadWatch, "interrupt", look)
    return looked


def work_off_while_locked_until(looked, lock, queue):
    with ThreadPoolExecutor() as pool:
        with lock:
            worked = pool.submit(work_off_in_threads, queue)
            assert looked.wait(PATIENCE)
        return ends(worked.result())


@pytest.mark.parametrize("commits", ["at the end", "with a checkpoint"])
def test_a_transactional_handler_commits_nothing_although_its_timeout_had_to_wait(queue, observer, looked, monkeypatch, commits):
    monkeypatch.setattr(timeouts, "BUSY_PAUSE", 2 * PATIENCE)  # the handler is quicker than the next look
    make_orders(observer)
    items = Items()

    @queue.job(name="write", timeout=1, max_attempts=1)
    def write(context: JobContext, session: Session):
        session.execute(ORDERS.insert().values(id=1, note=""))
        items.put(1)
        if commits == "with a checkpoint":
            context.checkpoint(1)

    push(queue, "write")
    assert work_off_while_locked_until(looked, items.mutex, queue) == {"failed": 1}
    assert [job.reason for job in queue.failed.list()] == [Reason.TIMED_OUT]
    with observer.connect() as connection:
        assert list(connection.scalars(sa.select(ORDERS.c.id))) == []


def test_a_timeout_that_had_to_wait_does_not_come_again_after_a_checkpoint_has_raised_it(queue, looked):
    items, cleaned = Items(), []

    @queue.job(name="write", timeout=1, max_attempts=1)
    def write(context: JobContext, session: Session):
        try:
            items.put(1)
            context.checkpoint(1)
        finally:
            time.sleep(4 * timeouts.BUSY_PAUSE)
            cleaned.append(True)

    push(queue, "write")
    assert work_off_while_locked_until(looked, items.mutex, queue) == {"failed": 1}
    assert cleaned == [True]


@pytest.mark.usefixtures("impatient")
def test_a_handler_is_reported_as_stuck_while_its_timeout_has_to_wait(queue, caplog):
    items = Items()
    queue.job(name="blocked", timeout=0.5, max_attempts=1)(lambda: items.put(1))
    push(queue, "blocked")
    with caplog.at_level(logging.ERROR, "sqlqueue"), contextlib.ExitStack() as stack, items.mutex:
        stack.enter_context(working(queue))
        line = eventually(lambda: next((text for text in caplog.messages if "is stuck" in text), None))
    assert "Condition.__enter__" in line


def test_it_waits_for_all_that_a_pool_calls_except_the_driver() -> None:
    def look(frame: Any, event: str, argument: object) -> None:
        modules = [str(outer.f_globals.get("__name__")) for outer in timeouts.frames_from(frame)]
        if "sqlalchemy.pool.base" in modules and not any(module.startswith("sqlalchemy.engine.default") for module in modules):
            verdicts[modules[0]] = timeouts.is_fragile(timeouts.frames_from(frame))

    engine, verdicts, before = pooled(), {}, sys.getprofile()
    engine.connect().close()
    gc.disable()  # finalizers would be taken for calls of the pool
    sys.setprofile(look)
    try:
        engine.connect().close()
    finally:
        sys.setprofile(before)
        gc.enable()
    engine.dispose()
    assert verdicts["threading"]
    assert [module for module, is_fragile in verdicts.items() if not is_fragile] == []


@pytest.mark.parametrize("awaited", ["an event", "a full pool"])
def test_a_handler_that_waits_again_and_again_is_interrupted(queue: Queue, awaited: str) -> None:
    other = pooled(pool_size=1, max_overflow=0, pool_timeout=0.5)

    @queue.job(name="wait", timeout=SHORT, max_attempts=1)
    def wait() -> None:
        for _ in range(4):
            with contextlib.suppress(sa.exc.TimeoutError):
                threading.Event().wait(0.5) if awaited == "an event" else other.connect()

    push(queue, "wait")
    with other.connect():
        assert ends(work_off_in_threads(queue)) == {"failed": 1}
    other.dispose()


# --- handlers that do not react


def test_a_thread_that_does_not_react_keeps_its_slot_and_lease_and_is_logged_once(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    clock, began, gate = SkippingClock(tmp_path / "clock"), Gate(), Gate()
    monkeypatch.setattr(timeouts, "time", clock.as_time_module())

    def skip(seconds: float) -> None:
        """Return when the thread that enforces timeouts has looked at the handler."""
        later = clock() + seconds
        clock.skip(seconds)
        eventually(lambda: enforcer._changed.set() or watch.due > later)

    @queue.job(name="deaf", timeout=3600, max_attempts=1)
    def deaf(text: str) -> None:
        began.pass_through()
        with contextlib.suppress(JobTimeout):
            wait_for_ever()
        gate.pass_through()

    with queue.begin() as session:
        id = deaf.push(session, SECRET).id
    with caplog.at_level(logging.ERROR, "sqlqueue"), SteppedWorker(queue, lease=60) as worker, held_at(began, worker):
        enforcer = worker.services.host._timeouts
        (watch,) = enforcer._running
        began.open()
        eventually(lambda: "wait_for_ever" in watch.stack())
        skip(3600)
        gate.await_arrivals()
        skip(30)
        line = eventually(lambda: next((text for text in caplog.messages if "is stuck" in text), None))
        assert line.startswith(f"job {id} (deaf) is stuck: its timeout of 3600 s ended 30 s ago")
        assert "pass_through" in line
        assert SECRET not in line
        Clock(queue).advance(20)
        (row,) = jobs(observer, queue)
        worker.advance(20)
        assert jobs(observer, queue)[0]["reserved_until"] > row["reserved_until"], "its lease is renewed"
        assert worker.services.slots.busy == 1
        skip(30)
        skip(30)  # so that the pass before this one has logged what it would
        gate.open()
    assert sum("is stuck" in text for text in caplog.messages) == 1
    assert (jobs(observer, queue), failures(observer, queue)) == ([], [])


@pytest.mark.usefixtures("impatient")
def test_an_async_handler_that_swallows_the_cancellation_is_logged(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    come = threading.Event()

    async def linger() -> None:
        while not come.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0.01)

    @queue.job(name="deaf", timeout=SHORT)
    async def deaf() -> None:
        await linger()

    push(queue, "deaf")
    with caplog.at_level(logging.ERROR, "sqlqueue"), working(queue):
        line = eventually(lambda: next((text for text in caplog.messages if "is stuck" in text), None))
        come.set()
    assert "linger (" in line
    assert "deaf (" in line


@pytest.mark.usefixtures("impatient")
def test_an_async_handler_that_blocks_the_loop_is_logged_with_its_place(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    gate = Gate()

    @queue.job(name="blocking", timeout=SHORT)
    async def blocking() -> None:
        gate.pass_through()

    push(queue, "blocking")
    with caplog.at_level(logging.ERROR, "sqlqueue"), working(queue):
        line = eventually(lambda: next((text for text in caplog.messages if "is stuck" in text), None))
        gate.open()
    assert "pass_through (" in line


@pytest.mark.usefixtures("impatient")
def test_a_worker_may_end_when_a_job_is_stuck_once_the_others_are_done(
    queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture
) -> None:
    gate, other = Gate(), Gate()

    @queue.job(name="deaf", timeout=SHORT, max_attempts=2)
    def deaf() -> None:
        with contextlib.suppress(JobTimeout):
            wait_for_ever()
        gate.pass_through()

    queue.job(name="other")(other.pass_through)
    (stuck,) = push(queue, "deaf")
    push(queue, "other")
    worker = Worker(queue, exit_on_stuck=True, concurrency=2)
    codes: list[int] = []
    running = threading.Thread(target=lambda: codes.append(worker.run()))
    with caplog.at_level(logging.INFO, "sqlqueue"):
        running.start()
        other.await_arrivals()
        eventually(lambda: f"job {stuck} (deaf) is stuck: no more jobs are taken, 2 are running" in caplog.text)
        (late,) = push(queue, "other")
        other.open()
        running.join(PATIENCE)
    gate.open()
    assert codes == [1]
    assert worker.summary is not None
    assert worker.summary.counts["done"] == 1
    assert f"job {stuck} (deaf) is left behind" in caplog.text
    left = {row["id"]: row for row in jobs(observer, queue)}
    assert set(left) == {stuck, late}
    assert (left[stuck]["attempts"], left[stuck]["reserved_until"] is None) == (1, False)
    assert (left[late]["attempts"], left[late]["reserved_until"]) == (0, None)


@pytest.fixture
def site(queue: Queue, database: Database, observer: Engine, tmp_path: Path) -> Iterator[Site]:
    with site_on(queue, database, observer, tmp_path) as site:
        yield site


@pytest.mark.integration
@pytest.mark.databases("sqlite")
def test_the_program_ends_when_a_job_is_stuck(database: Database, queue: Queue, tmp_path: Path) -> None:
    (tmp_path / "deaf.py").write_text(
        "import contextlib, time\n"
        "from sqlqueue import JobTimeout, Queue\nfrom sqlqueue._execution.time_limits import timeouts as _timeouts\n"
        "_timeouts.STUCK_AFTER = 0.1\n"
        f"queue = Queue({database.url!r})\n"
        "@queue.job(name='deaf', timeout=0.05)\n"
        "def deaf():\n"
        "    while True:\n"
        "        with contextlib.suppress(JobTimeout):\n"
        "            time.sleep(0.01)\n"
    )
    with queue.begin() as session:
        queue.push_named(session, "deaf", {})
    program = [sys.executable, "-m", "sqlqueue", "work", "--app", "deaf:queue", "--exit-on-stuck", "--async-concurrency", "20"]
    ended = subprocess.run(program, cwd=tmp_path, stderr=subprocess.PIPE, text=True, timeout=PATIENCE, check=False)
    assert ended.returncode == 1
    assert "job 1 (deaf) is stuck: no more jobs are taken" in ended.stderr
    assert "job 1 (deaf) is left behind" in ended.stderr


def test_without_the_option_a_stuck_job_does_not_end_the_worker(site: Site) -> None:
    """A second signal does, and hands it back like any other."""
    (id,) = site.push("linger", 1, {"folder": str(site.folder)})
    process = site.start()
    eventually((site.folder / f"told-{id}").exists)
    process.send(signal.SIGTERM)
    process.await_words("no more jobs are taken, 1 are running")
    process.send(signal.SIGINT)
    assert process.wait() == 1
    (row,) = jobs(site.observer, site.queue)
    assert (row["attempts"], row["reserved_until"]) == (0, None)


@pytest.mark.parametrize("wrong", [0, -1, float("nan"), float("inf"), True, "1", timedelta(0)])
def test_a_timeout_that_is_none_is_refused(plain: Queue, wrong: object) -> None:
    for way in (lambda: plain.job(name="a", timeout=wrong), lambda: plain.route("a", timeout=wrong)):  # type: ignore[call-overload,arg-type]
        with pytest.raises(OptionError, match=r"^timeout"):
            way()


@pytest.mark.parametrize("wrong", [0, 1, "yes"])
def test_a_choice_that_is_none_is_refused(plain: Queue, wrong: object) -> None:
    with pytest.raises(OptionError, match=r"^fail_on_timeout"):
        plain.job(name="a", fail_on_timeout=wrong)  # type: ignore[call-overload]
    with pytest.raises(OptionError, match=r"^exit_on_stuck"):
        Worker(plain, exit_on_stuck=wrong)  # type: ignore[arg-type]


def test_a_handler_that_cannot_be_watched_is_not_called(plain: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(watching: Timeouts, watch: Watch) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(Timeouts, "add", refuse)
    called: list[bool] = []
    assert "can't start new thread" in error_of(run(plain, lambda: called.append(True), timeout=1))
    assert called == []
