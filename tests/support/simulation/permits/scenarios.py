"""
The code of the application as values: its jobs and their middleware, before and after a deploy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import count
from random import Random

SKIP, SPACER = "skip", "spacer"
"""Middleware: `SkipIf`, and one that only separates two rate limits."""
CHUNKED_QUEUE = "high"


@dataclass(frozen=True)
class Rate:
    name: str
    interval: float
    burst: int = 1
    key: str = "text"
    """Or "default", "function" for one key for each tenant, or "worker" for a rate of each worker."""


@dataclass(frozen=True)
class Breaker:
    name: str
    pause: float
    key: str = "text"


@dataclass(frozen=True)
class Kind:
    """A registered job."""

    name: str
    layers: tuple[Rate | Breaker | str, ...] = ()
    limit: int | None = None
    chunk_size: int | None = None
    is_transactional: bool = False

    @property
    def rates(self) -> list[Rate]:
        return [layer for layer in self.layers if isinstance(layer, Rate)]

    @property
    def breaker(self) -> Breaker | None:
        return next((layer for layer in self.layers if isinstance(layer, Breaker)), None)


@dataclass
class Scenario:
    kinds: list[Kind]
    deployed: list[Kind] | None = None
    """The jobs after a deploy, if there is one. Some may be missing."""
    backlog: int = 0
    """How many jobs the producer keeps queued. By default that follows from the rate."""
    queues: tuple[str, ...] = ("high",)
    operators: tuple[str, ...] = ()
    """Those that it is sure to have."""
    has_queue_for_each_tenant: bool = False
    has_order_keys: bool = False
    replaces: bool = False
    max_unused: float = 0.5
    """For so many of any two seconds, a job may wait although it has its permits and a slot."""
    longest_state: float = 125
    """So many seconds after the end, the state of each rate and breaker has expired."""


SCENARIOS: dict[str, Callable[[Random], Scenario]] = {}


def scenario(function: Callable[[Random], Scenario]) -> Callable[[Random], Scenario]:
    SCENARIOS[function.__name__] = function
    return function


def some_rate(random: Random, name: str = "a", key: str | None = None, intervals: tuple[float, ...] = (0.05, 0.125, 0.3, 0.5)) -> Rate:
    return Rate(name, random.choice(intervals), random.choice((1, 1, 1, 3)), key or random.choice(("text", "default")))


@scenario
def one_rate(random: Random) -> Scenario:
    rate = some_rate(random, key="text")
    return Scenario([Kind("plain", (rate,)), Kind("transactional", (rate,), is_transactional=True)])


@scenario
def replacements(random: Random) -> Scenario:
    return Scenario([Kind("plain"), Kind("transactional", is_transactional=True)], replaces=True, operators=("cancel_running", "withdraw"))


@scenario
def changed_rate(random: Random) -> Scenario:
    new = some_rate(random, key=random.choice(("text", "default", "function", "worker")), intervals=(0.125, 0.3))
    old = replace(new, interval=random.choice((60, 60, 1, 0.05)), burst=1)
    is_removed = random.random() < 0.3
    return Scenario([Kind("plain", (old,))], [Kind("plain", () if is_removed else (new,))], backlog=40)


@scenario
def breaker(random: Random) -> Scenario:
    layers = (Breaker("b", random.choice((0.7, 2))), *[some_rate(random, intervals=(0.05, 0.125))] * random.randrange(2))
    return Scenario([Kind("plain", layers)], backlog=30)


@scenario
def skipped_waiters(random: Random) -> Scenario:
    return Scenario([Kind("plain", (SKIP, some_rate(random, intervals=(0.125, 0.3))))], backlog=40, operators=("doom",))


@scenario
def two_rates(random: Random) -> Scenario:
    """Some jobs need both, and others only one. Permits go unused as in `tenants_under_a_shared_rate`."""
    first, second = some_rate(random, "a", "text", (0.125, 0.3)), some_rate(random, "b", "text", (0.125, 0.2, 0.3))
    both = Kind("both", random.choice(((first, second), (first, second), (first, SPACER, second))))
    return Scenario([both, *random.sample([Kind("first", (first,)), Kind("second", (second,))], random.choice((1, 2)))], max_unused=1.25)


@scenario
def chunks(random: Random) -> Scenario:
    return Scenario([Kind("chunked", (some_rate(random, intervals=(0.2, 0.5)),), chunk_size=4)], backlog=40)


@scenario
def each_worker(random: Random) -> Scenario:
    return Scenario([Kind("plain", (Rate("a", random.choice((0.125, 0.3, 0.5)), key="worker"),))], backlog=40)


@scenario
def gated_replacements(random: Random) -> Scenario:
    layers = (some_rate(random, key="text", intervals=(0.125, 0.3)),) * random.randrange(2)
    kinds = [Kind("plain", layers, limit=random.choice((None, 1, 2))), Kind("transactional", layers, is_transactional=True)]
    return Scenario(kinds, replaces=True, has_order_keys=random.random() < 0.6)


@scenario
def paused_queue(random: Random) -> Scenario:
    return Scenario([Kind("plain", (some_rate(random, intervals=(0.125, 0.3)),))], queues=("high", "low"), operators=("pause",))


@scenario
def changed_pause(random: Random) -> Scenario:
    new = random.choice(((Breaker("b", 1),), ()))
    return Scenario([Kind("plain", (Breaker("b", 60),))], [Kind("plain", new)], backlog=30)


@scenario
def gated_rate(random: Random) -> Scenario:
    limit = random.choice((None, 1, 2))
    return Scenario([Kind("plain", (some_rate(random, intervals=(0.125, 0.3)),), limit=limit)], has_order_keys=limit is None)


@scenario
def key_function(random: Random) -> Scenario:
    return Scenario([Kind("plain", (some_rate(random, key="function", intervals=(0.2, 0.5)),))], backlog=30)


@scenario
def two_default_keys(random: Random) -> Scenario:
    """As in "ten a second, and 200 a minute"."""
    fast, slow = Rate("a", 0.1, key="default"), Rate("b", 0.3, burst=8, key="default")
    first, second = random.sample((fast, slow), 2)
    return Scenario([Kind("plain", random.choice(((first, second), (first, SPACER, second))))], backlog=20)


@scenario
def emptied_backlog(random: Random) -> Scenario:
    return Scenario([Kind("plain", (some_rate(random),))], operators=("empty",))


@scenario
def paused_tenants(random: Random) -> Scenario:
    """Whole waiting lists are paused."""
    rate = some_rate(random, key="function", intervals=(0.2, 0.5))
    operators = ("pause", *["restart"] * random.randrange(2))
    return Scenario([Kind("plain", (rate,))], backlog=30, queues=("high", "low"), operators=operators, has_queue_for_each_tenant=True)


@scenario
def tenants_under_a_shared_rate(random: Random) -> Scenario:
    """Permits go unused while one rate keeps its permit for a job that waits for the other."""
    rates = some_rate(random, "a", "text", (0.125, 0.2)), some_rate(random, "b", "function", (0.3, 0.5))
    kind = Kind("plain", tuple(random.sample(rates, 2)))
    operators = tuple(random.sample(("pause", "restart"), random.choice((0, 1, 2, 2))))
    are_apart = random.random() < 0.5
    return Scenario([kind], backlog=30, queues=("high", "low"), operators=operators, has_queue_for_each_tenant=are_apart, max_unused=1.25)


@scenario
def unknown_name(random: Random) -> Scenario:
    rate = Rate("a", random.choice((0.3, 0.5)), key=random.choice(("worker", "worker", "text", "default", "function")))
    kept = Kind("plain", (rate,))
    return Scenario([kept, Kind("removed", (rate,))], [kept], backlog=60)


def seeds_of(scenario: str, first: int = 0) -> Iterator[int]:
    return (seed for seed in count(first) if list(SCENARIOS)[seed % len(SCENARIOS)] == scenario)
