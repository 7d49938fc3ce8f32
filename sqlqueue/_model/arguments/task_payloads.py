"""
The payload of a Celery task or a Dramatiq actor. The format is stored, so a change needs a new `VERSION`.

The arguments are stored by name, as for any job, but in the library's JSON. The rest of the library's message is under
`MESSAGE`. That counts as a sensitive argument, because it repeats arguments and holds those of later links. What
sqlqueue has to know without the library and without an encryption key is the "task" entry under the reserved key.
"""

import base64
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

from sqlqueue.errors import ArgumentError

from .json_codecs import JSON, MAX_LEVELS, Misfit
from .serialization import MESSAGE, RESERVED, REST, TASK, to_json, with_types, without_reserved
from .untyped import UNTYPED_CODEC, split

__all__ = [
    "PREFIX",
    "StoredTask",
    "arguments_only",
    "ended",
    "kept_entry",
    "native_call",
    "open_entry",
    "plain_arguments",
    "read_task",
    "split_library_json",
    "task_entry",
    "write_task",
]

VERSION = 1
PREFIX = f'{{"{RESERVED}":{{"{TASK}":'
"""How every such payload begins, so that a statement need not read all of it."""

KOMBU_TYPES: Mapping[str, Callable[[Any], object]] = {
    "datetime": datetime.fromisoformat,
    "date": lambda text: date.fromisoformat(text[:10]),
    "time": time.fromisoformat,
    "decimal": Decimal,
    "uuid": lambda fields: UUID(**fields),
    "bytes": str.encode,
    "base64": base64.b64decode,
}


class StoredTask(NamedTuple):
    """
    A task's arguments and its library's message, as a payload stores them.
    """

    args: list[Any]
    kwargs: dict[str, Any]
    message: dict[str, Any] | None
    """None if the library has not sent it, as after `push_named`. Then the arguments are Python values already."""
    entry: Mapping[str, Any]


def write_task(task: StoredTask, parameters: Sequence[str], *, hides_arguments: bool = False) -> str:
    """
    Serialize a call of a task as a payload.

    Args:
        parameters: the names of the function's positional parameters, as far as the sender knows them.
        hides_arguments: store the arguments inside the library's message, and mark the task as sensitive.

    Raises:
        ArgumentError: an argument has a reserved name.
    """
    if reserved := task.kwargs.keys() & {RESERVED, MESSAGE, REST}:
        raise ArgumentError(f"an argument of a task cannot be named {min(reserved)!r}")
    positional = parameters[: len(task.args)]
    names = list(positional) if task.kwargs.keys().isdisjoint(positional) else []
    rest = {REST: task.args[len(names) :]} if len(task.args) > len(names) else {}
    arguments = dict(zip(names, task.args, strict=False)) | rest | task.kwargs
    entry = {**task.entry, "version": VERSION, "positional": names}
    if hides_arguments:
        message = {**(task.message or {}), "arguments": arguments}
        return to_json({RESERVED: {TASK: entry | {"hidden": True}}, MESSAGE: message})
    return to_json({RESERVED: {TASK: entry}, **arguments, MESSAGE: task.message})


def read_task(payload: Mapping[str, Any]) -> StoredTask:
    """
    Read a call of a task from a decrypted payload.

    Raises:
        ArgumentError: it is damaged, or from a newer version.
    """
    if (entry := task_entry(payload)) is None:
        arguments = with_types(payload, "the task")
        return StoredTask(list(arguments.pop(REST, ())), arguments, message=None, entry={})
    if entry.get("version") != VERSION:
        raise ArgumentError("the task's message needs a newer version of sqlqueue")
    try:
        message = dict(payload[MESSAGE])
        arguments = dict(message.pop("arguments", None) or without_reserved(payload))
        args = [arguments.pop(name) for name in entry["positional"]]
        args += arguments.pop(REST, ())
        return StoredTask(args, arguments, message, entry)
    except KeyError, TypeError, ValueError:
        raise ArgumentError("the task's message is damaged") from None


def task_entry(payload: Mapping[str, Any]) -> dict[str, Any] | None:
    entries = payload.get(RESERVED)
    if not isinstance(entries, dict):
        return None
    entry = entries.get(TASK)
    return entry if isinstance(entry, dict) else None


def open_entry(payload: Mapping[str, Any]) -> dict[str, Any] | None:
    """
    The metadata in the payload of a task that has not ended. None for other jobs, even a notice with a task's payload.
    """
    entry = task_entry(payload)
    return entry if entry is not None and "ending" not in entry else None


def kept_entry(payload: Mapping[str, Any]) -> dict[str, Any]:
    """
    The metadata that a kept task retains for lookups: its library and task id. A push by name stores neither.
    """
    entry = task_entry(payload) or {}
    return {RESERVED: {TASK: {name: entry[name] for name in ("library", "id") if name in entry}}}


def ended(payload: Mapping[str, Any], ending: Mapping[str, Any]) -> str:
    """
    A task's payload, perhaps encrypted, plus how it ended: for its notice or `on_failure` job.
    """
    return to_json({**payload, RESERVED: payload[RESERVED] | {TASK: payload[RESERVED][TASK] | {"ending": ending}}})


def arguments_only(payload: Mapping[str, Any]) -> str:
    """
    A task's arguments, for `unique=True` to compare. The library's message is left out, as each has its own id.
    """
    return to_json(payload[MESSAGE].get("arguments") or without_reserved(payload))


def native_call(payload: Mapping[str, Any]) -> tuple[list[Any], dict[str, Any]]:
    """
    A task's args and kwargs, for a native job that has taken over its name. The library need not be installed.

    Raises:
        ArgumentError: only the library can run this message.
    """
    task = read_task(payload)
    if task.entry.get("links") and "ending" not in task.entry:
        raise ArgumentError(
            "this message has links, callbacks or a chord, which a native job cannot follow: "
            "give the name back to the task until such messages have run, and retry this one"
        )
    args, kwargs = _restored([task.args, task.kwargs])
    return args, kwargs


def split_library_json(value: JSON) -> tuple[JSON, JSON]:
    """
    An argument of a task as a native job would store it: plain JSON, and a type table in place of Kombu's wrappers.
    """
    with suppress(Misfit, ArithmeticError, AttributeError, RecursionError, TypeError, ValueError):  # a damaged wrapper
        return split(UNTYPED_CODEC.encode(_restored(value), MAX_LEVELS))
    return value, None


def plain_arguments(payload: Mapping[str, JSON]) -> dict[str, JSON]:
    """
    The arguments of any payload as plain JSON, so that those of tasks are shown and searched like the others.
    """
    arguments = without_reserved(payload)
    if task_entry(payload) is None:
        return arguments
    return {name: split_library_json(value)[0] for name, value in arguments.items()}


def _restored(value: Any) -> Any:
    if isinstance(value, list):
        return [_restored(item) for item in value]
    if not isinstance(value, dict):
        return value
    if value.keys() == {"__type__", "__value__"}:
        restore = KOMBU_TYPES.get(str(value["__type__"]))
        if restore is not None:
            return restore(value["__value__"])
    return {key: _restored(item) for key, item in value.items()}
