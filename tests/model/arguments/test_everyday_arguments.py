"""
Arguments as applications have them in their hands: instances of subclasses, and rows that were loaded a line before.
"""

from __future__ import annotations

import enum
from collections import Counter, OrderedDict
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from http.cookies import SimpleCookie
from typing import Any, Literal
from uuid import UUID

import pydantic
import pytest
import sqlmodel
from django.forms.utils import ErrorList
from django.utils.datastructures import MultiValueDict
from freezegun import freeze_time
from markupsafe import Markup
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, mapped_column
from starlette.datastructures import FormData
from werkzeug.datastructures import CombinedMultiDict, ImmutableMultiDict

from sqlqueue import ArgumentError, JobContext, Queue, RegistrationError, SqlQueueError
from tests.support.workers import work_off

SECRET = "hunter2"
NOON = datetime(2031, 1, 1, 12, tzinfo=UTC)
ORDER = UUID("12345678-1234-5678-1234-567812345678")


class Color(enum.StrEnum):
    RED = "red"


class OldColor(str, enum.Enum):  # noqa: UP042  # much code still has this form
    RED = "red"


class Size(enum.IntEnum):
    SMALL = 1


class Float64(float):
    """As numpy's."""


class OtherDatetime(datetime):
    """As pendulum's, which writes itself in another way."""

    def isoformat(self, sep: str = "T", timespec: str = "auto") -> str:
        return "today"

    __str__ = isoformat


class NaTType(datetime):
    """As pandas' missing value, which is the year 1 to the base class."""

    year = float("nan")


class Timestamp(datetime):
    """As pandas' for a year that the base class cannot hold."""

    year = 20_000


class OtherDate(date): ...


class OtherTimedelta(timedelta):
    def __floordiv__(self, other: Any) -> Any:
        raise TypeError


class OtherDecimal(Decimal):
    def __str__(self) -> str:
        return "about one"


class OtherUUID(UUID): ...


@dataclass
class Price:
    cents: int


@dataclass
class Discount(Price):
    code: str


class Customer(pydantic.BaseModel):
    name: str


class CustomerWithPassword(Customer):
    password: str


class RoundPrice(Price):
    pass


class Regular(Customer):
    name: str = "Bob"


class Basket(pydantic.BaseModel):
    buyers: dict[str, Customer]


def received(annotation: Any, value: Any) -> Any:
    """What a handler gets whose parameter is annotated so."""
    queue = Queue()

    def handler(x: Any) -> None: ...

    handler.__annotations__["x"] = annotation
    job = queue.job(name="a")(handler)
    with queue.fake() as pushed:
        job.push(None, value)  # type: ignore[arg-type]
    return pushed[0].arguments.x


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (str, Markup("<b>"), "<b>"),
        (str, Color.RED, "red"),
        (str, OldColor.RED, "red"),
        (str | None, Color.RED, "red"),
        (Literal["red"], Color.RED, "red"),
        (Any, Color.RED, "red"),
        (pydantic.EmailStr, "ann@example.com", "ann@example.com"),
        (list[pydantic.EmailStr], [Markup("ann@example.com")], ["ann@example.com"]),
        (int, Size.SMALL, 1),
        (float, Float64(1.5), 1.5),
        (dict[str, int], OrderedDict(a=Size.SMALL), {"a": 1}),
        (dict[str, int], Counter({Color.RED: 2}), {"red": 2}),
        (list[Any], [OldColor.RED, Float64(1.5), OrderedDict(a=1)], ["red", 1.5, {"a": 1}]),
        (dict[str, str], ImmutableMultiDict([("to", "ann")]), {"to": "ann"}),
        (Any, MultiValueDict({"to": ["ann"]}), {"to": "ann"}),
        (list[str], ErrorList(["required"], renderer=object()), ["required"]),
        (datetime, OtherDatetime(2031, 1, 1, 12, tzinfo=UTC), NOON),
        (date, OtherDate(2031, 1, 1), date(2031, 1, 1)),
        (timedelta, OtherTimedelta(seconds=90), timedelta(seconds=90)),
        (Decimal, OtherDecimal("1.10"), Decimal("1.10")),
        (UUID, OtherUUID(str(ORDER)), ORDER),
        (Price, RoundPrice(100), Price(100)),
        (Customer, Regular(name="Ann"), Customer(name="Ann")),
    ],
    ids=lambda value: getattr(type(value), "__name__", ""),
)
def test_an_instance_of_a_subclass_arrives_as_its_base_type(annotation: Any, value: Any, expected: Any) -> None:
    arrived = received(annotation, value)
    assert arrived == expected
    assert type(arrived) is type(expected)


TWO = [("to", "ann"), ("to", SECRET)]
FORMS = [ImmutableMultiDict(TWO), CombinedMultiDict([ImmutableMultiDict([pair]) for pair in TWO]), MultiValueDict({"to": ["ann", SECRET]})]


@pytest.mark.parametrize(
    ("annotation", "value", "cause"),
    [
        (datetime, NaTType(1, 1, 1), f"x is a {__name__}.NaTType that has no date between the years 1 and 9999"),
        (datetime | None, NaTType(1, 1, 1), "pass None for a missing value"),
        (Any, {"at": [NaTType(1, 1, 1)]}, f"is a {__name__}.NaTType"),
        (datetime, Timestamp(1972, 1, 1), f"x is a {__name__}.Timestamp that has no date"),
        *((annotation, form, "has several values for one key") for form in FORMS for annotation in (Any, dict[str, str] | None)),
        (Any, SimpleCookie(f"session={SECRET}"), "is a http.cookies.Morsel, whose value would be lost"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_an_instance_of_a_subclass_is_refused_if_its_content_would_be_lost(annotation: Any, value: Any, cause: str) -> None:
    with pytest.raises(ArgumentError, match=cause) as raised:
        received(annotation, value)
    assert SECRET not in str(raised.value)


WITH_PASSWORD = CustomerWithPassword(name="Ann", password=SECRET)


@pytest.mark.parametrize(
    ("annotation", "value", "field"),
    [
        (Price, Discount(100, SECRET), "code"),
        (Price | None, Discount(100, SECRET), "code"),
        (list[Price], [Price(1), Discount(100, SECRET)], "code"),
        (tuple[Price, ...], (Discount(100, SECRET),), "code"),
        (Price | Customer, Discount(100, SECRET), "code"),
        (Customer, WITH_PASSWORD, "password"),
        (dict[str, Customer], {"a": WITH_PASSWORD}, "password"),
        (Basket | Customer, WITH_PASSWORD, "password"),
        (Basket, Basket(buyers={SECRET: WITH_PASSWORD}), "password"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_subclass_with_fields_of_its_own_is_refused_for_its_base_class(annotation: Any, value: Any, field: str) -> None:
    """P4."""
    with pytest.raises(ArgumentError, match=f"without {field}: name its class in the annotation") as raised:
        received(annotation, value)
    assert SECRET not in str(raised.value)


@pytest.mark.parametrize(
    "value", [Price(1), Discount(100, "SPRING"), Customer(name="Ann"), WITH_PASSWORD], ids=lambda value: type(value).__name__
)
def test_a_subclass_that_the_annotation_names_arrives_whole(value: Any) -> None:
    assert received(Discount | Price | CustomerWithPassword | Customer, value) == value


@pytest.mark.any_database
def test_a_result_that_would_lose_a_field_repeats_no_work(queue: Queue) -> None:
    charged = []

    @queue.job(name="charge", keep=60)
    def charge() -> Price:
        charged.append(100)
        return Discount(100, "SPRING")

    @queue.job(name="saga")
    def saga(context: JobContext) -> None:
        context.step("charge", charge.function)

    id = charge.enqueue_now().id
    saga.enqueue_now()
    work_off(queue)
    with pytest.raises(SqlQueueError, match="without code"):
        queue.result(id)
    (failed,) = queue.failed.list()
    assert (failed.name, failed.attempts, "without code" in failed.error_message) == ("saga", 1, True)
    queue.failed.retry(id=failed.id)
    work_off(queue)
    assert charged == [100, 100]


class RepeatingItems(dict):
    """As the forms of aiohttp and WebOb."""

    def items(self):
        return TWO


@pytest.mark.parametrize("form", [*FORMS, FormData(TWO), RepeatingItems(TWO)], ids=lambda form: type(form).__name__)
def test_a_form_with_a_repeated_field_is_no_payload_for_a_push_by_name(form: Any) -> None:
    queue = Queue()
    with queue.fake() as pushed:
        with pytest.raises(ArgumentError, match=r"payload .* has several values for one key"):
            queue.push_named(None, "a", form)
        queue.push_named(None, "a", FormData(TWO[:1]))
    assert [dict(job.arguments) for job in pushed] == [{"to": "ann"}]


def test_times_travel_while_a_test_holds_the_clock() -> None:
    """Then `datetime` and `date` are other classes, for the values and for the modules that are imported meanwhile."""
    with freeze_time(NOON):
        from datetime import date as frozen_date
        from datetime import datetime as frozen_datetime

        assert received(datetime, frozen_datetime.now(UTC)) == NOON
        assert received(frozen_datetime, frozen_datetime.now(UTC)) == NOON
        assert received(frozen_date, frozen_date.today()) == NOON.date()
        with pytest.raises(ArgumentError, match="not date"):
            received(date, frozen_datetime.now(UTC))


def test_a_datetime_is_no_date_as_its_time_would_be_lost() -> None:
    with pytest.raises(ArgumentError, match=r"x is of type datetime\.datetime, not date"):
        received(date, NOON)


# --- rows of the application's tables ------------------------------------------------------------------------------------


class Base(DeclarativeBase): ...


class Order(Base):
    __tablename__ = "orders"

    id: Mapped[int] = mapped_column(primary_key=True)


class UserBase(sqlmodel.SQLModel):
    name: str


class User(UserBase, table=True):
    id: int | None = sqlmodel.Field(default=None, primary_key=True)
    hashed_password: str


class Parcel(MappedAsDataclass, Base):
    __tablename__ = "parcels"

    id: Mapped[int] = mapped_column(primary_key=True)


@dataclass
class Letter:
    to: User


class Message(pydantic.BaseModel):
    to: list[User]


@pytest.mark.parametrize("annotation", [Order, User, Parcel, User | None, list[User], dict[str, User], Letter, Message], ids=str)
def test_a_job_cannot_take_a_row(annotation: Any) -> None:
    with pytest.raises(RegistrationError, match=r"parameter 'x': .*is an ORM model: pass its id"):
        received(annotation, None)


@pytest.mark.parametrize("row", [Order(id=1), User(name="Ann", hashed_password=SECRET), Parcel(id=1)], ids=lambda row: type(row).__name__)
def test_a_row_is_not_pushed_whatever_it_is_in(row: Any) -> None:
    for annotation, value in ((Any, row), (int, row), (UserBase, row), (list, [row]), (dict[str, Any], {"a": [row]})):
        with pytest.raises(ArgumentError, match=f"x.* is of type {__name__}.{type(row).__name__}, an ORM model: pass its id") as caught:
            received(annotation, value)
        assert SECRET not in str(caught.value)
