"""
P4: a value that is small in memory and huge as JSON is refused before it is copied.
"""

import tracemalloc
from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from types import MappingProxyType
from typing import Annotated, Any, TypedDict

import pytest
from pydantic import BaseModel, Field, PlainSerializer, PlainValidator, RootModel, field_serializer, model_serializer
from pydantic_core import core_schema

from sqlqueue import ArgumentError, OptionError, Queue
from tests.support.relay import Scripted
from tests.support.steps import post, send, start
from tests.support.workers import work_off

pytestmark = pytest.mark.databases("sqlite")

TEXT = "secret " * 20_000
TOO_LARGE = "exceeds max_payload of 1,048,576 bytes as JSON"
TOO_DEEP = "is nested more than 32 levels deep, or contains itself"
# Enough to exceed the limit, and few enough that a test without the guard fails instead of filling the memory.
LEVELS = 21


@dataclass
class Pair:
    left: Pair | None = None
    right: Pair | None = None


class Node(BaseModel, extra="allow"):
    left: Node | None = None
    right: Node | None = None


class Entry(TypedDict):
    left: Entry | None
    right: Entry | None


class Long(Enum):
    MEMBER = TEXT


type Tree = list[Tree] | None


def halves(join, levels=LEVELS):
    value = None
    for _ in range(levels):
        value = join(value)
    return value


def lists(levels=LEVELS):
    return halves(lambda half: [half, half], levels)


def cycle(*others):
    value = [*others]
    value += [value, value]
    return value


def taking(queue, annotation):
    def take(value):
        pass

    take.__annotations__ = {"value": annotation}
    return queue.job(name="take")(take)


@contextmanager
def little_memory():
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < 3_000_000
    finally:
        tracemalloc.stop()


def refusal(call):
    with little_memory(), pytest.raises(ArgumentError) as refused:
        call()
    return str(refused.value)


HUGE = {
    "lists": (Any, lists),
    "30 levels": (Any, lambda: lists(30)),
    "alias": (Tree, lists),
    "tuples": (Any, lambda: halves(lambda half: (half, half))),
    "sets": (Any, lambda: halves(lambda half: frozenset((half, frozenset((half,)))), 25)),
    "dicts": (dict[str, Any], lambda: halves(lambda half: {"left": half, "right": half})),
    "subclass": (Any, lambda: halves(lambda half: OrderedDict(left=half, right=half))),
    "frozendicts": (Any, lambda: halves(lambda half: frozendict(left=half, right=half))),
    "TypedDict": (Entry, lambda: halves(lambda half: {"left": half, "right": half})),
    "dataclass": (Pair, lambda: halves(lambda half: Pair(half, half))),
    "model": (Node, lambda: halves(lambda half: Node(left=half, right=half))),
    "extra fields": (Node, lambda: Node(other=lists())),
    "root model": (RootModel[Any], lambda: RootModel[Any](lists())),
    "text": (list[str], lambda: [TEXT] * 100),
    "keys": (Any, lambda: [{TEXT: number} for number in range(100)]),
    "bytes": (list[bytes], lambda: [TEXT.encode()] * 100),
    "integer": (list[int], lambda: [10**4000] * 2000),
    "decimal": (list[Decimal], lambda: [Decimal("1" * 4000)] * 2000),
    "enum": (list[Long], lambda: [Long.MEMBER] * 100),
    "deque": (Sequence[str], lambda: deque([TEXT] * 100)),
    "mapping": (Mapping[str, Any], lambda: MappingProxyType({"all": [TEXT] * 100})),
    "range": (Sequence[int], lambda: range(2_000_000)),
}


@pytest.mark.parametrize("name", HUGE)
def test_an_argument_that_repeats_too_much_is_refused(queue, name):
    annotation, build = HUGE[name]
    job = taking(queue, annotation)
    value = build()
    assert refusal(lambda: job.bind(value)).endswith(f"take(): value {TOO_LARGE}")


def test_the_arguments_of_a_call_count_together(queue):
    job = queue.job(name="take")(lambda **values: None)
    values = {f"value{number}": TEXT for number in range(100)}
    assert refusal(lambda: job.bind(**values)).endswith(TOO_LARGE)
    with queue.begin() as session:
        assert refusal(lambda: queue.push_named(session, "other", values)) == f"value8 {TOO_LARGE}"


def test_a_cycle_is_refused_without_copying_what_it_holds(queue):
    job = taking(queue, Any)
    value = cycle(lists(16))
    assert refusal(lambda: job.bind(value)).endswith(f"value {TOO_DEEP}")


def test_a_model_that_contains_itself_is_refused(queue):
    job = taking(queue, Node)
    node = Node()
    node.left = node.right = node
    assert refusal(lambda: job.bind(node)).endswith(f"value {TOO_DEEP}")


@pytest.mark.parametrize("deliver", [send, post])
def test_the_value_of_a_signal_is_measured(queue, deliver):
    send(queue, "first")  # for its imports
    for value in (lists(), halves(lambda half: Pair(half, half))):
        assert refusal(lambda value=value: deliver(queue, "key", value)) == "value exceeds the limit of 65,536 bytes as JSON"
    assert refusal(lambda: deliver(queue, "key", cycle())) == f"value {TOO_DEEP}"


def test_an_event_is_measured(queue):
    @queue.subscribe(Pair, name="listen")
    def listen(event: Pair):
        pass

    with queue.begin() as session:
        assert refusal(lambda: queue.publish(session, halves(lambda half: Pair(half, half)))) == f"Pair {TOO_LARGE}"


def test_the_body_of_a_message_is_measured(queue):
    relay = queue.relay("events", Scripted())
    assert refusal(lambda: relay.bind("topic", lists())) == f"body {TOO_LARGE}"


def test_a_search_is_measured(queue):
    assert "arguments: value" in refusal(lambda: queue.finished.list(arguments={"value": lists()}))


def test_the_new_arguments_of_a_retry_are_measured(queue):
    id = queue.job(name="fail", max_attempts=1)(lambda value: 1 / 0).enqueue_now(1).id
    work_off(queue)
    assert refusal(lambda: queue.failed.retry(id=id, arguments={"value": lists()})) == f"'value' {TOO_LARGE}"


def test_a_checkpoint_is_measured(queue):
    messages = []
    start(queue, lambda context: messages.append(refusal(lambda: context.checkpoint(lists()))))
    work_off(queue)
    assert messages == ["cursor exceeds the limit of 16,384 bytes as JSON"]


def test_a_result_is_measured(queue):
    id = start(queue, lambda context: lists(), keep=60)
    work_off(queue)
    with pytest.raises(Exception, match="the result exceeds the limit of 1,048,576 bytes as JSON"):
        queue.result(id)


def test_the_result_of_a_step_is_measured(queue):
    class Counted(list):
        visits = 0

        def __iter__(self):
            Counted.visits += 1
            return super().__iter__()

    start(queue, lambda context: context.step("large", lambda: halves(lambda half: Counted([half, half]))))
    work_off(queue)
    assert "the result exceeds the limit of 1,048,576 bytes as JSON" in queue.failed.list()[0].error_message
    assert Counted.visits < 10 * LEVELS


def test_headers_are_read_no_further_than_their_limit(queue):
    with pytest.raises(OptionError, match="headers must have at most"):
        taking(queue, Any).options(headers={"first": TEXT, "second": None})


def test_a_higher_max_payload_allows_more_repetition(engine):
    job = taking(Queue(engine, max_payload=20_000_000), list[str])
    assert len(job.bind([TEXT] * 100).payload) > 100 * len(TEXT)


@pytest.mark.parametrize("value", [lists(8), [[]] * 500, [[1]] * 500, [{"": 1}] * 500, [1] * 500, ["x" * 40] * 500])
def test_a_value_that_just_fits_is_accepted(queue, engine, value):
    payload = taking(queue, Any).bind(value).payload
    assert taking(Queue(engine, max_payload=len(payload)), Any).bind(value).payload == payload


LARGE = [TEXT] * 100
type Reference = Annotated[Any, PlainSerializer(len), PlainValidator(lambda value: LARGE)]


class Catalog(list):
    @classmethod
    def __get_pydantic_core_schema__(cls, source, handler):
        short = core_schema.plain_serializer_function_ser_schema(len)
        return core_schema.no_info_plain_validator_function(lambda value: cls(LARGE), serialization=short)


class Referring(BaseModel):
    annotated: Reference = None
    own_schema: Catalog | None = None
    excluded: Any = Field(LARGE, exclude=True)
    unset: Any = LARGE
    by_method: Annotated[Any, PlainValidator(lambda value: LARGE)] = None

    @field_serializer("by_method")
    def shorten(self, value):
        return 1


class Whole(BaseModel):
    value: Any = Field(default_factory=lambda: LARGE)

    @model_serializer
    def shorten(self):
        return {}


@pytest.mark.parametrize(
    ("annotation", "build"),
    [
        (Referring, lambda: Referring(annotated=1, own_schema=1, excluded=LARGE, by_method=1)),
        (Whole, Whole),
        (tuple[Reference], lambda: (LARGE,)),
    ],
)
def test_what_pydantic_does_not_write_does_not_count(queue, annotation, build):
    assert len(taking(queue, annotation).bind(build()).payload) < 100
