"""
Names the offending field of a pydantic model in errors. Values and dict keys may be secret, so they are left out.
"""

import dataclasses
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from .annotations import is_typed_dict, parts_of

__all__ = ["describe_changed", "describe_invalid", "describe_lost", "lost_fields", "pair_parts"]

MAX_FIELDS = 3
SECRET_ADVICE = ": annotate a secret as Annotated[str, Sensitive], which can be restored"


def describe_invalid(error: Exception, annotation: Any) -> str:
    """
    The fields of a ValidationError with the codes of their errors, as the end of a message. Empty for other errors.
    """
    faults: list[str] = []
    with suppress(Exception):  # a validator may raise anything
        names = set(_field_names(annotation))
        for detail in error.errors():  # type: ignore[attr-defined]
            if path := _path(detail["loc"], names):
                faults.append(f"{path} ({detail['type']})")
    faults = list(dict.fromkeys(faults))
    more = f" and {len(faults) - MAX_FIELDS} more" if len(faults) > MAX_FIELDS else ""
    return f": check {', '.join(faults[:MAX_FIELDS])}{more}" if faults else ""


def describe_changed(value: Any, restored: Any) -> str:
    """
    The first field that differs between a value and its restored copy, as the end of a message. Empty if none is known.
    """
    path = ""
    with suppress(Exception):  # the application's classes may raise anything
        while difference := next((part for part in pair_parts(value, restored) if part[1] != part[2]), None):
            step, value, restored = difference
            path += step
    advice = ""
    if hasattr(type(value), "get_secret_value"):
        advice = SECRET_ADVICE
    elif lost_fields(type(value), type(restored)):
        advice = f": it {describe_lost(type(value), type(restored))}"
    elif type(value) is type(restored) and value.__eq__(restored) is NotImplemented:
        advice = f": give the class {type(value).__name__} an __eq__, so that the copy can be compared"
    return f", in the field {path.removeprefix('.')}{advice}" if path else advice


def lost_fields(kind: type, base: type) -> list[str]:
    """
    The fields that a dataclass or pydantic model adds to its base class. Empty if `base` is not one.
    """
    kept = _own_names(base)
    return [name for name in _own_names(kind) if name not in kept] if issubclass(kind, base) else []


def describe_lost(kind: type, base: type) -> str:
    """
    What a subclass would lose if it were stored as its base class, and the remedy.
    """
    lost = ", ".join(lost_fields(kind, base))
    problem = f"is a {kind.__name__}, and would arrive as a {base.__name__} without {lost}"
    return f"{problem}: name its class in the annotation, or convert it"


def _own_names(kind: Any) -> list[str]:
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return list(getattr(kind, "model_fields", ()))


def pair_parts(value: Any, restored: Any) -> Iterator[tuple[str, Any, Any]]:
    """
    For each field or item, yield its path segment, its value, and its restored value.
    """
    if (names := _own_names(type(restored))) and isinstance(value, type(restored)):
        for name in names:
            yield f".{name}", getattr(value, name), getattr(restored, name)
    elif isinstance(value, dict) and isinstance(restored, dict):
        for index, (item, restored_item) in enumerate(zip(value.values(), restored.values(), strict=False)):
            yield f"{{{index}}}", item, restored_item
    elif isinstance(value, list | tuple) and isinstance(restored, list | tuple):
        for index, (item, restored_item) in enumerate(zip(value, restored, strict=False)):
            yield f"[{index}]", item, restored_item


def _field_names(annotation: Any) -> Iterator[str]:
    for part in parts_of(annotation, []):
        if isinstance(fields := getattr(part, "model_fields", None), dict):
            yield from fields
            yield from (field.alias for field in fields.values() if field.alias)
        elif isinstance(part, type) and (dataclasses.is_dataclass(part) or is_typed_dict(part)):
            yield from part.__annotations__


def _path(location: tuple[str | int, ...], names: set[str]) -> str:
    """
    Format a pydantic error's location up to its last declared field. Other names, such as dict keys, become `*`.
    """
    steps = [f"[{step}]" if type(step) is int else f".{step if step in names else '*'}" for step in location]
    last = max((index for index, step in enumerate(location) if step in names), default=-1)
    return "".join(steps[: last + 1]).removeprefix(".")
