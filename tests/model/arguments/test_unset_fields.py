"""
The fields of a pydantic model that the caller did not set are still unset in the handler.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Literal, TypeAliasType
from uuid import UUID, uuid4

import pydantic
import pytest
from pydantic import BaseModel, Field, RootModel, create_model, field_serializer, model_serializer, model_validator
from sqlmodel import SQLModel
from typing_extensions import TypedDict

from sqlqueue import ArgumentError, Release, Sensitive, batch, chain
from tests.support.steps import post, send, start

pytestmark = pytest.mark.databases("sqlite")


class Change(BaseModel, frozen=True):
    name: str | None = None
    email: str | None = None


ANNA = Change(name="Anna")
SHORT = {"name": "Anna"}
FULL = {"name": "Anna", "email": None}


@dataclass
class Box:
    change: Change


class Entry(TypedDict):
    change: Change


class Form(SQLModel):
    name: str | None = None
    email: str | None = None


class Open(BaseModel, extra="allow"):
    first_name: str | None = Field(None, alias="firstName")


class Defaults(BaseModel):
    kind: Literal["defaults"] = "defaults"
    state: Literal["new", "old"] = "new"
    made: list[int] = Field(default_factory=list)
    flags: list[Any] = [1]


class Cat(BaseModel):
    note: str | None = None
    kind: Literal["cat", "kitten"] = "cat"


class Dog(BaseModel):
    note: str | None = None
    kind: Literal["dog", "puppy"] = "dog"


class Base(BaseModel):
    note: str | None = None
    level: Literal[1, 2, True] = 1


class Raised(Base):
    level: int = 3


class Flag(BaseModel):
    value: Any = 1


class TrueFlag(Flag):
    value: Any = True


class Guessing(Change, frozen=True):
    @model_validator(mode="before")
    @classmethod
    def guess(cls, data):
        return data if "email" in data else data | {"name": "nobody"}


class Renaming(Change, frozen=True):
    @model_serializer
    def write(self):
        return [self.name, self.email]

    @model_validator(mode="before")
    @classmethod
    def read(cls, data):
        return data if isinstance(data, dict) else {"name": data[0], "email": data[1]}


class Masking(Change, frozen=True):
    @field_serializer("name")
    def mask(self, name):
        return "***"


class Loose(BaseModel):
    age: int = None
    ids: Sequence[int] = ()
    tags: Sequence[str] = ()


@pytest.fixture
def got():
    return []


@pytest.fixture
def taking(queue, got):
    def register(annotation, **options):
        @queue.job(name="take", **options)
        def take(value: annotation):
            got.append(value)

        return take

    return register


@pytest.fixture
def stored(queue, taking, got):
    """Push a value, check that it arrives unchanged, and return its JSON."""

    def push(annotation, value):
        bound = taking(annotation).bind(value)
        bound.enqueue_now()
        queue.drain()
        assert repr(got) == repr([value])
        return json.loads(bound.payload)["value"]

    return push


def given(models):
    return [model.model_dump(exclude_unset=True) for model in models]


@pytest.mark.parametrize("model", [Change, Form])
@pytest.mark.parametrize("fields", [{}, SHORT, FULL])
def test_a_handler_sees_which_fields_were_set(stored, got, model, fields):
    stored(model, model(**fields))
    assert given(got) == [fields]


NESTED = [
    (Annotated[Change | None, Sensitive], ANNA, SHORT),
    (list[Change], [ANNA, Change(**FULL)], [SHORT, FULL]),
    (tuple[int, Change], (1, ANNA), [1, SHORT]),
    (dict[str, Change], {"a": ANNA}, {"a": SHORT}),
    (dict[int, Change], {1: ANNA}, {"1": SHORT}),
    (Box, Box(ANNA), {"change": SHORT}),
    (Entry, {"change": ANNA}, {"change": SHORT}),
    (RootModel[list[Change]], RootModel[list[Change]]([ANNA]), [SHORT]),
    (TypeAliasType("Changes", list[Change]), [ANNA], [SHORT]),
    (Open, Open(other=None), {"other": None}),
    (frozenset[Change], frozenset([ANNA]), [FULL]),
]


@pytest.mark.parametrize(("annotation", "value", "expected"), NESTED)
def test_unset_fields_are_omitted_in_containers(stored, annotation, value, expected):
    assert stored(annotation, value) == expected


@pytest.mark.parametrize(("annotation", "value", "expected"), NESTED)
def test_unset_fields_are_omitted_inside_another_model(stored, annotation, value, expected):
    outer = create_model("Outer", inner=(annotation, ...), other=(Change, Change()))
    assert stored(outer, outer(inner=value)) == {"inner": expected}


def test_tags_and_the_values_of_factories_are_written(stored):
    assert stored(Defaults, Defaults()) == {"kind": "defaults", "made": []}


@pytest.mark.parametrize("item", [2, True, 1.0])
def test_a_default_that_was_changed_in_place_is_written(stored, item):
    value = Defaults()
    value.flags[0] = item
    assert "flags" in stored(Defaults, value)


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (Cat | Dog, Dog(), {"kind": "dog"}),
        (tuple[Annotated[Cat | Dog, Field(discriminator="kind")], ...], (Cat(), Dog()), [{"kind": "cat"}, {"kind": "dog"}]),
        (Base | Raised, Raised(), {"level": 3}),
        (Guessing, Guessing.model_construct(name="Anna"), FULL),
        (Renaming, Renaming(name="Anna"), ["Anna", None]),
    ],
)
def test_only_the_fields_that_are_needed_to_restore_the_value_are_written(stored, annotation, value, expected):
    assert stored(annotation, value) == expected


def test_the_field_of_a_callable_discriminator_is_written(stored):
    members = Annotated[Cat, pydantic.Tag("cat")] | Annotated[Dog, pydantic.Tag("dog")]
    home = create_model("Home", pet=(Annotated[members, pydantic.Discriminator(lambda pet: dict(pet)["kind"])], ...))
    assert stored(home, home(pet=Cat())) == {"pet": {"kind": "cat"}}


def test_a_union_does_not_fall_back_to_the_base_class(stored):
    class Strict(BaseModel):
        age: int = None

    class Lenient(Strict):
        age: int | None = None

    assert stored(Strict | Lenient, Lenient()) == {"age": None}


def test_the_default_of_a_subclass_is_written_for_its_base_class(taking):
    assert taking(Flag).bind(TrueFlag()).payload == '{"value":{"value":true}}'


def test_a_model_that_would_arrive_changed_is_refused(taking):
    with pytest.raises(ArgumentError, match="would come back changed"):
        taking(Masking).bind(Masking(name="Anna"))


@pytest.mark.parametrize(("validates", "kind"), [(False, int), (True, float)])
def test_a_default_is_converted_only_if_the_model_validates_it(stored, got, validates, kind):
    class Fee(BaseModel, validate_default=validates):
        amount: float = 0

    stored(Fee, Fee())
    assert type(got[0].amount) is kind


def test_an_unset_default_need_not_come_back_from_json(queue, taking, got):
    taking(Loose, unique=True).enqueue_now(Loose(ids=(1,)))
    queue.drain()
    assert given(got) == [{"ids": [1]}]


def test_fields_stay_unset_in_chains_batches_and_schedules(queue, taking, got):
    bound = taking(Change).bind(ANNA)
    with queue.begin() as session:
        chain(bound, batch([bound])).push(session)
        queue.schedules.set(session, "change", bound, every=3600)
    queue.schedules.run("change")
    queue.drain()
    assert given(got) == [SHORT] * 3


def test_only_a_subscriber_with_another_class_gets_all_fields(queue, got):
    class Theirs(BaseModel):
        name: str
        email: str | None = "unknown"

    @queue.subscribe(Change, name="same")
    def same(event: Change):
        got.append(event)

    @queue.subscribe(f"{__name__}.Change", name="other")
    def other(event: Theirs):
        got.append(event)

    with queue.begin() as session:
        queue.publish(session, ANNA)
    queue.drain()
    assert given(got) == [SHORT, FULL]


def test_fields_stay_unset_in_the_result_of_a_step(queue, got):
    def load() -> Change:
        return ANNA

    def flow(context):
        got.append(context.step("load", load))
        if len(got) == 1:
            raise Release(0)

    start(queue, flow)
    queue.drain()
    queue.drain()
    assert given(got) == [SHORT, SHORT]


def test_signals_posts_and_kept_results_have_all_fields(queue, got):
    @queue.job(name="load", keep=60)
    def load() -> Change:
        return ANNA

    pushed = load.enqueue_now()
    send(queue, "signal", ANNA)
    post(queue, "mailbox", ANNA)
    start(queue, lambda context: got.extend([context.wait_for("signal", timeout=60), context.receive("post", "mailbox", timeout=60)]))
    queue.drain()
    assert got + given([queue.result(pushed.id)]) == [FULL] * 3


def test_the_key_of_a_push_by_name_does_not_depend_on_a_factory(queue, taking):
    taking(create_model("Request", __base__=Change, id=(UUID, Field(default_factory=uuid4))))
    with queue.begin() as session:
        pushes = [queue.push_named(session, "take", {"value": SHORT}, unique=True) for _ in range(2)]
    assert [pushed.created for pushed in pushes] == [True, False]


def test_a_search_by_a_model_finds_it_with_and_without_its_unset_fields(queue, taking):
    take = taking(Change, keep=60)
    ids = {take.enqueue_now(change).id for change in (ANNA, Change(**FULL))}
    queue.drain()
    assert {job.id for job in queue.finished.list(arguments={"value": ANNA})} == ids


def test_a_model_without_unset_fields_is_restored_once_for_all_its_keys(queue):
    restored = []

    class Counted(Change, frozen=True):
        @model_validator(mode="after")
        def count(self):
            restored.append(self)
            return self

    @queue.job(name="update", unique=True)
    def update(change: Counted):
        pass

    job = update.bind(Counted(**FULL))
    restored.clear()
    with queue.begin() as session:
        queue.push_many(session, [job])
    assert len(restored) == 1
