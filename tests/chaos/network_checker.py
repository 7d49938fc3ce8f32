"""
The checker of the network scenario.

A lane is a queue that only one of the workers that get cut serves, beside the healthy ones. So the cuts that can have hit a job are known,
even if a claim has locked it in the dark and never committed. The lane CALM has only healthy workers.
Only a repair of an order key or a limit reaches into other lanes, so workers note their repairs.
"""

from __future__ import annotations

import math
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

LEASE = 8.0
BACKOFF = 0.1
BOUND = LEASE + 60 + BACKOFF
"""Seconds that a job may stand still after a cut."""
HICCUP = 15.0
"""Seconds that a job may stand still without one."""
LONG = 70.0
"""Seconds that a healthy long runner takes."""
GIVES_UP = 300 - 30
"""Seconds after which a vanished worker may exit. It counts 300 from its last answer, which may be before the cuts just before."""
ATTEMPTS_PER_CUT = 2
PAGES = 3
CALM = "calm"


class Note(NamedTuple):
    at: float
    what: str  # from the handler: start, progress, end; from the table: leased
    worker: str
    attempt: int


@dataclass
class Job:
    id: int
    name: str
    lane: str
    pushed: float
    lock: str | None = None  # "order …", "limit …" or "row …"
    gone: float | None = None  # from the jobs table
    notes: list[Note] = field(default_factory=list)

    @property
    def pages(self):
        """How many effects it has."""
        return {"plain": 0, "paged": PAGES}.get(self.name.split("-")[0], 1)

    @property
    def is_long(self):
        return self.name.startswith("long")

    def times(self, what):
        return [note.at for note in self.notes if note.what == what]


@dataclass
class Cut:
    at: float
    lane: str
    worker: str
    scope: str  # host, all connections, one connection
    way: str
    aim: str
    seconds: float | None  # None: for good

    def __str__(self):
        return f"{self.worker} is cut: {self.scope}, {self.way}, {self.aim}, " + (f"{self.seconds:.1f} s" if self.seconds else "for good")


@dataclass
class Repair:
    worker: str
    lock: str
    began: float
    ended: float = math.inf

    def is_hit_by(self, cut):
        """It has begun within a lease of the cut, and has hung. A pooled connection may have been dark before the repair took it."""
        return cut.worker == self.worker and abs(cut.at - self.began) < LEASE and self.ended - max(self.began, cut.at) > LEASE


class Violation(NamedTuple):
    check: str
    text: str
    job: Job | None = None


class Wait(NamedTuple):
    """A time without progress. It counts from the last cut that can have caused it."""

    seconds: float
    since: float
    after_cut: bool


@dataclass
class Evidence:
    jobs: list[Job]
    ended: float
    cuts: list[Cut] = field(default_factory=list)
    effects: list[tuple[int, int]] = field(default_factory=list)  # job and page, in the order of their inserts
    updates: dict[str, int] = field(default_factory=dict)  # by row
    failed: dict[int, str] = field(default_factory=dict)
    exits: list[tuple[str, float, int]] = field(default_factory=list)  # worker, when, code
    repairs: list[Repair] = field(default_factory=list)

    def __post_init__(self):
        self.sharing = defaultdict(list)
        for job in sorted(self.jobs, key=lambda job: job.id):
            if job.lock:
                self.sharing[job.lock].append(job)

    def cuts_of(self, job, since, until):
        return [cut for cut in self.cuts if cut.lane == job.lane and since <= cut.at <= until]

    def cuts_in_repairs(self, job, since, until):
        repairs = [repair for repair in self.repairs if repair.lock == job.lock and since - BOUND <= repair.began <= until]
        return [cut for cut in self.cuts if any(repair.is_hit_by(cut) for repair in repairs)]

    def end_of(self, job):
        return self.ended if job.gone is None else job.gone

    def longest_wait(self, job):
        """The one that is nearest to its bound. Progress of a job that needs the same lock counts too: this one may be next in line."""
        end = self.end_of(job)
        signs = [at for one in self.sharing.get(job.lock, [job]) for at in (*one.times("progress"), self.end_of(one))]
        waits = []
        for earlier, later in pairwise([job.pushed, *sorted(at for at in signs if job.pushed < at < end), end]):
            since = earlier + LONG if job.is_long and earlier in job.times("progress") else earlier
            cuts = sorted(cut.at for cut in (*self.cuts_of(job, 0, later), *self.cuts_in_repairs(job, earlier, later)))
            for at in cuts:
                if since < at <= since + BOUND:  # a cut does not excuse a job that was overdue already
                    since = at
            waits.append(Wait(later - since, since, bool(cuts)))
        return max(waits, key=lambda wait: wait.seconds / (BOUND if wait.after_cut else HICCUP))

    def history(self, job):
        events = [(job.pushed, f"pushed: {job.name}, lane {job.lane}, lock {job.lock}")]
        events += [(note.at, f"{note.what}: attempt {note.attempt} on {note.worker}") for note in job.notes]
        events += [(cut.at, str(cut)) for cut in self.cuts_of(job, job.pushed - BOUND, self.end_of(job))]
        events += [(repair.began, f"repair of its lock on {repair.worker}") for repair in self.repairs if repair.lock == job.lock]
        events += [(self.end_of(job), "gone from the jobs table" if job.gone else "still in the jobs table")]
        return [f"{clock(at)} {text}" for at, text in sorted(events)]


def clock(at):
    """As in the workers' logs."""
    return f"{time.strftime('%H:%M:%S', time.localtime(at))}.{int(at % 1 * 10)}"


def judge(evidence):
    checks = (check_ends, check_effects, check_order, check_attempts, check_waits, check_exits)
    return [violation for check in checks for violation in check(evidence)]


def check_ends(evidence):
    for job in evidence.jobs:
        if job.id in evidence.failed:
            yield Violation("failed", evidence.failed[job.id], job)
        elif job.gone is None:
            yield Violation("left", "N1 is still in the jobs table", job)
        elif not job.times("end"):
            yield Violation("lost", "is gone, but no run has come to its end", job)


def check_effects(evidence):
    written = defaultdict(list)
    for job_id, page in evidence.effects:
        written[job_id].append(page)
    for job in evidence.jobs:
        pages, is_done = written[job.id], job.gone is not None and job.id not in evidence.failed
        # The last page commits with the job.
        if pages != list(range(job.pages if is_done else min(len(pages), job.pages - 1))):
            yield Violation("effects", f"has written the pages {pages} of {job.pages}, and is {'done' if is_done else 'not done'}", job)
    for row, updates in evidence.updates.items():
        if updates != (expected := sum(len(written[job.id]) for job in evidence.sharing[row])):
            yield Violation("effects", f"{row} has {updates} updates for {expected} effects")


def check_order(evidence):
    """A run that has lost its lease may go on beside later jobs, so only first starts and committed effects count."""
    place = {job_id: number for number, (job_id, _) in enumerate(evidence.effects)}
    for lock, jobs in evidence.sharing.items():
        if not lock.startswith("order"):
            continue
        for older, newer in pairwise(job for job in jobs if job.id not in evidence.failed):
            if newer.times("start") and min(newer.times("start")) < min(older.times("end"), default=float("inf")):
                yield Violation("order", f"started before job {older.id} had ended", newer)
        for older, newer in pairwise(job for job in jobs if job.id in place):
            if place[newer.id] < place[older.id]:
                yield Violation("order", f"took effect before job {older.id}", newer)


def check_attempts(evidence):
    for job in evidence.jobs:
        end = evidence.end_of(job)
        used = max((note.attempt for note in job.notes if note.what == "start"), default=0)
        cut_workers = {cut.worker for cut in evidence.cuts_of(job, 0, end)}
        allowed = 1
        if any(note.worker in cut_workers for note in job.notes):
            # At least one: a pooled connection may have been dark for a while.
            allowed += ATTEMPTS_PER_CUT * max(1, len(evidence.cuts_of(job, job.pushed, end)))
        elif any(cut.seconds for cut in evidence.cuts_of(job, job.pushed - 1, min(job.times("start"), default=end))):
            allowed += 1  # a claim whose COMMIT arrives late leaves a lease that has ended already, so the watcher never sees it
        elif cut_workers and job.lock and job.lock.startswith("row") and len(evidence.sharing[job.lock]) > 1:
            allowed += 1  # InnoDB's lock timeout is shorter than the bound, and is the handler's own error
        if job.is_long and (used > 1 or len(job.times("start")) > 1):
            yield Violation("long", "N2 a healthy run was ended", job)
        elif used > allowed:
            yield Violation("attempts", f"has used {used} attempts, and {allowed} are allowed", job)


def check_waits(evidence):
    for job in evidence.jobs:
        wait = evidence.longest_wait(job)
        check, bound = ("stuck", BOUND) if wait.after_cut else ("held up", HICCUP)
        if wait.seconds > bound:
            yield Violation(check, f"N4 stood still for {wait.seconds:.1f} s from {clock(wait.since)}, and {bound:g} s are allowed", job)


def check_exits(evidence):
    vanished = {cut.worker: cut.at for cut in evidence.cuts if cut.scope == "host" and cut.seconds is None}
    for worker, at, code in evidence.exits:
        if at < vanished.get(worker, at) + GIVES_UP:
            yield Violation("exit", f"{worker} ended with {code} at {clock(at)}")


def summary(evidence):
    def listed(names):
        return ", ".join(f"{name} {number}" for name, number in sorted(Counter(names).items())) or "none"

    cuts, waits = evidence.cuts, [evidence.longest_wait(job) for job in evidence.jobs]
    longest = {kind: max((wait.seconds for wait in waits if wait.after_cut == kind), default=0) for kind in (True, False)}
    repeated = sum(len(job.times("start")) > 1 for job in evidence.jobs)
    lengths = ("for good" if cut.seconds is None else "over a lease" if cut.seconds > LEASE else "under a lease" for cut in cuts)
    return [
        f"{len(evidence.jobs)} jobs, of which {sum(job.is_long for job in evidence.jobs)} are long and {repeated} started again",
        f"{len(cuts)} cuts: {listed(cut.scope for cut in cuts)}; {listed(cut.way for cut in cuts)}; {listed(lengths)}",
        f"aims: {listed(cut.aim for cut in cuts)}",
        f"longest waits: {longest[True]:.1f} s after a cut (of {BOUND:g}), {longest[False]:.1f} s otherwise (of {HICCUP:g})",
    ]
