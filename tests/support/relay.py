"""
What the relay's tests share.
"""

import json
import socket
import uuid
from collections import defaultdict
from contextlib import closing, contextmanager

from sqlqueue.relay import Message, Receipts


def message(topic, body=b"1", key=None, headers=None):
    return Message(str(uuid.uuid4()), topic, body, key, headers or {})


def send(destination, *messages):
    receipts = Receipts()
    with closing(destination.connect()) as publisher:
        publisher.send(messages, receipts)
    return receipts


def push_steps(queue, relay, topic, keys, steps):
    with queue.begin() as session:
        queue.push_many(session, [relay.bind(topic, step, key=key) for step in steps for key in keys])


def first_arrivals(received):
    """The bodies by key, without redeliveries."""
    bodies = defaultdict(list)
    for message in {message.id: message for message in received}.values():
        bodies[message.key].append(json.loads(message.body))
    return bodies


@contextmanager
def closed_port():
    """A port of ours that refuses connections."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


class Scripted:
    """A destination as a user would write it. Tests replace `answer`."""

    def __init__(self):
        self.arrived, self.calls, self.opened, self.closed = [], [], [], []
        self.answer = self.accept

    def connect(self):
        self.opened.append(self)
        return self

    def close(self):
        self.closed.append(self)

    def send(self, messages, receipts):
        self.calls.append(list(messages))
        for message in messages:
            self.answer(message, receipts)

    def accept(self, message, receipts):
        self.arrived.append(message)
        receipts.confirm(message)

    def be_away(self, message, receipts):
        raise ConnectionError("cannot reach broker://shop:dummy-s3cret@127.0.0.1")
