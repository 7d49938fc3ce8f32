"""
Chooses the codec for an annotation.
"""

import dataclasses
import inspect
import sys
import typing
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, EnumType
from functools import partial
from typing import (
    Annotated,
    Any,
    Final,
    ForwardRef,
    Literal,
    NewType,
    NoExtraItems,
    NotRequired,
    Optional,
    ReadOnly,
    Required,
    TypeVar,
    Union,
)

from .annotations import UnsupportedAnnotation, alias_value, evaluate, is_alias, is_event_class, is_typed_dict, parts_of
from .class_codecs import BUILTIN_CODECS, enum_codec, pydantic_codec, record_codec
from .json_codecs import JSON, JSON_TYPES, STR_CODEC, Codec, dict_codec, scalar_codec, sequence_codec, union_codec
from .round_trips import has_own_constructor
from .untyped import UNTYPED_CODEC, UNTYPED_KEY_CODEC

__all__ = ["LISTS", "MAPPINGS", "codec_for", "is_untyped"]


LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)

type CodecOf = Callable[[Any], Codec]


def is_untyped(annotation: Any) -> bool:
    if annotation is inspect.Parameter.empty or annotation is Any or annotation is object:
        return True
    if isinstance(annotation, TypeVar):
        return not _names_a_class(_allowed_by(annotation))
    # A ForwardRef is left where an alias refers to itself: `Tree = "int | list[Tree]"`
    return isinstance(annotation, ForwardRef)


def _allowed_by(variable: TypeVar) -> Any:
    allowed: Any = Union[variable.__constraints__ or variable.__bound__ or Any]  # noqa: UP007  # a tuple of members
    return evaluate(allowed, getattr(sys.modules.get(variable.__module__), "__dict__", {}))


def _names_a_class(annotation: Any) -> bool:
    """
    Whether an annotation has an enum, a dataclass or a model. Other values come back without their annotation.
    """
    return any(isinstance(part, EnumType) or is_event_class(part) for part in parts_of(annotation, []))


def _restoring(allowed: Any, of: CodecOf) -> Codec:
    """
    The codec for a type variable or for extra items. A bound such as `Enum` names no class that could be restored.
    """
    with suppress(UnsupportedAnnotation):
        if _names_a_class(allowed):
            return of(allowed)
    return UNTYPED_CODEC


def codec_for(annotation: Any, known: dict[Any, Codec], *, omits_unset: bool = False) -> Codec:
    """
    Build the codec for an annotation.

    Args:
        known: the codecs of the classes and aliases seen so far, for recursive types.
        omits_unset: leave out the unset fields of pydantic models.
    """
    if is_untyped(annotation):
        return UNTYPED_CODEC
    is_class = isinstance(annotation, type)
    for kind, codec in BUILTIN_CODECS.items():
        if annotation is kind:
            return codec
        # freezegun replaces `datetime` with a class that counts as both its subclass and its superclass.
        if is_class and isinstance(kind, type) and issubclass(annotation, kind) and issubclass(kind, annotation):
            return codec
    if is_alias(annotation):
        return _read_alias(annotation, known, omits_unset=omits_unset)
    of = partial(codec_for, known=known, omits_unset=omits_unset)
    by_pydantic = partial(pydantic_codec, untyped=UNTYPED_CODEC, omits_unset=omits_unset)
    if not is_class:
        return _read_form(annotation, of, by_pydantic)
    if annotation not in known:
        earlier = set(known)
        known[annotation] = _reference(annotation.__name__, annotation, known, frozenset((dict,)), restores=True)
        try:
            known[annotation] = _read_class(annotation, of, by_pydantic)
        except UnsupportedAnnotation:
            # An `Annotated` around the class may still succeed, and must leave no reference without a codec behind.
            for unfinished in set(known) - earlier:
                del known[unfinished]
            raise
    return known[annotation]


def _reference(name: str, annotation: Any, known: dict[Any, Codec], reads: frozenset[type], *, restores: bool) -> Codec:
    """
    The codec of a recursive reference. The real codec is not in `known` yet, so it is looked up at each use.
    """

    def encode(value: Any, levels: int) -> Any:
        return known[annotation].encode(value, levels)

    def decode(value: JSON, levels: int) -> Any:
        return known[annotation].decode(value, levels)

    return Codec(name, encode, decode, reads, restores)


def _read_alias(annotation: Any, known: dict[Any, Codec], *, omits_unset: bool) -> Codec:
    alias = typing.get_origin(annotation) or annotation
    value = alias_value(annotation)
    if not any(part is alias for part in parts_of(alias_value(alias), [])):
        return codec_for(value, known, omits_unset=omits_unset)
    if annotation in known:
        return known[annotation]

    # A union inside a recursive alias needs the JSON types of the alias itself. Start with none, and repeat until they
    # stop growing.
    reference = _reference(alias.__name__, annotation, known, frozenset(), restores=False)
    while True:
        codec = codec_for(value, known | {annotation: reference}, omits_unset=omits_unset)
        reads = reference.reads | codec.reads
        grown = dataclasses.replace(reference, reads=reads, restores=reference.restores or codec.restores)
        if grown == reference:
            known[annotation] = codec
            return codec
        reference = grown


def _read_form(annotation: Any, of: CodecOf, by_pydantic: CodecOf) -> Codec:  # noqa: PLR0911  # one for each form
    """
    Build the codec for a compound annotation, such as `list[…]` or `… | None`.
    """
    origin = typing.get_origin(annotation)
    parts = typing.get_args(annotation)
    if isinstance(annotation, TypeVar):
        return _restoring(_allowed_by(annotation), of)
    if isinstance(annotation, NewType):
        return of(annotation.__supertype__)
    if origin is Annotated:
        return _read_annotated(annotation, of, by_pydantic)
    if origin in (Required, NotRequired, ReadOnly, Final):
        return of(parts[0])
    if origin is Literal and {type(part) for part in parts} <= JSON_TYPES:
        kinds = [type(part) for part in parts]  # 1 equals True, so the types are compared too
        values = list(zip(kinds, parts, strict=True))
        return scalar_codec(f"Literal[{', '.join(map(repr, parts))}]", *kinds, values=values)
    if origin is Union:
        members = tuple(part for part in parts if type(part) is not sentinel)  # a sentinel is never stored
        return _read_union(Union[members], [*map(of, members)], by_pydantic)  # noqa: UP007  # a tuple of members
    if origin in (*LISTS, *MAPPINGS) and not parts:  # typing.List
        return of(origin)
    if origin in LISTS:
        return sequence_codec(origin, of(parts[0]))
    if origin in MAPPINGS:
        key = of(parts[0])
        if key is UNTYPED_CODEC and (isinstance(parts[0], TypeVar) or parts[0] is Any):
            key = UNTYPED_KEY_CODEC
        if key.reads == {str}:
            return dict_codec(origin.__name__, key, of(parts[1]))
    return by_pydantic(annotation)


def _read_annotated(annotation: Any, of: CodecOf, by_pydantic: CodecOf) -> Codec:
    """
    The codec for `Annotated[T, …]`. pydantic's metadata counts only if T has no codec, so stored forms do not change.

    The exception is the discriminator of a union that pydantic restores anyway.
    """
    inner, *marks = typing.get_args(annotation)
    discriminator = next(filter(None, (getattr(mark, "discriminator", None) for mark in marks)), None)
    try:
        if discriminator is not None and typing.get_origin(inner) is Union:
            return _read_form(inner, of, partial(by_pydantic, discriminator=discriminator))  # type: ignore[call-arg]
        return of(inner)
    except UnsupportedAnnotation:
        if not any(hasattr(mark, "__get_pydantic_core_schema__") for mark in marks):
            raise
    return by_pydantic(annotation)


def _read_union(annotation: Any, members: list[Codec], by_pydantic: CodecOf) -> Codec:
    for member in members:
        shared = frozenset(kind for other in members if other is not member for kind in other.reads & member.reads)
        if not member.restores or not shared:
            continue
        if shared <= {dict, list}:  # pydantic looks inside
            return by_pydantic(annotation)
        raise UnsupportedAnnotation("the types of this union look the same in JSON, and could not be told apart")
    return union_codec(members)


def _read_class(kind: Any, of: CodecOf, by_pydantic: CodecOf) -> Codec:
    if kind in LISTS:
        return sequence_codec(kind, UNTYPED_CODEC)
    if kind in MAPPINGS:
        return dict_codec(kind.__name__, UNTYPED_KEY_CODEC, UNTYPED_CODEC)
    # The values of EmailStr are plain strings, to type checkers as well.
    if kind is getattr(sys.modules.get("pydantic.networks"), "EmailStr", None):
        return STR_CODEC
    if issubclass(kind, Enum):
        return enum_codec(kind)
    is_dataclass = dataclasses.is_dataclass(kind)
    if has_own_constructor(kind) or not (is_dataclass or is_typed_dict(kind)):
        return by_pydantic(kind)  # it sets the fields of a dataclass without calling the constructor
    hints = typing.get_type_hints(kind, include_extras=True)
    if is_dataclass:
        parameters = inspect.signature(kind).parameters
        if parameters.keys() != {field.name for field in dataclasses.fields(kind)}:
            raise UnsupportedAnnotation(f"the constructor of {kind.__name__} takes other arguments than its fields")
        required = {name for name, parameter in parameters.items() if parameter.default is inspect.Parameter.empty}
        hints = {
            name: Optional[hints[name]] if parameter.default is None else hints[name]  # noqa: UP045
            for name, parameter in parameters.items()
        }
    else:
        # `__required_keys__` does not know of NotRequired where a module has `from __future__ import annotations`.
        optional = {name for name, hint in hints.items() if typing.get_origin(hint) is NotRequired}
        required = kind.__required_keys__ - optional
    codecs = {}
    for name, hint in hints.items():
        try:
            codecs[name] = of(hint)
        except UnsupportedAnnotation as unsupported:
            raise UnsupportedAnnotation(f"field {name!r} of {kind.__name__}: {unsupported}") from None
    names = getattr(sys.modules.get(kind.__module__), "__dict__", {})
    extra_items = evaluate(_extra_items_of(kind), names)
    return record_codec(kind, codecs, required, _restoring(extra_items, of))


def _extra_items_of(kind: Any) -> Any:
    """
    The annotation of the entries that a TypedDict does not declare. Its bases are not in its `__mro__`.
    """
    if (own := getattr(kind, "__extra_items__", NoExtraItems)) is not NoExtraItems:
        return own
    return next((found for base in getattr(kind, "__orig_bases__", ()) if (found := _extra_items_of(base))), None)
