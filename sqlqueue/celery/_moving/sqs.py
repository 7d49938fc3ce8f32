"""
Moves tasks from and to Amazon SQS. Queues are looked up directly, because Kombu would create them.
"""

from typing import Any
from uuid import uuid4

import kombu

from sqlqueue._tasks.groups import is_fifo
from sqlqueue._tasks.moving import WaitingTask
from sqlqueue.celery._library import CeleryLibrary

from .broker import Broker
from .messages import FROM_SQS

__all__ = ["SQS"]


class SQS(Broker):
    has_groups = True

    def __init__(self, library: CeleryLibrary, connection: kombu.Connection) -> None:
        super().__init__(library, connection)
        self._published: set[tuple[str, str]] = set()

    def _publish(self, task: WaitingTask, message: dict[str, Any]) -> None:
        is_known = message.pop(FROM_SQS, False)
        if is_fifo(task.queue):
            # SQS drops a message in silence if it has seen its id within five minutes. This task is no duplicate.
            repeatable = message.get("MessageDeduplicationId") or task.id
            if is_known or (task.queue, repeatable) in self._published:
                repeatable = str(uuid4())
            self._published.add((task.queue, repeatable))
            message = {"MessageGroupId": task.group or "default", **message, "MessageDeduplicationId": repeatable}
        super()._publish(task, message)

    def _url(self, queue: str) -> str | None:
        """
        Find a queue's URL as Kombu does, so that the application's permissions suffice.
        """
        name = self._channel.canonical_queue_name(queue)
        if predefined := self._channel.predefined_queues:
            return str(predefined[name]["url"]) if name in predefined else None
        urls = self._channel.sqs().list_queues(QueueNamePrefix=name).get("QueueUrls", [])
        return next((url for url in urls if url.endswith(f"/{name}")), None)

    def _count(self, queue: str) -> int | None:
        if self._url(queue) is None:
            return None
        client = self._channel.sqs(queue=self._channel.canonical_queue_name(queue))
        try:
            return super()._count(queue)
        except client.exceptions.QueueDoesNotExist:  # a predefined one has been deleted
            return None

    def _put_back(self, message: kombu.Message, queue: str) -> None:
        """
        Make a message visible again. Kombu's `requeue` would create a queue for its routing key.
        """
        self._channel.qos.ack(message.delivery_tag)  # only in Kombu, which would otherwise requeue it at the end
        client = self._channel.sqs(queue=self._channel.canonical_queue_name(queue))
        url = message.delivery_info["sqs_queue"]
        client.change_message_visibility(QueueUrl=url, ReceiptHandle=message.delivery_tag, VisibilityTimeout=0)
