"""
The settings and environment that a worker's services share.
"""

import random
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from sqlqueue._model.deliveries.outcomes import Outcome
from sqlqueue.events import WorkerEvent

from .process.child_process import Fork
from .wakeups import Wakeup

__all__ = ["Emit", "Environment", "Hosting", "Settings"]


class Hosting(NamedTuple):
    """
    What a command that owns the process adds to the options of its `Worker`.
    """

    fork: Fork | None = None
    """Without it, children are new interpreters."""
    ready_children: int = 0
    """How many children start with the worker. Others start when a job needs one."""
    max_child_jobs: int | None = None
    child_setup: object = None
    """The `setup` of each child's `Process`. It is pickled."""
    unwind_signal: int | None = None
    """Tells a child to end its task, which can then clean up before the kill."""
    in_main_thread: Callable[[Callable[[], Outcome]], Outcome] | None = None
    """Makes the calls of handlers that would run in a slot's thread."""
    owns_process: bool = False
    """The worker may tune and end the process, although it does not run in the main thread."""
    is_patient: bool = False
    """The worker waits for its database indefinitely."""
    priority_first: bool = False
    """A higher priority wins across the worker's queues."""


@dataclass(frozen=True, slots=True)
class Settings:
    """
    The options of a `Worker`, frozen when it starts.
    """

    name: str
    queues: tuple[str, ...]
    weights: Mapping[str, int]
    concurrency: int
    async_concurrency: int
    lease: float
    stop_when_empty: bool
    max_jobs: int | None
    max_time: float | None
    max_memory: int | None
    shutdown_timeout: float | None
    poll_max: float | None
    notify: bool
    force_listen: bool
    exit_on_stuck: bool
    isolated: bool
    max_child_memory: int | None
    hosting: Hosting
    waits_for_tables: bool

    @property
    def watchdog(self) -> float | None:
        """
        Seconds for which a handler may hold the GIL.
        """
        return self.lease if self.exit_on_stuck else None


class Environment(NamedTuple):
    """
    The clock, random numbers, wakeups and locks that the services use. A simulation has its own.
    """

    clock: Callable[[], float] = time.monotonic
    random: Callable[[], float] = random.random
    new_wakeup: Callable[[], Wakeup] = Wakeup
    # Looked up at each call, because gevent may replace threading.Lock later.
    new_lock: Callable[[], AbstractContextManager[object]] = lambda: threading.Lock()  # noqa: PLW0108  # see above


class Emit(Protocol):
    """
    Emits an event of this worker.
    """

    def __call__(self, kind: type[WorkerEvent], /, **fields: Any) -> None: ...
