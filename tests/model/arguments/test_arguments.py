"""
Arguments: the signature, the JSON contract and the restored types. Pure, no database.
"""

from __future__ import annotations

import collections
import enum
import functools
import math
import pathlib
import subprocess
import sys
import threading
import types
import typing
import uuid
from collections.abc import Callable, Mapping, Sequence
from dataclasses import InitVar, dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Annotated, Any, Literal, NewType, Optional, TypedDict, TypeVar, Union
from zoneinfo import ZoneInfo

import pydantic
import pytest
import typing_extensions
from hypothesis import given, settings
from hypothesis import strategies as st

from sqlqueue import Sensitive
from sqlqueue.errors import ArgumentError, RegistrationError
from tests.support.internals import JSON, Signature, encode_untyped, from_json, to_json

SECRET = "hunter2"
JOB = "taking.<locals>.job"
UNIQUE = uuid.UUID("8c6b0a1e-6f5e-4b0f-9c0a-0123456789ab")


class JobContext: ...


class Color(enum.Enum):
    RED = "red"
    BLUE = 2
    HALF = 0.5


class Level(enum.IntEnum):
    LOW = 1
    HIGH = 2


class Mode(enum.StrEnum):
    FAST = "fast"


class Right(enum.Flag):
    READ = 1
    WRITE = 2


class TupleEnum(enum.Enum):
    POINT = (1, 2)


class NoneEnum(enum.Enum):
    NOTHING = None


@dataclass(frozen=True, slots=True)
class Money:
    amount: Decimal
    currency: str = "EUR"


@dataclass
class Order:
    id: uuid.UUID
    total: Money
    tags: list[str] = field(default_factory=list)
    due: date | None = None


@dataclass
class Bag:
    things: list[Any]


@dataclass
class Memo:
    text: str = None  # type: ignore[assignment]


@dataclass
class Node:
    next: Node | None = None
    others: list[Node] = field(default_factory=list)


@dataclass
class Derived:
    x: int
    twice: int = field(init=False, default=0)


@dataclass
class WithInitVar:
    x: int
    y: InitVar[int]


@dataclass
class Holder:
    contexts: list[JobContext]


@dataclass
class Picky:
    name: str

    def __post_init__(self) -> None:
        if self.name == SECRET:
            raise ValueError(f"not {self.name}")


@dataclass
class Credentials:
    user: str
    password: Annotated[str, Sensitive]


@dataclass(slots=True)
class Slotted:
    x: int


class Customer(pydantic.BaseModel):
    id: uuid.UUID
    born: date
    limits: dict[str, Decimal] = {}
    friend: Customer | None = None


class Renamed(pydantic.BaseModel):
    user_id: int = pydantic.Field(validation_alias="userId", serialization_alias="uid")


class Strict(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True)
    at: datetime
    pair: tuple[int, uuid.UUID]


class Hiding(pydantic.BaseModel):
    password: pydantic.SecretStr


class Forgetful(pydantic.BaseModel):
    note: str = pydantic.Field(default="", exclude=True)


class Weighed(pydantic.BaseModel):
    weight: float


class Login(pydantic.BaseModel):
    token: Annotated[str, Sensitive]


class Movie(TypedDict):
    title: str
    year: typing.NotRequired[int | None]


class Tree(typing_extensions.TypedDict):
    children: list[Tree]


class Screening(TypedDict):
    movie: Movie
    at: datetime


class Cat(pydantic.BaseModel):
    name: str
    indoors: bool = True


class Dog(pydantic.BaseModel):
    name: str
    walks: int
    _last_seen: object = pydantic.PrivateAttr(default_factory=object)


class Twin(pydantic.BaseModel):
    name: str
    indoors: bool = True


class Point(typing.NamedTuple):
    x: int


class BrokenZone(tzinfo):
    def utcoffset(self, when: datetime | None) -> timedelta:
        raise RuntimeError(SECRET)

    def dst(self, when: datetime | None) -> None:
        return None

    def tzname(self, when: datetime | None) -> None:
        return None


class MyStr(str):
    __slots__ = ()


class MyUUID(uuid.UUID): ...


class MyDatetime(datetime): ...


UserId = NewType("UserId", int)
OrderId = NewType("OrderId", uuid.UUID)
T = TypeVar("T")
type Alias = "int | str"
type Deep = "int | list[Deep]"
type ItemId = uuid.UUID
Recursive = "int | list[Recursive]"
type Many[X] = list[X]


def signature_of(function: Callable[..., Any]) -> Signature:
    return Signature(function, context_type=JobContext)


def taking(annotation: Any) -> Signature:
    def job(x: Any) -> None: ...

    job.__annotations__ = {"x": annotation}
    return signature_of(job)


def round_trip(annotation: Any, value: Any) -> Any:
    signature = taking(annotation)
    return signature.decode(from_json(to_json(signature.encode((value,), {}))))["x"]


def stored(annotation: Any, value: Any) -> JSON:
    return taking(annotation).encode((value,), {})["x"]


def refusal(call: Callable[[], object]) -> str:
    with pytest.raises(ArgumentError) as caught:
        call()
    error: BaseException | None = caught.value
    while error is not None:
        assert SECRET not in f"{error} {error!r} {vars(error)}"
        error = error.__cause__ or error.__context__
    return str(caught.value)


def nested(levels: int) -> list[Any]:
    value: list[Any] = []
    for _ in range(levels - 1):
        value = [value]
    return value


# Binding


def send(invoice: int, note: str = "", *, urgent: bool = False) -> None: ...


@pytest.mark.parametrize(
    ("args", "kwargs", "payload"),
    [
        ((1,), {}, {"invoice": 1}),
        ((1, "hi"), {}, {"invoice": 1, "note": "hi"}),
        ((), {"invoice": 1, "urgent": True}, {"invoice": 1, "urgent": True}),
        ((1,), {"note": ""}, {"invoice": 1, "note": ""}),
    ],
)
def test_arguments_are_stored_by_name_and_defaults_are_not(args: Any, kwargs: Any, payload: Any) -> None:
    signature = signature_of(send)
    assert signature.encode(args, kwargs) == payload
    assert signature.decode(payload) == payload


@pytest.mark.parametrize(
    ("args", "kwargs", "message"),
    [
        ((), {}, "send() is missing the argument 'invoice'"),
        ((), {"note": SECRET}, "send() is missing the argument 'invoice'"),
        ((1,), {"invoice": SECRET}, "send() was given the argument 'invoice' twice"),
        ((1,), {"color": SECRET}, "send() has no parameter 'color'"),
        ((1,), {"x\x1b[31m\n": SECRET}, r"send() has no parameter 'x\x1b[31m\n'"),
        ((1,), {3: SECRET}, "send() has no parameter of type int"),
        ((1, "hi", SECRET), {}, "send() takes 2 positional arguments, 3 were given"),
    ],
)
def test_arguments_that_do_not_fit_are_named(args: Any, kwargs: Any, message: str) -> None:
    assert refusal(lambda: signature_of(send).encode(args, kwargs)) == message


@pytest.mark.parametrize(
    ("payload", "message"),
    [
        ({}, "send() is missing the argument 'invoice'"),
        ({"invoice": 1, "color": SECRET}, "send() has no parameter 'color'"),
        ({"invoice": 1, "c" * 5000: SECRET}, f"send() has no parameter '{'c' * 80}'"),
    ],
)
def test_a_payload_that_does_not_fit_is_named(payload: Any, message: str) -> None:
    assert refusal(lambda: signature_of(send).decode(payload)) == message


def test_the_callers_mapping_is_left_alone() -> None:
    kwargs = {"x": UNIQUE}
    payload = {"x": str(UNIQUE)}
    signature = taking(uuid.UUID)
    signature.encode((), kwargs)
    signature.decode(payload)
    assert kwargs == {"x": UNIQUE}
    assert payload == {"x": str(UNIQUE)}


# The context


def test_a_first_parameter_annotated_as_the_context_is_no_argument() -> None:
    def job(context: JobContext, x: int) -> None: ...

    signature = signature_of(job)
    assert signature.takes_context
    assert signature.encode((1,), {}) == {"x": 1}
    assert "no parameter 'context'" in refusal(lambda: signature.encode((1,), {"context": SECRET}))


@pytest.mark.parametrize("annotation", ["JobContext", "sqlqueue.JobContext", "'JobContext'", Annotated[JobContext, 1]])
def test_a_context_is_recognised_however_it_is_written(annotation: Any) -> None:
    source: dict[str, Any] = {}
    exec("def job(ctx, x: int): ...", source)
    source["job"].__annotations__["ctx"] = annotation
    signature = signature_of(source["job"])
    assert signature.takes_context
    assert signature.encode((1,), {}) == {"x": 1}


def test_another_class_with_the_contexts_name_is_no_context() -> None:
    source: dict[str, Any] = {}
    exec("class JobContext: ...\ndef job(ctx: 'JobContext'): ...", source)
    with pytest.raises(RegistrationError, match="'ctx'"):
        signature_of(source["job"])


def test_a_job_without_a_context_says_so() -> None:
    def job(context: Any, x: int) -> None: ...

    assert not signature_of(job).takes_context
    assert not signature_of(lambda: None).takes_context


def test_a_context_in_another_place_is_refused() -> None:
    def second(x: int, context: JobContext) -> None: ...
    def named(*, context: JobContext) -> None: ...

    for function in (second, named):
        with pytest.raises(RegistrationError, match="'context': the context must be the first parameter"):
            signature_of(function)


# Registration


async def coroutine(x: int) -> None: ...


async def async_generator(x: int) -> Any:
    yield x


def generator(x: int) -> Any:
    yield x


class AsyncCallable:
    async def __call__(self, x: int) -> None: ...


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (generator, "generator: a generator function cannot be a job"),
        (async_generator, "a generator function cannot be a job"),
        (max, "signature cannot be read"),
    ],
)
def test_a_function_that_cannot_be_a_job_is_refused_at_once(function: Any, message: str) -> None:
    with pytest.raises(RegistrationError, match=message):
        signature_of(function)


@pytest.mark.parametrize(
    ("function", "is_async"),
    [(coroutine, True), (functools.partial(coroutine), True), (AsyncCallable(), True), (lambda x: coroutine(x), False), (len, False)],
)
def test_a_coroutine_function_is_known_in_any_disguise(function: Any, is_async: bool) -> None:
    signature = Signature(function, context_type=JobContext) if function is not len else signature_of(lambda: None)
    assert signature.is_async is is_async


JSON_VALUES: list[Any] = [None, True, 1, 1.5, "text", [], {}]
EVERYTHING = "NoneType bool int float str list dict"

PLAIN = [
    (None, "NoneType"),
    (Any, EVERYTHING),
    (object, EVERYTHING),
    (bool, "bool"),
    (int, "bool int"),
    (float, "bool int float"),
    (str, "str"),
    (list, "list"),
    (dict, "dict"),
    (typing.List, "list"),  # noqa: UP006  # users write it
    (typing.Dict[str, Any], "dict"),  # noqa: UP006  # users write it
    (list[dict[str, int | None]], "list"),
    (dict[Literal["a", "b"], list[float]], "dict"),
    (Mapping[str, Sequence[int]], "dict"),
    (collections.abc.MutableMapping, "dict"),
    (collections.abc.MutableSequence, "list"),
    (Sequence[str], "list str"),
    (collections.abc.Iterable[str], "dict list str"),
    (collections.abc.Collection, "dict list str"),
    (Literal["text", 1, None, True], "NoneType bool int str"),
    (typing_extensions.Literal["text"], "str"),
    (list[Movie], "list"),
    (UserId, "bool int"),
    (Annotated[int, "positive"], "bool int"),
    (Alias, "bool int str"),
    (Deep, "bool int list"),
    (Recursive, "bool int list"),
    ("Recursive", "bool int list"),
    ("JSON", EVERYTHING),
    (Many[int], "list"),
    (int | str | None, "NoneType bool int str"),
    (Optional[list[int]], "NoneType list"),  # noqa: UP045  # users write it
    (Union[int, list[str], None], "NoneType bool int list"),  # noqa: UP007  # users write it
    (Literal["text"] | None, "NoneType str"),
    (Literal["text"] | list[int], "str list"),
    (int | Any, EVERYTHING),
    (T, EVERYTHING),
    (list[T], "list"),  # type: ignore[valid-type]
    ("int | None", "NoneType bool int"),
    (list["int"], "list"),
    (typing.LiteralString, "str"),
]


@pytest.mark.parametrize(("annotation", "accepted"), PLAIN, ids=str)
def test_a_plain_annotation_says_which_json_is_pushed_and_handed_out(annotation: Any, accepted: str) -> None:
    signature = taking(annotation)
    for value in JSON_VALUES:
        if type(value).__name__ in accepted.split():
            assert round_trip(annotation, value) == value
        else:
            message = f"{JOB}(): x is of type {type(value).__name__}, not "
            assert message in refusal(lambda value=value: signature.encode((value,), {}))  # type: ignore[misc]
            assert message in refusal(lambda value=value: signature.decode({"x": value}))  # type: ignore[misc]


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (int, SECRET, "x is of type str, not int"),
        (int, 1.0, "x is of type float, not int"),
        (float, SECRET, "x is of type str, not float"),
        (int | None, SECRET, "x is of type str, not int | None"),
        (int | list[str] | None, SECRET, "x is of type str, not int | list | None"),
        (Mapping[str, int], SECRET, "x is of type str, not Mapping"),
        (Movie, SECRET, "x is of type str, not Movie"),
        (Literal["a", 1], SECRET, "x is of type str, not Literal['a', 1]"),
        (Literal[1], True, "x is of type bool, not Literal[1]"),
        (list[int], [1, SECRET], "x[1] is of type str, not int"),
        (dict[str, list[int]] | None, {"a": [], SECRET: [SECRET]}, "x.{1}[0] is of type str, not int"),
        (Mapping[str, int | list[str]], {"a": 1, "b": [1]}, "x.{1}[0] is of type int, not str"),
        (int | list[int | list[str]], [1, [2]], "x[1][0] is of type int, not str"),
        (list[int], (SECRET,), "x is of type tuple, not list"),
        (Movie, {}, "x has no title"),
        (Movie | None, {"title": SECRET, "year": SECRET}, "x.year is of type str, not int | None"),
        (list[Movie], [{"title": SECRET, SECRET: float("nan")}], "x[0].{1} is not a finite number"),
        (Tree, {"children": [{"children": [], SECRET: float("nan")}]}, "x.children[0].{1} is not a finite number"),
        (Annotated[int, Sensitive], SECRET, "x is of type str, not int"),
        (Order, Order(UNIQUE, Money(Decimal(1)), SECRET), "x.tags is of type str, not list"),  # type: ignore[arg-type]
        (Order | None, Order(UNIQUE, Money(Decimal(1), 5)), "x.total.currency is of type int, not str"),  # type: ignore[arg-type]
    ],
    ids=str,
)
def test_a_value_of_another_plain_type_is_refused_by_its_type(annotation: Any, value: Any, message: str) -> None:
    assert refusal(lambda: stored(annotation, value)) == f"{JOB}(): {message}"


def test_a_parameter_or_field_whose_default_is_none_takes_none() -> None:
    def job(note: str = None, unique: uuid.UUID = None, memo: Memo = None) -> None: ...  # type: ignore[assignment]  # noqa: RUF013

    signature = signature_of(job)
    nothing = {"note": None, "unique": None, "memo": None}
    assert signature.decode(signature.encode((), nothing)) == nothing
    assert signature.encode((), {"memo": Memo()}) == {"memo": {"text": None}}
    assert "note is of type int, not str | None" in refusal(lambda: signature.encode((5,), {}))


@pytest.mark.parametrize(
    ("annotation", "message"),
    [
        (uuid.UUID | str, "look the same in JSON"),
        (uuid.UUID | date | None, "look the same in JSON"),
        (Level | float, "look the same in JSON"),
        (MyDatetime, "values of type MyDatetime cannot be restored"),
        (MyStr, "values of type MyStr cannot be restored"),
        (JobContext | None, "values of type JobContext cannot be restored"),
        (TupleEnum, "TupleEnum must be str, int, float or bool"),
        (NoneEnum, "NoneEnum must be str, int, float or bool"),
        (Derived, "the constructor of Derived takes other arguments"),
        (WithInitVar, "the constructor of WithInitVar takes other arguments"),
        (Holder, "field 'contexts' of Holder: values of type JobContext cannot be restored"),
        (5, "values of type 5 cannot be restored"),
        ("5 +", "annotation cannot be read"),
    ],
    ids=str,
)
def test_annotations_that_cannot_travel_are_refused_at_once(annotation: Any, message: str) -> None:
    with pytest.raises(RegistrationError, match="parameter 'x'") as caught:
        taking(annotation)
    assert message in str(caught.value)


def test_type_statements_and_type_parameters_are_understood() -> None:
    source: dict[str, Any] = {}
    exec("import uuid\ntype Id = uuid.UUID | None\ndef job[T](x: Id, y: 'list[T]'): ...", source)
    assert signature_of(source["job"]).decode({"x": str(UNIQUE), "y": [1]}) == {"x": UNIQUE, "y": [1]}


# Names that are not defined yet


def late_module(source: str) -> types.ModuleType:
    module = types.ModuleType("late")
    exec("from __future__ import annotations\n" + source, vars(module))
    return module


def test_names_defined_later_are_resolved_later() -> None:
    module = late_module("def job(ctx: sq.JobContext, x: Later, y: int = 0) -> Nowhere: ...")
    signature = signature_of(module.job)
    assert signature.takes_context
    with pytest.raises(RegistrationError, match=r"job: parameter 'x': its annotation cannot be resolved .*'Later'"):
        signature.resolve()
    with pytest.raises(RegistrationError, match="'x'"):
        signature.encode((1,), {})
    vars(module)["Later"] = uuid.UUID
    signature.resolve()
    signature.resolve()
    assert signature.takes_context
    assert signature.encode((UNIQUE,), {}) == {"x": str(UNIQUE)}


def test_the_first_use_resolves() -> None:
    module = late_module("def job(x: Later): ...")
    signature = signature_of(module.job)
    vars(module)["Later"] = Annotated[date, Sensitive]
    assert signature.sensitive == {"x"}
    assert signature.decode({"x": "2024-02-29"}) == {"x": date(2024, 2, 29)}


def test_a_late_name_that_cannot_travel_is_refused_when_it_is_known() -> None:
    module = late_module("def job(x: models.Later): ...")
    vars(module)["models"] = types.SimpleNamespace()
    signature = signature_of(module.job)
    vars(module)["models"].Later = threading.Lock
    with pytest.raises(RegistrationError, match=r"'x': values of type .*lock"):
        signature.resolve()


def test_fields_of_a_dataclass_may_be_defined_later(monkeypatch: pytest.MonkeyPatch) -> None:
    module = late_module("import dataclasses")
    monkeypatch.setitem(sys.modules, "late", module)
    exec("from __future__ import annotations\n@dataclasses.dataclass\nclass Box:\n    it: Later\ndef job(x: Box): ...", vars(module))
    signature = signature_of(module.job)
    with pytest.raises(RegistrationError, match=r"parameter 'x'.*'Later'"):
        signature.resolve()
    vars(module)["Later"] = Decimal
    assert signature.decode({"x": {"it": "1.5"}}) == {"x": module.Box(Decimal("1.5"))}


def test_what_can_be_seen_is_refused_though_another_name_is_missing() -> None:
    with pytest.raises(RegistrationError, match="'y'"):
        signature_of(late_module("def job(x: Later, y: 5): ...").job)


def test_many_threads_may_resolve_at_once() -> None:
    module = late_module("def job(x: Later): ...")
    signature = signature_of(module.job)
    vars(module)["Later"] = uuid.UUID
    results: list[Any] = []
    threads = [threading.Thread(target=lambda: results.append(signature.encode((UNIQUE,), {}))) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert results == [{"x": str(UNIQUE)}] * 8


def test_a_decorated_function_has_the_signature_of_the_function_inside() -> None:
    def inside(x: uuid.UUID, y: int = 0) -> None: ...

    @functools.wraps(inside)
    def outside(*args: Any, **kwargs: Any) -> None: ...

    assert signature_of(outside).encode((UNIQUE,), {}) == {"x": str(UNIQUE)}
    assert signature_of(functools.partial(inside, y=3)).encode((UNIQUE,), {}) == {"x": str(UNIQUE)}


# The JSON contract

# An alphabet of our own: building the table of all characters takes hypothesis seconds.
texts = st.text(alphabet='a0 \x00\x1f"\\/\u00e9\u2028\uffff\U0001f600')
json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | texts,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(texts, inner, max_size=4),
    max_leaves=10,
)


@pytest.mark.integration
@pytest.mark.parametrize("examples", ["fixed", pytest.param("new", marks=pytest.mark.explore)])
def test_json_comes_back_equal_and_of_the_same_types(examples: str) -> None:
    @settings(max_examples=30, deadline=None, database=None, derandomize=examples == "fixed")
    @given(json_values)
    def check(value: Any) -> None:
        encode_untyped({"x": value})
        text = to_json({"x": value})
        assert text.isascii()
        assert repr(from_json(text)["x"]) == repr(value)

    check()


@pytest.mark.parametrize(
    "value",
    ["x\x00y", "\\u0000", {"k\x00": ["\x00"]}, "😀", "\u2028", 10**4299, -(10**4300 - 1), 1e308, -0.0, 5e-324, nested(32)],
    ids=lambda value: type(value).__name__,
)
def test_the_edges_of_json_come_back_as_they_were(value: Any) -> None:
    assert repr(round_trip(Any, value)) == repr(value)


def test_json_is_written_compactly() -> None:
    assert to_json({"a": [1, "é"], "b": None}) == '{"a":[1,"\\u00e9"],"b":null}'


def circular() -> list[Any]:
    value: list[Any] = []
    value.append({"a": value})
    return value


FOREIGN = "which is not JSON serializable: annotate the parameter with its type, or pass text, numbers, lists and dicts"


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (bytearray(SECRET.encode()), f"x is of type bytearray, {FOREIGN}"),
        ([0, 1, 2, {SECRET: (1j,)}], f"x[3].{{0}}[0] is of type complex, {FOREIGN}"),
        ({"a": {1j: SECRET}}, f"x.{{0}}.{{0}} has a key that is of type complex, {FOREIGN}"),
        ({type("Frozen", (dict,), {"__hash__": lambda self: 1})()}, "x would not be hashable when it comes back from JSON"),
        ((Decimal("NaN"),), "x[0] is not a finite number"),
        ({f"{SECRET}\ud800": 1}, "x.{0} has a key that has a lone surrogate, which is not valid Unicode"),
        ([f"{SECRET}\udfff"], "x[0] has a lone surrogate, which is not valid Unicode"),
        ("\ud83d\ude00", "x has a lone surrogate, which is not valid Unicode"),
        ([math.nan], "x[0] is not a finite number"),
        (-math.inf, "x is not a finite number"),
        (10**4300, "x is an integer of more than 4300 digits"),
        (-(10**4300), "x is an integer of more than 4300 digits"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_what_json_cannot_carry_is_refused_with_its_place(value: Any, message: str) -> None:
    assert refusal(lambda: encode_untyped({"x": value})) == message
    assert refusal(lambda: stored(Any, value)).startswith(f"{JOB}(): x")


@pytest.mark.parametrize("value", [nested(33), circular()], ids=["deep", "circular"])
def test_nesting_ends_at_32_levels(value: Any) -> None:
    assert "is nested more than 32 levels deep, or contains itself" in refusal(lambda: encode_untyped({"x": value}))
    assert "is nested more than 32 levels deep, or contains itself" in refusal(lambda: stored(list, value))


@pytest.mark.parametrize("value", [Right.READ, Money(Decimal(1))], ids=repr)
def test_a_value_that_is_no_json_for_a_parameter_without_a_type_asks_for_the_annotation(value: Any) -> None:
    for annotation, wrapped in ((Any, value), (list, [value])):
        assert "annotate the parameter with its type" in refusal(lambda annotation=annotation, wrapped=wrapped: stored(annotation, wrapped))  # type: ignore[misc]


@pytest.mark.parametrize(
    "text",
    [
        "",
        "null",
        "[1]",
        '"text"',
        f"{{{SECRET}",
        '{"x": NaN}',
        '{"x": -Infinity}',
        '{"x": 1} x',
        '\ufeff{"x": 1}',
        '{"x":' * 100_000,
        "[" * 100_000,
        '{"x": ' + "9" * 5000 + "}",
        '{"x": "\x01"}',
        None,
        b"{}",
        {},
        7,
    ],
    ids=lambda text: repr(text)[:20],
)
def test_a_text_that_is_no_json_object_is_refused(text: Any) -> None:
    assert refusal(lambda: from_json(text)) == "payload is not a JSON object"


# Restored types


@pytest.mark.parametrize(
    ("annotation", "value", "payload"),
    [
        (Color, Color.RED, "red"),
        (Color, Color.BLUE, 2),
        (Color, Color.HALF, 0.5),
        (Level, Level.HIGH, 2),
        (Mode, Mode.FAST, "fast"),
        (Right, Right.READ | Right.WRITE, 3),
        (Right, Right(0), 0),
        (date, date(2024, 2, 29), "2024-02-29"),
        (time, time(12, 30), "12:30:00"),
        (timedelta, timedelta(seconds=90.5), 90.5),
        (timedelta, timedelta(0), 0),
        (timedelta, -timedelta(microseconds=1), -0.000001),
        (timedelta, timedelta.min, -86399999913600),
        (bytes, b"\xff\x00", "/wA="),
        (Decimal, Decimal("1.10"), "1.10"),
        (Decimal, Decimal("-1E+500"), "-1E+500"),
        (uuid.UUID, UNIQUE, str(UNIQUE)),
        (OrderId, UNIQUE, str(UNIQUE)),
        (ItemId, UNIQUE, str(UNIQUE)),
        (Annotated[uuid.UUID, "of the order"], UNIQUE, str(UNIQUE)),
        (Money, Money(Decimal("9.90")), {"amount": "9.90", "currency": "EUR"}),
        (
            Order,
            Order(UNIQUE, Money(Decimal(1)), ["a"], date(2024, 1, 1)),
            {"id": str(UNIQUE), "total": {"amount": "1", "currency": "EUR"}, "tags": ["a"], "due": "2024-01-01"},
        ),
        (Slotted, Slotted(3), {"x": 3}),
        (Weighed, Weighed(weight=1.5), {"weight": 1.5}),
        (list[uuid.UUID], [UNIQUE], [str(UNIQUE)]),
        (Many[uuid.UUID], [UNIQUE], [str(UNIQUE)]),
        (dict[uuid.UUID, list[Decimal]], {UNIQUE: [Decimal("1.10")]}, {str(UNIQUE): ["1.10"]}),
        (Mapping[Mode, date], {Mode.FAST: date(2024, 1, 1)}, {"fast": "2024-01-01"}),
        (int | date, date(2024, 1, 1), "2024-01-01"),
        (int | date, 5, 5),
        (bool | Level, Level.LOW, 1),
        (bool | Level, True, True),
        (list[int] | list[str], ["a"], ["a"]),
        (
            Screening,
            {"movie": {"title": "M"}, "at": datetime(2024, 1, 1, tzinfo=UTC)},
            {"movie": {"title": "M"}, "at": "2024-01-01T00:00:00+00:00"},
        ),
        (Tree, {"children": [{"children": []}]}, {"children": [{"children": []}]}),
        (
            Node,
            Node(Node(), [Node()]),
            {"next": {"next": None, "others": []}, "others": [{"next": None, "others": []}]},
        ),
    ],
    ids=repr,
)
def test_restored_types_come_back_as_they_were(annotation: Any, value: Any, payload: Any) -> None:
    assert stored(annotation, value) == payload
    for each in (annotation, annotation | None, Annotated[Optional[annotation], 1], annotation | None | None):  # noqa: UP045
        result = round_trip(each, value)
        assert result == value
        assert type(result) is type(value)
        assert str(result) == str(value)
        assert round_trip(each, None) is None if each is not annotation else True


@pytest.mark.parametrize(
    "value",
    [
        datetime(2024, 2, 29, 12, 30, 15, 123456, tzinfo=UTC),
        datetime(2024, 1, 1, tzinfo=timezone(-timedelta(hours=3, minutes=30))),
        datetime(1880, 1, 1, tzinfo=timezone(timedelta(seconds=1172, microseconds=7))),
        datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=0),
        datetime(2024, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1),
        datetime.min.replace(tzinfo=UTC),
        datetime.max.replace(tzinfo=UTC),
    ],
    ids=str,
)
def test_a_datetime_comes_back_as_the_same_instant(value: datetime) -> None:
    result = round_trip(datetime, value)
    # Not ==: inside a fold Python calls no two zones equal.
    assert result.astimezone(UTC) == value.astimezone(UTC)
    assert result.utcoffset() == value.utcoffset()


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (tuple[int, uuid.UUID], (1, UNIQUE)),
        (set[int] | None, {1, 2}),
        (Point, Point(1)),
        (dict[int, str], {1: "a"}),
        (list[Cat | Twin], [Cat(name="Tom")]),
        (Literal[Level.LOW], Level.LOW),
        (pathlib.PurePosixPath, pathlib.PurePosixPath("/tmp")),
    ],
    ids=str,
)
def test_pydantic_restores_what_this_library_does_not_know(annotation: Any, value: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    result = round_trip(annotation, value)
    assert (result, type(result)) == (value, type(value))
    monkeypatch.setitem(sys.modules, "pydantic", None)
    with pytest.raises(RegistrationError, match="unless pydantic 2 is installed"):
        taking(annotation)


def test_a_private_attribute_of_a_model_stays_behind() -> None:
    restored = round_trip(Cat | Dog, Dog(name="Rex", walks=2))
    assert (type(restored), restored.name, restored.walks) == (Dog, "Rex", 2)


def test_a_model_that_would_come_back_as_another_of_the_union_is_refused() -> None:
    assert "would come back changed" in refusal(lambda: stored(Cat | Twin, Twin(name="Tom")))


@pytest.mark.parametrize("duration", [timedelta(days=365_000, microseconds=1), timedelta.max, -timedelta(days=365_000, microseconds=1)])
def test_a_duration_keeps_its_microseconds_or_is_refused(duration):
    assert round_trip(timedelta, duration) == round_trip(timedelta | None, duration) == duration
    assert "would come back as another type" in refusal(lambda: stored(timedelta | str, duration))


def test_a_typed_dict_may_have_more_keys():
    assert round_trip(Movie, {"title": "M", "extra": [1]}) == {"title": "M", "extra": [1]}


def test_a_value_that_contains_itself_is_refused() -> None:
    node = Node()
    node.next = node
    assert "is nested more than 32 levels deep, or contains itself" in refusal(lambda: stored(Node, node))


@pytest.mark.integration
@settings(max_examples=30, deadline=None, database=None)
@given(
    st.timedeltas(timedelta(days=-90_000), timedelta(days=90_000)),
    st.decimals(allow_nan=False, allow_infinity=False),
    st.uuids(),
    st.dates(),
)
def test_any_value_of_a_restored_type_comes_back(span: timedelta, number: Decimal, unique: uuid.UUID, day: date) -> None:
    for value in (span, number, unique, day):
        result = round_trip(type(value), value)
        assert result == value
        assert str(result) == str(value)


@pytest.mark.parametrize(
    "model",
    [
        Customer(id=UNIQUE, born=date(2000, 1, 1), limits={"day": Decimal("1.10")}, friend=Customer(id=UNIQUE, born=date(2001, 1, 1))),
        Renamed(userId=7),  # type: ignore[call-arg]
        Strict(at=datetime(2024, 1, 1, tzinfo=UTC), pair=(1, UNIQUE)),
        Forgetful(),
    ],
    ids=lambda model: type(model).__name__,
)
def test_pydantic_models_come_back_as_they_were(model: pydantic.BaseModel) -> None:
    assert round_trip(type(model), model) == model
    assert round_trip(type(model) | None, None) is None


@pytest.mark.parametrize(
    "model",
    [Hiding(password=pydantic.SecretStr(SECRET)), Forgetful(note=SECRET), Weighed(weight=math.nan), Weighed.model_construct(weight=SECRET)],
    ids=lambda model: type(model).__name__,
)
@pytest.mark.filterwarnings("error")
def test_a_pydantic_model_that_json_would_change_is_refused(model: pydantic.BaseModel) -> None:
    message = refusal(lambda: stored(type(model), model))
    assert any(part in message for part in ("would come back changed", "cannot be restored", "is not a finite number"))


def test_an_alias_of_another_program_is_understood() -> None:
    assert taking(Renamed).decode({"x": {"userId": 7}})["x"].user_id == 7


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (uuid.UUID, SECRET, "x is of type str, not UUID"),
        (uuid.UUID, None, "x is of type NoneType, not UUID"),
        (uuid.UUID | None, 5, "x is of type int, not UUID | None"),
        (Color, "red", "x is of type str, not Color"),
        (Color, Level.LOW, f"x is of type {__name__}.Level, not Color"),
        (datetime, date(2024, 1, 1), "x is of type datetime.date, not datetime"),
        (datetime, datetime(2024, 1, 1, tzinfo=BrokenZone()), "x cannot be written as datetime (RuntimeError)"),
        (date, datetime(2024, 1, 1, tzinfo=UTC), "x is of type datetime.datetime, not date"),
        (time, time(12, tzinfo=ZoneInfo("Europe/Berlin")), "x is a time in a zone whose offset depends on the date"),
        (timedelta, 90, "x is of type int, not timedelta"),
        (Decimal, 1.5, "x is of type float, not Decimal"),
        (Decimal, Decimal("NaN"), "x is not a finite number"),
        (Decimal, Decimal("-Infinity"), "x is not a finite number"),
        (Money, {"amount": SECRET}, "x is of type dict, not Money"),
        (Order, Order(UNIQUE, Money(SECRET)), "x.total.amount is of type str, not Decimal"),  # type: ignore[arg-type]
        (Order, Order(UNIQUE, Money(Decimal(1)), ["a", (SECRET,)]), "x.tags[1] is of type tuple, not str"),  # type: ignore[list-item]
        (Customer, {"id": SECRET}, "x is of type dict, not Customer"),
    ],
)
def test_a_value_of_another_type_than_the_annotation_is_refused(annotation: Any, value: Any, message: str) -> None:
    assert refusal(lambda: stored(annotation, value)) == f"{JOB}(): {message}"


def test_a_uuid_of_a_driver_becomes_a_plain_one() -> None:
    assert type(round_trip(uuid.UUID, MyUUID(str(UNIQUE)))) is uuid.UUID


def test_a_dataclass_counts_as_one_level() -> None:
    assert round_trip(Bag, Bag(nested(31))).things == nested(31)
    assert "x.things" in refusal(lambda: stored(Bag, Bag(nested(32))))


@pytest.mark.parametrize(
    ("annotation", "payload", "value"),
    [
        (timedelta, 90, timedelta(seconds=90)),
        (timedelta, 0.5, timedelta(seconds=0.5)),
        (datetime, "2024-01-01T00:00:00Z", datetime(2024, 1, 1, tzinfo=UTC)),
        (Money, {"amount": "1"}, Money(Decimal(1))),
    ],
)
def test_payloads_of_other_programs_are_understood(annotation: Any, payload: Any, value: Any) -> None:
    assert taking(annotation).decode({"x": payload}) == {"x": value}


@pytest.mark.parametrize(
    ("annotation", "payload", "message"),
    [
        (Color, SECRET, "x cannot be restored as Color (ValueError)"),
        (Color, [SECRET], "x is of type list, not Color"),
        (Right, 64, "x cannot be restored as Right (ValueError)"),
        (Color, None, "x is of type NoneType, not Color"),
        (datetime, SECRET, 'x cannot be restored as datetime (ValueError): write it as in "2026-01-31T14:30:00+00:00"'),
        (datetime, 5, "x is of type int, not datetime"),
        (date, "2024-01-01T00:00:00+00:00", 'x cannot be restored as date (ValueError): write it as in "2026-01-31"'),
        (timedelta, SECRET, "x is of type str, not timedelta"),
        (timedelta, True, "x is of type bool, not timedelta"),
        (timedelta, 1e300, "x cannot be restored as timedelta (OverflowError): write it as in 90 for seconds"),
        (Decimal, SECRET, 'x cannot be restored as Decimal (InvalidOperation): write it as in "12.50"'),
        (Decimal, "NaN", "x is not a finite number"),
        (Decimal, 1.5, "x is of type float, not Decimal"),
        (uuid.UUID, SECRET, "x cannot be restored as UUID (ValueError)"),
        (uuid.UUID, None, "x is of type NoneType, not UUID"),
        (uuid.UUID | None, 5, "x is of type int, not UUID | None"),
        (Money, SECRET, "x is of type str, not Money"),
        (Money, {"currency": SECRET}, "x has no amount"),
        (Money, {"amount": "1", SECRET: 1}, "x has an entry that is not a field of Money"),
        (
            Order,
            {"id": str(UNIQUE), "total": {"amount": SECRET}},
            'x.total.amount cannot be restored as Decimal (InvalidOperation): write it as in "12.50"',
        ),
        (Picky, {"name": SECRET}, "x cannot be restored as Picky (ValueError)"),
        (Customer, {"id": SECRET}, "x cannot be restored as Customer (ValidationError): check id (uuid_parsing), born (missing)"),
        (Customer, SECRET, "x cannot be restored as Customer (ValidationError)"),
    ],
)
def test_a_payload_that_cannot_be_restored_is_refused(annotation: Any, payload: Any, message: str) -> None:
    assert refusal(lambda: taking(annotation).decode({"x": payload})) == f"{JOB}(): {message}"


# Sensitive parameters


@pytest.mark.parametrize(
    "annotation",
    [
        Annotated[Any, Sensitive],
        Annotated[list[Any], Sensitive()],
        Annotated[Any, Sensitive] | None,
        list[Annotated[Any, Sensitive]],
        Credentials,
        Login,
    ],
    ids=["a class", "an instance", "or None", "in a list", "a field of a dataclass", "a field of a model"],
)
def test_a_mark_anywhere_makes_the_parameter_sensitive(annotation: Any) -> None:
    assert taking(annotation).sensitive == {"x"}


def test_other_parameters_are_not_sensitive() -> None:
    assert taking(Annotated[str, "secret"]).sensitive == frozenset()
    assert taking(Order).sensitive == frozenset()


def test_a_sensitive_parameter_is_named_without_the_place() -> None:
    message = refusal(lambda: stored(Annotated[list[Any], Sensitive], [1, {"a": 1j}]))
    assert message == f"{JOB}(): x is of type complex, {FOREIGN}"
    message = refusal(lambda: stored(Credentials, Credentials("me", (SECRET,))))  # type: ignore[arg-type]
    assert message == f"{JOB}(): x is of type tuple, not str"


# Errors and imports


def test_no_repr_shows_a_value() -> None:
    signature = taking(Any)
    signature.encode((SECRET,), {})
    assert repr(signature) == f"<Signature of {JOB}>"


def test_a_type_that_hides_its_name_is_named_all_the_same() -> None:
    class Meta(type):
        @property
        def __name__(cls) -> str:  # type: ignore[override]
            raise RuntimeError

    assert f"is of type {__name__}.Odd" in refusal(lambda: encode_untyped({"x": Meta("Odd", (), {})()}))


def test_neither_pydantic_nor_sqlalchemy_is_imported() -> None:
    # The package itself is replaced by an empty one: the public names may import what they like.
    program = """
import sys, types
sys.modules["sqlqueue"] = package = types.ModuleType("sqlqueue")
package.__path__ = sys.argv[1:]
import sqlqueue._model.arguments.signature
print([name for name in ("pydantic", "sqlalchemy") if name in sys.modules])
"""
    command = [sys.executable, "-c", program, *sys.modules["sqlqueue"].__path__]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip() == "[]"
