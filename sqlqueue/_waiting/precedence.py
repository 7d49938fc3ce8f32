"""
Which waiters of a throttle would be next in a claim.

A waiting list is ordered by priority and id. A claim also follows the order or the weights of its worker's queues, and
lets fair keys take turns. Those are looked up only for a list that has had jobs of several queues or fair keys.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

import sqlalchemy as sa

from .._database import by_ready_index, database_of
from .._database.schema import Query, Tables, built_once
from .._driver.states import is_parked, waits_for
from .throttle_rows import Pace, list_of
from .waiters import waiters_in_turn

__all__ = ["Chosen", "QueueOrder", "TurnsSoFar", "choose_waiters"]

MAX_SCANNED = 1000  # parked jobs of a lane, which may wait for something else
MAX_QUEUES = 100


class QueueOrder(NamedTuple):
    """
    The queues of a worker.
    """

    names: Sequence[str] = ()
    """In order of precedence, unless they have weights. Empty for all queues."""
    weights: Mapping[str, int] = MappingProxyType({})


class TurnsSoFar(NamedTuple):
    fair_key: str | None = None
    """The key that had the last turn."""
    queues: Mapping[str, float] = MappingProxyType({})
    """For the weighted queues that had waiters, the number of their turns divided by their weight."""


class Chosen(NamedTuple):
    priorities: dict[int, int]
    """By job id, in the order of their turns."""
    turns: TurnsSoFar


def choose_waiters(
    connection: sa.Connection,
    tables: Tables,
    pace: Pace,
    first: Sequence[sa.Row[Any]],
    *,
    order: QueueOrder,
    turns: TurnsSoFar,
) -> Chosen:
    """
    As many waiters as there are in `first`, which are those at the head of the list.
    """
    name = list_of(pace.throttle.key)
    preferred = first
    # A worker can only compare its own queues.
    if pace.has_several_queues and 1 < len(order.names) <= MAX_QUEUES and first[0].queue in order.names:
        by_queue = _first_by_queue(connection, tables, name, order, first)
        if order.weights and by_queue:
            preferred, turns = _by_weight(by_queue, order.weights, turns)
        else:
            preferred = next(iter(by_queue.values()), first)
    head = preferred[0]
    chosen = {row.id: row.priority for row in preferred}
    if pace.has_several_fair_keys and head.priority == preferred[-1].priority:
        lane = head.queue, head.priority
        ids, fair_key = waiters_in_turn(connection, tables, name, list(chosen), lane=lane, had_turn=turns.fair_key)
        chosen = dict.fromkeys(ids, head.priority)
        turns = turns._replace(fair_key=fair_key)
    others = [row for row in first if row.id not in chosen][: len(first) - len(chosen)]
    return Chosen(chosen | {row.id: row.priority for row in others}, turns)


def _first_by_queue(
    connection: sa.Connection, tables: Tables, name: str, order: QueueOrder, first: Sequence[sa.Row[Any]]
) -> dict[str, Sequence[sa.Row[Any]]]:
    """
    The first waiters of the highest priority of each queue that may be preferred, in the order of the queues.
    """
    queues = order.names if order.weights else order.names[: order.names.index(first[0].queue)]
    lanes = database_of(connection.dialect).find_lanes(connection, tables, queues) if queues else []
    ranked = [(queues.index(queue), -priority) for queue, priority, *_ in lanes if isinstance(priority, int)]
    found: dict[str, Sequence[sa.Row[Any]]] = {}
    for rank, negated in sorted(ranked):
        if queues[rank] not in found:
            values = {"queue": queues[rank], "priority": -negated, "list": name, "count": len(first)}
            if rows := connection.execute(_in_lane(tables), values).all():
                found[queues[rank]] = rows
    if order.weights:  # the head of the list may stand behind more parked jobs than were read
        found.setdefault(first[0].queue, first)
    return found


def _by_weight(
    by_queue: Mapping[str, Sequence[sa.Row[Any]]], weights: Mapping[str, int], turns: TurnsSoFar
) -> tuple[Sequence[sa.Row[Any]], TurnsSoFar]:
    # A queue that had no waiters has not saved up turns meanwhile.
    least = min((turns.queues[queue] for queue in by_queue if queue in turns.queues), default=0.0)
    shares = {queue: turns.queues.get(queue, least) for queue in by_queue}
    queue = min(shares, key=shares.__getitem__)
    shares[queue] += len(by_queue[queue]) / weights[queue]
    return by_queue[queue], turns._replace(queues=shares)


@built_once
def _in_lane(tables: Tables) -> Query:
    jobs = tables.jobs.c
    in_lane = jobs.queue == sa.bindparam("queue"), jobs.priority == sa.bindparam("priority")
    query = sa.select(jobs.id, jobs.queue, jobs.priority, waits_for(tables.jobs).label("awaited"))
    query = query.where(*in_lane, is_parked(tables.jobs)).order_by(jobs.available_at, jobs.id).limit(MAX_SCANNED)
    parked = by_ready_index(query, tables).subquery("parked")
    waiters = sa.select(parked).where(parked.c.awaited == sa.bindparam("list"))
    return waiters.order_by(parked.c.id).limit(sa.bindparam("count", type_=sa.Integer()))
