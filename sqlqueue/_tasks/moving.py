"""
What `take-over` and `hand-back` need from a library, and what they report. Senders and workers do not import it.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple, Protocol

from sqlqueue._model.arguments.task_payloads import StoredTask
from sqlqueue._model.jobs.tasks import Library
from sqlqueue._model.logs import log
from sqlqueue.errors import SqlQueueError

__all__ = ["RUN_HERE", "BrokerError", "Left", "MovingLibrary", "OtherBroker", "Report", "Unmovable", "WaitingTask"]

RUN_HERE = "Keep a worker on the database until they have run."


class BrokerError(SqlQueueError):
    """
    The broker cannot be reached or used, which ends the move. The message has no password.
    """


class Unmovable(SqlQueueError):
    """
    One task cannot be moved, and the move goes on. The arguments are as in `Left`.
    """

    def __init__(self, what: str, advice: str) -> None:
        super().__init__(what, advice)
        self.what = what
        self.advice = advice


class Left(NamedTuple):
    """
    A category of what was not moved, as a key for counting in the report. No text may hold a task's arguments.
    """

    queue: str
    what: str
    """A plural phrase, such as "tasks that a worker holds"."""
    advice: str
    """What to do, as whole sentences."""


@dataclass(eq=False)
class Report:
    """
    The result of `take-over` or `hand-back`. It is updated as tasks move, so it is correct after an interruption.
    """

    on_progress: Callable[[int], object] = lambda total: None
    moved: Counter[str] = field(default_factory=Counter)
    """By queue. In a dry run, what would be moved."""
    left: Counter[Left] = field(default_factory=Counter)
    """Anything here makes the command exit with 1."""
    notes: list[str] = field(default_factory=list)
    """Whole sentences that do not affect the exit code, above all about what cannot be seen."""
    ended: int = 0
    """The revoked and expired tasks that `hand-back` has ended instead of moving them."""

    def add_moved(self, queue: str, count: int = 1) -> None:
        self.moved[queue] += count
        self.on_progress(self.moved.total())

    def add_left(self, queue: str, what: str, advice: str, count: int = 1) -> None:
        if count:
            self.left[Left(queue, what, advice)] += count

    def add_note(self, note: str) -> None:
        if note not in self.notes:
            self.notes.append(note)

    def describe_left(self) -> list[str]:
        return [f"Left in {queue}: {what} ({count:,}). {advice}" for (queue, what, advice), count in self.left.items()]

    def log(self) -> None:
        """
        Log what was not moved and the notes, for APIs that return only a count.
        """
        for line in (*self.describe_left(), *self.notes):
            log.warning("%s", line)


class WaitingTask(NamedTuple):
    """
    A task on its way to the broker. These fields come from its row, and override what its message says.
    """

    name: str
    """The job's name, which `job_name` has made from the task's."""
    id: str
    """The library's id. For a task without a message, it is the one that a worker would have made up."""
    stored: StoredTask
    """Decrypted. Its message is None if it was pushed without the library, as by `push_named`."""
    queue: str
    priority: int
    """The job's priority, where higher runs first."""
    due_at: datetime | None
    """None if it is due."""
    deadline: datetime | None
    has_started_over: bool
    """It has come back from the failed table, so the retries in its message do not count."""
    group: str | None
    """The message group of a FIFO queue that its order key stands for."""


class OtherBroker(Protocol):
    """
    An open connection to a library's broker. Every call raises `BrokerError` if the connection fails.
    """

    has_groups: bool
    """It keeps the order of the message groups of a FIFO queue, as SQS does."""

    def take_over(self, queues: Sequence[str], report: Report, *, held: bool, dry_run: bool) -> None:
        """
        Move the waiting messages to the database. Each is committed there before the broker forgets it.

        Args:
            queues: empty for the application's queues. Otherwise, only these count as left.
            held: also move the messages that workers hold on Redis.

        Raises:
            OptionError: one of the queues is to stay on the broker.
        """

    def prepare(self, task: WaitingTask, /) -> Callable[[], object]:
        """
        Build a task's message, and return the call that publishes it. A dry run does not make that call.

        The call returns when the broker has confirmed the message. Neither it nor this method may use the database: the
        task's row is locked meanwhile.

        Raises:
            Unmovable: the message cannot be built. The call raises it if the broker refuses this message.
        """


class MovingLibrary(Library, Protocol):
    """
    What `take-over` and `hand-back` need of every `Library`. They use `registry.libraries`, after `registry.load()`.
    """

    def open_broker(self, url: str, /) -> AbstractContextManager[OtherBroker]:
        """
        Import the adapter's code for moving tasks, and connect to a broker.

        Raises:
            OptionError: the URL is not that of a broker. The message has no password.
            BrokerError: the broker cannot be reached.
        """
