"""
Publishing: a run replaces figures.json, from which the chart, the manual's tables and the README's headline are made.

`python -m benchmarks.publish REPORT.json` publishes an earlier run.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from textwrap import fill
from typing import Any

from .arena import CORE, OURS, OURS_ASYNC, RAW_LARGE, ROOT
from .chart import NAMES, draw
from .figures import number
from .rounds import CHUNKED, KEPT, ON_ENGINE, PLAIN, W1, W1S, W3T, W4, W8, w3
from .sections import check_publishable, replace_section, table

DATA = ROOT / "benchmarks/results/figures.json"
CHART = ROOT / "docs/images/benchmarks.svg"
README = ROOT / "README.md"
PGQUEUER, CELERY = "pgqueuer, groups of 500", "Celery on Redis"
DISK = "each commit waits for the disk"
SINGLE_SAMPLE = "then latency"  # of W6: too noisy to publish
Report = dict[str, dict[str, Any]]  # one run for each database

# Title, workload, and whom sqlqueue is compared with. None stands for the best peer.
RATIOS = (
    *((w3(count).removeprefix("W3 "), w3(count), PGQUEUER) for count in (1, 2, 4)),
    *(("drain, 1 process", w3(1), other) for other in (CELERY, "DBOS", RAW_LARGE, CORE)),
    *(("transactional jobs", W3T, other) for other in ("Core", "DBOS")),
    ("push", W1S, "Core"),
    ("push, all through SQLAlchemy", W1S, None),
    ("push, peers on their bare driver", W1, None),
    *((f"idle latency p{percent}", f"{W4}, p{percent}", other) for other in ("pgqueuer", None) for percent in (50, 95, 99)),
    *(("mixed durations, p99 wait", f"{W8}, p99", other) for other in ("pgqueuer", None)),
)
# Title, whom it is compared with, and the workload and contestant of both.
SHARES = (
    ("transactional jobs on the application's engine", "Core", (ON_ENGINE.title, OURS), (W3T, "Core")),
    ("chunked with a loop", "transactional jobs", (CHUNKED.title, OURS), (W3T, OURS)),
    ("drain with `keep`", "without it", (KEPT.title, OURS), (PLAIN.title, OURS)),
    ("drain with async handlers", "plain handlers", (w3(1), OURS_ASYNC), (w3(1), OURS)),
)
SECTIONS = {
    "Drain": ("W3 drain",),
    "Transactional jobs": ("W3t",),
    "Kept, ordered and limited jobs": ("W9",),
    "Push": ("W1", "W2"),
    "Latency of an idle worker": ("W4",),
    "Mixed durations": ("W8",),
    "A long queue": ("W5",),
    "Cost of an idle worker": ("W6",),
}


def publish(new: Report) -> None:
    """Replaces all databases, so that the page never mixes runs."""
    for run in new.values():
        check_publishable(run["options"]["runs"], syncs=run["disk"] == DISK)
        if run["options"]["against"]:
            raise SystemExit("the manual shows only the current code, so a run with --against cannot be published")
    report = {name: new[name] for name in NAMES if name in new}
    try:
        summary = headline(report["postgresql"])
    except KeyError as error:
        raise SystemExit(f"the README's headline needs a figure that this run lacks: {error}") from None
    replace_section("figures", tables(report))
    replace_section("headline", summary, README)
    CHART.write_text(draw(report))
    DATA.write_text(json.dumps(report, indent=2) + "\n")


def headline(run: dict[str, Any]) -> str:
    drain, writing, wait = (
        {label: figure["median"] for label, figure in figures_of(run, workload).items()} for workload in (w3(1), W3T, f"{W4}, p50")
    )
    text = (
        f"On {run['cores']} cores with PostgreSQL, one worker drains about {round(drain[OURS], -2):,.0f} no-op jobs a second: "
        f"{drain[OURS] / drain[PGQUEUER]:.1f} times PgQueuer and {drain[OURS] / drain[CELERY]:.0f} times Celery on Redis. "
        f"It runs about {round(writing[OURS], -1):,.0f} transactional jobs a second, each of which commits a row with its completion. "
        f"An idle worker starts a job after a median of {wait[OURS]:.1f} ms, against {wait['pgqueuer']:.1f} ms for PgQueuer and "
        f"{wait[CELERY]:.1f} ms for Celery."
    )
    return fill(text, 140, break_on_hyphens=False)


def tables(report: Report) -> str:
    parts = {"Ratios": ratios(report)} | {title: section(report, prefixes) for title, prefixes in SECTIONS.items()}
    parts["Hardware and commands"] = origins(report)
    return "\n\n".join(f"### {title}\n\n{text}" for title, text in parts.items() if text)


def figures_of(run: dict[str, Any], workload: str) -> dict[str, dict[str, Any]]:
    return {figure["contestant"]: figure for figure in run["figures"] if figure["workload"] == workload}


def ratios(report: Report) -> str:
    runs = report.values()
    rows = [[title, other or "the best peer", *(ratio(run, workload, other) for run in runs)] for title, workload, other in RATIOS]
    rows += [[title, other, *(share(run, *pair) for run in runs)] for title, other, *pair in SHARES]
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


def share(run: dict[str, Any], *pair: tuple[str, str]) -> str:
    dividend, divisor = (figures_of(run, workload).get(contestant) for workload, contestant in pair)
    return f"{dividend['median'] / divisor['median']:.2f}" if dividend and divisor else ""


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


def origins(report: Report) -> str:
    by_command: dict[str, Report] = {}
    for name, run in report.items():
        by_command.setdefault(run["command"], {})[name] = run
    return "\n\n".join(map(origin, by_command.values()))


def origin(report: Report) -> str:
    """Of the databases of one run."""
    run, peers = next(iter(report.values())), {peer: version for one in report.values() for peer, version in one["peers"].items()}
    products = {NAMES[name]: one["version"] for name, one in report.items()} | {"Python": run["python"]} | peers
    text = (
        f"{run['options']['runs']} rounds at commit {run['commit']}, {run['date']}, on {run['hardware']}; {run['disk']}. "
        f"{', '.join(f'{product} {version}' for product, version in products.items())}."
    )
    return f"{fill(text, 140)}\n`{run['command']}`"


if __name__ == "__main__":
    (path,) = sys.argv[1:]
    publish(json.loads(Path(path).read_text()))
