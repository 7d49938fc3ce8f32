"""
Middleware over a database: around transactions, and those that are built in.
"""

from __future__ import annotations

import threading
import time
from datetime import datetime, timedelta
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy import Engine
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session

from sqlqueue import Fail, Fixed, JobContext, Key, Queue, Release
from sqlqueue.middleware import (
    CallNext,
    FailOn,
    Middleware,
    RateLimited,
    ThrottlesExceptions,
    WithoutOverlapping,
    concurrency,
    exceptions,
)
from tests.support.internals import (
    Permit,
    Throttle,
    asking,
    context_with,
    note_exception,
    own_database,
    read_pause,
    registry_of,
    tables_of,
    take_permits,
)
from tests.support.limits import Running, delivered, keys_in, register, store_of, take, wait_until_empty
from tests.support.rates import permits
from tests.support.rows import can_lock_rows, conflicts, expire, holding, in_threads, lock_of, moment_of, statements_of
from tests.support.workers import PATIENCE, Gate, failures, jobs, make_due, push, work_off, working


def let_pass(observer: Engine, queue: Queue, seconds: float) -> None:
    """Let so many seconds pass for the keys."""
    from tests.support.internals import before

    table = tables_of(queue).keys
    with observer.connect() as connection:
        connection.execute(sa.update(table).values(expires_at=before(table.c.expires_at, round(seconds * 1_000_000))))


# --- around a transactional handler --------------------------------------------------------------------------------------


def register_writer(queue: Queue, outcome: Any, middleware: list[Middleware]) -> None:
    @queue.job(name="writes", middleware=middleware)
    def writes(session: Session) -> Any:
        session.execute(sa.insert(tables_of(queue).controls).values(name="written", created_at=sa.func.current_timestamp()))
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    push(queue, "writes")


def written(observer: Engine, queue: Queue) -> int:
    with observer.connect() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(tables_of(queue).controls)) or 0


def test_middleware_is_outside_of_the_handlers_transaction(queue: Queue, observer: Engine) -> None:
    seen: list[Any] = []

    def middleware(context: JobContext, call_next: CallNext) -> Any:
        result = call_next()
        seen.append((result, len(jobs(observer, queue)), written(observer, queue)))
        return result

    register_writer(queue, 42, [middleware])
    assert work_off(queue).counts == {"done": 1}
    assert seen == [(42, 0, 1)]


def test_what_happens_after_the_commit_changes_nothing(queue: Queue, observer: Engine, caplog: pytest.LogCaptureFixture) -> None:
    def middleware(context: JobContext, call_next: CallNext) -> Any:
        call_next()
        raise LookupError("too late")

    register_writer(queue, None, [middleware])
    assert work_off(queue).counts == {"done": 1}
    assert written(observer, queue) == 1
    assert "is done; then its middleware raised LookupError" in caplog.text


def test_an_outcome_rolls_back_and_passes_through(queue: Queue, observer: Engine) -> None:
    heard: list[type] = []

    def middleware(context: JobContext, call_next: CallNext) -> Any:
        try:
            return call_next()
        except Exception as error:
            heard.append(type(error))
            raise

    register_writer(queue, Fail("no"), [middleware])
    assert work_off(queue).counts == {"failed": 1}
    assert (heard, written(observer, queue), len(failures(observer, queue))) == ([Fail], 0, 1)


def test_a_lock_and_a_permit_are_taken_outside_of_the_handlers_transaction(queue: Queue, observer: Engine) -> None:
    register_writer(queue, None, [WithoutOverlapping("a"), RateLimited(10, per=1), ThrottlesExceptions(1, per=1)])
    assert work_off(queue).counts == {"done": 1}
    assert written(observer, queue) == 1


# --- places: who has one, and when it is free ----------------------------------------------------------------------------


def test_a_place_is_taken_once(queue: Queue, observer: Engine) -> None:
    first, second = delivered(queue, observer, 2)
    assert first.token == second.token, "the token alone does not tell them apart"
    assert take(queue, first) == "a/0"
    assert take(queue, second) is None
    assert take(queue, first) == "a/0", "its own: asked for again after an answer that was lost"
    assert take(queue, second, 2) == "a/1"


def test_a_place_is_free_when_its_holders_lease_has_ended(queue: Queue, observer: Engine) -> None:
    first, second, third = delivered(queue, observer, 3)
    take(queue, first)
    expire(observer, queue, [first.id])
    assert take(queue, second) == "a/0"
    assert take(queue, third) is None
    assert take(queue, first, base="b") is None, "without a lease it could not keep anything"


@pytest.mark.parametrize("end", ["complete", "release", "fail", "reclaim"])
def test_a_place_that_was_not_given_up_is_free_when_its_delivery_is_over(queue: Queue, observer: Engine, end: str) -> None:
    first, second = delivered(queue, observer, 2)
    take(queue, first)
    if end == "complete":
        queue.complete(first)
    elif end == "release":
        queue.release(first, delay=60)
    elif end == "fail":
        queue.fail(first, "no")
    else:
        expire(observer, queue, [first.id])
        assert [again.id for again in queue.claim(limit=5)] == [first.id]
    assert take(queue, second) == "a/0"


def test_a_place_is_kept_by_a_transaction_that_has_locked_the_jobs_row(queue: Queue, engine: Engine, observer: Engine) -> None:
    if not can_lock_rows(engine):
        pytest.skip("whoever writes there waits until that transaction has ended")
    first, second = delivered(queue, observer, 2)
    take(queue, first)
    expire(observer, queue, [first.id])
    with holding(engine, lock_of(tables_of(queue).jobs, tables_of(queue).jobs.c.id == first.id)):
        assert take(queue, second) is None
    assert take(queue, second) == "a/0"


def test_a_place_is_free_when_its_time_is_over(queue: Queue, observer: Engine) -> None:
    first, second = delivered(queue, observer, 2)
    take(queue, first, seconds=60)
    let_pass(observer, queue, 59)
    assert take(queue, second) is None
    let_pass(observer, queue, 2)
    assert take(queue, second) == "a/0"


def test_threads_that_take_at_once_take_each_place_once(queue: Queue, observer: Engine) -> None:
    deliveries = delivered(queue, observer, 8)
    found = in_threads(8, lambda number: take(queue, deliveries[number], 3))
    assert sorted(slot for slot in found if isinstance(slot, str)) == ["a/0", "a/1", "a/2"]
    assert sum(slot is None for slot in found) == 5
    for delivery in deliveries:
        queue.complete(delivery)
    late = delivered(queue, observer, 8)
    found = in_threads(8, lambda number: take(queue, late[number], 3))
    assert sorted(slot for slot in found if isinstance(slot, str)) == ["a/0", "a/1", "a/2"], "left behind by others"


def test_jobs_of_one_key_do_not_overlap_and_lose_no_attempt(queue: Queue, observer: Engine) -> None:
    running = Running()
    register(queue, running, "one", middleware=[WithoutOverlapping("a")])
    register(queue, running, "two", middleware=[WithoutOverlapping(lambda context: "a")])
    push(queue, "one", 10)
    push(queue, "two", 10)
    with working(queue, concurrency=5), working(queue, concurrency=5):
        wait_until_empty(observer, queue)
    assert running.most == 1
    assert running.attempts == [1] * 20
    assert not keys_in(observer, queue)


def test_jobs_of_different_keys_run_at_once(queue: Queue) -> None:
    gate = Gate()

    @queue.job(name="job", middleware=[WithoutOverlapping(lambda context: context.arguments["number"])])
    def job(number: int) -> None:
        gate.pass_through()

    register(queue, lambda context: gate.pass_through(), "own", middleware=[WithoutOverlapping()])
    with queue.begin() as session:
        job.push(session, 1)
        job.push(session, 2)
    push(queue, "own")
    with working(queue, concurrency=3):
        gate.await_arrivals(3)
        gate.open()


def test_release_after_says_when_to_look_again(queue: Queue, observer: Engine) -> None:
    (holder,) = delivered(queue, observer, 1)
    take(queue, holder, base="overlap:/a")
    register(queue, lambda context: None, middleware=[WithoutOverlapping("a", release_after=100)])
    (waiting,) = push(queue, "job")
    assert work_off(queue, concurrency=1).counts == {"released": 1}
    row = next(row for row in jobs(observer, queue) if row["id"] == waiting)
    assert row["attempts"] == 0
    assert 70 < (row["available_at"] - moment_of(observer)).total_seconds() <= 125


def test_a_job_that_cannot_ask_the_database_is_released(queue: Queue, engine: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*arguments: object, **options: object) -> Any:
        raise DBAPIError("", {}, next(iter(conflicts(engine).values()))())

    for module, name in ((concurrency, "Limits"), (asking, "take_permits"), (exceptions, "read_pause")):
        monkeypatch.setattr(module, name, fail)
    for number, middleware in enumerate([WithoutOverlapping(release_after=1), RateLimited(1, per=1), ThrottlesExceptions(1, per=1)]):
        register(queue, lambda context: None, f"job-{number}", middleware=[middleware])
        push(queue, f"job-{number}")
    assert work_off(queue, max_jobs=3).counts == {"released": 3}


def test_a_function_for_a_key_that_returns_no_text_is_the_jobs_failure(queue: Queue, observer: Engine) -> None:
    register(queue, lambda context: None, middleware=[WithoutOverlapping(lambda context: None)], max_attempts=1)  # type: ignore[arg-type,return-value]
    push(queue, "job")
    assert work_off(queue).counts == {"failed": 1}
    assert "must return a string or an integer" in failures(observer, queue)[0]["error_message"]


def test_keys_of_different_kinds_and_of_any_length_do_not_meet(queue: Queue, observer: Engine) -> None:
    seen: list[set[str]] = []
    for number, key in enumerate(["a", "a/0", "ä" * 1000, "x" * 180, "sha256:0"]):
        everything = [WithoutOverlapping(key), RateLimited(1, per=3600, key=key), ThrottlesExceptions(1, per=60, key=key)]
        options: dict[str, Any] = {"middleware": everything, "limit": 2, "limit_key": Key(key), "unique": Key(key)}
        register(queue, lambda context: seen.append(set(keys_in(observer, queue))), f"job-{number}", **options)
        push(queue, f"job-{number}")
        assert work_off(queue, concurrency=1).counts["done"] == 1
    kinds = [sorted(key.split(":")[0] for key in keys if not key.endswith("/lock")) for keys in seen]
    assert kinds == [["limit", "overlap", *["rate"] * (number + 1), "unique"] for number in range(5)]
    assert max(len(key) for keys in seen for key in keys) <= 190


# --- RateLimited ---------------------------------------------------------------------------------------------------------

TENTHS = {"seconds": 0.1, "burst": 3}


def granted(answers: list[Permit]) -> list[datetime]:
    return [permit.at for permit in answers if permit.refused_by is None]


def test_permits_come_at_once_up_to_the_burst_and_then_evenly(queue: Queue, observer: Engine) -> None:
    answers = permits(queue, 8, **TENTHS)
    starts = granted(answers)
    assert starts == granted(answers[:4]) == [starts[0]] * 3 + [starts[0] + timedelta(milliseconds=100)]
    assert [permit.wait for permit in answers] == pytest.approx([0, 0, 0, 0.1, 0.2, 0.2, 0.2, 0.2])
    assert keys_in(observer, queue)["rate:/a"].expires_at - starts[0] == timedelta(milliseconds=400)


def test_permits_that_are_asked_for_one_by_one_never_exceed_limit_and_burst(queue: Queue, observer: Engine) -> None:
    starts: list[datetime] = []
    while len(starts) < 40:
        starts += granted(permits(queue, 2, seconds=0.01, burst=4))
    assert_rate([start.timestamp() for start in starts], 0.01, 4)


@pytest.mark.parametrize(("per", "burst"), [(timedelta(days=30), 1200), (0.001, 1_000_000)])
def test_the_slowest_and_the_largest_rates_do(queue: Queue, observer: Engine, per: float, burst: int) -> None:
    register(queue, lambda context: None, middleware=[RateLimited(1, per=per, key="b", burst=burst)])
    push(queue, "job")
    assert work_off(queue).counts == {"done": 1}
    assert len(granted(permits(queue, 1000, seconds=30 * 86_400, burst=1))) == 1
    assert permits(queue, seconds=30 * 86_400, burst=1)[0].wait == pytest.approx(30 * 86_400, abs=60)
    assert permits(queue, seconds=1e-6, burst=1)[0].wait < 0.001, "the permit that is missing comes at the new rate"


def test_permits_that_many_ask_for_at_once_are_given_out_once(queue: Queue) -> None:
    # So slow that no permit comes back while threads wait for each other, however long they do.
    answers = in_threads(6, lambda number: [permit for _ in range(10) for permit in permits(queue, 2, seconds=3600, burst=100)])
    assert sum(len(granted(own)) for own in answers) == 100


def assert_rate(starts: list[float], interval: float, burst: int) -> None:
    """In no interval more than the burst, and one for each interval of the rate."""
    starts = sorted(starts)
    for first in range(len(starts)):
        for last in range(first, len(starts)):
            assert last - first + 1 <= burst + (starts[last] - starts[first]) / interval + 1e-3


def test_after_a_pause_the_row_may_be_gone(queue: Queue, observer: Engine) -> None:
    permits(queue, 8, **TENTHS)
    let_pass(observer, queue, 3600)
    assert len(granted(permits(queue, 8, **TENTHS))) == 4
    with observer.connect() as connection:
        connection.execute(sa.delete(tables_of(queue).keys))
    assert len(granted(permits(queue, 8, **TENTHS))) == 4


def test_no_handler_starts_before_its_permit_and_throttling_costs_no_attempt(
    queue: Queue, observer: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    given: list[datetime] = []
    starts: list[datetime] = []
    attempts: list[int] = []

    def recorded(connection: Any, tables: Any, jobs: Any, **options: Any) -> list[Permit]:
        answers = take_permits(connection, tables, jobs=jobs, **options)
        given.extend(permit.at for permit in answers if permit.refused_by is None)  # with those of a stock
        return answers

    def start(context: JobContext) -> None:
        starts.append(moment_of(observer))
        attempts.append(context.attempt)

    monkeypatch.setattr(asking, "take_permits", recorded)
    register(queue, start, middleware=[RateLimited(100, per=1, key="a", burst=5)], max_attempts=1)
    push(queue, "job", 60)
    with working(queue, concurrency=20):
        wait_until_empty(observer, queue)
    assert attempts == [1] * 60
    assert all(permit <= start for permit, start in zip(sorted(given)[:60], sorted(starts), strict=True))
    assert_rate([at.timestamp() for at in given], 0.01, 5)


def test_threads_that_ask_at_once_get_their_permits_together(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    groups: list[int] = []
    begun, go_on = threading.Event(), threading.Event()

    def counted(connection: Any, tables: Any, jobs: Any, **options: Any) -> list[Permit]:
        groups.append(len(jobs))
        begun.set()
        assert go_on.wait(PATIENCE)
        return take_permits(connection, tables, jobs=jobs, **options)

    monkeypatch.setattr(asking, "take_permits", counted)
    limiter = RateLimited(1000, per=1, key="a", burst=10)
    store = store_of(queue)

    def call(number: int) -> None:
        if number:
            assert begun.wait(PATIENCE)
        context = context_with(store, number)
        if number == 7:
            while len(limiter._desk._waiting) < 6:
                time.sleep(0.001)
            go_on.set()
        limiter(context, lambda: None)

    in_threads(8, call)
    assert sum(groups) == 8
    assert groups[0] == 1
    assert max(groups) >= 6
    assert limiter._desk._waiting == []


def test_a_permit_that_comes_too_late_is_not_used(queue: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(asking, "take_permits", lambda *arguments, **options: [Permit(datetime.min, -1.0)])
    context = context_with(store_of(queue))
    ran: list[int] = []
    with pytest.raises(Release):
        RateLimited(1, per=1)(context, lambda: ran.append(1))
    assert ran == []


# --- ThrottlesExceptions -------------------------------------------------------------------------------------------------


def test_after_so_many_exceptions_jobs_of_the_key_do_not_run_for_a_while(queue: Queue, observer: Engine) -> None:
    ran: list[str] = []
    down = threading.Event()
    down.set()

    def handler(context: JobContext) -> None:
        ran.append(context.name)
        if context.name == "bad" and down.is_set():
            raise ConnectionError("down")

    for name in ("bad", "good"):
        middleware = [ThrottlesExceptions(3, per=60, key="service", pause=300)]
        register(queue, handler, name, middleware=middleware, backoff=Fixed(60), max_attempts=9)
    push(queue, "bad", 3)
    assert work_off(queue, concurrency=1).counts == {"retrying": 3}
    push(queue, "good", 2)
    make_due(observer, queue)
    ran.clear()
    assert work_off(queue, concurrency=1).counts == {"released": 5}
    assert ran == []
    assert sorted(row["attempts"] for row in jobs(observer, queue)) == [0, 0, 1, 1, 1]
    down.clear()
    let_pass(observer, queue, 240)
    assert work_off(queue, concurrency=1).counts == {}
    let_pass(observer, queue, 60)
    assert work_off(queue, concurrency=1).counts == {"done": 5}


def test_exceptions_count_in_the_window_that_began_with_the_first(queue: Queue, observer: Engine) -> None:
    breaker = Throttle("exceptions:/a", timedelta(seconds=30))

    def note() -> bool:
        return store_of(queue).write(lambda connection, tables: note_exception(connection, tables, breaker, limit=2, per=60))

    def closed() -> float:
        return store_of(queue).read(lambda connection, tables: read_pause(connection, tables, breaker))[0]

    assert (closed(), note(), closed()) == (0.0, False, 0.0)
    let_pass(observer, queue, 61)
    assert (note(), note()) == (False, True)
    assert 25 < closed() <= 30
    assert note() is False, "it was running when the others failed: the pause does not begin anew"
    let_pass(observer, queue, 20)
    assert 5 < closed() <= 10


def test_a_success_begins_the_count_anew(queue: Queue) -> None:
    """A busy service that answers nearly always is not taken for one that is down."""
    register(queue, lambda context: raise_(ConnectionError()), "fails", middleware=[ThrottlesExceptions(3, 60, key="a")], max_attempts=1)
    register(queue, lambda context: None, "works", middleware=[ThrottlesExceptions(3, 60, key="a")])
    for _ in range(3):
        push(queue, "fails", 2)
        assert work_off(queue, concurrency=1).counts == {"failed": 2}
        push(queue, "works")
        assert work_off(queue).counts == {"done": 1}
    push(queue, "fails", 3)
    assert work_off(queue, concurrency=1).counts == {"failed": 3}
    push(queue, "works")
    assert work_off(queue).counts == {"released": 1}, "three in a row are as many as ever"


def test_a_success_does_not_end_a_pause(queue: Queue) -> None:
    def fail_beside_me(context: JobContext) -> None:
        push(queue, "fails", queue="failing")
        assert queue.drain(queues="failing").counts == {"failed": 1}

    middleware = [ThrottlesExceptions(1, per=60, key="a")]
    register(queue, lambda context: raise_(ConnectionError()), "fails", middleware=middleware, max_attempts=1)
    register(queue, fail_beside_me, "works", middleware=middleware)
    push(queue, "works")
    assert queue.drain(queues="default").counts == {"done": 1}
    push(queue, "works")
    assert queue.drain(queues="default").counts == {"released": 1}


def test_a_success_writes_nothing_while_nothing_has_failed(queue: Queue) -> None:
    register(queue, lambda context: None, middleware=[ThrottlesExceptions(3, per=60)])
    push(queue, "job")
    with statements_of(own_database(queue).engine) as sent:
        assert queue.drain().counts == {"done": 1}
    about_keys = [statement for statement, _ in sent if tables_of(queue).keys.name in statement]
    assert about_keys
    assert all(statement.startswith("SELECT") for statement in about_keys)


def test_outcomes_and_other_exceptions_do_not_count(queue: Queue, observer: Engine) -> None:
    errors: list[Exception] = [Release(60), ValueError("x"), ConnectionError("x")]
    register(
        queue, lambda context: raise_(errors.pop(0)), middleware=[ThrottlesExceptions(9, per=60, on=ConnectionError)], backoff=Fixed(60)
    )
    for count in (0, 0, 1):
        push(queue, "job")
        work_off(queue)
        assert len(keys_in(observer, queue)) == count


def raise_(error: Exception) -> None:
    raise error


def test_an_exception_that_cannot_be_counted_reaches_the_worker(queue: Queue, monkeypatch: pytest.MonkeyPatch, observer: Engine) -> None:
    monkeypatch.setattr(exceptions, "note_exception", lambda *arguments, **options: raise_(RuntimeError("no")))
    register(queue, lambda context: raise_(KeyError("x")), middleware=[FailOn(OSError), ThrottlesExceptions(1, per=1)], max_attempts=1)
    push(queue, "job")
    work_off(queue)
    assert failures(observer, queue)[0]["error_class"] == "KeyError"


# --- the testing kit -----------------------------------------------------------------------------------------------------


def test_a_drain_keeps_everything_in_the_tests_own_transaction(queue: Queue, engine: Engine, observer: Engine) -> None:
    everything = [WithoutOverlapping("a"), RateLimited(1, per=3600, key="a"), ThrottlesExceptions(1, per=1, key="a")]
    register(queue, lambda context: None, middleware=everything, limit=1)
    with Session(engine) as session:
        session.execute(sa.insert(tables_of(queue).controls).values(name="x", created_at=sa.func.current_timestamp()))
        job: Any = registry_of(queue).find("job")
        job.push(session)
        job.push(session)
        assert queue.drain(session).counts == {"done": 1, "released": 1}
        session.rollback()
    assert keys_in(observer, queue) == {}
