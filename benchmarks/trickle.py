"""
The jobs of the fleet benchmark, and when they arrive. Standard library only, because the peers import it.
"""

import random

RATE = 10  # jobs per second
DURATION = 0.05  # seconds that each job sleeps
DELAY = 2  # seconds from the push of a delayed job until it is due
SLOTS = 10  # per worker


def arrivals(start: float, seconds: float, *, seed: str) -> list[float]:
    """Poisson arrivals, given that their number is the expected one. So every window has the same load."""
    generator = random.Random(seed)
    return sorted(start + generator.uniform(0, seconds) for _ in range(round(RATE * seconds)))
