"""
The parts that claim and settle for one worker, or for a loop of the application's own.
"""

from __future__ import annotations

import os
import re
import socket
import time
from collections.abc import Callable

from .._database.queue_database import QueueDatabase
from .._jobs.registry import Registry
from .._telemetry.event_bus import Listeners
from .._waiting.locked_keys import LockedKeys
from .job_source import JobSource
from .lanes import LaneCache
from .outcome_writer import OutcomeWriter
from .repairs import Repairs

__all__ = ["Consumer", "host_name"]


class Consumer:
    """
    Wires the parts around one lane cache.

    Args:
        clock: monotonic, in seconds.
    """

    def __init__(
        self, database: QueueDatabase, registry: Registry, listeners: Listeners, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.lanes = lanes = LaneCache(database.tables, registry.held_queues, clock)
        self.locked = locked = LockedKeys(database, clock)
        self.repairs = repairs = Repairs(database, lanes, locked)
        self.writer = OutcomeWriter(database, registry, listeners, clock, lanes, locked, repairs)
        self.source = JobSource(database, registry, listeners, clock, lanes, locked, repairs, self.writer)


def host_name() -> str:
    """
    Host and process, for people who look at rows. Ownership rests on tokens, never on this name.
    """
    host = re.sub(r"[^A-Za-z0-9_.-]", "-", socket.gethostname())[:120]
    return f"{host}:{os.getpid()}"
