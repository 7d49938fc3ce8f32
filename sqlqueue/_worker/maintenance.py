"""
Periodic work: the worker's heartbeat, expired keys, and the rows of workers that were killed.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable

import sqlalchemy as sa

from .._admin.pruning import prune_failed, prune_finished, prune_statistics
from .._admin.workers import delete_dead_workers, deregister_worker, register_worker, write_heartbeat
from .._consumer.consumer import Consumer
from .._database.controls import delete_old_controls
from .._database.queue_database import QueueDatabase
from .._finished.statistics import write_tallies
from .._schedules.declared_rows import delete_old_schedules
from .._telemetry.logs import log
from .._telemetry.tracing import untraced
from .._unique.freeing import LONGEST_AGO
from .._waiting.cancelled import delete_ended_leases
from .._workflows.batches import delete_old_batches
from .in_flight import InFlight
from .outages import REMINDER, first_line
from .repairer import Repairer
from .settings import Settings
from .steering import Steering
from .wakeups import ChangeListener

__all__ = ["Maintenance"]

STEERING, HEARTBEAT, CLEANING = 1.0, 10.0, 60.0  # seconds between two runs of a task
REPAIR = 1.0
STATISTICS, PRUNING = 10.0, 10.0
STEP_PAUSE = 0.02  # between two steps of a task, so that others get at SQLite's write lock
MAX_LISTED = 100

Task = tuple[str, float, Callable[[], bool | None]]
"""Its name in the log, the seconds between two runs, and the function. It returns True if it has more to do at once."""


class Maintenance:
    """
    Registers the worker, and runs each of a list of tasks at its interval, also while all slots are busy.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        database: QueueDatabase,
        consumer: Consumer,
        in_flight: InFlight,
        listener: ChangeListener,
        steering: Steering,
        keep_failed: float | None,
    ) -> None:
        self._settings = settings
        self._database = database
        self._consumer = consumer
        self._in_flight = in_flight
        self._listener = listener
        self._expired_since = LONGEST_AGO
        self._logged: dict[str, float] = {}
        """When the failure of a task was logged the last time."""
        self._steering: Task = ("steering", STEERING, steering.run)
        self._tasks: list[Task] = [
            ("heartbeat", HEARTBEAT, self._write_heartbeat),
            ("expired keys", CLEANING, self._delete_expired_keys),
            ("dead workers", CLEANING, lambda: self._write(delete_dead_workers)),
            ("repair", REPAIR, Repairer(consumer, listener.wakeup.set).run),
            ("leases of cancelled jobs", CLEANING, lambda: self._write(delete_ended_leases)),
            ("history", STATISTICS, self._write_history),
            ("old history", CLEANING, lambda: prune_statistics(database)),
            ("old finished jobs", PRUNING, lambda: prune_finished(database)),
            ("old batches", CLEANING, lambda: self._write(delete_old_batches)),
            ("old controls", CLEANING, lambda: self._write(delete_old_controls)),
            ("old schedules", CLEANING, lambda: self._write(delete_old_schedules)),
        ]
        if keep_failed is not None:
            self._tasks.append(("old failed jobs", PRUNING, lambda: prune_failed(database, keep_failed)))

    def run(self, stop: threading.Event) -> None:
        """
        Run the tasks until `stop` is set, and deregister the worker then.
        """
        # Pauses and cancellations must take effect within two seconds, and the other tasks can wait longer than that for a lock.
        steering = threading.Thread(target=self._repeat, args=([self._steering], stop), name="sqlqueue-steer", daemon=True)
        steering.start()
        self._repeat(self._tasks, stop)
        self._attempt("history", self._write_history)
        self._attempt("deregister", lambda: self._write(deregister_worker, self._settings.name))
        steering.join()

    @untraced()
    def _repeat(self, tasks: list[Task], stop: threading.Event) -> None:
        # At random moments, so that workers that are started together do not all do the same at the same time.
        due = [time.monotonic() + every * random.random() for _, every, _ in tasks]
        while not stop.wait(max(min(due) - time.monotonic(), 0.0)):
            number = due.index(min(due))
            name, every, task = tasks[number]
            has_more = self._attempt(name, task)
            due[number] = time.monotonic() + (STEP_PAUSE if has_more else every * (0.75 + random.random() / 2))

    def steer_faster(self) -> None:
        """
        For workers with isolated jobs, which a cancellation kills within a second. Call it before `run`.
        """
        name, every, task = self._steering
        self._steering = name, every / 2, task

    def register(self) -> None:
        """
        Insert the worker's row.
        """
        self._attempt("register", lambda: self._write(register_worker, self._settings.name, self._settings.queues))

    def _write_heartbeat(self) -> None:
        """
        Say that the worker is alive, and what it runs. If others took it for dead, it registers again.
        """
        settings = self._settings
        started = sorted((held.started, held.label) for held in self._in_flight.running() if held.started is not None)
        running = dict(label for _, label in started[:MAX_LISTED])

        def write(connection: sa.Connection) -> None:
            tables = self._database.tables
            if not write_heartbeat(connection, tables, settings.name, running, self._in_flight.counts.total()):
                register_worker(connection, tables, settings.name, settings.queues, asleep=self._listener.is_idle)

        self._database.write(write)

    def _write_history(self) -> None:
        if recent := self._in_flight.take_recent():
            try:
                self._write(write_tallies, recent)
            except Exception:
                self._in_flight.return_recent(recent)
                raise

    def _delete_expired_keys(self) -> None:
        self._expired_since = self._consumer.sweep_keys(self._expired_since)

    def _write(self, operation: Callable[..., None], *arguments: object) -> None:
        database = self._database
        database.write(lambda connection: operation(connection, database.tables, *arguments))

    def _attempt(self, name: str, task: Callable[[], bool | None]) -> bool:
        """
        Run a task that can wait when it fails. The claimer and the settler log errors that matter.
        """
        try:
            return task() is True
        except Exception as error:
            if time.monotonic() - self._logged.get(name, -REMINDER) >= REMINDER:  # some tasks run every second
                self._logged[name] = time.monotonic()
                log.info("maintenance: %s: %s", name, first_line(error))
            return False
