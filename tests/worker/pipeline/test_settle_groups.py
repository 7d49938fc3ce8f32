"""
What each pause of the settler saves, in statements and commits.
"""

from __future__ import annotations

import pytest
import sqlalchemy as sa

from sqlqueue import batch
from tests.support.internals import claim_policy, own_database, settle_policy
from tests.support.stepped import SteppedWorker

JOBS = 100


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize(
    ("pause", "kind", "seconds"),
    [("MIN_SETTLE_INTERVAL", "plain", 0.004), ("GATHER_SECONDS", "ordered", 0.0002), ("FOLD_AFTER", "batch", 0.004)],
)
def test_short_jobs_need_far_more_statements_without_the_pause(queue, monkeypatch, pause, kind, seconds):
    workers, sent = [], []
    job = queue.job(name="job")(lambda: workers[-1].advance(seconds))
    for event in ("before_cursor_execute", "commit"):
        sa.event.listen(own_database(queue).engine, event, lambda *arguments: sent.append(None))

    def statements():
        jobs = [job.options(ordered_by=str(number % 8) if kind == "ordered" else None).bind() for number in range(JOBS)]
        with queue.begin() as session:
            if kind == "batch":
                batch(jobs).push(session)
            else:
                queue.push_many(session, jobs)
        with SteppedWorker(queue, concurrency=1) as worker:
            workers.append(worker)
            worker.stalled.add("maintenance")
            sent.clear()
            worker.run_until(lambda: worker.counts["done"] == JOBS)
            return len(sent)

    with_pause = statements()
    monkeypatch.setattr(settle_policy, pause, 0)
    assert statements() > 1.5 * with_pause


@pytest.mark.databases("sqlite")
@pytest.mark.parametrize("kind", ["ordered", "limited"])
@pytest.mark.parametrize("is_race", [False, True], ids=["while the claimer sleeps", "just before it sleeps"])
def test_a_full_worker_claims_as_soon_as_its_gated_job_is_settled(queue, monkeypatch, kind, is_race):
    starts = []
    job = queue.job(name="job", max_attempts=1, limit=5 if kind == "limited" else None)(lambda: starts.append(worker.now))
    with queue.begin() as session:
        queue.push_many(session, [job.options(ordered_by=str(number) if kind == "ordered" else None).bind() for number in range(2)])
    decide = claim_policy.ClaimPolicy.decide

    def settle_after_the_decision(policy, now, load):
        if load.unwritten:
            worker.stalled.discard("settler")
            if is_race:
                worker.step("settler")
        return decide(policy, now, load)

    monkeypatch.setattr(claim_policy.ClaimPolicy, "decide", settle_after_the_decision)
    with SteppedWorker(queue, concurrency=1) as worker:
        worker.stalled.add("settler")
        worker.run_until(lambda: len(starts) == 2)
    assert starts[1] - starts[0] < claim_policy.RECHECK_BUSY / 2
