"""
Steering all workers through the database.
"""

from __future__ import annotations

from .._database import controls as store
from .._database.queue_database import QueueDatabase
from .._jobs.options import check_id, check_queue_name
from .._lifecycle.follow_up import follow_up

__all__ = ["Controls"]


class Controls:
    """
    Pauses queues, lets workers start anew, and cancels jobs.
    """

    def __init__(self, database: QueueDatabase) -> None:
        self._database = database

    def pause(self, queue: str) -> None:
        name = f"{store.PAUSE}{check_queue_name(queue)}"
        self._database.consumer.write(lambda connection: store.set_control(connection, self._database.tables, name))

    def resume(self, queue: str) -> bool:
        name = f"{store.PAUSE}{check_queue_name(queue)}"
        return self._database.consumer.write(lambda connection: store.remove_control(connection, self._database.tables, name))

    def paused(self) -> list[str]:
        """
        The names of the paused queues.
        """
        names = self._database.consumer.read(lambda connection: store.list_controls(connection, self._database.tables))
        return sorted(store.paused_queues(names))

    def restart_workers(self) -> None:
        self._database.consumer.write(lambda connection: store.set_control(connection, self._database.tables, store.RESTART))

    def cancel(self, id: int) -> bool:
        """
        Move a job that waits or runs to the failed table. Returns False if there is none.
        """
        write, tables = self._database.consumer.write, self._database.tables
        cancelled = write(lambda connection: store.cancel_job(connection, tables, check_id(id)))
        # While a handler still runs, its worker keeps the turn of its key.
        ordered = [(row.id, row.ordered_by) for row in cancelled if row.reserved_until is None]
        follow_up(write, tables, ordered=ordered, batches=[row.batch_id for row in cancelled])
        return bool(cancelled)

    def run_now(self, id: int) -> bool:
        """
        Let a job be due now that waits for its time. Returns False if there is none.
        """
        return self._database.consumer.write(lambda connection: store.make_due(connection, self._database.tables, check_id(id)))
