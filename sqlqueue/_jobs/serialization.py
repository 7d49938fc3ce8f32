"""
Values as JSON: what can be an argument, how it is written, and how a handler gets it back.

Each annotation has a codec. The codec of a list, dict, union or dataclass is made of those of its parts. pydantic, if it is installed,
does what is not written here.
"""

from __future__ import annotations

import dataclasses
import inspect
import json
import re
import sys
import types
import typing
from base64 import b64decode, b64encode
from collections import abc
from collections.abc import Callable, Collection, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from math import isfinite
from typing import Annotated, Any, ForwardRef, Literal, NewType, NoReturn, Optional, TypeAlias, TypeVar, Union
from uuid import UUID

from ..errors import ArgumentError, RegistrationError

__all__ = [
    "JSON",
    "Sensitive",
    "Serializer",
    "UnsupportedAnnotation",
    "check_json",
    "evaluate",
    "event_serializer",
    "exact_seconds",
    "from_json",
    "is_event_class",
    "to_json",
    "type_name",
    "unwrap",
]

JSON: TypeAlias = "bool | int | float | str | list[JSON] | dict[str, JSON] | None"

MOST_LEVELS = 32
MOST_DIGITS = 4300  # Python refuses to read longer integers from text (sys.set_int_max_str_digits), whatever this process has set
INT_BOUND = 10**MOST_DIGITS
SURROGATE = re.compile("[\ud800-\udfff]")


class Sensitive:
    """
    Marks an argument that must not appear in recorded errors: ``token: Annotated[str, Sensitive]``. The mark may also stand at a field
    of a dataclass or pydantic model.

    When a job with such an argument fails, the class of the error and the places in the code are recorded, but not its message.
    """

    __slots__ = ()


class UnsupportedAnnotation(Exception):
    """
    JSON cannot carry the values of this annotation. The message says why, without the name of the parameter.
    """


class Misfit(Exception):
    """
    JSON cannot carry this value, or it does not fit the annotation. The message never holds the value.
    """

    place = ""
    """Where it is inside of the argument, as in `.total[3]`."""


class WrongType(Misfit):
    """
    The value is of another type than the annotation.
    """

    def __init__(self, value: object, wanted: str) -> None:
        fault = "a row of a table: pass its id" if _is_row(type(value)) else wanted
        super().__init__(f"is of type {type_name(value)}, {fault}")


Convert: TypeAlias = Callable[[Any, int], Any]
"""Takes a value and how many levels deep it may be nested. It raises ``Misfit``."""


@dataclass(frozen=True, slots=True)
class Codec:
    """
    How the values of one annotation become JSON and come back.
    """

    name: str
    encode: Convert
    decode: Convert
    reads: frozenset[type]
    """The types of JSON that `decode` takes. By them a union knows its members."""
    restores: bool = True
    """Whether what `decode` returns is something else than the JSON."""


class Serializer:
    """
    Turns the values of one parameter, or one kind of event, into JSON and back.
    """

    __slots__ = ("_codec", "_place", "is_sensitive")

    def __init__(self, place: str, annotation: Any) -> None:
        """
        Args:
            place: how errors name it.

        Raises:
            UnsupportedAnnotation: JSON cannot carry its values.
            NameError: the annotation uses a name that is not defined yet.
        """
        self._place = place
        self.is_sensitive = False
        for part in _parts_of(annotation, []):
            if _is_row(part):
                raise UnsupportedAnnotation(f"a {part.__name__} is a row of a table: pass its id, and load it in the handler")
            self.is_sensitive |= part is Sensitive or type(part) is Sensitive
        self._codec = _codec_for(annotation, {})

    @property
    def restores(self) -> bool:
        """
        Whether `decode` returns anything else than the JSON itself.
        """
        return self._codec.restores

    def encode(self, value: Any) -> Any:
        """
        Raises:
            ArgumentError: JSON cannot carry the value, or it is of another type.
        """
        try:
            return self._codec.encode(value, MOST_LEVELS)
        except Misfit as misfit:
            raise self._refusal(misfit) from None

    def decode(self, value: JSON) -> Any:
        """
        Raises:
            ArgumentError: this is not the JSON of such a value.
        """
        try:
            return self._codec.decode(value, MOST_LEVELS)
        except Misfit as misfit:
            raise self._refusal(misfit) from None

    def _refusal(self, misfit: Misfit) -> ArgumentError:
        return ArgumentError(f"{self._place}{'' if self.is_sensitive else misfit.place} {misfit}")


# --- texts ------------------------------------------------------------------------------------------------------------


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)


# Values that contain themselves end at the limit of levels, long before they get here.
_ENCODER = json.JSONEncoder(ensure_ascii=True, allow_nan=False, check_circular=False, separators=(",", ":"))
_DECODER = json.JSONDecoder(parse_constant=_refuse_constant)


def to_json(payload: Mapping[str, JSON]) -> str:
    """
    Write a payload as text: compact, and in ASCII.
    """
    return _ENCODER.encode(payload)


def from_json(text: object) -> dict[str, JSON]:
    """
    Read a payload.

    Raises:
        ArgumentError: not the text of a JSON object.
    """
    # This runs for every job. decode() would spend most of its time looking for whitespace with regular expressions.
    stripped = text.strip(" \t\n\r") if isinstance(text, str) else ""
    try:
        payload, end = _DECODER.raw_decode(stripped)
    except (ValueError, RecursionError):
        payload, end = None, 0
    if type(payload) is not dict or end != len(stripped):
        # Not inside of a handler: a JSONDecodeError holds the whole text, and must not be chained.
        raise ArgumentError("payload is not a JSON object")
    return payload


def check_json(value: object, place: str) -> None:
    """
    Raises:
        ArgumentError: the value is no plain JSON. The message names the place.
    """
    try:
        _any_json(value, MOST_LEVELS)
    except Misfit as misfit:
        raise ArgumentError(f"{place}{misfit.place} {misfit}") from None


def type_name(value: object) -> str:
    """
    The name of a value's type, whatever its metaclass does.
    """
    return str(type.__dict__["__name__"].__get__(type(value)))


# --- plain JSON -------------------------------------------------------------------------------------------------------

# Instances of subclasses travel as their base type: a StrEnum as text, a Counter as a dict.
_BASES: tuple[tuple[type, Callable[[Any], Any]], ...] = (
    (str, str.__str__),
    (int, int.__int__),
    (float, float.__float__),
    (list, list.copy),
    (dict, lambda value: dict(value.items())),
)
_JSON_TYPES = frozenset((type(None), bool, *(base for base, _ in _BASES)))


def _as_base(value: Any) -> Any:
    """
    The value as one of JSON's own types, or as it is if it belongs to none of them.
    """
    kind = type(value)
    if kind is str:
        if not value.isascii() and SURROGATE.search(value):
            raise Misfit("has a lone surrogate, which is not valid Unicode")
    elif kind is int:
        if not -INT_BOUND < value < INT_BOUND:
            raise Misfit(f"is an integer of more than {MOST_DIGITS} digits")
    elif kind is float:
        if not isfinite(value):
            raise Misfit("is not a finite number")
    elif kind not in _JSON_TYPES and not _is_row(kind):
        for base, convert in _BASES:
            if issubclass(kind, base):
                return _as_base(convert(value))
    return value


def _scalar(name: str, *kinds: type, values: Collection[Any] | None = None) -> Codec:
    """
    Args:
        values: the only ones that are allowed.
    """

    def check(value: Any, levels: int) -> Any:
        plain = _as_base(value)
        if type(plain) not in kinds or (values is not None and (type(plain), plain) not in values):
            raise WrongType(value, f"not {name}")
        return plain

    return Codec(name, check, check, frozenset(kinds), restores=False)


def _container(kind: type, name: str, value: Any, levels: int) -> Any:
    plain = _as_base(value)
    if type(plain) is not kind:
        raise WrongType(value, f"not {name}")
    if levels < 1:
        raise Misfit(f"is nested more than {MOST_LEVELS} levels deep, or contains itself")
    return plain


def _list(name: str, part: Codec) -> Codec:
    def convert(convert_item: Convert, value: Any, levels: int) -> list[Any]:
        items = _container(list, name, value, levels)
        converted: list[Any] = []
        try:
            for item in items:
                converted.append(convert_item(item, levels - 1))  # its length is the place of an error
        except Misfit as misfit:
            misfit.place = f"[{len(converted)}]{misfit.place}"
            raise
        return converted

    return Codec(name, partial(convert, part.encode), partial(convert, part.decode), frozenset((list,)), part.restores)


def _sequence(kind: type, part: Codec) -> Codec:
    """
    A list, or a str or dict where the annotation allows one: both are an `Iterable[str]`.
    """
    codec = _list(kind.__name__, part)
    others = [other for other in (str, dict) if issubclass(other, kind) and str in part.reads and not part.restores]

    def convert(convert_list: Convert, value: Any, levels: int) -> Any:
        return _any_json(value, levels) if type(value) in others else convert_list(value, levels)

    return dataclasses.replace(codec, encode=partial(convert, codec.encode), decode=partial(convert, codec.decode)) if others else codec


def _dict(name: str, key: Codec, part: Codec) -> Codec:
    def convert(convert_key: Convert, convert_item: Convert, value: Any, levels: int) -> dict[Any, Any]:
        entries = _container(dict, name, value, levels)
        converted: dict[Any, Any] = {}
        try:
            for entry, item in entries.items():
                try:
                    new = convert_key(entry, levels)
                except Misfit as misfit:
                    raise Misfit(f"has a key that {misfit}") from None
                converted[new] = convert_item(item, levels - 1)
        except Misfit as misfit:
            # A key can be as secret as a value: the entry is named by its number.
            misfit.place = f".{{{len(converted)}}}{misfit.place}"
            raise
        return converted

    encode, decode = partial(convert, key.encode, part.encode), partial(convert, key.decode, part.decode)
    return Codec(name, encode, decode, frozenset((dict,)), key.restores or part.restores)


def _any_json(value: Any, levels: int) -> Any:
    plain = _as_base(value)
    kind = type(plain)
    if kind is list:
        return _LIST.encode(plain, levels)
    if kind is dict:
        return _DICT.encode(plain, levels)
    if kind not in _JSON_TYPES:
        raise WrongType(value, "which JSON cannot carry: annotate the parameter with its type, or pass text, numbers, lists and dicts")
    return plain


_ANYTHING = Codec("JSON", _any_json, lambda value, levels: value, _JSON_TYPES, restores=False)
_TEXT = _scalar("str", str)
_LIST = _list("list", _ANYTHING)
_DICT = _dict("dict", _TEXT, _ANYTHING)


def _write_member(member: Codec, union_reads: frozenset[type], value: Any, levels: int) -> Any:
    written = member.encode(value, levels)
    if type(written) not in member.reads and type(written) in union_reads:
        raise Misfit("would come back as another type of its union")
    return written


def _union(members: list[Codec]) -> Codec:
    """
    Values are written by the first member that takes them, and read by the first that reads their type.
    """
    name = " | ".join(dict.fromkeys(member.name for member in members))
    reads = frozenset(kind for member in members for kind in member.reads)
    writers: list[Convert] = [partial(_write_member, member, reads) for member in members]
    everyone = [member.decode for member in members]  # for a type that a member reads only as a second choice
    readers = {kind: [member.decode for member in members if kind in member.reads] or everyone for kind in _JSON_TYPES}

    def convert(converts: list[Convert], value: Any, levels: int) -> Any:
        if value is None and type(None) in reads:
            return None
        nearest: Misfit | None = None
        for convert_one in converts:
            try:
                return convert_one(value, levels)
            except Misfit as misfit:
                if misfit.place or type(misfit) is not WrongType:  # of this type, but something inside does not fit
                    nearest = misfit
        raise nearest or WrongType(value, f"not {name}")

    def decode(value: Any, levels: int) -> Any:
        return convert(readers[type(value)], value, levels)

    return Codec(name, partial(convert, writers), decode, reads, any(member.restores for member in members))


# --- other types ------------------------------------------------------------------------------------------------------


def _guarded(step: Callable[[Any], Any], value: object, failure: str) -> Any:
    try:
        return step(value)
    except Misfit:
        raise
    except Exception as error:
        fault = type_name(error)
    # Raised here, outside of the handler: errors of others like to quote the value, and must not be chained.
    raise Misfit(f"{failure} ({fault})")


def _require_instance(value: object, kind: type) -> None:
    if type(value) is not kind and (_is_row(type(value)) or not issubclass(type(value), kind)):
        raise WrongType(value, f"not {kind.__name__}")


def _converted(kind: type, write: Callable[[Any], JSON], read: Callable[[Any], Any], *reads: type) -> Codec:
    def encode(value: Any, levels: int) -> Any:
        _require_instance(value, kind)
        return _guarded(write, value, f"cannot be written as {kind.__name__}")

    def decode(value: JSON, levels: int) -> Any:
        if type(value) not in reads:
            raise WrongType(value, f"not {kind.__name__}")
        return _guarded(read, value, f"cannot be restored as {kind.__name__}")

    return Codec(kind.__name__, encode, decode, frozenset(reads))


def _with_time_zone(value: datetime) -> datetime:
    if value.utcoffset() is None:
        raise Misfit("is a datetime without a time zone")
    return value


def _finite(value: Decimal) -> Decimal:
    if not value.is_finite():
        raise Misfit("is not a finite number")
    return value


def _write_date(value: date) -> str:
    if isinstance(value, datetime):  # a subclass, but its time would be lost
        raise WrongType(value, "not date")
    return date.isoformat(value)


def _write_time(value: time) -> str:
    if value.tzinfo is not None and value.utcoffset() is None:
        raise Misfit("is a time in a zone whose offset depends on the date")
    return time.isoformat(value)


def exact_seconds(value: timedelta) -> str:
    """
    A duration as a decimal number of seconds.
    """
    microseconds = value // timedelta(microseconds=1)
    whole, rest = divmod(abs(microseconds), 1_000_000)
    return f"{'-' if microseconds < 0 else ''}{whole}.{rest:06}".rstrip("0").rstrip(".")


def _write_timedelta(value: timedelta) -> float | str:
    seconds = timedelta.total_seconds(value)
    with suppress(OverflowError):
        if timedelta(seconds=seconds) == value:
            return seconds
    return exact_seconds(value)  # beyond 270 years a float loses microseconds


def _read_timedelta(seconds: float | str) -> timedelta:
    if not isinstance(seconds, str):
        return timedelta(seconds=seconds)
    if (found := re.fullmatch(r"(-?[0-9]{1,15})(?:\.([0-9]{1,6}))?", seconds)) is None:  # release 0.1 wrote every duration like this
        raise WrongType(seconds, "not timedelta")
    return timedelta(microseconds=int(found[1] + (found[2] or "").ljust(6, "0")))


# The methods of the base types, as subclasses may write themselves otherwise.
_TYPES: Mapping[Any, Codec] = {
    None: _scalar("None", type(None)),
    type(None): _scalar("None", type(None)),
    bool: _scalar("bool", bool),
    int: _scalar("int", int, bool),
    float: _scalar("float", float, int, bool),
    str: _TEXT,
    typing.LiteralString: _TEXT,
    datetime: _converted(
        datetime, lambda value: datetime.isoformat(_with_time_zone(value)), lambda text: _with_time_zone(datetime.fromisoformat(text)), str
    ),
    date: _converted(date, _write_date, date.fromisoformat, str),
    time: _converted(time, _write_time, time.fromisoformat, str),
    # In a union, strings belong to another member first.
    timedelta: dataclasses.replace(
        _converted(timedelta, _write_timedelta, _read_timedelta, int, float, str), reads=frozenset((int, float))
    ),
    Decimal: _converted(Decimal, lambda value: Decimal.__str__(_finite(value)), lambda text: _finite(Decimal(text)), str),
    UUID: _converted(UUID, UUID.__str__, UUID, str),
    bytes: _converted(bytes, lambda value: b64encode(value).decode(), lambda text: b64decode(text, validate=True), str),
}


def _enum(kind: type[Enum]) -> Codec:
    kinds = {type(member._value_) for member in kind}
    if not kinds <= {str, int, float, bool}:
        raise UnsupportedAnnotation(f"the enum {kind.__name__} has members whose value is no str, int, float or bool")
    return _converted(kind, lambda member: member._value_, kind, *kinds)


def _record(kind: Any, fields: Mapping[str, Codec], required: Set[str]) -> Codec:
    """
    A dataclass, which is restored through its constructor, or a TypedDict.
    """

    def convert(way: str, value: Any, levels: int) -> dict[str, Any]:
        values = _container(dict, kind.__name__, value, levels)
        if missing := next((name for name in fields if name in required and name not in values), None):
            raise Misfit(f"has no {missing}")
        if not values.keys() <= fields.keys() and not issubclass(kind, dict):  # a TypedDict may have more
            raise Misfit(f"has an entry that is no field of {kind.__name__}")
        converted = {}
        for name, item in values.items():
            try:
                converted[name if name in fields else _TEXT.encode(name, levels)] = getattr(fields.get(name, _ANYTHING), way)(
                    item, levels - 1
                )
            except Misfit as misfit:
                misfit.place = f".{name if name in fields else {len(converted)}}{misfit.place}"  # an unknown key may be secret
                raise
        return converted

    def write(value: Any, levels: int) -> Any:
        _require_instance(value, kind)
        return convert("encode", {name: getattr(value, name) for name in fields}, levels)

    def restore(value: JSON, levels: int) -> Any:
        return _guarded(lambda values: kind(**values), convert("decode", value, levels), f"cannot be restored as {kind.__name__}")

    if issubclass(kind, dict):
        restores = any(field.restores for field in fields.values())
        return Codec(kind.__name__, partial(convert, "encode"), partial(convert, "decode"), frozenset((dict,)), restores)
    return Codec(kind.__name__, write, restore, frozenset((dict,)))


def _with_pydantic(annotation: Any) -> Codec:
    """
    Let pydantic convert the values. A value that would come back changed from JSON is refused.
    """
    name = annotation.__name__ if isinstance(annotation, type) else str(annotation)
    try:
        from pydantic import TypeAdapter
    except ImportError:
        raise UnsupportedAnnotation(f"values of type {name} cannot be restored from JSON, unless pydantic 2 is installed") from None
    try:
        adapter: Any = TypeAdapter(annotation)
    except NameError:  # not defined yet
        raise
    except Exception:
        raise UnsupportedAnnotation(f"values of type {name} cannot be restored from JSON") from None
    # Models are written by the names of their fields where pydantic can read those (2.11), else by alias.
    reads_names = "by_name" in inspect.signature(adapter.validate_json).parameters
    names = {"by_alias": True, "by_name": True} if reads_names else {}

    def encode(value: Any, levels: int) -> Any:
        if isinstance(annotation, type):
            _require_instance(value, annotation)
        # pydantic's warnings quote the value.
        dumped = _guarded(
            lambda value: adapter.dump_python(value, mode="json", round_trip=True, by_alias=not reads_names, warnings=False),
            value,
            f"cannot be written as {name}",
        )
        written = _any_json(dumped, levels)
        # A SecretStr is written as asterisks, an excluded field not at all, NaN as null.
        restored = decode(written, levels)
        if not _guarded(lambda value: _is_same(value, restored), value, "cannot be compared"):
            raise Misfit(f"is a {name} that would come back changed from JSON")
        return written

    def decode(value: JSON, levels: int) -> Any:
        # From text: there a strict model takes a UUID or datetime, too.
        return _guarded(lambda value: adapter.validate_json(json.dumps(value), **names), value, f"cannot be restored as {name}")

    reads = frozenset((dict,)) if hasattr(annotation, "model_fields") else _JSON_TYPES - {type(None)}
    return Codec(name, encode, decode, reads)


def _is_same(value: Any, restored: Any) -> bool:
    """
    Compare a value with what came back from JSON. A model may have lost its private attributes, and the fields of a subclass.
    """
    kind = type(restored)
    if not hasattr(kind, "model_fields"):
        return bool(value == restored)
    fields = [*kind.model_fields, "model_extra"]
    return isinstance(value, kind) and all(getattr(value, name) == getattr(restored, name) for name in fields)


# --- from an annotation to its codec ----------------------------------------------------------------------------------

_LISTS = (list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable)
_MAPPINGS = (dict, abc.Mapping, abc.MutableMapping)


def _codec_for(annotation: Any, known: dict[Any, Codec]) -> Codec:
    """
    Args:
        known: the codecs of classes and aliases that are being read. One may refer to itself.
    """
    if annotation is inspect.Parameter.empty or annotation is Any or annotation is object or isinstance(annotation, TypeVar | ForwardRef):
        return _ANYTHING  # a ForwardRef is left where an alias refers to itself: `Tree = "int | list[Tree]"`
    is_class = isinstance(annotation, type)
    for kind, codec in _TYPES.items():
        # While freezegun holds the clock, `datetime` is a class of its own, to which all datetimes belong.
        if annotation is kind or (is_class and isinstance(kind, type) and issubclass(annotation, kind) and issubclass(kind, annotation)):
            return codec
    if _is_alias(annotation):
        return _read_alias(annotation, known)
    if not is_class:
        return _read_form(annotation, lambda part: _codec_for(part, known))
    if annotation not in known:
        known[annotation] = Codec(
            annotation.__name__,
            lambda value, levels: known[annotation].encode(value, levels),  # noqa: PLW0108  # which is not known yet
            lambda value, levels: known[annotation].decode(value, levels),  # noqa: PLW0108
            frozenset((dict,)),
        )
        known[annotation] = _read_class(annotation, lambda part: _codec_for(part, known))
    return known[annotation]


def _read_alias(annotation: Any, known: dict[Any, Codec]) -> Codec:
    alias, value = typing.get_origin(annotation) or annotation, _alias_value(annotation)
    if not any(part is alias for part in _parts_of(_alias_value(alias), [])):
        return _codec_for(value, known)
    if annotation in known:
        return known[annotation]

    def encode(item: Any, levels: int) -> Any:
        return codec.encode(item, levels)

    def decode(item: JSON, levels: int) -> Any:
        return codec.decode(item, levels)

    # A union inside a recursive alias needs the JSON types of the alias itself. Start with none, and repeat until they stop growing.
    reference = Codec(alias.__name__, encode, decode, frozenset(), restores=False)
    while True:
        codec = _codec_for(value, known | {annotation: reference})
        grown = dataclasses.replace(reference, reads=reference.reads | codec.reads, restores=reference.restores or codec.restores)
        if grown == reference:
            known[annotation] = codec
            return codec
        reference = grown


def _read_form(annotation: Any, of: Callable[[Any], Codec]) -> Codec:  # noqa: PLR0911  # one for each form
    """
    Read an annotation that is made of others: `list[…]`, `… | None`.
    """
    origin, parts = typing.get_origin(annotation), typing.get_args(annotation)
    name = getattr(origin, "_name", None)  # by name, as typing_extensions has classes of its own
    if isinstance(annotation, NewType):
        return of(annotation.__supertype__)
    if origin is Annotated or name in ("Required", "NotRequired", "ReadOnly", "Final"):
        return of(parts[0])
    if (origin is Literal or name == "Literal") and {type(part) for part in parts} <= _JSON_TYPES:
        kinds = [type(part) for part in parts]  # 1 and True are equal, and not the same
        return _scalar(f"Literal[{', '.join(map(repr, parts))}]", *kinds, values=list(zip(kinds, parts, strict=True)))
    if origin in (Union, types.UnionType):
        return _read_union(annotation, [of(part) for part in parts])
    if origin in (*_LISTS, *_MAPPINGS) and not parts:  # typing.List
        return of(origin)
    if origin in _LISTS:
        return _sequence(origin, of(parts[0]))
    if origin in _MAPPINGS:
        key = _TEXT if isinstance(parts[0], TypeVar) or parts[0] is Any else of(parts[0])
        if key.reads == {str}:
            return _dict(origin.__name__, key, of(parts[1]))
    return _with_pydantic(annotation)


def _read_union(annotation: Any, members: list[Codec]) -> Codec:
    for member in members:
        shared = frozenset(kind for other in members if other is not member for kind in other.reads & member.reads)
        if not member.restores or not shared:
            continue
        if shared <= {dict, list}:  # pydantic looks inside
            return _with_pydantic(annotation)
        raise UnsupportedAnnotation("the types of this union look the same in JSON, and could not be told apart")
    return _union(members)


def _read_class(kind: Any, of: Callable[[Any], Codec]) -> Codec:
    if kind in _LISTS:
        return _sequence(kind, _ANYTHING)
    if kind in _MAPPINGS:
        return _dict(kind.__name__, _TEXT, _ANYTHING)
    if kind is getattr(sys.modules.get("pydantic.networks"), "EmailStr", None):  # its values are of type str, to type checkers as well
        return _TEXT
    if issubclass(kind, Enum):
        return _enum(kind)
    is_dataclass = dataclasses.is_dataclass(kind)
    if not is_dataclass and not _is_typed_dict(kind):
        return _with_pydantic(kind)
    hints = typing.get_type_hints(kind, include_extras=True)
    if is_dataclass:
        parameters = inspect.signature(kind).parameters
        if parameters.keys() != {field.name for field in dataclasses.fields(kind)}:
            raise UnsupportedAnnotation(f"the constructor of {kind.__name__} takes other arguments than its fields")
        required = {name for name, one in parameters.items() if one.default is inspect.Parameter.empty}
        hints = {name: Optional[hints[name]] if one.default is None else hints[name] for name, one in parameters.items()}  # noqa: UP045
    else:
        # `__required_keys__` does not know of NotRequired where a module has `from __future__ import annotations`.
        optional = {name for name, hint in hints.items() if getattr(typing.get_origin(hint), "_name", "") == "NotRequired"}
        required = kind.__required_keys__ - optional
    codecs = {}
    for name, hint in hints.items():
        try:
            codecs[name] = of(hint)
        except UnsupportedAnnotation as unsupported:
            raise UnsupportedAnnotation(f"field {name!r} of {kind.__name__}: {unsupported}") from None
    return _record(kind, codecs, required)


def _parts_of(annotation: Any, seen: list[Any]) -> Iterator[Any]:
    """
    Everything that an annotation is made of, down to the fields of classes, with the marks in ``Annotated[…]``.
    """
    if any(annotation is one for one in seen):
        return
    seen.append(annotation)
    yield annotation
    parts = [typing.get_origin(annotation), *typing.get_args(annotation)]
    if _is_alias(annotation) and typing.get_origin(annotation) is None:  # with arguments, a recursive one would never end
        parts.append(_alias_value(annotation))
    elif isinstance(annotation, NewType):
        parts.append(annotation.__supertype__)
    elif isinstance(fields := getattr(annotation, "model_fields", None), dict):
        parts += [part for field in fields.values() for part in (field.annotation, *field.metadata)]
    elif isinstance(annotation, type) and (dataclasses.is_dataclass(annotation) or _is_typed_dict(annotation)):
        parts += typing.get_type_hints(annotation, include_extras=True).values()
    for part in parts:
        yield from _parts_of(part, seen)


def _is_row(kind: Any) -> bool:
    """
    Whether SQLAlchemy's ORM maps the class to a table.
    """
    return hasattr(kind, "__mapper__")


def _is_alias(annotation: Any) -> bool:
    # By name: `type X = …` needs Python 3.12, typing_extensions has a class of its own before.
    return type(typing.get_origin(annotation) or annotation).__name__ == "TypeAliasType"


def _alias_value(annotation: Any) -> Any:
    """
    What an alias stands for, with its type arguments filled in.
    """
    alias, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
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
    return annotation[tuple(bound.get(one, one) for one in used)] if bound.keys() & used else annotation


def unwrap(annotation: Any) -> Any:
    """
    The annotation behind any aliases and ``Annotated[…]``.
    """
    if _is_alias(annotation):
        return unwrap(_alias_value(annotation))
    return unwrap(annotation.__origin__) if typing.get_origin(annotation) is Annotated else annotation


def _is_typed_dict(kind: type) -> bool:
    return issubclass(kind, dict) and hasattr(kind, "__required_keys__")  # is_typeddict() does not know those of typing_extensions


def evaluate(annotation: Any, names: dict[str, Any], local: Mapping[str, Any] | None = None) -> Any:
    """
    Find what the names in an annotation stand for.
    """
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    return typing.get_type_hints(holder, names, local or {}, include_extras=True)["it"]


# --- events -----------------------------------------------------------------------------------------------------------


def is_event_class(kind: object) -> bool:
    """
    Whether this is a dataclass, or the class of a pydantic model.
    """
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "model_fields"))


def event_serializer(kind: type) -> Serializer:
    """
    Raises:
        RegistrationError: JSON cannot carry the events of this class.
    """
    try:
        return Serializer(kind.__qualname__, kind)
    except (UnsupportedAnnotation, NameError) as error:
        raise RegistrationError(f"{kind.__qualname__} cannot be an event: {error}") from None
