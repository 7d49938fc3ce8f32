"""
Errors about a pydantic model name its field, and never a value or the key of a dict.
"""

from __future__ import annotations

import pytest
from pydantic import BaseModel, Field, SecretStr

from sqlqueue import ArgumentError, Queue


class Line(BaseModel):
    price: float
    note: int | list[int] | None = None


class Order(BaseModel):
    number: int = Field(alias="orderNumber", default=1)
    lines: list[Line] = []
    by_card: dict[str, Line] = {}


class Login(BaseModel):
    user: str
    password: SecretStr


class Team(BaseModel):
    logins: list[Login]


def take_order(order: Order): ...
def take_team(team: Team): ...


@pytest.mark.parametrize(
    ("order", "fields"),
    [
        ({"number": "s3cret"}, "number (int_parsing)"),
        ({"orderNumber": "s3cret"}, "orderNumber (int_parsing)"),
        ({"lines": [{"price": 1}, {}]}, "lines[1].price (missing)"),
        ({"lines": [{"price": 1, "note": "s3cret"}]}, "lines[0].note (int_parsing), lines[0].note (list_type)"),
        ({"by_card": {"s3cret": {"price": "s3cret"}}}, "by_card.*.price (float_parsing)"),
        ({"lines": [{}] * 5}, "lines[0].price (missing), lines[1].price (missing), lines[2].price (missing) and 2 more"),
    ],
)
def test_a_field_that_does_not_fit_is_named(caplog, order, fields):
    queue = Queue()
    job = queue.job(take_order)
    with queue.fake():
        queue.push_named(None, job.name, {"order": order})
    assert caplog.messages[0].endswith(f"order cannot be restored as Order (ValidationError): check {fields}")
    assert "s3cret" not in caplog.text


def test_a_secret_field_is_named_with_the_remedy():
    job = Queue().job(take_team)
    with pytest.raises(ArgumentError) as refusal:
        job.bind(Team(logins=[Login(user="ann", password="s3cret")]))
    assert "changed from JSON, in the field logins[0].password: annotate a secret as Annotated[str, Sensitive]" in str(refusal.value)
    assert "s3cret" not in str(refusal.value)


def test_a_field_that_was_assigned_a_wrong_value_is_named():
    order = Order(lines=[Line(price=1)])
    order.lines[0].price = "s3cret"
    with pytest.raises(ArgumentError, match=r"check lines\[0\].price \(float_parsing\)$"):
        Queue().job(take_order).bind(order)
