"""
Moves messages from and to Dramatiq's own brokers. Their clients are imported lazily.
"""

import time
from contextlib import AbstractContextManager, closing
from urllib.parse import urlsplit

from dramatiq.broker import Broker
from dramatiq.common import dq_name

from sqlqueue._tasks.moving import OtherBroker, Report, Unmovable
from sqlqueue.errors import NotConfigured, OptionError

from .application import BAD_URL, Application

__all__ = ["Application", "open_broker", "take_over"]

PREFETCH = 100
KINDS = {"redis": "redis", "rediss": "redis", "unix": "redis", "amqp": "rabbitmq", "amqps": "rabbitmq"}


def open_broker(application: Application, url: str) -> AbstractContextManager[OtherBroker]:
    kind = KINDS.get(url.partition("://")[0])
    if kind is None or not all(map(_is_complete, url.split(";") if kind == "rabbitmq" else [url])):
        raise OptionError(BAD_URL)
    try:
        if kind == "redis":
            from .redis import connect
        else:
            from .rabbitmq import connect
    except ImportError as error:
        raise NotConfigured(f'this broker needs another package: pip install "dramatiq[{kind}]"') from error
    return connect(application, url)


def _is_complete(url: str) -> bool:
    """
    Whether a broker's URL has an address and no stray `@`. redis-py and Pika would default to localhost, or show part
    of an unescaped password as the host.
    """
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    address = parts.path if parts.scheme == "unix" else parts.hostname
    return bool(address) and "@" not in parts.path + parts.query + parts.fragment


def take_over(application: Application, old: Broker, idle: float) -> int:
    report = Report()
    # A subclass with a consumer of its own may store its messages in another way.
    origins = {old.consume.__module__, getattr(old, "consumer_class", object).__module__}
    try:
        if origins == {"dramatiq.brokers.redis"}:
            from .redis import Redis

            Redis(application, old).take_over((), report, held=False, dry_run=False)
        elif origins == {"dramatiq.brokers.rabbitmq"}:
            from .rabbitmq import RabbitMQ

            with closing(RabbitMQ(application, old)) as broker:
                broker.take_over((), report, held=False, dry_run=False)
        else:
            for queue in application.queues(()):
                _consume(application, old, queue, report, idle)
            report.add_note("This cannot see messages that workers hold, dead letters or undeclared queues.")
    finally:
        report.log()
    return report.moved.total()


def _consume(application: Application, old: Broker, queue: str, report: Report, idle: float) -> None:
    """
    Move a queue to the database with Dramatiq's generic consumer.
    """
    old.declare_queue(queue)
    for source in (queue, dq_name(queue)):
        with closing(old.consume(source, prefetch=PREFETCH, timeout=100)) as consumer:
            left = []
            until = time.monotonic() + idle
            while time.monotonic() < until:
                message = next(consumer)
                if message is None:
                    continue
                try:
                    store = application.prepare_job(message.encode(), report)
                    store()
                except Unmovable as refusal:
                    report.add_left(queue, refusal.what, refusal.advice)
                    left.append(message)
                else:
                    consumer.ack(message)
                    report.add_moved(queue)
                until = time.monotonic() + idle
            consumer.requeue(left)
            if len(left) >= PREFETCH:
                report.add_note(f"This cannot see behind the messages that are left in {queue}.")
