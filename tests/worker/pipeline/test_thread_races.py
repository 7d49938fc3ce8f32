"""
Races between the threads of a worker, each forced at the one instruction where it can happen.
"""

from __future__ import annotations

import pytest

from sqlqueue.events import JobProcessing
from tests.support.internals import HeldJob, claim_policy, settle_policy
from tests.support.stepped import SteppedWorker
from tests.support.workers import push

pytestmark = pytest.mark.any_database


def run_slot_before_next_wait(monkeypatch, worker, policy, wait):
    """A job ends after the policy has decided to wait, and before its service has asked to be woken."""
    decide = policy.decide

    def racing(*arguments, **options):
        action = decide(*arguments, **options)
        if isinstance(action, wait) and worker.run_slot():
            monkeypatch.setattr(policy, "decide", decide)
        return action

    monkeypatch.setattr(policy, "decide", racing)
    worker.stalled.add("slots")


def test_a_slot_that_becomes_free_as_the_claimer_goes_to_sleep_is_filled_at_once(queue, monkeypatch):
    queue.job(name="job")(lambda: None)
    _, second = push(queue, "job", 2)
    with SteppedWorker(queue, concurrency=1) as worker:
        run_slot_before_next_wait(monkeypatch, worker, claim_policy.ClaimPolicy, claim_policy.WaitToClaim)
        worker.advance(0)
        assert queue.lookup(second).state == "running"


def test_a_job_that_ends_as_the_settler_goes_to_sleep_is_settled_at_once(queue, monkeypatch):
    queue.job(name="job")(lambda: None)
    push(queue, "job")
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.step("claimer")
        run_slot_before_next_wait(monkeypatch, worker, settle_policy.SettlePolicy, settle_policy.WaitToSettle)
        worker.advance(0)
        assert worker.counts == {"done": 1}


def test_a_job_does_not_start_if_the_worker_stops_while_its_slot_checks_the_lease(queue, monkeypatch):
    seen = []
    queue.job(name="job")(lambda: seen.append("handler"))
    queue.on(JobProcessing)(seen.append)
    (id,) = push(queue, "job")
    with SteppedWorker(queue) as worker:
        worker.step("claimer")
        monkeypatch.setattr(HeldJob, "may_start", property(lambda held: worker.services.stop("asked to") or True))
        assert worker.run_slot()
    assert seen == []
    assert (queue.lookup(id).state, queue.lookup(id).attempts) == ("pending", 0)
