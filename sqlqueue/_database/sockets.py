"""
The TCP socket under a driver's connection.
"""

import os
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

__all__ = ["SILENCE", "bytes_moved", "enable_keepalive", "retransmissions", "shut_down"]

SILENCE = 30
"""
Seconds after which the other end of a connection is taken for dead.

A host that loses its power closes none, and servers keep the locks of its transaction for hours.
"""
SEND_TIMEOUT = SILENCE * 1000 - 1  # milliseconds. The odd value tells our setting from the application's
# Offsets in Linux's struct tcp_info.
RETRANSMISSIONS = 2  # tcpi_retransmits
BYTE_COUNTERS = slice(120, 136)  # tcpi_bytes_acked and tcpi_bytes_received


def enable_keepalive(connection: Any, *, limits_sending: bool = True) -> None:
    """
    Enable TCP keepalive, so that a connection is closed after half a minute of unanswered probes.

    A server that is busy with a statement still answers. The application's own settings are kept.

    Args:
        limits_sending: also close it if no data can be sent for so long. That happens to a healthy `executemany` too,
            while it waits for a lock.
    """
    if sys.platform != "linux":
        return
    options = {socket.TCP_KEEPIDLE: SILENCE // 3, socket.TCP_KEEPINTVL: 5, socket.TCP_KEEPCNT: 4}
    options[socket.TCP_USER_TIMEOUT] = SEND_TIMEOUT if limits_sending else 0
    with suppress(OSError), _duplicate(connection) as own:
        if own.family == socket.AF_UNIX:
            return
        if own.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) in (0, SEND_TIMEOUT):
            own.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in options.items():
                own.setsockopt(socket.IPPROTO_TCP, option, value)


def bytes_moved(connection: Any) -> bytes | None:
    """
    A value that changes whenever the connection sends or receives data. None where the system does not tell.
    """
    return _tcp_info(connection)[BYTE_COUNTERS] or None


def retransmissions(connection: Any) -> int:
    """
    The number of consecutive TCP retransmissions. A server that merely does not read causes none.
    """
    info = _tcp_info(connection)
    return info[RETRANSMISSIONS] if info else 0


def _tcp_info(connection: Any) -> bytes:
    if sys.platform == "linux":
        with suppress(OSError), _duplicate(connection) as own:
            return own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, BYTE_COUNTERS.stop)
    return b""


def shut_down(connection: Any) -> bool:
    """
    Shut a connection's socket down from any thread, so that its driver raises. Returns False if it has no open socket.

    On Windows it does nothing, because a shutdown does not wake the driver's thread there.
    """
    if sys.platform == "win32":
        return False
    with suppress(OSError), _duplicate(connection) as own:
        own.shutdown(socket.SHUT_RDWR)
        return True
    return False


@contextmanager
def _duplicate(connection: Any) -> Iterator[socket.socket]:
    """
    A duplicate of the driver's socket, which can be closed without closing the original.

    Raises:
        OSError: the connection is closed, or its driver is unknown.
    """
    descriptor = _descriptor(connection)
    # With this type, Python leaves the blocking flag alone under socket.setdefaulttimeout(). A duplicate shares it with
    # the original.
    with socket.socket(type=socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0), fileno=os.dup(descriptor)) as own:
        if _descriptor(connection) != descriptor:  # it was closed meanwhile, and the number may be another file's
            raise OSError("the connection is closed")
        yield own


def _descriptor(connection: Any) -> int:
    driver = getattr(connection, "driver_connection", connection)  # inside the adapter for asyncio
    try:
        # asyncpg and asyncmy have a transport, aiomysql a writer, PyMySQL and pg8000 a socket, the others `fileno`.
        transport = getattr(driver, "_transport", None) or getattr(driver, "_writer", None)
        if transport is not None:
            return int(transport.get_extra_info("socket").fileno())
        return int((getattr(driver, "_usock", None) or getattr(driver, "_sock", None) or driver).fileno())
    except Exception as error:  # each driver has its own way to say that it is closed
        raise OSError("the connection has no socket") from error
