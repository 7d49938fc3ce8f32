"""
How long the dashboard's pages take over a million rows: `python -m benchmarks.dashboard`.

30 % are queued, 10 % failed and 60 % finished. A third of the queued jobs have the payload of a Celery task. What is searched for is among
the oldest rows of its kind. Each round has a new `Queue` and dashboard, so no count comes from their cache.
"""

import argparse
import json
import os
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta

import sqlalchemy as sa
from starlette.testclient import TestClient

from sqlqueue import Queue
from sqlqueue.web import dashboard
from tests.support.large_tables import fill

from .sections import medians, parse_arguments
from .servers import BenchServers
from .waiting import empty_bench

TASK = json.dumps(
    {"$sqlqueue": {"task": {"library": "celery", "id": "4c8aea37-bd43-458c-ac0d-#"}}, "$message": {"headers": "x" * 800}},
    separators=(",", ":"),
)
"""As long as a real one."""
PATHS = {
    "list": ("/jobs", "/jobs?state=pending", "/jobs?state=running", "/jobs?queue=default", "/jobs?state=finished", "/jobs?before_id=200"),
    "search": ("/jobs?q=number=77", "/jobs?q=77", "/jobs?q=rare", "/jobs?name=rare", "/jobs?queue=small", "/failed?name_part=rare"),
    "page with counts": ("/", "/jobs/counts", "/failed"),
}


def prepare(engine: sa.Engine, queue: Queue, rows: int) -> str:
    """Returns the id of the oldest task."""
    later = datetime.now(UTC) + timedelta(hours=1)
    fill(engine, queue, "jobs", 1, reserved_until=later, available_at=later, attempts=1)
    fill(engine, queue, "failed", 50, name="rare", queue="small")
    for kind, share in (("finished", 0.6), ("failed", 0.1), ("jobs", 0.2)):
        first = fill(engine, queue, kind, round(rows * share)).stop
    task = TASK.replace("#", "#".rjust(13 - len(str(first)), "0"))  # so that the oldest has a whole UUID
    fill(engine, queue, "jobs", round(rows * 0.1), payload=task)
    if engine.dialect.name == "postgresql":
        with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql("VACUUM ANALYZE")
    return json.loads(task.replace("#", str(first)))["$sqlqueue"]["task"]["id"]


def load(client: TestClient, path: str) -> float:
    began = time.perf_counter()
    if "patient=yes" in client.get(path).raise_for_status().text:
        print(f"{path} was cut off at its time limit")
    return time.perf_counter() - began


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.dashboard", description=__doc__)
    parser.add_argument("--database", default="postgresql", choices=("postgresql", "mariadb", "mysql", "sqlite"))
    parser.add_argument("--rows", type=int, default=1_000_000)
    asked = parse_arguments(parser)
    with (
        closing(BenchServers(os.environ)) as servers,
        empty_bench(servers, asked.database, 60) as bench,
        medians("dashboard", asked) as found,
    ):
        column = f"{found.uses(servers.get(asked.database))} with {asked.rows:,} rows (s)"
        task_id = prepare(bench.engine, bench.queue, asked.rows)
        for _ in range(asked.rounds):
            with Queue(bench.engine.url.render_as_string(hide_password=False)) as queue:
                queue.job(name="filler")(lambda number: None)
                client = TestClient(dashboard(queue, authorize=lambda request: "ann", read_only=True))
                client.get("/jobs?id=1")  # connect, and compile the templates
                for kind, paths in PATHS.items():
                    found.add(f"the slowest {kind}", column, max(load(client, path) for path in paths))
                found.add("the search for a task's id", column, load(client, f"/jobs?q={task_id}"))


if __name__ == "__main__":
    main()
