"""
The checker of trips notices each broken guarantee, and allows what a fault explains.
"""

from __future__ import annotations

import pytest

from tests.chaos.trip_checker import Note, Trip, TripEvidence


def run(at, *events, has_fault=False):
    notes = [("started", None), *(event.split(" ", 1) for event in events)]
    if not has_fault:
        notes.append(("ended", None))
    return [Note(what, step, f"run {at}", at + index / 1000) for index, (what, step) in enumerate(notes)]


def failed_try(at, **how):
    return run(at, "called charge", "raised charge", **how)


def broken(evidence):
    return {violation.check for violation in evidence.violations()}


@pytest.fixture
def trip():
    entries = ["declined", "flight", "hotel", "car", "reminder", "review aisle", "review window", "board window"]
    entries += ["first a", "next ['b', 'c']", "next ['b', 'c']", "rest ['d', 'e']"]
    notes = [*failed_try(1), *failed_try(2), *failed_try(3)]
    notes += run(4, "called unlock", "called slow", "called flaky", "raised flaky")
    notes += run(5, "called flaky")
    return Trip(0, list("abcde"), entries, notes)


def test_a_correct_trip_passes(trip):
    assert broken(trip) == set()


@pytest.mark.parametrize(
    ("notes", "checks"),
    [
        pytest.param(failed_try(6), {"step retries"}, id="a lost count"),
        pytest.param(run(1.2, "called charge", has_fault=True), {"step retries"}, id="a try during the backoff"),
        pytest.param(run(1.2, "called early unlock"), {"step retries"}, id="a finally during the backoff"),
        pytest.param(run(6, "called slow", has_fault=True), {"repeated steps"}, id="a repeat without a fault"),
        pytest.param(run(3.5, "called slow", has_fault=True), set(), id="a repeat after a fault"),
        pytest.param(failed_try(1.9, has_fault=True), set(), id="a try that a fault has kept from being counted"),
        pytest.param([Note("started", None, "stale", 3.5), Note("called", "slow", "stale", 9)], set(), id="a call of a stale run"),
    ],
)
def test_a_further_call_needs_a_fault(trip, notes, checks):
    trip.notes += notes
    assert broken(trip) == checks


def test_giving_up_too_early_is_noticed(trip):
    trip.notes = [note for note in trip.notes if note.run != "run 3"]
    assert broken(trip) == {"step retries"}


@pytest.mark.parametrize(
    ("entry", "instead", "check"),
    [
        pytest.param("hotel", [], "step effects", id="a skipped branch"),
        pytest.param("reminder", ["reminder"] * 2, "step effects", id="a step before the review repeats"),
        pytest.param("review window", [], "step effects", id="a forgotten step does not repeat"),
        pytest.param("review window", ["review aisle"], "step effects", id="the repair does not change the argument"),
        pytest.param("board window", ["board aisle"], "step effects", id="a later run gets the old argument"),
        pytest.param("board window", ["board too early"], "step effects", id="a sleep ends by itself"),
        pytest.param("board window", [], "step effects", id="a sleep does not end"),
        pytest.param("rest ['d', 'e']", ["rest ['e', 'd']"], "mailboxes", id="a wrong order"),
        pytest.param("rest ['d', 'e']", ["rest ['d']"], "mailboxes", id="a lost value"),
        pytest.param("rest ['d', 'e']", ["rest ['b', 'c', 'd', 'e']"], "mailboxes", id="values return to another job"),
        pytest.param("next ['b', 'c']", ["next ['d', 'e']"], "mailboxes", id="values do not return"),
    ],
)
def test_a_wrong_ledger_is_noticed(trip, entry, instead, check):
    trip.entries.remove(entry)
    trip.entries += instead
    assert broken(trip) == {check}


def test_a_stuck_job_and_too_few_trips_are_noticed(trip):
    assert broken(TripEvidence([trip], ["stuck: job 1"])) == {"trips left", "harness"}
