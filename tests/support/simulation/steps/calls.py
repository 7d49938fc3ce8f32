"""
When the function of a step may be called again: after a fault, or as one of its own retries.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from tests.support.internals import MAX_CLOCK_ERROR
from tests.support.simulation.commits import RESOLUTION
from tests.support.simulation.steps.flows import Call, Flow, Step

if TYPE_CHECKING:
    from tests.support.simulation.steps.world import FlowWorld


def check_repeat(world: FlowWorld, flow: Flow, step: Step, call: Call) -> None:
    """Without a fault, each call is recorded: as the step's result, or as one of its failed tries."""
    if not step.calls:
        return
    last = step.calls[-1]
    has_raised = last.raises and last.ended is not None
    if last.is_forgotten or last in step.counted or (has_raised and not step.tries):
        return
    world.history.reached["repeated step"] += 1
    is_excused = flow.was_cancelled or last.worker.has_had_trouble or call.worker.has_had_trouble
    if world.keeps_leases and step.kind == "call":  # one with a session is rolled back, and has not finished
        is_excused = last.worker.was_killed
    assert is_excused, f"D1 {step} is repeated without a fault, after {last}"


def check_try(world: FlowWorld, step: Step, failures: list[Call]) -> None:
    if not (step.tries and failures):
        return
    assert len(failures) < step.tries, f"D1 {step} is tried again after its last try: {failures}"
    early = failures[-1].ended + step.backoff - world.scheduler.now
    is_early = early > MAX_CLOCK_ERROR + RESOLUTION
    assert not is_early or failures[-1].is_cut_short, f"I4 {step} is tried {early:.3f} s before its backoff ends"
    world.history.reached["early try"] += is_early
    world.history.reached["try after a backoff"] += step.backoff > 0 and not is_early
    world.history.reached["try after a death"] += failures[-1].worker.was_killed


def check_count(world: FlowWorld, flow: Flow, step: Step, backoff: Any) -> None:
    """After each commit, the stored count is that of the failures that were ever stored."""
    if backoff is None:
        assert not step.counted, f"D1 {step} has lost the count of its failures"
        return
    error = json.loads(backoff.error)
    (call,) = (call for call in step.calls if call.name == error["message"])
    if call not in step.counted:
        assert flow.is_held_by(call.worker), f"C7 a failure of {step} is counted by a worker that does not hold {flow}"
        step.counted.append(call)
        world.history.reached["last try"] += step.has_given_up
    assert error["failures"] == len(step.counted), f"D1 {step} counts {error['failures']} failures after {step.counted}"
    assert (backoff.state == "failed") == step.has_given_up, f"D1 the backoff of {step} is {backoff.state} after {step.counted}"
