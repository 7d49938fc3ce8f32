"""
Marks the checks whose misses `nox -s explore` counts.
"""

from functools import wraps

from tests.support.misses import counted_as_miss


def best_effort(check):
    """
    Let the simulation go on after a counted miss, because a stranded job looks like a late one until the run ends.

    A miss skips the rest of that call, so no check of a hard promise may follow it there.
    """

    @wraps(check)
    def counting(world, *arguments):
        with counted_as_miss(world.replay):
            check(world, *arguments)

    return counting
