"""
Which cases run at which level: `nox` runs the core, the gate rotates the databases and the slow cases, a release runs all fixed cases,
and `explore` the rest.
"""

import re
import zlib
from collections import defaultdict
from fnmatch import fnmatch
from functools import cache
from itertools import groupby

DATABASE = re.compile(r"\b(sqlite|postgresql|mysql|mariadb)\b")

NOT_IN_GATE = {"release_only", "explore", "skip"}
"""A case with one of these marks has no place in a sample or a rotation."""

ALL_BUT_SLOW = ("-m", "not slow and not chaos and not release_only and not compatibility")
"""The cases that `explore` runs on other versions of the databases."""

CORE = ("acceptance/test_defining_uses.py", "model/*", "producer/*", "consumer/*", "worker/*", "execution/*", "lifecycle/*")
"""The way of a job from its push to its end."""

ON_EVERY_SERVER = (
    "consumer/test_claim*",
    "consumer/test_settle*",
    "*/test_conflicts.py",
    "*_cursor.py",
    "worker/pipeline/test_worker_leases.py",
    "acceptance/test_workers.py",
    "producer/test_push_transactions.py",
    "database/test_dialects.py",
    "database/test_tables.py",
    "statements/*",
)
"""The files about claims, settlements, racing workers and the SQL that differs."""

ON_EVERY_VERSION = (*CORE, "simulation/test_simulation.py", "simulation/test_permits.py", "costs/*")
"""Before a release, these run on other versions of the databases, as do those that stay on every server."""

LOCK_OR_RACE = re.compile(r"_((dead|un)?lock(s|ed|ing)?|races?|racing)(_|\b)")
"""A file or a test with one of these words in its name stays on every server too."""


@cache
def is_among(file, patterns):
    return any(fnmatch(file, f"tests/{pattern}") for pattern in patterns)


def is_in_core(node_id):
    return is_among(node_id.partition("::")[0], CORE)


def is_simulation(node_id):
    return node_id.startswith("tests/simulation/")


def stays_on_every_server(test):
    return is_among(test.partition("::")[0], ON_EVERY_SERVER) or LOCK_OR_RACE.search(test) is not None


def runs_on_every_version(test):
    return is_among(test.partition("::")[0], ON_EVERY_VERSION) or stays_on_every_server(test)


def number_of(name):
    """Unlike `hash`, it is the same in every process."""
    return zlib.crc32(name.encode())


def out_of_rotation(node_ids, rotation):
    """Of the cases that differ only in their database, all but one. Any four consecutive rotations run every case."""
    alike = defaultdict(list)
    for node_id in sorted(node_ids):
        test, _, parameters = node_id.partition("[")
        if DATABASE.search(parameters) and not stays_on_every_server(test):
            alike[test + DATABASE.sub("", parameters, count=1)].append(node_id)
    waiting = set()
    for name, cases in alike.items():
        chosen = cases[(number_of(name) + rotation) % len(cases)]
        waiting.update(case for case in cases if case != chosen)
    return waiting


def slow_out_of_rotation(node_ids, rotation):
    """
    Of these slow cases, four in five. Those about locks and races stay.

    Five has no factor in common with any number of databases, so a case meets each of its databases in twenty rotations.
    """
    waiting = set()
    for node_id in node_ids:
        test, _, parameters = node_id.partition("[")
        if not stays_on_every_server(test) and (number_of(test + DATABASE.sub("", parameters, count=1)) + rotation) % 5:
            waiting.add(node_id)
    return waiting


def cases_in_part(node_ids, number, count):
    """
    The cases of each test are dealt out alternately, so that the parts share a slow test. Numbers start at 1.

    A test's name chooses its first part, so a fix that adds a test moves no other case into a part that has already run.
    """
    chosen = set()
    for test, cases in groupby(sorted(node_ids), key=lambda node_id: node_id.partition("[")[0]):
        chosen.update(case for place, case in enumerate(cases, number_of(test)) if place % count == number - 1)
    return chosen
