"""
What becomes of a claimed row: it runs, it fails, or it waits. No database needed.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from sqlqueue import Delivery, Reason
from tests.support.internals import ClaimedRow, Failure, Lane, Lease, Quarantine, judge

NOW = datetime(2031, 5, 1, 12, tzinfo=UTC)
LEASE = Lease("token", "worker", 60.0, 0.0)
FRESH = ClaimedRow(
    id=7,
    name="charge",
    payload='{"n": 1}',
    attempts=0,
    max_attempts=3,
    headers=None,
    deadline=None,
    unique_key=None,
    last_error=None,
    batch_id=None,
    ordered_by=None,
    chained=False,
    due=NOW,
    lease_end=None,
    holder=None,
    token=None,
    now=NOW,
)
ABANDONED = FRESH._replace(attempts=1, lease_end=NOW, holder="dead:1", token="old")


def judged(row: ClaimedRow, priority: Any = 0, **options: Any) -> Delivery | Failure | None:
    verdicts = judge([row], Lane("default", priority), LEASE, now=NOW, **options)
    found = [job.delivery for job in verdicts.candidates] + [failure for _, failure in verdicts.failures]
    return found[0] if found else None


def test_a_waiting_job_runs() -> None:
    delivery = judged(FRESH)
    assert isinstance(delivery, Delivery)
    assert (delivery.id, delivery.queue, delivery.payload, delivery.attempt) == (7, "default", {"n": 1}, 1)
    assert (delivery.token, delivery.lease_until, delivery.reclaimed_from) == ("token", NOW + timedelta(minutes=1), None)


def test_an_abandoned_job_runs_again_and_names_its_last_worker() -> None:
    delivery = judged(ABANDONED)
    assert isinstance(delivery, Delivery)
    assert (delivery.attempt, delivery.reclaimed_from, delivery.held_until) == (2, "dead:1", NOW)


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        (FRESH._replace(payload="[]"), Reason.DAMAGED),
        (FRESH._replace(headers='{"a": 1}'), Reason.DAMAGED),
        (FRESH._replace(name="caf\xe9"), Reason.DAMAGED),
        (FRESH._replace(attempts=-1), Reason.DAMAGED),
        (FRESH._replace(max_attempts=0), Reason.DAMAGED),
        (FRESH._replace(headers="["), Reason.DAMAGED),
        (FRESH._replace(payload=b"\xff"), Reason.DAMAGED),
        (FRESH._replace(attempts=3), Reason.MAX_ATTEMPTS_EXCEEDED),
        (ABANDONED._replace(attempts=3), Reason.WORKER_LOST),
        (FRESH._replace(deadline=NOW), Reason.DEADLINE_EXCEEDED),
    ],
)
def test_a_job_that_must_not_run_fails(row: ClaimedRow, reason: Reason) -> None:
    failure = judged(row)
    assert isinstance(failure, Failure)
    assert failure.reason is reason


def test_a_job_that_is_not_to_be_repeated_fails_when_its_worker_died() -> None:
    assert isinstance(judged(FRESH, never_rerun={"charge"}), Delivery)
    failure = judged(ABANDONED, never_rerun={"charge"})
    assert isinstance(failure, Failure)
    assert failure.reason is Reason.WORKER_LOST


@pytest.mark.parametrize(
    ("quarantine", "attempts", "runs"),
    [
        (Quarantine.NONE, 1, True),
        (Quarantine.NONE, 2, True),
        (Quarantine.ABANDONED, 1, True),
        (Quarantine.ABANDONED, 2, False),
        (Quarantine.LAST_ATTEMPT, 1, False),
        (Quarantine.LAST_ATTEMPT, 2, False),
    ],
)
def test_an_abandoned_job_on_its_last_attempt_runs_beside_no_other(quarantine: Quarantine, attempts: int, runs: bool) -> None:
    assert (judged(ABANDONED._replace(attempts=attempts), quarantine=quarantine) is not None) is runs
    assert isinstance(judged(FRESH._replace(attempts=attempts), quarantine=quarantine), Delivery), "others always go on"


@pytest.mark.parametrize(
    ("row", "waits"),
    [
        (FRESH, True),
        (FRESH._replace(max_attempts=1), False),
        (ABANDONED, False),
        (FRESH._replace(payload='{"text": "' + "x" * 20_000 + '"}'), False),
    ],
)
def test_only_a_small_job_with_another_attempt_may_wait_in_memory(row: ClaimedRow, waits: bool) -> None:
    delivery = judged(row)
    assert isinstance(delivery, Delivery)
    assert delivery.may_wait is waits
