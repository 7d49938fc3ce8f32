"""
From the text that a person has typed to the value of one argument.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple, Union, get_args, get_origin

from sqlqueue._model.arguments.annotations import unwrap
from sqlqueue._model.arguments.codec_choice import is_untyped
from sqlqueue._model.arguments.json_codecs import JSON, Misfit
from sqlqueue._model.arguments.serialization import Serializer, shown_name
from sqlqueue._model.arguments.typed_values import parse_value
from sqlqueue._model.arguments.untyped import restore
from sqlqueue.errors import ArgumentError

__all__ = ["TypedText", "read_argument", "takes_anything"]

OPENING_QUOTE = re.compile(r'[\s\ufeff\u200b]*["\u201c\u201d\u201e]')
HOW_TO_WRITE = "write it as «sqlqueue jobs show --arguments» shows such a value"


class TypedText(NamedTuple):
    """
    An argument's value as a person typed it. `quote` quotes an error's suggestions, as for a shell.
    """

    text: str
    quote: Callable[[str], str] = str


def read_argument(
    typed: TypedText, name: str, serializer: Serializer, old: JSON, old_types: JSON, *, is_secret: bool
) -> object:
    """
    Parse a typed argument as JSON, unless its parameter only accepts it as a string, such as 9.90 for a Decimal.

    Args:
        old: the stored value. Without an annotation, only that says that 10117 is a string.
        old_types: the type table of the stored value. Without an annotation, only that says that a string is a UUID.

    Raises:
        ArgumentError: the value does not fit.
        OptionError: the text looks like malformed JSON.
    """
    is_quoted = OPENING_QUOTE.match(typed.text) is not None
    if unwrap(serializer.annotation) is str and not is_quoted:
        return typed.text
    what = f"the value of {shown_name(name)}"
    if isinstance(old, str) and not old_types and takes_anything(serializer.annotation):
        parsed = parse_value(typed.text, what, quote=None)  # an error must not suggest the JSON of another type
        return parsed if isinstance(parsed, str | None) else typed.text
    parsed = parse_value(typed.text, what, quote=None if is_secret else typed.quote)
    try:
        value = serializer.decode(_with_types(name, parsed, old_types))
    except ArgumentError as error:
        if type(parsed) in (int, float, bool):
            with suppress(ArgumentError):
                return serializer.decode(_with_types(name, typed.text.strip(), old_types))
        raise ArgumentError(f"{error}; {HOW_TO_WRITE}") from None
    if isinstance(value, bytes) and not is_quoted:  # a plain word may happen to be valid base64
        raise ArgumentError(f"{shown_name(name)} takes bytes: write them as base64 in double quotes")
    return value


def takes_anything(annotation: Any) -> bool:
    """
    Whether an annotation says nothing about the type. With a default of None, a missing annotation is a union.
    """
    annotation = unwrap(annotation)
    if get_origin(annotation) is Union:
        return any(is_untyped(unwrap(member)) for member in get_args(annotation))
    return is_untyped(annotation)


def _with_types(name: str, value: JSON, types: JSON) -> Any:
    if value is None:
        return None
    with suppress(Misfit):
        return restore(value, types)
    kind = f"a {types}" if isinstance(types, str) else "stored with types that JSON lacks"
    raise ArgumentError(
        f"{shown_name(name)} was {kind}, which the new value does not fit (to drop the type, both remove and set it)"
    )
