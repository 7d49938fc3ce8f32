"""
Publishing: a run replaces its databases in figures.json, from which the chart and the manual's tables are made.

`python -m benchmarks.publish REPORT.json…` publishes earlier runs.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

from .arena import CORE, OURS, OURS_ASYNC, RAW_LARGE, ROOT
from .chart import NAMES, draw
from .figures import number
from .rounds import W1, W1S, W4, W8, w3

DATA = ROOT / "benchmarks/results/figures.json"
CHART = ROOT / "docs/images/benchmarks.svg"
PAGE = ROOT / "docs/background/benchmarks.md"
BEGIN, END = "<!-- figures -->", "<!-- /figures -->"
SINGLE_SAMPLE = "then latency"  # of W6: too noisy to publish
Report = dict[str, dict[str, Any]]  # one run for each database

# Title, workload, and whom sqlqueue is compared with. None stands for the best peer.
RATIOS = (
    *((w3(count).removeprefix("W3 "), w3(count), "pgqueuer, groups of 500") for count in (1, 2, 4)),
    *(("drain, 1 process", w3(1), other) for other in ("Celery on Redis", RAW_LARGE, CORE)),
    ("push", W1S, "Core"),
    ("push, all through SQLAlchemy", W1S, None),
    ("push, peers on their bare driver", W1, None),
    *((f"idle latency p{percent}", f"{W4}, p{percent}", other) for other in ("pgqueuer", None) for percent in (50, 95, 99)),
    *(("mixed durations, p99 wait", f"{W8}, p99", other) for other in ("pgqueuer", None)),
)
SECTIONS = {
    "Drain": ("W3 drain",),
    "Transactional jobs": ("W3t",),
    "Push": ("W1", "W2"),
    "Latency of an idle worker": ("W4",),
    "Mixed durations": ("W8",),
    "A long queue": ("W5",),
    "Cost of an idle worker": ("W6",),
}


def publish(new: Report) -> None:
    before, _, rest = PAGE.read_text().partition(BEGIN)
    _, found, after = rest.partition(END)
    if not found:
        raise SystemExit(f"{PAGE} needs the markers {BEGIN} and {END}")
    merged = json.loads(DATA.read_text()) | new
    report = {name: merged[name] for name in NAMES if name in merged}
    PAGE.write_text(f"{before}{BEGIN}\n\n{tables(report)}\n\n{END}{after}")
    CHART.write_text(draw(report))
    DATA.write_text(json.dumps(report, indent=2) + "\n")


def tables(report: Report) -> str:
    parts = {"Ratios": ratios(report)} | {title: section(report, prefixes) for title, prefixes in SECTIONS.items()}
    parts["Hardware and commands"] = "\n".join(origin(name, run) for name, run in report.items())
    return "\n\n".join(f"### {title}\n\n{text}" for title, text in parts.items() if text)


def table(head: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows)) if rows else ""


def figures_of(run: dict[str, Any], workload: str) -> dict[str, dict[str, Any]]:
    return {figure["contestant"]: figure for figure in run["figures"] if figure["workload"] == workload}


def ratios(report: Report) -> str:
    runs = report.values()
    rows = [[title, other or "the best peer", *(ratio(run, workload, other) for run in runs)] for title, workload, other in RATIOS]
    rows.append(["drain with async handlers", "plain handlers", *map(async_ratio, runs)])
    return table(["sqlqueue", "against", *(NAMES[name] for name in report)], [row for row in rows if any(row[2:])])


def ratio(run: dict[str, Any], workload: str, other: str | None) -> str:
    found = [
        (figure["ours_is_better_by"], label)
        for label, figure in figures_of(run, workload).items()
        if figure["ours_is_better_by"] is not None and (label == other if other else label.lower().startswith(tuple(run["peers"])))
    ]
    if not found:
        return ""
    value, label = min(found)
    return f"{value:.2f}" if other else f"{value:.2f} ({label})"


def async_ratio(run: dict[str, Any]) -> str:
    found = figures_of(run, w3(1))
    return f"{found[OURS_ASYNC]['median'] / found[OURS]['median']:.2f}" if {OURS, OURS_ASYNC} <= found.keys() else ""


def section(report: Report, prefixes: tuple[str, ...]) -> str:
    rows: dict[tuple[str, str], dict[str, str]] = {}
    for name, run in report.items():
        for figure in run["figures"]:
            if figure["workload"].startswith(prefixes) and not figure["workload"].endswith(SINGLE_SAMPLE):
                title = figure["workload"].partition(" ")[2].split(", ", 1)[-1]
                column = f"{title} ({figure['unit']})" if figure["unit"] else title
                label = f"**{OURS}**" if figure["contestant"] == OURS else figure["contestant"]
                rows.setdefault((NAMES[name], label), {})[column] = number(figure["median"]).strip()
    columns = list(dict.fromkeys(column for cells in rows.values() for column in cells))
    return table(["database", "queue", *columns], [[*key, *(cells.get(column, "") for column in columns)] for key, cells in rows.items()])


def origin(name: str, run: dict[str, Any]) -> str:
    peers = "".join(f", {peer} {version}" for peer, version in run["peers"].items())
    return (
        f"- **{NAMES[name]} {run['version']}:** commit {run['commit']}, {run['date']}, {run['hardware']}; {run['disk']}.\n"
        f"  Python {run['python']}{peers}.\n  `{run['command']}`"
    )


if __name__ == "__main__":
    for path in sys.argv[1:]:
        publish(json.loads(Path(path).read_text()))
