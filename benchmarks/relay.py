"""
The relay from PostgreSQL to a durable RabbitMQ queue beside faststream-outbox, and chunked transactional jobs beside single ones.

    python -m benchmarks.relay             rates, from a full table to an empty one, with one worker process
    python -m benchmarks.relay --memory    also the worker's memory over a million messages
"""

import argparse
import multiprocessing
import os
import threading
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session

from sqlqueue import Queue, Worker
from sqlqueue._worker.process.memory import memory_in_use
from sqlqueue.relay import RabbitMQ
from tests.support import brokers

from .environments import python_of, run, version_of
from .sections import Medians, medians, parse_arguments
from .servers import BenchServers

PEER, SINGLE, CHUNKED = "faststream-outbox", "single transactional jobs", "chunked transactional jobs"
KEYS = {"relay, no key": 0, "relay, 100 keys": 100, "relay, one key": 1}
BASELINES = {CHUNKED: SINGLE, **dict.fromkeys(KEYS, PEER)}
SLOW_SHARE = 4  # the baselines get a quarter of the messages, so that all runs take about as long


class App:
    def __init__(self, url: str, broker_url: str) -> None:
        self.engine = sa.create_engine(url, pool_size=12)
        self.queue = queue = Queue(self.engine)
        self.ledger = ledger = sa.Table("ledger", queue.metadata, sa.Column("n", sa.Integer, primary_key=True, autoincrement=False))
        self.events = queue.relay("events", RabbitMQ(broker_url))

        @queue.job(name="write")
        def write(session: Session, n: int) -> None:
            session.execute(ledger.insert(), {"n": n})

        @queue.chunked(name="write_many", size=200)
        def write_many(session: Session, numbers: list[int]) -> None:
            session.execute(ledger.insert(), [{"n": n} for n in numbers])

        self.writers = {SINGLE: write, CHUNKED: write_many}

    def fill(self, case: str, count: int, topic: str) -> None:
        def bind(n: int) -> Any:
            if case in self.writers:
                return self.writers[case].bind(n)
            return self.events.bind(topic, {"n": n}, key=f"key-{n % KEYS[case]}" if KEYS[case] else None)

        self.queue.metadata.drop_all(self.engine)
        self.queue.metadata.create_all(self.engine)
        with self.queue.begin() as session:
            for start in range(0, count, 10_000):
                self.queue.push_many(session, map(bind, range(start, min(start + 10_000, count))))
            session.execute(sa.text("ANALYZE sqlqueue_jobs"))

    def rows_written(self) -> int:
        with self.engine.connect() as connection:
            return connection.execute(sa.select(sa.func.count()).select_from(self.ledger)).scalar_one()


def drain(url: str, broker_url: str) -> tuple[float, float, list[float]]:
    """Returns seconds, CPU seconds, and the MiB in use after each tenth of the time."""
    import amqp  # noqa: F401  # imports are not measured, here or for the peer

    worker, memory = Worker(App(url, broker_url).queue, stop_when_empty=True), []
    running = threading.Thread(target=worker.run)
    began, cpu = time.monotonic(), time.process_time()
    running.start()
    while running.is_alive():
        running.join(0.5)
        memory.append(memory_in_use())
    return time.monotonic() - began, time.process_time() - cpu, [memory[(len(memory) - 1) * tenth // 10] for tenth in range(1, 11)]


def measure(case: str, count: int, url: str, broker: brokers.RabbitMQ) -> tuple[float, float, list[float]]:
    topic = broker.new_topic()
    if case == PEER:
        script = Path(__file__).with_name("relay_faststream.py")
        seconds, cpu = map(float, run([str(python_of(PEER)), "-P", str(script), url, broker.url, topic, str(count)]).split())
        memory, arrived = [], broker.count(topic)
    else:
        app = App(url, broker.url)
        app.fill(case, count, topic)
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            seconds, cpu, memory = process.submit(drain, url, broker.url).result()
        arrived = broker.count(topic) + app.rows_written()
        app.engine.dispose()
    assert arrived == count, f"{case}: {arrived} of {count} have arrived"
    with broker.channel() as channel:
        channel.queue_delete(topic)
    return count / seconds, cpu / count * 1e6, memory


def compare(found: Medians, url: str, broker: brokers.RabbitMQ, count: int) -> None:
    rates: dict[str, float] = {}
    for case in (PEER, *KEYS, SINGLE, CHUNKED):
        rates[case], cpu, _ = measure(case, count if case in BASELINES else count // SLOW_SHARE, url, broker)
        found.add(case, "per second", rates[case])
        found.add(case, "ratio", rates[case] / rates[BASELINES.get(case, case)])
        found.add(case, "worker's CPU each (µs)", cpu)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, default=20_000)
    parser.add_argument("--memory", type=int, nargs="?", const=1_000_000, metavar="MESSAGES", help="also a long run in each round")
    options = parse_arguments(parser)
    if (program := brokers.RabbitMQ.find()) is None:
        parser.error("RabbitMQ is not installed")
    with (
        closing(BenchServers(os.environ)) as servers,
        brokers.RabbitMQ(program, servers.file("rabbitmq")) as broker,
        medians("relay", options) as found,
    ):
        found.uses(server := servers.get("postgresql"))
        url = server.create_database().url
        for _ in range(options.rounds):
            compare(found, url, broker, options.messages)
        found.products[PEER] = version_of(PEER)
        for _ in range(options.rounds if options.memory else 0):
            *_, memory = measure("relay, no key", options.memory, url, broker)
            for moment, size in (("after a tenth", memory[0]), ("at the end", memory[-1])):
                found.add(f"{options.memory:,} messages, {moment}", "memory (MiB)", size)


if __name__ == "__main__":
    main()
