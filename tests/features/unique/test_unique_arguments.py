"""
`unique=True`: which arguments make the same job.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel

from sqlqueue import Queue

pytestmark = pytest.mark.any_database

NOON = datetime(2026, 1, 1, 12, tzinfo=UTC)
ELSEWHERE = NOON.astimezone(timezone(timedelta(hours=2)))


@dataclass
class Price:
    amount: Decimal


class Offer(BaseModel):
    price: Price
    until: datetime


@pytest.mark.parametrize(
    ("annotation", "one", "equal", "other"),
    [
        (Decimal, Decimal("1.0"), Decimal("1.00"), Decimal("1." + "0" * 40 + "1")),
        (datetime | None, NOON, ELSEWHERE, ELSEWHERE.replace(tzinfo=UTC)),
        (dict[str, list[Price]], *({"a": [Price(Decimal(text))]} for text in ("10", "1E+1", "1"))),
        (Offer, *(Offer(price=Price(Decimal(text)), until=at) for text, at in (("1.0", NOON), ("1", ELSEWHERE), ("2", NOON)))),
        (set[int], {0, 8}, set([8, 0]), {0}),  # noqa: C405  # iterated in another order
        (Any, {"a": 1.0, "b": 2}, {"b": 2, "a": 1}, {"a": True, "b": 2}),
        (str, "1.0", "1.0", "1.00"),
    ],
)
def test_equal_arguments_are_the_same_job(queue, annotation, one, equal, other):
    @queue.job(name="job", unique=True)
    def job(value: annotation): ...

    with queue.begin() as session:
        assert [job.push(session, value).created for value in (one, equal, other)] == [True, False, True]


def test_an_argument_with_its_default_value_is_as_good_as_left_out():
    @Queue().job(name="job", unique=True)
    def job(number: int, pause: timedelta = timedelta(seconds=1)): ...

    assert job.bind(1).key == job.bind(1, timedelta(seconds=1)).key != job.bind(1, timedelta(0)).key
