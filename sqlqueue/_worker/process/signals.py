"""
Process-wide settings while a worker runs in the main thread: signal handlers, the garbage collector and the GIL.
"""

import contextlib
import ctypes
import gc
import math
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from queue import SimpleQueue
from typing import Any

__all__ = ["SHOW_STACKS", "SigtermCopies", "in_main_thread", "is_unused", "tuned_interpreter"]

NAMES = ("SIGTERM", "SIGINT", "SIGQUIT", "SIGBREAK")  # not every system has all
SHOW_STACKS: int | None = getattr(signal, "SIGUSR1", None)
COPY_WITHIN = 3.0
"""In seconds. supervisord takes up to one to pass a signal on, and longer on a busy host."""
SWITCH_INTERVAL = 0.0005
DEFAULT_SWITCH_INTERVAL = 0.005

_before: dict[int, Any] = {}
"""The program's own handlers, by signal, while a worker has others."""
_forking = threading.local()


class SigtermCopies:
    """
    Recognizes a duplicate SIGTERM.

    systemd and Heroku signal every process of a service, and a launcher such as `uv run` passes its own signal on.
    """

    def __init__(self) -> None:
        self._original_at = -math.inf

    def is_copy(self, number: int) -> bool:
        """
        Whether this is a SIGTERM that closely follows another. Call it once for each signal.
        """
        if number != signal.SIGTERM:
            return False
        now = time.monotonic()
        if now - self._original_at < COPY_WITHIN:
            return True
        self._original_at = now
        return False


@contextlib.contextmanager
def in_main_thread(signals: SimpleQueue[int | None]) -> Iterator[None]:
    """
    Put termination signals and `SHOW_STACKS` into a queue, and tune the interpreter.

    Outside the main thread all of this is left to the program.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    numbers = [getattr(signal, name) for name in NAMES if hasattr(signal, name)]
    hangup = getattr(signal, "SIGHUP", None)
    # SIGHUP is left alone under nohup, or if the program handles it.
    if hangup is not None and signal.getsignal(hangup) is signal.SIG_DFL:
        numbers.append(hangup)
    received: list[int] = []
    copies = SigtermCopies()

    def handle(number: int, frame: object) -> None:
        # It runs between two bytecodes of this thread, perhaps inside a lock, so it does nothing else.
        if copies.is_copy(number):
            return
        received.append(number)
        # A hangup never counts towards a second signal: a terminal that closes sends two, and systemd may send one with
        # SIGTERM.
        if len(received) == 1 or (number != hangup and len(received) - received.count(hangup or 0) > 1):
            signals.put(number)

    for number in numbers:
        _before[number] = signal.signal(number, handle)
    if SHOW_STACKS is not None and is_unused(SHOW_STACKS):
        _before[SHOW_STACKS] = signal.signal(SHOW_STACKS, lambda number, frame: signals.put(number))
    try:
        with tuned_interpreter():
            yield
    finally:
        _restore()


@contextlib.contextmanager
def tuned_interpreter() -> Iterator[None]:
    """
    Tune the garbage collector and the GIL's switch interval, unless the application has configured them.
    """
    with contextlib.ExitStack() as undo:
        if not gc.get_freeze_count():
            # Otherwise the collector keeps scanning all modules of the application, which takes a fifth of the time of
            # a worker with short jobs.
            gc.freeze()
            undo.callback(gc.unfreeze)
        if sys.getswitchinterval() == DEFAULT_SWITCH_INTERVAL:
            # A claim and a settlement wait for three answers of the database each. If each handler thread holds the GIL
            # for 5 ms, two workers with short jobs starve while their slots are busy.
            sys.setswitchinterval(SWITCH_INTERVAL)
            undo.callback(sys.setswitchinterval, DEFAULT_SWITCH_INTERVAL)
        yield


def is_unused(number: int) -> bool:
    """
    Whether a signal has no handler. `signal.getsignal` misses those of C code, as from `faulthandler.register`.
    """
    handler_of = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_int)(("PyOS_getsig", ctypes.pythonapi))
    return handler_of(number) is None  # SIG_DFL


def _restore() -> None:
    while _before:
        number, handler = _before.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


# The child of a handler that forks gets the program's own signal handlers. Signals are blocked until it has them, as
# one that came earlier would be lost, and its sender may be waiting for the child to exit.


def _before_fork() -> None:
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, list(_before)) if _before else None


def _after_fork() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _after_fork_in_child() -> None:
    _restore()
    _after_fork()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_after_fork_in_child)
