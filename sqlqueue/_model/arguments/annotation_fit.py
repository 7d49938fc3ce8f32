"""
Whether what was stored for one annotation can be read with another.
"""

from types import NoneType
from typing import Any, Literal, NewType, Union, get_args, get_origin

from .annotations import unwrap
from .codec_choice import LISTS, MAPPINGS, codec_for, is_untyped
from .json_codecs import MAX_LEVELS

__all__ = ["fits", "members_of"]

WIDER: dict[Any, tuple[type, ...]] = {bool: (int, float), int: (float,)}


def fits(source: Any, target: Any, levels: int = MAX_LEVELS) -> bool:
    """
    Whether every value that is stored as `source` decodes unchanged as `target`. False if that is not certain.
    """
    if source == target:
        return True
    sources = members_of(source)
    targets = members_of(target)
    if any(map(is_untyped, targets)):
        return not codec_for(source, {}).restores
    values = [member for member in targets if member is not NoneType]
    if len(values) > 1 and codec_for(target, {}).restores and not all(member in sources for member in values):
        return False  # another member might take the value
    return levels > 0 and all(any(_member_fits(member, other, levels - 1) for other in targets) for member in sources)


def members_of(annotation: Any) -> list[Any]:
    plain = unwrap(annotation)
    if isinstance(plain, NewType):
        return members_of(plain.__supertype__)
    if get_origin(plain) is Union:
        return [member for part in get_args(plain) for member in members_of(part)]
    if get_origin(plain) is Literal:
        return [NoneType if value is None else Literal[value] for value in get_args(plain)]
    return [NoneType if plain is None else plain]


def _member_fits(source: Any, target: Any, levels: int) -> bool:
    if source == target:
        return True
    if get_origin(source) is Literal:
        return not codec_for(source, {}).restores and _member_fits(type(get_args(source)[0]), target, levels)
    kind = get_origin(source) or source
    other = get_origin(target) or target
    for kinds, bare in ((LISTS, (Any,)), (MAPPINGS, (Any, Any))):
        # An Iterable[str] may be a str.
        if kind in kinds and other in kinds and (issubclass(kind, other) or not issubclass(str, kind)):
            parts = get_args(source) or bare
            others = get_args(target) or bare
            if kinds is MAPPINGS and parts[0] != others[0] and parts[0] is not str:
                return False  # JSON objects have only string keys, and the annotation decides how others are stored
            return all(fits(part, wanted, levels) for part, wanted in zip(parts, others, strict=True))
    return target in WIDER.get(kind, ())
