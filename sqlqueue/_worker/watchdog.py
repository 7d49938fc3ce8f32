"""
Ends a process in which no Python code runs any more, because a handler holds the GIL.
"""

from __future__ import annotations

import faulthandler
import threading

__all__ = ["Watchdog"]

STDERR = 2  # sys.stderr may have been replaced by something without a file descriptor


class Watchdog:
    """
    Prints the stacks of all threads and exits 1 unless it is reset in time. faulthandler does that in a C thread, without the GIL.

    Only a worker in the main thread owns its process. In any other thread this does nothing, and neither does it without `seconds`.
    """

    def __init__(self, seconds: float | None) -> None:
        self._seconds = seconds if threading.current_thread() is threading.main_thread() else None

    def reset(self) -> None:
        if self._seconds is not None:
            faulthandler.dump_traceback_later(self._seconds, exit=True, file=STDERR)

    def close(self) -> None:
        if self._seconds is not None:
            faulthandler.cancel_dump_traceback_later()
