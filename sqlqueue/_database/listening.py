"""
Adds event listeners to an engine of the application's while it is in use.
"""

from __future__ import annotations

import os
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterator
from itertools import chain
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary

import sqlalchemy as sa

__all__ = ["listen_first", "listen_once"]

Listener: TypeAlias = Callable[..., object]

_listening = threading.Lock()
_added: WeakKeyDictionary[sa.Dialect, set[tuple[str, object]]] = WeakKeyDictionary()


def listen_first(pool: sa.Pool, name: str, listener: Listener) -> None:
    """
    Add a listener before those of the pool. `event.listen` would change a list through which another thread may be going.
    """
    with _listening:
        listeners = _listeners(pool, name)
        listeners.listeners = deque([listener, *listeners.listeners])


def listen_once(dialect: sa.Dialect, name: str, listener: Listener) -> None:
    """
    Add a listener unless it is there already. An engine shares its dialect with the copies that `execution_options()` makes.
    """
    if (name, listener) in _added.get(dialect, ()):
        return
    with _listening:
        if (name, listener) not in (added := _added.setdefault(dialect, set())):
            listeners = _listeners(dialect, name)
            if name == "handle_error":  # also before those for all engines: one that raises is the last to be called
                listeners.parent_listeners = _Before(listener, listeners.parent_listeners)
            else:
                listeners.listeners = deque([*listeners.listeners, listener])
            dialect._has_events = True  # noqa: SLF001  # as event.listen does
            added.add((name, listener))


def _listeners(target: Any, name: str) -> Any:
    return getattr(target.dispatch, name).for_modify(target.dispatch)


class _Before:
    """
    A listener, and then others, whose list may still change.
    """

    def __init__(self, listener: Listener, others: Collection[Listener]) -> None:
        self._listener = listener
        self._others = others

    def __iter__(self) -> Iterator[Listener]:
        return chain([self._listener], self._others)

    def __len__(self) -> int:
        return 1 + len(self._others)


def _reset_lock() -> None:
    global _listening  # noqa: PLW0603  # a thread that the child does not have may hold it
    _listening = threading.Lock()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_reset_lock)
