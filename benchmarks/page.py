"""
Measures and publishes all figures of the benchmarks page, on one commit: `python -m benchmarks.page [SECTION…]`.
"""

import argparse
import shlex
import subprocess
import sys
import time

from .arena import ROOT
from .environments import commit

CONTESTANTS = "sqlqueue async 'driver, groups' 'Core, groups of 100' 'pgqueuer, groups' Celery oban procrastinate DBOS 'huey, fsync'"
# By the name of their markers on the page.
COMMANDS = {
    "figures": f"benchmarks --wakes 100 --mixed 600 --writing 2000 --silence 20 --contestant {CONTESTANTS}",
    "shapes": "benchmarks.shapes",
    "fleet": "benchmarks.fleet",
    "waiting": "benchmarks.waiting plain limit1-long limit10 tenant retry --cap 10",
    "rates": "benchmarks.rates",
    "spare_rates": "benchmarks.spare_rates",
    "steps": "benchmarks.steps",
    "output": "benchmarks.output",
    "finished": "benchmarks.finished",
    "relay": "benchmarks.relay --messages 10000 --memory",
    "isolated": "benchmarks.isolated --jobs 4000",
    "tasks": "benchmarks.tasks --tasks 2000",
    "shards": "benchmarks.shards --jobs 20000",
    "schedules": "benchmarks.schedules postgresql",
    "dashboard": "benchmarks.dashboard",
    "fairness": "benchmarks.fairness behind-1 behind-10 behind-10-of-100k plain 1k-keys 100k-keys weighted",
    "sustained": "benchmarks.sustained --kind plain limited transactional ordered --seconds 300 --snapshot 240 --at-once 3",
    "upgrade": "benchmarks.upgrade",
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.page", description=__doc__)
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=f"{', '.join(COMMANDS)} (default: all)")
    sections = parser.parse_args().sections or list(COMMANDS)
    if unknown := set(sections) - set(COMMANDS):
        parser.error(f"unknown section: {', '.join(sorted(unknown))}")
    if commit().endswith("with changes"):
        parser.error("commit the changes in sqlqueue/ first: the page names the commit that it was measured on")
    failed = []
    for name in sections:
        began = time.monotonic()
        if subprocess.run([sys.executable, "-m", *shlex.split(COMMANDS[name]), "--publish"], cwd=ROOT, check=False).returncode:
            failed.append(name)
        print(f"== {name}: {time.monotonic() - began:.0f} s", flush=True)
    if failed:
        sys.exit(f"these sections keep their old figures: {' '.join(failed)}")


if __name__ == "__main__":
    main()
