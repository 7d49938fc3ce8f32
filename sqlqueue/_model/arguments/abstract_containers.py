"""
Converts other containers to lists and dicts where the annotation allows it, such as a tuple for `Sequence[int]`.
"""

import copy
import dataclasses
from collections.abc import Callable, Sequence, Set, ValuesView
from functools import partial
from typing import Any, get_args, get_origin, get_type_hints

from .annotation_fit import members_of
from .annotations import is_event_class, is_row, is_typed_dict
from .codec_choice import LISTS, MAPPINGS
from .json_codecs import MAX_LEVELS, TOO_DEEP, Misfit, as_dict
from .sizes import TEXTS
from .unset_fields import is_omissible

__all__ = ["with_plain_containers"]

DICTS = (dict, frozendict)

type Convert = Callable[[Any, Any], Any]
"""Takes a part of a value, and the annotation of that part."""


def with_plain_containers(value: Any, annotation: Any, *, omits_unset: bool, levels: int = MAX_LEVELS) -> Any:
    """
    Copy a value, with other containers as lists and dicts where the annotation allows. Its codec checks the rest.

    Args:
        omits_unset: leave the unset fields of models at their defaults, as they will not be written.
    """
    if levels < 0:
        raise Misfit(TOO_DEEP)
    fitting = [member for member in members_of(annotation) if _is_instance(value, member)]
    if not fitting or is_row(type(value)):  # the copy of a row would share its state in the session
        return value
    # A member of a union that names the value's own class goes first.
    member = min(fitting, key=lambda member: _class_of(member) in (*LISTS, *MAPPINGS))
    kind = _class_of(member)
    convert = partial(with_plain_containers, omits_unset=omits_unset, levels=levels - 1)
    if is_event_class(type(value)):
        return _convert_fields(value, kind, convert, omits_unset=omits_unset) if is_event_class(kind) else value
    if is_typed_dict(kind):
        hints = get_type_hints(kind)
        return {name: convert(item, hints.get(name)) for name, item in as_dict(value).items()}
    return _convert_items(value, kind, get_args(member) or (Any,), convert)


def _class_of(annotation: Any) -> Any:
    return get_origin(annotation) or annotation


def _is_instance(value: Any, annotation: Any) -> bool:
    kind = _class_of(annotation)
    return isinstance(kind, type) and issubclass(type(value), DICTS if kind is dict or is_typed_dict(kind) else kind)


def _convert_items(value: Any, kind: type, parts: tuple[Any, ...], convert: Convert) -> Any:
    if kind in MAPPINGS:
        return {key: convert(item, parts[-1]) for key, item in as_dict(value).items()}
    # Not any iterable: a generator would be used up, and a DataFrame yields only the names of its columns.
    if kind in LISTS and isinstance(value, Sequence | Set | ValuesView) and not isinstance(value, TEXTS):
        # Sorted, so that a unique key does not depend on the hash seed.
        items = sorted(value, key=repr) if isinstance(value, set | frozenset) else value
        return [convert(item, parts[0]) for item in items]
    if kind is tuple:
        annotations = parts[:1] * len(value) if parts[-1] is Ellipsis else parts
        return tuple(map(convert, value, annotations, strict=True)) if len(annotations) == len(value) else value
    return value


def _convert_fields(value: Any, kind: Any, convert: Convert, *, omits_unset: bool) -> Any:
    if dataclasses.is_dataclass(kind):
        hints = get_type_hints(kind)
        annotations = {field.name: hints[field.name] for field in dataclasses.fields(kind)}
    else:
        annotations = {name: field.annotation for name, field in kind.model_fields.items()}
    converted = copy.copy(value)
    if converted is value:  # an immutable class may be its own copy, and the caller's value must not change
        return value
    for name, annotation in annotations.items():
        if omits_unset and is_omissible(value, name):
            continue
        # Plain assignment fails in a frozen class, and marks the field of a model as set.
        object.__setattr__(converted, name, convert(getattr(value, name), annotation))
    return converted
