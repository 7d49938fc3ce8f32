"""
From samples and stamps to figures, and from those to a table.
"""

from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from statistics import median
from textwrap import fill
from typing import Any, NamedTuple

from ..sections import table

MIB = 2**20
Stamp = tuple[int, float]


class Sample(NamedTuple):
    """
    Totals since the start, and sizes at that moment.
    """

    second: int
    moment: float
    started: int
    buffers: int
    wal: int
    size: int
    memory: int
    cpu: float


def figures(
    samples: Sequence[Sample], pushed: Sequence[Stamp], started: Sequence[Stamp], ended: float, held: tuple[int, int]
) -> dict[str, Any]:
    """
    The figures of each window, and of the phases before, under and after the snapshot.
    """
    starts, commits = dict(started), [moment for _, moment in pushed]
    waits = [max(starts.get(number, ended) - moment, 0) for number, moment in pushed]
    start_times = sorted(moment + wait for moment, wait in zip(commits, waits, strict=True))

    def over(span: Sequence[Sample]) -> dict[str, float]:
        first, last = span[0], span[-1]
        jobs = max(last.started - first.started, 1)
        waited = sorted(waits[bisect_right(commits, first.moment) : bisect_right(commits, last.moment)]) or [0.0]
        found = {
            "second": last.second,
            "pushed_per_second": len(waited) / (last.moment - first.moment),
            "backlog": max(bisect_right(commits, one.moment) - bisect_right(start_times, one.moment) for one in span[1:]),
            "p50_wait_ms": waited[len(waited) // 2] * 1000,
            "p99_wait_ms": waited[len(waited) * 99 // 100] * 1000,
            "buffers_per_job": (last.buffers - first.buffers) / jobs,
            "wal_bytes_per_job": (last.wal - first.wal) / jobs,
            "worker_cpu_ms_per_job": (last.cpu - first.cpu) * 1000 / jobs,
            "tables_mib": max(one.size for one in span[1:]) / MIB,
            "memory_mib": last.memory / MIB,
        }
        return {name: round(value, 2) for name, value in found.items()}

    begin, end = (bisect_right([one.second for one in samples], second) - 1 for second in held)
    phases = {"before": samples[: begin + 1], "under": samples[begin : end + 1], "after": samples[end:], "whole": samples}
    phases["end_of_snapshot"] = samples[max(end - 3, begin) : end + 1]
    return {"phases": {name: over(span) for name, span in phases.items()}, "windows": [over(pair) for pair in pairwise(samples)]}


def median_of(rounds: Sequence[Any]) -> Any:
    """
    The results of one round, with each number replaced by its median over all rounds.
    """
    first = rounds[0]
    if isinstance(first, dict):
        return {name: median_of([one[name] for one in rounds]) for name in first}
    if isinstance(first, list):
        return [median_of(values) for values in zip(*rounds, strict=True)]
    return first if isinstance(first, str) else median(rounds)


COLUMNS = (
    ("largest backlog", "backlog", ("before", "under")),
    ("p99 wait (ms)", "p99_wait_ms", ("before", "under")),
    ("buffers a job", "buffers_per_job", ("before", "end_of_snapshot")),
    ("WAL bytes a job", "wal_bytes_per_job", ("before", "under")),
    ("tables (MiB)", "tables_mib", ("before", "under")),
    ("memory (MiB)", "memory_mib", ("before", "after")),
)


def summary(report: dict[str, Any]) -> str:
    load, runs = report["load"], report["runs"]
    rows = [
        [
            run["kind"],
            run["queue"],
            *(" → ".join(f"{run['phases'][phase][name]:,.0f}" for phase in phases) for _, name, phases in COLUMNS),
        ]
        for run in runs
    ]
    peers = "".join(f", {name} {version}" for name, version in report["peers"].items())
    slowest = min(run["phases"]["whole"]["pushed_per_second"] for run in runs)
    notes = (
        "Each cell goes from before the snapshot to under it. Buffers are those at its end, and memory is that at the end of the run. "
        f"Each row had {load['rate']} jobs a second in {load['commits']} transactions"
        + (f" (the slowest producer reached {slowest:.0f})" if slowest < 0.98 * load["rate"] else "")
        + f", for {load['seconds']} s, with {load['keys']} keys and a snapshot of {load['snapshot']} s. "
        f"They ran {load['at_once']} at a time, and the machine was up to {max(run['machine_busy'] for run in runs):.0%} busy."
    )
    origin = f"Medians of {report['rounds']} rounds, also at each point of the chart. "
    origin += f"PostgreSQL {report['version']}, commit {report['commit']}, {report['date']}, {report['hardware']}{peers}."
    head = ["jobs", "queue", *(title for title, _, _ in COLUMNS)]
    return f"{table(head, rows)}\n\n{fill(notes, 140)}\n\n{fill(origin, 140)}\n`{report['command']}`"
