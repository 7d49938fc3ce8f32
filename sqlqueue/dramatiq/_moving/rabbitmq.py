"""
Moves Dramatiq's messages from and to RabbitMQ.

No queue is declared here. A URL does not tell its `max_priority`, and a wrong one would lock the workers out.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple

import pika
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from dramatiq.common import dq_name, q_name, xq_name
from pika import exceptions
from pika.adapters.utils.connection_workflow import AMQPConnectorException

from sqlqueue._tasks.moving import BrokerError, OtherBroker, Report, Unmovable, WaitingTask
from sqlqueue.errors import OptionError

from .application import BAD_URL, LATE, TIMEOUT, Application, mention_dead_letters

__all__ = ["RabbitMQ", "connect"]

NOT_FOUND = 404
RESOURCE_LOCKED = 405
PRECONDITION_FAILED = 406
PERSISTENT = 2
MAX_PRIORITY = 255
SETTLING_TIME = 1.0
"""Seconds that a quorum queue gets to stop counting our own reads as a consumer."""
DELIVERY_TIMEOUT = 2.0
"""Seconds without a delivery, after which another consumer is taken to be the active one."""
UNREAD = (
    "messages that could not be read",
    "Stop the queue's active consumer, or remove what is left in front of them, then run this again.",
)
CONSUMERS = ("connected workers, which may hold messages", "Stop them, then run this again.")
REFUSED = (
    "tasks that RabbitMQ refuses, as for their size or a full queue",
    "Raise its limit and run this again, or keep a worker on the database until they have run.",
)


class Delivery(NamedTuple):
    """
    What Pika returns for a message. All of it is None if there is no message.
    """

    method: Any
    properties: Any
    body: bytes


@contextmanager
def connect(application: Application, url: str) -> Iterator[OtherBroker]:
    try:
        broker = RabbitmqBroker(url=url.split(";"), middleware=[])
    except OSError, SyntaxError, TypeError, ValueError:
        raise OptionError(BAD_URL) from None
    for node in broker.parameters:
        node.heartbeat = node.heartbeat or TIMEOUT
        node.blocked_connection_timeout = node.blocked_connection_timeout or TIMEOUT
    with closing(RabbitMQ(application, broker)) as opened:
        yield opened


@contextmanager
def _reaching() -> Iterator[None]:
    try:
        yield
    except (exceptions.AMQPError, AMQPConnectorException, OSError) as error:
        raise BrokerError(f"the broker cannot be used: {str(error) or repr(error)}") from None


class RabbitMQ:
    """
    Implements `OtherBroker` for RabbitMQ.
    """

    has_groups = False

    def __init__(self, application: Application, broker: Any) -> None:
        self._application = application
        self._exists: dict[str, bool] = {}
        self._parameters = broker.parameters
        with _reaching():
            self._connect()

    def _connect(self) -> None:
        self._publishing: Any = None
        self._connection: Any = pika.BlockingConnection(self._parameters)

    def close(self) -> None:
        with suppress(exceptions.AMQPError):
            self._connection.close()

    def prepare(self, task: WaitingTask, /) -> Callable[[], None]:
        message, body = self._application.encode(task)
        target = message.queue_name
        if target not in self._exists:
            with _reaching():
                self._exists[target] = self._inspect(target) is not None
        if not self._exists[target]:
            raise _missing(target)
        priority = message.options.get("broker_priority")
        return partial(self._publish, target, body, priority and max(0, min(priority, MAX_PRIORITY)))

    def _publish(self, target: str, body: bytes, priority: int | None) -> None:
        properties = pika.BasicProperties(delivery_mode=PERSISTENT, priority=priority)
        with _reaching():
            try:
                self._confirmed(target, body, properties)
            except exceptions.UnroutableError:
                raise _missing(target) from None
            except exceptions.NackError:
                raise Unmovable(*REFUSED) from None
            except exceptions.ChannelClosedByBroker as error:
                if error.reply_code != PRECONDITION_FAILED:
                    raise
                raise Unmovable(*REFUSED) from None

    def _confirmed(self, target: str, body: bytes, properties: Any) -> None:
        if self._publishing is None or self._publishing.is_closed:
            self._publishing = self._connection.channel()
            self._publishing.confirm_delivery()
        self._publishing.basic_publish("", target, body, properties, mandatory=True)

    def take_over(self, queues: Sequence[str], report: Report, *, held: bool, dry_run: bool) -> None:
        names = self._application.queues(queues)
        with _reaching():
            for queue in names:
                self._take_queue(queue, report, dry_run=dry_run)
        if dry_run:  # reading would mark them as redelivered
            report.add_note(
                "On RabbitMQ, a dry run only counts the messages. It cannot see whether they can be stored."
            )
        if not queues:
            report.add_note(
                f"This cannot see queues other than the declared ones ({', '.join(names) or 'none'}). "
                "Find them with «rabbitmqctl list_queues», and give «sqlqueue take-over» their names."
            )

    def _take_queue(self, queue: str, report: Report, *, dry_run: bool) -> None:
        states = self._states(queue)
        if not states:
            report.add_note(f"The broker has no queue {queue}.")
        if dry_run:
            report.add_moved(queue, sum(state.message_count for state in states))
        else:
            consumers = _consumers(states)
            left = sum(self._take(state.queue, state.message_count, report) for state in states)
            states = self._states(queue)
            if _consumers(states) > consumers:  # a quorum queue counts our own reads for a moment
                time.sleep(SETTLING_TIME)
                states = self._states(queue)
            waiting = sum(state.message_count for state in states)
            report.add_left(queue, *LATE, max(waiting - left, 0))
        report.add_left(queue, *CONSUMERS, _consumers(states))
        dead = self._inspect(xq_name(queue))
        mention_dead_letters(report, queue, 0 if dead is None else dead.message_count)

    def _states(self, queue: str) -> list[Any]:
        return [state for state in map(self._inspect, (queue, dq_name(queue))) if state is not None]

    def _take(self, source: str, count: int, report: Report) -> int:
        """
        Move one queue's messages to the database. Returns how many it reported as left.
        """
        try:
            return self._fetch(source, count, report)
        except exceptions.ChannelClosedByBroker as error:
            if error.reply_code != RESOURCE_LOCKED:  # a quorum queue with a single active consumer refuses `get`
                raise
            return self._consume(source, count, report)

    def _fetch(self, source: str, count: int, report: Report) -> int:
        staying = []
        with self._connection.channel() as channel:  # its close returns the messages that were not acknowledged
            for _ in range(count):
                message = Delivery(*channel.basic_get(source))
                if message.method is None:
                    break
                if not self._move(channel, source, message, report):
                    staying.append(message)
            for message in staying:
                if "x-delivery-count" in (message.properties.headers or {}):
                    self._renew(channel, source, message, report)
        return len(staying)

    def _consume(self, source: str, count: int, report: Report) -> int:
        """
        Move one message at a time: if the move fails, RabbitMQ counts each unacked one as delivered.
        """
        self.close()  # while it waits for messages, Pika raises the errors of the connection's earlier channels again
        self._connect()
        left = 0
        with self._connection.channel() as channel:
            channel.basic_qos(prefetch_count=1)
            deliveries = channel.consume(source, inactivity_timeout=DELIVERY_TIMEOUT)
            unread = count
            while unread:
                message = Delivery(*next(deliveries, (None, None, None)))
                if message.method is None:
                    break
                unread -= 1
                if not unread:  # before the acknowledgement, which would bring another message
                    channel.cancel()
                if not self._move(channel, source, message, report):
                    left += 1
                    if not self._renew(channel, source, message, report):
                        break
        report.add_left(q_name(source), *UNREAD, unread)
        return left + unread

    def _move(self, channel: Any, source: str, message: Delivery, report: Report) -> bool:
        try:
            store = self._application.prepare_job(message.body, report)
            store()
        except Unmovable as refusal:
            report.add_left(q_name(source), refusal.what, refusal.advice)
            return False
        channel.basic_ack(message.method.delivery_tag)
        report.add_moved(q_name(source))
        return True

    def _renew(self, channel: Any, source: str, message: Delivery, report: Report) -> bool:
        """
        Republish an unmoved message to reset its delivery count, or repeated moves would make a quorum queue drop it.
        """
        for name in ("x-delivery-count", "CC"):  # RabbitMQ would send a further copy to each queue in CC
            (message.properties.headers or {}).pop(name, None)
        try:
            self._confirmed(source, message.body, message.properties)
        except exceptions.ChannelClosedByBroker, exceptions.NackError, exceptions.UnroutableError:
            report.add_note(
                f"RabbitMQ refuses copies of what is left in {source}, so each move counts towards its delivery limit."
            )
            return False
        channel.basic_ack(message.method.delivery_tag)
        return True

    def _inspect(self, name: str) -> Any:
        """
        A queue's numbers of waiting messages and of consumers, or None if it does not exist.
        """
        try:
            with self._connection.channel() as channel:
                return channel.queue_declare(name, passive=True).method
        except exceptions.ChannelClosedByBroker as error:
            if error.reply_code != NOT_FOUND:
                raise
            return None


def _consumers(states: Sequence[Any]) -> int:
    return max((int(state.consumer_count) for state in states), default=0)


def _missing(queue: str) -> Unmovable:
    advice = "Start Dramatiq's worker on the broker, which declares it, then run this again."
    return Unmovable(f"tasks for the queue {q_name(queue)}, which the broker does not have", advice)
