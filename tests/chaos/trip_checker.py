"""
What has to be true of each trip after a chaos run. See README.md in this folder.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import sqlalchemy as sa

from tests.chaos.checker import Violation
from tests.chaos.trip_clients import CLIENTS
from tests.chaos.trips import BACKOFF, FIRST_SEAT, REPAIRED_SEAT, TRIES, actions, is_declined, ledger, read_notes, tables
from tests.support.internals import MAX_CLOCK_ERROR

TOLERANCE = MAX_CLOCK_ERROR + 0.01
RECEIVED = ("first", "next", "rest")
"""How the ledger's entries with values begin."""


class Note(NamedTuple):
    what: str
    step: str | None
    run: str
    at: float
    worker: str = ""


@dataclass
class Trip:
    number: int
    posted: list[str]
    """In the order of their commits."""
    entries: list[str]
    notes: list[Note]

    def violations(self) -> Iterator[Violation]:
        checks = {"step effects": self._effects, "mailboxes": self._values, "step retries": self._retries, "repeated steps": self._repeats}
        for name, check in checks.items():
            yield from (Violation(name, f"trip {self.number}: {text}") for text in check())

    def noted(self, what: str, step: str | None = None) -> list[Note]:
        return [note for note in self.notes if (note.what, note.step) == (what, step)]

    def _effects(self) -> Iterator[str]:
        expected = ["declined" if is_declined(self.number) else "paid", "flight", "hotel", "car", "reminder"]
        expected += [f"review {FIRST_SEAT}", f"review {REPAIRED_SEAT}", f"board {REPAIRED_SEAT}"]
        yield from _differences([entry for entry in self.entries if not entry.startswith(RECEIVED)], expected)
        yield from (f"{step} was never called" for step in ("unlock", "slow", "flaky") if not self.noted("called", step))

    def _values(self) -> Iterator[str]:
        expected = [f"first {value}" for value in self.posted[:1]]
        expected += [f"next {self.posted[1:3]}"] * 2  # before and after the retry from a step
        expected += [f"rest {self.posted[3:]}"]
        yield from _differences([entry for entry in self.entries if entry.startswith(RECEIVED)], expected)

    def _retries(self) -> Iterator[str]:
        failures = self.noted("raised", "charge")
        counted = self._without_fault(failures)
        if self.noted("called", "early unlock"):
            yield "the step in the finally ran before the charge had ended"
        if "declined" in self.entries and len(failures) < TRIES:
            yield f"the charge was given up after {len(failures)} tries"
        for call in self.noted("called", "charge"):
            known = [failure for failure in counted if self._knows_of(call, failure)]
            if len(known) >= TRIES:
                yield f"the charge was tried again after {len(known)} failures: {call}"
            if known and call.at < known[-1].at + BACKOFF - TOLERANCE:
                yield f"the charge was tried {call.at - known[-1].at:.3f} s after a failure: {call}"

    def _repeats(self) -> Iterator[str]:
        for step in ("charge", "unlock", "slow", "flaky"):
            calls = self.noted("called", step)
            failures = self.noted("raised", step)
            for call in self._without_fault(calls):
                has_raised = any(failure.run == call.run and failure.at >= call.at for failure in failures)
                if not has_raised and any(self._knows_of(later, call) for later in calls):
                    yield f"{step} was repeated without a fault, after {call}"

    def _without_fault(self, notes: list[Note]) -> list[Note]:
        runs = {note.run for note in self.noted("ended")}
        return [note for note in notes if note.run in runs]

    def _knows_of(self, later: Note, earlier: Note) -> bool:
        """Whether a run must have seen what a run without a fault has recorded. A stale one may have read its steps before."""
        if later.run == earlier.run:
            return later.at > earlier.at
        (start,) = (note for note in self.noted("started") if note.run == later.run)
        (end,) = (note for note in self.noted("ended") if note.run == earlier.run)
        return start.at > end.at


def _differences(found: list[str], expected: list[str]) -> Iterator[str]:
    if Counter(found) != Counter(expected):
        yield f"the ledger has {sorted(found)}, not {sorted(expected)}"


@dataclass
class TripEvidence:
    trips: list[Trip]
    left: list[str] = field(default_factory=list)

    def counts(self) -> dict[str, int]:
        runs = sum(len(trip.noted("started")) for trip in self.trips)
        ended = sum(len(trip.noted("ended")) for trip in self.trips)
        return {"trips": len(self.trips), "runs of trips": runs, "runs of trips with a fault": runs - ended}

    def violations(self) -> Iterator[Violation]:
        if len(self.trips) < CLIENTS:
            yield Violation("harness", f"only {len(self.trips)} trips were booked")
        yield from (Violation("trips left", row) for row in self.left)
        for trip in self.trips:
            yield from trip.violations()


def collect(connection: sa.Connection, folder: Path) -> TripEvidence:
    names = defaultdict(list)
    for row in connection.execute(actions.select().order_by(actions.c.position)):
        names[row.trip].append(row.name)
    entries = defaultdict(list)
    for row in connection.execute(ledger.select()):
        entries[row.trip].append(row.entry)
    trips = []
    for number in sorted(names):
        posted = [name for name in names[number] if name.startswith("value")]
        notes = [Note(**note) for note in read_notes(folder, number)]
        trips.append(Trip(number, posted, entries[number], notes))
    leftovers = {
        "stuck": sa.select(*tables.jobs.c["id", "name", "payload", "reserved_by", "available_at"]),
        "failed": sa.select(*tables.failed.c["id", "name", "payload", "reason", "error_message"]),
        "has steps": sa.select(tables.steps.c.job_id).distinct(),
        "untaken": sa.select(*tables.signals.c["name", "value"]).where(tables.signals.c.state == "sent"),
    }
    return TripEvidence(trips, [f"{what}: {row}" for what, query in leftovers.items() for row in connection.execute(query)])
