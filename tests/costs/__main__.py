"""
Measure the counts for each job, and show how they differ from the recorded ones.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import tempfile
from contextlib import closing
from pathlib import Path

from tests.costs import record
from tests.support.servers import NAMES, Servers


def measure(server, root=record.ROOT):
    with record.empty_database(server) as url:
        return record.measure(url, root)


def measure_commit(server, commit):
    """Today's scenarios on the package of that commit."""
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.check_output(["git", "archive", commit, "sqlqueue", "tests/support", "docs/background"], cwd=record.ROOT)
        subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
        shutil.copytree(record.FILE.parent, Path(folder, "tests/costs"))
        return measure(server, folder)


def causes(old, new):
    """A line for each function or statement whose share has changed, the largest rise first."""
    for scenario in (name for name in new if name in old):
        for count in record.COUNTS:
            before, after = old[scenario].get(count, {}), new[scenario].get(count, {})
            for fall, cause in sorted((before.get(cause, 0) - after.get(cause, 0), cause) for cause in before | after):
                if fall:
                    yield f"{scenario}: {count} {-fall:+.3f} {cause}"


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.costs", description=__doc__)
    parser.add_argument("--database", action="append", choices=NAMES, help="only this one; may be repeated")
    parser.add_argument("--write", action="store_true", help="record them")
    parser.add_argument("--compare", metavar="COMMIT", help="show the functions and statements that differ from that commit")
    options, recorded = parser.parse_args(), record.read()
    with closing(Servers(os.environ)) as servers:
        for name in options.database or NAMES:
            if reason := servers.missing(name):
                print(f"{name}: not measured: {reason}")
                continue
            measured = measure(server := servers.get(name))
            old, recorded[name] = recorded.get(name, {}), record.totals(name, measured)
            if options.compare:
                lines = list(causes(measure_commit(server, options.compare), measured))
            else:
                lines = record.changes(old, recorded[name], may_rise=0, may_fall=0)
            print(f"{name}:", *(lines or ["no change"]), sep="\n  ")
    if options.write:
        record.write(recorded)


if __name__ == "__main__":
    main()
