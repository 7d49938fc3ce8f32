"""
The application of test_fleet.py: a job that notes when and where it has started.
"""

from __future__ import annotations

import os
import time

from sqlqueue import JobContext, Queue

queue = Queue(prefix="chaos_", max_attempts=1000)


@queue.job(name="note")
def note(context: JobContext, journal: str) -> None:
    descriptor = os.open(journal, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(descriptor, f"{context.id} {time.time()} {os.getpid()}\n".encode())
    os.close(descriptor)
    time.sleep(0.05)
