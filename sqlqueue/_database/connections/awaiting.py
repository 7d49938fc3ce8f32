"""
SQLAlchemy's function that awaits from synchronous code, under whichever name it has.
"""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Protocol, TypeVar

from sqlalchemy.util import concurrency

__all__ = ["await_only"]

T = TypeVar("T")


class _Await(Protocol):
    def __call__(self, awaitable: Awaitable[T], /) -> T: ...


await_only: _Await = getattr(concurrency, "await_", None) or concurrency.await_only  # the old name is deprecated from 2.2 on
