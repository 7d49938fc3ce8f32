"""
Arguments of the application's own classes, which pydantic's marks convert.
"""

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import pytest
from pydantic import BaseModel, PlainSerializer, PlainValidator

from sqlqueue import ArgumentError, JobContext, Queue, RegistrationError, Release, Sensitive

pytestmark = pytest.mark.any_database


class Amount:
    def __init__(self, text):
        self.cents = int(text)


class Money(Amount):
    def __eq__(self, other):
        return type(other) is Money and self.cents == other.cents

    def __hash__(self):
        return self.cents


WRITE = PlainSerializer(lambda money: str(money.cents))
Price = Annotated[Money, PlainValidator(Money), WRITE]


@dataclass
class Line:
    net: Price
    gross: Price


class Invoice(BaseModel):
    total: Price


def define(queue, annotation, **options):
    def job(value):
        return value

    job.__annotations__ = {"value": annotation, "return": annotation}
    return queue.job(name="job", **options)(job)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Price, Money(7)),
        (Price | None, Money(7)),
        (Price | None, None),
        (list[Price], [Money(7), Money(8)]),
        (dict[str, list[Price]], {"a": [Money(7)]}),
        (tuple[Price, int], (Money(7), 1)),
        (set[Price], {Money(7)}),
        (Line, Line(Money(7), Money(8))),
        (list[Line | None], [Line(Money(7), Money(8)), None]),
        (Invoice, Invoice(total="7")),
        (Annotated[Price, "a note"], Money(7)),
        (
            Annotated[
                list[Money], PlainValidator(lambda texts: [*map(Money, texts)]), PlainSerializer(lambda all: [*map(WRITE.func, all)])
            ],
            [Money(7)],
        ),
    ],
)
def test_a_value_arrives_and_returns_as_its_class(queue, annotation, value):
    job = define(queue, annotation, keep=60, unique=True)
    id = job.enqueue_now(value).id
    assert not job.enqueue_now(value).created
    queue.drain().assert_all_done()
    assert queue.result(id) == value


def test_a_step_s_result_is_replayed_as_its_class(queue):
    got = []

    def charge() -> Price:
        return Money(7)

    @queue.job(name="job")
    def job(context: JobContext):
        got.append(context.step("charge", charge))
        if len(got) == 1:
            raise Release

    job.enqueue_now()
    queue.drain()
    assert got == [Money(7), Money(7)]


def test_a_sensitive_value_is_hidden(queue):
    id = define(queue, Annotated[Price, Sensitive]).enqueue_now(Money(7)).id
    assert queue.arguments(id) == {"value": "(sensitive)"}
    queue.drain().assert_all_done()


def test_a_type_that_worked_without_its_marks_keeps_its_stored_form():
    job = define(Queue(), Annotated[Decimal, PlainSerializer(float)])
    assert job.bind(Decimal("1.10")).payload == '{"value":"1.10"}'


@dataclass
class Mixed:
    marked: Price
    bare: Money


@pytest.mark.parametrize("annotation", [Money, Annotated[Money, Sensitive], list[Money], Mixed])
def test_the_error_for_a_bare_class_shows_the_marks(annotation):
    with pytest.raises(RegistrationError, match=r"Annotated\[Money, PlainValidator\(...\), PlainSerializer\(...\)\]"):
        define(Queue(), annotation)


@pytest.mark.parametrize(
    ("annotation", "value", "words"),
    [
        (Annotated[Amount, PlainValidator(Amount), WRITE], Amount(4711), "give the class Amount an __eq__"),
        (list[Annotated[Amount, PlainValidator(Amount), WRITE]], [Amount(4711)], "give the class Amount an __eq__"),
        (Price, 4711, "cannot be written as Money"),
    ],
)
def test_a_value_that_would_not_come_back_is_refused_at_the_push(annotation, value, words):
    with pytest.raises(ArgumentError, match=words) as refusal:
        define(Queue(), annotation).bind(value)
    assert "4711" not in str(refusal.value)
