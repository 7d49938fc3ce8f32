"""
DBOS's side of benchmarks/output.py, in its own environment: `python -m benchmarks.output_dbos URL write|follow`.

It has no Conductor key and exports no telemetry, so it talks to that database only.
"""

import sys
from functools import partial
from typing import Any

from dbos import DBOS, DBOSClient

from .output_loads import MAX_JOBS, Writers, serve_followers

NAME = "bench"


def write(url: str) -> None:
    config: Any = {
        "name": NAME,
        "system_database_url": url,
        "application_version": "1",
        "max_executor_threads": MAX_JOBS,
        "db_engine_kwargs": {"pool_pre_ping": False},  # saves a round trip in each transaction
        "enable_otlp": False,
        "log_level": "WARNING",
    }
    DBOS(config=config)
    writers = Writers()

    @DBOS.step()
    def emit() -> None:  # outside of a step, each value would also be recorded as one
        writers.emit_all(partial(DBOS.write_stream, NAME))

    @DBOS.workflow(name="answer")
    def answer() -> None:
        writers.run_job(emit)
        DBOS.close_stream(NAME)

    DBOS.launch()
    writers.serve(lambda: DBOS.start_workflow(answer).workflow_id)


def follow(url: str) -> None:
    client = DBOSClient(system_database_url=url, application_name=NAME, use_listen_notify=True)  # by default it polls each second
    serve_followers(lambda id: client.read_stream_async(id, NAME))


if __name__ == "__main__":
    url, role = sys.argv[1:]
    (write if role == "write" else follow)(url)
