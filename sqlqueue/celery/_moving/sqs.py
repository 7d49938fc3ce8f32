"""
Moves tasks from Amazon SQS. Queues are looked up directly, because Kombu would create them.
"""

from collections.abc import Callable, Sequence

import kombu

from .broker import Broker
from .selection import TakeOver

__all__ = ["SQS"]

LOST_ORDER = (
    "The message groups of {queue} are not kept, so its moved tasks may run at once and in any order. "
    "To keep the order, let the old workers empty the queue before the new ones start, or give its tasks one key "
    'before the move, as in queue.route(name, ordered_by="key"). Send new tasks with ordered_by=.'
)
LOST_FAIRNESS = "The message groups of {queue} are not kept. For fairness among new tasks, send them with fair_by=."


class SQS(Broker):
    def _take_over(self, move: TakeOver) -> None:
        for queue in move.queues:
            if queue.endswith(".fifo") and self._url(queue) is not None:
                move.report.add_note(LOST_ORDER.format(queue=queue))
        super()._take_over(move)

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

    def _move(
        self,
        move: TakeOver,
        message: kombu.Message,
        queues: Sequence[str],
        *,
        claim: Callable[[], object] = lambda: True,
        remove: Callable[[], object],
    ) -> bool:
        if message.properties.get("MessageGroupId") and not queues[0].endswith(".fifo"):
            move.report.add_note(LOST_FAIRNESS.format(queue=queues[0]))
        return super()._move(move, message, queues, claim=claim, remove=remove)
