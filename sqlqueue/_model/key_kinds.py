"""
The kinds of rows in the keys table, and the formats of their keys.

Released versions have stored these formats, so they never change. `docs/contributing/stored-values.md` says what the
other columns mean for each kind. The journal's keys are in `migrations/_journal.py`, because a downgrade reads them.
"""

import hashlib
import re
from enum import StrEnum
from typing import NamedTuple, TypeGuard

__all__ = [
    "ARGUMENTS",
    "DIGEST",
    "KEYLESS",
    "LOCK",
    "PLAIN_KEY",
    "REPLACED_LIST",
    "SUFFIX_LENGTH",
    "WAITERS",
    "KeyKind",
    "arguments_prefix",
    "digest",
    "info_key",
    "is_limit",
    "key_of_list",
    "list_of",
    "replaced_job_in",
    "shared_key",
    "split_key",
    "split_suffix",
    "throttle_of_info",
]


class KeyKind(StrEnum):
    """
    What precedes the first colon of a key.
    """

    UNIQUE = "unique"
    KEYED_UNIQUE = "unique-hmac"
    ONCE = "once"
    LIMIT = "limit"
    OVERLAP = "overlap"
    RATE = "rate"
    BREAKER = "exceptions"
    RATE_INFO = "pace"
    BREAKER_INFO = "pause"
    WAITING_LIST = "behind"
    REVOKED = "revoked"
    CANCEL_NOTE = "cancelled"
    CHECK = "check"
    FORM = "form"

    @property
    def prefix(self) -> str:
        return f"{self}:"

    def matches(self, key: str) -> bool:
        return key.startswith(f"{self}:")


KEY_LENGTH = 190
PLAIN_KEY = re.compile(r"[!-~]{1,190}")
DIGEST = "sha256:"
ARGUMENTS = "arguments:"
"""How the key of `unique=True` begins."""
LIMIT_PREFIXES = (KeyKind.LIMIT.prefix, KeyKind.OVERLAP.prefix)
REPLACED_LIST = f"{KeyKind.WAITING_LIST}:job:"
"""Followed by the id of a replaced job, this is the name of the list in which its replacements wait."""
# The kind of a `ListInfo` row is no longer than that of its throttle, so that every key fits.
INFO_KINDS: dict[str, str] = {KeyKind.RATE: KeyKind.RATE_INFO, KeyKind.BREAKER: KeyKind.BREAKER_INFO}
THROTTLE_LISTS = tuple(f"{KeyKind.WAITING_LIST}:{kind}:" for kind in INFO_KINDS)

# What follows the key of a limit or the name of a waiting list. A slot has a slash and its number.
LOCK = "/lock"
WAITERS = "/wait/"
KEYLESS = "/none/"
"""The part of a list with a second row for waiters without a fair key. No index of the jobs table finds those."""
SUFFIX_LENGTH = 26  # the longest suffix, with the rank of a waiter


class KeyParts(NamedTuple):
    """
    The parts of a key in the keys table: `kind:owner/text`.
    """

    kind: str
    owner: str
    text: str

    @property
    def is_digest(self) -> bool:
        return self.text.startswith(DIGEST)


def shared_key(kind: str, owner: str, key: str, *, spare: int = 0) -> str:
    """
    The key of a row in the keys table: readable if short and printable, otherwise a digest.

    Args:
        kind: a `KeyKind`.
        owner: the job name that the key is scoped to. Empty if all jobs share it.
        spare: how many characters to leave for a suffix.
    """
    whole = f"{kind}:{owner}/{key}"
    if PLAIN_KEY.fullmatch(whole) and len(whole) + spare <= KEY_LENGTH and not key.startswith(DIGEST):
        return whole
    return f"{kind}:/{digest(whole)}"


def digest(text: str) -> str:
    return DIGEST + hashlib.sha256(text.encode()).hexdigest()


def split_key(key: str) -> KeyParts:
    kind, _, rest = key.partition(":")
    owner, _, text = rest.partition("/")
    return KeyParts(kind, owner, text)


def split_suffix(key: str) -> list[str]:
    """
    Split the key of a slot or lock row at its last slash, into its limit or waiting list and the suffix.
    """
    return key.rsplit("/", 1)


def arguments_prefix(name: str) -> str:
    """
    The prefix of this job's `unique=True` keys, unless they are hashed for encryption or for their length.
    """
    return f"{KeyKind.UNIQUE}:{name}/{ARGUMENTS}"


def is_limit(awaited: object) -> TypeGuard[str]:
    """
    Whether what a job waits for, or was woken for, is the key of a limit.
    """
    return isinstance(awaited, str) and awaited.startswith(LIMIT_PREFIXES)


def replaced_job_in(awaited: object) -> str | None:
    """
    The id of the replaced job that a parked job waits for, if `awaited` names such a waiting list.
    """
    if isinstance(awaited, str) and awaited.startswith(REPLACED_LIST):
        return awaited.removeprefix(REPLACED_LIST)
    return None


def list_of(key: str) -> str:
    """
    The name of a throttle's waiting list.
    """
    name = f"{KeyKind.WAITING_LIST}:{key}"
    if len(name) + SUFFIX_LENGTH <= KEY_LENGTH:
        return name
    return f"{KeyKind.WAITING_LIST}:{split_key(key).kind}:/{digest(key)}"


def key_of_list(awaited: object) -> str | None:
    """
    The throttle's key, if `awaited` names a throttle's waiting list. A very long key gives a digest that matches none.
    """
    if isinstance(awaited, str) and awaited.startswith(THROTTLE_LISTS):
        return awaited.removeprefix(KeyKind.WAITING_LIST.prefix)
    return None


def info_key(key: str) -> str:
    """
    The key of the row that describes a throttle's waiting list.
    """
    kind, _, name = key.partition(":")
    return f"{INFO_KINDS[kind]}:{name}"


def throttle_of_info(key: str) -> str:
    """
    A throttle's key, given that of the row that describes its waiting list.
    """
    kind, _, name = key.partition(":")
    return f"{KeyKind.RATE if kind == KeyKind.RATE_INFO else KeyKind.BREAKER}:{name}"
