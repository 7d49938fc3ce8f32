"""
Restores the terminal after a worker has ended while a job was waiting at a debugger's prompt.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

__all__ = ["restoring_terminal"]

STDIN = 0


@contextmanager
def restoring_terminal() -> Iterator[None]:
    """
    Restore the terminal after the block. pdb turns echo off at its prompt, and a thread cut short leaves it off.
    """
    if sys.platform == "win32" or not os.isatty(STDIN):
        yield
        return
    import termios

    settings = termios.tcgetattr(STDIN)
    try:
        yield
    finally:
        if "pdb" in sys.modules and not _is_in_background():
            with suppress(termios.error):  # the terminal has gone
                termios.tcsetattr(STDIN, termios.TCSANOW, settings)


def _is_in_background() -> bool:
    """
    Whether this process is in the shell's background, where changing the terminal would suspend it.
    """
    try:
        return os.tcgetpgrp(STDIN) != os.getpgrp()
    except OSError:  # a supervised worker has a session of its own
        return False
