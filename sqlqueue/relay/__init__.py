"""
Relays publish messages from the queue's table to a message broker. See `Queue.relay`.

Only workers import a broker's client library, so a program that just pushes needs none.
"""

from ._destination import Destination, Message, Publisher, Receipts
from ._envelopes import TOMBSTONE
from ._kafka import Kafka
from ._rabbitmq import RabbitMQ
from ._redis import RedisStreams
from ._relay import Relay
from ._sqs import SQS

__all__ = [
    "SQS",
    "TOMBSTONE",
    "Destination",
    "Kafka",
    "Message",
    "Publisher",
    "RabbitMQ",
    "Receipts",
    "RedisStreams",
    "Relay",
]
