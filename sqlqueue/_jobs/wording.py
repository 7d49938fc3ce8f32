"""
How messages name types.
"""

from __future__ import annotations

from itertools import takewhile

__all__ = ["class_name", "type_name"]


def type_name(value: object) -> str:
    """
    The `class_name` of a value's type.
    """
    return class_name(type(value))


def class_name(kind: type) -> str:
    """
    The name of a class, with its public module unless it is built in: numpy has a `bool` too.

    It runs no code of a metaclass.
    """
    name = str(type.__dict__["__name__"].__get__(kind))
    try:
        module = type.__dict__["__module__"].__get__(kind)
    except AttributeError:
        return name
    if type(module) is not str or module == "builtins":
        return name
    package, *submodules = module.split(".")
    public = takewhile(lambda part: not part.startswith("_"), submodules)
    return ".".join((package, *public, name))
