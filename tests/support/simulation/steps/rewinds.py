"""
What the retry of a failed job forgets and changes. The checks after each commit then hold the queue to that.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from sqlqueue.errors import ArgumentError, StepError
from tests.support.simulation.steps.checks import name_of
from tests.support.simulation.steps.flows import Flow, Step

if TYPE_CHECKING:
    from tests.support.simulation.steps.world import FlowWorld


def retry(world: FlowWorld, flow: Flow) -> None:
    if _retry(world, flow):
        _give_tries_back(flow)


def retry_from_step(world: FlowWorld, flow: Flow) -> None:
    if flow.state != "failed" or not (begun := _begun_steps(world, flow)):
        retry(world, flow)
        return
    later = begun[world.random.choice((0, world.random.randrange(len(begun)))) :]
    unfinished = [child for step in later for child in step.children if child.state == "queued"]
    world.scheduler.note(f"forgets {later}")
    try:
        if not _retry(world, flow, from_step=later[0].name):
            return
    except StepError:
        assert unfinished, f"D1 the retry of {flow} from {later[0]} is refused without a reason"
        world.history.reached["refused to forget a join"] += 1
        return
    assert not unfinished, f"D1 the retry of {flow} has forgotten the unfinished children {unfinished}"
    forgotten = [step for step in later if not _is_final(step)]
    for step in filter(_is_final, later):
        step.has_outlasted_retry = True
        world.history.reached["timeout of a signal kept"] += 1
    left = _begun_steps(world, flow)
    assert not set(left) & set(forgotten), f"D1 the retry of {flow} from {later[0]} has left {left}"
    _check_order(begun)
    kept = [row for row in world.tables.all_of("steps") if row.job_id == flow.id and row.state == "returned"]
    for step in forgotten:
        if step.stored and step.accepted:
            assert any(row.result == step.stored.result for row in kept), f"D2 the value of {step} has not returned to {flow}"
    taken = [step.accepted for step in forgotten if step.kind == "receive" and step.accepted]
    flow.returned = sorted([*taken, *flow.returned], key=flow.mailbox.posted.index)
    for step in forgotten:
        _forget(world, step)
    _give_tries_back(flow)


def _retry(world: FlowWorld, flow: Flow, from_step: str | None = None) -> int:
    """Half of the retries change the argument. Some first try a value that does not fit."""
    luck = world.random.random()
    if luck < 0.2 and flow.state == "failed":
        with suppress(ArgumentError):
            _retry_or_refuse(world, flow, from_step, {"version": "latest"})
            raise AssertionError(f"F2 {flow} is retried with an argument that does not fit")
        world.history.reached["refused argument"] += 1
    arguments = {"version": flow.version + 1} if luck < 0.5 else None
    holders = [one for one in world.plans.flows.values() if "unique" in flow.options and "unique" in one.options and one.state == "queued"]
    count = _retry_or_refuse(world, flow, from_step, arguments)
    assert count == (flow.state == "failed" and not holders), f"F2 the retry returns {count}, and {flow} was {flow.state} beside {holders}"
    if count and arguments:
        flow.version += 1
        world.history.reached["changed argument" if from_step is None else "changed argument from a step"] += 1
    return count


def _retry_or_refuse(world: FlowWorld, flow: Flow, from_step: str | None, arguments: dict[str, Any] | None) -> int:
    world.scheduler.note(f"retries with {arguments}")
    before = world.tables.snapshot()
    count = 0
    try:
        count = world.application.queue.failed.retry(id=flow.id, from_step=from_step, arguments=arguments)
    finally:
        assert count or world.tables.snapshot() == before, f"F2 the refused retry of {flow} has changed something"
    return count


def _begun_steps(world: FlowWorld, flow: Flow) -> list[Step]:
    """In the order in which they began."""
    rows: list[Any] = [row for row in world.tables.all_of("steps") if row.job_id == flow.id]
    rows = [row for row in rows if row.kind != "child" and row.state != "returned"]
    rows.sort(key=lambda row: row.started_at)
    return list(dict.fromkeys(world.plans.steps[name_of(row)] for row in rows))


def _check_order(begun: list[Step]) -> None:
    """The stored order must be that of the plan, wherever the plan has one."""
    steps = [step for step in begun if not _is_final(step)]
    blocks = [step.flow.blocks.index(step.block) for step in steps]
    assert blocks == sorted(blocks), f"D1 steps are stored out of order: {steps}"
    for branch in (branch for step in steps for branch in step.block.branches):
        places = [steps.index(step) for step in branch if step in steps]
        assert places == sorted(places), f"D1 the steps of a branch are stored out of order: {steps}"


def _is_final(step: Step) -> bool:
    return step.kind == "signal" and step.stored is not None and step.stored.state == "timed_out"


def _forget(world: FlowWorld, step: Step) -> None:
    world.history.reached[f"forgotten {step.kind}"] += step.stored is not None
    step.stored = step.first_stored = None
    step.is_cut_short = False
    step.outcome = None
    step.was_caught = False
    if step.kind == "receive":
        step.accepted = None
    step.children = [world.plan(step.flow) for _ in step.children]  # new labels tell them from those of the first push
    for call in step.calls:
        call.is_forgotten = True


def _give_tries_back(flow: Flow) -> None:
    flow.retries += 1
    for step in flow.steps:
        if step.stored is None:
            for call in step.counted:
                call.is_forgotten = True
            step.counted = []
