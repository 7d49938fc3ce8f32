"""
The guarantees for jobs with steps: checked after each commit, in handlers, in senders and at the end.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Any

from tests.support.simulation.commits import RESOLUTION
from tests.support.simulation.network import EPOCH
from tests.support.simulation.steps import calls, mailboxes
from tests.support.simulation.steps.flows import MAX_ATTEMPTS, Flow, Step
from tests.support.simulation.tables import FailedRow, Row

if TYPE_CHECKING:
    from tests.support.simulation.steps.world import FlowWorld

REMOVE_UNSTARTED = ("delete", "clear", "replace")
MAX_OVERSLEEP = 0.25


def check_commit(world: FlowWorld, action: str | None = None) -> None:
    """
    Args:
        action: what an operator, a producer or a sender has just done. None for a worker.
    """
    queued, failed = _by_flow(world, Row), _by_flow(world, FailedRow)
    assert not (both := queued.keys() & failed.keys()), f"C8 jobs are in both tables: {both}"
    steps = world.tables.all_of("steps")
    for flow in world.plans.flows.values():
        if world.keeps_leases and flow.state == "queued" and flow.row.reserved_until is not None:
            _check_holder(world, flow, queued.get(flow))
        if flow.state == "queued" and flow not in queued:
            _leave(world, flow, failed.get(flow), action)
        elif flow.state == "failed" and flow not in failed:
            assert action == ("retry" if flow in queued else "forget"), f"I1 the failed {flow} has left its table through {action}"
            flow.state = "queued" if flow in queued else "removed"
    for flow, row in queued.items():
        if flow.state != "queued":
            if flow.is_skipped_by_cancel and flow.parent.was_retried:
                flow.state = "planned"
                flow.row = None
                flow.is_skipped_by_cancel = False
                world.history.reached["skipped child pushed again"] += 1
            assert flow.state == "planned", f"P1 B2 D1 {flow} is pushed for the second time"
            pending = [member for member in flow.members if member in queued and not member.was_retried]
            assert not pending, f"B2 the callback {flow} is pushed before {pending} have ended"
            flow.id, flow.state = row.id, "queued"
        assert row.id == flow.id, f"F2 {flow} has become #{row.id}"
        assert flow.row is None or row.batch_id == flow.row.batch_id or flow.may_be_skipped, f"F2 {flow} has left its batch"
        flow.row = row
        if row.reserved_until is not None:
            flow.claimed_versions.setdefault(row.reserved_token, flow.version)
    _check_steps(world, steps, [*queued, *failed])
    mailboxes.check_values(world)
    _check_wakeups(world, steps, list(queued))


def _check_holder(world: FlowWorld, flow: Flow, row: Row | None) -> None:
    (holder,) = (worker for worker in world.workers if worker.name == flow.row.reserved_by)
    process = world.scheduler.current.process
    if holder.is_alive and (row is None or row.reserved_token != flow.row.reserved_token):
        assert process is holder, f"W10 {process} takes {flow} from {holder}"


def _by_flow(world: FlowWorld, kind: Any) -> dict[Flow, Any]:
    rows = world.tables.read(kind)
    found = {world.plans.flows[re.findall(r"job\d+", row.payload)[0]]: row for _, row in sorted(rows.items())}
    assert len(found) == len(rows), f"P1 D1 a job has two rows: {rows}"
    return found


def _leave(world: FlowWorld, flow: Flow, failure: FailedRow | None, action: str | None) -> None:
    if failure is not None:
        reasons = ["cancelled"] if action == "cancel" else ["exception", "worker_lost"] * world.has_had_trouble
        reasons += ["exception"] * _may_fail(world, flow)
        flow.was_cancelled |= action == "cancel"
        assert failure.reason in reasons, f"C3 {flow} has failed as {failure.reason} after {failure.attempts} attempts"
        flow.state, flow.has_failed, how = "failed", True, f"failed as {failure.reason}"
        for child in (child for step in flow.steps for child in step.children):
            child.may_be_skipped |= action == "cancel"
    elif action is not None:
        assert action in REMOVE_UNSTARTED, f"I1 {flow} has vanished through {action}"
        assert not flow.has_steps, f"I1 {action} has removed {flow}, which has begun its steps"
        flow.state, how = "removed", f"removed by {action}"
    elif flow.has_returned and flow.row.reserved_by == world.scheduler.current.process.name:
        skipped = [step for step in flow.steps if step.stored is None and not step.was_caught]
        assert not skipped, f"D1 {flow} is done without {skipped}"
        flow.state = how = "done"
    else:
        assert flow.may_be_skipped or _is_replaced(world, flow), f"I1 {flow} has vanished"
        assert not flow.has_steps, f"I1 {flow} is skipped, and has begun its steps"
        flow.state, how = "removed", "skipped"
        flow.is_skipped_by_cancel = flow.parent is not None and flow.parent.was_cancelled
    world.scheduler.note(f"{flow}: {how}")
    world.history.reached[how] += 1
    world.history.reached[f"{how} with steps"] += flow.has_steps


def _is_replaced(world: FlowWorld, flow: Flow) -> bool:
    """Then the end of its run discards it."""
    later_keys = {row.unique_key for row in world.tables.all_of("jobs") if row.id > flow.id} - {None}
    return flow.row.reserved_until is not None and flow.row.unique_key in later_keys


def _may_fail(world: FlowWorld, flow: Flow) -> bool:
    (error,) = (row.error_message for row in world.tables.all_of("failed_jobs") if row.id == flow.id)
    if "serves one job at a time" in str(error):
        return mailboxes.is_contested(world, flow)
    uncaught = [step for step in flow.steps if step.calls and not step.is_caught]
    if any(step.has_given_up or (step.stored and step.stored.state == "failed") for step in uncaught):
        return True
    errors = [call for step in uncaught if step.stored is None and not step.tries for call in step.calls if call.raises]
    return len(errors) >= MAX_ATTEMPTS


def _check_steps(world: FlowWorld, rows: list[Any], flows: list[Flow]) -> None:
    if orphans := {row.job_id for row in rows} - {flow.id for flow in flows}:
        orphans -= {row.id for row in world.tables.all_of("finished_jobs")}
        assert not orphans, f"I6 the jobs {orphans} are gone, and have left steps behind"
    own = [row for row in rows if row.kind != "child" and row.state != "returned"]
    stored = {(name_of(row), row.kind == "backoff"): row for row in own}
    assert len(stored) == len(own), f"D1 a step is stored twice: {Counter(row.name for row in own).most_common(1)}"
    written = Counter(row.label for row in world.tables.all_of("effects"))
    for flow in flows:
        for step in flow.steps:
            row = stored.get((step.name, False))
            backoff = stored.get((step.name, True))
            step.first_stored = step.first_stored or row
            calls.check_count(world, flow, step, backoff)
            assert step.stored is None or _is_same(world, step, row), f"D1 {step} had ended as {step.stored}, and now is {row}"
            if (row or backoff) and not flow.has_steps:
                flow.has_steps = True
                _check_order(flow, flows)
            if row is not None and row.state != "waiting" and step.stored is None:
                is_held = flow.is_held_by(world.scheduler.current.process)
                assert is_held, f"C7 {step} is stored by a worker that does not hold {flow}"
                _end_step(world, step, row)
    done = Counter({name: step.writes for name, step in world.plans.steps.items()})
    assert written == done, f"D1 writes have not committed with the record of their step: {(written - done) + (done - written)}"


def name_of(row: Any) -> str:
    """That of a receive is stored with its mailbox."""
    return row.name.partition("\\t")[0]


def _is_same(world: FlowWorld, step: Step, row: Any) -> bool:
    if row is None or row == step.stored:
        return row is not None
    changed = {name for name in row._fields if getattr(row, name) != getattr(step.stored, name)}
    if step.has_outlasted_retry:  # it moves behind the steps that have run again
        return changed <= {"started_at", "member"}
    # A record whose COMMIT got no answer is written again, as a new row.
    return world.has_had_trouble and row.kind == "step" and changed <= {"id", "ended_at"}


def _check_order(flow: Flow, flows: list[Flow]) -> None:
    key = flow.options.get("ordered_by")
    earlier = [one for one in flows if key and one.options.get("ordered_by") == key and one.id < flow.id and one.state == "queued"]
    assert all(one.was_retried for one in earlier), f"O1 {flow} has begun its steps before {earlier} have ended"


def _end_step(world: FlowWorld, step: Step, row: Any) -> None:
    step.stored, first = row, step.first_stored
    step.writes += step.kind == "write" and row.state == "done"
    if row.kind == "step" and row.state == "failed":
        assert step.is_caught or step.block.goes_on_after_errors, f"D1 the error of {step} is stored, though no handler went on after it"
    if step.kind == "receive":
        mailboxes.end_receive(world, step.flow, step, row)
    if step.kind == "sleep" or row.state == "timed_out":
        is_early = first.due_at is None or (first.due_at - EPOCH).total_seconds() > world.scheduler.now + RESOLUTION
        assert not is_early or step.is_cut_short, f"I4 {step} has ended before its time: {first}"
        world.history.reached["short sleep"] += is_early
    if step.timeout is not None and step.given_as != "time left":
        due, started = ((time - EPOCH).total_seconds() for time in (first.due_at, first.started_at))
        ends = step.ends if step.given_as == "date" else started + step.timeout
        assert ends - RESOLUTION <= due <= max(ends, started) + RESOLUTION, f"I4 {step} is not due at its time: {first}"
    if step.kind == "signal":
        assert (row.state == "done") == (step.accepted is not None), f"D2 {step} is {row.state}, and has accepted {step.accepted}"
    for child in step.children:
        child.may_be_skipped |= row.state == "timed_out"


def _check_wakeups(world: FlowWorld, rows: list[Any], flows: list[Flow]) -> None:
    """A suspended job is due as soon as what it waits for has been committed, or `run_now` has ended the wait."""
    now = world.scheduler.now + RESOLUTION
    asleep = {flow.id: flow for flow in flows if flow.row.reserved_until is None and not flow.row.is_parked and flow.row.available_at > now}
    waits = [row for row in rows if row.state == "waiting" and row.kind != "child" and row.job_id in asleep]
    waits = [row for row in waits if str(asleep[row.job_id].row.reserved_by).startswith("wait:")]
    batches = world.tables.all_of("batches") if any(row.kind == "join" for row in waits) else ()
    for row in waits:
        step = world.plans.steps[name_of(row)]
        has_come = step.accepted or any(batch.id == row.batch_id and batch.finished_at for batch in batches)
        if step.kind == "receive":
            has_come = step.flow.returned or step.flow.mailbox.values
        is_cut_short = (step.counted[-1] if row.kind == "backoff" else step).is_cut_short
        assert not is_cut_short, f"I4 the job of {step} does not go on after run_now: {step.flow.row}"
        assert not has_come, f"D2 the wakeup of {step} is lost: {step.flow.row}"
        if row.due_at is not None and not world.has_had_trouble:
            due = max((row.due_at - EPOCH).total_seconds(), now)
            assert step.flow.row.available_at <= due + MAX_OVERSLEEP, f"I4 the job of {step} sleeps past its end: {step.flow.row}"


def check_arguments(world: FlowWorld, flow: Flow, token: str, version: int) -> None:
    """A run that was claimed before a retry keeps the old value, even if it starts afterwards."""
    expected = flow.claimed_versions[token]
    assert version == expected, f"F2 {flow} runs with version {version}, and was claimed with {expected}"
    world.history.reached["run with a changed argument"] += version > 0


def check_outcome(world: FlowWorld, step: Step, outcome: tuple[Any, ...]) -> None:
    """What a step or a wait has given its handler."""
    if step.tries and outcome[0] == "raised":
        assert step.has_given_up, f"D1 {step} raises before its last try, after {step.counted}"
    if step.kind in ("signal", "receive"):
        expected = ("timed out",) if step.accepted is None else ("returned", step.accepted)
        assert outcome == expected, f"D2 {step} gives {outcome}, not {expected}"
    if step.kind == "join":
        failures = () if outcome[0] == "returned" else outcome[1]
        expected = [None if index in failures else child.label for index, child in enumerate(step.children)]
        assert outcome[-1] == expected, f"D1 {step} has wrong results: {outcome}"
        for index, child in enumerate(step.children):
            has_no_result = outcome[0] == "JoinTimeout" or child.has_failed or child.state == "removed"
            assert has_no_result if index in failures else child.state == "done", f"B3 {step} gives {outcome}, and {child} is {child.state}"


def check_replay(world: FlowWorld, outcomes: dict[Step, object]) -> None:
    """Once a handler has acted on the outcome of a step, all runs get the same."""
    for step, outcome in outcomes.items():
        assert step.outcome in (None, outcome), f"D1 {step} gave {step.outcome}, and now gives {outcome}"
        step.outcome = outcome


def check_answer(step: Step, answer: str) -> None:
    expected = "duplicate" if step.is_signalled else "accepted" if step.stored is None else "late"
    assert answer == expected, f"D2 the signal for {step} is answered with {answer}, not {expected}"


def check_end(world: FlowWorld) -> None:
    """All jobs have ended, and the failed ones are forgotten."""
    for flow in world.plans.flows.values():
        assert flow.state in ("done", "removed") or (flow.state == "planned" and flow.parent), f"I1 B2 {flow} is {flow.state}"
    for table, is_left in {
        **dict.fromkeys(("jobs", "failed_jobs", "keys", "turns", "batch_changes"), lambda row: True),
        "signals": lambda row: row.state == "waiting" and row.name not in world.plans.mailboxes,  # those stay open until they expire
        "batches": lambda row: row.finished_at is None,
    }.items():
        assert not (left := list(filter(is_left, world.tables.all_of(table)))), f"I6 rows are left in {table}: {left}"
