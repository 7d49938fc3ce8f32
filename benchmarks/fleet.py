"""
Many workers and few jobs: `python -m benchmarks.fleet`.

Ten jobs arrive each second, and each sleeps for 50 ms. The workers connect through a proxy that counts round trips and connections.
Without --kinds, --delays or --full, it runs the selection that the benchmarks page shows.
"""

import argparse
import fcntl
import os
import statistics
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from itertools import pairwise, product
from pathlib import Path

from .arena import EVERYWHERE, OURS, Contestant, Entry, chosen, installable
from .chart import NAMES
from .proxy import CountingProxy
from .sections import Count, Medians, medians, parse_arguments, short
from .servers import BenchServers
from .trickle import DELAY, RATE, SLOTS, arrivals

KINDS = ("plain", "unique", "ordered", "delayed", "transactional")
BURST = "burst"
PEER_KINDS = {
    "pgqueuer": ("plain", "unique", "delayed"),
    "oban": ("plain", "delayed"),
    "procrastinate": ("plain", "unique", "ordered", "delayed"),
}
NETWORK_DELAY = 2.0  # milliseconds
MIN_SAMPLES = {95: 100, 99: 300}  # by percentile

# In seconds.
WINDOW = 4.0
PRODUCER_START = 0.3  # to fork and connect
LEAD_IN = 0.7  # of arrivals before the first window
LEAD_OUT = 0.3  # of arrivals after the last one
REST = 3.0  # without jobs, before a burst
LONGEST_JOB = 10.0  # of a burst
CHECK_EVERY = 0.25  # reading the stamps of 30 workers takes CPU time from them
TIMEOUT = 60.0


@dataclass(frozen=True, slots=True)
class Load:
    kind: str
    delay: float = 0.0  # milliseconds that the proxy adds to each round trip

    @property
    def lead_in(self) -> float:
        """Delayed jobs must already become due at the full rate when the first window begins."""
        return LEAD_IN + (DELAY if self.kind == "delayed" else 0)

    def run_order(self) -> tuple[bool, bool, float]:
        """Loads that can open more connections come last, because pools keep them."""
        return self.kind == BURST, self.kind == "transactional", self.delay


@dataclass(frozen=True, slots=True)
class Plan:
    """One fleet, and the loads that it gets."""

    database: str
    entry: Entry
    size: int
    loads: tuple[Load, ...]

    @property
    def name(self) -> str:
        return "Oban" if self.entry.environment == "oban" else self.entry.short

    @property
    def workers(self) -> str:
        return "1 worker" if self.size == 1 else f"{self.size} workers"

    @property
    def warm_up(self) -> float:
        """Seconds. A larger fleet needs longer until its workers have had their first jobs."""
        return 2 + self.size / 4

    def estimate_seconds(self, rounds: int, window: float) -> float:
        seconds = 3 + self.size / 4 + self.warm_up
        for load in self.loads:
            seconds += rounds * (REST + 3) if load.kind == BURST else rounds * window + 2 * load.lead_in
        return seconds

    def table_and_row(self, load: Load) -> tuple[str, str]:
        database = NAMES[self.database]
        subject = database if self.entry.label == OURS else f"{database}, {self.name}"
        if load.kind == BURST:
            return f"a burst of {self.size * SLOTS} long jobs, {self.workers}", subject
        title = f"{load.kind} jobs, {load.delay:g} ms of network delay" if load.delay else f"{load.kind} jobs"
        if self.database == "postgresql":
            return title, f"{self.name}, {self.workers}"
        return f"{title}, other databases", f"{subject}, {self.workers}"


@dataclass(frozen=True, slots=True)
class Reading:
    """The counters at the boundary of a window."""

    time: float
    cpu_seconds: float
    round_trips: int
    most_connections: int  # since the previous reading


class Fleet:
    """
    The running workers of one contestant. On SQLite they have no proxy.
    """

    def __init__(self, contestant: Contestant, size: int, url: str, proxy: CountingProxy | None) -> None:
        self.proxy = proxy
        self._contestant = contestant
        self._pushed = 0
        self._gate = contestant.folder / "gate"
        self._gate.touch()
        self._stamps = contestant.start(size, "work_in_fleet", url=contestant.own_url(proxy.url if proxy else url))
        until = time.monotonic() + TIMEOUT
        while contestant.ask("count_workers") < size:
            self._pause(until, "not all workers have started")

    def trickle(self, load: Load, windows: Sequence[float]) -> tuple[list[Reading], dict[int, float]]:
        """Push jobs through consecutive windows of these lengths. Returns the readings around them, and when each job was due."""
        if self.proxy:
            self.proxy.delay = load.delay / 1000
        start = time.time() + PRODUCER_START
        timetable = arrivals(start, load.lead_in, seed="lead-in")
        boundaries = [start + load.lead_in]
        for number, seconds in enumerate(windows):
            timetable += arrivals(boundaries[-1], seconds, seed=f"window {number}")
            boundaries.append(boundaries[-1] + seconds)
        timetable += arrivals(boundaries[-1], LEAD_OUT, seed="lead-out")

        first = self._reserve_numbers(len(timetable))
        self._contestant.send("push_trickle", load.kind, first, timetable)
        readings = [self._read_at(boundary) for boundary in boundaries]
        due_times = self._contestant.receive("push_trickle")
        return readings, dict(enumerate(due_times, first))

    def burst(self, count: int) -> list[float]:
        """Push so many long jobs at once. Returns the seconds from just before the commit to their starts, in order."""
        if self.proxy:
            self.proxy.delay = 0.0
        time.sleep(REST)
        first = self._reserve_numbers(count)
        with self._gate.open() as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)  # the jobs run until this file is closed
            committed = self._contestant.ask("push_burst", first, count, str(self._gate))
            while time.time() < committed + LONGEST_JOB:
                time.sleep(CHECK_EVERY)
                if self._stamps.count() >= self._pushed:
                    break
        starts = self.drain()
        return sorted(starts[number] - committed for number in range(first, first + count))

    def drain(self) -> dict[int, float]:
        """Wait until all jobs have ended, and check that each ran once. Returns when they started."""
        until = time.monotonic() + TIMEOUT
        while self._stamps.count() < self._pushed or not self._contestant.ask("is_empty"):
            self._pause(until, "not all jobs have ended")
        self._check_alive()
        self._stamps.count()
        runs = Counter(number for number, _ in self._stamps.found)
        if runs != Counter(range(self._pushed)):
            raise self._failure("not every job ran exactly once")
        return dict(self._stamps.found)

    def _reserve_numbers(self, count: int) -> int:
        first = self._pushed
        self._pushed += count
        return first

    def _read_at(self, moment: float) -> Reading:
        time.sleep(max(moment - time.time(), 0))
        now = time.time()
        round_trips = self.proxy.round_trips if self.proxy else 0
        connections = self.proxy.take_most_connections() if self.proxy else 0
        return Reading(now, sum(map(cpu_seconds, self._contestant.pids)), round_trips, connections)

    def _pause(self, until: float, problem: str) -> None:
        self._check_alive()
        if time.monotonic() > until:
            raise self._failure(f"{problem} after {TIMEOUT:.0f} s")
        time.sleep(CHECK_EVERY)

    def _check_alive(self) -> None:
        if any(map(is_zombie, self._contestant.pids)):  # their parent reaps them only when it stops the fleet
            raise self._failure("a worker has died")

    def _failure(self, problem: str) -> RuntimeError:
        return RuntimeError(f"{self._contestant.entry.short}: {problem}\n{self._contestant.logs().strip()}")


def process_status(pid: int) -> list[str]:
    """The fields of /proc/PID/stat that follow the name."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def is_zombie(pid: int) -> bool:
    return process_status(pid)[0] == "Z"


def cpu_seconds(pid: int) -> float:
    user, system = process_status(pid)[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def running_fleet(plan: Plan, servers: BenchServers) -> Iterator[Fleet]:
    """A fleet in a new database, after its warm-up."""
    with ExitStack() as stack:
        proxy = None
        if plan.database == "sqlite":
            url = f"sqlite:///{servers.file(f'{plan.name} {plan.size}.db'.replace(' ', '-'))}"
        else:
            server = servers.get(plan.database)
            database = server.create_database()
            stack.callback(server.drop_database, database)
            url = database.url
            # The proxy is forked first, or it would inherit the contestant's pipe and keep it open.
            proxy = stack.enter_context(closing(CountingProxy(url)))
        contestant = stack.enter_context(closing(Contestant(plan.entry, url)))
        contestant.ask("install")
        fleet = Fleet(contestant, plan.size, url, proxy)
        fleet.trickle(Load("plain"), [plan.warm_up])
        fleet.drain()
        yield fleet


def summarize(readings: Sequence[Reading], due_times: dict[int, float], starts: dict[int, float]) -> dict[str, float]:
    """The figures from the first reading to the last. Costs are totals, because a median of short windows would hide periodic work."""
    first = readings[0]
    last = readings[-1]
    figures: dict[str, float] = {}
    jobs = sum(first.time <= start < last.time for start in starts.values())
    if jobs and last.round_trips:
        figures["round trips a job"] = (last.round_trips - first.round_trips) / jobs
        figures["connections"] = Count(max(reading.most_connections for reading in readings[1:]))
    figures["cores"] = (last.cpu_seconds - first.cpu_seconds) / (last.time - first.time)

    waits = [1000 * (starts[number] - due) for number, due in due_times.items() if first.time <= due < last.time]
    if waits:
        figures["median wait (ms)"] = statistics.median(waits)
    for rank, least in MIN_SAMPLES.items():
        if len(waits) >= least:
            figures[f"p{rank} (ms)"] = statistics.quantiles(waits, n=100, method="inclusive")[rank - 1]
    return figures


def measure(found: Medians, plan: Plan, fleet: Fleet, *, rounds: int, window: float) -> None:
    for load in sorted(plan.loads, key=Load.run_order):
        title, row = plan.table_and_row(load)
        table = found.extra_table(title)
        print(f"-- {title}: {row}", flush=True)
        if load.kind == BURST:
            for _ in range(rounds):
                waits = fleet.burst(plan.size * SLOTS)
                table.add(row, "median time until half have started (s)", statistics.median(waits))
                table.add(row, "until all have (s)", waits[-1])
            continue
        readings, due_times = fleet.trickle(load, [window] * rounds)
        starts = fleet.drain()
        for number, pair in enumerate(pairwise(readings), 1):
            figures = summarize(pair, due_times, starts)
            print(f"round {number}: {', '.join(f'{column} {short(value)}' for column, value in figures.items())}")
        for column, value in summarize(readings, due_times, starts).items():
            table.add(row, column, value)


def is_possible(database: str, entry: Entry, load: Load) -> bool:
    if database not in entry.databases:
        return False
    if load.delay and (database == "sqlite" or load.kind == BURST):
        return False
    return entry.environment is None or load.kind in PEER_KINDS[entry.environment]


def is_published(database: str, entry: Entry, load: Load, size: int, sizes: Sequence[int]) -> bool:
    """Whether it is in the default selection, which must fit into about 20 minutes."""
    if load.kind == BURST:
        return True
    if database != "postgresql":
        return load == Load("plain") and size in (min(sizes), max(sizes))
    if load == Load("plain"):
        return True
    if load.delay and load.kind != "plain":
        return load.kind == "transactional" and size == max(sizes)
    return size == max(sizes) or (size == min(sizes) and entry.environment is None)


def make_plans(asked: argparse.Namespace, entries: Sequence[Entry]) -> list[Plan]:
    """In the order in which they run: all contestants at one size, and then at the next."""
    is_selective = not (asked.full or asked.kinds or asked.delays)
    has_all = asked.full or is_selective
    kinds = asked.kinds or ([*KINDS, BURST] if has_all else ["plain"])
    delays = asked.delays or ([0.0, NETWORK_DELAY] if has_all else [0.0])
    candidates = [Load(kind, delay) for delay, kind in product(delays, kinds)]
    plans = []
    for database, size, entry in product(asked.databases, asked.workers, entries):
        loads = [load for load in candidates if is_possible(database, entry, load)]
        if size != max(asked.workers):
            loads = [load for load in loads if load.kind != BURST]
        if is_selective:
            loads = [load for load in loads if is_published(database, entry, load, size, asked.workers)]
        if loads:
            plans.append(Plan(database, entry, size, tuple(loads)))
    return plans


def lay_out(found: Medians, plans: Sequence[Plan]) -> None:
    """Create the tables and their rows in the order for reading, which differs from that of the run."""

    def position(cell: tuple[Plan, Load]) -> tuple[bool, bool, float, int]:
        plan, load = cell
        if load.kind == BURST:
            return True, False, 0, 0
        return False, plan.database != "postgresql", load.delay, KINDS.index(load.kind)

    cells = [(plan, load) for plan in plans for load in plan.loads]
    for plan, load in sorted(cells, key=position):
        title, row = plan.table_and_row(load)
        found.extra_table(title).add_row(row)


def read_options() -> argparse.Namespace:
    def words(text: str) -> list[str]:
        return list(dict.fromkeys(word for word in text.split(",") if word))

    def integers(text: str) -> list[int]:
        return [int(word) for word in words(text)]

    def numbers(text: str) -> list[float]:
        return [float(word) for word in words(text)]

    choices = {"databases": EVERYWHERE, "contestants": (OURS, *PEER_KINDS), "kinds": (*KINDS, BURST)}
    parser = argparse.ArgumentParser(prog="python -m benchmarks.fleet", description=__doc__)
    parser.add_argument("--databases", type=words, default=",".join(EVERYWHERE), help="default: %(default)s")
    parser.add_argument("--contestants", type=words, default=",".join(choices["contestants"]), help="default: %(default)s")
    parser.add_argument("--workers", type=integers, default="1,10,30", help="the sizes of the fleets (default: %(default)s)")
    parser.add_argument("--kinds", type=words, default=[], help=f"any of {','.join(choices['kinds'])}")
    parser.add_argument("--delays", type=numbers, default=[], help="milliseconds that the proxy adds to each round trip, such as 0,2")
    parser.add_argument("--full", action="store_true", help="every kind at every size, without and with 2 ms of delay")
    parser.add_argument("--window", type=float, default=WINDOW, help="seconds of each round (default: %(default)s)")
    parser.add_argument("--against", action="append", default=[], metavar="COMMIT", help="add that commit of sqlqueue; can be repeated")
    asked = parse_arguments(parser)
    for option, known in choices.items():
        if not set(getattr(asked, option)) <= set(known):
            parser.error(f"--{option}: choose from {', '.join(known)}")
    if min(asked.workers, default=0) < 1 or asked.rounds < 1 or asked.window * RATE < 1:
        parser.error("--workers and --rounds must be at least 1, and --window at least 0.1")
    if asked.publish and asked.against:
        parser.error("a run with --against cannot be published")
    return asked


def choose_entries(names: Sequence[str], commits: Sequence[str]) -> list[Entry]:
    """The commits, then one entry for each name."""
    entries = chosen([], commits)
    current = [next(entry for entry in entries if entry.short == name) for name in names]
    return [entry for entry in entries if entry.source] + current


def main() -> None:
    asked = read_options()
    plans = make_plans(asked, choose_entries(asked.contestants, asked.against))
    versions, missing = installable([plan.entry for plan in plans])
    with closing(BenchServers(os.environ)) as servers:
        missing |= {name: reason for name in asked.databases if (reason := servers.missing(name))}
        for name, reason in missing.items():
            print(f"{name} is left out: {reason}")
        plans = [plan for plan in plans if plan.database not in missing and plan.entry.environment not in missing]
        if not plans:
            raise SystemExit("these options select nothing that can be measured")
        seconds = sum(plan.estimate_seconds(asked.rounds, asked.window) for plan in plans)
        print(f"Estimated duration: {seconds / 60:.1f} minutes", flush=True)

        with medians("fleet", asked, statistic="Totals") as found:
            lay_out(found, plans)
            for plan in plans:
                found.uses(servers.get(plan.database))
                if plan.entry.environment:
                    found.products[plan.name] = versions[plan.entry.environment]
                try:
                    with running_fleet(plan, servers) as fleet:
                        measure(found, plan, fleet, rounds=asked.rounds, window=asked.window)
                except RuntimeError as error:
                    if plan.entry.environment is None:
                        raise
                    print(f"The remaining cells of {plan.name} with {plan.workers} stay empty: {error}", flush=True)


if __name__ == "__main__":
    main()
