"""
Starts the package's background threads.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

__all__ = ["start_thread"]


def start_thread(name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
    """
    Start a thread that does not keep the process alive.
    """
    thread = threading.Thread(target=work, args=arguments, name=name, daemon=True)
    thread.start()
    return thread
