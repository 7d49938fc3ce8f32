"""
Passes jobs through an order key or a limit, one at a time.
"""

from __future__ import annotations

from functools import partial

import pytest

from tests.support.internals import claim_as_worker, find_limits, registry_of
from tests.support.old_snapshot import look
from tests.support.workers import push

one_at_a_time = pytest.mark.parametrize("options", [{"ordered_by": "key"}, {"limit": 1}], ids=["turn", "slot"])


def claim(queue, name="default"):
    return claim_as_worker(queue, (name,), 10, 3600, find_limits=partial(find_limits, registry_of(queue)))


def ids(jobs):
    return [job.id for job in jobs]


def finish(queue, running):
    """Complete this job and all that follow it. Returns their ids."""
    done = []
    while running:
        done += ids(running)
        for job in running:
            queue.complete(job)
        running = claim(queue)
    return done


def pass_jobs(queue, rounds=3):
    """Enough to forward a key, and to raise its floor."""
    for _ in range(rounds):
        look(queue)
        push(queue, "job", 2)
        finish(queue, claim(queue))
