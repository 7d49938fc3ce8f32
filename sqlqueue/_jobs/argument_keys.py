"""
The keys of `unique=True`, which are made of a job's arguments. They are stored, so their form must not change.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
from collections.abc import Mapping, Set
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import MAX_EMAX, MIN_EMIN, Context, Decimal
from typing import Any

from .class_codecs import exact_seconds
from .json_codecs import JSON
from .serialization import Serializer

__all__ = ["arguments_key", "literal_arguments_key"]

MAX_PLAIN_DIGITS = 100  # longer decimals are written with an exponent


def arguments_key(payload: str, serializers: Mapping[str, Serializer], defaults: Mapping[str, Any]) -> str:
    """
    The key that all equal arguments share. Arguments with their default value are left out, so a job keeps its key when its function
    gains a parameter.
    """
    arguments = {}
    for name, written in json.loads(payload).items():
        arguments[name] = _canonical(written, serializers.get(name))
        if name in defaults:
            with suppress(Exception):  # a default need not fit its annotation
                if _text(_canonical(serializers[name].encode(defaults[name]), serializers[name])) == _text(arguments[name]):
                    del arguments[name]
    return _digest(arguments)


def literal_arguments_key(payload: str) -> str:
    """
    The key that release 0.2 stored: the same only for the same JSON.
    """
    return _digest(json.loads(payload))


def _digest(arguments: JSON) -> str:
    return f"arguments:{hashlib.sha256(_text(arguments).encode()).hexdigest()}"


def _text(value: JSON) -> str:
    return json.dumps(value, sort_keys=True)


def _canonical(written: JSON, serializer: Serializer | None) -> JSON:
    if serializer is not None and serializer.restores:
        with suppress(Exception):  # it was pushed by name, or a model writes itself in its own way
            written = _unified(written, serializer.decode(written), in_model=False)
    return _with_whole_numbers(written)


def _unified(written: Any, value: Any, *, in_model: bool) -> Any:
    """
    The JSON of `value`, spelled as for all values that are equal to it.
    """
    if hasattr(type(value), "model_fields"):
        value, in_model = value.model_dump(round_trip=True, warnings=False), True
    elif dataclasses.is_dataclass(value):
        value = {name: getattr(value, name) for name in written}
    if isinstance(written, dict) and isinstance(value, Mapping):
        values = [value[name] for name in written] if written.keys() <= value.keys() else value.values()
        written = {name: _unified(written[name], one, in_model=in_model) for name, one in zip(written, values, strict=True)}
    elif isinstance(written, list) and isinstance(value, Set):
        written = sorted(map(_with_whole_numbers, written), key=_text)
    elif isinstance(written, list):
        written = [_unified(item, one, in_model=in_model) for item, one in zip(written, value, strict=True)]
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
