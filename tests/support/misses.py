"""
Misses of best-effort promises. With fixed seeds a miss is a failure. `nox -s explore` only counts them, and lets the run go on.

It names a file in SQLQUEUE_TEST_MISSES, to which each process appends its misses.
"""

import json
import os
from contextlib import contextmanager
from typing import NamedTuple

from tests.support.guarantees import Kind, leading_codes, read_promises

VARIABLE = "SQLQUEUE_TEST_MISSES"
BEST_EFFORT = {code for code, kind in read_promises().items() if kind is Kind.BEST_EFFORT}


class Miss(NamedTuple):
    code: str
    run: str
    message: str


def count_miss(message, run):
    """Record the message of a failed check if it is a miss and misses are counted. If this returns False, the caller has to fail."""
    codes = leading_codes(message)
    if VARIABLE not in os.environ or not codes or not BEST_EFFORT.issuperset(codes):
        return False
    first_line = message.partition("\n")[0]
    with open(os.environ[VARIABLE], "a", encoding="utf-8") as file:
        file.write(json.dumps(Miss(codes[0], run, first_line)) + "\n")
    return True


@contextmanager
def counted_as_miss(run):
    """End the block quietly if an assertion fails with a miss that is counted."""
    try:
        yield
    except AssertionError as error:
        if not count_miss(str(error), run):
            raise


def read_misses(path):
    """The first miss of each promise in each run. The audits of a simulation report one late job again and again."""
    first = {}
    for line in path.read_text(encoding="utf-8").splitlines():
        miss = Miss(*json.loads(line))
        first.setdefault((miss.code, miss.run), miss)
    return list(first.values())
