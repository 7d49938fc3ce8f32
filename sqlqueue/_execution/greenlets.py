"""
Synchronous code that awaits, through the greenlets behind SQLAlchemy's `run_sync`. It lets one function serve plain and async handlers.
"""

from __future__ import annotations

import sys

from sqlalchemy.util.concurrency import greenlet_spawn, in_greenlet

from .._database.connections.awaiting import await_only

__all__ = ["await_only", "can_await", "greenlet_spawn"]


def can_await() -> bool:
    """
    Whether this code was called through `greenlet_spawn`, so that it may use `await_only`.
    """
    return sys.modules.get("greenlet") is not None and in_greenlet()  # greenlet is optional
