"""
Posts to mailboxes, and checks that each value is received once and in the order of the commits.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from sqlalchemy.orm import Session

from tests.support.simulation.steps.flows import Flow, Mailbox, Step

if TYPE_CHECKING:
    from tests.support.simulation.steps.world import FlowWorld


def post(world: FlowWorld, session: Session, mailbox: Mailbox, *, commits: bool) -> None:
    values = [f"value {world.random.random()}" for _ in range(world.random.choice((1, 1, 2, 3)))]
    world.scheduler.note(f"posts {values} to {mailbox.key}{'' if commits else ', and rolls back'}")
    for value in values:
        world.application.queue.post(session, mailbox.key, value)
    world.history.reached["posted" if commits else "post rolled back"] += 1
    if commits:
        session.commit()
        mailbox.posted += values
        mailbox.values += values


def end_receive(world: FlowWorld, flow: Flow, step: Step, row: Any) -> None:
    mailbox = flow.mailbox
    reached = world.history.reached
    values = flow.returned or mailbox.values
    reached["returned value"] += bool(flow.returned)
    reached["several values"] += len(values) > 1
    step.accepted = values.pop(0) if values else None
    received = json.loads(row.result) if row.state == "done" else None
    assert received == step.accepted, f"D4 {step} has received {received}, not {step.accepted}"
    if received is not None and mailbox.last_receive is not None:
        reached["value for a later job"] += mailbox.last_receive not in flow.steps
        reached["value after a timeout"] += mailbox.last_receive.accepted is None
    mailbox.last_receive = step


def check_values(world: FlowWorld) -> None:
    """After each commit, exactly those values are stored that no recorded wait has taken."""
    mailboxes = world.plans.mailboxes
    rows = [row for row in world.tables.all_of("signals") if row.name in mailboxes and row.state == "sent"]
    stored = sorted((row.name, json.loads(row.value)) for row in rows)
    expected = sorted((key, value) for key, mailbox in mailboxes.items() for value in mailbox.values)
    assert stored == expected, f"D4 the mailboxes have lost or gained values: {set(stored) ^ set(expected)}"


def is_contested(world: FlowWorld, flow: Flow) -> bool:
    """A retry can bring a job back while the next one of its order key has the mailbox."""
    rivals = [one for one in world.plans.flows.values() if one.mailbox is flow.mailbox and one.has_steps]
    return len(rivals) > 1 and any(one.was_retried for one in rivals)
