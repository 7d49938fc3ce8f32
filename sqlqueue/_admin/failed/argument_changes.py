"""
Changes some arguments in the payload of a failed job. The others stay as they are stored.

No error quotes the value of an argument that may be sensitive.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any

from sqlqueue._model.arguments.encryption import PLACEHOLDERS, PRECAUTION
from sqlqueue._model.arguments.json_codecs import JSON
from sqlqueue._model.arguments.serialization import (
    MESSAGE,
    RESERVED,
    REST,
    TASK,
    Serializer,
    from_json,
    shown_name,
    to_json,
)
from sqlqueue._model.arguments.sizes import SizeGuard
from sqlqueue._model.arguments.task_payloads import read_task, split_library_json, task_entry, write_task
from sqlqueue._model.arguments.untyped import split
from sqlqueue._model.jobs.job import Job
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.jobs.tasks import Task, TaskHooks, may_shift_arguments
from sqlqueue._model.text.wording import type_name
from sqlqueue.errors import ArgumentError, SqlQueueError

from .typed_arguments import TypedText, read_argument

__all__ = ["changed_payload"]


def changed_payload(
    registry: Registry, name: str, stored: str, values: Mapping[str, Any], unset: Collection[str], *, max_payload: int
) -> str:
    """
    A stored payload with `values` set and `unset` removed, checked and encrypted as at a push.

    Raises:
        ArgumentError: the arguments would not fit the job, or the stored ones cannot be read.
        MissingKey: this process cannot decrypt the payload.
        UnknownJob: this process lacks the job's code.
    """
    job = registry.find(name)
    job.signature.resolve()
    guard = SizeGuard(max_payload, "max_payload")
    for argument, value in values.items():
        guard.check(value, shown_name(argument))
    as_stored = from_json(stored)
    payload = dict(registry.keyring.decrypt(as_stored))
    change = _change_message if task_entry(payload) else _change_arguments
    text = change(job, payload, values, unset)
    if len(text) > max_payload and len(text) > len(to_json(payload)):  # a task's message may have had a higher limit
        raise ArgumentError(
            f"payload: the arguments of {name} take {len(text)} bytes as JSON, more than max_payload={max_payload}"
        )
    job.signature.decode(from_json(text))
    if not registry.keyring:
        return text
    # What a producer has encrypted stays so, even if this code does not mark it.
    was_encrypted = {key for key, value in as_stored.items() if value in PLACEHOLDERS}
    return registry.keyring.encrypt(
        text,
        may_show=lambda key: job.signature.may_show(key) and key not in was_encrypted,
        is_unknown=lambda key: job.signature.may_show(key) and as_stored.get(key) == PRECAUTION,
    )


def _change_arguments(
    job: Job[..., Any], payload: dict[str, Any], values: Mapping[str, Any], unset: Collection[str]
) -> str:
    arguments = dict(payload)
    entries = arguments.pop(RESERVED, {})
    if not (isinstance(entries, dict) and isinstance(entries.get("types", {}), dict)):
        raise ArgumentError(f"{job.name}: the stored types are damaged")
    types = dict(entries.get("types", {}))
    for name in unset:
        _remove(job, arguments, name)
        types.pop(name, None)
    for name, value in values.items():
        arguments[name], types[name] = _encoded(job, name, value, arguments.get(name), types.get(name))
    job.signature.check_names(arguments)
    entries = entries | {"types": {name: table for name, table in types.items() if table}}
    entries = {name: entry for name, entry in entries.items() if entry}
    return to_json(arguments | {RESERVED: entries} if entries else arguments)


def _change_message(
    job: Job[..., Any], payload: dict[str, Any], values: Mapping[str, Any], unset: Collection[str]
) -> str:
    """
    Change the arguments in a Celery or Dramatiq message. A native job may have taken over the task's name.
    """
    task = read_task(payload)
    may_shift = may_shift_arguments(job)
    positional = task.entry["positional"]
    if not (positional or may_shift or REST in (*values, *unset)):
        positional = job.signature.positional  # the sender did not have the code
    arguments: dict[str, Any] = from_json(write_task(task, positional))
    entry = arguments.pop(RESERVED)[TASK]
    message = arguments.pop(MESSAGE)
    for name in unset:
        _remove(job, arguments, name)
    for name, value in values.items():
        if name not in arguments and name in job.signature.positional[: len(task.args)] and REST in arguments:
            raise ArgumentError(f"{job.name}: {shown_name(name)} is stored without its name, so set all of {REST!r}")
        if name not in arguments:
            _serializer(job, name)  # raises for an unknown name
        arguments[name] = _in_library_json(job, name, value, arguments.get(name))
    if not isinstance(arguments.get(REST, []), list):
        raise ArgumentError(f"{job.name}: {REST!r} must be a list")
    # Those behind a removed argument are passed by name from now on.
    kept = next((index for index, name in enumerate(entry["positional"]) if name not in arguments), None)
    if kept is not None and REST in arguments:
        raise ArgumentError(f"{job.name}: removing a positional argument would shift those in {REST!r}")
    entry["positional"] = entry["positional"][:kept]
    if isinstance(job, Task) and job.hooks is not None:
        message = job.hooks.after_change(message)
    task = read_task({RESERVED: {TASK: entry}, **arguments, MESSAGE: message})
    if not may_shift:
        job.signature.check_call(task.args, task.kwargs)
    return write_task(task, entry["positional"], hides_arguments="hidden" in entry)


def _remove(job: Job[..., Any], arguments: dict[str, Any], name: str) -> None:
    if name not in arguments:
        raise ArgumentError(f"{job.name}: the job has no stored argument {shown_name(name)} to remove")
    del arguments[name]


def _in_library_json(job: Job[..., Any], name: str, value: object, old: JSON) -> JSON:
    if not isinstance(job, Task) or job.hooks is None:
        encoded, types = _encoded(job, name, value, old, old_types=None)
        if types:
            raise ArgumentError(f"{job.name}: the message of a task cannot store the types in {shown_name(name)}")
        return encoded
    if not isinstance(value, TypedText):
        return _encoded_by_library(job.hooks, name, value)
    serializer = job.signature.declared_serializer(name)
    _, old_types = split_library_json(old)
    value = read_argument(value, name, serializer, old, old_types, is_secret=not job.signature.may_show(name))
    # A library converts nothing by annotations. So a task that was sent the JSON form of its type expects that form.
    if old_types or not isinstance(old, str | list | dict):
        with suppress(ArgumentError):
            return _encoded_by_library(job.hooks, name, value)
    return split(serializer.encode(value))[0]


def _encoded_by_library(hooks: TaskHooks, name: str, value: object) -> JSON:
    try:
        return hooks.encode(value)
    except SqlQueueError:
        raise
    except Exception as error:  # its message may quote the value
        problem = type_name(error)
    raise ArgumentError(f"the task's library cannot serialize {shown_name(name)} ({problem})")


def _encoded(job: Job[..., Any], name: str, value: object, old: JSON, old_types: JSON) -> tuple[JSON, JSON]:
    """
    A value as plain JSON, and its type table.
    """
    serializer = _serializer(job, name)
    if isinstance(value, TypedText):
        value = read_argument(value, name, serializer, old, old_types, is_secret=not job.signature.may_show(name))
    return split(serializer.encode(value))


def _serializer(job: Job[..., Any], name: str) -> Serializer:
    if name == MESSAGE or not job.signature.takes(name):
        known = ", ".join(job.signature.names) or "none"
        raise ArgumentError(f"{job.name} has no parameter {shown_name(name)}; it has: {known}")
    return job.signature.serializer_for(name)
