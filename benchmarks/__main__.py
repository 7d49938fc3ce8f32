"""
python -m benchmarks, or nox -s bench: how fast jobs are pushed and run, beside loops by hand and other queues.

Servers are private instances that wait for the disk, or what SQLQUEUE_TEST_*_URL leads to. Read the ratios: digits do not carry
over from one machine to another.
"""

import argparse
import json
import os
import platform
import shlex
import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from sqlalchemy.exc import DBAPIError

from sqlqueue import __version__
from tests.support.servers import NAMES

from .arena import OURS, Contestant, Entry, chosen, installable
from .chart import draw
from .environments import commit, hardware
from .figures import Figures
from .growth import Growth
from .idle import Sleeper, measure_idle
from .publish import DISK, publish, ratios
from .redis_server import PROGRAM, private_redis
from .rounds import Sizes, run_rounds
from .sections import check_publishable
from .servers import BenchServers

RESULTS = Path(__file__).parent / "results"
WORKLOADS = ("push", "drain", "transactional", "latency", "long-queue", "idle", "mixed", "options")
PROC = Path("/proc/self/stat")  # where Linux counts the CPU time of a process
ORDER = ("postgresql", "mysql", "mariadb", "sqlite")


class Bench:
    def __init__(self, asked: argparse.Namespace, exit: ExitStack) -> None:
        self.asked = asked
        self.commit = commit()
        self.entries = [entry for entry in chosen(asked.contestant, asked.against) if set(entry.databases) & set(asked.only or ORDER)]
        self.load = os.getloadavg()[0]
        self.exit = exit
        self.servers = BenchServers(os.environ)
        self.servers.durable = not asked.no_fsync
        exit.callback(self.servers.close)
        self.figures = Figures()
        self.workloads = frozenset(asked.workload or WORKLOADS)
        self.sizes = Sizes(asked.runs, asked.jobs, asked.pushes, asked.writing, asked.wakes, asked.mixed, self.workloads)
        self.peers, missing = ({}, {}) if asked.no_peers else installable(self.entries)
        if "celery" in self.peers and not shutil.which(PROGRAM):
            del self.peers["celery"]
            missing["celery"] = f"{PROGRAM} is not on the PATH"
        self.sleepers: list[Sleeper] = []
        self.products: dict[str, str] = {}
        for name, reason in missing.items():
            print(f"{name}: left out, it cannot be installed ({reason})")

    def run(self) -> None:
        for name in self.asked.only or ORDER:
            missing = self.servers.missing(name)
            if missing:
                print(f"{name}: left out ({missing})")
                continue
            self.on(name)
        if self.sleepers:
            print("idle", flush=True)
            for _ in range(self.asked.runs):
                measure_idle(self.sleepers, self.asked.silence, self.figures)
        for name, version in self.products.items():
            print(f"\n{name} {version}\n{self.figures.table(name)}")

    def on(self, name: str) -> None:
        began = time.monotonic()
        self.products[name] = self.servers.get(name).version
        print(f"{name} {self.products[name]} ", end="", flush=True)
        entries = [entry for entry in self.entries if name in entry.databases and entry.environment in (None, *self.peers)]
        with ExitStack() as finished:
            contestants = [self.contestant(name, entry, finished) for entry in entries]
            run_rounds(name, contestants, self.sizes, self.figures)
        for entry in entries:
            if entry.label == OURS and "long-queue" in self.workloads:
                self.grow(name, self.url(name, entry))
        if "idle" in self.workloads and PROC.exists():
            for entry in entries:
                if entry.label == OURS or (entry.pushes and not entry.shares_tables):
                    self.sleepers.append(self.sleeper(name, entry))
        print(f" {time.monotonic() - began:.0f} s", flush=True)

    def grow(self, name: str, url: str) -> None:
        growth = Growth(name, url, self.figures)
        try:
            growth.backlog(self.asked.rows, self.asked.runs)
        except DBAPIError as error:  # as a full disk; what was measured before is not to be lost for it
            print(f"\nthe rest of the long-queue workload is left out: {error.orig}")
        finally:
            growth.close()

    def sleeper(self, name: str, entry: Entry) -> Sleeper:
        if entry.label != OURS:
            return Sleeper(name, self.contestant(name, entry, self.exit), None)
        counts = self.servers.file(f"{name}.counts")
        return Sleeper(name, self.contestant(name, entry, self.exit, count_into=str(counts)), counts)

    def contestant(self, name: str, entry: Entry, exit: ExitStack, **settings: Any) -> Contestant:
        if entry.environment == "celery":
            settings["redis"] = exit.enter_context(private_redis(self.servers.guardian.watch))
        contestant = Contestant(entry, self.url(name, entry), **settings)
        exit.callback(contestant.close)
        contestant.ask("install")
        return contestant

    def url(self, name: str, entry: Entry) -> str:
        """Ours and the loops by hand share a database; each peer and each other commit has its own."""
        server = self.servers.get(name)
        if server.url is None:
            file = "queue" if entry.shares_tables else f"{entry.module}-{time.time_ns()}"
            return f"sqlite:///{self.servers.file(file)}.db"
        if entry.shares_tables:
            return server.shared.url
        database = server.create_database()
        if server.instance is None:  # somebody's own server
            self.exit.callback(server.drop_database, database)
        return database.url


def report_of(bench: Bench, database: str, asked: argparse.Namespace, took: float) -> dict[str, Any]:
    present = {entry.environment for entry in bench.entries if database in entry.databases}
    return {
        "commit": bench.commit,
        "command": shlex.join(["python", "-m", "benchmarks", *sys.argv[1:]]),
        "sqlqueue": __version__,
        "python": platform.python_version(),
        "cores": os.cpu_count(),
        "hardware": hardware(),
        "disk": "not waited for" if asked.no_fsync else DISK,
        "date": time.strftime("%Y-%m-%d"),
        "seconds": round(took),
        "load_before": round(bench.load, 2),
        "version": bench.products[database],
        "peers": {name: version for name, version in bench.peers.items() if name in present},
        "options": {name: value for name, value in vars(asked).items() if name != "publish"},
        "figures": [figure for figure in bench.figures.as_json() if figure["database"] == database],
    }


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m benchmarks", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=NAMES, action="append", help="this database; repeatable")
    parser.add_argument(
        "--workload", choices=WORKLOADS, action="extend", nargs="+", help="these workloads (drain includes the bulk push); repeatable"
    )
    parser.add_argument("--contestant", action="extend", nargs="+", default=[], metavar="NAME", help="only these, by name or a part of it")
    parser.add_argument("--against", action="append", default=[], metavar="COMMIT", help="also run this commit of sqlqueue; repeatable")
    parser.add_argument("--runs", type=int, default=5, help="rounds, of which the median is taken (default: %(default)s)")
    parser.add_argument("--jobs", type=int, default=30_000, help="jobs that the fast contestants drain (default: %(default)s)")
    parser.add_argument("--writing", type=int, default=5_000, help="transactional jobs, which write a row each (default: %(default)s)")
    parser.add_argument("--pushes", type=int, default=400, help="jobs that are pushed one by one (default: %(default)s)")
    parser.add_argument("--wakes", type=int, default=200, help="latency samples per round (default: %(default)s)")
    parser.add_argument("--mixed", type=int, default=2_000, help="jobs of mixed durations per round (default: %(default)s)")
    parser.add_argument("--rows", type=int, default=1_000_000, help="jobs in the long queue (default: %(default)s)")
    parser.add_argument("--silence", type=float, default=60, help="seconds that the idle workers get no job (default: %(default)s)")
    parser.add_argument("--no-peers", action="store_true", help="neither install nor measure other queues")
    parser.add_argument("--no-fsync", action="store_true", help="private servers do not wait for the disk; nothing to quote")
    parser.add_argument(
        "--publish", action="store_true", help="replace figures.json, the chart, the manual's tables and the README's headline"
    )
    asked = parser.parse_args()
    if asked.publish:
        check_publishable(asked.runs, syncs=not asked.no_fsync)
    if asked.publish and asked.against:
        parser.error("the manual shows only the current code, so a run with --against cannot be published")
    if asked.mixed < 2:
        parser.error("--mixed needs at least 2 jobs")
    return asked


def main() -> None:
    asked = arguments()
    began = time.monotonic()
    with ExitStack() as exit:
        bench = Bench(asked, exit)
        bench.run()
        took = time.monotonic() - began
        report = {database: report_of(bench, database, asked, took) for database in bench.products}
    RESULTS.mkdir(exist_ok=True)
    name = time.strftime("%Y%m%d-%H%M%S")
    (RESULTS / f"{name}.json").write_text(json.dumps(report, indent=2) + "\n")
    (RESULTS / f"{name}.svg").write_text(draw(report))
    print(f"\n{ratios(report)}\n\n{took:.0f} s; {RESULTS / name}.json and .svg")
    if asked.publish:
        publish(report)


if __name__ == "__main__":
    main()
