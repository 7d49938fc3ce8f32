"""
Decides which fair key or weighted queue gets the next jobs. It uses no clock and no database.
"""

import heapq
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

__all__ = ["Contender", "QueueShares", "share_out"]


class Contender(NamedTuple):
    name: str
    load: float = 0
    """How many jobs it has had, or has now."""
    weight: float = 1
    even_share: int = 0
    """Up to this load it comes first, and its weight does not count."""


def share_out(count: int, contenders: Sequence[Contender]) -> list[str]:
    """
    Give each of `count` jobs to the fair key or queue with the fewest jobs for its weight. Returns a name per job.

    The first contender wins a tie.
    """

    def rank(index: int, load: float) -> tuple[bool, float, int, float]:
        contender = contenders[index]
        excess = load + 1 - contender.even_share
        return (True, excess / contender.weight, index, load) if excess > 0 else (False, load, index, load)

    heap = sorted(rank(index, contender.load) for index, contender in enumerate(contenders))
    chosen = []
    for _ in range(count if heap else 0):
        *_, index, load = heap[0]
        chosen.append(contenders[index].name)
        heapq.heapreplace(heap, rank(index, load + 1))
    return chosen


class QueueShares:
    """
    Counts the runs that each weighted queue has started.
    """

    def __init__(self) -> None:
        self._starts: dict[str, float] = {}

    def contenders(self, weights: Mapping[str, int]) -> list[Contender]:
        """
        The queues with their counts of started runs. A count lags at most one round, so an empty queue gains no credit.
        """
        starts = self._starts
        rounds = max(starts.get(name, 0) / weight for name, weight in weights.items())
        starts.update({name: max(starts.get(name, 0), (rounds - 1) * weight) for name, weight in weights.items()})
        return [Contender(name, starts[name], weight) for name, weight in weights.items()]

    def count(self, queues: Iterable[str]) -> None:
        for name in queues:
            self._starts[name] = self._starts.get(name, 0) + 1
