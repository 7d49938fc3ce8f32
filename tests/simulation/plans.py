"""
What can be pushed, as plain values that both the model and the real queue understand, and a generator of them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, fields
from datetime import date, timedelta
from decimal import Decimal
from itertools import count
from random import Random
from typing import Any
from uuid import UUID

QUEUES = ("high", "low")
UNIQUE_KEYS = ("a", "b", "c")
CALLBACKS = ("on_success", "on_failure", "on_finish")
LIMITS: dict[str, dict[str, int]] = {
    "plain": {},
    "picky": {},
    "single": {"single": 1},
    "tenant": {"tenant {}": 2},
    "exclusive": {"lock": 1},
    "both": {"single": 1, "lock": 1},
    "transactional": {"lock": 1},
}
"""For each handler, the limits that it needs a slot of, with their sizes."""
WITH_RETRY_ON = ("picky", "tenant", "transactional")
WITH_ON_FAILURE = ("picky", "single", "exclusive", "transactional")
WITH_ON_CANCEL = ("plain", "single", "transactional")
FEATURES = ("unique", "ordered", "limits", "delays", "deadlines", "lanes", "workflows")


@dataclass(frozen=True, repr=False)
class JobPlan:
    """One push. Times are in hours. The label identifies the job before its id is known."""

    label: str
    handler: str = "plain"
    tenant: int = 0
    queue: str = QUEUES[0]
    priority: int = 0
    max_attempts: int = 2
    delay: int = 0
    deadline: float | None = None
    ordered_by: str | None = None
    unique: str | None = None
    until_started: bool = False
    replace: bool = False
    timeout: int | None = None
    typed: bool = False

    @property
    def arguments(self) -> tuple[str, int, str, object]:
        """The last one is for a parameter without annotation."""
        number = int(self.label.removeprefix("job"))
        values = (UUID(int=number), Decimal(number) / 8, date.fromordinal(number), timedelta(number), self.label.encode(), {number})
        return self.label, self.tenant, f"secret-{self.label}", (number, {"in": [values[number % len(values)]]}) if self.typed else [number]

    @property
    def limits(self) -> dict[str, int]:
        return {name.format(self.tenant): size for name, size in LIMITS[self.handler].items()}

    def __repr__(self) -> str:
        given = [f"{one.name}={value}" for one in fields(self)[1:] if (value := getattr(self, one.name)) != one.default]
        return f"{self.label}({', '.join(given)})"


@dataclass(frozen=True, repr=False)
class BatchPlan:
    label: str
    members: tuple[Plan, ...]
    callbacks: dict[str, Plan] = field(default_factory=dict)
    stop_on_failure: bool = False

    def __repr__(self) -> str:
        callbacks = "".join(f", {name}={plan}" for name, plan in self.callbacks.items())
        return f"{self.label}({list(self.members)}{callbacks}{', stop_on_failure' * self.stop_on_failure})"


type Plan = tuple[JobPlan | BatchPlan, ...]
"""The links of a chain. A single job or batch is a chain of one link."""


def jobs_in(*plans: Plan) -> Iterator[JobPlan]:
    """All jobs, those of callbacks included."""
    for plan in plans:
        for link in plan:
            if isinstance(link, JobPlan):
                yield link
            else:
                yield from jobs_in(*link.members, *link.callbacks.values())


def labels_in(*plans: Plan) -> Iterator[str]:
    return (job.label for job in jobs_in(*plans))


class Planner:
    """
    Generates plans from a random subset of the features. Few features and few keys in a run make jobs collide often (swarm testing).
    """

    def __init__(self, random: Random, *, transactional: bool = False) -> None:
        """With `transactional`, some jobs have a transactional handler whatever the features are."""
        self.random = random
        self.features = sorted(random.sample(FEATURES, random.choice((2, 3, 3, 4, 5, len(FEATURES)))))
        self.may_copy = random.random() < 0.3
        """Once in some runs, because new tables are slow to create."""
        self._handlers = random.sample([name for name, limits in LIMITS.items() if limits], random.randint(1, 3))
        self._unlimited = ("plain", "picky", "plain", "transactional") if transactional else ("plain", "picky")
        self._unique_keys = UNIQUE_KEYS[: random.randint(1, 3)]
        # Few members in deep structures, or more members in flat ones.
        self._nesting, self._lengths, self._sizes = random.choice(((0.85, (1, 2, 2), (1, 1, 1, 1)), (0.35, (1, 1, 2), (1, 1, 2, 2, 3))))
        self._numbers = count(1)

    def job(self, *, may_be_unique: bool = True, may_replace: bool = True) -> JobPlan:
        def pick(feature: str, values: Sequence[Any]) -> Any:
            return self.random.choice(values) if feature in self.features else values[0]

        handler = pick("limits", (self.random.choice(self._unlimited), *self._handlers * 3))
        unique = pick("unique", (None, *self._unique_keys)) if may_be_unique else None
        return JobPlan(
            f"job{next(self._numbers)}",
            handler=handler,
            tenant=self.random.choice((0, 0, 0, 1)) if handler == "tenant" else 0,
            queue=pick("lanes", QUEUES),
            priority=pick("lanes", (0, 0, 5)),
            max_attempts=self.random.choice((1, 2, 2, 3)),
            delay=(delay := pick("delays", (0, 0, 0, 1, 2))),
            deadline=pick("deadlines", (None, None, delay + 0.5, 2.5)),  # never on the hour, where real time would decide
            ordered_by=pick("ordered", (None, "x", "x", "x", "y")),
            unique=unique,
            until_started=unique is not None and self.random.random() < 0.3,
            replace=unique is not None and may_replace and self.random.random() < 0.5,
            timeout=self.random.choice((None, None, 5, 7)),  # in real time, so it never ends
            typed=self.random.random() < 0.5,
        )

    def workflow(self, depth: int = 2, *, later: bool = False) -> Plan:
        """Links and callbacks that are written `later` cannot have unique keys."""
        return tuple(self._link(depth, later or index > 0) for index in range(self.random.choice(self._lengths)))

    def _link(self, depth: int, later: bool) -> JobPlan | BatchPlan:
        random = self.random
        if random.random() >= (0, self._nesting, 0.8)[depth]:
            return self.job(may_be_unique=not later, may_replace=False)
        label = f"batch{next(self._numbers)}"
        members = tuple(self.workflow(depth - 1, later=later) for _ in range(random.choice((0, 1) if later else (0, *self._sizes))))
        callbacks = {name: self.workflow(random.choice((0, 0, depth - 1)), later=True) for name in CALLBACKS if random.random() < 0.2}
        return BatchPlan(label, members, callbacks, stop_on_failure=random.random() < 0.4)
