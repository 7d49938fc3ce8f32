"""
Timeouts after gevent's `patch_all()`, when the worker's threads are greenlets, in which Python cannot raise an
exception.
"""

import sys
import time
from collections.abc import Callable
from typing import Any

from sqlqueue.errors import JobTimeout

from .timeouts import BUSY_PAUSE, Watch, format_stack, frames_from

__all__ = ["GEVENT_LIMITS", "GreenletWatch", "threads_are_greenlets"]

GEVENT_LIMITS = (
    "gevent has patched threading: while a handler computes or blocks in a C library, "
    "timeouts do not fire, leases are not renewed and no other job runs",
    "isolate such jobs, or do not call patch_all() in workers",
)


def threads_are_greenlets() -> bool:
    return "gevent.monkey" in sys.modules and bool(sys.modules["gevent.monkey"].is_module_patched("threading"))


class GreenletWatch(Watch):
    """
    Raises JobTimeout in the greenlet of a handler, once, where it waits.
    """

    def run[T](self, call: Callable[[], T]) -> T:
        self._gevent: Any = sys.modules["gevent"]
        self._greenlet = self._gevent.getcurrent()
        self._loop = self._gevent.get_hub().loop
        self._may_raise = True
        self._shields = 0
        self.start()
        try:
            return call()
        except JobTimeout as error:
            error.args = error.args or (self.text,)  # a checkout raises it without a text
            raise
        finally:
            self._may_raise = False
            self.stop()

    def shielded[**P, T](self, call: Callable[P, T]) -> Callable[P, T]:
        """
        Wrap a call so that the timeout cannot interrupt it, for sqlqueue's own work in the handler's greenlet.
        """

        def call_shielded(*args: P.args, **kwargs: P.kwargs) -> T:
            if self._gevent.getcurrent() is not self._greenlet:
                return call(*args, **kwargs)
            time.sleep(0)  # yield to the greenlet that enforces timeouts: the handler may yield nowhere else
            if self.fired and self._may_raise and not self._must_wait():
                self._may_raise = False
                raise self.error(self.text)
            self._shields += 1
            try:
                return call(*args, **kwargs)
            finally:
                self._shields -= 1

        return call_shielded

    def was_raised_here(self) -> bool:
        return self.fired and not self._may_raise and self._gevent.getcurrent() is self._greenlet

    def interrupt(self) -> bool:
        self.fired = True
        self._loop.run_callback_threadsafe(self._throw)  # only the hub may switch to another greenlet
        return True

    def stack(self) -> str:
        return format_stack(frames_from(self._greenlet.gr_frame))

    def _must_wait(self) -> bool:
        return bool(self._shields) or self.is_held

    def _throw(self) -> None:
        if self._may_raise and self._must_wait():
            self._loop.timer(BUSY_PAUSE).start(self._throw)
        elif self._may_raise:
            self._may_raise = False
            self._greenlet.throw(self.error(self.text))
