"""
All workloads but `long-queue` and `idle`. Each round runs a workload for every contestant, so that a slow minute affects all of them.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from .arena import Contestant, Entry
from .figures import Figures
from .mix import RATE, WORKERS
from .stamps import Reader

# The titles of figures. The part after the first comma labels the figure's row on the page.
PUSH_ON_DRIVER = "push, peers on their bare driver"
PUSH_ON_SQLALCHEMY = "push, all through SQLAlchemy"
BULK_PUSH = "bulk push"
TRANSACTIONAL = "transactional, each job writes a row"
LATENCY = "latency"
MIXED = "mixed"
LEAST = 200  # jobs, however slow a contestant is
LEAST_FOR_P99 = 300  # samples; with fewer, one or two outliers decide it


@dataclass(frozen=True, slots=True)
class Sizes:
    runs: int
    jobs: int
    pushes: int
    writing: int
    wakes: int
    mixed: int
    workloads: frozenset[str]
    processes: tuple[int, ...] = (1, 2, 4)


@dataclass(frozen=True, slots=True)
class Kind:
    """
    Jobs that only sqlqueue drains, with one process. Their number is a `share` of the size `size`.
    """

    title: str
    work: str
    options: dict[str, Any] = field(default_factory=dict)
    size: str = "writing"
    share: float = 1.0
    ordered_by: str | None = None

    @property
    def workload(self) -> str:
        return self.title.partition(",")[0]


ON_ENGINE = Kind("transactional, on the application's engine", "work_writing", {"on_our_engine": False})
CHUNKED = Kind("transactional, chunked with a loop", "work_chunked", share=4)
PLAIN = Kind("options, no option", "work_with", size="jobs")
KEPT = Kind("options, `keep`", "work_with", {"keep": 3600}, size="jobs")
KINDS = (
    ON_ENGINE,
    Kind("transactional, one order key", "work_writing", share=0.5, ordered_by="key"),
    CHUNKED,
    PLAIN,
    KEPT,
    Kind("options, one order key", "work_with", share=0.5, ordered_by="key"),
    Kind("options, `limit=1`", "work_with", {"limit": 1}, share=0.5),
)


def drain_title(processes: int) -> str:
    return f"drain, {processes} process{'es' if processes > 1 else ''}"


def run_rounds(database: str, contestants: Sequence[Contestant], sizes: Sizes, figures: Figures) -> None:
    lineup = list(contestants)
    for _ in range(sizes.runs):
        print(".", end="", flush=True)
        if "push" in sizes.workloads:
            each(lineup, lambda entry: entry.pushes, partial(push, database=database, count=sizes.pushes, figures=figures))
        for processes in sizes.processes if "drain" in sizes.workloads else ():
            each(
                lineup,
                lambda entry, count=processes: count in entry.processes,
                partial(drain, database=database, most=sizes.jobs, processes=processes, figures=figures),
            )
        if "transactional" in sizes.workloads:
            each(lineup, lambda entry: entry.writes, partial(drain_writing, database=database, most=sizes.writing, figures=figures))
        for kind in (kind for kind in KINDS if kind.workload in sizes.workloads):
            each(lineup, lambda entry: entry.is_default, partial(drain_kind, database=database, kind=kind, sizes=sizes, figures=figures))
        if "latency" in sizes.workloads:
            # Without NOTIFY, the hand-written loop would only measure its own polling interval.
            each(
                lineup,
                lambda entry: entry.waits and (entry.module != "by_hand" or database == "postgresql"),
                partial(wake, database=database, count=sizes.wakes, figures=figures),
            )
        if "mixed" in sizes.workloads:
            each(
                lineup,
                lambda entry: entry.waits and entry.module != "by_hand",
                partial(mixed, database=database, count=sizes.mixed, figures=figures),
            )
        lineup = [*lineup[1:], *lineup[:1]]
    for processes in sizes.processes[1:]:
        figures.compare(database, f"speedup, {processes} processes to 1", drain_title(processes), drain_title(1))
    for workload in (LATENCY, MIXED):
        add_percentiles(database, workload, contestants, figures)


def each(lineup: list[Contestant], wanted: Callable[[Entry], bool], measure: Callable[[Contestant], None]) -> None:
    """A peer that fails is left out from then on, with what it said; where we fail or a loop by hand, the benchmark does."""
    for one in [one for one in lineup if wanted(one.entry)]:
        try:
            measure(one)
        except RuntimeError as error:
            if one.entry.environment is None:
                raise
            print(f"\n{one.entry.label} is left out from here on: {error}")
            lineup.remove(one)


def push(one: Contestant, database: str, count: int, figures: Figures) -> None:
    one.ask("clear")
    figures.add(database, PUSH_ON_DRIVER, one.entry.short, "jobs/s", count / one.ask("push_each", count))
    if one.entry.module != "by_hand":
        one.ask("clear")
        figures.add(database, PUSH_ON_SQLALCHEMY, one.entry.short, "jobs/s", count / one.ask("push_each_sqlalchemy", count))


def drain(one: Contestant, database: str, most: int, processes: int, figures: Figures) -> None:
    """From the first start to the last settlement, of workers that find the queue full. Filling it is the bulk push."""
    jobs = max(int(most * one.entry.share), LEAST)
    one.ask("clear")
    took = one.ask("push_bulk", jobs)
    one.ask("analyze")
    if processes == 1 and one.entry.pushes:
        figures.add(database, BULK_PUSH, one.entry.short, "jobs/s", jobs / took)
    figures.add(database, drain_title(processes), one.entry.label, "jobs/s", jobs / emptied(one, jobs, one.start(processes)))


def drain_writing(one: Contestant, database: str, most: int, figures: Figures) -> None:
    """Each job commits a business row together with its own completion; one process, four at once."""
    one.ask("clear")
    one.ask("push_bulk", most)
    one.ask("analyze")
    figures.add(database, TRANSACTIONAL, one.entry.short, "jobs/s", most / emptied(one, most, one.start(1, "work_writing")))


def drain_kind(one: Contestant, database: str, kind: Kind, sizes: Sizes, figures: Figures) -> None:
    jobs = max(int(getattr(sizes, kind.size) * kind.share), LEAST)
    one.ask("clear")
    one.ask("push_bulk", jobs, kind.ordered_by, kind is CHUNKED)
    one.ask("analyze")
    figures.add(database, kind.title, one.entry.label, "jobs/s", jobs / emptied(one, jobs, one.start(1, kind.work, **kind.options)))
    one.ask("install")  # these jobs leave rows in other tables


def emptied(one: Contestant, jobs: int, stamps: Reader) -> float:
    """The seconds that the workers take which have just been started."""
    flag = one.run / "started"
    one.send("watch", str(flag), 120)
    try:
        one.wait_for(stamps, jobs)
    finally:
        flag.touch()
        empty = one.receive("watch")
        stamps.count()
        logs = one.logs()
        one.stop()
    if len({number for number, _ in stamps.found}) != jobs or len(stamps.found) != jobs:
        first, last = (choose(moment for _, moment in stamps.found) for choose in (min, max))
        raise RuntimeError(f"{one.entry.label}: {len(stamps.found)} starts of {jobs} jobs in {last - first:.1f} s\n{logs}")
    return float(empty - min(moment for _, moment in stamps.found))


def wake(one: Contestant, database: str, count: int, figures: Figures) -> None:
    """From the commit of a push to the start of the job, where nothing else is to be done."""
    one.ask("clear")
    stamps = one.start(1)
    try:
        one.ask("push_paced", 3, 1)
        one.wait_for(stamps, 3)
        sent = dict(one.ask("push_paced", count, 1000))
        one.wait_for(stamps, count + 3)
    finally:
        one.stop()
    latencies = [(moment - sent[number]) * 1000 for number, moment in stamps.found if number in sent]
    figures.add(database, LATENCY, one.entry.short, "ms", *latencies)


def mixed(one: Contestant, database: str, count: int, figures: Figures) -> None:
    """From the commit of a push to the start of the job, while short and long jobs arrive at a steady rate."""
    one.ask("clear")
    stamps = one.start(WORKERS, "work_mixed")
    warm_up = RATE // 4
    try:
        # The first batch shows that one worker is up. The second gives the other one time to follow.
        for batch in (1, 2):
            one.ask("push_steadily", warm_up, -batch * warm_up)
            one.wait_for(stamps, batch * warm_up)
        sent = dict(one.ask("push_steadily", count, 0))
        one.wait_for(stamps, count + 2 * warm_up)
    finally:
        one.stop()
    figures.add(database, MIXED, one.entry.short, "ms", *((moment - sent[number]) * 1000 for number, moment in stamps.found if number >= 0))
    # A producer that cannot keep the rate gives its workers an easier task, so the rate is shown.
    figures.add(database, f"{MIXED}, arrivals", one.entry.short, "jobs/s", (count - 1) / (sent[count - 1] - sent[0]))


def add_percentiles(database: str, workload: str, contestants: Sequence[Contestant], figures: Figures) -> None:
    for one in contestants:
        values = sorted(figures.take(database, workload, one.entry.short))
        if not values:
            continue
        for percent in (50, 95, 99) if len(values) >= LEAST_FOR_P99 else (50, 95):
            figures.add(database, f"{workload}, p{percent}", one.entry.short, "ms", values[math.ceil(percent * len(values) / 100) - 1])
        figures.add(database, f"{workload}, samples", one.entry.short, "", len(values))
