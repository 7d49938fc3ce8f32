"""
The recorded counts, and how a measurement compares with them.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).parents[2]
FILE = Path(__file__).with_name("counts.txt")
COUNTS = ("round_trips", "commits", "calls", "rows_examined", "rows_discarded")
MAY_RISE, MAY_FALL = 0.02, 0.05
HEADING = "# For each job. Written by `python -m tests.costs --write`. Raising a count takes a commit that says what users get for it."


@contextmanager
def empty_database(server):
    """Gives its URL."""
    if server.url is None:
        with tempfile.TemporaryDirectory() as folder:
            yield server.database(Path(folder)).url
        return
    database = server.create_database()
    try:
        yield database.url
    finally:
        server.drop_database(database)


def measure(url, root=ROOT):
    """By scenario, count and cause, for the package in that folder."""
    command, environment = [sys.executable, "-m", "tests.costs.scenarios"], os.environ | {"PYTHONHASHSEED": "0"}
    return json.loads(subprocess.check_output(command, input=url, text=True, cwd=root, env=environment, timeout=500))


def totals(database, measured):
    """By scenario and count."""
    return {
        scenario: {count: round(sum(found.get(count, {}).values()), 3) for count in counts_of(database, scenario)}
        for scenario, found in measured.items()
    }


def counts_of(database, scenario):
    if scenario.startswith("fleet"):
        return COUNTS[:2]
    return COUNTS if database == "postgresql" else COUNTS[:3]


def read():
    """By database, scenario and count."""
    recorded = {}
    for database, scenario, *values in (line.split() for line in FILE.read_text().splitlines()[2:] if line):
        recorded.setdefault(database, {})[scenario] = dict(zip(COUNTS, map(float, values), strict=False))
    return recorded


def write(recorded):
    def line(database, scenario, cells):
        return f"{database:12}{scenario:20}" + "".join(f"{cell:>16}" for cell in cells)

    lines = [HEADING, line("database", "scenario", COUNTS)]
    for database, scenarios in recorded.items():
        lines += ["", *(line(database, name, (f"{value:.3f}" for value in counts.values())) for name, counts in scenarios.items())]
    FILE.write_text("\n".join(lines) + "\n")


def changes(old, new, may_rise=MAY_RISE, may_fall=MAY_FALL):
    """A line for each count of one database that has moved too far."""
    lines = [f"{scenario}: {'not recorded' if scenario in new else 'not measured'}" for scenario in sorted(old.keys() ^ new.keys())]
    for scenario in (name for name in new if name in old):
        for count, after in new[scenario].items():
            before = old[scenario][count]
            if not round(before * (1 - may_fall), 6) <= after <= round(before * (1 + may_rise), 6):
                share = f" ({after / before - 1:+.1%})" if before else ""
                lines.append(f"{scenario}: {count} {'rose' if after > before else 'fell'} from {before:.3f} to {after:.3f}{share}")
    return lines
