"""
Adds event listeners to an engine of the application's while it is in use.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from weakref import WeakKeyDictionary

import sqlalchemy as sa
from sqlalchemy import event

__all__ = ["listen_once"]

_listening = threading.Lock()
_added: WeakKeyDictionary[sa.Dialect, set[tuple[str, object]]] = WeakKeyDictionary()  # event.contains() is too slow for every push


def listen_once(dialect: sa.Dialect, name: str, listener: Callable[..., object]) -> None:
    """
    Add a listener unless it is there already. An engine shares its dialect with the copies that `execution_options()` makes.
    """
    if (name, listener) in _added.get(dialect, ()):
        return
    # SQLAlchemy fails when two threads do this at once.
    with _listening:
        event.listen(dialect, name, listener)  # which ignores a duplicate
        _added.setdefault(dialect, set()).add((name, listener))


def _reset_lock() -> None:
    global _listening  # noqa: PLW0603  # a thread that the child does not have may hold it
    _listening = threading.Lock()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_reset_lock)
