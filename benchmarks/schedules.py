"""
What stored schedules cost an idle worker, and how fast due ones are pushed: `python -m benchmarks.schedules [DATABASE…]`.
"""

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

from .sections import Medians, medians, parse_arguments
from .servers import BenchServers

FIRST_DUE = datetime(2100, 1, 1, tzinfo=UTC)


def milliseconds(call: Callable[..., object], *arguments: object) -> float:
    began = time.perf_counter()
    call(*arguments)
    return (time.perf_counter() - began) * 1000


def measure(found: Medians, column: str, queue: Queue, engine: sa.Engine, options: argparse.Namespace) -> None:
    due = options.due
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
            | dict.fromkeys(("next_at", "available_at"), FIRST_DUE if number < due else FIRST_DUE.replace(year=2200))
            for number in numbers
        ]
        with engine.begin() as connection:
            connection.execute(table.insert(), rows)

    def push_many() -> None:
        with engine.begin() as connection:
            queue.push_many(connection, [report.bind(number) for number in range(due)])

    for numbers in (range(10), range(10, options.total)):
        fill(numbers)
        for _ in range(options.rounds):
            check = median(milliseconds(scheduler.run) for _ in range(200))
            found.add(f"an idle worker's check, with {numbers.stop:,} schedules", column, check)
    for year in range(options.rounds):
        found.add(
            f"pushing {due:,} that are due together", column, milliseconds(scheduler.run, FIRST_DUE.replace(year=FIRST_DUE.year + year))
        )
        found.add("binding as many jobs, and `push_many`", column, milliseconds(push_many))
    assert queue.size("default") == 2 * options.rounds * due


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("databases", nargs="*", default=NAMES)
    parser.add_argument("--total", type=int, default=100_000)
    parser.add_argument("--due", type=int, default=10_000)
    options = parse_arguments(parser)
    with closing(BenchServers(os.environ)) as servers, tempfile.TemporaryDirectory() as folder, medians("schedules", options) as found:
        for name in options.databases:
            server = servers.get(name)
            database = server.database(Path(folder)) if server.url is None else server.create_database()
            with Queue(engine := sa.create_engine(database.url)) as queue:
                measure(found, f"{found.uses(server)} (ms)", queue, engine, options)
            engine.dispose()
            if server.url is not None:
                server.drop_database(database)


if __name__ == "__main__":
    main()
