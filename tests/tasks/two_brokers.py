"""
An application with one queue on sqlqueue, and one on a broker of Dramatiq.
"""

import os
import signal

import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker
from dramatiq.brokers.redis import RedisBroker
from sqlalchemy import Engine, event

from sqlqueue import Queue
from sqlqueue.dramatiq import SqlQueueBroker

url, name = os.environ["BROKER_URL"], os.environ["SHOP_QUEUE"]
old = RedisBroker(url=url) if url.startswith("redis") else RabbitmqBroker(url=url, max_priority=9)
new = SqlQueueBroker(Queue(os.environ["SHOP_URL"]))
dramatiq.set_broker(old)


def write(side, text):
    with open("notes", "a") as notes:
        notes.write(f"{side}:{text}\n")
    return text


@dramatiq.actor(queue_name=name, broker=new)
def note(text, forward=False):
    if forward:
        report.send(text)
    return write("new", text)


@dramatiq.actor(queue_name=f"{name}-reports")
def report(text, forward=False):
    if forward:
        note.send(text)
    return write("old", text)


@event.listens_for(Engine, "before_cursor_execute")
def die(connection, cursor, statement, *rest):
    if statement.startswith(os.environ.get("SHOP_DIES_AT", "never")):
        os.kill(os.getpid(), signal.SIGKILL)
