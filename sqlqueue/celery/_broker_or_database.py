"""
Decides whether a send or a connection of an attached application goes to the database or to a broker.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from functools import cache, partial
from typing import Any

import kombu

from celery import Celery
from sqlqueue._model.logs import log
from sqlqueue._producer.joining import current_block
from sqlqueue._queue import Queue, parts_of
from sqlqueue._tasks.bridge import SEND_OPTIONS
from sqlqueue.errors import NotConfigured

from ._control import check_settings
from ._routing import bound_queues, is_own_broker
from ._send_guard import send_guarded
from ._sending import Producer
from ._transport import connection, is_database, label_of

__all__ = ["BrokerOrDatabase"]

NOT_JOINED = (
    "the send of %s has not joined the transaction, because it goes to a broker: "
    "it may run before the commit, and also after a rollback"
)
IGNORED_OPTIONS = "the send of %s goes to a broker, where options such as unique= and ordered_by= have no effect"


class BrokerOrDatabase:
    """
    Replaces the methods by which an application gets its producers and connections.

    Args:
        moved: the queues that are in the database. None stands for all.
    """

    def __init__(self, app: Celery, queue: Queue, producer: Producer, moved: frozenset[str] | None) -> None:
        self._app = app
        self._queue = queue
        self._producer = producer
        self._moved = moved
        self._is_guarding = False
        self._warn_once = cache(log.warning)

    def connection(self, url: Any = None, *arguments: Any, **options: Any) -> kombu.Connection:
        """
        Replaces `app.amqp.Connection` if all queues are in the database.
        """
        conf = self._app.conf
        if url not in (None, conf.broker_write_url, conf.broker_read_url):
            named = type(self._app.amqp).Connection(url, *arguments, **options)
            if not is_own_broker(self._app, named):
                return named
        return connection(self._queue)

    def acquire(self, producer: Any = None) -> AbstractContextManager[Any]:
        """
        Replaces `app.producer_or_acquire`, which every send calls, even one that was given a producer.
        """
        check_settings(self._app, keeps_broker=self._moved is not None)
        if not self._is_guarding:  # not earlier: Celery reads its settings when it makes this function
            amqp = self._app.amqp
            amqp.send_task_message = partial(self._send, amqp.send_task_message)
            self._is_guarding = True
        if self._moved is not None:  # Celery's own producer, which connects only when it publishes
            acquired: AbstractContextManager[Any] = type(self._app).producer_or_acquire(self._app, producer)
            return acquired
        return nullcontext(producer if producer is not None and self._is_foreign(producer) else self._producer)

    def _is_foreign(self, producer: Any) -> bool:
        """
        Whether a producer leads to the broker of another service.
        """
        given: Any = getattr(producer, "connection", None)
        if isinstance(producer, Producer) or not issubclass(type(given), kombu.Connection):
            return False
        if not is_database(given):
            return not is_own_broker(self._app, given)
        if given.as_uri() != label_of(self._queue):
            raise NotConfigured("this connection leads to another database: send with an application attached to that")
        return False

    def _send(self, send: Callable[..., object], producer: Any, name: str, *arguments: Any, **options: Any) -> object:
        if producer is not self._producer:
            if self._is_foreign(producer):
                self._warn_of_broker(name, options)
            elif self._moved is not None:
                producer = _RoutingProducer(producer, partial(self._publish, producer, self._moved))
        return send_guarded(send, producer, name, *arguments, **options)

    def _publish(self, broker: Any, moved: frozenset[str], body: Any, **options: Any) -> object:
        """
        Publish a message to the database or the broker, whichever has its queue.
        """
        exchange = options.get("exchange") or ""
        key = options.get("routing_key") or ""
        headers = options.get("headers") or {}
        declared = options.get("declare") or ()
        queues = bound_queues(self._app, getattr(exchange, "name", exchange), key, headers=headers, declared=declared)
        staying = [queue for queue in queues if queue.name not in moved]
        if (staying or not queues) and (name := headers.get("task")):
            self._warn_of_broker(name, options)
        if len(staying) == len(queues):
            return broker.publish(body, **options)
        # Not through the exchange, to which the broker's copy of a moved queue is still bound.
        for queue in queues:
            side: Any = self._producer if queue.name in moved else broker
            side.publish(body, **options | {"exchange": "", "routing_key": queue.name, "declare": [queue]})
        return None

    def _warn_of_broker(self, task: str, options: Mapping[str, Any]) -> None:
        block = current_block(parts_of(self._queue).pusher.enqueuer)
        if block is not None and block.is_joinable:
            self._warn_once(NOT_JOINED, task)
        if any(options.get(name) for name in SEND_OPTIONS):
            self._warn_once(IGNORED_OPTIONS, task)


class _RoutingProducer:
    """
    A proxy for Celery's producer that replaces `publish`. The original is not patched: applications share pools.
    """

    def __init__(self, producer: object, publish: Callable[..., object]) -> None:
        self._producer = producer
        self.publish = publish

    def __getattr__(self, name: str) -> Any:
        return getattr(self._producer, name)
