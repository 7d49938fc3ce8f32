"""
Patches to the classes through which every engine of the process checks out its connections.
"""

from collections.abc import Callable
from functools import cache
from typing import Any

import sqlalchemy as sa

__all__ = ["wrap_async_pools", "wrap_checkouts"]

type Decorator = Callable[[Callable[..., Any]], Callable[..., Any]]


@cache
def wrap_checkouts(wrap: Decorator) -> None:
    """
    Decorate `Engine.raw_connection`, once.

    A pool's listeners use raw cursors, and no event surrounds them: `engine_connect` fires only after a checkout has
    succeeded. The class is patched because `execution_options()` creates further engines.
    """
    sa.Engine.raw_connection = wrap(sa.Engine.raw_connection)  # type: ignore[method-assign]


@cache
def wrap_async_pools(wrap: Decorator) -> None:
    """
    Decorate the methods with which an async pool hands out and drops its connections, once.

    No event fires before a pool waits or pings. The class is patched because a handler may use any engine.
    """
    pool_class: Any = sa.AsyncAdaptedQueuePool
    pool_class.connect = wrap(pool_class.connect)
    pool_class.dispose = wrap(pool_class.dispose)
    if (invalidate := getattr(pool_class, "_invalidate", None)) is not None:
        pool_class._invalidate = wrap(invalidate)  # noqa: SLF001  # drops all connections after a disconnect
