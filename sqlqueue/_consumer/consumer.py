"""
The parts that claim and settle for one worker, or for a loop of the application's own.
"""

import os
import re
import socket
import time
from collections.abc import Callable
from functools import partial

from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._features.waiting.locked_keys import LockedKeys
from sqlqueue._features.waiting.old_snapshots import SnapshotWatch
from sqlqueue._features.waiting.throttles.timers import TimerSet
from sqlqueue._lifecycle.transition import Transition
from sqlqueue._model.deliveries.grace import Grace, no_grace
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._model.telemetry.event_bus import Listeners

from .finding.finder import Finder
from .job_source import JobSource
from .outcome_writer import OutcomeWriter
from .repairs import Repairs

__all__ = ["Consumer", "host_name"]


class Consumer:
    """
    Builds the parts that claim and settle, and the state that they share.

    Args:
        clock: monotonic, in seconds.
    """

    def __init__(
        self,
        database: QueueDatabase,
        registry: Registry,
        listeners: Listeners,
        clock: Callable[[], float] = time.monotonic,
        grace: Grace = no_grace,
    ) -> None:
        finder = Finder(database, registry.backed_off_queues, clock)
        self.finder = finder
        locked = LockedKeys(database, clock)
        self.locked = locked
        watch = SnapshotWatch()
        self.watch = watch
        timer_set = TimerSet(registry, clock)
        self.timer_set = timer_set
        transition = partial(
            Transition, tables=database.tables, registry=registry, locked=locked, watch=watch, grace=grace
        )
        repairs = Repairs(database, finder, locked, watch, timer_set, grace)
        self.repairs = repairs
        self.writer = OutcomeWriter(database, registry, transition, listeners, clock, finder, locked, repairs)
        self.source = JobSource(database, transition, listeners, clock, finder, locked, repairs, self.writer, timer_set)


def host_name() -> str:
    """
    This process as `hostname:pid`, for display only. Tokens decide who holds a job, never this name.
    """
    host = re.sub(r"[^A-Za-z0-9_.-]", "-", socket.gethostname())[:120]
    return f"{host}:{os.getpid()}"
