"""
Searching by header. As for arguments, LIKE finds candidates and Python confirms them.
"""

import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress

import sqlalchemy as sa

from sqlqueue._model.arguments.serialization import from_json
from sqlqueue._model.deliveries.own_headers import without_own_headers
from sqlqueue.errors import ArgumentError, OptionError

from .search_terms import MAX_TERMS, has_text

__all__ = ["check_headers", "header_filter", "may_have_header", "parse_headers", "visible_headers"]

MAY_BE_ESCAPED = re.compile(r"[^\w .:-]", re.ASCII)
"""Writers of JSON differ in which other characters they escape: PHP writes `\\/`, and Go `\\u003c`."""


def visible_headers(text: str | None) -> dict[str, str]:
    """
    The stored headers of a job without our hidden ones. Empty if they are damaged.
    """
    with suppress(ArgumentError):
        return {name: str(value) for name, value in without_own_headers(from_json(text or "{}")).items()}
    return {}


def may_have_header(table: sa.Table, name: str, value: str) -> sa.ColumnElement[bool]:
    """
    SQL that is true for all rows with this header, and few others.
    """
    stored = table.c.headers
    spellings = [_unescaped_part(value)]
    if value.isascii() and value.isdecimal():  # a row with a number here fails as damaged, and is then looked for
        spellings += [start + value for start in ": "]
    return sa.or_(*(has_text(stored, text) for text in spellings)) & has_text(stored, _unescaped_part(name))


def _unescaped_part(text: str) -> str:
    """
    The longest part of a JSON string that every writer spells alike.
    """
    parts = MAY_BE_ESCAPED.split(text)
    parts[0] = f'"{parts[0]}'
    parts[-1] += '"'
    return max(parts, key=len)


def check_headers(headers: object, name: str) -> None:
    is_valid = isinstance(headers, Mapping) and all(isinstance(text, str) for text in (*headers, *headers.values()))
    if not is_valid or len(headers) > MAX_TERMS:  # type: ignore[arg-type]  # a Mapping
        raise OptionError(f'{name} must be at most {MAX_TERMS} strings by name, as in {{"request": "r-17"}}')


def parse_headers(texts: Iterable[str]) -> dict[str, str]:
    """
    Parse filters that are `NAME=VALUE`, or a JSON object.
    """
    headers: dict[str, str] = {}
    for text in texts:
        for name, value in _parse(text).items():
            if headers.setdefault(name, value) != value:
                raise OptionError(f"header {name!r:.50} is given twice, but a job has only one value for it")
    return headers


def _parse(text: str) -> dict[str, str]:
    if text.lstrip().startswith("{"):
        with suppress(ArgumentError):
            return from_json(text)  # type: ignore[return-value]  # JobFilter checks it
    name, equals, value = text.partition("=")
    if not (equals and name.strip()):
        raise OptionError(f"header must have the form NAME=VALUE, got {text!r:.50}")
    return {name.strip(): value.strip() if name.endswith(" ") else value}  # as in "request = r-17"


def header_filter(name: str, value: str) -> str:
    """
    The text that finds one header, also after a form has trimmed it.
    """
    text = f"{name}={value}"
    with suppress(OptionError):
        if text.isprintable() and _parse(text.strip()) == {name: value}:
            return text
    return json.dumps({name: value})
