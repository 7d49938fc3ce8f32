"""
DBOS: workflows without steps on a queue, enqueued by its client in the caller's SQLAlchemy transaction.

Its tables share the database of the business rows. It has no Conductor key and exports no telemetry, so it talks to that database only.
"""

import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from typing import Any

import sqlalchemy as sa
from dbos import DBOS, DBOSClient, SQLAlchemyDatasource

from ..mix import SLOTS, sleeping
from .base import seconds_of, serve
from .orders import BUSINESS, Push, place_orders
from .peers import PsycopgPeer, chunks

NAME = "bench"
GROUP = 500  # workflows that one worker holds
POLL_SECONDS = 0.01  # nothing wakes a queue in another process, and the default is a second
THREADS = 8


class Dbos(PsycopgPeer):
    tables = "dbos.workflow_status, dbos.workflow_input, dbos.workflow_output, dbos.operation_outputs"
    left = "SELECT FROM dbos.workflow_status WHERE status IN ('ENQUEUED', 'PENDING')"

    def launch(self, handler: Callable[[int], None], threads: int, held: int) -> None:
        config: Any = {
            "name": NAME,
            "system_database_url": self.url,
            "application_version": "1",
            "executor_id": str(os.getpid()),  # `worker_concurrency` and recovery need one for each process
            "max_executor_threads": threads,
            "enable_otlp": False,
            "log_level": "WARNING",
        }
        DBOS(config=config)

        @DBOS.workflow(name="noop")
        def noop(number: int) -> None:
            handler(number)

        DBOS.launch()
        DBOS.register_queue(NAME, worker_concurrency=held, polling_interval_sec=POLL_SECONDS)

    def install(self) -> None:
        self.launch(lambda number: None, THREADS, GROUP)
        DBOS.destroy()
        BUSINESS.create(self.engine())

    def clear(self) -> None:
        self.execute(f"TRUNCATE {self.tables}, bench_orders CASCADE")

    def analyze(self) -> None:
        self.execute("ANALYZE dbos.workflow_status")

    def engine(self) -> sa.Engine:
        return sa.create_engine(self.url.replace("postgresql://", "postgresql+psycopg://"))

    def enqueuer(self) -> Push:
        client = DBOSClient(system_database_url=self.url, application_name=NAME)
        return lambda connection, number: client.enqueue_in_transaction(connection, {"queue_name": NAME, "workflow_name": "noop"}, number)

    def push_each(self, count: int) -> float:
        """It takes no connection of the bare driver."""
        return place_orders(self.url, count, inside=self.enqueuer())

    def push_each_sqlalchemy(self, count: int) -> float:
        return self.push_each(count)

    def push_bulk(self, count: int) -> float:
        enqueue = self.enqueuer()
        with self.engine().connect() as connection:

            def push_all() -> None:
                for chunk in chunks(count):
                    with connection.begin():
                        for number in chunk:
                            enqueue(connection, number)

            return seconds_of(push_all)

    @contextlib.contextmanager
    def pusher(self) -> Iterator[Callable[[int], object]]:
        engine, enqueue = self.engine(), self.enqueuer()

        def push(number: int) -> None:
            with engine.begin() as connection:
                enqueue(connection, number)

        yield push

    def work(self, stamp: Callable[[int], None], threads: int = THREADS, held: int = GROUP) -> None:
        self.launch(stamp, threads, held)
        signal.pause()

    def work_mixed(self, stamp: Callable[[int], None]) -> None:
        self.work(sleeping(stamp), SLOTS, SLOTS)

    def work_writing(self, stamp: Callable[[int], None]) -> None:
        """The row commits with the record of its step, which makes it exactly-once. The workflow ends in a later commit."""
        orders = SQLAlchemyDatasource.create(self.url)

        @orders.transaction(isolation_level="READ COMMITTED")
        def write(number: int) -> None:
            stamp(number)
            orders.sql_session().execute(BUSINESS.insert().inline(), {"note": "an order"})

        self.work(write, threads=4)


if __name__ == "__main__":
    serve(Dbos)
