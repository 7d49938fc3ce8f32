"""
How a message is stored in a job's payload.
"""

import base64
import dataclasses
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from functools import lru_cache
from typing import Any, Final

from sqlqueue._database.schema import in_utc
from sqlqueue._model.arguments.annotations import UnsupportedAnnotation, is_event_class, is_row
from sqlqueue._model.arguments.class_codecs import BUILTIN_CODECS
from sqlqueue._model.arguments.codec_choice import codec_for
from sqlqueue._model.arguments.json_codecs import (
    ANY_CODEC,
    MAX_LEVELS,
    STR_CODEC,
    Codec,
    Misfit,
    WrongType,
    any_json,
    dict_codec,
    list_codec,
)
from sqlqueue._model.arguments.serialization import to_json
from sqlqueue._model.arguments.sizes import SizeGuard
from sqlqueue._model.deliveries.delivery import Delivery
from sqlqueue._model.jobs.chunked import ITEM
from sqlqueue._model.jobs.messages import NO_ID
from sqlqueue._model.jobs.options import SURROGATE
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import ArgumentError

from ._destination import Message

__all__ = ["TOMBSTONE", "Envelope", "payload_of"]

MAX_TOPIC_BYTES = 255
MAX_KEY_BYTES = 1024
MASK = "*" * 10  # what pydantic writes for a secret


class _Tombstone:
    def __repr__(self) -> str:
        return "TOMBSTONE"


TOMBSTONE: Final = _Tombstone()
"""The body of a message that deletes its key from a compacted Kafka topic: a record without a value."""


@dataclass(slots=True)
class Envelope:
    """
    A message as stored in its job's payload. It uses the job's headers.
    """

    id: str
    topic: str
    body: Any
    key: str | None = None
    base64: bool = False
    tombstone: bool = False
    """Stored only if true."""

    def __post_init__(self) -> None:
        # push_named skips these checks, and the client library's error would look like an endless outage.
        _check_string(self.id, "id", len(NO_ID))
        _check_string(self.topic, "topic", MAX_TOPIC_BYTES)
        if self.key is not None or self.tombstone:
            _check_string(self.key, "key", MAX_KEY_BYTES)
        if self.base64:
            self.body = base64.b64decode(self.body, validate=True)

    def to_message(self, delivery: Delivery) -> Message:
        if self.base64:
            body = self.body
            default_type = "application/octet-stream"
        else:
            body = to_json(self.body).encode()
            default_type = "application/json"
        content_type = delivery.headers.get("content-type") or default_type
        pushed_at = in_utc(delivery.created)
        return Message(self.id, self.topic, body, self.key, delivery.headers, content_type, pushed_at, self.tombstone)


def payload_of(topic: object, body: object, key: object, guard: SizeGuard) -> str:
    """
    Serialize a message as the payload of its job.

    Raises:
        ArgumentError: the topic, body or key cannot be sent.
    """
    item: dict[str, Any] = {"id": NO_ID, "topic": _check_string(topic, "topic", MAX_TOPIC_BYTES)}
    if key is not None:
        item["key"] = _check_string(key, "key", MAX_KEY_BYTES)
    if isinstance(body, _Tombstone):
        if key is None:
            raise ArgumentError("key: a tombstone needs a key")
        return to_json({ITEM: item | {"body": "", "base64": True, "tombstone": True}})
    if isinstance(body, bytes | bytearray | memoryview):
        return to_json({ITEM: item | {"body": base64.b64encode(bytes(body)).decode(), "base64": True}})
    guard.check(body, "body")
    try:
        return to_json({ITEM: item | {"body": _encode(body, MAX_LEVELS - 1)}})
    except Misfit as misfit:
        raise ArgumentError(f"body{misfit.place} {misfit}") from None


def _check_string(value: object, name: str, max_bytes: int) -> str:
    if not isinstance(value, str):
        raise ArgumentError(f"{name} must be a string, got {type_name(value)}")
    if SURROGATE.search(value) or not 0 < len(value.encode()) <= max_bytes:
        raise ArgumentError(f"{name} must have 1 to {max_bytes} bytes of UTF-8")
    return value


def _encode(value: Any, levels: int) -> Any:
    """
    Convert a message's body to JSON values by their runtime types, as it has no annotation.
    """
    if value is None or isinstance(value, str | int | float):
        return any_json(value, levels)
    if isinstance(value, dict | frozendict):
        return _DICT.encode(value, levels)
    if isinstance(value, list | tuple):
        return _LIST.encode(list(value), levels)
    if isinstance(value, datetime) and value.utcoffset() is None:  # the receiver would have to guess the zone
        raise Misfit("is a datetime without a time zone")
    kind: Any = type(value)
    if is_event_class(kind) and not is_row(kind):
        return _encode(_fields_of(value), levels)
    if (codec := _scalar_codec(kind)) is None:
        hint = "pass JSON values, dataclasses, pydantic models or bytes"
        raise WrongType(value, f"which is not JSON serializable: {hint}")
    return codec.encode(value, levels)


def _fields_of(value: Any) -> Any:
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    with suppress(ValueError):  # pydantic's errors and warnings quote values
        written = value.model_dump(mode="json", by_alias=True, warnings=False)
        _refuse_masked_secrets(value, written)
        return written
    raise Misfit(f"is a {type_name(value)} that pydantic cannot write as JSON")


def _refuse_masked_secrets(model: Any, written: Any) -> None:
    """
    Refuse a model if pydantic has written asterisks for a secret. A serializer may reveal one, or leave it out.
    """
    secrets = [(place, part) for place, part in _parts(model, MAX_LEVELS) if hasattr(type(part), "get_secret_value")]
    texts = [part for _, part in _parts(written, MAX_LEVELS) if isinstance(part, str)] if secrets else []
    for place, secret in secrets:
        plain = secret.get_secret_value()
        if plain and plain not in texts and (MASK in texts or str(secret) in texts):
            misfit = Misfit(
                "is a secret, which the broker would get as asterisks: "
                "send its get_secret_value() in a plain field, or exclude the field"
            )
            misfit.place = place
            raise misfit


def _parts(value: Any, levels: int, place: str = "") -> Iterator[tuple[str, Any]]:
    """
    Yield what a model holds, down to its scalars, each with its path. The keys of a dict may be secret.
    """
    kind: Any = type(value)
    inner: list[tuple[str, Any]] = []
    if isinstance(value, dict | frozendict):
        inner = [(f"{{{index}}}", part) for index, pair in enumerate(value.items()) for part in pair]
    elif isinstance(value, list | tuple | set | frozenset | deque):
        inner = [(f"[{index}]", item) for index, item in enumerate(value)]
    elif hasattr(kind, "model_fields"):
        names = [name for name, field in kind.model_fields.items() if not field.exclude]
        names += getattr(kind, "model_computed_fields", ())
        inner = [(f".{name}", getattr(value, name, None)) for name in names] + [("", value.model_extra)]
    elif dataclasses.is_dataclass(kind):
        inner = [(f".{field.name}", getattr(value, field.name, None)) for field in dataclasses.fields(kind)]
    else:
        yield place, value
    for step, part in inner if levels else ():
        yield from _parts(part, levels - 1, place + step)


@lru_cache(maxsize=256)
def _scalar_codec(kind: type) -> Codec | None:
    with suppress(UnsupportedAnnotation):
        if issubclass(kind, Enum):
            return codec_for(kind, {})
    return next((BUILTIN_CODECS[base] for base in kind.__mro__ if base in BUILTIN_CODECS), None)


_BODY = dataclasses.replace(ANY_CODEC, encode=_encode)
_DICT = dict_codec("dict", STR_CODEC, _BODY)
_LIST = list_codec("list", _BODY)
