"""
DBOS's side of benchmarks/steps.py, in its own environment: `python -m benchmarks.steps_dbos URL FOLDER KIND JOBS STEPS CONCURRENCY`.

It has no Conductor key and exports no telemetry, so it talks to that database only.
"""

import signal
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from dbos import DBOS, DBOSClient, SQLAlchemyDatasource

from .contestants.orders import BUSINESS
from .stamps import Stamps

NAME = "bench"
ORDER = BUSINESS.insert().inline()


def run_steps(url: str, stamp: Stamps, kind: str, sizes: Iterable[str]) -> None:
    count, steps, concurrency = map(int, sizes)
    config: Any = {
        "name": NAME,
        "system_database_url": url,
        "application_version": "1",
        "max_executor_threads": concurrency,
        "db_engine_kwargs": {"pool_pre_ping": False},  # saves a round trip in each transaction
        "enable_otlp": False,
        "log_level": "WARNING",
    }
    DBOS(config=config)
    orders = SQLAlchemyDatasource.create(url, engine_kwargs={"pool_size": concurrency})

    @DBOS.step()
    def plain(number: int) -> int:
        stamp(number)
        return number

    @orders.transaction(isolation_level="READ COMMITTED")
    def writing(number: int) -> int:
        stamp(number)
        orders.sql_session().execute(ORDER, {"note": "an order"})
        return number

    @DBOS.workflow(name="workflow")
    def workflow(first: int) -> None:
        for number in range(first, first + steps):
            (writing if kind == "writing" else plain)(number)

    DBOS.launch()
    # Without a limit one poll takes all workflows, so no thread waits for the next, and fast polling would only cost CPU.
    DBOS.register_queue(NAME)
    client = DBOSClient(system_database_url=url, application_name=NAME)
    with sa.create_engine(url).begin() as connection:
        BUSINESS.create(connection)
        for first in range(0, count * steps, steps):
            client.enqueue_in_transaction(connection, {"queue_name": NAME, "workflow_name": "workflow"}, first)
    signal.pause()


if __name__ == "__main__":
    url, folder, kind, *sizes = sys.argv[1:]
    run_steps(url, Stamps(Path(folder)), kind, sizes)
