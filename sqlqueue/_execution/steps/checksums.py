"""
Checksums of what a step or a join is given, by which a replay notices that it is given something else.

Each has only 16 bits, and a sensitive job stores none of any arguments. They are stored, so they must not change.
"""

import inspect
import io
import json
import operator
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import fields, is_dataclass
from datetime import date, datetime
from decimal import Decimal
from functools import partial
from itertools import islice
from pathlib import PurePath
from types import BuiltinMethodType, FunctionType, GeneratorType, MethodType
from typing import Any
from uuid import UUID

import sqlalchemy as sa

from sqlqueue._model.arguments.annotations import is_row
from sqlqueue._model.arguments.serialization import from_json, without_reserved
from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.runs.context import JobContext
from sqlqueue._model.runs.steps import StepFunction

__all__ = ["Inputs", "checksum_of_children", "checksum_of_function"]

SCALARS = frozenset((str, int, bool, float, type(None), UUID, Decimal, date, datetime))
CONTAINERS = (list, dict, set)
MAX_ITEMS = 20
MAX_LEVELS = 2
MAX_TEXT = 200
RANGE = 65_536
"""A stored checksum above this says that the step has changed its inputs."""
UNNAMED_MODULES = ("unittest.mock", "sqlqueue.")
"""A mock stands for any function, and another release may rename the method behind `context.now()`."""


class Inputs:
    """
    The arguments of a step and the variables that its function has captured, as they are before its call.
    """

    def __init__(self, step: StepFunction) -> None:
        self._function = step.function
        self._arguments = [*step.args, *step.kwargs.values()]
        if type(self._function) is partial:
            self._arguments += [*self._function.args, *self._function.keywords.values()]
        self._captured = _outlines(_captured_by(self._function))
        self._given = _outlines(self._arguments)
        # A lambda's variables are its arguments. But a step may well read a captured container that others change.
        is_lambda = self._captured and self._function.__name__ == "<lambda>"
        keys = _outlines([*map(_key_of, _captured_by(self._function))]) if is_lambda else ""
        self._identity = _checksum(self._given + keys)

    def checksum_after_call(self) -> int | None:
        before = self._given + self._captured
        if _outlines(self._arguments) + _outlines(_captured_by(self._function)) == before:
            return self._identity
        return RANGE + (_checksum(before) or 1)

    def differ_from(self, stored: int) -> bool:
        return stored <= RANGE and self._identity not in (None, stored)

    def lack_changes_of(self, stored: int) -> bool:
        """
        Whether the step mutated its inputs when it first ran, and this replay lacks those changes.
        """
        return _checksum(self._given + self._captured) == stored - RANGE


def checksum_of_function(function: Any) -> int | None:
    """
    A checksum of a function's name and class. None if it has no name to go by.

    Its module may be `__main__` in one process only, and its code differs between versions of Python.
    """
    try:
        while isinstance(function, partial):
            function = function.func
        owner = function.__self__ if type(function) is MethodType else function
        kind = owner if isinstance(owner, type) else type(owner)
        if kind.__module__.startswith(UNNAMED_MODULES):
            return None
        if type(function) is MethodType:  # several stages may inherit one method
            name = f"{kind.__name__}.{function.__name__}"
        else:
            name = str.rpartition(getattr(function, "__qualname__", kind.__name__), "<locals>.")[2]
    except Exception:  # an object of the application may raise anything, and this is only for a warning
        return None
    return None if name.endswith("<lambda>") else _checksum(name)


def checksum_of_children(children: Iterable[BoundJob], registry: Registry) -> int:
    """
    A checksum of the arguments of a join's children, except for those that may be sensitive and encrypted.
    """
    checksum = 0
    for child in children:
        may_show = registry.may_show(child.name)
        arguments = without_reserved(from_json(child.payload))
        shown = {name: value for name, value in arguments.items() if may_show(name)}
        checksum = zlib.crc32(_unordered(shown).encode(), checksum)
    return checksum % RANGE


def _unordered(value: Any) -> str:
    """
    A JSON value as text, with its parts sorted. A list may have been a set, whose order differs between processes.
    """
    if type(value) is dict:
        return "{" + ",".join(sorted(f"{json.dumps(name)}:{_unordered(part)}" for name, part in value.items())) + "}"
    if type(value) is list:
        return "[" + ",".join(sorted(map(_unordered, value))) + "]"
    return json.dumps(value)


def _captured_by(function: Any) -> list[Any]:
    if type(function) is BuiltinMethodType and type(function.__self__) in CONTAINERS:
        return [function.__self__]
    if type(function) is not FunctionType:
        return []
    values = list(function.__defaults__ or ())
    for cell in function.__closure__ or ():
        try:
            values.append(cell.cell_contents)
        except ValueError:  # not assigned yet
            values.append(None)
    return values


def _key_of(value: Any) -> Any:
    if type(value) is dict:
        return value.get("id")
    return None if type(value) in CONTAINERS else value


def _checksum(outlines: str) -> int | None:
    return 1 + zlib.crc32(outlines.encode(errors="replace")) % RANGE if outlines else None


def _outlines(values: list[Any]) -> str:
    text = ""
    try:
        for value in values:
            text += f"{_outline(value, MAX_LEVELS)},"
    except Exception:  # an object of the application may raise anything, and this is only for a warning
        return ""
    return text


def _outline(value: Any, levels: int) -> str:
    kind = type(value)
    if callable(value):
        return ""
    if kind in SCALARS or issubclass(kind, PurePath):
        return str(value)[:MAX_TEXT]
    if kind is set:  # its order differs between processes
        return str(len(value))
    if issubclass(kind, Iterator):
        return str(_position_of(value))
    parts = _parts_of(value) if levels else ()
    return f"{len(parts)}[{','.join([_outline(part, levels - 1) for part in islice(parts, MAX_ITEMS)])}]"


def _position_of(iterator: Any) -> object:
    """
    Something that changes when a step reads from a generator, a file, a CSV reader or another iterator.
    """
    kind = type(iterator)
    if kind is GeneratorType:
        return inspect.getgeneratorstate(iterator)
    if issubclass(kind, io.IOBase):
        with suppress(OSError, ValueError):  # closed, a pipe, or text that is being read by lines
            return iterator.tell() if "r" in str(getattr(iterator, "mode", "r")) else None
    if kind.__module__ in ("csv", "_csv"):
        return iterator.line_num
    return operator.length_hint(iterator, -1) if kind.__module__ == "builtins" else None


def _parts_of(value: Any) -> Any:
    kind = type(value)
    if issubclass(kind, list | tuple | sa.Row):
        return value
    if kind is dict:
        return value.values()
    if is_row(kind):
        return sa.inspect(value).identity or ()
    if is_dataclass(kind) and kind is not JobContext:
        return [getattr(value, field.name) for field in fields(kind)]
    return vars(value).values() if hasattr(kind, "model_fields") else ()
