"""
Searches for faults for a given time. `nox -s explore` starts it, with the Python that has nox.

Simulations, chaos and cases get equal shares of the time. A round that has begun runs to its end. A failed round makes the exit status 1,
and a miss of a best-effort promise is only counted.
"""

import argparse
import json
import math
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random
from typing import NamedTuple

from tests.exploring.rounds import KINDS, Round, endless_rounds
from tests.support.misses import read_misses

NOX = (sys.executable, "-m", "nox")


class Result(NamedTuple):
    round: Round
    verdict: str
    seconds: float


def list_sessions():
    # As JSON, nox lists only the selected sessions.
    listed = subprocess.run([*NOX, "--list", "--json", "--keywords=not explore"], capture_output=True, text=True, check=True)
    return [session["session"] for session in json.loads(listed.stdout)]


def run_in_nox(round, file_of_misses):
    """Returns "passed", "skipped" or "FAILED"."""
    print(f"explore: {round}", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder, "report.json")
        environment = os.environ | round.environment(file_of_misses)
        if subprocess.run([*NOX, f"--report={report}", *round.options()], env=environment, check=False).returncode:
            return "FAILED"
        [session] = json.loads(report.read_text())["sessions"]
    return "skipped" if session["result"] == "skipped" else "passed"


def search(rounds_by_kind, seconds, run, clock=time.monotonic):
    """Yields the result of each round. The next one is always of the kind that has had the least time."""
    spent = dict.fromkeys(rounds_by_kind, 0.0)
    while sum(spent.values()) < seconds:
        kind = min(spent, key=spent.get)
        round = next(rounds_by_kind[kind])
        began = clock()
        verdict = run(round)
        took = clock() - began
        spent[kind] += took
        yield Result(round, verdict, took)


def summary(results, misses):
    lines = [f"{result.verdict:7} {result.seconds / 60:5.1f} min  {result.round}" for result in results]
    lines += [f"missed  {miss.message}\n        {miss.run}" for miss in misses]
    verdicts = Counter(result.verdict for result in results)
    minutes = sum(result.seconds for result in results) / 60
    rounds = ", ".join(f"{count} {verdict}" for verdict, count in verdicts.items())
    lines.append(f"explore: rounds in {minutes:.0f} minutes: {rounds or 'none'}")
    codes = Counter(miss.code for miss in misses)
    counts = ", ".join(f"{code} in {count}" for code, count in sorted(codes.items()))
    lines.append(f"explore: runs that missed a best-effort promise: {counts or 'none'}")
    return "\n".join(lines)


def parse_options(arguments):
    parser = argparse.ArgumentParser(prog="nox -s explore --", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="no round begins after this time; the default is 60")
    parser.add_argument("--only", type=lambda text: text.split(","), default=list(KINDS), help=f"some of {','.join(KINDS)}")
    options = parser.parse_args(arguments)
    if not 0 < options.minutes < math.inf:
        parser.error("--minutes: expected a finite number above 0")
    if not set(options.only) <= set(KINDS):
        parser.error(f"--only: expected some of {','.join(KINDS)}")
    return options


def main(arguments=None):
    options = parse_options(arguments)
    sessions = list_sessions()
    random = Random()
    rounds_by_kind = {kind: endless_rounds(kind, sessions, random) for kind in options.only}
    results = []
    with tempfile.NamedTemporaryFile(prefix="sqlqueue-misses-") as file:
        file_of_misses = Path(file.name)
        with suppress(KeyboardInterrupt):  # the finished rounds still get their summary
            for result in search(rounds_by_kind, options.minutes * 60, partial(run_in_nox, file_of_misses=file_of_misses)):
                results.append(result)
        print(summary(results, read_misses(file_of_misses)))
    return int(any(result.verdict == "FAILED" for result in results))


if __name__ == "__main__":
    sys.exit(main())
