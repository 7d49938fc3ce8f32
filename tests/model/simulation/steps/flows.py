"""
A flow is a job that follows a plan of steps and waits. This is its plan, its record, and the generator of plans.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from typing import Any

from tests.model.simulation.history import QUEUES
from tests.model.simulation.tables import Row

MAX_ATTEMPTS = 3


@dataclass(eq=False)
class Step:
    kind: str
    """ "write" takes a session, and "call" takes none. Or "sleep", "signal" or "join"."""
    name: str
    """Unique in the run, as it is also the key of a signal and the label of an effect."""
    failures: int = 0
    """How many calls of its function raise."""
    is_caught: bool = False
    timeout: float | None = None
    given_as: str = "duration"
    """How the handler passes the timeout. Or as a "date", or as the "time left" until that."""
    sent: str = "never"
    """When its signal is: "early", "at the wait", "later", "at the timeout", "late" or "never"."""
    children: list[Flow] = field(default_factory=list)

    ends: float | None = None
    """The date of its timeout in virtual time, from when a handler first reached it."""
    calls: int = 0
    is_reached: bool = False
    stored: Any = None
    """Its row, once it has ended."""
    outcome: object = None
    """What a handler was given and has acted on."""
    accepted: str | None = None
    is_signalled: bool = False

    def __repr__(self) -> str:
        return f"the {self.kind} {self.name}"


@dataclass(eq=False, repr=False)
class Flow:
    label: str
    handler: str
    options: dict[str, Any]
    steps: list[Step] = field(default_factory=list)
    parent: Flow | None = None
    members: list[Flow] = field(default_factory=list)
    """Of the batch whose callback it is."""

    id: int | None = None
    state: str = "planned"
    """Then "queued", and "failed", "done" or "removed"."""
    row: Row | None = None
    has_steps: bool = False
    has_returned: bool = False
    has_failed: bool = False
    was_retried: bool = False
    may_be_skipped: bool = False

    def __repr__(self) -> str:
        return f"{self.label}#{self.id}"


class Plans:
    def __init__(self, random: Random) -> None:
        self.flows: dict[str, Flow] = {}
        self.steps: dict[str, Step] = {}
        self._random = random

    def flow(self, parent: Flow | None = None, **options: Any) -> Flow:
        random, label = self._random, f"job{len(self.flows) + 1}"
        handler = random.choice(("flow", "flow", "kept", "limited"))  # a limited child needs the slot of its limited parent
        flow = self.flows[label] = Flow(label, handler, {"queue": random.choice(QUEUES), **options}, parent=parent)
        kinds = ("write", "write", "call", "sleep", "signal", "signal", *["join"] * (parent is None))
        for number in range(random.randint(0, 2) if parent else random.randint(2, 5)):
            flow.steps.append(step := Step(random.choice(kinds), f"{label}/{number}"))
            self.steps[step.name] = step
            self._fill(step, flow)
        return flow

    def _fill(self, step: Step, flow: Flow) -> None:
        random = self._random
        match step.kind:
            case "sleep":
                step.timeout = random.choice((-1, 0.001, 0.05, 1))
            case "signal":
                step.timeout = random.choice((None, -1, 0.02, 0.3, 0.3, 1))
                with_timeout = ("at the timeout", "at the timeout", "late", "never") if step.timeout else ()
                step.sent = random.choice(("early", "at the wait", "at the wait", "later", *with_timeout))
            case "join":
                step.timeout = random.choice((None, None, None, 0.5, 0.5, -1))
                step.children = [self.flow(flow) for _ in range(random.randint(0, 3))]
            case _:
                step.failures = random.choice((0, 0, 0, 0, 1, 1, MAX_ATTEMPTS - 1, MAX_ATTEMPTS))
                step.is_caught = step.failures == 1 and random.random() < 0.7  # it would succeed if it ran again
        if step.timeout is not None:
            step.given_as = random.choice(("duration", "date", "time left"))
