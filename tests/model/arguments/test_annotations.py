"""
Annotations of newer Python versions: `type` statements (3.12), defaults of type parameters (3.13) and lazy evaluation (3.14).
"""

import sys
from datetime import date
from decimal import Decimal
from functools import partial
from textwrap import dedent
from typing import Annotated, TypeVar

import pytest
from sqlalchemy import Connection
from sqlalchemy.orm import Session
from typing_extensions import TypeAliasType

from sqlqueue import ArgumentError, JobContext, OptionError, Queue, RegistrationError, Worker, supplies
from tests.support.workers import jobs

pytestmark = pytest.mark.any_database

DAY = date(2030, 1, 2)

# The backport of `type` statements, so that every supported Python tests aliases.
K, V = TypeVar("K"), TypeVar("V")
Nested = TypeAliasType("Nested", "int | list[Nested | None]")
Swapped = TypeAliasType("Swapped", dict[K, V], type_params=(V, K))
Tree = TypeAliasType("Tree", "V | list[Tree[V] | None]", type_params=(V,))


def needs_python(minor):
    return pytest.mark.skipif(sys.version_info < (3, minor), reason=f"needs Python 3.{minor}")


def define(source, **names):
    names |= {"__name__": __name__, "date": date, "Annotated": Annotated}
    exec(dedent(source), names)
    return names


def round_trip(queue, annotation, value):
    received = []

    @queue.job(name="take")
    def take(argument: annotation):
        received.append(argument)

    with queue.begin() as session:
        take.push(session, value)
    queue.drain().assert_all_done()
    return received[0]


@pytest.mark.parametrize(
    ("annotation", "value"), [(Nested, [1, None, [2, [None]]]), (Swapped[date, str], {"a": DAY}), (Tree[date], [DAY, [None, DAY]])]
)
def test_values_of_an_alias_come_back(queue, annotation, value):
    assert round_trip(queue, annotation, value) == value


@needs_python(12)
@pytest.mark.parametrize(
    ("source", "value"),
    [
        ("type T = int | list[T | None]", [1, None, [2, [None]]]),
        ("type T = date | list[T | None]", [DAY, None, [DAY]]),
        ("type T = date | list[U]; type U = T | dict[str, U | None]", [DAY, {"a": [DAY], "b": None, "c": DAY}]),
        ("type M[V, K] = dict[K, V]; T = M[date, str]", {"a": DAY}),
        ("type M[V, K] = dict[K, V]; type N[X] = M[list[X], str]; T = N[date]", {"a": [DAY]}),
        ("type Same[X] = X; T = Same[date]", DAY),
        ("type Same[X] = X; T = Same[Annotated[date, []]]", DAY),
        ("type Tagged[Tag, X] = list[X]; T = Tagged[int, date]", [DAY]),
        ("type Deep[X] = X | list[Deep[X]]; T = Deep[date]", [DAY, [DAY]]),
        ("type Quoted[X] = list['X']; T = Quoted[date]", [DAY]),
        ("type Row[*Xs] = tuple[*Xs]; T = Row[int, date]", (1, DAY)),
        pytest.param("type M[K, V = date] = dict[K, V]; T = M[str]", {"a": DAY}, marks=needs_python(13)),
    ],
)
def test_values_of_a_type_statement_come_back(queue, source, value):
    assert round_trip(queue, define(source)["T"], value) == value


def test_a_recursive_alias_still_checks_values(queue):
    with pytest.raises(ArgumentError, match=r"argument\[1\]\[0\] is of type str"):
        round_trip(queue, Nested, [1, ["two"]])


@needs_python(12)
@pytest.mark.parametrize(
    ("source", "message"),
    [("type T = date | list[T | str]", "look the same in JSON"), ("type L[X] = list[X]; T = L[int, str]", "too many type arguments")],
)
def test_an_alias_that_cannot_be_decoded_is_refused(queue, source, message):
    with pytest.raises(RegistrationError, match=message):
        round_trip(queue, define(source)["T"], [])


@pytest.mark.parametrize("kind", [Session, Connection])
def test_the_context_and_the_session_may_be_aliases(queue, kind):
    Context = TypeAliasType("Context", JobContext)
    Marked = TypeAliasType("Marked", Annotated[V, "a dependency"], type_params=(V,))
    Db = TypeAliasType("Db", Marked[kind])
    seen = []

    @queue.job(name="take")
    def take(context: Context, db: Db, number: int):
        seen.append((context.name, isinstance(db, kind), number))

    with queue.begin() as session:
        take.push(session, 7)
    queue.drain().assert_all_done()
    assert seen == [("take", True, 7)]


LAZY = """
def function(context: JobContext, call_next: CallNext):
    seen.append("function")
    return call_next()

def generator(context: JobContext) -> Iterator[None]:
    seen.append("generator")
    yield

class Instance:
    def __call__(self, context: JobContext, call_next: CallNext):
        seen.append("instance")
        return call_next()

def key(context: JobContext) -> Text:
    return "a"

def listener(event: JobProcessed):
    seen.append("listener")

def handler(context: JobContext, session: Session) -> Nothing:
    seen.append(type(session).__name__)
"""


@needs_python(14)
def test_callables_may_use_names_that_are_imported_only_for_type_checkers(queue):
    from sqlqueue.events import JobProcessed

    seen = []
    names = define(LAZY, seen=seen)
    queue.on(JobProcessed)(names["listener"])
    middleware = [names["function"], names["generator"], names["Instance"]()]
    job = queue.job(name="take", middleware=middleware, limit=1, limit_key=names["key"])(names["handler"])
    with queue.begin() as session:
        job.push(session)
    queue.drain().assert_all_done()
    assert seen == ["function", "generator", "instance", "Session", "listener"]
    with pytest.raises(OptionError, match="a callable that takes"):
        queue.job(name="wrong", middleware=[names["key"]])(names["handler"])


HIDDEN_NAMES = """
from __future__ import annotations
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from decimal import Decimal
    from uuid import UUID

def charge(order: UUID, amount: Decimal): ...
def sound(number: int): ...
def refund(amount: Decimal): ...
"""


def test_one_error_names_all_annotations_that_only_type_checkers_can_resolve(queue):
    exec(HIDDEN_NAMES, names := {})
    charge, *_ = [queue.job(name=name)(names[name]) for name in ("charge", "sound", "refund")]
    with pytest.raises(RegistrationError) as raised:
        Worker(queue, stop_when_empty=True).run()
    *places, fix = str(raised.value).splitlines()
    assert places == [
        "charge: parameter 'order': its annotation cannot be resolved (name 'UUID' is not defined).",
        "charge: parameter 'amount': its annotation cannot be resolved (name 'Decimal' is not defined).",
        "refund: parameter 'amount': its annotation cannot be resolved (name 'Decimal' is not defined).",
    ]
    assert "out of `if TYPE_CHECKING:`" in fix
    with pytest.raises(RegistrationError, match="TYPE_CHECKING"):
        charge.bind(1, 2)


def test_workers_may_gain_annotations_before_the_producers(queue, engine, observer):
    def untyped(amount, receipt, day): ...

    def typed(amount: Decimal, receipt: bytes, day: date):
        got.append((amount, receipt, day))

    got, values = [], (Decimal("1.10"), b"\xff", date(2031, 1, 1))
    with Queue(engine) as old, queue.begin() as session:
        old.job(name="charge")(untyped).push(session, *values)
        queue.job(name="charge")(typed).push(session, *values)
    plain = '{"amount":"1.10","receipt":"/w==","day":"2031-01-01"'
    types = ',"$sqlqueue":{"types":{"amount":"decimal","receipt":"bytes","day":"date"}}'
    assert [row["payload"] for row in jobs(observer, queue)] == [plain + types + "}", plain + "}"]
    queue.drain()
    assert got == [values, values]


def prune(self, days=30): ...


def test_a_function_whose_first_parameter_is_self_gets_a_warning(queue):
    def local(self): ...

    for function in (prune, local):
        with pytest.warns(UserWarning, match=rf"{function.__name__}: .*'self'.*bind=True.*self: JobContext") as caught:
            queue.job(name=function.__name__)(function)
        assert [warning.filename for warning in caught] == [__file__]


def test_methods_and_a_self_that_is_no_argument_get_no_warning(queue, recwarn):
    class Cleaner:
        def prune(self, days=30): ...
        def __call__(self, days=30): ...

    def annotated(self: JobContext, days=30): ...

    @supplies("self")
    def supplied(self, days=30): ...

    for number, function in enumerate((Cleaner().prune, Cleaner(), Cleaner.prune, annotated, supplied, partial(prune, None))):
        queue.job(name=f"job{number}")(function)
    assert recwarn.list == []


@pytest.mark.parametrize(
    ("name", "payload", "cause"),
    [
        ("send", {"user": 1, "usr": "s3cret"}, "has no parameter 'usr'"),
        ("former", {"user": 1, "usr": "s3cret"}, "has no parameter 'usr'"),
        ("send", {}, "is missing the argument 'user'"),
        ("send", {"user": "s3cret"}, "user is of type str, not int"),
        ("send", {"user": 1, "day": date(2031, 1, 1)}, None),
        ("unknown", {"usr": 1}, None),
    ],
)
def test_a_push_by_name_warns_of_arguments_that_the_registered_job_does_not_take(queue, observer, caplog, name, payload, cause):
    @queue.job(name="send", aliases=["former"])
    def send(user: int, day: date | None = None): ...

    with queue.begin() as session:
        queue.push_named(session, name, payload)
    assert len(jobs(observer, queue)) == 1  # the workers may have newer code
    assert [cause in message and __file__ in message for message in caplog.messages] == ([True] if cause else [])
    assert "s3cret" not in caplog.text
