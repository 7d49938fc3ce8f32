"""
Checks the use of one rate limit against a token bucket, from what handlers can know: between which times permits were taken.
"""

from typing import NamedTuple


class Taking(NamedTuple):
    """The permits of a start, an `acquire` or a `spend`."""

    earliest: float
    latest: float
    permits: int
    burst: int | None
    """What the bucket holds. None for `spend`, which does not wait."""


def find_excess(takings, until, allowed):
    """
    Describe a stretch of time up to `until` in which more permits were taken than `allowed(since, until)`. None if there is none.

    The last one that has waited found no debt. So all before it are paid for, and so are its own permits as far as the bucket holds them.
    """
    takings = sorted((one for one in takings if one.latest <= until), key=lambda one: one.earliest, reverse=True)
    waited = [one for one in takings if one.burst is not None]
    if not waited:
        return None
    last_asked = waited[0].earliest
    taken = on_credit = 0
    for one in takings:
        if one.burst is not None or one.latest <= last_asked:
            taken += one.permits
            if one.burst is not None and one.latest >= last_asked:  # it may be the last
                on_credit = max(on_credit, one.permits - one.burst)
            if taken - on_credit > (most := allowed(one.earliest, until)):
                return f"{taken - on_credit} permits from {one.earliest:.3f} to {until:.3f}, of {most:.2f}"
    return None
