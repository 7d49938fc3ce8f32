"""
Messages between a process and a child that it has started.
"""

import contextlib
import pickle
import select
import socket
import struct
from typing import Any

__all__ = ["Channel"]

HEADER = struct.Struct("!Q")
READ_SIZE = 64 * 1024


class Channel:
    """
    Pickled messages over a private socket pair.

    Unlike with `multiprocessing.Connection`, a timeout also holds if the peer freezes in the middle of a message.
    """

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(True)  # whatever the application has set as the default timeout
        self._socket = end
        self._buffer = bytearray()
        self._poll = select.poll()
        self._poll.register(end, select.POLLIN)

    def send(self, message: object) -> None:
        """
        Send a message. If the peer is gone, it is dropped, and the next `receive` raises.
        """
        data = pickle.dumps(message, pickle.HIGHEST_PROTOCOL)
        try:
            self._socket.sendall(HEADER.pack(len(data)) + data)
        except ConnectionError:
            return

    def receive(self, timeout: float | None = None) -> Any:
        """
        Return the next message, or None after `timeout` seconds of silence.

        Raises:
            EOFError: the peer is gone, and all of its messages have been read.
        """
        buffer = self._buffer
        while True:
            if len(buffer) >= HEADER.size:
                end = HEADER.size + HEADER.unpack_from(buffer)[0]
                if len(buffer) >= end:
                    break
            if timeout is not None and not self._poll.poll(timeout * 1000):
                return None
            try:
                data = self._socket.recv(READ_SIZE)
            except ConnectionError:
                data = b""
            if not data:
                raise EOFError
            buffer += data
        message = buffer[HEADER.size : end]
        del buffer[:end]
        return pickle.loads(message)

    def stop_receiving(self) -> None:
        """
        Treat the peer as gone after what it has sent so far.
        """
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()
