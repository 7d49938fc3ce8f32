"""
Compares a value with the copy that pydantic has restored from its JSON.
"""

import dataclasses
import inspect
from collections.abc import Sized
from functools import lru_cache
from typing import Any

from .annotations import parts_of
from .field_paths import lost_fields, pair_parts

__all__ = ["has_own_constructor", "is_same", "lost_attribute"]


def is_same(annotation: Any, restored: Any, value: Any) -> bool:
    """
    Whether a value equals its copy. A model may lose private attributes and the methods of a subclass.
    """
    kind = type(restored)
    if not hasattr(kind, "model_fields"):
        return bool(value == restored) or _is_narrowed(annotation, restored, value)
    if type(value) is not kind and lost_fields(type(value), kind):
        return False
    fields = [*kind.model_fields, "model_extra"]
    return isinstance(value, kind) and all(getattr(value, name) == getattr(restored, name) for name in fields)


def _is_narrowed(annotation: Any, restored: Any, value: Any) -> bool:
    """
    Whether they differ only where a validator has given a dataclass a subclass, as Pydantic AI does for an image.

    If the annotation names that subclass, a union may have chosen it by mistake.
    """
    kind: type = type(restored)
    if kind is type(value):
        if isinstance(value, Sized) and len(value) != len(restored):
            return False
        changed = [(copy, part) for _, part, copy in pair_parts(value, restored) if part != copy]
        return bool(changed) and all(_is_narrowed(annotation, *pair) for pair in changed)
    if not (dataclasses.is_dataclass(value) and issubclass(kind, type(value))) or kind in parts_of(annotation, []):
        return False
    return all(getattr(value, field.name) == getattr(restored, field.name) for field in dataclasses.fields(value))


@lru_cache(maxsize=1000)
def has_own_constructor(kind: type) -> bool:
    """
    Whether this is a dataclass whose constructor takes other arguments than a generated one would.
    """
    if not dataclasses.is_dataclass(kind):
        return False
    required = {field.name for field in dataclasses.fields(kind) if field.init}
    allowed = {name for name, field in kind.__dataclass_fields__.items() if field.init}  # with each InitVar
    return not required <= inspect.signature(kind).parameters.keys() <= allowed


def lost_attribute(restored: Any, value: Any) -> str | None:
    """
    An attribute that such a constructor has set and the copy lacks. `==` ignores it, because it is not a field.
    """
    kind: type = type(value)
    if has_own_constructor(kind):
        state: Any = object.__getstate__(value)
        for attributes in state if type(state) is tuple else [state]:  # those in its dict, and those in slots
            for name, attribute in (attributes or {}).items():
                if not hasattr(restored, name) or getattr(restored, name) != attribute:
                    return f"{kind.__name__}.{name}"
    return next(filter(None, (lost_attribute(copy, part) for _, part, copy in pair_parts(value, restored))), None)
