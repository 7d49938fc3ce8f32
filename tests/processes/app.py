"""
Jobs that hang, crash and run for long. They report through files in the current directory.
"""

from __future__ import annotations

import ctypes
import os
import re
import resource
import signal
import time
from pathlib import Path

from sqlqueue import Queue
from sqlqueue.events import JobProcessed

queue = Queue()


def note(name: str, value: object = None) -> None:
    with open(f"{name}.notes", "a") as file:
        file.write(f"{os.getpid() if value is None else value}\n")


def await_file(name: str) -> None:
    while not Path(name).exists():
        time.sleep(0.01)


@queue.on(JobProcessed)
def note_done(event: JobProcessed) -> None:
    note("done", event.name)


@queue.job(name="mail")
def mail() -> None:
    note("mail")


@queue.job(name="wait")
def wait() -> None:
    note("wait")
    await_file("go")


@queue.job(name="regex", timeout=2)
def regex() -> None:
    signal.alarm(120)  # whatever becomes of the test, this process does not spin for ever
    note("regex")
    re.match(r"(a+)+$", "a" * 60 + "b")


@queue.job(name="hold_gil")
def hold_gil() -> None:
    """Like the regex, without using a core."""
    note("hold_gil")
    ctypes.PyDLL(None).sleep(120)


@queue.job(name="segfault")
def segfault() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    ctypes.string_at(0)
