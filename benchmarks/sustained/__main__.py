"""
python -m benchmarks.sustained: a steady load on a private PostgreSQL server, with a snapshot held in the middle.
"""

import argparse
import json
import os
import platform
import shlex
import sys
import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from ..arena import ENTRIES, OURS, ROOT, Entry, chosen, installable
from ..environments import commit, hardware
from ..sections import MIN_ROUNDS, check_publishable, replace_section
from ..stamps import CAPACITY
from .chart import draw
from .load import Load, measure, private_server
from .report import median_of, summary

RESULTS = ROOT / "benchmarks/results"
CHART = ROOT / "docs/images/sustained.svg"
KINDS = ("plain", "transactional", "ordered", "limited")
MORE_KINDS = ("chunked", "rate-limited", "unique", "batched", "fair")
PEER = replace(next(entry for entry in ENTRIES if entry.environment == "pgqueuer"), label="pgqueuer")
PEER_KINDS = ("plain", "limited")


def run(asked: argparse.Namespace) -> dict[str, Any]:
    load = Load(asked.seconds, asked.snapshot, asked.window, asked.rate, asked.commits, asked.keys)
    ours = [entry for entry in chosen([OURS], asked.against) if entry.source or not asked.against]
    peers, missing = installable([] if asked.no_peers or not set(asked.kind) & set(PEER_KINDS) else [PEER])
    for name, reason in missing.items():
        print(f"{name}: left out, it cannot be installed ({reason})")
    pairs: list[tuple[Entry, str]] = [
        (entry, kind) for kind in dict.fromkeys(asked.kind) for entry in ours + [PEER] * bool(peers and kind in PEER_KINDS)
    ]
    report = {
        "commit": commit(),
        "command": shlex.join(["python", "-m", "benchmarks.sustained", *sys.argv[1:]]),
        "date": time.strftime("%Y-%m-%d"),
        "hardware": hardware(),
        "python": platform.python_version(),
        "peers": peers,
        "load": asdict(load) | {"held_from": load.held_from, "at_once": asked.at_once},
    }
    groups, rounds = [pairs[start : start + asked.at_once] for start in range(0, len(pairs), asked.at_once)], []
    for _ in range(asked.rounds):
        with private_server() as server:
            rounds.append([one for group in groups for one in measure(server, group, load)])
            report["version"] = server.version
    return report | {"rounds": asked.rounds, "runs": median_of(rounds)}


def publish(report: dict[str, Any]) -> None:
    check_publishable(report["rounds"])
    image = f"![Backlog, wait, buffers, WAL, table size and memory over time, for each kind of job](../images/{CHART.name})"
    replace_section("sustained", f"{image}\n\n{summary(report)}")
    CHART.write_text(draw(report))
    (RESULTS / "sustained.json").write_text(json.dumps(report, indent=2) + "\n")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m benchmarks.sustained", description=__doc__)
    parser.add_argument("--seconds", type=int, default=600, help="the duration (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=MIN_ROUNDS, help="of which the medians are taken (default: %(default)s)")
    parser.add_argument("--snapshot", type=int, help="seconds in the middle for which it is held (default: two fifths)")
    parser.add_argument("--window", type=int, help="seconds between two samples (default: a sixtieth of the duration)")
    parser.add_argument("--rate", type=int, default=300, help="jobs a second for each queue and kind (default: %(default)s)")
    parser.add_argument("--commits", type=int, default=10, help="transactions a second that push them (default: %(default)s)")
    parser.add_argument(
        "--kind", choices=KINDS + MORE_KINDS, action="extend", nargs="+", help="these kinds of jobs (default: the first four)"
    )
    parser.add_argument("--keys", type=int, default=20, help="of ordered and limited jobs (default: %(default)s)")
    parser.add_argument("--against", action="append", default=[], metavar="COMMIT", help="run this instead of the working tree; repeatable")
    parser.add_argument("--at-once", type=int, default=os.cpu_count(), help="runs at the same time (default: one for each core)")
    parser.add_argument("--no-peers", action="store_true", help="neither install nor measure pgqueuer")
    parser.add_argument("--report", type=Path, metavar="FILE", help="measure nothing, and take the figures of this earlier run")
    parser.add_argument("--publish", action="store_true", help="replace sustained.json, and the chart and the table in the manual")
    asked = parser.parse_args()
    asked.kind = asked.kind or KINDS
    asked.snapshot = asked.seconds * 2 // 5 if asked.snapshot is None else asked.snapshot
    asked.window = max(asked.seconds // 60, 1) if asked.window is None else asked.window
    if asked.publish and not asked.report:
        check_publishable(asked.rounds)
    if min(asked.rounds, asked.window, asked.rate, asked.commits, asked.keys, asked.at_once) < 1:
        parser.error("--rounds, --window, --rate, --commits, --keys and --at-once must be at least 1")
    if not asked.window <= asked.snapshot <= asked.seconds - 3 * asked.window:
        parser.error("--snapshot must last a --window, and leave three of them in --seconds")
    if asked.rate * (asked.seconds + 30) > CAPACITY:
        parser.error(f"at most {CAPACITY:,} jobs can be recorded: lower --rate or --seconds")
    return asked


def main() -> None:
    asked = arguments()
    report = json.loads(asked.report.read_text()) if asked.report else run(asked)
    path = asked.report or RESULTS / time.strftime("sustained-%Y%m%d-%H%M%S.json")
    path.write_text(json.dumps(report, indent=2) + "\n")
    path.with_suffix(".svg").write_text(draw(report))
    print(f"\n{summary(report)}\n\n{path} and .svg")
    if asked.publish:
        publish(report)


if __name__ == "__main__":
    main()
