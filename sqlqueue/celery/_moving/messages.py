"""
Converts between a broker's messages and jobs.
"""

import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import Any

import kombu
from kombu.utils import json as kombu_json

from sqlqueue._model.jobs.job import BoundJob
from sqlqueue._tasks.bridge import SEND_OPTIONS
from sqlqueue._tasks.moving import Unmovable, WaitingTask
from sqlqueue._tasks.text import job_name, parse, unparse
from sqlqueue.celery._broker_options import SQS_DELAYS, first_priority_of, job_priority
from sqlqueue.celery._library import CeleryLibrary
from sqlqueue.celery._requests import expiry_of
from sqlqueue.celery._sending import DEDUPLICATED_FOR, Producer
from sqlqueue.errors import ArgumentError, OptionError

from .selection import declaration_of

__all__ = ["FROM_SQS", "MALFORMED", "NOT_TASKS", "RUN_HERE", "Converter"]

MALFORMED = (AttributeError, LookupError, TypeError, ValueError)
FROM_SQS = "sqlqueue_from_sqs"
"""A property of a message that SQS has had, and whose deduplication id it may remember."""
RUN_THERE = "Let a worker that is not attached to sqlqueue run them."
RUN_HERE = "Let a worker run them from the database."
NOT_TASKS = ("messages that are not tasks in version 2 of Celery's protocol", RUN_THERE)
TRAVEL_HEADERS = ("compression", "x-acquired-count", "x-death", "x-delivery-count")
KEPT_PROPERTIES = ("correlation_id", "reply_to", "priority", "MessageGroupId", "MessageDeduplicationId")
DEATH_HEADERS = ("x-first-death-", "x-last-death-")


class Converter:
    def __init__(self, library: CeleryLibrary, connection: kombu.Connection) -> None:
        self._app = library.app
        self._bridge = library.bridge
        self._first_priority = library.first_priority or first_priority_of(connection.transport.driver_type)
        self._producer = Producer(library, self._first_priority)

    def to_jobs(self, message: kombu.Message, queues: Iterable[str]) -> list[BoundJob]:
        if message.errors or "task" not in message.headers:
            raise Unmovable(*NOT_TASKS)
        try:
            body = parse(message.body, message.content_type)
        except MALFORMED:
            raise Unmovable("tasks that are pickled, or in another format than JSON", RUN_THERE) from None
        properties = {name: message.properties.get(name) for name in KEPT_PROPERTIES if name in message.properties}
        sqs_attributes = message.delivery_info.get("sqs_message", {}).get("Attributes", {})
        if (sent_at := sqs_attributes.get("SentTimestamp")) is not None:
            properties[FROM_SQS] = True
        window = DEDUPLICATED_FOR - max(time.time() - int(sent_at or 0) / 1000, 0)
        form = {"content_type": message.content_type, "encoding": message.content_encoding}
        try:
            with _refusal_as_unmovable():
                headers = _task_headers(message.headers)
                bind = partial(self._producer.bind, body, form, headers, properties, run=None, deduplicated_for=window)
                jobs = [bind(declaration_of(self._app, queue)) for queue in queues]
        except MALFORMED:
            raise Unmovable(*NOT_TASKS) from None
        return [job for job in jobs if job is not None]

    def commit(self, jobs: Iterable[BoundJob]) -> None:
        with _refusal_as_unmovable():
            for job in jobs:
                Context().run(self._bridge.send, job)  # outside the caller's `joining`, which may still roll back

    def to_message(self, task: WaitingTask) -> dict[str, Any]:
        """
        A task as arguments for Kombu's `publish`, except the routing.
        """
        try:
            message = self._stored_message(task) if task.stored.message else self._new_message(task)
        except MALFORMED:
            raise Unmovable("tasks that cannot be written in Celery's JSON", RUN_HERE) from None
        headers = message["headers"]
        headers["eta"] = task.due_at and task.due_at.isoformat()
        headers["expires"] = expiry_of(self._app, task.stored.message or {}, task.deadline)
        if task.has_started_over:
            headers["retries"] = 0
        return message | {"priority": self._priority(task, message.get("priority")), "delivery_mode": 2}

    def _stored_message(self, task: WaitingTask) -> dict[str, Any]:
        stored = task.stored.message or {}
        headers, properties = kombu_json.loads(unparse([stored["headers"], stored["properties"]]))
        dropped = (*SEND_OPTIONS, *SQS_DELAYS, "expiration")  # these count from the send, and workers go by the headers
        return {
            **{name: value for name, value in properties.items() if name not in dropped},
            "body": unparse([task.stored.args, task.stored.kwargs, stored["embed"]]).encode(),
            "content_type": stored["content_type"],
            "content_encoding": stored["encoding"],
            "headers": _task_headers(headers),
        }

    def _new_message(self, task: WaitingTask) -> dict[str, Any]:
        name = next((name for name in self._app.tasks if job_name(name) == task.name), task.name)
        made = self._app.amqp.as_task_v2(task.id, name, task.stored.args, task.stored.kwargs)
        form = {"content_type": "application/json", "content_encoding": "utf-8"}
        return {**made.properties, **form, "body": kombu_json.dumps(made.body).encode(), "headers": made.headers}

    def _priority(self, task: WaitingTask, sent: int | None) -> int | None:
        """
        The priority for the broker: the one that was sent, unless a route or an operator has changed the job's.
        """
        if (
            job_priority(self._app, declaration_of(self._app, task.queue), sent or 0, self._first_priority)
            == task.priority
        ):
            return sent
        return max(-task.priority if self._first_priority == "lowest" else task.priority, 0)


def _task_headers(headers: Mapping[str, Any]) -> dict[str, Any]:
    """
    Drop the headers of an earlier broker delivery. RabbitMQ discards a message whose `x-death` has a delay queue twice.
    """
    return {
        name: value
        for name, value in headers.items()
        if name not in TRAVEL_HEADERS and not name.startswith(DEATH_HEADERS)
    }


@contextmanager
def _refusal_as_unmovable() -> Iterator[None]:
    try:
        yield
    except ArgumentError:
        advice = f"{RUN_THERE} Or raise max_payload (CELERY_SQLQUEUE_MAX_PAYLOAD with the loader), and repeat this."
        raise Unmovable("tasks that are too large, or whose arguments cannot be stored", advice) from None
    except OptionError as error:
        raise Unmovable("tasks with an option that sqlqueue refuses", f"{RUN_THERE} Or fix this: {error}.") from None
