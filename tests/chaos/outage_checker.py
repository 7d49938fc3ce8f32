"""
The checker of the outage scenario. It judges by what the handlers have noted, and by the tables at the end.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from itertools import combinations, product
from typing import NamedTuple

from tests.chaos.network_checker import Note, Violation, clock

KINDS = ("plain", "async", "single", "task", "late-task", "steps", "ordered", "limited", "watchful", "transactional")
NOT_REPEATED = ("single", "task")
"""They fail if their worker dies."""
WITH_EFFECT = ("steps", "transactional")
STEPS = ("first step", "long step", "last step")
KILLED = "killed"
"""The name of the worker that dies during the outage."""
RECOVERY = 60.0
"""Seconds beyond a lease, from the database's return, in which its jobs have to come back."""


class HandlerRun(NamedTuple):
    worker: str
    attempt: int
    began: float
    ended: float
    is_complete: bool


@dataclass
class Job:
    id: int
    kind: str
    key: str | None = None  # its order key or limit
    notes: list[Note] = field(default_factory=list)  # from the handlers in outage_jobs.py
    gone: float = math.inf  # from the jobs table
    failure: str | None = None
    effects: int = 0

    def count(self, what):
        return sum(note.what == what for note in self.notes)

    @property
    def was_killed(self):
        return any(note.worker == KILLED for note in self.notes)


@dataclass
class Evidence:
    lease: float
    jobs: list[Job] = field(default_factory=list)
    began: float = math.inf
    killed: float = math.inf
    returned: float = math.inf
    series: int = 0  # how many jobs of one order key were leased when the outage began
    missing_workers: list[str] = field(default_factory=list)

    def runs(self, job):
        runs = []
        notes = sorted(job.notes)
        for start in (note for note in notes if note.what == "start"):
            own = (note for note in notes if (note.worker, note.attempt) == (start.worker, start.attempt) and note.at >= start.at)
            unfinished = start._replace(at=self.killed if start.worker == KILLED else math.inf)
            last = next((note for note in own if note.what in ("end", "stop")), unfinished)
            runs.append(HandlerRun(start.worker, start.attempt, start.at, last.at, last.what == "end"))
        return runs

    def live_runs(self, job):
        return [run for run in self.runs(job) if run.worker != KILLED]

    def recovery(self, job):
        """Seconds from the database's return until a job of the killed worker has started again or failed."""
        return min([job.gone, *(run.began for run in self.live_runs(job))]) - self.returned

    def history(self, job):
        events = [(self.began, "the outage begins"), (self.returned, "the database returns"), (job.gone, "gone from the jobs table")]
        events += [(note.at, f"{note.what}: attempt {note.attempt} on {note.worker}") for note in job.notes]
        return [f"{job.kind}, key {job.key}", *(f"{clock(at)} {text}" for at, text in sorted(events) if at < math.inf)]


def judge(evidence):
    of_jobs = (check_runs, check_end, check_steps, check_recovery)
    violations = [violation for check, job in product(of_jobs, evidence.jobs) for violation in check(evidence, job)]
    violations += check_keys(evidence)
    violations += [Violation("exit", f"the worker {name} has ended or has no row") for name in evidence.missing_workers]
    return violations


def check_runs(evidence, job):
    runs = evidence.live_runs(job)
    pairs = list(combinations(runs, 2))
    if any(later.began < earlier.ended for earlier, later in pairs):
        yield Violation("twice", "started again while a live worker was running it", job)
    elif job.kind != "transactional" and any(earlier.is_complete for earlier, _ in pairs):  # its COMMIT may have failed
        yield Violation("twice", "started again after it had succeeded", job)
    elif pairs and job.kind not in ("watchful", *WITH_EFFECT):
        yield Violation("twice", "was interrupted and started again", job)
    elif runs and job.was_killed and job.kind in NOT_REPEATED:
        yield Violation("twice", "started again after its worker had died", job)
    elif runs and not job.was_killed and runs[0].attempt > 1:
        yield Violation("taken", "lost an attempt while it was waiting in a live worker", job)


def check_end(evidence, job):
    must_fail = job.was_killed and job.kind in NOT_REPEATED
    if job.gone == math.inf:
        yield Violation("left", "is still in the jobs table", job)
    elif job.failure and not must_fail:
        yield Violation("failed", job.failure, job)
    elif not job.failure and not job.count("end"):
        yield Violation("lost", "is gone, but no run has come to its end", job)
    elif job.count("on_failure") != int(must_fail and job.kind == "single"):
        yield Violation("failed", f"its on_failure job ran {job.count('on_failure')} times", job)
    elif job.effects != int(job.kind in WITH_EFFECT):
        yield Violation("effects", f"has taken effect {job.effects} times", job)


def check_steps(evidence, job):
    for step in STEPS:
        if job.count(step) > 1:
            yield Violation("steps", f"has finished its {step} {job.count(step)} times", job)


def check_recovery(evidence, job):
    bound = evidence.lease + RECOVERY
    if job.was_killed and evidence.recovery(job) > bound:
        yield Violation("stuck", f"N4 came back {evidence.recovery(job):.1f} s after the database, and {bound:g} s are allowed", job)


def check_keys(evidence):
    by_key = defaultdict(list)
    for job in evidence.jobs:
        if job.key:
            by_key[job.key] += [(run, job) for run in evidence.runs(job)]
    for runs in by_key.values():
        runs.sort(key=lambda pair: pair[0].began)
        for number, (run, job) in enumerate(runs):
            if beside := [other.id for earlier, other in runs[:number] if other is not job and earlier.ended > run.began]:
                yield Violation("overlap", f"started while job {beside[0]} was running", job)
            if job.kind.endswith("ordered") and (newer := [other.id for _, other in runs[:number] if other.id > job.id]):
                yield Violation("order", f"started after job {newer[0]}", job)


def spanning(evidence):
    """Count the runs that the outage has met, by their kind and their end."""
    met = Counter()
    for job in evidence.jobs:
        for run in evidence.runs(job):
            if run.began < evidence.began < run.ended:
                # After these notes the work is done, and the run only waits for the database.
                ended = min([run.ended, *(note.at for note in job.notes if note.what in ("long step", "writes"))])
                ending = "ended during" if ended < evidence.returned else "ended after"
                met[job.kind, "was killed during" if run.worker == KILLED else ending] += 1
    return met


def check_coverage(evidence):
    """A run without violations proves nothing unless the outage has met every kind of job."""
    met = spanning(evidence)
    for kind, ending in product(KINDS, ("ended during", "ended after", "was killed during")):
        if not met[kind, ending] and (kind, ending) != ("watchful", "ended after"):  # it stops when its lease ends
            yield Violation("harness", f"no {kind} job {ending} the outage")
    if evidence.series < 2:
        yield Violation("harness", "no series was open when the outage began")


def summary(evidence):
    recovery = max((evidence.recovery(job) for job in evidence.jobs if job.was_killed), default=math.inf)
    return [
        f"{len(evidence.jobs)} jobs; {evidence.returned - evidence.began:.0f} s of outage met {spanning(evidence).total()} runs "
        f"and a series of {evidence.series}; the killed worker's jobs were back after {recovery:.1f} s (of {evidence.lease + RECOVERY:g})"
    ]
