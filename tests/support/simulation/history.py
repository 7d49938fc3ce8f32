"""
What was planned for each job, and what has happened to it. Checks read this, and never a worker's own state.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from sqlqueue import JobContext
from tests.support.simulation.keys import decrypted
from tests.support.simulation.scheduler import Trouble
from tests.support.simulation.tables import FailedRow, Row, virtual

if TYPE_CHECKING:
    from tests.support.simulation.workers import Worker

QUEUES = ("high", "low")
WEIGHTS, FAIR_KEYS = {"high": 3, "low": 1}, (None, "ann", "bob", "cy")
LIMITS = {"single": 1, "pair": 2}
"""By handler."""
TASKS = {"task": {}, "task_once": {"on_worker_lost": "fail"}, "task_expiring": {"on_deadline": "discard"}}
"""The handlers that are tasks, with their options."""
BACKOFF, RELEASE_DELAY = 0.3, 0.2
TOPIC_WAIT, MISSPELT = 1.5, "ordres"
FREE_RETRIES, LONGEST_CONFLICT_DELAY = 10, 2.0
TWO_SECONDS = 2.0
"""Within which pauses, cancellations, priorities and free slots have to take effect."""
DAMAGED, UNKNOWN = "damaged", "unknown"
"""In place of a handler: the payload is no JSON object, or no worker knows the name."""
MIDDLEWARE_ENDINGS = ("throttled", "waited")


class Act(NamedTuple):
    """What a handler does in one run."""

    seconds: float = 0.0
    ending: str = "done"
    """Or "raise", "release", "fail", "discard", "conflict", or "kill", which ends its process. For a task also "resend" or "told"."""
    heeds_lost: bool = False
    """It returns as soon as it sees `context.lost`."""
    lane: tuple[str, int] | None = None
    """Like `delay`, for the message that "resend" sends."""
    delay: float = 0.0


@dataclass(eq=False, repr=False)
class Job:
    label: str
    handler: str = "plain"
    queue: str = QUEUES[0]
    priority: int = 0
    max_attempts: int = 3
    delay: float = 0.0
    deadline: float | None = None
    ordered_by: str | None = None
    fair_by: str | None = None
    unique: str | None = None
    until_started: bool = False
    script: tuple[Act, ...] = (Act(),)
    """An act for each run. The last one is repeated."""
    is_bad: bool = False
    """Every call or send with it fails."""
    topic: str = "orders"
    follows: Job | None = None
    """The link before it in a chain."""
    next_link: Job | None = None
    batch: Batch | None = None
    callback_of: Batch | None = None
    notice_of: Job | None = None

    id: int | None = None
    state: str = "planned"
    """Then "queued", and "done", "failed" or "skipped". A task whose unique key was taken is a "duplicate"."""
    row: Row | None = None
    failure: FailedRow | None = None
    lease: Lease | None = None
    """The one in its row, also if it has expired."""
    leases: list[Lease] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    was_retried: bool = False
    """By an operator."""
    retried_to: dict[object, str | None] = field(default_factory=dict)
    """The `to_queue` of each thread's latest retry. Only one of several concurrent retries takes effect."""
    retries: int = 0
    """Those of a task's own that were settled. Each changes its lane and `max_attempts`."""
    marked_at: float | None = None
    """When the start of a task that is not repeated was written, until its settlement."""
    revoking_since: float = math.inf
    revoked_at: float = math.inf
    """When the call had returned."""
    is_terminated: bool = False
    has_arrived: bool = False
    """At the broker."""
    is_abandoned: bool = False
    """A lease has expired, and no worker has settled the job since."""
    pushed_at: float = math.inf
    changed_at: float = 0.0
    pushed_in: Worker | None = None
    """The worker whose process has pushed it."""
    ready_since: float = math.inf
    """Since when it has been due and not parked, without starting. To be prefetched and returned changes nothing."""

    def __repr__(self) -> str:
        return f"{self.label}#{self.id}"

    @property
    def gates(self) -> dict[str, int]:
        """Its order key and its limit, each with how many may run at once."""
        gates = {} if self.ordered_by is None else {f"order key {self.ordered_by}": 1}
        return gates | ({f"limit {self.handler}": LIMITS[self.handler]} if self.handler in LIMITS else {})

    @property
    def is_chunked(self) -> bool:
        return "chunked" in self.handler

    @property
    def is_transactional(self) -> bool:
        return "transactional" in self.handler

    @property
    def is_message(self) -> bool:
        return "relay" in self.handler

    @property
    def is_task(self) -> bool:
        return self.handler in TASKS

    @property
    def is_not_repeated(self) -> bool:
        return "once" in self.handler and (not self.is_task or self.marked_at is not None)

    @property
    def is_discarded_if_late(self) -> bool:
        return "expiring" in self.handler

    @property
    def handler_runs(self) -> list[Run]:
        """Those that were not the middleware's."""
        return [run for run in self.runs if run.ending not in MIDDLEWARE_ENDINGS]

    @property
    def may_wait(self) -> bool:
        """Whether a worker may prefetch it, or might when it claimed it."""
        attempt = self.row.attempts + (self.lease is None)
        return attempt < self.max_attempts and not self.is_not_repeated and not self.is_abandoned

    def links(self) -> Iterator[Job]:
        """It, and the rest of its chain."""
        yield self
        if self.next_link is not None:
            yield from self.next_link.links()

    @property
    def next_act(self) -> Act:
        return self.script[min(len(self.handler_runs), len(self.script) - 1)]


@dataclass(eq=False, repr=False)
class Lease:
    job: Job
    worker: Worker
    row: Row
    """As the claim has left it."""
    due: float
    """The job's position in its lane before."""
    is_reclaim: bool
    """The worker before did not settle the job."""
    is_handover: bool
    """The settlement of the job before it has leased it."""
    is_announced: bool
    """It was claimed on a notification."""
    claimed_at: float
    confirmed_at: float
    """When it was claimed or last renewed."""
    until: float
    has_lapsed: bool = False
    """It had expired when it was renewed."""
    cancelled_at: float | None = None
    settled_as: str | None = None
    """The state in which its worker has left the job."""
    runs: list[Run] = field(default_factory=list)
    """Only a job in a chunk may have several."""
    follows: Lease | None = None
    """The one before it in its series."""
    in_place_of: tuple[float, int] = (math.inf, 0)
    """The position of the first item of its handler that its claim has leased or parked. The chunks were filled for that one."""

    def __repr__(self) -> str:
        return f"the lease of {self.worker} on {self.job} from {self.claimed_at:.3f} to {self.until:.3f}"

    @property
    def token(self) -> str:
        return self.row.reserved_token

    @property
    def attempt(self) -> int:
        return self.row.attempts

    def is_unbroken(self, now: float) -> bool:
        return not self.has_lapsed and now < self.until

    def may_go_on(self, now: float) -> bool:
        """Whether that of a cancelled job may still hold its order key or its limit."""
        worker = self.worker
        ended = min(max([self.cancelled_at, *(run.ended for run in self.runs)]), worker.ended_at)
        return now < ended + (TWO_SECONDS if worker.is_healthy(self.claimed_at) else 3 * worker.lease)


@dataclass(eq=False)
class Run:
    """One job in one call of a handler."""

    lease: Lease
    context: JobContext | None
    call: object
    """The same for all jobs of a chunk."""
    size: int
    started: float
    act: Act
    ended: float = math.inf
    ending: str | None = None
    """
    As in `Act`, or "lost" if it has returned after seeing `context.lost`, or "shared" if it has raised for several jobs. Or what the
    middleware has done, or the broker's answer.
    """

    @property
    def job(self) -> Job:
        return self.lease.job


@dataclass(eq=False, repr=False)
class Batch:
    label: str
    members: list[Job]
    """The first link of each."""
    callbacks: dict[str, Job]
    stop_on_failure: bool = False
    id: int | None = None
    cancelling_since: float = math.inf
    is_cancelled: bool = False
    cancelled_at: float = math.inf
    """When the operator had the answer."""
    has_failed: bool = False
    """A member has, even if it was retried since."""
    left: set[Job] = field(default_factory=set)
    """Members that were retried after the batch was cancelled. They run outside of it, and count as failed."""

    def __repr__(self) -> str:
        return f"{self.label}#{self.id}"

    def states(self) -> Counter[str]:
        """How many members are in each state. A chain is in that of its current link."""

        def state_of(job: Job) -> str:
            return "failed" if job in self.left else state_of(job.next_link) if job.state == "done" and job.next_link else job.state

        return Counter(map(state_of, self.members))

    def changed_at(self) -> float:
        return max(job.changed_at for member in self.members for job in member.links())

    def due_callbacks(self) -> list[Job]:
        states = self.states()
        is_due = {
            "on_success": states["done"] == len(self.members) and not self.is_cancelled,
            "on_failure": self.has_failed,
            "on_finish": not states["queued"],
        }
        return [job for name, job in self.callbacks.items() if is_due[name]]


@dataclass
class Pause:
    """An operator's call takes time, so each end is known only within bounds."""

    queue: str
    asked: float
    confirmed: float = math.inf
    lifting: float = math.inf
    lifted: float = math.inf


class History:
    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.by_id: dict[int, Job] = {}
        self.queued: dict[int, Job] = {}
        self.failed: dict[int, FailedRow] = {}
        self.running: list[Run] = []
        self.batches: list[Batch] = []
        self.pauses: list[Pause] = []
        self.cancelled: list[Lease] = []
        self.handing_back: set[object] = set()
        """The threads that are moving tasks to a broker."""
        self.handovers: list[list[Lease]] = []
        """Those that have leased several jobs, and so may have begun a series."""
        self.stalled_since: dict[str, float] = {}
        """The order keys and limits all of whose jobs are parked."""
        self.ticks: dict[float, Job] = {}
        """The jobs of the schedule, by due time."""
        self.outside: list[Trouble] = []
        """What goes wrong at the broker, and at the service that chunked handlers call."""
        self.locked: list[Trouble] = []
        """The order keys and limits that an outside transaction has held, each with the time for which its jobs may wait."""
        self.fair_keys: Callable[[], str | None] | None = None
        """Draws the key of each job, in runs that have some."""
        self.reached: Counter[str] = Counter()
        """How often each situation has occurred that the simulation is there for."""

    def plan(self, **options: object) -> Job:
        job = Job(f"job{len(self.jobs) + 1}", **{"fair_by": self.fair_keys and self.fair_keys(), **options})
        self.jobs[job.label] = job
        return job

    def is_in(self, kind: str, now: float) -> bool:
        return any(one.kind == kind and one.began <= now < one.ends for one in self.outside)

    def unlocked_since(self, gates: Collection[str]) -> float:
        return max((one.ends for one in self.locked if one.kind in gates), default=0.0)

    def job_of(self, row: Row) -> Job:
        if due := re.search(r'"scheduled_at": ?"(.*?)"', row.headers or ""):
            return self.tick(due[1])
        job = self.jobs[re.findall(r"job\d+", decrypted(row.payload))[0]]
        if '"ending":' not in row.payload:
            return job
        notice = {"handler": "notice", "queue": job.queue, "priority": 100, "max_attempts": 25, "fair_by": None}
        return self.by_id.get(row.id) or self.plan(**notice, notice_of=job)

    def tick(self, timestamp: str) -> Job:
        due = virtual(timestamp)
        if due not in self.ticks:
            self.ticks[due] = self.jobs[f"tick{due:g}"] = Job(f"tick{due:g}", handler="tick")
        return self.ticks[due]

    def open_since(self, queue: str) -> float:
        """Since when a queue has certainly not been paused."""
        return max((pause.lifted for pause in self.pauses if pause.queue == queue), default=0.0)
