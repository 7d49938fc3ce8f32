"""
Converts between the messages on any of Dramatiq's brokers and the application's jobs.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import Context
from typing import Any

from dramatiq.broker import Broker
from dramatiq.common import dq_name, q_name
from dramatiq.middleware import AgeLimit

import dramatiq
from sqlqueue._tasks.bridge import clamped
from sqlqueue._tasks.moving import RUN_HERE, Report, Unmovable, WaitingTask
from sqlqueue._tasks.text import job_name
from sqlqueue.dramatiq._messages import checked_encoder, restore_message
from sqlqueue.errors import ArgumentError, OptionError

__all__ = ["BAD_URL", "LATE", "TIMEOUT", "Application", "mention_dead_letters"]

TIMEOUT = 10
"""Seconds to wait for a broker. The database ends a transaction that is idle for 30."""
BAD_URL = (
    "BROKER_URL must be a valid URL of Redis or RabbitMQ, such as redis://host:6379/0 or amqp://host:5672, "
    "with special characters in its password percent-encoded"
)
LATE = ("messages that arrived during the move", "Switch all senders to the database, then run this again.")


class Application:
    """
    Args:
        prepare_write: checks a message, and returns the call that stores it.
    """

    def __init__(self, broker: Broker, prepare_write: Callable[[dramatiq.Message[Any]], Callable[[], None]]) -> None:
        checked_encoder()
        self._broker = broker
        self._prepare_write = prepare_write
        self._actors = {job_name(name): actor for name, actor in broker.actors.items()}
        self._first_errors: dict[tuple[str, type], str] = {}

    def queues(self, named: Sequence[str]) -> list[str]:
        return list(dict.fromkeys(map(q_name, named))) or sorted(self._broker.queues)

    def prepare_job(self, body: bytes, report: Report) -> Callable[[], None]:
        """
        Check a broker's message, and return a call that commits it as a job. Both may raise `Unmovable`.
        """
        try:
            message = dramatiq.Message.decode(body)
            with self._refusing(message.actor_name):
                write = self._prepare_write(message)
        except Unmovable:
            raise
        except Exception:  # anybody may have published it, and the error would show its arguments
            advice = "Use the encoder of their sender, or delete them from the broker."
            raise Unmovable("messages that cannot be decoded", advice) from None
        if message.actor_name not in self._broker.actors:
            report.add_note(
                f"The actor {message.actor_name} is not declared on this SqlQueueBroker, so its messages move without "
                "its priority. They fail unless the workers on the database have it."
            )

        def store() -> None:
            with self._refusing(message.actor_name):
                Context().run(write)  # outside any `joining`, because the broker forgets the message next

        return store

    @contextmanager
    def _refusing(self, actor: str) -> Iterator[None]:
        try:
            yield
        except (ArgumentError, OptionError) as error:
            first = self._first_errors.setdefault((actor, type(error)), str(error))  # so that they share one line
            advice = f"Let a worker on the broker run them, or correct this: {first}."
            raise Unmovable(f"messages for {actor} that cannot be stored", advice) from None

    def encode(self, task: WaitingTask, **options: object) -> tuple[dramatiq.Message[Any], bytes]:
        """
        The message that a broker would hold for a task, and its body.

        It keeps its original queue, even if `queue.route` moved the job: Dramatiq's workers know no routes, and the
        queue's name is part of the result's key.
        """
        if task.deadline is not None and not any(isinstance(layer, AgeLimit) for layer in self._broker.middleware):
            raise Unmovable("tasks with a deadline, which needs Dramatiq's middleware AgeLimit", RUN_HERE)
        try:
            message = self._message(task).copy(options=options)
            return message, message.encode()
        except Exception:  # the encoder is the application's, and its error may show arguments
            raise Unmovable("tasks that Dramatiq cannot encode", RUN_HERE) from None

    def _message(self, task: WaitingTask) -> dramatiq.Message[Any]:
        stored = task.stored
        actor = self._actors.get(task.name)
        if stored.message is not None:
            message = restore_message(stored, task.deadline, has_started_over=task.has_started_over)
        else:
            assert actor is not None
            message = actor.message(*stored.args, **stored.kwargs).copy(message_id=task.id)
        if task.deadline is not None:
            message.options["max_age"] = max(round(task.deadline.timestamp() * 1000) - message.message_timestamp, 1)
        is_routed = actor is not None and task.priority != clamped(-actor.priority)
        if is_routed and message.options.get("broker_priority") is None:
            message.options["broker_priority"] = max(task.priority, 0)
        if task.due_at is None:
            return message
        eta = math.ceil(task.due_at.timestamp() * 1000)
        return message.copy(queue_name=dq_name(message.queue_name), options={"eta": eta})


def mention_dead_letters(report: Report, queue: str, count: int) -> None:
    if count:
        report.add_note(f"The dead letters of {queue} ({count:,}) stay on the broker. Save those that you need.")
