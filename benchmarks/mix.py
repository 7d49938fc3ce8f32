"""
The jobs of the workload `mixed`: 90 % take 1 ms, 9 % take 100 ms and 1 % take 2 s. Standard library only, because the peers import it.
"""

import random
import time
from collections.abc import Callable

WORKERS = 2
SLOTS = 10  # per worker
RATE = 200  # jobs per second, which keeps six slots busy on average
DURATIONS = [2.0, *random.Random(0).sample([0.001] * 90 + [0.1] * 9, 99)]


def duration(number: int) -> float:
    """Every contestant gets the same sequence. Negative numbers are the warm-up."""
    return 0.001 if number < 0 else DURATIONS[number % len(DURATIONS)]


def sleeping(stamp: Callable[[int], None]) -> Callable[[int], None]:
    def handler(number: int) -> None:
        stamp(number)
        time.sleep(duration(number))

    return handler
