"""
A flow is a job that follows a plan of steps and waits. This is its plan, its record, and the generator of plans.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from typing import Any

from tests.support.simulation.history import QUEUES
from tests.support.simulation.tables import Row

MAX_ATTEMPTS = 3
FORMS = ("alone", "gather", "TaskGroup", "anyio", "return_exceptions")
SUSPENSIONS = ("wait:sleep", "wait:backoff", "wait:signal", "wait:join")


@dataclass(eq=False)
class Call:
    """Of the function of a step."""

    name: str
    worker: Any
    raises: bool
    ended: float | None = None
    is_forgotten: bool = False
    is_cut_short: bool = False
    """`run_now` has ended the backoff after it."""


@dataclass(eq=False)
class Mailbox:
    key: str
    posted: list[str] = field(default_factory=list)
    values: list[str] = field(default_factory=list)
    """Committed and not yet received, the oldest first."""
    last_receive: Step | None = None


@dataclass(eq=False)
class Block:
    """One step alone, or branches that run at once."""

    form: str
    branches: list[list[Step]] = field(default_factory=list)
    cleanup: Step | None = None
    """In a `finally` around it."""

    @property
    def steps(self) -> list[Step]:
        return [step for branch in self.branches for step in branch]

    @property
    def goes_on_after_errors(self) -> bool:
        return self.cleanup is not None or self.form == "return_exceptions"


@dataclass(eq=False)
class Step:
    kind: str
    """ "write" takes a session, and "call" takes none. Or "sleep", "signal", "receive" or "join"."""
    name: str
    """Unique in the run, as it is also the key of a signal and the label of an effect."""
    flow: Flow
    block: Block
    failures: int = 0
    """How many calls of its function raise."""
    is_caught: bool = False
    tries: int = 0
    """The `max_attempts` of its own retries, if it has any."""
    backoff: float = 0.0
    timeout: float | None = None
    given_as: str = "duration"
    """How the handler passes the timeout. Or as a "date", or as the "time left" until that."""
    sent: str = "never"
    """When its signal or value is: "early", "at the wait", "later", "at the timeout", "late" or "never"."""
    children: list[Flow] = field(default_factory=list)

    ends: float | None = None
    """The date of its timeout in virtual time, from when a handler first reached it."""
    first_stored: Any = None
    """Its row as it was first committed, with the end that a wait has to keep."""
    is_cut_short: bool = False
    """`run_now` has ended its sleep."""
    calls: list[Call] = field(default_factory=list)
    counted: list[Call] = field(default_factory=list)
    """The failed tries that were stored."""
    writes: int = 0
    """How often it was stored as done with a session. Only a retry from a step makes that more than once."""
    has_outlasted_retry: bool = False
    """It is the timeout of a signal, which a retry from a step has kept."""
    was_caught: bool = False
    is_reached: bool = False
    stored: Any = None
    """Its row, once it has ended."""
    outcome: object = None
    """What a handler was given and has acted on."""
    accepted: str | None = None
    is_signalled: bool = False

    @property
    def has_given_up(self) -> bool:
        return 0 < self.tries <= len(self.counted)

    def __repr__(self) -> str:
        return f"the {self.kind} {self.name}"


@dataclass(eq=False, repr=False)
class Flow:
    label: str
    handler: str
    options: dict[str, Any]
    mailbox: Mailbox
    is_async: bool
    blocks: list[Block] = field(default_factory=list)
    steps: list[Step] = field(default_factory=list)
    """Of all its blocks."""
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
    retries: int = 0
    version: int = 0
    """The argument that retries change, as it was last committed."""
    claimed_versions: dict[str, int] = field(default_factory=dict)
    """What that was at each claim, by its token."""
    was_cancelled: bool = False
    may_be_skipped: bool = False
    is_skipped_by_cancel: bool = False
    """Then the replay of its retried parent pushes it again."""
    returned: list[str] = field(default_factory=list)
    """The values that its forgotten receives had taken, the oldest first."""

    @property
    def was_retried(self) -> bool:
        return self.retries > 0

    @property
    def is_suspended(self) -> bool:
        return self.state == "queued" and self.row.reserved_until is None and self.row.reserved_by in SUSPENSIONS

    def is_held_by(self, worker: Any) -> bool:
        return self.state == "queued" and self.row.reserved_by == worker.name

    def __repr__(self) -> str:
        return f"{self.label}#{self.id}"


class Plans:
    def __init__(self, random: Random) -> None:
        self.flows: dict[str, Flow] = {}
        self.steps: dict[str, Step] = {}
        self.mailboxes: dict[str, Mailbox] = {}
        self._random = random

    def flow(self, parent: Flow | None = None, **options: Any) -> Flow:
        random, label = self._random, f"job{len(self.flows) + 1}"
        handler = random.choice(("flow", "flow", "kept", "limited"))  # a limited child needs the slot of its limited parent
        key = f"box {options.get('ordered_by', label)}"  # the jobs of an order key use one mailbox in turn
        mailbox = self.mailboxes.setdefault(key, Mailbox(key))
        flow = Flow(label, handler, {"queue": random.choice(QUEUES), **options}, mailbox, is_async=random.random() < 0.4, parent=parent)
        self.flows[label] = flow
        length = random.randint(0, 2) if parent else random.randint(2, 5)
        while len(flow.steps) < length:
            flow.blocks.append(self._block(flow))
        return flow

    def _block(self, flow: Flow) -> Block:
        random = self._random
        block = Block(random.choice(FORMS) if flow.is_async else "alone")
        kinds = ("write", "write", "call", "call", "sleep", "signal", "signal", "receive", "receive", *["join"] * (flow.parent is None))
        lengths = [1] if block.form == "alone" else random.choices((1, 1, 2), k=random.randint(2, 3))
        for length in lengths:
            block.branches.append([self._step(flow, block, kinds) for _ in range(length)])
        for step in block.steps:
            self._fill(step, flow)
        if random.random() < 0.2:
            block.cleanup = self._step(flow, block, ("write", "call"))
        return block

    def _step(self, flow: Flow, block: Block, kinds: tuple[str, ...]) -> Step:
        step = Step(self._random.choice(kinds), f"{flow.label}/{len(flow.steps)}", flow, block)
        flow.steps.append(step)
        self.steps[step.name] = step
        return step

    def _fill(self, step: Step, flow: Flow) -> None:
        random = self._random
        match step.kind:
            case "sleep":
                step.timeout = random.choice((-1, 0.001, 0.05, 1, 2))
            case "signal" | "receive":
                longest = None if step.kind == "signal" else 4  # another receive may take the value that was meant for this one
                step.timeout = random.choice((longest, -1, 0.02, 0.3, 0.3, 1))
                with_timeout = ("at the timeout", "at the timeout", "late", "never") if step.timeout else ()
                step.sent = random.choice(("early", "at the wait", "at the wait", "later", *with_timeout))
            case "join":
                step.timeout = random.choice((None, None, None, 0.5, 0.5, -1))
                step.children = [self.flow(flow) for _ in range(random.randint(0, 3))]
            case _ if random.random() < 0.35:
                step.tries = random.randint(2, MAX_ATTEMPTS + 1)
                step.backoff = random.choice((0, 0.05, 0.5, 1))
                step.failures = random.randint(1, step.tries)
                step.is_caught = random.random() < 0.5
            case _:
                step.failures = random.choice((0, 0, 0, 0, 1, 1, MAX_ATTEMPTS - 1, MAX_ATTEMPTS))
                step.is_caught = step.failures == 1 and random.random() < 0.7  # it would succeed if it ran again
        if step.timeout is not None:
            step.given_as = random.choice(("duration", "date", "time left"))
