"""
Starts the package's background threads, and reads where threads are.
"""

from __future__ import annotations

import gc
import operator
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import cast

__all__ = ["innermost_frames", "start_thread"]


def start_thread(name: str, work: Callable[..., object], *arguments: object) -> threading.Thread:
    """
    Start a thread that does not keep the process alive.
    """
    thread = threading.Thread(target=work, args=arguments, name=name, daemon=True)
    thread.start()
    return thread


def innermost_frames() -> dict[int, FrameType]:
    """
    The frame that each thread is running, by the thread's id.
    """
    read = sys._current_frames  # noqa: SLF001  # documented by Python
    if sys.version_info >= (3, 12) or not gc.isenabled():
        return read()
    # In Python 3.11, a garbage collection inside that call can deadlock the interpreter:
    # https://github.com/python/cpython/issues/106883
    # `map` runs no bytecode between these calls, so a second thread cannot enable the collector in between.
    _, frames, _ = map(operator.call, [gc.disable, read, gc.enable])
    return cast("dict[int, FrameType]", frames)
