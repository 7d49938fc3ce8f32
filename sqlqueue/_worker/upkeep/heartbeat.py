"""
The worker's row: that it is alive, what it runs, and whether it can do its work.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from sqlqueue._admin.workers.worker_descriptions import delete_description, describe_worker, store_description
from sqlqueue._admin.workers.worker_rows import (
    deregister_worker,
    has_other_workers,
    register_worker,
    report_stopping,
    report_trouble,
    write_heartbeat,
)
from sqlqueue._database.connections.watching import abandoned_marks
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.jobs.registry import Registry
from sqlqueue._worker.idle.change_listener import ChangeListener
from sqlqueue._worker.outages import OutageMonitor
from sqlqueue._worker.pipeline.in_flight import InFlight
from sqlqueue._worker.settings import Settings

__all__ = ["MAX_LISTED", "Heartbeat"]

MAX_LISTED = 100


@dataclass(eq=False)
class Heartbeat:
    """
    Keeps the worker's row up to date.

    It needs a thread of its own: if it stops, other workers end the transactions of this one's jobs.
    """

    _settings: Settings
    _database: QueueDatabase
    _registry: Registry
    _in_flight: InFlight
    _listener: ChangeListener
    _outages: OutageMonitor
    _stop_reason: Callable[[], str | None]
    is_alone: bool = False
    """No other worker had a row when this one registered."""
    _has_reported: bool = False
    _has_reported_stopping: bool = False
    _description: str | None = None

    def register(self) -> None:
        settings = self._settings
        tables = self._database.tables
        abandoned_marks.discard((settings.name, self._database.shard))
        self._database.change(register_worker, settings.name, settings.queues)
        find_others = partial(has_other_workers, tables=tables, name=settings.name)
        self.is_alone = not self._database.read(find_others, autocommit=True)
        self._describe()

    def deregister(self) -> None:
        # Do this first: once the row is gone, no other worker would end the sessions that this one's jobs have lost.
        self._database.end_lost_sessions()
        name = self._settings.name
        mark = (name, self._database.shard)
        abandoned_marks.add(mark)
        self._database.change(deregister_worker, name)
        abandoned_marks.discard(mark)
        if self._has_reported_stopping:
            self._database.change(report_stopping, name, None)
        if self._description is not None:
            self._database.change(delete_description, name)

    def beat(self) -> None:
        """
        Write a heartbeat. If other workers took this one for dead and deleted its row, register again.
        """
        self._database.shrink_pools()
        settings = self._settings
        tables = self._database.tables
        started = [(held.started, held.delivery) for held in self._in_flight.running() if held.started is not None]
        started.sort(key=lambda run: (run[0], run[1].id))
        running = [(job.id, job.name, job.clock() - start) for start, job in started[:MAX_LISTED]]

        ended = self._in_flight.counts.total()
        beat = partial(write_heartbeat, tables=tables, name=settings.name, running=running, ended=ended)
        if not self._database.write(beat, maybe_applied=lambda: None, autocommit=True):  # it can be repeated
            idle = self._listener.idle
            register = partial(register_worker, tables=tables, name=settings.name, queues=settings.queues, idle=idle)
            self._database.write(register, maybe_applied=lambda: None)
        trouble = self._outages.lasting
        if trouble is not None or self._has_reported:
            self._has_reported = True
            self._database.change(report_trouble, settings.name, trouble)
            self._has_reported = trouble is not None
        if running and (reason := self._stop_reason()) is not None:
            self._has_reported_stopping = True
            self._database.change(report_stopping, settings.name, reason)
        self._describe()

    def _describe(self) -> None:
        """
        Store Celery's or Dramatiq's description of this worker, in its own transaction so as not to fail a heartbeat.
        """
        text = describe_worker(self._registry)
        if text is None:
            return
        store = partial(store_description, tables=self._database.tables, worker=self._settings.name, text=text)
        self._database.write(partial(store, has_changed=text != self._description), maybe_applied=lambda: None)
        self._description = text
