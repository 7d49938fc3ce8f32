"""
Inspecting type annotations: aliases, forward references and component types.
"""

from __future__ import annotations

import dataclasses
import sys
import types
import typing
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, NewType, TypeVar

__all__ = [
    "UnsupportedAnnotation",
    "alias_value",
    "evaluate",
    "is_alias",
    "is_event_class",
    "is_row",
    "is_typed_dict",
    "parts_of",
    "unwrap",
]


class UnsupportedAnnotation(Exception):
    """
    Values of this annotation cannot be serialized. The message says why, without the name of the parameter.
    """


def parts_of(annotation: Any, seen: list[Any]) -> Iterator[Any]:
    """
    Yield an annotation and all its parts, including the fields of classes and the metadata of ``Annotated[…]``.
    """
    if any(annotation is other for other in seen):
        return
    seen.append(annotation)
    yield annotation
    parts = [typing.get_origin(annotation), *typing.get_args(annotation)]
    # Expanding a recursive alias with its type arguments would never end.
    if is_alias(annotation) and typing.get_origin(annotation) is None:
        parts.append(alias_value(annotation))
    elif isinstance(annotation, NewType):
        parts.append(annotation.__supertype__)
    elif isinstance(fields := getattr(annotation, "model_fields", None), dict):
        parts += [part for field in fields.values() for part in (field.annotation, *field.metadata)]
    elif isinstance(annotation, type) and _has_annotated_fields(annotation):
        parts += typing.get_type_hints(annotation, include_extras=True).values()
    for part in parts:
        yield from parts_of(part, seen)


def _has_annotated_fields(kind: type) -> bool:
    is_named_tuple = issubclass(kind, tuple) and hasattr(kind, "_fields")
    return is_named_tuple or dataclasses.is_dataclass(kind) or is_typed_dict(kind)


def is_row(kind: Any) -> bool:
    """
    Whether SQLAlchemy's ORM maps the class to a table.
    """
    return hasattr(kind, "__mapper__")


def is_alias(annotation: Any) -> bool:
    # Compared by name: `type X = …` needs Python 3.12, and typing_extensions has its own class for older versions.
    return type(typing.get_origin(annotation) or annotation).__name__ == "TypeAliasType"


def alias_value(annotation: Any) -> Any:
    """
    What an alias stands for, with its type arguments filled in.
    """
    alias = typing.get_origin(annotation) or annotation
    arguments = typing.get_args(annotation)
    declared = alias.__type_params__
    names = getattr(sys.modules.get(alias.__module__), "__dict__", {})
    value = evaluate(alias.__value__, names, {parameter.__name__: parameter for parameter in declared})
    if not arguments:
        return value
    if not all(isinstance(parameter, TypeVar) for parameter in declared):  # *Ts or **P
        return value[arguments]
    if len(arguments) > len(declared):
        raise UnsupportedAnnotation(f"{alias.__name__} has too many type arguments")
    bound = dict(zip(declared, arguments, strict=False))
    for parameter in declared[len(arguments) :]:
        if hasattr(parameter, "has_default") and parameter.has_default():
            bound[parameter] = _substitute(parameter.__default__, bound)
    return _substitute(value, bound)


def _substitute(annotation: Any, bound: Mapping[Any, Any]) -> Any:
    if isinstance(annotation, TypeVar):
        return bound.get(annotation, annotation)
    # Subscription goes by order of appearance, which need not be the order of declaration.
    used = getattr(annotation, "__parameters__", ())
    return annotation[tuple(bound.get(variable, variable) for variable in used)] if bound.keys() & used else annotation


def unwrap(annotation: Any) -> Any:
    """
    The annotation behind any aliases and ``Annotated[…]``.
    """
    if is_alias(annotation):
        return unwrap(alias_value(annotation))
    return unwrap(annotation.__origin__) if typing.get_origin(annotation) is Annotated else annotation


def is_typed_dict(kind: type) -> bool:
    # typing.is_typeddict() does not recognize the TypedDict of typing_extensions.
    return issubclass(kind, dict) and hasattr(kind, "__required_keys__")


def evaluate(annotation: Any, names: dict[str, Any], local: Mapping[str, Any] | None = None) -> Any:
    """
    Resolve the names in an annotation.
    """
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    return typing.get_type_hints(holder, names, local or {}, include_extras=True)["it"]


def is_event_class(kind: object) -> bool:
    """
    Whether this is a dataclass, or the class of a pydantic model.
    """
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields"))
