"""
How errors name the type of a value, and what becomes of numpy's scalars.
"""

from __future__ import annotations

import sys
from decimal import Decimal
from pathlib import PurePosixPath
from types import SimpleNamespace
from typing import Any, Literal

import pytest
from pydantic import BaseModel

from sqlqueue import ArgumentError, OptionError, Queue


class Generic:
    """As numpy's base class of scalars."""

    def __init__(self, value):
        self._value = value

    def item(self):
        return self if self._value is None else self._value


def scalar(name, kind, value):
    return type(name, (Generic,), {"__module__": "numpy", "dtype": SimpleNamespace(kind=kind)})(value)


@pytest.fixture(autouse=True)
def numpy(monkeypatch):
    monkeypatch.setitem(sys.modules, "numpy", SimpleNamespace(generic=Generic))


def received(annotation, value):
    queue = Queue()

    def handler(x): ...

    handler.__annotations__["x"] = annotation
    with queue.fake() as pushed:
        queue.job(name="a")(handler).push(None, value)
    return pushed[0].arguments.x


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (bool, scalar("bool", "b", True), True),
        (bool | None, scalar("bool", "b", False), False),
        (int, scalar("int64", "i", -7), -7),
        (Literal[7], scalar("uint8", "u", 7), 7),
        (float, scalar("float32", "f", 1.5), 1.5),
        (Any, scalar("bool", "b", True), True),
        (Any, {scalar("int64", "i", 1): [scalar("int64", "i", 2)]}, {1: [2]}),
    ],
)
def test_a_boolean_or_number_of_numpy_arrives_as_that_of_python(annotation, value, expected):
    assert repr(received(annotation, value)) == repr(expected)


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (str, scalar("bool", "b", True), "x is of type numpy.bool, not str"),
        (int, scalar("timedelta64", "m", 5), "x is of type numpy.timedelta64, not int"),
        (float, scalar("longdouble", "f", None), "x is of type numpy.longdouble, not float"),
        (float, scalar("float32", "f", float("nan")), "x is not a finite number"),
        (bool, type("bool", (), {"__module__": "other"})(), "x is of type other.bool, not bool"),
        (int, "7", "x is of type str, not int"),
        (int, Decimal(7), "x is of type decimal.Decimal, not int"),
        (str, PurePosixPath(), "x is of type pathlib.PurePosixPath, not str"),
        (Decimal, type("Decimal", (), {"__module__": "other._impl"})(), "x is of type other.Decimal, not decimal.Decimal"),
    ],
)
def test_a_refusal_names_the_module_of_a_type_that_is_not_built_in(annotation, value, message):
    with pytest.raises(ArgumentError, match=f"{message}$"):
        received(annotation, value)


def test_two_classes_of_one_name_are_told_apart():
    old, new = (type("Price", (BaseModel,), {"__module__": module}) for module in ("shop.old", "shop.new"))
    with pytest.raises(ArgumentError, match=r"of type shop\.old\.Price, not shop\.new\.Price"):
        received(new, old())


@pytest.mark.parametrize("option", ["engine", "max_attempts", "timeout", "default_queue"])
def test_the_refusal_of_an_option_names_the_module_too(option):
    with pytest.raises(OptionError, match=r"got numpy\.bool$"):
        Queue(**{option: scalar("bool", "b", True)})
