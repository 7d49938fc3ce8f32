"""
Leaves the unset fields of pydantic models out of their JSON, so that they are still unset when they are restored.
"""

import dataclasses
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple, get_args, get_origin

from .annotations import unwrap
from .json_codecs import SCALAR_TYPES

__all__ = ["is_omissible", "may_lack_fields", "with_unset", "without_unset"]

type Path = tuple[Any, ...]
"""The keys and indexes that lead to a part of the JSON."""


class UnsetField(NamedTuple):
    model: type
    name: str | None
    value: Any


def without_unset(value: Any, written: Any, restore: Callable[[Any], Any]) -> Any:
    """
    The JSON of a value without the unset fields that are not needed to restore it. `written` itself if there are none.

    Args:
        restore: decodes JSON, and raises if the result differs from `value`.
    """
    unset = _find_unset(value, written)
    if not unset:
        return written

    def shorten(omitted: Mapping[Path, UnsetField]) -> Any:
        with suppress(Exception):  # validators and comparisons are code of the application
            short = _without(written, omitted)
            found = _find_unset(restore(short), written)
            if all(_is_identical(field.value, found[path].value) for path, field in omitted.items()):
                return short
        return written

    shortest = shorten(unset)
    if shortest is not written:
        return shortest

    # A union, a discriminator or a validator needs some of them. They are tried by class, as a list may be long.
    groups: dict[tuple[type, str | None], dict[Path, UnsetField]] = {}
    for path, field in unset.items():
        groups.setdefault((field.model, field.name), {})[path] = field
    needless: dict[Path, UnsetField] = {}
    for group in groups.values():
        short = shorten(needless | group)
        if short is not written:
            needless |= group
            shortest = short
    return shortest


def with_unset(short: Any, restored: Any, full: Any) -> Any:
    """
    Add the omitted unset fields of models back to `short`. Add nothing else, as a default factory's value may vary.

    Args:
        restored: the value that `short` was decoded to.
        full: the JSON of that value with all fields.
    """
    unset = _find_unset(restored, full)

    def complete(part: Any, whole: Any, path: Path) -> Any:
        if isinstance(part, list) and isinstance(whole, list) and len(part) == len(whole):
            return [complete(item, whole[index], (*path, index)) for index, item in enumerate(part)]
        if not isinstance(part, dict) or not isinstance(whole, dict):
            return part
        # In the order of the fields, by which a unique key matches them with their aliases.
        ordered = {key: item for key, item in whole.items() if key in part or (*path, key) in unset}
        return ordered | {key: complete(item, whole.get(key), (*path, key)) for key, item in part.items()}

    return complete(short, full, ()) if unset else short


def may_lack_fields(short: Any, restored: Any) -> bool:
    """
    Whether `with_unset` may have anything to add. This needs no JSON with all fields.
    """
    return bool(_find_unset(restored, short, with_absent=True))


def is_omissible(model: Any, name: str) -> bool:
    """
    Whether a pydantic field is unset, still has its static default, and is no one-value `Literal`, a union's tag.
    """
    field = getattr(type(model), "__pydantic_fields__", {}).get(name)
    if field is None or name in model.model_fields_set or name not in vars(model):
        return False
    # The worker may already have the model in a union, although this process has not.
    annotation = unwrap(field.annotation)
    is_tag = get_origin(annotation) is Literal and len(get_args(annotation)) == 1
    return not is_tag and _is_identical(vars(model)[name], field.default)  # a factory leaves `default` undefined


def _is_identical(value: Any, other: Any) -> bool:
    if value is other:
        return True
    with suppress(Exception):  # an array has no truth value
        return bool(value == other) and repr(value) == repr(other)  # [True] equals [1]
    return False


def _find_unset(value: Any, written: Any, path: Path = (), *, with_absent: bool = False) -> dict[Path, UnsetField]:
    if not isinstance(written, (dict, list)):
        return {}
    if getattr(type(value), "__pydantic_root_model__", False):
        return _find_unset(value.root, written, path, with_absent=with_absent)
    found = {}
    for key, name, part in _parts(value, written):
        is_absent = isinstance(written, dict) and key not in written
        if is_absent and not with_absent:
            continue
        if is_absent or (name is not None and is_omissible(value, name)):
            found[*path, key] = UnsetField(type(value), name, part)
        else:
            found |= _find_unset(part, written[key], (*path, key), with_absent=with_absent)
    return found


def _parts(value: Any, written: dict[Any, Any] | list[Any]) -> Iterable[tuple[Any, str | None, Any]]:
    """
    For each part of a value: its key or index in the JSON, its name if it is the field of a model, and the part.

    A custom serializer may cause mismatches. Sets are skipped, because their order changes when they are restored.
    So is a field that is set and scalar, as most are.
    """
    kind = type(value)
    if isinstance(written, list):
        items = value if isinstance(value, Sequence) else ()
        return [(index, None, item) for index, item in zip(range(len(written)), items, strict=False)]
    parts: list[tuple[Any, str | None, Any]] = []
    if hasattr(kind, "__pydantic_fields_set__"):  # the public properties take several times as long
        values = vars(value)
        given = value.__pydantic_fields_set__
        for name, field in kind.__pydantic_fields__.items():
            if name not in given or type(values.get(name)) not in SCALAR_TYPES:
                parts.append((name if name in written else field.serialization_alias, name, values.get(name)))
        if extra := value.__pydantic_extra__:
            parts += [(key, None, item) for key, item in extra.items()]
    elif dataclasses.is_dataclass(kind):
        parts = [(field.name, None, getattr(value, field.name, None)) for field in dataclasses.fields(kind)]
    elif isinstance(value, Mapping):
        keys = value if written.keys() <= value.keys() else written  # other keys than strings were converted
        parts = [(key, None, item) for key, item in zip(keys, value.values(), strict=False)]
    return parts


def _without(written: Any, omitted: Mapping[Path, UnsetField], path: Path = ()) -> Any:
    if isinstance(written, list):
        return [_without(item, omitted, (*path, index)) for index, item in enumerate(written)]
    if isinstance(written, dict):
        kept = (key for key in written if (*path, key) not in omitted)
        return {key: _without(written[key], omitted, (*path, key)) for key in kept}
    return written
