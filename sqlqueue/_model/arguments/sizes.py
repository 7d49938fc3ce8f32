"""
Refuses a value that is small in memory and huge as JSON, before a codec or pydantic copies it.
"""

import dataclasses
from collections import UserString
from collections.abc import Callable, Mapping, Sequence, Set, ValuesView
from contextlib import suppress
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from typing import Any, get_type_hints

from sqlqueue.errors import ArgumentError

from .annotations import is_event_class, is_row, parts_of
from .json_codecs import MAX_LEVELS, TOO_DEEP, Misfit
from .unset_fields import is_omissible

__all__ = ["TEXTS", "SizeGuard", "has_serializer"]

TEXTS = (str, bytes, bytearray, memoryview, UserString)
TINY = frozenset((type(None), bool, float))
MIN_LENGTH = 32  # shorter strings are not worth remembering
MAX_BITS = 64
MAX_DEPTH = 3 * MAX_LEVELS  # a root model is no level in JSON

type Reader = Callable[[Any], tuple[int, Any]]
"""Returns the size that a value has by itself, and its parts."""

READERS: Mapping[Any, Reader] = {
    TEXTS: lambda text: (len(text), ()),
    int: lambda number: (number.bit_length() // 4, ()),
    Decimal: lambda number: (len(str(number)), ()),
    Enum: lambda member: (0, [member.value]),
    Mapping: lambda entries: (0, [*entries, *entries.values()]),
    (Sequence, Set, ValuesView): lambda items: (0, items),
}


class SizeGuard:
    """
    Counts how many bytes of JSON the values of one payload repeat. It visits each of their parts once.

    The count is a lower bound. A value that repeats nothing takes about as much memory as its JSON, so its exact size
    can be checked after it is encoded.
    """

    def __init__(self, limit: int, name: str = "the limit") -> None:
        self._limit = limit
        self._name = name
        self._repeated = 0
        self._seen: dict[int, Any] = {}
        """By id, each part and its size, which is None while it is measured. Keeping the part keeps its id unique."""

    def check(self, value: Any, place: str) -> None:
        """
        Raise ArgumentError if this value contains itself, or if it and the earlier ones are certainly too large.
        """
        try:
            self._measure(value, MAX_DEPTH)
        except Misfit as misfit:
            raise ArgumentError(f"{place} {misfit}") from None

    def _measure(self, value: Any, levels: int) -> int:
        key = id(value)
        if key in self._seen:
            return self._repeat(self._seen[key][1])
        if not levels:
            raise Misfit(TOO_DEEP)
        self._seen[key] = (value, None)
        try:
            kind: Any = type(value)
            size, parts = _reader(kind)(value)
            size += 2 * len(parts) - 1  # a character for each part, and the commas
            if len(parts) > self._limit:  # a lazy sequence takes no memory
                self._repeat(size)
            for part in parts:
                kind = type(part)
                if kind is str and len(part) < MIN_LENGTH:
                    size += len(part)
                elif kind not in TINY and (kind is not int or part.bit_length() > MAX_BITS):
                    size += self._measure(part, levels - 1)
        except Misfit:
            raise
        except Exception:  # a container of the application has failed, which its codec reports
            size = 0
        self._seen[key] = (value, size)
        return size

    def _repeat(self, size: int | None) -> int:
        if size is None:
            raise Misfit(TOO_DEEP)
        self._repeated += size
        if self._repeated > self._limit:
            raise Misfit(f"exceeds {self._name} of {self._limit:,} bytes as JSON")
        return size


@lru_cache(maxsize=256)
def _reader(kind: Any) -> Reader:
    if is_event_class(kind) and not is_row(kind):  # a codec refuses a row, whose relationships may be loaded lazily
        return partial(_read_fields, _written_fields(kind))
    if not hasattr(kind, "__get_pydantic_core_schema__"):  # that may write anything
        for base, read in READERS.items():
            if issubclass(kind, base):
                return read
    return lambda value: (1, ())


def _read_fields(names: list[str], record: Any) -> tuple[int, list[Any]]:
    given = getattr(record, "__pydantic_fields_set__", None)
    if given is None:
        return 0, [getattr(record, name) for name in names]
    values = record.__dict__
    parts = [values.get(name) for name in names if name in given or not is_omissible(record, name)]
    if record.__pydantic_extra__ and not record.__pydantic_decorators__.model_serializers:
        parts += record.__pydantic_extra__.values()
    return 0, parts


def _written_fields(kind: Any) -> list[str]:
    """
    The fields of a dataclass or model that are written as they are. A serializer may write only an id, for example.
    """
    custom = []
    if decorators := getattr(kind, "__pydantic_decorators__", None):
        custom = [name for decorator in decorators.field_serializers.values() for name in decorator.info.fields]
        if decorators.model_serializers or "*" in custom:
            return []
    if dataclasses.is_dataclass(kind):
        hints = {}
        with suppress(Exception):  # a relay needs no annotations
            hints = get_type_hints(kind, include_extras=True)
        fields = {field.name: hints.get(field.name) for field in dataclasses.fields(kind)}
    else:
        fields = {name: field.rebuild_annotation() for name, field in kind.model_fields.items() if not field.exclude}
    return [name for name, hint in fields.items() if name not in custom and not has_serializer(hint)]


def has_serializer(annotation: Any) -> bool:
    """
    Whether an annotation has one of pydantic's custom serializers, apart from those inside its classes.
    """
    parts = parts_of(annotation, [], with_fields=False)
    return any(type(part).__name__ in ("PlainSerializer", "WrapSerializer") for part in parts)
