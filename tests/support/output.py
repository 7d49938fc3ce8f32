"""
What the tests of a job's output share.
"""

from contextlib import suppress

from sqlqueue import JobNotFinished


def stored(queue, id, **options):
    """The items so far, also of a job that has not ended."""
    items = []
    with suppress(JobNotFinished):
        for item in queue.follow(id, timeout=0, **options):
            items.append(item)
    return items


def told(items):
    """Values as they are, and a restart as its step and error."""
    return [item.value if item.kind == "value" else (item.kind, item.step, item.value) for item in items]


def shown(items):
    """The values that a client is left with."""
    kept = []
    for item in items:
        if item.kind == "restart":
            kept = [old for old in kept if old.step != item.step or old.position <= item.since]
        elif item.kind == "value":
            kept.append(item)
    return [item.value for item in kept]
