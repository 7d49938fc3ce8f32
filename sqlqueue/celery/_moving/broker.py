"""
Moves tasks with only what all of Kombu's transports offer.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

import kombu
from kombu.exceptions import ChannelError, OperationalError

from sqlqueue._tasks.moving import BrokerError, Report, Unmovable, WaitingTask
from sqlqueue.celery._library import CeleryLibrary

from .messages import Converter
from .selection import TakeOver, chosen_queues, declaration_of

__all__ = ["Broker", "as_broker_error"]

MAX_ARRIVALS = 1000
"""How many messages to take beyond a queue's count, which may be an estimate. The limit ends a move under sends."""


class BrokerFailed(BrokerError, OperationalError):  # type: ignore[misc]  # Kombu has no types
    """
    A `BrokerError` that callers of `take_over` can catch as Kombu's.
    """


@contextmanager
def as_broker_error(connection: kombu.Connection) -> Iterator[None]:
    errors: tuple[type[Exception], ...] = (OperationalError, *connection.connection_errors, *connection.channel_errors)
    try:
        yield
    except errors as error:
        reason = str(error) or type(error).__name__
        if connection.password:
            reason = reason.replace(connection.password, "***")
        raise BrokerFailed(f"the broker cannot be used: {reason}") from None


class Broker:
    """
    Implements `OtherBroker` (`_tasks/moving.py`) for any Kombu transport.
    """

    has_groups = False

    def __init__(self, library: CeleryLibrary, connection: kombu.Connection) -> None:
        self._library = library
        self._app = library.app
        self._connection = connection
        self._channel = connection.default_channel
        self._converter = Converter(library, connection)

    def take_over(self, queues: Sequence[str], report: Report, *, held: bool, dry_run: bool) -> None:
        is_whole = not queues and self._library.queues is None
        move = TakeOver(chosen_queues(self._library, queues), is_whole, report, held, dry_run)
        with as_broker_error(self._connection):
            self._take_over(move)

    def prepare(self, task: WaitingTask, /) -> Callable[[], object]:
        publish = as_broker_error(self._connection)(self._publish)
        return partial(publish, task, self._converter.to_message(task))

    def _publish(self, task: WaitingTask, message: dict[str, Any]) -> None:
        # Through the default exchange, because the queue's own may lead to other queues too.
        queue = declaration_of(self._app, task.queue)
        kombu.Producer(self._channel).publish(**message, exchange="", routing_key=queue.name, declare=[queue])

    def _take_over(self, move: TakeOver) -> None:
        move.report.add_note(
            "On this broker, sqlqueue cannot see messages that are delayed or that a worker holds. "
            "Stop the old workers gracefully, and repeat this after the broker's visibility timeout."
        )
        self._take_queues(move)

    def _take_queues(self, move: TakeOver) -> None:
        if move.is_whole:
            move.report.add_note(
                f"This broker cannot list its queues, so sqlqueue cannot see any but these: {', '.join(move.queues)}. "
                "If a send or a router chooses another queue, name it after the URL."
            )
        for queue in move.queues:
            count = self._count(queue)
            if count is None:
                move.report.add_note(f"The broker has no queue {queue}.")
            elif not move.dry_run:
                self._take_queue(move, queue, count + MAX_ARRIVALS)
            elif count:  # the broker would count a read as a delivery
                move.report.add_moved(queue, count)
                move.report.add_note("A dry run only counts this broker's queues. It cannot see what would be left.")

    def _count(self, queue: str) -> int | None:
        try:
            return int(self._channel.queue_declare(queue=queue, passive=True).message_count)
        except ChannelError:  # to some transports, a queue exists only once this process has declared it
            return 0

    def _take_queue(self, move: TakeOver, queue: str, limit: int) -> None:
        source = declaration_of(self._app, queue)(self._channel)
        source.declare()
        unsettled: list[kombu.Message] = []
        try:
            for _ in range(limit):
                if (message := source.get()) is None:
                    return
                unsettled.append(message)
                self._move(move, message, [queue], remove=lambda: unsettled.pop().ack())
            move.leave_arrivals(queue, self._count(queue) or 1)  # some transports cannot count
        finally:
            for message in unsettled:
                self._put_back(message, queue)

    def _put_back(self, message: kombu.Message, queue: str) -> None:
        message.requeue()

    def _move(
        self,
        move: TakeOver,
        message: kombu.Message,
        queues: Sequence[str],
        *,
        claim: Callable[[], object] = lambda: True,
        remove: Callable[[], object],
    ) -> bool:
        """
        Commit a message's jobs and remove it from the broker, or report why not. Returns whether it is gone.

        Args:
            claim: reserves the message, if reading it has not. Returns false if a Celery worker was faster.
        """
        try:
            jobs = self._converter.to_jobs(message, queues)
            if not move.dry_run:
                if not claim():
                    return True
                self._converter.commit(jobs)
                remove()
        except Unmovable as reason:
            move.report.add_left(queues[0], reason.what, reason.advice)
            return False
        for queue in queues:  # last, because this is where a signal ends the move
            move.report.add_moved(queue)
        return not move.dry_run
