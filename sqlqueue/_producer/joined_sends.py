"""
A task that has joined the application's transaction.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass, field

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue._database.connections.transaction_logs import follow_connection, log_of
from sqlqueue._model.deliveries.outcomes import Discard
from sqlqueue._model.jobs.job import BoundJob, Pushed

__all__ = ["JoinedSend"]


@dataclass(slots=True, eq=False)
class JoinedSend:
    job: BoundJob
    is_dropped_at_close: bool = False
    pushed: Pushed | None = None
    """None while it waits for the commit of an AsyncSession."""
    _error_at_send: int = field(default_factory=lambda: id(sys.exception()))

    def push(self, owner: Session | sa.Connection, enqueue: Callable[[BoundJob], Pushed] | None = None) -> None:
        """
        Push the task, and put it into the transaction's log in place of its statements.
        """
        if isinstance(owner, sa.Connection):
            follow_connection(owner)
        log = log_of(owner)
        writes = 0 if log is None else log.writes
        self.pushed = self.job.push(owner) if enqueue is None else enqueue(self.job)
        if (log := log_of(owner)) is not None:
            log.writes = writes
            log.sends.append(self)

    def note_error(self, error: BaseException | None) -> None:
        """
        After an error since the send, only a commit sends the task.
        """
        if error is not None and not issubclass(type(error), Discard | GeneratorExit):
            self.is_dropped_at_close |= id(error) != self._error_at_send
