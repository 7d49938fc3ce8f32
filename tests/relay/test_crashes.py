"""
From service to service while workers and the broker are killed.
"""

import json
import os
import time
from collections import defaultdict
from contextlib import closing

import pytest
from sqlalchemy.orm import Session

from tests.support.brokers import RabbitMQ, Redis
from tests.support.relay import push_steps
from tests.support.servers import needed
from tests.support.startup.preloaded import start_python
from tests.support.workers import PATIENCE, failures

APP = """
import itertools, os, signal
from sqlqueue import Fixed, Queue, relay

queue, sends = Queue({database!r}), itertools.count(1)


class Mortal(relay.{destination}):
    def connect(self):
        publisher = super().connect()
        send = publisher.send

        def send_or_die(messages, receipts):
            if next(sends) != int(os.environ["DIES_AT"]):
                return send(messages, receipts)
            send(messages[: len(messages) // 2 + 1], receipts)
            os.kill(os.getpid(), signal.SIGKILL)

        publisher.send = send_or_die
        return publisher


queue.relay("events", Mortal({broker!r}), size={size}, backoff=Fixed(0.2))
"""


class Fleet:
    """Two workers. The first two die in the middle of a chunk, so there are duplicates for certain."""

    def __init__(self, folder, lease):
        self.folder, self.lease = folder, lease
        self.workers = [self.start(dies_at=1), self.start(dies_at=2)]

    def start(self, dies_at=0):
        command = ["-m", "sqlqueue", "work", "--app", "outbox:queue", "--lease", str(self.lease)]
        with (self.folder / "workers.log").open("a") as log:
            return start_python(*command, cwd=self.folder, env=os.environ | {"DIES_AT": str(dies_at)}, stderr=log)

    def work_until(self, condition):
        until = time.monotonic() + 3 * PATIENCE
        while not condition():
            assert time.monotonic() < until, (self.folder / "workers.log").read_text()[-5000:]
            self.workers = [worker if worker.poll() is None else self.start() for worker in self.workers]
            time.sleep(0.25)

    def close(self):
        for worker in self.workers:
            worker.kill()
            worker.wait()


@pytest.fixture
def relay_through_crashes(queue, engine, observer, database, tmp_path):
    def run(kind, *, keys, waves, steps, size, lease):
        broker = kind(needed(kind.find(), kind.name, "sqlite"), tmp_path / "broker")
        events, keys = queue.relay("events", broker.destination()), [f"key-{number}" for number in range(keys)]
        app = APP.format(database=database.url, destination=type(broker.destination()).__name__, broker=broker.url, size=size)
        (tmp_path / "outbox.py").write_text(app)

        def push_wave(wave):
            with Session(engine) as session:
                queue.push_many(session, [events.bind(topic, "rolled back", key=key) for key in keys])
                session.rollback()
            push_steps(queue, events, topic, keys, range(wave * steps, (wave + 1) * steps))
            fleet.work_until(lambda: left() < len(keys) * steps * 0.7)
            fleet.workers[wave % 2].kill()

        def left():
            return database.committed("SELECT count(*) FROM sqlqueue_jobs")[0][0]

        with closing(Fleet(tmp_path, lease)) as fleet:
            with broker:  # leaving the block kills it
                topic = broker.new_topic()
                for wave in range(waves // 2):
                    push_wave(wave)
            with broker:
                for wave in range(waves // 2, waves):
                    push_wave(wave)
                fleet.work_until(lambda: not left())
                received = broker.read(topic)

        effects = defaultdict(list)
        for start in range(0, len(received), 1000):
            with queue.begin() as session:
                for message in received[start : start + 1000]:
                    if queue.once(session, message.id):
                        effects[message.key].append(json.loads(message.body))
        print(f"{len(received)} arrived for {len(keys) * waves * steps} messages")
        assert not failures(observer, queue)
        assert effects == {key: list(range(waves * steps)) for key in keys}
        assert len(received) > len(keys) * waves * steps

    return run


@pytest.mark.slow
@pytest.mark.databases("postgresql")
def test_each_committed_message_takes_effect_once_and_in_order(relay_through_crashes):
    relay_through_crashes(Redis, keys=10, waves=2, steps=50, size=20, lease=3)


@pytest.mark.explore
@pytest.mark.databases("postgresql")
def test_a_hundred_thousand_messages_take_effect_once_and_in_order(relay_through_crashes):
    relay_through_crashes(RabbitMQ, keys=100, waves=4, steps=250, size=500, lease=10)
