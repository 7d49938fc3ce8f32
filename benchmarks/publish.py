"""
Publishing: a run replaces figures.json, from which the chart, the manual's tables and the README's headline are made.

`python -m benchmarks.publish REPORT.json` publishes an earlier run.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from textwrap import fill
from typing import Any

from .arena import CORE, OURS, OURS_ASYNC, RAW_LARGE, ROOT
from .chart import NAMES, draw
from .figures import number
from .rounds import CHUNKED, KEPT, LATENCY, ON_ENGINE, PLAIN, PUSH_ON_SQLALCHEMY, TRANSACTIONAL, drain_title
from .sections import check_publishable, replace_section, table

DATA = ROOT / "benchmarks/results/figures.json"
CHART = ROOT / "docs/images/benchmarks.svg"
README = ROOT / "README.md"
PGQUEUER, CELERY = "pgqueuer, groups of 500", "Celery on Redis"
DISK = "each commit waits for the disk"
SINGLE_SAMPLE = "then latency"  # of the idle worker: too noisy to publish
Report = dict[str, dict[str, Any]]  # one run for each database

# Title, whom it is compared with, and the workload and contestant of both.
RATIOS = (
    *(("drain, 1 process", other, (drain_title(1), OURS), (drain_title(1), other)) for other in (RAW_LARGE, CORE)),
    ("push", "Core", (PUSH_ON_SQLALCHEMY, OURS), (PUSH_ON_SQLALCHEMY, "Core")),
    ("transactional jobs", "Core", (TRANSACTIONAL, OURS), (TRANSACTIONAL, "Core")),
    ("transactional jobs on the application's engine", "Core", (ON_ENGINE.title, OURS), (TRANSACTIONAL, "Core")),
    ("chunked with a loop", "transactional jobs", (CHUNKED.title, OURS), (TRANSACTIONAL, OURS)),
    ("drain with `keep`", "without it", (KEPT.title, OURS), (PLAIN.title, OURS)),
    ("drain with async handlers", "plain handlers", (drain_title(1), OURS_ASYNC), (drain_title(1), OURS)),
)
# Title: the name of its rows in the table of the peers, and its workloads.
SECTIONS = {
    "Drain": ("drain", ("drain",)),
    "Transactional jobs": ("transactional", ("transactional",)),
    "Kept, ordered and limited jobs": ("options", ("options",)),
    "Push": ("push", ("push", "bulk push")),
    "Latency of an idle worker": ("idle latency", ("latency",)),
    "Latency with mixed durations": ("mixed durations", ("mixed",)),
    "A long queue": ("long queue", ("long-queue",)),
    "Cost of an idle worker": ("idle", ("idle",)),
}
LOAD = ("arrivals", "samples")  # these describe the load, so they stand below a table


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
        {label: figure["median"] for label, figure in figures_of(run, workload).items()}
        for workload in (drain_title(1), TRANSACTIONAL, f"{LATENCY}, p50")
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
    parts = {"Other queues": peers(report)} | {title: section(report, prefixes) for title, (_, prefixes) in SECTIONS.items()}
    parts |= {"Ratios": ratios(report), "Hardware and commands": origins(report)}
    return "\n\n".join(f"### {title}\n\n{text}" for title, text in parts.items() if text)


def figures_of(run: dict[str, Any], workload: str) -> dict[str, dict[str, Any]]:
    return {figure["contestant"]: figure for figure in run["figures"] if figure["workload"] == workload}


def measured(report: Report, prefixes: tuple[str, ...]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """The database, the measure and the figure, for these workloads."""
    for name, run in report.items():
        for figure in run["figures"]:
            if figure["workload"].startswith(prefixes) and not figure["workload"].endswith(SINGLE_SAMPLE):
                yield name, figure["workload"].split(", ", 1)[-1], figure


def is_peer(run: dict[str, Any], figure: dict[str, Any]) -> bool:
    return bool(figure["contestant"].lower().startswith(tuple(run["peers"])))


def grid(corner: str, rows: dict[tuple[str, str], dict[str, str]]) -> str:
    """A row's key is its measure and its label."""
    columns = list(dict.fromkeys(column for cells in rows.values() for column in cells))
    return table([corner, *columns], [[label, *(cells.get(column, "") for column in columns)] for (_, label), cells in rows.items()])


def peers(report: Report) -> str:
    rows: dict[tuple[str, str], dict[str, str]] = {}
    for title, prefixes in SECTIONS.values():
        for name, measure, figure in measured(report, prefixes):
            if measure in LOAD or not is_peer(report[name], figure):
                continue
            ours = figures_of(report[name], figure["workload"])[OURS]
            label = f"{title}, {measure} ({figure['unit']})"
            cells = rows.setdefault((measure, label), {f"**{OURS}**": number(ours["median"]).strip()})
            peer = "pgqueuer" if figure["contestant"] == PGQUEUER else figure["contestant"]
            factor = "" if figure["ours_is_better_by"] is None else f" ({figure['ours_is_better_by']:.2f})"
            cells[peer if name == "postgresql" else f"{peer}, on {NAMES[name]}"] = number(figure["median"]).strip() + factor
    legend = (
        "The first column is sqlqueue on PostgreSQL. The parentheses say how many times better sqlqueue does on the same database, "
        "so below 1 the other queue wins. In the next tables, bold rows are sqlqueue, and the rows under each are its comparisons."
    )
    return f"{grid('', rows)}\n\n{fill(legend, 140)}" if rows else ""


def section(report: Report, prefixes: tuple[str, ...]) -> str:
    """sqlqueue and the hand-written loops on each database."""
    everything = list(measured(report, prefixes))
    found = [(name, measure, figure) for name, measure, figure in everything if measure not in LOAD and not is_peer(report[name], figure)]
    units = {figure["unit"] for _, _, figure in found}
    rows: dict[tuple[str, str], dict[str, str]] = {}
    for name, measure, figure in found:
        label = measure if len(units) == 1 else f"{measure} ({figure['unit']})"
        label = f"**{label}**" if figure["contestant"] == OURS else figure["contestant"]
        rows.setdefault((measure, label), {})[NAMES[name]] = number(figure["median"]).strip()
    text = grid(units.pop() if len(units) == 1 else "", rows)
    load = [span(what, values) for what in LOAD if (values := [figure["median"] for _, measure, figure in everything if measure == what])]
    return f"{text}\n\nEach queue had {' and '.join(load)}." if load else text


def span(what: str, values: list[float]) -> str:
    ends = " to ".join(dict.fromkeys(f"{value:,.0f}" for value in (min(values), max(values))))
    return f"{ends} {what}{' a second' if what == 'arrivals' else ''}"


def ratios(report: Report) -> str:
    rows = [[title, other, *(ratio(run, *pair) for run in report.values())] for title, other, *pair in RATIOS]
    return table(["sqlqueue's rate", "divided by", *(NAMES[name] for name in report)], [row for row in rows if any(row[2:])])


def ratio(run: dict[str, Any], *pair: tuple[str, str]) -> str:
    dividend, divisor = (figures_of(run, workload).get(contestant) for workload, contestant in pair)
    if not dividend or not divisor:
        return ""
    # Within one workload, the run has stored the ratio of the medians before they were rounded.
    return f"{divisor['ours_is_better_by'] if pair[0] == (pair[1][0], OURS) else dividend['median'] / divisor['median']:.2f}"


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
