"""
Lets an asyncio task that anyio has cancelled wait for work that must not be left half done.
"""

import sys
from contextlib import AbstractContextManager, nullcontext

__all__ = ["anyio_shield"]


def anyio_shield() -> AbstractContextManager[object]:
    """
    A block that anyio does not cancel. `Task.cancel` still interrupts it.

    Without this shield, anyio would cancel again in each pass of the loop, and keep a core busy.
    """
    anyio = sys.modules.get("anyio")
    return nullcontext() if anyio is None else anyio.CancelScope(shield=True)
