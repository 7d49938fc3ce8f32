"""
The stored forms of the keys that users give. Released versions have written them, so they never change.
"""

from collections.abc import Sequence
from typing import NamedTuple

from sqlqueue._model.key_kinds import DIGEST, PLAIN_KEY, KeyKind, digest, shared_key, split_key

from .options import Key, check_text

__all__ = [
    "Spellings",
    "StoredKey",
    "fair_key_in",
    "fair_prefix",
    "former_once_key",
    "stored_fair_key",
    "stored_key",
    "stored_once_key",
    "stored_order",
]


class Spellings(NamedTuple):
    """
    The strings under which a job's unique key may be stored.
    """

    locked: Sequence[str]
    """A push locks these, and writes the first if none is taken. Only a lock detects an uncommitted key."""
    read: Sequence[str] = ()
    """If one of these is taken, it is used instead, and no other is locked."""
    rechecked: Sequence[str] = ()
    """These are read after the locks were found free, since another push may have taken one by then."""


class StoredKey(str):
    """
    A fair key or an order key that was read from a row. It may be a digest, which must not be hashed again.
    """

    __slots__ = ()


def stored_key(unique: str | Key, name: str) -> str:
    """
    A unique key's stored form: readable if short and printable, otherwise a digest.
    """
    if isinstance(unique, Key):
        return shared_key(KeyKind.UNIQUE, "", unique.text)
    return shared_key(KeyKind.UNIQUE, name, unique)


def stored_once_key(key: str) -> str:
    """
    The stored form of a `Queue.once` key.

    Raises:
        OptionError: not a string, or an empty one.
    """
    return shared_key(KeyKind.ONCE, "", check_text(key, "key"))


def stored_order(ordered_by: str | None) -> str | None:
    """
    The stored form of an order key.
    """
    if ordered_by is None or (PLAIN_KEY.fullmatch(ordered_by) and not ordered_by.startswith(DIGEST)):
        return ordered_by
    return str(ordered_by) if type(ordered_by) is StoredKey else digest(ordered_by)


def fair_prefix(queue: object, priority: object) -> str:
    return f"{queue}/{priority}/"


def stored_fair_key(queue: object, priority: object, fair_by: str) -> str:
    """
    The stored form of a fair key.

    The lane is part of the value, so statements need no condition on the queue, for which a planner might read the
    whole lane instead.
    """
    return f"{fair_prefix(queue, priority)}{stored_order(fair_by)}"


def fair_key_in(stored: object) -> str | None:
    """
    A stored fair key without its lane.
    """
    return stored.split("/", 2)[-1] if isinstance(stored, str) else None


def former_once_key(key: str) -> str | None:
    """
    Release 0.1's spelling of a `Queue.once` key, if the migration could not rename it, as either form is hashed.
    """
    if not split_key(stored_once_key(key)).is_digest:
        return None
    whole = KeyKind.ONCE.prefix + key
    if PLAIN_KEY.fullmatch(whole) and not key.startswith(DIGEST):
        return f"{KeyKind.ONCE}={key}"
    return KeyKind.ONCE.prefix + digest(whole)
