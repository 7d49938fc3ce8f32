"""
Patches to SQLAlchemy's lists of event listeners.

`event.listen` changes a list in place, which raises an error in any thread that is iterating over it. It also cannot
put a listener before those that are registered for all engines. So these functions replace the lists.
"""

import os
import threading
from collections import deque
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from itertools import chain
from typing import Any
from weakref import WeakKeyDictionary

import sqlalchemy as sa

__all__ = ["listen_first", "listen_once", "protect_errors"]

type Listener = Callable[..., object]

_listening = threading.Lock()
_added: WeakKeyDictionary[sa.Dialect, set[tuple[str, object]]] = WeakKeyDictionary()


def listen_first(pool: sa.Pool, name: str, listener: Listener) -> None:
    """
    Add a listener before the existing ones of a pool that may be in use.
    """
    with _listening:
        listeners = _listeners(pool, name)
        listeners.listeners = deque([listener, *listeners.listeners])


def listen_once(dialect: sa.Dialect, name: str, listener: Listener) -> None:
    """
    Add an event listener to a dialect, unless it has that listener.

    An engine shares its dialect with the copies that `execution_options()` makes.
    """
    if (name, listener) in _added.get(dialect, ()):
        return
    with _listening:
        added = _added.setdefault(dialect, set())
        if (name, listener) not in added:
            listeners = _listeners(dialect, name)
            if name == "handle_error":  # ours goes first, because a listener that raises skips the rest
                listeners.parent_listeners = _Before(listener, listeners.parent_listeners)
            else:
                listeners.listeners = deque([*listeners.listeners, listener])
            dialect._has_events = True  # noqa: SLF001  # as event.listen does
            added.add((name, listener))


def protect_errors(engine: sa.Engine) -> None:
    """
    Let global `handle_error` listeners see this engine's errors, but not replace them.

    A listener on the engine could not restore an error: it runs after the global ones, and not at all if one raises.
    """
    listeners = _listeners(engine.dialect, "handle_error")
    global_listeners = listeners.parent_listeners
    listeners.parent_listeners = ()

    @sa.event.listens_for(engine, "handle_error")
    def notify(context: sa.engine.ExceptionContext) -> None:
        for listener in list(global_listeners):
            with suppress(Exception):
                listener(context)


def _listeners(target: Any, name: str) -> Any:
    return getattr(target.dispatch, name).for_modify(target.dispatch)


class _Before:
    """
    Iterates over one listener, and then over a live list of others.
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
