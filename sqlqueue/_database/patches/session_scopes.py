"""
Makes an `async_scoped_session` return the job's session to the code that its handler calls.

Applications often scope sessions by request. Outside a request, their `scopefunc` raises or gives all jobs the same
scope, so one job would write in the transaction of another. The public `registry.set` calls that function too. So it is
wrapped: inside a job the scope includes the job, and elsewhere it is unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session

__all__ = ["registered"]

_job: ContextVar[object] = ContextVar("sqlqueue_session_scope", default=None)


class _JobScope:
    def __init__(self, original: Callable[[], object]) -> None:
        self._original = original

    def __call__(self) -> object:
        if (job := _job.get()) is None:
            return self._original()
        try:
            return job, self._original()
        except Exception:  # there is no request
            return job


@contextmanager
def registered(scoped: async_scoped_session[Any], session: AsyncSession) -> Iterator[None]:
    """
    Make `scoped` return this session inside the block.
    """
    registry = scoped.registry
    if not isinstance(registry.scopefunc, _JobScope):
        registry.scopefunc = _JobScope(registry.scopefunc)
    before = _job.get()
    _job.set(object())
    scope = registry.scopefunc()  # the handler may change what it returns
    registry.registry[scope] = session
    try:
        yield
    finally:
        registry.registry.pop(scope, None)
        _job.set(before)
