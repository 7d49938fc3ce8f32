"""
Aliases, type parameters, deferred annotations, sentinels and `frozendict`.
"""

from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from functools import partial
from textwrap import dedent
from typing import Annotated, Any, ReadOnly, TypedDict, TypeVar

import pytest
from sqlalchemy import Connection
from sqlalchemy.orm import Session

from sqlqueue import ArgumentError, JobContext, OptionError, Queue, RegistrationError, Worker, supplies
from tests.support.workers import jobs

pytestmark = pytest.mark.any_database

DAY = date(2030, 1, 2)

type Nested = int | list[Nested | None]
type Swapped[V, K] = dict[K, V]
type Tree[V] = V | list[Tree[V] | None]

UNSET = sentinel("UNSET")


class Color(StrEnum):
    RED = "red"


class Level(IntEnum):
    HIGH = 1


@dataclass
class Patch:
    title: str | UNSET = UNSET
    day: date | UNSET | None = UNSET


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
        ("type M[K, V = date] = dict[K, V]; T = M[str]", {"a": DAY}),
    ],
)
def test_values_of_a_type_statement_come_back(queue, source, value):
    assert round_trip(queue, define(source)["T"], value) == value


def test_a_recursive_alias_still_checks_values(queue):
    with pytest.raises(ArgumentError, match=r"argument\[1\]\[0\] is of type str"):
        round_trip(queue, Nested, [1, ["two"]])


@pytest.mark.parametrize(
    ("source", "message"),
    [("type T = date | list[T | str]", "look the same in JSON"), ("type L[X] = list[X]; T = L[int, str]", "too many type arguments")],
)
def test_an_alias_that_cannot_be_decoded_is_refused(queue, source, message):
    with pytest.raises(RegistrationError, match=message):
        round_trip(queue, define(source)["T"], [])


@pytest.mark.parametrize("kind", [Session, Connection])
def test_the_context_and_the_session_may_be_aliases(queue, kind):
    type Context = JobContext
    type Marked[V] = Annotated[V, "a dependency"]
    type Db = Marked[kind]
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


def test_a_sentinel_default_stands_for_an_argument_that_is_left_out(queue):
    received = []

    @queue.job(name="edit", unique=True)
    def edit(id: int, title: str | UNSET = UNSET, /, day: date | UNSET | None = UNSET, *tags: str, note=UNSET):
        received.append((id, title, day, tags, note))

    assert edit.bind(1).key == edit.bind(1, UNSET, UNSET, note=UNSET).key
    for arguments in ((1,), (2, UNSET, DAY, "new"), (3, "UNSET", None)):
        edit.enqueue_now(*arguments, note=UNSET)
    queue.drain().assert_all_done()
    assert received == [(1, UNSET, UNSET, (), UNSET), (2, UNSET, DAY, ("new",), UNSET), (3, "UNSET", None, (), UNSET)]


@pytest.mark.parametrize("patch", [Patch(), Patch("title"), Patch(day=None), Patch(day=DAY)])
def test_a_field_keeps_its_sentinel(queue, patch):
    assert round_trip(queue, list[Patch], [patch]) == [patch]


@pytest.mark.parametrize(("annotation", "value"), [(str | UNSET, UNSET), (list[str | UNSET], [UNSET]), (Patch, Patch(sentinel("OTHER")))])
def test_a_sentinel_that_is_no_default_is_refused(queue, annotation, value):
    with pytest.raises(ArgumentError, match="is of type sentinel"):
        round_trip(queue, annotation, value)


class Days(TypedDict):
    days: Sequence[date]


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (dict, frozendict(a=1), {"a": 1}),
        (dict[str, date] | None, frozendict(a=DAY), {"a": DAY}),
        (dict[str, Sequence[int]], frozendict(a=(1,)), {"a": [1]}),
        (Days, frozendict(days=(DAY,)), {"days": [DAY]}),
        (Any, [frozendict({1: DAY})], [{1: DAY}]),
        (frozendict[str, date], frozendict(a=DAY), frozendict(a=DAY)),
    ],
)
def test_a_frozendict_is_accepted_as_a_dict(queue, annotation, value, expected):
    assert repr(round_trip(queue, annotation, value)) == repr(expected)


def test_a_frozendict_may_hold_the_arguments_the_headers_or_a_signal(queue):
    received = []

    @queue.job(name="wait")
    def wait(context: JobContext, number: int):
        received[:] = [number, dict(context.headers), context.wait_for("paid")]

    with queue.begin() as session:
        queue.push_named(session, "wait", frozendict(number=1), headers=frozendict(tenant="north"))
        queue.signal(session, "paid", frozendict(patch=Patch("title")))
    queue.drain().assert_all_done()
    assert received == [1, {"tenant": "north"}, {"patch": {"title": "title"}}]


def variables[Bounded: Color, Either: (Color, Level), Record: Patch | None, Day: date, Items: Sequence[int], Key: Hashable](): ...


Bounded, Either, Record, Day, Items, Key = variables.__type_params__


class Palette(TypedDict, extra_items=ReadOnly[Color]):
    name: str


class DerivedPalette(Palette): ...


class Calendar(TypedDict, extra_items=date): ...


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Bounded, Color.RED),
        (dict[Bounded, list[Bounded]], {Color.RED: [Color.RED]}),
        (TypeVar("Quoted", bound="Color"), Color.RED),
        (Either, Level.HIGH),
        (Record, Patch("title")),
        (Palette, {"name": "red", "wall": Color.RED}),
        (DerivedPalette | None, {"name": "red", "wall": Color.RED}),
        # These need no annotation, and keep their own types.
        (Day, datetime(2030, 1, 2, 3)),
        (Items, (1, 2)),
        (Key, "text"),
        (Calendar, {"first": DAY}),
    ],
)
def test_a_type_variable_and_extra_items_give_the_handler_their_type(queue, annotation, value):
    assert repr(round_trip(queue, annotation, value)) == repr(value)


def test_a_job_that_was_stored_without_its_annotation_gets_the_enum(queue, engine):
    received = []
    queue.job(lambda color, palette: None, name="paint").enqueue_now(Color.RED, {"name": "a", "wall": Color.RED})
    with Queue(engine) as later:

        @later.job(name="paint")
        def paint[T: Color](color: T, palette: Palette):
            received.extend((color, palette["wall"]))

        later.drain().assert_all_done()
    assert [type(color) for color in received] == [Color, Color]


def test_an_enum_without_members_is_refused(queue):
    with pytest.raises(RegistrationError, match="has no members"):
        round_trip(queue, Enum, Color.RED)


class Labels(TypedDict, extra_items=Color | str): ...


AnyEnum = TypeVar("AnyEnum", bound=StrEnum)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [(AnyEnum, "red"), (dict[AnyEnum, date], {"red": DAY}), (TypeVar("Open", bound=Color | str), "mine"), (Labels, {"wall": "mine"})],
)
def test_a_bound_that_names_no_class_to_restore_counts_as_no_annotation(queue, annotation, value):
    assert repr(round_trip(queue, annotation, value)) == repr(value)


@pytest.mark.parametrize(
    "source",
    [
        """
        for kind in (date, int):
            def take(value: kind): ...
            jobs.append(queue.job(take, name=kind.__name__))
        """,
        """
        def register():
            for kind in (date, int):
                def take(value: kind, other: later = None): ...
                jobs.append(queue.job(take, name=kind.__name__))
            later = int
        register()
        """,
        """
        def take(value: "date", other: Later = None): ...
        jobs.append(queue.job(take, name="take"))
        date = Later = int
        """,
        """
        class Mailer:
            def take(self, value: date, other: fractions.Fraction | None = None): ...
        jobs.append(queue.job(Mailer().take, name="take"))
        del date
        """,
    ],
)
def test_beside_a_lazy_import_names_keep_their_values_from_the_registration(queue, source):
    names = {"queue": queue, "jobs": [], "date": date}
    exec("lazy import fractions" + dedent(source), names)
    names["jobs"][0].bind(DAY)
    with pytest.raises(ArgumentError, match="date"):
        names["jobs"][0].bind(1)
