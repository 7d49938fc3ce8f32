"""
URLs as other libraries hold them: pydantic's DSNs and secrets, Starlette's URL and Secret, yarl's URL, and their like.

They are recognized by their shape, so that none of these libraries is imported.
"""

import sys
from typing import Any, Protocol
from urllib.parse import ParseResult, SplitResult, unquote

__all__ = ["URLText", "unwrap_url"]


class ParsedURL(Protocol):
    @property
    def scheme(self) -> str | None: ...


class PydanticSecret(Protocol):
    def get_secret_value(self) -> str | ParsedURL: ...


class StarletteSecret(Protocol):
    _value: str  # it has nothing public by which a type checker could tell it from other objects


type URLText = str | ParsedURL | PydanticSecret | StarletteSecret


def unwrap_url(value: Any) -> Any:
    """
    The text of a URL object or a secret, with its password. Other values are unchanged.
    """
    if hasattr(type(value), "get_secret_value"):
        value = value.get_secret_value()
    if isinstance(value, getattr(sys.modules.get("starlette.datastructures"), "Secret", ())):
        return str(value)
    if isinstance(value, str) or not hasattr(type(value), "scheme"):
        return value
    text = value.geturl() if isinstance(value, SplitResult | ParseResult) else str(value)
    return _with_empty_host(text, str(getattr(value, "path", None) or ""))


def _with_empty_host(text: str, path: str) -> str:
    """
    Restore the slashes that many libraries drop from a URL without a host. They tell which file SQLite opens.
    """
    scheme, _, rest = text.partition(":")
    rest = rest.lstrip("/")
    name = path.lstrip("/")
    if path == name or unquote(rest.partition("?")[0]) != unquote(name):
        return text
    return f"{scheme}://{path.removesuffix(name)}{rest}"
