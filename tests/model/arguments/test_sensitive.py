"""
Values of arguments stand in the payload, and in nothing that this library writes by itself. Of a job with a `Sensitive` argument it also
records no message of an error.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, NamedTuple

import pydantic
import pytest
import sqlalchemy as sa
from click.testing import CliRunner
from sqlalchemy import Engine
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, Fail, Fixed, Job, JobContext, Queue, Sensitive, StaleDelivery
from sqlqueue.cli import main
from sqlqueue.events import Event, JobFailed, JobRetrying
from tests.support.encryption import dump, key
from tests.support.internals import Signature, registry_of
from tests.support.servers import Database
from tests.support.workers import failures, jobs, make_due, work_off

pytestmark = pytest.mark.any_database

SECRET = 'hunter2/ä "quoted" & more'
KEY = "-----BEGIN KEY-----\nMIIBVgIBADANBgkqh\nkiG9w0BAQEFAASC\n-----END KEY-----"


class Color(Enum):
    RED = "rubeus"


@dataclass
class Card:
    number: Annotated[str, Sensitive]
    expires: date
    limit: Decimal = Decimal(0)


@dataclass
class Wallet:
    owner: str
    card: Card


class Inner(pydantic.BaseModel):
    token: Annotated[str, Sensitive]
    at: datetime = datetime(2031, 2, 3, tzinfo=UTC)


class Outer(pydantic.BaseModel):
    inner: Inner | None = None


class Listed(pydantic.BaseModel):
    tokens: list[Annotated[str, Sensitive]]


class Perhaps(pydantic.BaseModel):
    token: Annotated[str, Sensitive] | None = None


class OfDataclass(pydantic.BaseModel):
    card: Card | None = None


class Harmless(pydantic.BaseModel):
    note: str
    inner: list[int] = []


def by_model(model: Outer) -> None: ...
def by_list(model: Listed) -> None: ...
def by_union(model: Perhaps) -> None: ...
def by_dataclass(model: OfDataclass) -> None: ...
def by_nested_dataclass(model: Wallet) -> None: ...
def optional(model: Outer | None) -> None: ...
def harmless(model: Harmless) -> None: ...


@pytest.mark.parametrize("function", [by_model, by_list, by_union, by_dataclass, by_nested_dataclass, optional])
def test_a_mark_anywhere_inside_is_found(function: Any) -> None:
    assert Signature(function, context_type=JobContext).sensitive == {"model"}


def test_what_has_no_mark_is_not_sensitive() -> None:
    assert Signature(harmless, context_type=JobContext).sensitive == frozenset()


# --- what a handler raises


def chained(text: str) -> None:
    try:
        raise KeyError(text)
    except KeyError as error:
        raise ValueError("cannot") from error


def during(text: str) -> None:
    try:
        raise KeyError(text)
    except KeyError:
        raise ValueError("cannot")  # noqa: B904  # the context is what this is about


def noted(text: str) -> None:
    error = ValueError("cannot")
    error.add_note(f"with {text}")
    raise error


def grouped(text: str) -> None:
    raise ExceptionGroup("cannot", [ValueError(text), ExceptionGroup("inner", [KeyError(text)])])


def noted_in_a_group(text: str) -> None:
    error = ValueError("cannot")
    error.add_note(f"with\n{text}")
    raise ExceptionGroup("cannot", [error])


def by_fail(text: str) -> None:
    raise Fail(f"no login with {text}")


def by_group_message(text: str) -> None:
    raise BaseExceptionGroup(text, [ValueError("cannot")])


RAISERS = [chained, during, noted, grouped, noted_in_a_group, by_fail, by_group_message]


@pytest.mark.parametrize("raiser", RAISERS)
def test_the_error_of_a_job_with_a_sensitive_argument_is_recorded_without_its_message(
    queue: Queue, observer: Engine, raiser: Callable[[str], None], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    told: list[Event] = []
    queue.on(Event)(told.append)

    @queue.job(name="login", max_attempts=2, backoff=Fixed(0))
    def login(password: Annotated[str, Sensitive]) -> None:
        raiser(password)

    with queue.begin() as session:
        login.push(session, "hunter2")
    work_off(queue)
    make_due(observer, queue)
    work_off(queue)
    (failed,) = failures(observer, queue)
    assert failed["error_message"] == "the message is not recorded, as the job has a Sensitive argument"
    assert failed["error_class"].endswith(("Error", "Group", "Fail"))
    assert f"in {raiser.__name__}\n" in failed["traceback"], "the places in the code are there"
    recorded = [failed["error_class"], failed["error_message"], failed["traceback"]]
    events = [f"{event!r} {getattr(event, 'message', '')} {getattr(event, 'traceback', '')}" for event in told]
    for text in (*recorded, *events, caplog.text):
        assert "hunter2" not in (text or "")
    assert any(isinstance(event, JobFailed) for event in told)


def test_the_places_of_its_causes_are_recorded_as_well(queue: Queue, observer: Engine) -> None:
    @queue.job(name="login", max_attempts=1)
    def login(password: Annotated[str, Sensitive]) -> None:
        chained(password)

    with queue.begin() as session:
        login.push(session, "hunter2")
    work_off(queue)
    traceback = failures(observer, queue)[0]["traceback"]
    assert "ValueError:" in traceback
    assert "KeyError:" in traceback


def test_a_mark_at_a_field_is_enough(queue: Queue, observer: Engine) -> None:
    @queue.job(name="pay", max_attempts=1)
    def pay(wallet: Wallet) -> None:
        raise ValueError(f"cannot: {wallet}")

    with queue.begin() as session:
        pay.push(session, Wallet("ann", Card("4111-1111", date(2031, 2, 3))))
    work_off(queue)
    (failed,) = failures(observer, queue)
    assert "4111" not in failed["error_message"] + failed["traceback"]
    assert "4111" in failed["payload"]


def test_why_the_arguments_do_not_fit_is_said(queue: Queue, observer: Engine) -> None:
    @queue.job(name="login")
    def login(password: Annotated[str, Sensitive]) -> None: ...

    with queue.begin() as session:
        queue.push_named(session, "login", {"password": ["hunter2"]}, max_attempts=1)
    work_off(queue)
    (failed,) = failures(observer, queue)
    assert failed["error_message"].endswith("login(): password is of type list, not str")
    assert "hunter2" not in failed["traceback"]


# --- settled by hand


def test_what_is_said_of_a_job_that_is_settled_by_hand_is_not_recorded(queue: Queue, observer: Engine) -> None:
    @queue.job(name="login")
    def login(password: Annotated[str, Sensitive]) -> None: ...

    told: list[Any] = []
    queue.on(JobFailed, JobRetrying)(told.append)
    with queue.begin() as session:
        for _ in range(4):
            login.push(session, "hunter2")
        queue.push_named(session, "elsewhere", {"password": "hunter2"})
    one, two, three, four, five = queue.claim(limit=5)
    queue.fail(one, ValueError("not with hunter2"))
    queue.fail(two, "not with hunter2")
    queue.release(three, error=ValueError("not with hunter2"))
    queue.release(four, error="not with hunter2")
    queue.complete(five)
    recorded = [row["error_message"] for row in failures(observer, queue)] + [row["last_error"] for row in jobs(observer, queue)]
    texts = [*recorded, *(event.message for event in told)]
    assert len(texts) == 8
    assert all(text.endswith("not recorded, as the job has a Sensitive argument") for text in texts)
    with pytest.raises(StaleDelivery) as stale:
        queue.fail(one, "hunter2")
    assert "hunter2" not in f"{stale.value!r}"


def test_a_listener_that_raises_while_the_error_is_handled(queue: Queue, caplog: pytest.LogCaptureFixture) -> None:
    """Python adds what is being handled to what is raised meanwhile."""
    caplog.set_level(logging.DEBUG, "sqlqueue")
    queue.on(JobFailed)(lambda event: 1 / 0)

    @queue.job(name="login")
    def login(password: Annotated[str, Sensitive]) -> None: ...

    with queue.begin() as session:
        login.push(session, "hunter2")
    (delivery,) = queue.claim()
    try:
        raise ValueError(delivery.payload["password"])
    except ValueError as error:
        queue.fail(delivery, error)
        with queue.begin() as session:
            login.push(session, "again")
    assert caplog.text.count("raised an exception, which is ignored") == 1
    assert "hunter2" not in caplog.text


# --- where nothing is redacted, because no values are shown


@pytest.fixture
def login(queue: Queue) -> Job[..., None]:
    @queue.job(name="login", max_attempts=1)
    def login(user: str, card: Card | None = None, password: Annotated[str | None, Sensitive] = None) -> None:
        raise ValueError(f"no login with {password} and {card}")

    return login


CARD = Card("hunter2-card", date(2031, 2, 3))


def test_reprs(queue: Queue, login: Job[..., None]) -> None:
    bound = login.options(headers={"a": "hunter2"}).bind("hunter2", CARD, password="hunter2")
    with queue.begin() as session:
        bound.push(session)
    (delivery,) = queue.claim()
    shown = [repr(value) for value in (bound, login, delivery, queue, registry_of(queue))]
    queue.fail(delivery, "no")
    shown += [repr(queue.failed.list()), repr(queue.failed.get(delivery.id)), repr(bound.options.with_defaults(bound.options).queue)]
    assert "hunter2" not in " ".join(shown)


def test_the_command_line(queue: Queue, database: Database, login: Job[..., None]) -> None:
    with queue.begin() as session:
        id = login.push(session, "ann-hunter2", CARD, password="hunter2").id
    work_off(queue)
    for arguments in (["list"], ["list", "--json"], ["show", str(id)]):
        shown = CliRunner().invoke(main, ["failed", *arguments, "--url", database.url], catch_exceptions=False)
        assert shown.exit_code == 0, shown.output
        assert "the message is not recorded" in shown.output
        assert "hunter2" not in shown.output
    assert "user, card, password" in shown.output


def test_log_lines_and_events(queue: Queue, login: Job[..., None], caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "sqlqueue")
    told: list[Event] = []

    @queue.on(Event)
    def broken(event: Event) -> None:
        told.append(event)
        raise ValueError(f"{event!r}")

    with queue.begin() as session:
        login.push(session, "hunter2", CARD, password="hunter2")
    work_off(queue)
    assert "login" in caplog.text
    assert "broken, raised an exception" in caplog.text
    assert told
    assert "hunter2" not in caplog.text
    assert "hunter2" not in repr(told)


@pytest.mark.parametrize(
    "arguments",
    [
        ("hunter2", "hunter2"),
        ("hunter2", Card("hunter2", "hunter2")),  # type: ignore[arg-type]
        (b"hunter2",),
        ("a", None, b"hunter2"),
        ("hunter2",) * 4,
    ],
)
def test_refusals(login: Job[..., None], arguments: tuple[Any, ...]) -> None:
    with pytest.raises(ArgumentError) as refused:
        login.bind(*arguments)
    assert "hunter2" not in f"{refused.value!r} {refused.value.__cause__!r}"


def test_arguments_that_do_not_fit_any_more(queue: Queue, observer: Engine, login: Job[..., None]) -> None:
    with queue.begin() as session:
        queue.push_named(session, "login", {"user": "hunter2", "card": {"number": "hunter2", "wrong": "hunter2"}}, max_attempts=1)
        queue.push_named(session, "login", {"user": "hunter2", "card": "hunter2"}, max_attempts=1)
        queue.push_named(session, "nobody", {"password": "hunter2"}, max_attempts=1)
    work_off(queue)
    found = failures(observer, queue)
    assert len(found) == 3
    assert "hunter2" not in " ".join(f"{row['error_message']} {row['traceback']}" for row in found)


def test_the_testing_kit(queue: Queue, login: Job[..., None]) -> None:
    with queue.fake() as pushed, queue.begin() as session:
        login.push(session, "ann", CARD, password="hunter2")
    assert "ann" in repr(pushed)
    assert "hunter2" not in f"{pushed!r} {pushed[0]}"
    push_one = queue.begin()
    with push_one as session:
        login.push(session, "ann", CARD, password="hunter2")
    drained = queue.drain()
    assert [run.status for run in drained] == ["failed"]
    assert "hunter2" not in f"{drained!r} {drained[0]} {drained[0]!r}"


@pytest.mark.every_database
def test_a_push_whose_statement_fails(queue: Queue, engine: Engine, login: Job[..., None]) -> None:
    queue.metadata.tables  # noqa: B018
    other = Queue(engine, prefix="no_such_")
    job = other.job(name="login")(login.function)
    with Session(engine) as session, pytest.raises(sa.exc.DBAPIError) as refused:
        job.push(session, "hunter2", CARD, password="hunter2")
    assert "hunter2" not in str(refused.value)
    with Session(engine) as session, pytest.raises(sa.exc.DBAPIError) as refused:
        other.push_many(session, [job.bind("hunter2", CARD), job.options(unique="a").bind("hunter2")])
    assert "hunter2" not in str(refused.value)


def test_a_hook_of_headers_that_raises_what_it_was_given(queue: Queue, login: Job[..., None], caplog: pytest.LogCaptureFixture) -> None:
    @queue.headers.fill
    def fill(name: str) -> dict[str, str]:
        raise ValueError(name)

    push_arguments = login.bind("hunter2", CARD, password="hunter2")
    with queue.begin() as session, pytest.raises(ValueError, match="header function") as raised:
        push_arguments.push(session)
    assert "hunter2" not in f"{caplog.text} {raised.value!r} {raised.value.__notes__}"


def test_a_job_without_sensitive_arguments_shows_what_it_raises(queue: Queue, observer: Engine) -> None:
    @queue.job(name="plain", max_attempts=1)
    def plain(word: str) -> None:
        raise ValueError(f"plain {word}")

    with queue.begin() as session:
        plain.push(session, "text")
    work_off(queue)
    assert failures(observer, queue)[0]["error_message"] == "plain text"


class Login(NamedTuple):
    user: str
    token: Annotated[str, Sensitive]


class AdminLogin(Login):
    pass


@pytest.mark.any_database
@pytest.mark.parametrize(
    ("annotation", "value"),
    [(Login, Login("ann", "hunter2")), (AdminLogin, AdminLogin("ann", "hunter2")), (list[Login], [Login("ann", "hunter2")])],
)
def test_a_mark_on_the_field_of_a_named_tuple_counts(queue, engine, observer, caplog, annotation, value):
    def log_in(login):
        raise ValueError(login)

    log_in.__annotations__ = {"login": annotation}
    with Queue(engine, encryption_keys=[key(1)]) as shop:
        id = shop.job(name="log_in", max_attempts=1)(log_in).enqueue_now(value).id
        shop.drain()
        assert (shop.arguments(id), shop.failed.get(id).error_class) == ({"login": "(sensitive)"}, "ValueError")
    with observer.connect() as connection:
        assert "hunter2" not in dump(connection, queue) + caplog.text
