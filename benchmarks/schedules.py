"""
What stored schedules cost an idle worker, and how fast due ones are pushed: `python -m benchmarks.schedules [DATABASE…]`.
"""

from __future__ import annotations

import argparse
import os
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

import sqlalchemy as sa

from sqlqueue import Queue
from tests.support.internals import scheduler_of, tables_of
from tests.support.servers import NAMES

from .servers import BenchServers

NEW_YEARS = [datetime(year, 1, 1, tzinfo=UTC) for year in (2100, 2101, 2102)]


def timed(call: Callable[..., object], *arguments: object) -> tuple[float, float]:
    """
    Milliseconds on the clock, and of this process's CPU.
    """
    wall, cpu = time.perf_counter(), time.process_time()
    call(*arguments)
    return (time.perf_counter() - wall) * 1000, (time.process_time() - cpu) * 1000


def show(label: str, samples: list[tuple[float, float]]) -> float:
    wall, cpu = map(median, zip(*samples, strict=True))
    print(f"  {label}: {wall:.2f} ms, CPU {cpu:.2f} ms", flush=True)
    return float(wall)


def measure(queue: Queue, engine: sa.Engine, total: int, due: int) -> None:
    queue.metadata.create_all(engine)
    report, table, scheduler = queue.job(name="report")(lambda customer: None), tables_of(queue).stored_schedules, scheduler_of(queue)
    with engine.begin() as connection:
        queue.schedules.set(connection, "template", "@yearly", report.bind(-1))
        row = dict(connection.execute(sa.select(table)).mappings().one())
        queue.schedules.delete(connection, "template")

    def fill(numbers: range) -> None:
        rows = [
            row
            | {"name": f"report:{number}", "payload": row["payload"].replace("-1", str(number))}
            | dict.fromkeys(("next_at", "available_at"), NEW_YEARS[0] if number < due else NEW_YEARS[0].replace(year=2200))
            for number in numbers
        ]
        with engine.begin() as connection:
            connection.execute(table.insert(), rows)

    def push_many() -> None:
        with engine.begin() as connection:
            queue.push_many(connection, [report.bind(number) for number in range(due)])

    for numbers in (range(10), range(10, total)):
        fill(numbers)
        show(f"an idle worker's check each second, {numbers.stop:,} schedules", [timed(scheduler.run) for _ in range(200)])
    baseline = show(f"bind and push_many of {due:,}", [timed(push_many) for _ in NEW_YEARS])
    firing = show(f"{due:,} due schedules", [timed(scheduler.run, moment) for moment in NEW_YEARS])
    assert queue.size("default") == 2 * len(NEW_YEARS) * due
    print(f"  ratio: {firing / baseline:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="*", default=NAMES)
    parser.add_argument("--total", type=int, default=100_000)
    parser.add_argument("--due", type=int, default=10_000)
    options = parser.parse_args()
    with closing(BenchServers(os.environ)) as servers, tempfile.TemporaryDirectory() as folder:
        for name in options.databases:
            server = servers.get(name)
            database = server.database(Path(folder)) if server.url is None else server.create_database()
            print(name)
            with Queue(engine := sa.create_engine(database.url)) as queue:
                measure(queue, engine, options.total, options.due)
            engine.dispose()
            if server.url is not None:
                server.drop_database(database)


if __name__ == "__main__":
    main()
