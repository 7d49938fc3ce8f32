"""
Carries out requests to all workers: paused queues, restarts, cancelled jobs.
"""

from __future__ import annotations

from collections.abc import Callable

from .._consumer.consumer import Consumer
from .._database.controls import CANCEL, RESTART, list_controls, paused_queues
from .._database.queue_database import QueueDatabase
from .._workflows.nesting import Stop, stopped_batches
from .in_flight import InFlight

__all__ = ["Steering"]


class Steering:
    """
    Looks at the controls in the database.

    Args:
        restart: called when somebody has asked for a restart since the worker's start.
        wake: called when a queue is not paused any more.
    """

    def __init__(
        self, database: QueueDatabase, consumer: Consumer, in_flight: InFlight, *, restart: Callable[[], object], wake: Callable[[], object]
    ) -> None:
        self._database = database
        self._consumer = consumer
        self._in_flight = in_flight
        self._restart = restart
        self._wake = wake
        self._asked: str | None = None
        self._paused: frozenset[str] = frozenset()
        self._has_looked = False

    def run(self) -> None:
        """
        Look once.
        """
        consumer, tables = self._consumer, self._database.tables
        controls = consumer.read(lambda connection: list_controls(connection, tables))
        consumer.paused = paused = paused_queues(controls)
        if self._paused - paused:  # not the consumer's set, which all workers of this process share
            self._wake()
        self._paused = paused
        for name, token in controls.items():
            if name.startswith(CANCEL) and (held := self._in_flight.get(int(name.removeprefix(CANCEL)))) and held.delivery.token == token:
                held.cancel()
        if self._has_looked and controls.get(RESTART) != self._asked:
            self._restart()
        self._asked, self._has_looked = controls.get(RESTART), True
        # A job can wait for long even after it has got a slot: for a pooled connection, or for the lifespan.
        jobs = self._in_flight.running()
        batches = {held.delivery.batch for held in jobs if held.delivery.batch is not None}
        stopped = consumer.read(lambda connection: stopped_batches(connection, tables, batches)) if batches else {}
        for held in jobs:
            held.is_withdrawn = held.delivery.queue in paused or stopped.get(held.delivery.batch, Stop.NONE).skips(held.delivery.last_error)
