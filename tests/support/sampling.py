"""
Chooses the cases of a `sampled` test that run in the gate.
"""

import hashlib
from collections import Counter, defaultdict

from tests.support.levels import NOT_IN_GATE


def sample(cases, name):
    """A few of the cases, which are tuples of parameter ids, that together have every value of every parameter."""
    # The order is the same in every run, and differs between tests, so that they do not all leave out the same combinations.
    cases = sorted(cases, key=lambda case: hashlib.sha256(f"{case} {name}".encode()).digest())
    values = {value for case in cases for value in enumerate(case)}
    uses = Counter()

    def repetition(case):
        counts = [uses[value] for value in enumerate(case)]
        return -counts.count(0), sum(counts)

    chosen = set()
    while len(uses) < len(values):
        case = min(cases, key=repetition)
        chosen.add(case)
        uses.update(enumerate(case))
    return chosen


def left_out(items):
    """The items that are not in the sample of their test. The fast suite keeps all its cases."""
    tests = defaultdict(dict)
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        is_candidate = "sampled" in marks and marks & {"integration", "compatibility"} and not marks & NOT_IN_GATE
        if is_candidate and hasattr(item, "callspec"):
            tests[item.nodeid.partition("[")[0]][tuple(item.callspec._idlist)] = item
    for name, cases in tests.items():
        chosen = sample(cases, name)
        yield from (item for case, item in cases.items() if case not in chosen)
