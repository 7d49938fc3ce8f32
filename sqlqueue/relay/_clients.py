"""
What the built-in destinations share.
"""

import importlib
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import SplitResult, urlsplit

from sqlqueue._model.deliveries.backoff import seconds
from sqlqueue._model.text.extras import install_command
from sqlqueue.errors import OptionError

from ._destination import Message, Receipts

__all__ = ["TOPIC_WAIT", "check_timeout", "import_client", "one_per_key", "split_url", "unanswered"]

TOPIC_WAIT = 60


def import_client(module: str, extra: str) -> Any:
    try:
        return importlib.import_module(module)
    except ImportError as error:
        raise ImportError(f"this worker cannot import {module}: {install_command(extra)}") from error


def check_timeout(timeout: object) -> float:
    return seconds(timeout, "timeout", minimum=0.1)


def split_url(url: object, *schemes: str) -> SplitResult:
    """
    Parse a broker's URL, which must have one of these schemes.

    Raises:
        OptionError: the URL is invalid. Unlike urllib's errors, the message quotes no part of it.
    """
    if isinstance(url, str):
        with suppress(ValueError):
            parts = urlsplit(url.strip())
            # After an unescaped / ? or # in a password, its first half would be taken for the address and appear in
            # errors.
            is_whole = "@" not in parts.path + parts.query and not parts.fragment
            if parts.scheme in schemes and parts.port != 0 and is_whole and "://" in url:
                return parts
    raise OptionError(
        f"url must look like {schemes[0]}://user:password@host:port, with special characters percent-encoded"
    )


def one_per_key(messages: Sequence[Message], receipts: Receipts) -> Iterator[list[Message]]:
    """
    Split messages into rounds with at most one of each key, so that none can overtake another.

    Once a message is neither confirmed nor refused, the later ones of its key are left out.
    """
    rounds: defaultdict[int, list[Message]] = defaultdict(list)
    seen: Counter[str | None] = Counter()
    for message in messages:
        rounds[seen[message.key]].append(message)
        seen[message.key] += message.key is not None
    waiting: set[str | None] = set()
    for candidates in rounds.values():
        if ready := [message for message in candidates if message.key not in waiting]:
            yield ready
            unsent = [message for message in ready if message not in receipts.confirmed]
            waiting.update(message.key for message in unsent if message not in receipts.refused)


def unanswered(messages: Sequence[Message], topic: str, receipts: Receipts) -> list[Message]:
    """
    The messages of a topic that have no answer yet. An answer about the whole topic applies to them without a send.
    """
    return [message for message in messages if message.topic == topic and message not in receipts]
