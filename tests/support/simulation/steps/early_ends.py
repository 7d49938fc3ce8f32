"""
Calls `run_now`, checks its answer, and notes the waits that it covers. The checks after each commit then hold the queue to that.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from tests.support.simulation.commits import RESOLUTION
from tests.support.simulation.steps.checks import name_of
from tests.support.simulation.steps.flows import Flow
from tests.support.simulation.tables import Row

if TYPE_CHECKING:
    from tests.support.simulation.steps.world import FlowWorld


def run_now(world: FlowWorld, flow: Flow, *, skip_wait: bool) -> bool:
    before = world.tables.snapshot()
    waits = [row for row in before["steps"] if row.job_id == flow.id and row.state == "waiting" and row.kind != "child"]
    covered = [row for row in waits if row.kind == "backoff" or (skip_wait and row.kind == "sleep")]
    is_due = world.application.queue.run_now(flow.id, skip_wait=skip_wait)
    world.scheduler.note(f"run_now(skip_wait={skip_wait}) returns {is_due}")
    _check_answer(world, flow, covered, is_due=is_due)
    reached = world.history.reached
    if not is_due:
        assert world.tables.snapshot() == before, f"I4 run_now returns False, and has changed something for {flow}"
        reached["run_now of a held job"] += flow.state == "queued" and flow.row.reserved_until is not None
        for row in waits if flow.is_suspended and flow.row.available_at > world.scheduler.now + RESOLUTION else ():
            reached[f"run_now leaves a {row.kind}"] += 1
        return False
    is_left_waiting = world.tables.read(Row)[flow.id].available_at > world.scheduler.now + RESOLUTION
    assert not is_left_waiting, f"I4 run_now returns True, and {flow} is not due"
    for row in covered:
        step = world.plans.steps[name_of(row)]
        (step.counted[-1] if row.kind == "backoff" else step).is_cut_short = True
    reached["run_now beside another wait"] += 0 < len(covered) < len(waits)
    return True


def _check_answer(world: FlowWorld, flow: Flow, covered: list[Any], *, is_due: bool) -> None:
    left = flow.row.available_at - world.scheduler.now
    is_waiting = flow.state == "queued" and flow.row.reserved_until is None and -RESOLUTION < left < math.inf
    can_go_on = is_waiting and bool(covered or not flow.is_suspended)
    is_close = is_waiting and left < RESOLUTION  # it may be due already
    assert is_due == can_go_on or (is_close and not is_due), f"I4 run_now returns {is_due} for {flow.row}, and covers {covered}"
