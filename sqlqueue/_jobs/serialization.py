"""
Values as JSON: what can be an argument, how it is written, and how a handler gets it back.

Each annotation has a codec. The codec of a list, dict, union or dataclass is made of those of its parts. pydantic, if it is installed,
does what is not written here.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NoReturn

from ..errors import ArgumentError
from .annotations import (
    UnsupportedAnnotation,
    is_row,
    parts_of,
)
from .codec_choice import codec_for
from .json_codecs import (
    JSON,
    MAX_LEVELS,
    Misfit,
    any_json,
)

__all__ = ["Sensitive", "Serializer", "check_json", "from_json", "to_json"]


class Sensitive:
    """
    Marks an argument that must not appear in recorded errors: ``token: Annotated[str, Sensitive]``. The mark may also stand at a field
    of a dataclass or pydantic model.

    When a job with such an argument fails, the class of the error and the places in the code are recorded, but not its message.
    """

    __slots__ = ()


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
        self.is_sensitive: bool = False
        for part in parts_of(annotation, []):
            if is_row(part):
                raise UnsupportedAnnotation(f"a {part.__name__} is a row of a table: pass its id, and load it in the handler")
            self.is_sensitive |= part is Sensitive or type(part) is Sensitive
        self._codec = codec_for(annotation, {})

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
            return self._codec.encode(value, MAX_LEVELS)
        except Misfit as misfit:
            raise self._refusal(misfit) from None

    def decode(self, value: JSON) -> Any:
        """
        Raises:
            ArgumentError: this is not the JSON of such a value.
        """
        try:
            return self._codec.decode(value, MAX_LEVELS)
        except Misfit as misfit:
            raise self._refusal(misfit) from None

    def _refusal(self, misfit: Misfit) -> ArgumentError:
        return ArgumentError(f"{self._place}{'' if self.is_sensitive else misfit.place} {misfit}")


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
        any_json(value, MAX_LEVELS)
    except Misfit as misfit:
        raise ArgumentError(f"{place}{misfit.place} {misfit}") from None
