"""
The error of a step that its handler has caught.

A later run raises a stand-in, which the same `except` clause has to match.

Stored names are never imported. The stand-in inherits from the classes of those names that are loaded, and a clause can
name no others.
"""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from ..._jobs.failure import NOT_RECORDED, clean_text, words_of

__all__ = ["restore_error", "store_error"]

MAX_TEXT = 2000
MAX_VALUES = 20
MAX_DEPTH = 3
OS_ERROR_FIELDS = ("errno", "strerror", "filename")


def store_error(error: BaseException, *, is_sensitive: bool, **details: int) -> str:
    return json.dumps(_stored(error, is_sensitive, MAX_DEPTH) | details, separators=(",", ":"))


def restore_error(text: str) -> BaseException:
    loaded: dict[tuple[str, str], list[type]] = {}
    seen: set[int] = set()
    waiting: list[type] = [BaseException]
    while waiting:
        kind = waiting.pop()
        if id(kind) not in seen and "_sqlqueue_replayed" not in _class_attribute(kind, "__dict__"):
            seen.add(id(kind))
            loaded.setdefault(_name_of(kind), []).append(kind)
            waiting += type.__subclasses__(kind)
    return _restored(json.loads(text), loaded)


def _name_of(kind: type) -> tuple[str, str]:
    module = _class_attribute(kind, "__module__")
    return module if type(module) is str else "", str.__str__(_class_attribute(kind, "__qualname__"))


def _class_attribute(kind: type, attribute: str) -> Any:
    """
    Read a class attribute without running code of a metaclass, since every exception class in the process is read.
    """
    with suppress(AttributeError):
        return vars(type)[attribute].__get__(kind)


def _stored(error: BaseException, is_sensitive: bool, depth: int) -> dict[str, Any]:
    classes = [_name_of(kind) for kind in type(error).__mro__ if issubclass(kind, Exception)]
    stored: dict[str, Any] = {
        "classes": classes,
        "message": NOT_RECORDED if is_sensitive else clean_text(words_of(error).partition(": ")[2], MAX_TEXT),
    }
    with suppress(Exception):  # an application's exception may override any attribute
        if isinstance(error, BaseExceptionGroup) and depth:
            members = error.exceptions
            if len(members) > MAX_VALUES:  # for `except*`, one member of each class is enough
                members = tuple({type(member): member for member in members}.values())
            stored["members"] = [_stored(member, is_sensitive, depth - 1) for member in members]
        if not is_sensitive:
            found = vars(error) | {name: getattr(error, name) for name in OS_ERROR_FIELDS if isinstance(error, OSError)}
            simple = [(name, value) for name, value in found.items() if _is_simple(value) or _is_list(name, value)]
            stored["attributes"] = dict(simple[:MAX_VALUES])
            if len(error.args) <= MAX_VALUES and all(map(_is_simple, error.args)):
                stored["args"] = error.args
    return stored


def _is_simple(value: object) -> bool:
    return value is None or (type(value) in (bool, int, float, str) and len(str(value)) <= MAX_TEXT)


def _is_list(name: str, value: Any) -> bool:
    """
    Whether an attribute is a short list of simple values. The `params` of SQLAlchemy's errors are never stored.
    """
    is_list = type(value) in (list, tuple) and name != "params" and all(map(_is_simple, value))
    return is_list and len(str(value)) <= MAX_TEXT


def _restored(stored: dict[str, Any], loaded: dict[tuple[str, str], list[type]]) -> BaseException:
    module, name = stored["classes"][0]
    message = stored["message"]
    members = [_restored(member, loaded) for member in stored.get("members", ())]
    # The methods of the original may need attributes that were not stored.
    body = {
        "__module__": module,
        "__qualname__": name,
        "_sqlqueue_replayed": True,
        "__init__": lambda self, *args: None,
        "__str__": lambda self: message,
        "__repr__": lambda self: f"{name}({message!r})",
    }
    error = Exception(message)
    bases: list[type] = []
    # Several classes can have one name, if a function makes them. A class that allows no subclass is instantiated
    # itself.
    for base in (kind for entry in stored["classes"] for kind in loaded.get((entry[0], entry[1]), ())):
        if not any(issubclass(known, base) for known in bases):
            with suppress(Exception):
                error = _instance(type(name.rpartition(".")[2], (*bases, base), body), message, members)
                bases.append(base)
            if not bases:
                with suppress(Exception):
                    error = _instance(base, message, members)
                    bases = [base]
    for attribute, value in {"args": tuple(stored.get("args", [message])), **stored.get("attributes", {})}.items():
        with suppress(Exception):
            object.__setattr__(error, attribute, value)  # also of a frozen dataclass
    return error


def _instance(kind: Any, message: str, members: list[BaseException]) -> Any:
    """
    Make an exception without its constructor, whose arguments are unknown.
    """
    if issubclass(kind, BaseExceptionGroup):
        return BaseExceptionGroup.__new__(kind, message, members)
    try:
        builtins = (base for base in kind.__mro__ if base.__module__ == "builtins")
        builtin: Any = next(base for base in builtins if "_sqlqueue_replayed" not in vars(base))
        return builtin.__new__(kind)
    except TypeError:  # a class of an extension module, such as pydantic's ValidationError
        if hasattr(kind, "from_exception_data"):
            return kind.from_exception_data(message, [])
        return kind.__new__(kind, message)
