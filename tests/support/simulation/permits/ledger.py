"""
What was planned for each job, and what the tables and the calls of handlers have shown since.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from tests.support.simulation.permits.scenarios import Kind, Rate
from tests.support.simulation.tables import Row

if TYPE_CHECKING:
    from tests.support.simulation.workers import Worker

BEFORE, DURING, AFTER = range(3)
"""The deploy. It lasts from the start of the first new worker to the end of the last old one."""


@dataclass(eq=False, repr=False)
class Job:
    """One push. A replacing push may give it the row of another."""

    number: int
    name: str
    queue: str
    priority: int = 0
    fair_by: str | None = None
    tenant: str = ""
    ordered_by: str | None = None
    unique: str | None = None
    max_attempts: int = 25
    seconds: float = 0.0
    failures: int = 0
    """So many of its runs raise."""

    is_doomed: bool = False
    """`SkipIf` discards it."""
    row: Row | None = None
    """None once it has left the table."""
    id: int = 0
    pushed_at: float = 0.0
    calls: list[Call] = field(default_factory=list)
    """Those that have reached its handler."""
    lapses: int = 0
    """How many of its leases have expired."""
    holder: Worker | None = None
    """The worker of its last lease."""
    leased_at: float = 0.0
    is_refused: bool = False
    """Middleware has released it since its last run."""
    queued_at: float = math.inf
    """When it was first parked after that."""
    refused_at: float = -math.inf
    parked_at: float = -math.inf
    waiting_list: str | None = None
    """What it was last parked for."""
    is_before_fair_keys: bool = False
    """Neither it nor any job that it found in that list had a fair key."""
    woken_at: float = -math.inf
    is_woken_from_outside: bool = False
    """The worker that woke it last does not take jobs from its queue."""
    was_paused: bool = False
    """It has been due in a paused queue since it was last parked."""
    noticed_at: float = math.inf
    """By when workers have to know that it is due."""
    blocked_at: float = -math.inf
    """When it last had to wait for something other than a permit or a slot."""
    cancelled_at: float = math.inf
    """While it was leased."""
    follows: list[Job] = field(default_factory=list)
    """The jobs with its unique key that were queued or running at its push."""

    def __repr__(self) -> str:
        return f"{self.label}#{self.id}"

    @property
    def label(self) -> str:
        return f"job{self.number}"

    @property
    def rank(self) -> tuple[int, int]:
        return -self.priority, self.id

    @property
    def is_leased(self) -> bool:
        return self.row is not None and self.row.reserved_until is not None

    @property
    def is_running(self) -> bool:
        return any(call.is_running for call in self.calls)

    @property
    def is_done(self) -> bool:
        return any(call.has_succeeded for call in self.calls)


@dataclass(eq=False)
class Call:
    """A job or a chunk in a slot, from the outermost middleware on."""

    jobs: list[Job]
    kind: Kind
    worker: Worker
    era: int
    entered: float
    lapses: int
    """Of its first job, before it."""
    started: float = math.inf
    ended: float = math.inf
    has_succeeded: bool = False
    first_permit_at: float | None = None
    """When the permit was due that the outer of two separate rate limits has given it."""

    @property
    def is_running(self) -> bool:
        return self.started < self.ended == math.inf and self.worker.is_alive


class Bucket(NamedTuple):
    """What shares one rate."""

    rate: str
    owner: str

    @classmethod
    def of(cls, rate: Rate, job: Job, worker: Worker | None) -> Bucket:
        return cls(rate.name, {"function": job.tenant, "worker": f"{job.name}@{worker}", "default": job.name}.get(rate.key, ""))


@dataclass
class Usage:
    """The use of a bucket, as its handlers show it."""

    permits: list[tuple[float, int]] = field(default_factory=list)
    """For each start, the earliest time that its permit can have, and its era."""
    full_at: float = -math.inf
    """When the whole burst is available again."""
    last: float = -math.inf

    def take(self, rate: Rate, now: float) -> None:
        self.full_at = max(self.overflows_at(rate), now) + rate.interval
        self.last = now

    def overflows_at(self, rate: Rate) -> float:
        """From when permits are lost, whatever the rate was at the last start."""
        return min(self.full_at, self.last + rate.burst * rate.interval)

    def next_at(self, rate: Rate) -> float:
        return self.overflows_at(rate) - (rate.burst - 1) * rate.interval


class Pause(NamedTuple):
    """Of the circuit breaker."""

    seen_at: float
    until: float


class Debt(NamedTuple):
    """One of these jobs was passed over, so it has to start in a moment."""

    jobs: list[Job]
    since: float
    complaint: str


class Ledger:
    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.queued: dict[int, Job] = {}
        self.in_slots: list[Call] = []
        self.started: list[Call] = []
        self.cancelled: list[Job] = []
        """Those that were leased at the time."""
        self.usage: defaultdict[Bucket, Usage] = defaultdict(Usage)
        self.pause = Pause(-math.inf, -math.inf)
        self.vacated_at: dict[str, float] = {}
        """When a replacing push or `delete` last took the next job out of each order key."""
        self.slot_left_at = -math.inf
        """When a job with a limit last left the table after its lease had expired."""
        self.passed_at: dict[object, float] = {}
        """For the jobs that need the same permits, when a new one last took a permit that was about to go unused."""
        self.debts: list[Debt] = []
        self.unused: defaultdict[object, list[float]] = defaultdict(list)
        """For the jobs that need the same permits, the audits at which one of them could have started."""
        self.full_at: dict[Worker, float] = {}
        """When each worker last had no free slot."""
        self.no_waiters_at = 0.0
        """When no job was last parked."""
        self.paused_queue: str | None = None
        self.steered_at = -math.inf
        """When a queue was last paused or resumed."""

    def plan(self, **options: object) -> Job:
        job = Job(len(self.jobs) + 1, **options)
        self.jobs[job.label] = job
        return job
