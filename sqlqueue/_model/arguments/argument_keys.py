"""
The keys of `unique=True`, which are made of a job's arguments. They are stored, so their form must not change.
"""

import dataclasses
import hashlib
import json
from collections.abc import Callable, Mapping, Set
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import MAX_EMAX, MIN_EMIN, Context, Decimal
from typing import Any, NamedTuple

from sqlqueue._model.key_kinds import ARGUMENTS
from sqlqueue.errors import ArgumentError

from .class_codecs import exact_seconds
from .json_codecs import JSON, JSON_TYPES
from .serialization import RESERVED, Serializer, encode_untyped, read_value, to_json, with_types, write_value
from .unset_fields import may_lack_fields, with_unset
from .untyped import UNTYPED_CODEC, split

__all__ = ["arguments_keys"]

MAX_PLAIN_DIGITS = 100  # longer decimals are written with an exponent
_text = json.JSONEncoder(sort_keys=True, check_circular=False).encode

type SerializerOf = Callable[[str], Serializer | None]


class Argument(NamedTuple):
    """
    An argument of a payload, which is decoded once for all its keys.
    """

    written: Any
    """What its type table restores."""
    value: Any
    """What its annotation restores. `written` itself if there is none, or it does not fit."""
    serializer: Serializer | None
    is_typed: bool


def arguments_keys(payload: str, serializer_of: SerializerOf, defaults: Mapping[str, Any]) -> list[str]:
    """
    The key of `unique=True`, a digest that is the same for equal arguments, and then those of earlier releases.
    """
    stored = json.loads(payload)
    arguments = _read(stored, serializer_of)
    keys = _keys(stored, arguments, defaults)
    in_full = {name: _in_full(argument) for name, argument in arguments.items()}
    if all(in_full[name] is argument.written for name, argument in arguments.items()):
        return keys
    # Unset fields count. Up to release 0.6, those that a push by name or a schedule lacked did not.
    full = json.loads(to_json(encode_untyped(in_full) if RESERVED in stored else in_full))
    return _keys(full, _read(full, serializer_of), defaults) + keys


def _read(stored: dict[str, Any], serializer_of: SerializerOf) -> dict[str, Argument]:
    typed = stored[RESERVED]["types"] if RESERVED in stored else ()
    arguments = {}
    for name, written in (with_types(stored, "unique") if typed else stored).items():
        serializer = serializer_of(name)
        value = written
        if serializer is not None and serializer.restores:
            with suppress(Exception):  # it was pushed by name
                value = serializer.decode(written)
        arguments[name] = Argument(written, value, serializer, name in typed)
    return arguments


def _keys(stored: JSON, arguments: Mapping[str, Argument], defaults: Mapping[str, Any]) -> list[str]:
    """
    The key, and that of release 0.2 if it may differ: a digest of the literal JSON.

    Arguments with their default value are left out, so a job keeps its key when its function gains a parameter.
    """
    literal = _text(stored)
    has_whole_floats = ".0" in literal or "e+" in literal
    plain: dict[str, JSON] = {}
    typed: dict[str, JSON] = {}
    for name, argument in arguments.items():
        spelling = _spelling(argument, has_whole_floats=has_whole_floats)
        if name not in defaults or not _is_default(name, argument, spelling, defaults[name]):
            (typed if argument.is_typed else plain)[name] = spelling
    if all(name in plain and plain[name] is argument.written for name, argument in arguments.items()):
        return [_digest(literal)]
    # Arguments with a type table are nested separately, so that their key cannot collide with that of plain JSON.
    return [_digest(_text(plain | {RESERVED: typed} if typed else plain)), _digest(literal)]


def _is_default(name: str, argument: Argument, spelling: JSON, default: Any) -> bool:
    with suppress(Exception):  # a default need not fit its annotation
        if serializer := argument.serializer:
            # In stored keys, `[]` does not count as the default `()`.
            encoded = serializer.in_full().encode(default, converts_containers=False)
            other = _read(json.loads(to_json({name: encoded})), lambda name: serializer)[name]
            return other.is_typed == argument.is_typed and _text(_spelling(other)) == _text(spelling)
    return False


def _in_full(argument: Argument) -> Any:
    """
    What is written, with the unset fields of its pydantic models added.
    """
    short, restored, serializer, _ = argument
    if serializer and serializer.omits_unset and restored is not short and may_lack_fields(short, restored):
        with suppress(ArgumentError):  # a default does not fit its annotation
            full = read_value(write_value(serializer.in_full().encode(restored)), "unique")
            return with_unset(short, restored, full)
    return short


def _spelling(argument: Argument, *, has_whole_floats: bool = True) -> JSON:
    """
    The JSON that all equal values share.
    """
    written = argument.written
    if argument.value is not written:
        with suppress(Exception):  # a model writes itself in its own way
            written = _unified(written, argument.value, in_model=False)
    if has_whole_floats:
        written = _with_whole_numbers(written)
    return _tagged(written) if argument.is_typed else written


def _tagged(value: Any) -> JSON:
    """
    Canonical JSON of a value that has a type table, tagging each part by type, except JSON scalars.
    """
    if isinstance(value, dict):
        return ["dict", *sorted(map(_tagged, value.items()), key=_text)]
    if isinstance(value, Set):  # a set and a frozenset can be equal
        return ["set", *sorted(map(_tagged, value), key=_text)]
    if isinstance(value, list | tuple):
        return [type(value).__name__, *map(_tagged, value)]
    if type(value) in JSON_TYPES:
        return _with_whole_numbers(value)
    written, name = split(UNTYPED_CODEC.encode(value, 0))
    with suppress(OverflowError):  # datetime.min in a zone east of UTC
        written = _unified(written, value, in_model=False)
    return [name, written]


def _digest(text: str) -> str:
    return ARGUMENTS + hashlib.sha256(text.encode()).hexdigest()


def _unified(written: Any, value: Any, *, in_model: bool) -> Any:
    """
    The canonical JSON of `value`, which all equal values share.
    """
    if type(written) not in JSON_TYPES:  # left to _tagged
        return written
    if hasattr(type(value), "model_fields"):
        value = value.model_dump(round_trip=True, warnings=False)
        in_model = True
    elif dataclasses.is_dataclass(value):
        value = {name: getattr(value, name) for name in written}
    if _is_equal(written, value):  # then it holds nothing but JSON's own types
        return written
    if isinstance(written, dict) and isinstance(value, Mapping):
        values = [value[name] for name in written] if written.keys() <= value.keys() else value.values()
        pairs = zip(written, values, strict=True)
        written = {name: _unified(written[name], original, in_model=in_model) for name, original in pairs}
    elif isinstance(written, list) and isinstance(value, Set):
        written = sorted(map(_with_whole_numbers, written), key=_text)
    elif isinstance(written, list):
        written = [_unified(item, original, in_model=in_model) for item, original in zip(written, value, strict=True)]
    elif isinstance(value, datetime) and value.utcoffset() is not None:
        written = datetime.fromisoformat(written).astimezone(UTC).isoformat()
    elif isinstance(value, Decimal) and isinstance(written, str):
        written = _shortest(Decimal(written))
    elif isinstance(value, timedelta) and not in_model:
        written = exact_seconds(value)
    return written


def _is_equal(written: JSON, value: Any) -> bool:
    try:
        return (written == value) is True
    except Exception:  # an array has no truth value
        return False


def _shortest(value: Decimal) -> str:
    if not value:
        return "0"
    # The thread's own context may round.
    shortest = value.normalize(Context(prec=len(value.as_tuple().digits), Emin=MIN_EMIN, Emax=MAX_EMAX))
    return f"{shortest:f}" if abs(shortest.adjusted()) < MAX_PLAIN_DIGITS else str(shortest)


def _with_whole_numbers(value: JSON) -> JSON:
    if isinstance(value, list):
        return [_with_whole_numbers(item) for item in value]
    if isinstance(value, dict):
        return {name: _with_whole_numbers(item) for name, item in value.items()}
    return int(value) if isinstance(value, float) and value.is_integer() else value
