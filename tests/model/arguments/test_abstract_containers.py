"""
An abstract annotation such as `Sequence` or `Mapping` takes other containers than lists and dicts.
"""

from collections import ChainMap, deque
from collections.abc import Collection, Iterable, Mapping, MutableMapping, MutableSequence, Sequence
from dataclasses import dataclass
from datetime import date
from types import MappingProxyType
from typing import Annotated, Any, NotRequired, TypedDict

import pytest
import sqlalchemy as sa
from pydantic import BaseModel
from sqlalchemy.orm import registry
from starlette.datastructures import FormData

from sqlqueue import ArgumentError, Queue

pytestmark = pytest.mark.databases("sqlite")

DAY = date(2027, 1, 2)


@dataclass(frozen=True, slots=True)
class Basket:
    ids: Sequence[int] = ()


class OwnCopy(Basket):
    def __copy__(self):
        return self


class Entry(TypedDict):
    ids: NotRequired[Sequence[int]]


class Cart(BaseModel):
    ids: Sequence[int]
    note: Any = None


class Broken(tuple):
    def __iter__(self):
        raise ValueError("secret")


def taking(queue, annotation, got=None):
    @queue.job(name="take")
    def take(value: annotation):
        got.append(value)

    return take


ACCEPTED = [
    (Sequence[int], (1, 2), [1, 2]),
    (Sequence[int], range(2), [0, 1]),
    (Sequence, (DAY, (1,)), [DAY, (1,)]),
    (MutableSequence[date], deque([DAY]), [DAY]),
    (Collection[int], {8, 1}, [1, 8]),
    (Iterable[str], {"b": 1, "a": 2}.keys(), ["b", "a"]),
    (Iterable[int], {"b": 1}.values(), [1]),
    (Mapping, MappingProxyType({1: DAY}), {1: DAY}),
    (Mapping[int, Sequence[int]], MappingProxyType({1: (2,)}), {1: [2]}),
    (MutableMapping[str, int], ChainMap({"a": 1}, {"a": 2}), {"a": 1}),
    (list[Annotated[Sequence[int], "ids"] | None], [(1,), None], [[1], None]),
    (tuple[Sequence[int], ...], (range(1, 2), (2,)), ([1], [2])),
    (tuple[int, Sequence[int]], (1, range(2, 3)), (1, [2])),
    (Basket, Basket((1,)), Basket([1])),
    (Entry, {"ids": (1,)}, {"ids": [1]}),
    (Cart, Cart(ids=(1,)), Cart(ids=[1])),
    (Sequence[int] | Any, (1,), (1,)),
    (tuple[Sequence[int], Sequence[int] | tuple[str, ...]], (range(1, 2), ("a",)), ([1], ("a",))),
]


@pytest.mark.parametrize(("annotation", "value", "expected"), ACCEPTED)
def test_a_container_that_fits_its_annotation_arrives_as_a_list_or_dict(queue, annotation, value, expected):
    got = []
    before = repr(value)
    taking(queue, annotation, got).enqueue_now(value)
    queue.drain()
    assert repr(got) == repr([expected])
    assert repr(value) == before


REFUSED = [
    (list[int], (1,), "tuple, not list"),
    (dict[str, int], MappingProxyType({}), "not dict"),
    (MutableSequence[int], (1,), "not MutableSequence"),
    (Sequence[int], {1}, "not Sequence"),
    (Sequence[int], b"a", "not Sequence"),
    (Iterable[int], iter([1]), "not Iterable"),
    (Sequence[int], (1, "a"), r"value\[1\] is of type str"),
    (tuple[Sequence[int]], ((1,), (2,)), "tuple"),
    (Mapping[str, str], FormData([("a", "1"), ("a", "2")]), "several values for one key"),
    (Cart, Cart(ids=(1,), note=(2,)), "would come back changed"),
    pytest.param(Sequence[int], Broken(), "not Sequence", id="broken"),
    (Basket, OwnCopy((1,)), "not Sequence"),
]


@pytest.mark.parametrize(("annotation", "value", "message"), REFUSED)
def test_a_container_that_does_not_fit_or_would_lose_something_is_refused(annotation, value, message):
    with pytest.raises(ArgumentError, match=message):
        taking(Queue(), annotation).bind(value)


def test_a_tuple_has_the_unique_key_of_its_list():
    job = taking(Queue(), Sequence[int]).options(unique=True)
    assert job.bind((1, 2)).key == job.bind([1, 2]).key


def test_a_refused_row_is_not_touched():
    @dataclass
    class Fields:
        id: int

    class Row(Fields): ...

    mapping = registry()
    mapping.map_imperatively(Row, sa.Table("rows", mapping.metadata, sa.Column("id", sa.Integer, primary_key=True)))
    row = Row(1)
    changes = []
    sa.event.listen(Row.id, "set", lambda *change: changes.append(change))
    with pytest.raises(ArgumentError, match="ORM model"):
        taking(Queue(), Fields).bind(row)
    mapping.dispose()
    assert changes == []


@dataclass
class Node:
    children: Sequence[Node] = ()


def test_a_value_that_contains_itself_is_refused():
    node = Node()
    node.children = (node,)
    with pytest.raises(ArgumentError, match="contains itself"):
        taking(Queue(), Node).bind(node)
