"""
Records in a worker's row whether it is idle. Pushes notify such workers, and other workers count on their polls.
"""

from dataclasses import dataclass
from functools import partial

import sqlalchemy as sa

from sqlqueue._admin.workers.worker_rows import Idle, set_idle
from sqlqueue._database import DATABASE_ERRORS, first_line
from sqlqueue._database.queue_database import QueueDatabase
from sqlqueue._model.logs import log
from sqlqueue._worker.settings import Settings

__all__ = ["IdleRegistration"]


@dataclass(eq=False)
class IdleRegistration:
    """
    Writes the worker's idle state to its row whenever it changes. Only the claimer's thread uses it.
    """

    _settings: Settings
    _database: QueueDatabase
    _stored: Idle | None = Idle.NO
    """None after a write that may have failed."""

    @property
    def idle(self) -> Idle:
        """
        The idle state in the worker's row. `Idle.NO` if the last write may have failed.
        """
        return self._stored or Idle.NO

    def write_on(self, connection: sa.Connection, idle: Idle) -> None:
        """
        Store the idle state on the connection that listens for pushes. Errors are raised.
        """
        if idle is not self._stored:
            self._stored = None
            with self._database.deadline(connection):
                self._write(connection, idle)
                connection.commit()
            self._stored = idle

    def try_to_write(self, idle: Idle) -> None:
        """
        Store the idle state on a pooled connection. After a failure, the next call tries again.
        """
        if idle is not self._stored:
            self._stored = None
            try:
                self._database.write(partial(self._write, idle=idle), tries=1, autocommit=True)
            except DATABASE_ERRORS as error:  # claims report an outage
                log.debug("the worker cannot register as idle or busy: %s", first_line(error))
            else:
                self._stored = idle

    def _write(self, connection: sa.Connection, idle: Idle) -> None:
        set_idle(connection, self._database.tables, self._settings.name, self._settings.queues, idle)
