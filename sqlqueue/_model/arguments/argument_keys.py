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
from typing import Any

from sqlqueue._model.key_kinds import ARGUMENTS
from sqlqueue.errors import ArgumentError

from .class_codecs import exact_seconds
from .json_codecs import JSON, JSON_TYPES
from .serialization import RESERVED, Serializer, encode_untyped, read_value, to_json, with_types, write_value
from .unset_fields import with_unset
from .untyped import UNTYPED_CODEC, split

__all__ = ["arguments_key", "literal_arguments_key", "payload_in_full"]

MAX_PLAIN_DIGITS = 100  # longer decimals are written with an exponent


def arguments_key(payload: str, serializer_of: Callable[[str], Serializer | None], defaults: Mapping[str, Any]) -> str:
    """
    The key of `unique=True`: a digest that is the same for equal arguments.

    Arguments with their default value are left out, so a job keeps its key when its function gains a parameter.
    """
    arguments = _spellings(payload, serializer_of)
    for name in arguments.keys() & defaults.keys():
        with suppress(Exception):  # a default need not fit its annotation
            if serializer := serializer_of(name):
                # In stored keys, `[]` does not count as the default `()`.
                encoded = serializer.in_full().encode(defaults[name], converts_containers=False)
                default = _spellings(to_json({name: encoded}), serializer_of)[name]
                if _text(default) == _text(arguments[name]):
                    del arguments[name]
    # Arguments with a type table are nested separately, so that their key cannot collide with that of plain JSON.
    plain = {name: spelling for name, (is_typed, spelling) in arguments.items() if not is_typed}
    typed = {name: spelling for name, (is_typed, spelling) in arguments.items() if is_typed}
    return _digest(plain | {RESERVED: typed} if typed else plain)


def payload_in_full(payload: str, serializer_of: Callable[[str], Serializer | None]) -> str:
    """
    The payload with the unset fields of its pydantic models added, as they count for `unique=True`.
    """
    arguments = with_types(json.loads(payload), "unique")
    for name, short in arguments.items():
        serializer = serializer_of(name)
        if serializer is not None and serializer.omits_unset:
            with suppress(ArgumentError):  # it was pushed by name, or a default does not fit its annotation
                restored = serializer.decode(short)
                full = read_value(write_value(serializer.in_full().encode(restored)), name)
                arguments[name] = with_unset(short, restored, full)
    return to_json(encode_untyped(arguments))


def _spellings(payload: str, serializer_of: Callable[[str], Serializer | None]) -> dict[str, tuple[bool, JSON]]:
    """
    For each argument, whether it has a type table, and the JSON that all equal values share.
    """
    stored = json.loads(payload)
    typed = stored[RESERVED]["types"] if RESERVED in stored else ()
    spellings = {}
    for name, written in (with_types(stored, "unique") if typed else stored).items():
        canonical = _canonical(written, serializer_of(name))
        spellings[name] = (True, _tagged(canonical)) if name in typed else (False, canonical)
    return spellings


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


def literal_arguments_key(payload: str) -> str:
    """
    The key of `unique=True` as release 0.2 stored it: a digest of the literal JSON.
    """
    return _digest(json.loads(payload))


def _digest(arguments: JSON) -> str:
    return ARGUMENTS + hashlib.sha256(_text(arguments).encode()).hexdigest()


def _text(value: object) -> str:
    return json.dumps(value, sort_keys=True)


def _canonical(written: JSON, serializer: Serializer | None) -> JSON:
    if serializer is not None and serializer.restores:
        with suppress(Exception):  # it was pushed by name, or a model writes itself in its own way
            written = _unified(written, serializer.decode(written), in_model=False)
    return _with_whole_numbers(written)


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
