"""
The workload `long-queue`: what a claim costs when there are very many jobs.
"""

import statistics
import time
from collections.abc import Callable

from .arena import OURS
from .contestants.by_hand import Driver, driver_for
from .contestants.ours import Ours, engine_for
from .figures import Figures

BY_HAND = "driver"
FEW = 2000
GROUP = 10
CLAIMS = 41


class Growth:
    """
    Our queue and a loop by hand that claim alternately from the same table.
    """

    def __init__(self, database: str, url: str, figures: Figures) -> None:
        self.database = database
        self.url = url
        self.figures = figures
        self.ours = Ours(url)
        self.ours.queue.configure(url)
        self.engine = engine_for(url)

    def backlog(self, rows: int, rounds: int) -> None:
        few, many = (f"long-queue, claim of {GROUP} among {count:,}" for count in (FEW, rows))
        for workload, count in ((few, FEW), (many, rows)):
            for number in range(rounds):
                if count == FEW or not number:  # a round hardly shortens the long queue
                    self.ours.clear()
                    self.fill(count)
                self.measure(workload)
        self.figures.compare(self.database, f"long-queue, {rows:,} to {FEW:,}", many, few)
        self.ours.clear()

    def push(self, count: int) -> None:
        with self.engine.begin() as connection:
            self.ours.queue.push_many(connection, [self.ours.noop.bind(number) for number in range(count)])

    def fill(self, rows: int) -> None:
        self.push(min(rows, FEW))
        names = ", ".join(column.name for column in self.ours.queue._database.tables.jobs.c if column.name != "id")
        there = min(rows, FEW)
        while there < rows:
            more = min(there, rows - there)
            with self.engine.begin() as connection:
                connection.exec_driver_sql(f"INSERT INTO sqlqueue_jobs ({names}) SELECT {names} FROM sqlqueue_jobs LIMIT {more}")
            there += more
        analyze = "ANALYZE TABLE" if self.database in ("mysql", "mariadb") else "ANALYZE"
        with self.engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
            connection.exec_driver_sql(f"{analyze} sqlqueue_jobs")

    def measure(self, workload: str) -> None:
        driver = driver_for(self.url)
        bodies: dict[str, Callable[[], object]] = {OURS: self.claim, BY_HAND: lambda: claim_by_hand(driver)}
        times: dict[str, list[float]] = {name: [] for name in bodies}
        for _ in range(CLAIMS):
            for name, body in bodies.items():
                began = time.perf_counter()
                body()
                times[name].append((time.perf_counter() - began) * 1000)
        driver.connection.close()
        for name, values in times.items():
            self.figures.add(self.database, workload, name, "ms", statistics.median(values))

    def claim(self) -> None:
        assert len(self.ours.queue.claim(limit=GROUP)) == GROUP

    def close(self) -> None:
        self.ours.queue.close()
        self.engine.dispose()


def claim_by_hand(driver: Driver) -> None:
    assert len(driver.claim(GROUP)) == GROUP
