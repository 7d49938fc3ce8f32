"""
Middleware around a handler: in which order it runs, what passes through, and what is refused.
"""

from __future__ import annotations

import contextvars
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Annotated, Any

import pytest

from sqlqueue import Discard, Fail, JobContext, Key, OptionError, Queue, Release, Sensitive, current_job
from sqlqueue.middleware import CallNext, FailOn, Middleware, RateLimited, SkipIf, ThrottlesExceptions, WithoutOverlapping
from tests.support.executor import error_of, run, run_named
from tests.support.internals import DONE, Status, registry_of

pytestmark = pytest.mark.any_database

variable: contextvars.ContextVar[str] = contextvars.ContextVar("variable", default="untouched")


@pytest.fixture
def queue() -> Queue:
    return Queue()


def noting(log: list[str], name: str) -> Middleware:
    def middleware(context: JobContext, call_next: CallNext) -> Any:
        log.append(f"{name} in")
        try:
            return call_next()
        finally:
            log.append(f"{name} out")

    return middleware


def passing(context: JobContext, call_next: CallNext) -> Any:
    return call_next()


def test_the_queues_middleware_is_outside_and_the_jobs_is_inside() -> None:
    log: list[str] = []
    queue = Queue(middleware=[noting(log, "a"), noting(log, "b")])
    ended = run(queue, lambda: log.append("handler"), middleware=[noting(log, "c"), noting(log, "d")])
    assert ended == DONE
    assert log == ["a in", "b in", "c in", "d in", "handler", "d out", "c out", "b out", "a out"]


def test_the_middleware_of_one_queue_is_around_what_is_delivered_from_there() -> None:
    log: list[str] = []
    layers = {name: [noting(log, name)] for name in ("default", "mail")}
    queue = Queue(middleware=[noting(log, "all")], queue_middleware=layers)
    queue.job(name="tested", middleware=[noting(log, "own")])(lambda: None)
    for name in ("default", "mail", "other", "default"):
        assert run_named(queue, "tested", place=name).status is Status.DONE
        middle = [name] if name in layers else []
        inside = ["all", *middle, "own"]
        assert log == [f"{layer} in" for layer in inside] + [f"{layer} out" for layer in reversed(inside)]
        log.clear()


def test_call_next_returns_what_the_handler_returned(queue: Queue) -> None:
    seen: list[object] = []

    def middleware(context: JobContext, call_next: CallNext) -> None:
        seen.append(call_next())

    assert run(queue, lambda: {"a": 1}, middleware=[middleware, passing]).status is Status.DONE
    assert seen == [{"a": 1}]


def test_call_next_raises_what_the_handler_raised(queue: Queue) -> None:
    def middleware(context: JobContext, call_next: CallNext) -> Any:
        with pytest.raises(ZeroDivisionError):
            call_next()

    assert run(queue, lambda: 1 / 0, middleware=[middleware]).status is Status.DONE


@pytest.mark.parametrize("outcome", [Release(30), Fail("no"), Discard, Discard()])
def test_an_outcome_that_the_handler_returned_is_not_lost_in_a_middleware_that_returns_nothing(queue: Queue, outcome: Any) -> None:
    def careless(context: JobContext, call_next: CallNext) -> None:
        call_next()

    assert run(queue, lambda: outcome, middleware=[careless]).status is not Status.DONE


@pytest.mark.parametrize("how", ["raised", "returned"])
@pytest.mark.parametrize("calls", [True, False])
@pytest.mark.parametrize(
    ("outcome", "status", "delay"),
    [
        (Release(30), Status.RELEASED, 30),
        (Discard, Status.DISCARDED, 0),
        (Fail("by middleware"), Status.FAILED, 0),
    ],
)
def test_what_a_middleware_raises_or_returns_is_the_outcome(
    queue: Queue, how: str, calls: bool, outcome: Any, status: Status, delay: float
) -> None:
    def middleware(context: JobContext, call_next: CallNext) -> Any:
        if calls:
            call_next()
        if how == "raised":
            raise outcome
        return outcome

    heard: list[type] = []

    def outside(context: JobContext, call_next: CallNext) -> Any:
        try:
            return call_next()
        except Exception as error:
            heard.append(type(error))
            raise

    ended = run(queue, lambda: None, middleware=[outside, middleware], attempt=3)
    assert (ended.status, ended.delay) == (status, delay)
    assert heard == [outcome if isinstance(outcome, type) else type(outcome)]


def test_an_exception_of_a_middleware_is_a_failed_attempt(queue: Queue) -> None:
    def middleware(context: JobContext, call_next: CallNext) -> Any:
        call_next()
        raise LookupError("after the fact")

    ended = run(queue, lambda: None, middleware=[middleware])
    assert ended.status is Status.RETRYING
    assert "LookupError: after the fact" in error_of(ended)


def test_a_middleware_that_does_not_call_next_ends_the_job_without_running_it(queue: Queue) -> None:
    ran: list[int] = []
    assert run(queue, lambda: ran.append(1), middleware=[lambda context, call_next: None]).status is Status.DONE
    assert ran == []


def test_the_rest_runs_once(queue: Queue) -> None:
    ran: list[int] = []

    def twice(context: JobContext, call_next: CallNext) -> Any:
        call_next()
        return call_next()

    ended = run(queue, lambda: ran.append(1), middleware=[twice])
    assert "call_next() may be called only once" in error_of(ended)
    assert ran == [1]


def test_context_variables_reach_the_handler_and_no_other_job(queue: Queue) -> None:
    seen: list[object] = []

    def middleware(context: JobContext, call_next: CallNext) -> Any:
        assert current_job() is context
        variable.set("by middleware")
        return call_next()

    def handler() -> None:
        current = current_job()
        seen.append((variable.get(), current and current.id))

    run(queue, handler, middleware=[middleware])
    assert seen == [("by middleware", 7)]
    assert variable.get() == "untouched"


def test_work_that_nobody_would_do_is_not_called_done(queue: Queue) -> None:
    def generator(context: JobContext, call_next: CallNext) -> Iterator[Any]:
        yield call_next()

    assert "that is never run" in error_of(run(queue, lambda: None, middleware=[generator]))


# --- the context ---------------------------------------------------------------------------------------------------------


def test_the_context_knows_the_arguments_with_their_defaults(queue: Queue) -> None:
    seen: list[Any] = []

    def middleware(context: JobContext, call_next: CallNext) -> Any:
        seen.append(dict(context.arguments))
        with pytest.raises(TypeError):
            context.arguments["account"] = 2  # type: ignore[index]
        return call_next()

    def handler(context: JobContext, account: int, region: str = "north") -> None:
        seen.append(dict(context.arguments))

    run(queue, handler, {"account": 1}, middleware=[middleware])
    run_named(queue, "tested", {"account": 1, "region": "south"})
    assert seen == [{"account": 1, "region": "north"}] * 2 + [{"account": 1, "region": "south"}] * 2


def test_the_context_shows_no_arguments_and_no_token(queue: Queue) -> None:
    shown: list[str] = []

    def middleware(context: JobContext, call_next: CallNext) -> Any:
        shown.append(repr(context))
        return call_next()

    def handler(word: Annotated[str, Sensitive]) -> None: ...

    run(queue, handler, {"word": "s3cret-word"}, middleware=[middleware])
    assert "s3cret-word" not in shown[0]
    assert "token" not in shown[0]


def test_a_context_made_by_hand_has_no_arguments() -> None:
    assert JobContext(id=1, name="a", queue="", attempt=1, max_attempts=1).arguments == {}


# --- what is refused -----------------------------------------------------------------------------------------------------


BAD: list[Any] = [
    "text",
    {passing},
    passing,
    [1],
    [passing, None],
    [WithoutOverlapping],
    [lambda: None],
    [lambda context: None],
    [lambda context, call_next, more: None],
]


@pytest.mark.parametrize("middleware", BAD)
def test_middleware_is_checked_when_it_is_named(queue: Queue, middleware: Any) -> None:
    for register in (
        lambda: queue.job(name="a", middleware=middleware),
        lambda: queue.route("a", middleware=middleware),
        lambda: Queue(middleware=middleware),
        lambda: Queue(queue_middleware={"mail": middleware}),
    ):
        with pytest.raises(OptionError, match=r"^middleware"):
            register()


@pytest.mark.parametrize("wrong", [[passing], {"two words": [passing]}, {1: [passing]}])
def test_the_middleware_of_queues_goes_by_their_names(wrong: Any) -> None:
    with pytest.raises(OptionError, match=r"^queue"):
        Queue(queue_middleware=wrong)


@pytest.mark.parametrize("options", [{"limit": 0}, {"limit": True}, {"limit": "3"}, {"limit": 1001}, {"limit_key": "x"}])
def test_a_limit_is_checked_when_it_is_named(queue: Queue, options: Any) -> None:
    with pytest.raises(OptionError, match=r"^limit"):
        queue.job(name="a", **options)(lambda: None)


def test_a_route_that_names_a_key_for_no_limit_is_refused_as_soon_as_that_is_known(queue: Queue) -> None:
    queue.job(name="limited", limit=3, aliases=["old"])(lambda: None)
    queue.route("limited", limit_key="a")
    queue.job(name="free", aliases=["freed"])(lambda: None)
    for name in ("free", "freed"):
        with pytest.raises(OptionError, match=rf"^limit_key: {name} has no limit"):
            queue.route(name, limit_key="a")
    queue.route("free", limit_key="a", limit=1)
    queue.route("later", limit_key="a")
    with pytest.raises(OptionError, match=r"^limit_key: later has no limit"):
        queue.job(name="later")(lambda: None)
    queue.job(name="later", limit=1)(lambda: None)
    assert (registry_of(queue).handler_options("later").limit_key, registry_of(queue).handler_options("freed").limit) == ("a", 1)


@pytest.mark.parametrize("key", ["", 1, None, Key(""), str, "\ud800"])
def test_keys_are_checked_when_they_are_named(queue: Queue, key: Any) -> None:
    if key is not None:
        with pytest.raises(OptionError, match=r"^limit_key must be "):
            queue.job(name="a", limit=1, limit_key=key)
        with pytest.raises(OptionError, match=r"^key must be "):
            WithoutOverlapping(key)


@pytest.mark.parametrize("name", ["middleware", "limit", "limit_key"])
def test_what_belongs_to_the_code_is_refused_at_the_push(queue: Queue, name: str) -> None:
    job = queue.job(name="a")(lambda: None)
    with pytest.raises(OptionError, match=rf"^{name} is an option of the handler"):
        job.options(**{name: 1})  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("make", "option"),
    [
        (lambda: WithoutOverlapping("a", expire_after=0), "expire_after"),
        (lambda: WithoutOverlapping("a", release_after=-1), "release_after"),
        (lambda: RateLimited(0, per=1), "limit"),
        (lambda: RateLimited(1.5, per=1), "limit"),  # type: ignore[arg-type]
        (lambda: RateLimited(1, per=0), "per"),
        (lambda: RateLimited(1, per=float("nan")), "per"),
        (lambda: RateLimited(1, per=1, key=""), "key"),
        (lambda: RateLimited(1, per=1, burst=0), "burst"),
        (lambda: RateLimited(1, per=86_400, burst=1_000_000), "burst"),
        (lambda: RateLimited(1, per=timedelta(days=31)), "per"),
        (lambda: ThrottlesExceptions(0, per=1), "limit"),
        (lambda: ThrottlesExceptions(1, per=-1), "per"),
        (lambda: ThrottlesExceptions(1, per=1, pause=0), "pause"),
        (lambda: ThrottlesExceptions(1, per=1, on=()), "on"),
        (lambda: ThrottlesExceptions(1, per=1, on=(int,)), "on"),  # type: ignore[arg-type]
        (lambda: SkipIf(None), "condition"),  # type: ignore[arg-type]
        (FailOn, "exceptions"),
        (lambda: FailOn(ValueError("made")), "exceptions"),  # type: ignore[arg-type]
        (lambda: FailOn(KeyboardInterrupt), "exceptions"),  # type: ignore[arg-type]
    ],
)
def test_what_is_built_in_checks_its_options(make: Callable[[], object], option: str) -> None:
    with pytest.raises(OptionError, match=rf"^{option} must"):
        make()


def test_a_route_replaces_the_jobs_middleware(queue: Queue) -> None:
    log: list[str] = []
    run(queue, lambda: None, middleware=[noting(log, "decorator")])
    queue.route("tested", middleware=[noting(log, "route")])
    run_named(queue, "tested")
    queue.route("tested", middleware=[])
    run_named(queue, "tested")
    assert log == ["decorator in", "decorator out", "route in", "route out"]


# --- those that need no database -----------------------------------------------------------------------------------------


def test_skip_if(queue: Queue) -> None:
    ran: list[int] = []

    def handler(number: int) -> None:
        ran.append(number)

    skip = SkipIf(lambda context: context.arguments["number"] > 1)
    assert run(queue, handler, {"number": 1}, middleware=[skip]).status is Status.DONE
    assert run_named(queue, "tested", {"number": 2}).status is Status.DISCARDED
    assert ran == [1]
    assert run(Queue(), lambda: None, middleware=[SkipIf(True)]).status is Status.DISCARDED
    assert run(Queue(), lambda: None, middleware=[SkipIf(False)]).status is Status.DONE


def raising(error: BaseException) -> Callable[[], None]:
    def handler() -> None:
        raise error

    return handler


def test_fail_on_fails_at_once_and_keeps_the_error() -> None:
    middleware = [FailOn(ValueError, LookupError)]
    ended = run(Queue(), raising(ValueError("no such thing")), middleware=middleware)
    assert ended.status is Status.FAILED
    assert ended.failure is not None
    assert ended.failure.message == "ValueError: no such thing"
    assert "test_middleware.py" in (ended.failure.traceback or "")
    assert run(Queue(), raising(KeyError("x")), middleware=middleware).status is Status.FAILED
    assert run(Queue(), raising(OSError("x")), middleware=middleware).status is Status.RETRYING


@pytest.mark.parametrize(("outcome", "status"), [(Release(1), Status.RELEASED), (Discard(), Status.DISCARDED)])
def test_fail_on_leaves_outcomes_alone(outcome: Exception, status: Status) -> None:
    assert run(Queue(), raising(outcome), middleware=[FailOn(Exception)]).status is status
