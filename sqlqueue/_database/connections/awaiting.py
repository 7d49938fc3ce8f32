"""
SQLAlchemy's function that awaits from synchronous code, under whichever name it has.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from sqlalchemy.util import concurrency

__all__ = ["await_only"]

T = TypeVar("T")


# The old name is deprecated from SQLAlchemy 2.2 on.
await_only: Callable[[Awaitable[T]], T] = getattr(concurrency, "await_", None) or concurrency.await_only
