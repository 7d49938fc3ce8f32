"""
What a run consists of, and how a seed chooses it.
"""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import NamedTuple

KINDS = ("plain", "unique", "ordered", "delayed", "retrying")
FAULTS = ("full", "frozen", "stopping", "killed", "refused", "silent")
QUEUES = ("default", "mail")
MAX_SIZE = 12


class Member(NamedTuple):
    queues: tuple[str, ...] = QUEUES[:1]
    """Empty for all."""
    concurrency: int = 10
    notify: bool = True


@dataclass(frozen=True)
class Plan:
    members: tuple[Member, ...]
    kinds: tuple[str, ...] = KINDS[:1]
    queues: tuple[str, ...] = QUEUES[:1]
    """Those that get jobs."""
    interval: float = 0.1
    """The mean time between two pushes."""
    irregularity: float = 0.5
    """By which fraction an interval may be longer or shorter."""
    job_seconds: float = 0.05
    seconds: float = 4.0
    """How long the trickle lasts."""
    fault: str | None = None
    spares_one: bool = False
    """The fault strikes all workers but one. Otherwise it strikes some of those that are about to claim a new job."""
    pause_after_fault: float = 0.0
    """Seconds until the trickle begins."""
    has_burst: bool = False
    latency: float = 0.001


def choose_plan(seed: int) -> Plan:
    """Consecutive seeds go through all faults, and through none. A round of them strikes single workers, the next all but one."""
    random = Random(f"plan {seed}")
    rounds, position = divmod(seed, len(FAULTS) + 1)
    size = random.choice((2, 3, 5, 8, MAX_SIZE))
    lists = random.choice(([QUEUES[:1]], [QUEUES[:1]], [()], [QUEUES[:1], QUEUES[1:]], [QUEUES, QUEUES[::-1], QUEUES[1:], ()]))
    concurrencies = random.choice(([1], [2], [4], [1, 2, 4]))
    notifies = random.choice(([True], [True], [True], [False], [True, False]))
    members = tuple(Member(lists[number % len(lists)], random.choice(concurrencies), random.choice(notifies)) for number in range(size))
    served = {queue for member in members for queue in member.queues or QUEUES}
    return Plan(
        members,
        kinds=(KINDS[seed % len(KINDS)], *random.sample(KINDS, random.choice((0, 1, 2)))),
        queues=tuple(sorted(served)),
        # In a slow trickle, no later push makes up for a wakeup that was lost.
        interval=random.choice((0.1, 0.4, 1.5)),
        job_seconds=random.choice((0.005, 0.05, 0.05, 0.3)),
        seconds=6.0,
        fault=(*FAULTS, None)[position],
        spares_one=rounds % 2 == 1,
        has_burst=True,
        latency=random.choice((0.001, 0.001, 0.004)),
    )
