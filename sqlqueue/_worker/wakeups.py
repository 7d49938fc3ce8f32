"""
Wakes a service before its next pass is due.
"""

import contextlib
import math
import socket
import weakref

__all__ = ["SocketWakeup", "Wakeup"]


class Wakeup:
    """
    A flag that any thread may set to wake a service, which clears it at the start of a pass.
    """

    is_set = False

    def set(self) -> None:
        self.is_set = True

    def clear(self) -> bool:
        """
        Clear the flag, and return whether it was set.
        """
        if not self.is_set:
            return False
        self.is_set = False
        return True


class SocketWakeup(Wakeup):
    """
    A wakeup that a thread can block on. It is a socket, because the claimer also waits on a database connection.
    """

    def __init__(self) -> None:
        self.socket, self._sender = socket.socketpair()
        self._sender.setblocking(False)
        weakref.finalize(self, self.socket.close)
        weakref.finalize(self, self._sender.close)

    def set(self) -> None:
        if not self.is_set:
            self.is_set = True
            with contextlib.suppress(BlockingIOError):  # a busy service has not slept for long, and has unread bytes
                self._sender.send(b".")

    def wait(self, timeout: float) -> None:
        """
        Sleep until `set` is called, at most `timeout` seconds. It may end early.
        """
        self.socket.settimeout(None if timeout == math.inf else timeout)
        with contextlib.suppress(OSError):  # the wait has timed out
            self.socket.recv(4096)
