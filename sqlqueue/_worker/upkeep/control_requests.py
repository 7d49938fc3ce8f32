"""
Carries out requests to all workers: paused queues, restarts, cancelled jobs.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from sqlqueue._consumer.finding.finder import Finder
from sqlqueue._database.controls import CANCEL, RESTART, TERMINATE, controls_under, paused_queues
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._features.workflows.nesting import Stop, stopped_batches
from sqlqueue._lifecycle.revoking import revocation_keys
from sqlqueue._worker.idle.status_query import StatusQuery
from sqlqueue._worker.pipeline.in_flight import InFlight
from sqlqueue.errors import LockTimeout

__all__ = ["STEER_EVERY", "ControlRequests"]

STEER_EVERY = 1.0


@dataclass(eq=False)
class ControlRequests:
    """
    Applies pauses, cancellations and restarts.

    Args:
        restart: called when somebody has asked for a restart since the worker's start.
        wake: called when a queue is not paused any more.
        cancel: moves a job to the failed table.
    """

    _database: QueueDatabase
    _status_query: StatusQuery
    _finder: Finder
    _in_flight: InFlight
    _restart: Callable[[], object]
    _wake: Callable[[], object]
    _has_children: Callable[[], bool]
    _cancel: Callable[[int], bool]
    _asked: str | None = None
    _has_polled: bool = False

    def run(self, *, with_overview: bool = True) -> float | None:
        """
        Read and apply the controls. Returns the seconds until the next call, if that must be sooner than usual.

        Args:
            with_overview: False for a single read, which no other part of the worker would gain from.
        """
        database = self._database
        tables = self._database.tables
        controls = self._status_query.read(with_overview=with_overview)
        paused = paused_queues(controls)
        if self._finder.pause(paused):
            self._wake()
        self._in_flight.cancel({(int(id), token) for id, token in controls_under(controls, CANCEL).items()})
        if terminated := set(controls_under(controls, TERMINATE)):
            self._terminate(terminated)
        if self._has_polled and controls.get(RESTART) != self._asked:
            self._restart()
        self._asked = controls.get(RESTART)
        self._has_polled = True
        # A job can wait for long even after it has got a slot: for a pooled connection, or for the lifespan.
        jobs = self._in_flight.running()
        batches = {held.delivery.batch for held in jobs if held.delivery.batch is not None}
        find_stopped = partial(stopped_batches, tables=tables, ids=batches)
        stopped = database.read(find_stopped, autocommit=True) if batches else {}
        for held in jobs:
            held.is_withdrawn = held.delivery.queue in paused or stopped.get(held.delivery.batch, Stop.NONE).skips(held)
        return STEER_EVERY / 2 if self._has_children() else None  # a cancellation kills an isolated job within a second

    def _terminate(self, keys: set[str]) -> None:
        """
        Cancel the revoked tasks that run here. The process that revoked them does not know their job ids.
        """
        for held in self._in_flight.running():
            with suppress(LockTimeout):  # the next run tries again
                is_revoked = not held.lost and not keys.isdisjoint(revocation_keys(held.delivery))
                if is_revoked and self._cancel(held.delivery.id):
                    held.cancel()
