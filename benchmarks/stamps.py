"""
When which job was started: written by the handlers of all contestants, read by the benchmark. Standard library only.
"""

import itertools
import mmap
import os
import struct
import time
from pathlib import Path

RECORD = struct.Struct("<qd")
CAPACITY = 300_000
AT_ONCE = 20_000


class Stamps:
    """
    What the handler calls. Cheap, and safe from several threads: a number from the counter is one thread's alone.
    """

    def __init__(self, folder: Path) -> None:
        self._open(folder)
        os.register_at_fork(after_in_child=lambda: self._open(folder))  # each process of a prefork pool needs its own file

    def _open(self, folder: Path) -> None:
        with (folder / f"{os.getpid()}.stamps").open("w+b") as file:
            file.truncate(RECORD.size * CAPACITY)
            self._memory = mmap.mmap(file.fileno(), RECORD.size * CAPACITY)
        self._places = itertools.count()

    def __call__(self, number: int) -> None:
        RECORD.pack_into(self._memory, RECORD.size * next(self._places), number, time.time())


def _is_written(stamp: tuple[int, float]) -> bool:
    """The exponent of the time is written last. Without it, the time would be almost zero."""
    return stamp[1] > 1e9


class Reader:
    """
    The stamps of all processes that write into a folder.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.found: list[tuple[int, float]] = []
        self._read: dict[Path, int] = {}

    def count(self) -> int:
        for path in self.folder.glob("*.stamps"):
            with path.open("rb") as file:
                file.seek(RECORD.size * self._read.get(path, 0))
                new = list(itertools.takewhile(_is_written, RECORD.iter_unpack(file.read(RECORD.size * AT_ONCE))))
            self.found += new
            self._read[path] = self._read.get(path, 0) + len(new)
        return len(self.found)
