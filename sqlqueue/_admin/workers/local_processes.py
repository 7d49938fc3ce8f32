"""
Tells whether a worker's process has ended, if it ran on this Linux host and in this container.
"""

import os
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

__all__ = ["has_ended", "own_identity"]

# Positions in /proc/PID/stat, after the name of the command.
STATE = 0
START_TIME = 19


class ProcessIdentity(TypedDict):
    scope: str
    """Equal for processes that see the same process ids and start times."""
    pid: int
    started: str


def own_identity() -> ProcessIdentity | None:
    with suppress(OSError):
        return {"scope": _scope(), "pid": os.getpid(), "started": _stat(os.getpid())[START_TIME]}
    return None


def has_ended(process: ProcessIdentity | None) -> bool:
    """
    Whether a process is certain to have ended.
    """
    if process is None or sys.platform != "linux":
        return False
    try:
        if process["scope"] != _scope():
            return False
        os.kill(process["pid"], 0)  # a missing file proves nothing: /proc may hide the processes of other users
        stat = _stat(process["pid"])
    except OSError as error:
        return isinstance(error, ProcessLookupError)
    return stat[STATE] == "Z" or stat[START_TIME] != process["started"]


def _scope() -> str:
    boot = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    parts = [socket.gethostname(), boot, os.readlink("/proc/self/ns/pid")]
    with suppress(FileNotFoundError):  # before Linux 5.6
        parts.append(os.readlink("/proc/self/ns/time"))
    return " ".join(parts)


def _stat(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].decode().split()
